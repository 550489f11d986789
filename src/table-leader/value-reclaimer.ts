/**
 * Gives a table's disk space back, on the leader. The log is trimmed only from its start, and only up to a snapshot. So the oldest
 * values are copied to the end once enough after them is dead, as a queue's messages are, and snapshots follow the log's growth.
 */
import { SerialQueue } from '../concurrency/serial-queue.js';
import { buggify } from '../diagnostics/buggify.js';
import { type Environment, sleep, turn } from '../system/environment.js';
import { VarveError } from '../errors/errors.js';
import type { Log } from '../log/log.js';
import type { RunningMachine } from '../machine/running-machine.js';
import { ValueWriter } from '../machine/values.js';
import { shown } from '../errors/shown.js';
import type { DiskLevel } from '../store/headroom.js';
import { bytesOf } from '../table-state/key-map.js';
import { lengthOf, offsetOf, type Place, placesOf } from '../table-state/table-calls.js';
import type { Copy, TableState } from '../table-state/table-state.js';
import type { ValueReader } from './value-reader.js';

/** The `segmentBytes` of a table that was given none. Its segments reach that size only as its data grows. */
export const DEFAULT_SEGMENT_BYTES = 32 * 1024 * 1024;
/**
 * A topic property that marks a table whose creator has explicitly asked for `DEFAULT_SEGMENT_BYTES`, so that its segments have a fixed
 * size. The topic's settings alone would look like the default.
 */
export const FIXED_SEGMENTS = 'varve.fixed-segments';
const GROWING_SEGMENT = { minBytes: 4 * 1024 * 1024, shareOfLive: 1 / 16 };
/** The ratios of dead to live bytes at which copying begins, at which it begins on a low disk, and at which writers wait for it. */
const DEAD = { copy: 0.8, copyIfLow: 0.2, wait: 1.1 };
/**
 * One pass copies the oldest values: this `share` of the live bytes, but at most so many `values`. On a low disk it takes `partIfLow` of
 * those bytes. Each pass scans the whole index, so in a large table it takes one value for each `stateBytesPerValue` of the state's memory.
 */
const PASS = { share: 1 / 16, values: 65_536, stateBytesPerValue: 2048, partIfLow: 1 / 4 };
const KEYS_PER_TURN = 32_768;
/** The bytes of one copy command, and the commands in flight. */
const COPY = { bytes: 128 * 1024, commands: 16 };
/**
 * A snapshot is due once this share of the live bytes has been written since the last, or the size of the state in memory if that is more.
 * This bounds what a restart replays.
 */
const SNAPSHOT_SHARE = 1 / 4;
/** Closing takes no snapshot if the bytes to replay are below this share of the state's memory, since replaying them is then quicker. */
const CLOSING_SHARE = 1 / 64;
/**
 * A table takes a snapshot when its writes have paused for `rounds` calls of `tidy`, if the bytes that a restart would replay exceed
 * `share` of the state's memory.
 */
const PAUSED = { rounds: 5, share: 1 / 4 };
/** About the size of a snapshot, for each byte of the state's memory. */
export const ENCODED_SHARE = 1 / 2;
const RETRY_MS = 1000;
/**
 * Writers may write this many segments while a snapshot is taken and the log is trimmed, which takes many turns of a busy event loop.
 * Beyond that, each request waits for the trimming, but for `maxMs` at most, so that a trimming that fails does not stop the table.
 */
const AHEAD = { segments: 1, pollMs: 5, maxMs: 250 };
/**
 * Error codes that only interrupt reclaiming, and are not reported: an election, a shutdown, or a value that was overwritten and trimmed
 * meanwhile.
 */
export const INTERRUPTIONS: ReadonlySet<string> = new Set([
  'NOT_LEADER',
  'OUTCOME_UNKNOWN',
  'CLOSED',
  'OFFSET_OUT_OF_RANGE',
]);

