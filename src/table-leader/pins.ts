/**
 * The revisions that a leader keeps readable for iterators and snapshots. A pin is a frozen view of the index, and keeps the log from
 * being trimmed past that view's values. Pins are not replicated: an election loses them.
 *
 * Writers never wait for a pin, and a new pin is never refused. One that costs too much is dropped, and its next read fails.
 */
import type { Environment } from '../system/environment.js';
import type { KeyView } from '../table-state/key-index.js';
import type { TableState } from '../table-state/table-state.js';

/** The memory of a pin besides the pages that it keeps. */
const PIN_BYTES = 512;
/** Pins may take twice the largest pinned index and some spare memory, within a share of the limit. Programs leak iterators. */
const MEMORY = { indexes: 2, spareBytes: 64 * 1024 * 1024, share: 1 / 4, shareInAlarm: 1 / 64 };
/** A pin may keep this many times its live bytes in the log, or this many segments if that is more. */
const DISK = { liveShare: 4, segments: 32, segmentsIfLow: 1 };
/** The bounds are checked whenever the pins may have grown by this share of their memory. */
const CHECK_SHARE = 1 / 8;

export interface PinHost {
  readonly environment: Environment;
  readonly memory: { readonly limitBytes: number; readonly alarm: string | undefined };
  readonly segmentBytes: number;
  /** A pin that is not read for this long is dropped, since its handle may be gone. */
  readonly pinIdleMs: number;
}

/** A view, with the figures of `KeyIndex` and `ValueSpace` at its revision. */
interface Pin {
  readonly id: number;
  readonly view: KeyView;
  readonly revision: number;
  readonly indexBytes: number;
  readonly copiedBytes: number;
  readonly firstOffset: number;
  readonly freedBytes: number;
  readonly liveBytes: number;
  readAt: number;
}

export class Pins {
  /** As of the last check. */
  memoryBytes = 0;
  isDiskLow = false;
  readonly #state: TableState;
  readonly #host: PinHost;
  /** Oldest first. */
  readonly #pins = new Map<number, Pin>();
  #checkAtBytes = 0;

  constructor(state: TableState, host: PinHost) {
    this.#state = state;
    this.#host = host;
  }

  get views(): KeyView[] {
    return Array.from(this.#pins.values(), ({ view }) => view);
  }

  /** No pinned value is before this offset. */
  get firstOffset(): number {
    let first = Infinity;
    for (const { firstOffset } of this.#pins.values()) first = Math.min(first, firstOffset);
    return first;
  }

  /** Pins the present revision. A repeated request replaces its pin. */
  add(id: number): void {
    const { index, space, revision } = this.#state;
    this.#pins.delete(id);
    this.#pins.set(id, {
      id,
      view: index.freeze(),
      revision,
      indexBytes: index.memoryBytes,
      copiedBytes: index.copiedBytes,
      firstOffset: space.firstOffset,
      freedBytes: space.freedBytes,
      liveBytes: space.liveBytes,
      readAt: this.#host.environment.monotonic(),
    });
    this.checkIfGrown();
  }

  /** @returns undefined if the pin is lost, or if a late duplicate of its request has moved it to another revision */
  read(id: number, revision: number): KeyView | undefined {
    const pin = this.#pins.get(id);
    if (pin?.revision !== revision) return undefined;
    pin.readAt = this.#host.environment.monotonic();
    return pin.view;
  }

  release(id: number): void {
    this.#pins.delete(id);
  }

  /** Drops the pins that need the log before this offset. */
  releaseBefore(offset: number): void {
    for (const { id, firstOffset } of this.#pins.values()) if (firstOffset < offset) this.release(id);
  }

  clear(): void {
    this.#pins.clear();
    this.memoryBytes = 0;
    this.#checkAtBytes = 0;
  }

  checkIfGrown(): void {
    if (this.#growthBytes >= this.#checkAtBytes) this.check();
  }

  /** Drops the pins that have passed a bound. For want of memory, those go first that were read longest ago. */
  check(): void {
    const idleSince = this.#host.environment.monotonic() - this.#host.pinIdleMs;
    for (const pin of this.#pins.values())
      if (pin.readAt < idleSince || this.#keepsTooMuchLog(pin)) this.release(pin.id);
    const maxBytes = this.#maxMemoryBytes();
    let idlest: Pin[] | undefined;
    for (this.memoryBytes = this.#measure(); this.memoryBytes > maxBytes; this.memoryBytes = this.#measure()) {
      idlest ??= [...this.#pins.values()].sort((a, b) => a.readAt - b.readAt);
      for (const { id } of idlest.splice(0, Math.ceil(CHECK_SHARE * idlest.length))) this.release(id);
    }
    this.#checkAtBytes = this.#growthBytes + CHECK_SHARE * maxBytes;
  }

  get #growthBytes(): number {
    return this.#state.index.copiedBytes + PIN_BYTES * this.#pins.size;
  }

  #keepsTooMuchLog({ freedBytes, liveBytes }: Pin): boolean {
    const { segmentBytes } = this.#host;
    const keptBytes = liveBytes === 0 ? 0 : this.#state.space.freedBytes - freedBytes;
    if (this.isDiskLow) return keptBytes > DISK.segmentsIfLow * segmentBytes;
    return keptBytes > Math.max(DISK.liveShare * liveBytes, DISK.segments * segmentBytes);
  }

  #maxMemoryBytes(): number {
    const { limitBytes, alarm } = this.#host.memory;
    let largest = 0;
    for (const { indexBytes } of this.#pins.values()) largest = Math.max(largest, indexBytes);
    const share = alarm === undefined ? MEMORY.share : MEMORY.shareInAlarm;
    return Math.min(MEMORY.indexes * largest + MEMORY.spareBytes, share * limitBytes);
  }

  /** A pin shares all its pages with the next newer one, except for those that were copied between the two. */
  #measure(): number {
    return [...this.#pins.values()].reduce((bytes, pin, i, pins) => {
      const newer = pins[i + 1] ?? this.#state.index;
      return bytes + PIN_BYTES + Math.min(pin.indexBytes, newer.copiedBytes - pin.copiedBytes);
    }, 0);
  }
}
