/**
 * Caches the byte ranges of stored objects that a node has read, checked and decoded. Nothing here blocks: a reader gets a range or a
 * promise, and asks again when that has resolved. So a fetch of many partitions never waits for one of them.
 *
 * A load waits its turn in a `CacheLane`, and a loaded range is kept until its reader releases it. So every reader advances however many
 * there are, and each byte is downloaded once.
 */
import { crc32c } from '../disk/addon.js';
import { sleep, type Timer } from '../system/environment.js';
import { VarveError } from '../errors/errors.js';
import { unavailable } from '../objects/object-store.js';
import { SerialQueue } from '../concurrency/serial-queue.js';
import { CacheLane, type LaneEntry } from './cache-lane.js';
import type { TimedStore } from './timed-store.js';

const TICK_MS = 100;
/** How long a failure stays cached between a reader's two lookups: one to end its long poll, and one to read. */
const SECOND_LOOK_MS = 100;
/** The readers of a waiting range are woken this often. Those that are still there ask again, which keeps the request alive. */
const WAKE_MS = 500;
const IDLE_MS = 30_000;
/** A failure is reported no sooner than this, since clients ask again at once. */
const FAILURE_PAUSE_MS = 500;
const SLOT_BYTES = 2048;

/** The `depth` of a block. An index has 1, and a page one more than the objects that it lists. */
export const BLOCK_DEPTH = 0;

/** The kinds of reader that hold a range. A lookup that ends must not release what a consumer is still reading. */
export const Holder = { Consumer: 1, Lookup: 2 } as const;
export type Holder = (typeof Holder)[keyof typeof Holder];

export interface ObjectRange<T> {
  readonly key: string;
  readonly position: number;
  readonly length: number;
  readonly crc: number;
  readonly depth: number;
  decode(bytes: Buffer): T;
}

/** A value, or a promise that resolves when the caller should look it up again. The promise never rejects. */
export type Cached<T> = T | Promise<void>;

export async function whenCached<T>(look: () => Cached<T>): Promise<T> {
  for (;;) {
    const found = look();
    if (!(found instanceof Promise)) return found;
    await found;
  }
}

class Slot implements LaneEntry {
  readonly range: ObjectRange<unknown>;
  readonly bytes: number;
  state: LaneEntry['state'] = 'waiting';
  /** The decoded range, or the error. */
  value: unknown;
  /** Whether a reader has asked for the range, as opposed to read-ahead. */
  isWanted = false;
  holders = 0;
  usedAt: number;
  keepUntil = 0;
  loadedAtPressure = 0;
  usedAtPressure = 0;
  #woken: Promise<void> | undefined;
  #wake: (() => void) | undefined;

  constructor(range: ObjectRange<unknown>, now: number) {
    this.range = range;
    this.bytes = range.length + SLOT_BYTES;
    this.usedAt = now;
  }

  get woken(): Promise<void> {
    this.#woken ??= new Promise((resolve) => {
      this.#wake = resolve;
    });
    return this.#woken;
  }

  wake(): void {
    this.#wake?.();
    this.#woken = this.#wake = undefined;
  }
}

export class ObjectCache {
  readonly store: TimedStore;
  /** Searches by time in tiered partitions download concurrently, but decode one at a time: a batch may decompress to 64 MiB. */
  readonly searches: SerialQueue = new SerialQueue();
  readonly #limitBytes: () => number;
  readonly #onRead: (key: string, error?: VarveError) => void;
  readonly #slots = new Map<string, Slot>();
  /** The lanes by depth. */
  readonly #lanes: CacheLane<Slot>[] = [];
  #timer: Timer | undefined;

  /** @param onRead called after each download that has succeeded, or that has failed a reader */
  constructor(store: TimedStore, limitBytes: () => number, onRead: (key: string, error?: VarveError) => void) {
    this.store = store;
    this.#limitBytes = limitBytes;
    this.#onRead = onRead;
  }

  get bytes(): number {
    return this.#lanes.reduce((sum, { bytes }) => sum + bytes, 0);
  }

  /** Whether a reader waits for its turn. Nothing is read ahead then. */
  get isBusy(): boolean {
    const now = this.#now;
    return this.#lanes.some((lane) => lane.hasWaiters(now));
  }

