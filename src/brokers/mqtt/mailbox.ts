/**
 * Holds directly delivered messages (direct.ts) while they wait for a client. A client that is too far behind loses new
 * messages. When a node's mailboxes reach their total limit, the one that has been stalled longest is emptied, so
 * stalled clients take no room from the others.
 */
import { type MqttMessage, pack, unpack } from './messages.js';

export const MAX_BACKLOG_BYTES = 16 * 2 ** 20;
const MAX_NODE_BYTES = 64 * 2 ** 20;
/** The memory overhead of a waiting message, and of its entry in each mailbox. */
const OVERHEAD_BYTES = { message: 384, place: 48 };

export interface DirectMessage {
  readonly message: MqttMessage;
  /** The publisher's client id. */
  readonly publisher: string;
  readonly receivedAt: number;
  /** The message's copy, made by the first mailbox that keeps it and shared by all other mailboxes. */
  kept?: KeptMessage;
}

interface KeptMessage extends Omit<DirectMessage, 'message' | 'kept'> {
  /** A copy of the packet, since the original is a view of everything that arrived with it. */
  readonly packet: Uint8Array;
  mailboxes: number;
}

interface Place {
  readonly kept: KeptMessage;
  next: Place | undefined;
}

/** What the mailboxes of a node share. */
export interface Mailboxes {
  bytes: number;
  /** Non-empty mailboxes, ordered by when they last delivered a message or got their first. */
  readonly waiting: Set<Mailbox>;
}

export class Mailbox {
  readonly #all: Mailboxes;
  readonly #onDropped: (count: number) => void;
  #first: Place | undefined;
  #last: Place | undefined;
  #bytes = 0;

  constructor(all: Mailboxes, onDropped: (count: number) => void) {
    this.#all = all;
    this.#onDropped = onDropped;
  }

  get isEmpty(): boolean {
    return this.#first === undefined;
  }

  add(direct: DirectMessage): void {
    if (this.#bytes >= MAX_BACKLOG_BYTES) {
      this.#onDropped(1);
      return;
    }
    const { message, publisher, receivedAt } = direct;
    direct.kept ??= { packet: new Uint8Array(pack(message)), publisher, receivedAt, mailboxes: 0 };
    const place: Place = { kept: direct.kept, next: undefined };
    if (this.#last === undefined) this.#first = place;
    else this.#last.next = place;
    this.#last = place;
    this.#count(place.kept, 1);
    for (const oldest of this.#all.waiting.add(this)) {
      if (this.#all.bytes <= MAX_NODE_BYTES) break;
      oldest.#onDropped(oldest.clear());
    }
  }

  /** Takes the oldest message. There must be one. */
  take(): DirectMessage {
    const { packet, publisher, receivedAt } = this.#shift();
    this.#all.waiting.delete(this);
    if (!this.isEmpty) this.#all.waiting.add(this);
    return { message: unpack(packet), publisher, receivedAt };
  }

  /** @returns how many messages the mailbox held */
  clear(): number {
    let count = 0;
    for (; !this.isEmpty; count++) this.#shift();
    this.#all.waiting.delete(this);
    return count;
  }

  #shift(): KeptMessage {
    const { kept, next } = this.#first!;
    this.#first = next;
    if (next === undefined) this.#last = undefined;
    this.#count(kept, -1);
    return kept;
  }

  #count(kept: KeptMessage, change: 1 | -1): void {
    const bytes = OVERHEAD_BYTES.message + kept.packet.length;
    const isOnlyHolder = kept.mailboxes === 0 || kept.mailboxes + change === 0;
    kept.mailboxes += change;
    this.#bytes += change * bytes;
    this.#all.bytes += change * (OVERHEAD_BYTES.place + (isOnlyHolder ? bytes : 0));
  }
}
