/**
 * An index of the recoverable broadcasts in the topic, by channel, so that a recovery reads only what its client may have missed. It
 * holds offsets, and no payloads. The part of the topic from before this server's start is indexed once, when a client first needs it.
 */
import type { Bus, Span } from '../bus.js';
import { decode } from '../host-values.js';
import { LostBroadcasts } from './lost-broadcasts.js';
import { type Broadcast, channelsOfBroadcast, isRecoverable, type Message, Type } from './messages.js';

/** Beyond this, the older half of the index is dropped. */
const MAX_INDEX_BYTES = 64 * 1024 * 1024;
const OFFSET_BYTES = 12;
const CHANNEL_BYTES = 160;

export class History {
  /** A client that needs anything before this offset cannot recover: it was deleted, lost or dropped from the index. */
  start = 0;
  readonly lost: LostBroadcasts = new LostBroadcasts();
  readonly #bus: Bus;
  /** Ascending offsets. */
  readonly #channels = new Map<string, number[]>();
  /** Where the messages of several parts begin. */
  readonly #firstOffsets = new Map<number, number>();
  #extendedTo = Number.POSITIVE_INFINITY;
  #bytes = 0;

  constructor(bus: Bus) {
    this.#bus = bus;
  }

  add(message: Message, { firstOffset, offset }: Span): void {
    this.lost.add(message, offset);
    if (message.type === Type.Loss) this.dropBefore(offset + 1);
    if (offset < this.start || !isRecoverable(message)) return;
    if (firstOffset < offset) this.#firstOffsets.set(offset, firstOffset);
    for (const channel of channelsOfBroadcast(message.nsp, (message as Broadcast).data.opts)) {
      const offsets = this.#channels.get(channel);
      if (offsets === undefined) this.#channels.set(channel, [offset]);
      else offsets.push(offset);
      this.#bytes += OFFSET_BYTES + (offsets === undefined ? CHANNEL_BYTES + channel.length : 0);
    }
    // The older half of the offsets may hold little of the index.
    while (this.#bytes > MAX_INDEX_BYTES && this.start <= offset)
      this.dropBefore(Math.ceil((Math.max(this.start, this.#indexedFrom) + offset + 1) / 2));
  }

  /** Indexes the topic back to this offset, or to `start`. Neither another such call nor `find` may run beside it. */
  async extendTo(wanted: number): Promise<void> {
    const from = Math.max(wanted, this.start);
    const end = this.#indexedFrom;
    if (from >= end) return;
    this.#extendedTo = from;
    try {
      await this.#bus.reread([{ firstOffset: from, offset: end - 1 }], (record) => {
        if (record.offset >= end) return;
        if (record.value === undefined) this.dropBefore(record.offset + 1);
        else this.add(decode(record.value), record);
      });
    } catch (error) {
      this.#extendedTo = end;
      this.#removeBefore(end);
      throw error;
    }
    for (const offsets of this.#channels.values()) offsets.sort((a, b) => a - b);
  }

  /** The offsets of a channel's broadcasts after this one. */
  find(channel: string, after: number): number[] {
    const offsets = this.#channels.get(channel) ?? [];
    return offsets.slice(offsets.findLastIndex((offset) => offset <= after) + 1);
  }

  spanOf(offset: number): Span {
    return { firstOffset: this.#firstOffsets.get(offset) ?? offset, offset };
  }

  /** Forgets what the topic's retention has deleted. */
  async trim(): Promise<void> {
    this.dropBefore(await this.#bus.offsetOf('earliest'));
  }

  dropBefore(start: number): void {
    if (start <= this.start) return;
    this.start = start;
    this.#removeBefore(start);
  }

  get #indexedFrom(): number {
    return Math.min(this.#extendedTo, this.#bus.start);
  }

  #removeBefore(start: number): void {
    this.lost.removeBefore(start);
    this.#bytes = 0;
    for (const [channel, offsets] of this.#channels) {
      const kept = offsets.filter((offset) => offset >= start);
      if (kept.length === 0) {
        this.#channels.delete(channel);
      } else {
        this.#channels.set(channel, kept);
        this.#bytes += CHANNEL_BYTES + channel.length + kept.length * OFFSET_BYTES;
      }
    }
    for (const offset of this.#firstOffsets.keys()) if (offset < start) this.#firstOffsets.delete(offset);
  }
}