export interface ReclaimerHost {
  readonly name: string;
  readonly environment: Environment;
  readonly segmentBytes: number;
  /** Whether segments follow the size of the data, up to `segmentBytes`. */
  readonly growsSegments: boolean;
  readonly log: Pick<Log, 'start' | 'sizeBytes' | 'limitSegments'>;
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
  disk: DiskLevel = 'ample';
  /** Why the last attempt failed. */
  failure: VarveError | undefined;
  readonly #running: RunningMachine<TableState>;
  readonly #state: TableState;
  readonly #values: ValueReader;
  readonly #host: ReclaimerHost;
  /** The passes and snapshots of a purge take turns with the usual ones. */
  readonly #turns = new SerialQueue();
  readonly #writer = new ValueWriter(2 * COPY.bytes);
  #run: Promise<void> | undefined;
  /** The log's next offset when this replica began its latest snapshot. */
  #snapshotOffset = 0;
  /** Set while only the lack of a newer snapshot keeps the log large. */
  #isLogStale = false;
  /** The last pass has left no live value before this offset. */
  #copiedTo = 0;
  #isSnapshotting = false;
  #isClosing = false;
  /** `ValueSpace.written` when `tidy` last set `#isLogStale`. */
  #tidiedAt = 0;
  /** `ValueSpace.written` at the last call of `tidy`, and for how many calls it has not changed. */
  #pause = { written: 0, rounds: 0 };
  #retryAt = 0;
  #step: Promise<unknown> | undefined;
  /**
   * The oldest snapshot after which the log has not been trimmed yet: the log start that it allows, and `ValueSpace.written` when it
   * began.
   */
  #trimming: { readonly logStart: number; readonly written: number } | undefined;

  constructor(running: RunningMachine<TableState>, values: ValueReader, host: ReclaimerHost) {
    this.#running = running;
    this.#state = running.machine;
    this.#values = values;
    this.#host = host;
    if (host.growsSegments) host.log.limitSegments(() => this.#segmentBytes);
  }

  get #isDiskLow(): boolean {
    return this.disk !== 'ample';
  }