  /** Looks up a range, and holds it until `release`. @throws VarveError OBJECT_STORE_UNAVAILABLE, CORRUPT_LOG, CLOSED */
  get<T>(range: ObjectRange<T>, holder: Holder): Cached<T> {
    this.store.closing.throwIfAborted();
    const [now, lane] = [this.#now, this.#laneOf(range)];
    const known = this.#slots.get(idOf(range));
    const isNew = known === undefined || (known.state === 'failed' && now >= known.keepUntil);
    const slot = isNew ? this.#add(new Slot(range, now)) : known;
    slot.isWanted = true;
    slot.holders |= holder;
    slot.usedAt = now;
    slot.usedAtPressure = lane.pressure;
    if (isNew) {
      lane.enqueue(slot);
      this.#admit(lane);
    }
    if (slot.state === 'loaded') return slot.value as T;
    if (slot.state !== 'failed') return slot.woken;
    slot.keepUntil = Math.min(slot.keepUntil, now + SECOND_LOOK_MS);
    throw slot.value;
  }

  /** Starts loading a range ahead of a consumer, unless memory or the link is needed by others. @returns false if it is */
  prefetch(range: ObjectRange<unknown>): boolean {
    if (this.#slots.has(idOf(range))) return true;
    const slot = new Slot(range, this.#now);
    if (this.isBusy || !this.#laneOf(range).admitAhead(slot, this.#now)) return false;
    slot.holders = Holder.Consumer;
    void this.#load(this.#add(slot));
    return true;
  }

  /** Lets a range be evicted, after `keepMs`, unless another kind of reader holds it. */
  release(range: ObjectRange<unknown>, holder: Holder, keepMs = 0): void {
    const slot = this.#slots.get(idOf(range));
    if (slot?.state !== 'loaded') return;
    slot.holders &= ~holder;
    slot.keepUntil = this.#now + keepMs;
    this.#admit(this.#laneOf(range));
  }

  get #now(): number {
    return this.store.environment.monotonic();
  }

  /** Blocks get three quarters of the memory, indexes an eighth, and each level of pages half as much as the one below. */
  #laneOf({ depth }: ObjectRange<unknown>): CacheLane<Slot> {
    while (this.#lanes.length <= depth) {
      const share = this.#lanes.length === BLOCK_DEPTH ? 3 / 4 : 1 / 4 / 2 ** this.#lanes.length;
      const forget = ({ range }: Slot): void => void this.#slots.delete(idOf(range));
      this.#lanes.push(new CacheLane(() => share * this.#limitBytes(), forget));
    }
    return this.#lanes[depth]!;
  }

  #add(slot: Slot): Slot {
    this.#slots.set(idOf(slot.range), slot);
    this.#watch();
    return slot;
  }

  #remove(slot: Slot): void {
    this.#slots.delete(idOf(slot.range));
    this.#laneOf(slot.range).remove(slot);
    slot.wake();
  }

  #admit(lane: CacheLane<Slot>): void {
    for (let slot = lane.next(this.#now); slot !== undefined; slot = lane.next(this.#now)) void this.#load(slot);
  }

  async #load(slot: Slot): Promise<void> {
    const { environment, closing } = this.store;
    const [began, lane] = [this.#now, this.#laneOf(slot.range)];
    try {
      slot.value = await this.#read(slot.range);
      lane.endLoad(slot, 'loaded', this.#now - began);
      this.#onRead(slot.range.key);
    } catch (error) {
      await sleep(environment, Math.max(0, began + FAILURE_PAUSE_MS - this.#now), closing).catch(() => {});
      lane.endLoad(slot, 'failed', this.#now - began);
      slot.value = error;
      slot.keepUntil = this.#now + IDLE_MS;
      if (!slot.isWanted) this.#remove(slot);
      else if (!closing.aborted) this.#onRead(slot.range.key, error as VarveError);
    }
    slot.usedAt = this.#now;
    slot.wake();
    this.#admit(lane);
  }

  async #read({ key, position, length, crc, decode }: ObjectRange<unknown>): Promise<unknown> {
    const { location } = this.store;
    const bytes = await this.store.get(key, position, length).catch((error: VarveError) => {
      if (error.code !== 'OBJECT_NOT_FOUND') throw error;
      // The error is retriable, because a replica that lags may ask for what the leader has just deleted.
      const why =
        'it is missing. Check that all nodes have the same --object-store, and that no lifecycle rule deletes objects';
      throw unavailable(location, `read ${key}`, why, 'missing');
    });
    if (bytes.length === length && crc32c(bytes, 0, length) === crc) return decode(bytes);
    throw new VarveError(
      'CORRUPT_LOG',
      `object ${key} in ${location} is corrupted in bytes ${position} to ${position + length}: restore it, or skip its records`,
    );
  }

  /** Starts the cache's timer, which runs only while the cache holds anything. */
  #watch(): void {
    if (this.#timer !== undefined) return;
    this.#timer = this.store.environment.after(TICK_MS, () => {
      this.#timer = undefined;
      this.#tick();
      if (this.#slots.size > 0) this.#watch();
    });
    this.#timer.unref();
  }

  #tick(): void {
    const now = this.#now;
    const idleSince = this.store.closing.aborted ? Number.POSITIVE_INFINITY : now - IDLE_MS;
    for (const slot of this.#slots.values()) {
      if (slot.state !== 'loading' && slot.usedAt < idleSince) this.#remove(slot);
      // The readers of a slow download are woken too, since they hold its index only by asking.
      else if (now - slot.usedAt >= WAKE_MS) slot.wake();
    }
    // The loss of an index would waste its block. So indexes and pages take turns only while no block is on its way.
    const [blocks, ...others] = this.#lanes;
    for (const lane of others) lane.endsTurns = !blocks!.isLoading && !blocks!.hasWaiters(now);
    for (const lane of this.#lanes) {
      lane.tick(TICK_MS);
      this.#admit(lane);
    }
  }
}

function idOf({ key, position }: ObjectRange<unknown>): string {
  return `${key} ${position}`;
}
