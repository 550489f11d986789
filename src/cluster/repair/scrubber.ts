/**
 * Reads everything that this node stores, log by log, once in each interval: corruption is found before a reader finds it, and while
 * another replica can still help. The log records and reports any findings (`Log.onHealth`). scrub-pace.ts has the rate.
 *
 * A pass takes days on a large node, so scrubber.json has its position and the time at which it began. A restart neither repeats a pass
 * nor extends its time: however often the node restarts, it reaches every segment. A missing or corrupted file only means a new pass.
 */
import { type Environment, sleep } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import type { Log } from '../../log/log.js';
import type { SideFiles } from '../../store/side-files.js';
import { type Finding, found } from '../finding.js';
import type { ScrubberStats } from '../status.js';
import { scrubRate } from './scrub-pace.js';

const POSITION_FILE = 'scrubber.json';
/** The time between two saves is the scrubber's uptime, within these limits. So a node that never runs for long still makes progress. */
const SAVE_MS = { min: 1000, max: 30_000 };
/** How often the rate is chosen anew. */
const REVIEW_MS = 1000;
/** The disk is busy if the journal spends this share of the time in writes and fsyncs. */
const BUSY_SHARE = 1 / 4;
/** A pass is reported as late this long after its interval has ended. */
const LATE_MS = 60_000;
/** Between passes, the scrubber checks this often for newly opened logs. */
const NEW_LOGS_MS = 60_000;

interface Position {
  readonly topicId: string;
  readonly partition: number;
  readonly offset: number;
}

const FIRST: Position = { topicId: '', partition: 0, offset: 0 };

interface Pass {
  /** By the monotonic clock. */
  readonly beganAt: number;
  /** Everything before this position has been read. */
  position: Position;
  isOver: boolean;
}

export interface ScrubberOptions {
  readonly environment: Environment;
  /** Time between the starts of two passes; 0: never. */
  readonly intervalMs: number;
  /** The highest rate. */
  readonly bytesPerSecond: number;
  /** The time that the journal has spent in writes and fsyncs so far. */
  readonly writingMs: () => number;
  readonly logs: () => readonly Log[];
  readonly files: SideFiles;
  readonly onFatal: (error: unknown) => void;
}

export class Scrubber {
  readonly #options: ScrubberOptions;
  readonly #stop = new AbortController();
  #running: Promise<void> | undefined;
  #pass: Pass | undefined;
  /** The logs that the pass has read, or is reading. */
  #visited = new WeakSet<Log>();
  /** The log that is being read, and an estimate of its bytes that have been. */
  #reading: { readonly log: Log; bytes: number } | undefined;
  #review = { at: Number.NEGATIVE_INFINITY, writingMs: 0, bytesPerSecond: 0 };
  #startedAt = 0;
  #savedAt = 0;
  #savedKey = '';
  #hasFile = false;
  #passes = 0;
  #bytes = 0;
  #damaged = 0;

  constructor(options: ScrubberOptions) {
    this.#options = options;
  }