  get #segmentBytes(): number {
    const { segmentBytes, growsSegments } = this.#host;
    const { minBytes, shareOfLive } = GROWING_SEGMENT;
    return growsSegments
      ? Math.min(segmentBytes, Math.max(minBytes, Math.floor(shareOfLive * this.#state.space.liveBytes)))
      : segmentBytes;
  }

  /** Like `start`, but also frees the log of a table that has shrunk without writing much. It is too costly to call for every command. */
  tidy(): void {
    const { space, stateBytes } = this.#state;
    const { written } = space;
    this.#pause = { written, rounds: written === this.#pause.written ? this.#pause.rounds + 1 : 0 };
    const neededBytes = space.liveBytes + space.deadBytes + stateBytes + this.#segmentBytes;
    const isLarge = this.#host.log.sizeBytes > 2 * neededBytes && space.written > this.#tidiedAt;
    // A new snapshot is asked for only if it lets more of the log be trimmed. It does not while the state still needs records from before
    // the last snapshot.
    if (isLarge && this.#run === undefined && (this.#state.releaseTo() ?? Infinity) >= this.#snapshotOffset) {
      this.#tidiedAt = space.written;
      this.#isLogStale = true;
    }
    if (this.#host.log.start < this.#copiedTo) this.#running.checkRelease();
    this.start();
  }

  /** What a writer must wait for, while writers outrun the copying or the trimming. Never rejects. */
  get backlog(): Promise<unknown> | undefined {
    if (this.#isOutrun) return this.#whenCaughtUp();
    return this.#step !== undefined && this.#exceeds(DEAD.wait, 2) ? this.#step.catch(() => {}) : undefined;
  }

  get #isOutrun(): boolean {
    // Writers also wait for a snapshot while copying is overdue. Otherwise the next snapshot would be due when this one ends, and the
    // copying would never get its turn.
    if (this.#isSnapshotting && this.#exceeds(DEAD.wait, 2) && this.#needsCopy) return true;
    const trimming = this.#trimming;
    if (trimming === undefined || trimming.logStart <= this.#host.log.start) return false;
    return this.#state.space.written - trimming.written > AHEAD.segments * this.#segmentBytes;
  }

  async #whenCaughtUp(): Promise<void> {
    for (let waitedMs = 0; this.#isOutrun && waitedMs < AHEAD.maxMs; waitedMs += AHEAD.pollMs) {
      if (!this.#running.isLeading) return;
      this.#running.checkRelease();
      await sleep(this.#host.environment, AHEAD.pollMs);
    }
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
   * Takes a last snapshot, so that a local table reopens with nothing to replay. A program may open and close its table many times and
   * write little, and these snapshots must not fill the log. So each counts as dead bytes, which makes the copying of old values due, and
   * closing waits for that copying, after which the log can be trimmed.
   */
  async close(): Promise<void> {
    this.#isClosing = true;
    this.start();
    await this.#run;
    this.#retryAt = Infinity;
    const { space, stateBytes } = this.#state;
    if (space.written - this.snapshotAt <= CLOSING_SHARE * stateBytes || this.#isDiskLow) return;
    try {
      await this.#earlySnapshot();
    } catch (error) {
      this.#noteFailure(error);
    }
  }

  /** Resolves when the copies and snapshots that are under way, and so may hold what was deleted since, are in the log or have failed. */
  async settled(): Promise<void> {
    await this.#turns.ended();
    await this.#running.snapshotSettled();
  }

  /** For a purge: copies one pass of the oldest values before `offset`. @returns false if there was nothing to copy */
  copyBefore(offset: number): Promise<boolean> {
    return this.#turns.run(() => this.#copyOldest(offset));
  }

  /** For a purge: takes a snapshot. */
  snapshot(): Promise<void> {
    return this.#turns.run(() => this.#snapshot());
  }

  async #work(): Promise<void> {
    try {
      while (this.#running.isLeading) {
        if (this.#needsSnapshot) await this.snapshot();
        else if (this.#wantsEarlySnapshot) await this.#earlySnapshot();
        else if (!this.#needsCopy || !(await this.copyBefore(Infinity))) break;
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
    return deadBytes > Math.max(share * liveBytes, segments * this.#segmentBytes);
  }

  get #needsCopy(): boolean {
    const { space, history } = this.#state;
    // Copying frees nothing while the history of changes keeps the oldest values in the log anyway.
    if (history.oldestOffset <= space.firstOffset) return buggify('table-copy');
    if (this.#isClosing) return this.#exceeds(DEAD.wait, 2);
    // On a low disk, each pass must have given its space back before the next takes more.
    if (this.#isDiskLow && (this.disk === 'full' || this.#host.log.start < this.#copiedTo)) return false;
    return this.#exceeds(this.#isDiskLow ? DEAD.copyIfLow : DEAD.copy, 1) || buggify('table-copy');
  }

  get #needsSnapshot(): boolean {
    const { written, liveBytes } = this.#state.space;
    const least = Math.max(SNAPSHOT_SHARE * liveBytes, this.#state.stateBytes);
    const isDue = written - this.snapshotAt > Math.max(least, this.#segmentBytes);
    const holdsCopied = this.#isDiskLow && this.#snapshotOffset < this.#copiedTo;
    return isDue || holdsCopied || this.#isLogStale || buggify('table-snapshot');
  }

  get #wantsEarlySnapshot(): boolean {
    const { space, stateBytes } = this.#state;
    const isPaused = this.#pause.rounds >= PAUSED.rounds && this.#pause.written === space.written;
    if (!isPaused || this.#isDiskLow) return false;
    return space.written - this.snapshotAt > Math.max(PAUSED.share * stateBytes, this.#segmentBytes);
  }

  /**
   * Takes a snapshot before one is due. Its size is added to the dead bytes, so that many such snapshots cause reclaiming instead of
   * filling the log.
   */
  async #earlySnapshot(): Promise<void> {
    await this.#running.submitUpkeep(['tick', Math.ceil(ENCODED_SHARE * this.#state.stateBytes)]);
    await this.snapshot();
  }

  async #snapshot(): Promise<void> {
    const { written } = this.#state.space;
    const { next } = this.#running;
    if ((this.#trimming?.logStart ?? 0) <= this.#host.log.start)
      this.#trimming = { logStart: Math.min(next, this.#state.releaseTo() ?? next), written };
    this.#isSnapshotting = true;
    try {
      await this.#running.snapshot();
    } catch (error) {
      this.#trimming = undefined;
      throw error;
    } finally {
      this.#isSnapshotting = false;
    }
    this.snapshotAt = written;
    this.#snapshotOffset = next;
    this.#isLogStale = false;
  }

  /** @returns false if there was nothing to copy */
  async #copyOldest(before: number): Promise<boolean> {
    const { space, staged, stateBytes } = this.#state;
    const passBytes = Math.max(PASS.share * space.liveBytes, this.#segmentBytes / 2);
    const values = Math.max(PASS.values, stateBytes / PASS.stateBytesPerValue);
    const end = Math.min(before, space.endOfOldest(this.#isDiskLow ? PASS.partIfLow * passBytes : passBytes, values));
    // The values of a batch that is staged but not committed cannot be moved, so copying the values around them would free nothing yet.
    if (staged.firstOffset < end) return false;
    // A large batch has its revision before its last slice is applied.
    const revision = await this.#running.inspect((state) => state.revision);
    const finding = this.#valuesBefore(end);
    this.#step = finding;
    const found = await finding;
    for (const groups of grouped(found)) {
      const copies = groups.map((group) => this.#copy(group, revision));
      // A pass ends only when none of its copies is under way, even if one has failed. `settled` relies on that.
      this.#step = Promise.allSettled(copies).then(() => Promise.all(copies));
      await this.#step;
    }
    if (found.size > 0) this.#copiedTo = end;
    return found.size > 0;
  }

  /** @returns the values by the offsets of their commands */
  async #valuesBefore(end: number): Promise<Map<number, Found[]>> {
    const found = new Map<number, Found[]>();
    for (let from = ''; ; await turn(this.#host.environment)) {
      const last = await this.#running.inspect(({ index }) =>
        index.findBefore(end, [bytesOf(from), null, false, KEYS_PER_TURN], (key, { value, revision }) => {
          placesOf(value).forEach((place, piece) => {
            const offset = offsetOf(place);
            if (offset >= end) return;
            if (!found.has(offset)) found.set(offset, []);
            found.get(offset)!.push({ key, revision, piece, place });
          });
        }),
      );
      if (last === undefined) return found;
      from = `${last}\0`;
    }
  }

  /** @param foundAt the table's revision before the values were found. While it lasts, they are all live, which spares their lookups */
  async #copy(group: readonly Found[], foundAt: number): Promise<void> {
    const { index, revision: now } = this.#state;
    const live = now === foundAt ? group : group.filter(({ key, revision }) => index.get(key)?.revision === revision);
    if (live.length === 0) return;
    const values = await this.#values.read(live.map(({ place }) => place)).catch(() => this.#readEach(live));
    const copies = live.map(({ key, revision, piece }, i): Copy => [bytesOf(key), revision, values[i]!, piece]);
    this.#writer.value(copies, 'copies');
    await this.#running.submitUpkeep(['copy'], this.#writer.take());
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
        const problem = `the value of ${shown(bytesOf(key).toString())} is corrupted at offset ${offsetOf(place)}`;
        throw new VarveError(cause.code, `${problem}. ${advice}`, { cause });
      }
    }
    return values;
  }
}

/**
 * Splits values into commands in the order of the log, and yields as many commands as may be in flight. A large value goes alone, so its
 * command is smaller than the one that wrote it.
 */
function* grouped(byOffset: ReadonlyMap<number, readonly Found[]>): Generator<Found[][]> {
  const groups: Found[][] = [];
  let room = 0;
  for (const offset of Float64Array.from(byOffset.keys()).sort()) {
    for (const found of byOffset.get(offset)!) {
      const bytes = 24 + found.key.length + lengthOf(found.place);
      if (bytes > room) {
        if (groups.length === COPY.commands) yield groups.splice(0);
        groups.push([]);
        room = COPY.bytes;
      }
      groups.at(-1)!.push(found);
      room -= bytes;
    }
  }
  if (groups.length > 0) yield groups;
}
