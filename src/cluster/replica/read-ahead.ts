/**
 * Prefetches the batches that lagging followers need. A native thread reads cold data, never the event loop, and the core skips
 * those followers until it is ready.
 */
import type { Log } from '../../log/log.js';
import type { LogSpan } from '../../raft/types.js';
import { DATA_FRAME_BYTES } from '../../rpc/protocol.js';

/** One prefetch covers a few messages. */
const READ_BYTES = 4 * DATA_FRAME_BYTES;
/** The most prefetched positions to remember. Followers read at only a few positions at a time. */
const MAX_PLACES = 64;

export class ReadAhead {
  readonly #log: Pick<Log, 'span' | 'warm'>;
  readonly #onRead: () => void;
  /** For each prefetched offset, how many bytes were read from there on. Oldest first. */
  readonly #read = new Map<number, number>();
  readonly #reading = new Set<number>();
  /** Whether anything has been prefetched; false as long as every follower has kept up. */
  #hasRead = false;
  /** The end offset of the last span returned, if that span had to be prefetched; otherwise Infinity. */
  coldEnd = Number.POSITIVE_INFINITY;

  /** @param onRead called when a prefetch from disk has finished */
  constructor(log: Pick<Log, 'span' | 'warm'>, onRead: () => void) {
    this.#log = log;
    this.#onRead = onRead;
  }

  /** @see LogView.span */
  span(start: number, maxBytes: number): LogSpan | undefined {
    const left = this.#hasRead ? (this.#read.get(start) ?? 0) : 0;
    if (left < maxBytes && this.#isCold(start)) return undefined;
    const span = this.#log.span(start, maxBytes);
    this.coldEnd = left > 0 ? span.end : Number.POSITIVE_INFINITY;
    // Record what remains of the prefetched bytes after this span. A short span ended at its segment's end, as the prefetch did, so nothing
    // remains.
    if (left > span.bytes && 2 * span.bytes >= maxBytes) this.#note(span.end, left - span.bytes);
    return span;
  }

  /** Whether the data at `start` is not in memory. If so, this also starts to prefetch it. */
  #isCold(start: number): boolean {
    if (this.#hasRead && this.#reading.has(start)) return true;
    const reading = this.#log.warm(start, READ_BYTES);
    if (reading === undefined) return false;
    this.#hasRead = true;
    this.#reading.add(start);
    const done = (): void => {
      this.#reading.delete(start);
      this.#note(start, READ_BYTES);
      this.#onRead();
    };
    // Errors are ignored, since a failure recurs when the Raft core reads the span.
    reading.then(done, done);
    return true;
  }

  #note(offset: number, bytes: number): void {
    this.#read.delete(offset);
    this.#read.set(offset, bytes);
    if (this.#read.size > MAX_PLACES) this.#read.delete(this.#read.keys().next().value!);
  }
}
