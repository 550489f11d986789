/** The retained messages, a part of the replicated state. They are sorted by topic, so a filter reads only those with its prefix. */
import { Deadlines } from './deadlines.js';
import { matches, prefixOf } from './topics.js';
import type { DateOf, LogTime, WallTime } from '../../conventions/log-time.js';

/** Memory that a retained message takes besides its bytes. */
const OVERHEAD_BYTES = 512;
/** From this many expired messages on, one pass over the whole list is cheaper than removing each. */
const MANY = 64;
const PAGE = { scanned: 2000, bytes: 256 * 1024 };

export interface RetainedMessage<Time = LogTime> {
  /** The message's virtual host and topic, separated by NUL. */
  readonly key: string;
  readonly packet: Uint8Array;
  readonly stamp: number;
  readonly storedAt: Time;
  readonly expiresAt: Time;
}

export interface RetainedQuery {
  readonly vhost: string;
  readonly filter: string;
  /** Retained messages with a later sequence number (stamp) are left out. */
  readonly stamp: number;
  /** Where to continue: the `next` value of the previous page. */
  readonly from: string | undefined;
  /** Asks only for the first message with QoS 1. */
  readonly firstReliable?: boolean;
}

export interface RetainedPage {
  readonly messages: RetainedMessage<WallTime>[];
  readonly next: string | undefined;
}

export class RetainedMessages {
  all: RetainedMessage[] = [];
  bytes = 0;
  /** When each key expires. */
  readonly #expiries = new Deadlines<string>();

  /** Replaces the retained message of a topic. @returns false, and changes nothing, if all retained messages would then exceed `maxBytes` */
  set(message: RetainedMessage, maxBytes: number): boolean {
    const at = this.#indexOf(message.key);
    const old = this.all[at]?.key === message.key ? this.all[at] : undefined;
    const more = sizeOf(message) - (old === undefined ? 0 : sizeOf(old));
    if (more > 0 && this.bytes + more > maxBytes) return false;
    // Store a copy of the packet, since a view would keep its whole batch in memory.
    this.all.splice(at, old === undefined ? 0 : 1, { ...message, packet: new Uint8Array(message.packet) });
    this.bytes += more;
    this.#expiries.set(message.key, message.expiresAt);
    return true;
  }

  delete(key: string): void {
    const at = this.#indexOf(key);
    if (this.all[at]?.key === key) this.#forget(this.all.splice(at, 1)[0]!);
  }

  deleteVirtualHost(vhost: string): void {
    const [from, to] = [this.#indexOf(`${vhost}\0`), this.#indexOf(`${vhost}\x01`)];
    for (const message of this.all.splice(from, to - from)) this.#forget(message);
  }

  /** @returns when the next retained message expires */
  expire(now: number): number {
    const keys = [...this.#expiries.takeDue(now)];
    if (keys.length < MANY) for (const key of keys) this.delete(key);
    else {
      for (const message of this.all) if (message.expiresAt <= now) this.#forget(message);
      this.all = this.all.filter(({ expiresAt }) => expiresAt > now);
    }
    return this.#expiries.next;
  }

  page({ vhost, filter, stamp, from, firstReliable = false }: RetainedQuery, dateOf: DateOf): RetainedPage {
    const prefix = `${vhost}\0${prefixOf(filter)}`;
    const isExact = prefixOf(filter) === filter;
    const messages: RetainedPage['messages'] = [];
    const dated = (message: RetainedMessage): RetainedMessage<WallTime> => ({
      ...message,
      storedAt: dateOf(message.storedAt),
      expiresAt: dateOf(message.expiresAt),
    });
    for (let at = this.#indexOf(from ?? prefix), scanned = 0, bytes = 0; ; at++, scanned++) {
      const message = this.all[at];
      if (!message?.key.startsWith(prefix) || (isExact && scanned > 0)) return { messages, next: undefined };
      if (scanned >= PAGE.scanned || bytes >= PAGE.bytes) return { messages, next: message.key };
      if (message.stamp > stamp || !matches(filter, message.key.slice(vhost.length + 1))) continue;
      if (firstReliable && isReliable(message)) return { messages: [dated(message)], next: undefined };
      if (firstReliable) continue;
      messages.push(dated(message));
      bytes += sizeOf(message);
    }
  }

  #forget(message: RetainedMessage): void {
    this.bytes -= sizeOf(message);
    this.#expiries.delete(message.key);
  }

  /** Index of the first key at or above `key`. */
  #indexOf(key: string): number {
    let [low, high] = [0, this.all.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.all[middle]!.key < key) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

/** Whether the message has QoS 1, which is in the first byte of its packet. */
export function isReliable({ packet }: Pick<RetainedMessage, 'packet'>): boolean {
  return (packet[0]! & 0b110) !== 0;
}

function sizeOf({ key, packet }: RetainedMessage): number {
  return OVERHEAD_BYTES + key.length + packet.length;
}
