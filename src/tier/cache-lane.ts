/**
 * The part of the object cache that holds one kind of range: blocks, indexes, or the pages of one level. It decides which range is loaded
 * next, and which is evicted for it. A reader needs a page to find its index, and an index to find its block. Each kind therefore has
 * memory of its own, so that readers who hold one kind while they wait for the next cannot block each other.
 *
 * A range is *held* from a reader's request until the reader releases it. A hold lapses only by the lane's *pressure*, a clock that runs
 * while a reader waits for room. So a consumer that pauses between its fetches loses nothing, unless another one needs the memory.
 */
import { invariant } from '../errors/errors.js';

/** The pressure after which a range that nobody has asked for counts as abandoned. */
const ABANDONED_MS = 5000;
/** The pressure after which a slow reader's turn ends. */
const TURN_MS = 20_000;
/** A waiting range is passed over if nobody has asked for it for this long. It keeps its place in the queue. */
const DORMANT_MS = 1500;
const MAX_LOADS = 32;
/** The window of downloads grows while they take less than the first of these, and shrinks while they take more than the second. */
const DOWNLOAD_MS = { fast: 2000, slow: 4000 };
/** The smallest window has room for two blocks, so that the link is busy while the next request travels. */
const MIN_WINDOW_BYTES = 10 * 2 ** 20;
/** The fraction of the lane that read-ahead may fill. The rest is left to new readers. */
const READ_AHEAD_SHARE = 0.75;

export interface LaneEntry {
  readonly bytes: number;
  state: 'waiting' | 'loading' | 'loaded' | 'failed';
  /** The kinds of readers that hold the range, as a bit mask. */
  holders: number;
  /** When a reader last asked for the range. */
  usedAt: number;
  /** A released range stays until this time. */
  keepUntil: number;
  /** The lane's pressure when the range was loaded, and when a reader last asked for it. */
  loadedAtPressure: number;
  usedAtPressure: number;
}

export class CacheLane<Entry extends LaneEntry> {
  /** The size of the ranges that are loaded or loading. It exceeds the limit only if there is a single one. */
  bytes = 0;
  pressure = 0;
  /** Whether a reader that keeps asking for a range loses it after its turn. */
  endsTurns = true;
  readonly #limitBytes: () => number;
  readonly #onEvicted: (entry: Entry) => void;
  /** The ranges that wait for their turn, oldest first. */
  readonly #waiting = new Set<Entry>();
  readonly #loaded = new Set<Entry>();
  readonly #loading = { count: 0, bytes: 0 };
  #windowBytes = 2 * MIN_WINDOW_BYTES;
  #lacksRoom = false;

  constructor(limitBytes: () => number, onEvicted: (entry: Entry) => void) {
    this.#limitBytes = limitBytes;
    this.#onEvicted = onEvicted;
  }

  get isLoading(): boolean {
    return this.#loading.count > 0;
  }

  hasWaiters(now: number): boolean {
    return this.#firstWaiter(now) !== undefined;
  }

  enqueue(entry: Entry): void {
    this.#waiting.add(entry);
  }

  /** Reserves memory and a part of the window for the range whose turn it is. Undefined if it has to wait, or there is none. */
  next(now: number): Entry | undefined {
    const entry = this.#firstWaiter(now);
    this.#lacksRoom = false;
    if (entry === undefined || !this.#fitsWindow(entry)) return undefined;
    this.#lacksRoom = !this.#makeRoom(entry, now);
    if (this.#lacksRoom) return undefined;
    this.#waiting.delete(entry);
    this.#begin(entry);
    return entry;
  }

  /** Like `next`, for a range that no reader has asked for yet. It takes nothing that a reader needs. */
  admitAhead(entry: Entry, now: number): boolean {
    if (!this.#fitsWindow(entry) || 2 * this.#loading.count >= MAX_LOADS) return false;
    const spareBytes = this.#spare(now).reduce((sum, { bytes }) => sum + bytes, 0);
    if (this.bytes - spareBytes + entry.bytes > READ_AHEAD_SHARE * this.#limitBytes()) return false;
    if (!this.#makeRoom(entry, now)) return false;
    this.#begin(entry);
    return true;
  }

  endLoad(entry: Entry, state: 'loaded' | 'failed', tookMs: number): void {
    invariant(entry.state === 'loading', 'only an admitted range is loaded');
    const wasWindowUsed = 2 * this.#loading.bytes >= this.#windowBytes;
    entry.state = state;
    this.#loading.count--;
    this.#loading.bytes -= entry.bytes;
    if (state === 'failed') {
      this.bytes -= entry.bytes;
      return;
    }
    entry.loadedAtPressure = entry.usedAtPressure = this.pressure;
    this.#loaded.add(entry);
    if (tookMs > DOWNLOAD_MS.slow) this.#windowBytes = Math.max(MIN_WINDOW_BYTES, this.#windowBytes - entry.bytes);
    else if (tookMs < DOWNLOAD_MS.fast && wasWindowUsed) this.#windowBytes += entry.bytes;
  }

  remove(entry: Entry): void {
    this.#waiting.delete(entry);
    if (this.#loaded.delete(entry)) this.bytes -= entry.bytes;
  }

  tick(elapsedMs: number): void {
    if (this.#lacksRoom) this.pressure += elapsedMs;
  }

  #firstWaiter(now: number): Entry | undefined {
    for (const entry of this.#waiting) if (now - entry.usedAt < DORMANT_MS) return entry;
    return undefined;
  }

  #fitsWindow({ bytes }: Entry): boolean {
    const { count, bytes: loading } = this.#loading;
    return count === 0 || (count < MAX_LOADS && loading + bytes <= this.#windowBytes);
  }

  #begin(entry: Entry): void {
    entry.state = 'loading';
    this.bytes += entry.bytes;
    this.#loading.count++;
    this.#loading.bytes += entry.bytes;
  }

  /** The ranges that may be evicted. */
  #spare(now: number): Entry[] {
    return [...this.#loaded].filter(({ holders, keepUntil, loadedAtPressure, usedAtPressure }) => {
      if (holders === 0) return keepUntil <= now;
      if (this.pressure - usedAtPressure >= ABANDONED_MS) return true;
      return this.endsTurns && this.pressure - loadedAtPressure >= TURN_MS;
    });
  }

  /** Evicts released ranges first, and among equals the one that was used longest ago. */
  #makeRoom({ bytes }: Entry, now: number): boolean {
    const fits = (): boolean => this.bytes === 0 || this.bytes + bytes <= this.#limitBytes();
    if (fits()) return true;
    const spare = this.#spare(now).sort((a, b) => Math.sign(a.holders) - Math.sign(b.holders) || a.usedAt - b.usedAt);
    for (const entry of spare) {
      this.remove(entry);
      this.#onEvicted(entry);
      if (fits()) return true;
    }
    return false;
  }
}
