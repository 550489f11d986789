/**
 * Reads everything that this node stores, log by log, at a slow and steady rate, and begins anew after a while: corruption is
 * found before a reader finds it, and while another replica can still help. The log records and reports any findings
 * (`Log.onHealth`).
 *
 * A pass takes days on a large node, so its position is saved in scrubber.json. A pass goes once round all logs from that
 * position: however often the node restarts, it reaches every segment. A missing or corrupted file only means starting at the
 * first log.
 */
import { type Environment, sleep } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import type { Log } from '../../log/log.js';
import type { SideFiles } from '../../store/side-files.js';
import type { ScrubberStats } from '../status.js';

const POSITION_FILE = 'scrubber.json';
/** The minimum interval between saves of the scrubber's position, which is saved at the end of a segment. */
const SAVE_MS = 30_000;
/** Between passes, the scrubber checks this often for newly opened logs. */
const NEW_LOGS_MS = 60_000;

interface Position {
  readonly topicId: string;
  readonly partition: number;
  readonly offset: number;
}

const FIRST: Position = { topicId: '', partition: 0, offset: 0 };

export interface ScrubberOptions {
  readonly environment: Environment;
  /** Time between the starts of two passes; 0: never. */
  readonly intervalMs: number;
  readonly bytesPerSecond: number;
  readonly logs: () => readonly Log[];
  readonly files: SideFiles;
  readonly onFatal: (error: unknown) => void;
}

export class Scrubber {
  readonly #options: ScrubberOptions;
  readonly #stop = new AbortController();
  #running: Promise<void> | undefined;
  #savedAt = 0;
  #passes = 0;
  #bytes = 0;
  #damaged = 0;

  constructor(options: ScrubberOptions) {
    this.#options = options;
  }

  get stats(): ScrubberStats {
    return { passes: this.#passes, bytes: this.#bytes, damaged: this.#damaged };
  }

  start(): void {
    if (this.#options.intervalMs > 0) this.#running = this.#run().catch(this.#options.onFatal);
  }

  async stop(): Promise<void> {
    this.#stop.abort(new VarveError('CLOSED', 'this node is shutting down'));
    await this.#running;
  }

  async #run(): Promise<void> {
    const { environment, intervalMs } = this.#options;
    const { signal } = this.#stop;
    const start = await this.#load();
    while (!signal.aborted) {
      const nextPassAt = environment.monotonic() + intervalMs;
      const visited = new WeakSet<Log>();
      await this.#goRound(start, visited);
      if (signal.aborted) return;
      this.#passes++;
      do {
        const restMs = Math.max(0, nextPassAt - environment.monotonic());
        await sleep(environment, Math.min(restMs, NEW_LOGS_MS), signal).catch(() => {});
        if (restMs <= NEW_LOGS_MS) break;
        await this.#goRound(start, visited);
      } while (!signal.aborted);
    }
  }

  /** Scrubs the logs that are not in `visited`, beginning at `start`, and adds them to `visited`. */
  async #goRound(start: Position, visited: WeakSet<Log>): Promise<void> {
    this.#savedAt = this.#options.environment.monotonic();
    const logs = this.#options
      .logs()
      .filter((log) => !visited.has(log))
      .sort(compare);
    for (const log of logs) visited.add(log);
    const resumed = logs.find((log) => compare(log, start) === 0);
    if (resumed !== undefined) await this.#scrub(resumed, start.offset, Infinity);
    for (const log of logs) if (compare(log, start) > 0) await this.#scrub(log, 0, Infinity);
    for (const log of logs) if (compare(log, start) < 0) await this.#scrub(log, 0, Infinity);
    if (resumed !== undefined) await this.#scrub(resumed, 0, start.offset);
  }

  async #scrub(log: Log, from: number, to: number): Promise<void> {
    const { signal } = this.#stop;
    if (signal.aborted) return;
    const onSegment = (offset: number, bytes: number): Promise<void> => {
      this.#bytes += bytes;
      return this.#saveIfDue({ topicId: log.topicId, partition: log.partition, offset });
    };
    const { bytesPerSecond } = this.#options;
    const report = await log
      .verify({ active: true, bytesPerSecond, signal, part: { from, to, onSegment } })
      .catch(this.#tolerate);
    this.#damaged += report?.damaged.length ?? 0;
  }

  async #load(): Promise<Position> {
    try {
      const { topicId, partition, offset } = JSON.parse(`${await this.#options.files.read(POSITION_FILE)}`);
      const isValid = typeof topicId === 'string' && [partition, offset].every(Number.isSafeInteger);
      return isValid ? { topicId, partition, offset } : FIRST;
    } catch {
      return FIRST;
    }
  }

  async #saveIfDue(position: Position): Promise<void> {
    const { environment, files } = this.#options;
    if (environment.monotonic() - this.#savedAt < SAVE_MS || this.#stop.signal.aborted) return;
    await files.replace(POSITION_FILE, Buffer.from(JSON.stringify(position))).catch(this.#tolerate);
    this.#savedAt = environment.monotonic();
  }

  /** The store itself reports a full or failed disk, and a closed log needs no report. */
  readonly #tolerate = (error: unknown): undefined => {
    const isExpected = error instanceof VarveError && error.code !== 'INVARIANT_BROKEN';
    if (!isExpected && !this.#stop.signal.aborted) throw error;
  };
}

function compare(a: Omit<Position, 'offset'>, b: Omit<Position, 'offset'>): number {
  return a.topicId === b.topicId ? a.partition - b.partition : a.topicId < b.topicId ? -1 : 1;
}
