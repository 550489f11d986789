/**
 * Caches the byte ranges of stored objects that a node has read, checked and decoded. Nothing here blocks: a reader gets a range or a
 * promise, and asks again when that has resolved. So a fetch of many partitions never waits for one of them.
 *
 * The ranges that are held or being loaded never exceed the limit, except that a single one always fits. A load that finds no room waits
 * its turn. A loaded range is kept until its reader has come back, so every reader advances however many there are.
 */
import { crc32c } from '../disk/addon.js';
import { sleep, type Timer } from '../environment.js';
import { VarveError } from '../errors.js';
import { unavailable } from '../objects/object-store.js';
import type { TimedStore } from './timed-store.js';

/** How long a loaded range is kept for the reader that requested it, and how long it counts as in use after a read. */
const IN_USE_MS = 2000;
/** How long a range, or its failure, stays cached between a reader's two lookups: one to end its long poll, and one to read. */
const SECOND_LOOK_MS = 100;
const IDLE_MS = 30_000;
/** A failure is reported no sooner than this, since clients ask again at once. */
const FAILURE_PAUSE_MS = 500;
const MAX_WAIT_MS = 10_000;
const MAX_LOADS = 64;
/** The fraction of the cache that read-ahead may fill. The rest is left to waiting readers. */
const READ_AHEAD_SHARE = 0.75;
const SLOT_BYTES = 2048;

export interface ObjectRange<T> {
  readonly key: string;
  readonly position: number;
  readonly length: number;
  readonly crc: number;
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

class Slot {
  readonly range: ObjectRange<unknown>;
  readonly bytes: number;
  readonly settled: Promise<void>;
  settle!: () => void;
  state: 'waiting' | 'loading' | 'loaded' | 'failed' = 'waiting';
  /** The decoded range, or the error. */
  value: unknown;
  /** Whether a reader has asked for the range, as opposed to read-ahead. */
  isWanted = false;
  usedAt: number;
  keepUntil = 0;

  constructor(range: ObjectRange<unknown>, now: number) {
    this.range = range;
    this.bytes = range.length + SLOT_BYTES;
    this.usedAt = now;
    this.settled = new Promise((resolve) => {
      this.settle = resolve;
    });
  }
}

export class ObjectCache {
  readonly store: TimedStore;
  readonly #limitBytes: () => number;
  readonly #slots = new Map<string, Slot>();
  /** The loads that wait for room in the cache, oldest first. */
  readonly #waiting = new Set<Slot>();
  #bytes = 0;
  #loads = 0;
  #timer: Timer | undefined;

