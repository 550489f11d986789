/**
 * Gives a table's disk space back, on the leader. The log is trimmed only from its start, and only up to a snapshot. So the oldest
 * values are copied to the end once enough after them is dead, as a queue's messages are, and snapshots follow the log's growth.
 */
import { buggify } from '../../buggify.js';
import { type Environment, turn } from '../../environment.js';
import { VarveError } from '../../errors.js';
import type { RunningMachine } from '../../machine/running-machine.js';
import { ValueWriter } from '../../machine/values.js';
import { shown } from '../../shown.js';
import { bytesOf, keyOf } from './key-map.js';
import { type Place, placesOf } from './table-calls.js';
import type { Copy, TableState } from './table-state.js';
import type { ValueReader } from './value-reader.js';

/** The dead bytes per live byte at which copying begins, and at which writers wait for it. */
const DEAD = { copy: 0.8, copyIfLow: 0.2, wait: 1.1 };
/** One pass over the index picks the values in this share of the live bytes, up to this many. */
const PASS = { share: 1 / 16, values: 65_536 };
const KEYS_PER_TURN = 8192;
/** The bytes of one copy command, and the commands in flight. */
const COPY = { bytes: 128 * 1024, commands: 16 };
/** Snapshots are this share of the live bytes apart, which a restart replays, or the state's memory if that is more. */
const SNAPSHOT_SHARE = 1 / 4;
/** Closing takes a snapshot unless the bytes to replay are below this share of the state's memory, and so quicker to apply than it. */
const CLOSING_SHARE = 1 / 64;
/** About the size of a snapshot, for each byte of the state's memory. */
const ENCODED_SHARE = 1 / 2;
const RETRY_MS = 1000;
/** An election, a shutdown or a value that was overwritten and trimmed meanwhile interrupts the work, and is no failure. */
const INTERRUPTIONS: ReadonlySet<string> = new Set(['NOT_LEADER', 'OUTCOME_UNKNOWN', 'CLOSED', 'OFFSET_OUT_OF_RANGE']);

export interface ReclaimerHost {
  readonly name: string;
  readonly environment: Environment;
  readonly segmentBytes: number;
  /** Called when reclaiming begins to fail, or fails for another reason. */
  onFailure?(error: VarveError): void;
}

/** A value to copy, or a piece of one. */
interface Found {
  readonly key: string;
  readonly revision: number;
  readonly piece: number;
  readonly place: Place;
}

export class ValueReclaimer {
  /** `ValueSpace.written` at the latest snapshot that this replica has taken or restored. */
  snapshotAt = 0;
  isDiskLow = false;
  /** Why the last attempt failed. */
  failure: VarveError | undefined;
  readonly #running: RunningMachine<TableState>;
  readonly #state: TableState;
  readonly #values: ValueReader;
  readonly #host: ReclaimerHost;
  readonly #writer = new ValueWriter(2 * COPY.bytes);
  #run: Promise<void> | undefined;
  #isClosing = false;
  #retryAt = 0;
  #step: Promise<unknown> | undefined;

  constructor(running: RunningMachine<TableState>, values: ValueReader, host: ReclaimerHost) {
    this.#running = running;
    this.#state = running.machine;
    this.#values = values;
    this.#host = host;
  }

  /** What a writer must wait for, while writers outrun the copying. Never rejects. */
  get backlog(): Promise<unknown> | undefined {
    return this.#step !== undefined && this.#exceeds(DEAD.wait, 2) ? this.#step.catch(() => {}) : undefined;
  }