  get stats(): ScrubberStats {
    return { passes: this.#passes, bytes: this.#bytes, damaged: this.#damaged };
  }

  get findings(): Finding[] {
    const { environment, intervalMs } = this.#options;
    const lateMs = this.#pass?.isOver === false ? environment.monotonic() - this.#pass.beganAt - intervalMs : 0;
    return found('scrub-late', lateMs >= LATE_MS, { detail: Math.floor(lateMs / 60_000) });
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
    this.#startedAt = this.#savedAt = environment.monotonic();
    for (let pass = await this.#load(); !signal.aborted; pass = this.#newPass()) {
      this.#pass = pass;
      const isRead = (log: Log): boolean => pass.isOver || compare(log, pass.position) < 0;
      this.#visited = new WeakSet(this.#options.logs().filter(isRead));
      if (!pass.isOver) await this.#finish(pass);
      for (let restMs = Number.POSITIVE_INFINITY; restMs > NEW_LOGS_MS && !signal.aborted; ) {
        restMs = Math.max(0, pass.beganAt + intervalMs - environment.monotonic());
        await sleep(environment, Math.min(restMs, NEW_LOGS_MS), signal).catch(() => {});
        // A log that opens in the second half of the interval waits for the next pass, since it would have to be read in a hurry.
        const isEarly = environment.monotonic() - pass.beganAt < intervalMs / 2;
        if (isEarly) for (const log of this.#unvisited()) await this.#scrub(pass, log, 0);
      }
    }
  }

  #newPass(): Pass {
    return { beganAt: this.#options.environment.monotonic(), position: FIRST, isOver: false };
  }

  #unvisited(): Log[] {
    return this.#options
      .logs()
      .filter((log) => !this.#visited.has(log))
      .sort(compare);
  }

  async #finish(pass: Pass): Promise<void> {
    const start = pass.position;
    for (const log of this.#unvisited()) await this.#scrub(pass, log, compare(log, start) === 0 ? start.offset : 0);
    if (this.#stop.signal.aborted) return;
    pass.isOver = true;
    // A pass that was too short for a save is cheaper to repeat than to record.
    if (this.#hasFile) await this.#save(pass);
    this.#passes++;
  }

  async #scrub(pass: Pass, log: Log, from: number): Promise<void> {
    const { signal } = this.#stop;
    if (signal.aborted) return;
    const readShare = from > log.start ? Math.min(1, (from - log.start) / (log.end - log.start)) : 0;
    const reading = { log, bytes: readShare * log.sizeBytes };
    this.#reading = reading;
    this.#visited.add(log);
    const onSegment = (offset: number, bytes: number): Promise<void> => {
      this.#bytes += bytes;
      pass.position = { topicId: log.topicId, partition: log.partition, offset };
      return this.#saveIfDue(pass);
    };
    const pause = async (bytes: number): Promise<void> => {
      await this.#pause(pass, bytes);
      reading.bytes += bytes;
    };
    const { bytesPerSecond } = this.#options;
    const report = await log
      .verify({ active: true, bytesPerSecond, signal, part: { from, onSegment, pause } })
      .catch(this.#tolerate);
    this.#reading = undefined;
    this.#damaged += report?.damaged.length ?? 0;
  }

  /** Waits for as long as these bytes take at the rate, which may change meanwhile. */
  async #pause(pass: Pass, bytes: number): Promise<void> {
    for (let owedBytes = bytes; owedBytes > 0; ) {
      const bytesPerMs = this.#rate(pass) / 1000;
      const waitMs = Math.min(owedBytes / bytesPerMs, REVIEW_MS);
      await sleep(this.#options.environment, waitMs, this.#stop.signal);
      owedBytes = waitMs < REVIEW_MS ? 0 : owedBytes - bytesPerMs * waitMs;
      await this.#saveIfDue(pass);
    }
  }

  #rate(pass: Pass): number {
    const { environment, intervalMs, logs } = this.#options;
    const at = environment.monotonic();
    const last = this.#review;
    if (at - last.at < REVIEW_MS) return last.bytesPerSecond;
    let totalBytes = 0;
    let leftBytes = 0;
    for (const log of logs()) {
      const { sizeBytes } = log;
      totalBytes += sizeBytes;
      if (log === this.#reading?.log) leftBytes += Math.max(0, sizeBytes - this.#reading.bytes);
      else if (!this.#visited.has(log)) leftBytes += sizeBytes;
    }
    const writingMs = this.#options.writingMs();
    const isDiskBusy = writingMs - last.writingMs >= BUSY_SHARE * (at - last.at);
    const rate = scrubRate({ intervalMs, ageMs: at - pass.beganAt, totalBytes, leftBytes, isDiskBusy });
    this.#review = { at, writingMs, bytesPerSecond: Math.min(rate, this.#options.bytesPerSecond) };
    return this.#review.bytesPerSecond;
  }

  async #load(): Promise<Pass> {
    const { environment, files } = this.#options;
    try {
      const bytes = await files.read(POSITION_FILE);
      this.#hasFile = bytes !== undefined;
      // Earlier releases saved only the position.
      const { topicId, partition, offset, beganAt = environment.now(), isOver = false } = JSON.parse(`${bytes}`);
      if (typeof topicId !== 'string' || ![partition, offset, beganAt].every(Number.isSafeInteger))
        return this.#newPass();
      // If the clock was set back, the age of the pass is unknown. One that is over is then repeated, and another continues.
      const ageMs = environment.now() - beganAt;
      if (ageMs < 0 && isOver) return this.#newPass();
      const position = { topicId, partition, offset };
      return { beganAt: environment.monotonic() - Math.max(0, ageMs), position, isOver: isOver === true };
    } catch {
      return this.#newPass();
    }
  }

  async #saveIfDue(pass: Pass): Promise<void> {
    const waitMs = Math.min(Math.max(this.#savedAt - this.#startedAt, SAVE_MS.min), SAVE_MS.max);
    const isDue = !pass.isOver && this.#options.environment.monotonic() - this.#savedAt >= waitMs;
    if (isDue && !this.#stop.signal.aborted) await this.#save(pass);
  }

  async #save({ position, beganAt, isOver }: Pass): Promise<void> {
    const { environment, files } = this.#options;
    const saved = { ...position, beganAt: Math.floor(environment.now() - (environment.monotonic() - beganAt)), isOver };
    // During a pause, the file would be rewritten for nothing.
    const key = JSON.stringify([position, beganAt, isOver]);
    if (key === this.#savedKey) return;
    const isSaved = await files
      .replace(POSITION_FILE, Buffer.from(JSON.stringify(saved)))
      .then(() => true, this.#tolerate);
    if (isSaved) this.#savedKey = key;
    this.#hasFile = true;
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