  constructor(store: TimedStore, limitBytes: () => number) {
    this.store = store;
    this.#limitBytes = limitBytes;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** @throws VarveError OBJECT_STORE_UNAVAILABLE, CORRUPT_LOG, CLOSED */
  get<T>(range: ObjectRange<T>): Cached<T> {
    this.store.closing.throwIfAborted();
    const now = this.#now;
    let slot = this.#slots.get(idOf(range));
    if (slot === undefined || (slot.state === 'failed' && now >= slot.keepUntil)) {
      slot = this.#add(range);
      this.#waiting.add(slot);
      this.#admit();
    }
    slot.isWanted = true;
    if (slot.state === 'waiting' || slot.state === 'loading') return slot.settled;
    slot.usedAt = now;
    slot.keepUntil = Math.min(slot.keepUntil, now + SECOND_LOOK_MS);
    if (slot.state === 'failed') throw slot.value;
    return slot.value as T;
  }

  /** Starts loading a range ahead of its reader, unless that would evict ranges in use. @returns false if there is no room */
  prefetch(range: ObjectRange<unknown>): boolean {
    if (this.#slots.has(idOf(range))) return true;
    const unusedSince = this.#now - IN_USE_MS;
    let inUse = range.length;
    for (const { state, usedAt, bytes } of this.#slots.values())
      if (state === 'loading' || (state === 'loaded' && usedAt > unusedSince)) inUse += bytes;
    const isBusy = this.#waiting.size > 0 || 2 * this.#loads >= MAX_LOADS;
    if (isBusy || inUse > READ_AHEAD_SHARE * this.#limitBytes()) return false;
    if (!this.#makeRoom(range.length + SLOT_BYTES, unusedSince)) return false;
    void this.#load(this.#add(range));
    return true;
  }

  /** Marks a range that a reader has finished as the first to be evicted. */
  release(range: ObjectRange<unknown>): void {
    const slot = this.#slots.get(idOf(range));
    if (slot?.state !== 'loaded') return;
    slot.usedAt = this.#now - IDLE_MS / 2;
    slot.keepUntil = 0;
    this.#admit();
  }

  get #now(): number {
    return this.store.environment.monotonic();
  }

  #add(range: ObjectRange<unknown>): Slot {
    const slot = new Slot(range, this.#now);
    this.#slots.set(idOf(range), slot);
    this.#watch();
    return slot;
  }

  #remove(slot: Slot): void {
    this.#slots.delete(idOf(slot.range));
    if (slot.state === 'loaded') this.#bytes -= slot.bytes;
  }

  #admit(): void {
    for (const slot of this.#waiting) {
      if (this.#loads < MAX_LOADS && this.#makeRoom(slot.bytes, Number.POSITIVE_INFINITY)) void this.#load(slot);
      else if (this.#now - slot.usedAt < MAX_WAIT_MS) return;
      else this.#end(slot, 'failed', unavailable(this.store.location, `read ${slot.range.key}`, 'it is too slow'));
      this.#waiting.delete(slot);
    }
  }

  /** Evicts the ranges that were used longest ago, but none that was used after `unusedSince`. */
  #makeRoom(bytes: number, unusedSince: number): boolean {
    const fits = (): boolean => this.#bytes === 0 || this.#bytes + bytes <= this.#limitBytes();
    if (fits()) return true;
    const now = this.#now;
    const spare = [...this.#slots.values()].filter(
      ({ state, keepUntil, usedAt }) => state === 'loaded' && keepUntil <= now && usedAt <= unusedSince,
    );
    for (const slot of spare.sort((a, b) => a.usedAt - b.usedAt)) {
      this.#remove(slot);
      if (fits()) return true;
    }
    return false;
  }

  async #load(slot: Slot): Promise<void> {
    const { environment, closing } = this.store;
    const began = this.#now;
    slot.state = 'loading';
    this.#bytes += slot.bytes;
    this.#loads++;
    try {
      this.#end(slot, 'loaded', await this.#read(slot.range));
    } catch (error) {
      await sleep(environment, Math.max(0, began + FAILURE_PAUSE_MS - this.#now), closing).catch(() => {});
      this.#bytes -= slot.bytes;
      this.#end(slot, 'failed', error);
      if (!slot.isWanted) this.#remove(slot);
    }
    this.#loads--;
    this.#admit();
  }

  async #read({ key, position, length, crc, decode }: ObjectRange<unknown>): Promise<unknown> {
    const { location } = this.store;
    const bytes = await this.store.get(key, position, length).catch((error: VarveError) => {
      if (error.code !== 'OBJECT_NOT_FOUND') throw error;
      // The error is retriable, because a replica that lags may ask for what the leader has just deleted.
      const why =
        'it is missing. Check that all nodes have the same --object-store, and that no lifecycle rule deletes objects';
      throw unavailable(location, `read ${key}`, why);
    });
    if (bytes.length === length && crc32c(bytes, 0, length) === crc) return decode(bytes);
    throw new VarveError(
      'CORRUPT_LOG',
      `object ${key} in ${location} is corrupted in bytes ${position} to ${position + length}: restore it, or skip its records`,
    );
  }

  #end(slot: Slot, state: 'loaded' | 'failed', value: unknown): void {
    slot.state = state;
    slot.value = value;
    slot.usedAt = this.#now;
    if (slot.isWanted) slot.keepUntil = slot.usedAt + (state === 'loaded' ? IN_USE_MS : IDLE_MS);
    slot.settle();
  }

  /** Starts the cache's timer, which runs only while the cache holds anything. */
  #watch(): void {
    if (this.#timer !== undefined) return;
    this.#timer = this.store.environment.after(SECOND_LOOK_MS, () => {
      this.#timer = undefined;
      const idleSince = this.store.closing.aborted ? Number.POSITIVE_INFINITY : this.#now - IDLE_MS;
      for (const slot of this.#slots.values())
        if ((slot.state === 'loaded' || slot.state === 'failed') && slot.usedAt < idleSince) this.#remove(slot);
      this.#admit();
      if (this.#slots.size > 0) this.#watch();
    });
    this.#timer.unref();
  }
}

function idOf({ key, position }: ObjectRange<unknown>): string {
  return `${key} ${position}`;
}