  /** Does the work that is due, unless it is under way. After a failure, a later call or the next leader repeats it. */
  start(): void {
    if (this.#host.environment.monotonic() < this.#retryAt) return;
    this.#run ??= this.#work().finally(() => {
      this.#run = undefined;
      this.#step = undefined;
    });
  }

  /**
   * Leaves a local table with nothing to replay. A program may open and close its table many times and write little, so this snapshot
   * counts as dead bytes, and closing waits for the copying as a writer would.
   */
  async close(): Promise<void> {
    this.#isClosing = true;
    this.start();
    await this.#run;
    this.#retryAt = Infinity;
    const { space, stateBytes } = this.#state;
    if (space.written - this.snapshotAt <= CLOSING_SHARE * stateBytes || this.isDiskLow) return;
    try {
      await this.#running.submit(['tick', Math.ceil(ENCODED_SHARE * stateBytes)]);
      await this.#snapshot();
    } catch (error) {
      this.#noteFailure(error);
    }
  }

  async #work(): Promise<void> {
    try {
      while (this.#running.isLeading) {
        if (this.#needsSnapshot) await this.#snapshot();
        else if (!this.#needsCopy || !(await this.#copyOldest())) break;
      }
      this.failure = undefined;
    } catch (error) {
      this.#retryAt = this.#host.environment.monotonic() + RETRY_MS;
      this.#noteFailure(error);
    }
  }

  #noteFailure(cause: unknown): void {
    if (!(cause instanceof VarveError) || cause.code === 'INVARIANT_BROKEN') throw cause;
    if (INTERRUPTIONS.has(cause.code)) return;
    const message = `table "${this.#host.name}" cannot reclaim disk space: ${cause.message}`;
    if (message === this.failure?.message) return;
    this.failure = new VarveError(cause.code, message, { cause });
    this.#host.onFailure?.(this.failure);
  }

  #exceeds(share: number, segments: number): boolean {
    const { deadBytes, liveBytes } = this.#state.space;
    return deadBytes > Math.max(share * liveBytes, segments * this.#host.segmentBytes);
  }

  get #needsCopy(): boolean {
    if (this.#isClosing) return this.#exceeds(DEAD.wait, 2);
    return this.#exceeds(this.isDiskLow ? DEAD.copyIfLow : DEAD.copy, 1) || buggify('table-copy');
  }

  get #needsSnapshot(): boolean {
    const { written, liveBytes } = this.#state.space;
    const least = Math.max(SNAPSHOT_SHARE * liveBytes, this.#state.stateBytes);
    return written - this.snapshotAt > Math.max(least, this.#host.segmentBytes) || buggify('table-snapshot');
  }

  async #snapshot(): Promise<void> {
    const { written } = this.#state.space;
    await this.#running.snapshot();
    this.snapshotAt = written;
  }

  /** @returns false if there was nothing to copy */
  async #copyOldest(): Promise<boolean> {
    const { space, staged } = this.#state;
    const end = space.endOfOldest(Math.max(PASS.share * space.liveBytes, this.#host.segmentBytes / 2), PASS.values);
    // Staged values cannot be moved, so copying their neighbours would free nothing yet.
    if (staged.firstOffset < end) return false;
    const groups = grouped(await this.#valuesBefore(end));
    for (let i = 0; i < groups.length; i += COPY.commands) {
      this.#step = Promise.all(groups.slice(i, i + COPY.commands).map((group) => this.#copy(group)));
      await this.#step;
    }
    return groups.length > 0;
  }

  async #valuesBefore(end: number): Promise<Found[]> {
    const found: Found[] = [];
    for (let from = ''; ; await turn(this.#host.environment)) {
      let last: Buffer | undefined;
      await this.#running.inspect(({ index }) => {
        for (const [key, { value, revision }] of index.range([bytesOf(from), null, false, KEYS_PER_TURN])) {
          placesOf(value).forEach((place, piece) => {
            if (place[0] < end) found.push({ key: keyOf(key), revision, piece, place });
          });
          last = key;
        }
      });
      if (last === undefined) return found.sort((a, b) => a.place[0] - b.place[0]);
      from = `${keyOf(last)}\0`;
    }
  }

  async #copy(group: readonly Found[]): Promise<void> {
    const live = group.filter(({ key, revision }) => this.#state.index.get(key)?.revision === revision);
    if (live.length === 0) return;
    const values = await this.#values.read(live.map(({ place }) => place)).catch(() => this.#readEach(live));
    const copies = live.map(({ key, revision, piece }, i): Copy => [bytesOf(key), revision, values[i]!, piece]);
    this.#writer.value(copies, 'copies');
    await this.#running.submit(['copy'], this.#writer.take());
  }

  /** Reads the values one by one, so that an error can name the key that blocks the copying. */
  async #readEach(group: readonly Found[]): Promise<Buffer[]> {
    const values = [];
    for (const { key, place } of group) {
      try {
        values.push(...(await this.#values.read([place])));
      } catch (cause) {
        if (!(cause instanceof VarveError) || cause.code !== 'CORRUPT_LOG') throw cause;
        const advice = 'Unless a replica repairs it, write or delete that key, or run "varve table salvage"';
        const problem = `the value of ${shown(bytesOf(key).toString())} is corrupted at offset ${place[0]}`;
        throw new VarveError(cause.code, `${problem}. ${advice}`, { cause });
      }
    }
    return values;
  }
}

/** Splits rows into commands. A large value goes alone, so its command is smaller than the one that wrote it. */
function grouped(rows: readonly Found[]): Found[][] {
  const groups: Found[][] = [];
  let room = 0;
  for (const found of rows) {
    const bytes = 24 + found.key.length + found.place[2];
    if (bytes > room) {
      groups.push([]);
      room = COPY.bytes;
    }
    groups.at(-1)!.push(found);
    room -= bytes;
  }
  return groups;
}
