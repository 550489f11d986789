/**
 * A list of messages sorted by (due, seq), in blocks. Only the blocks in use are objects; the others are packed
 * (message-ref.ts), so a backlog takes a few bytes per message.
 *
 * Block boundaries and expiry bounds determine the order in which messages expire, so snapshots keep them. Whether a
 * block is packed does not affect behaviour, and may differ between replicas.
 */
import { Block, BlockMemory, firstOf, lowestOf, messagesOf } from './block-memory.js';
import { Heap } from './heap.js';
import { lowestOffset, type MessageRef, packRefs, relocate, unpackRefs } from './message-ref.js';

const BLOCK_MESSAGES = 128;
/** Insertions into a packed block are buffered, and merged into it once there are this many. */
const LOOSE_MESSAGES = 32;

export type BlockSnapshot = readonly [packed: Buffer, lastDue: number, lastSeq: number, expiry: number];

export class MessageList {
  length = 0;
  /** Total size of the encoded messages. */
  size = 0;
  bodySize = 0;
  /** The list's blocks, none of which is empty. */
  readonly blocks: Block[] = [];
  /** The priority of the messages, if the list is a queue's lane. */
  readonly priority: number;
  readonly #memory: BlockMemory;
  /** The blocks by expiry time. Set only in lists whose messages expire. */
  readonly #expiries: Heap<Block> | undefined;
  /** The block that the last access by key unpacked. */
  #unpacked: Block | undefined;

  constructor({ expires = false, memory = new BlockMemory(), priority = 0 } = {}) {
    this.priority = priority;
    this.#memory = memory;
    this.#expiries = expires ? new Heap((block) => block.lastSeq) : undefined;
  }

  /** The first message, for reading only: it may be a copy. */
  get first(): MessageRef | undefined {
    return this.length === 0 ? undefined : firstOf(this.blocks[0]!);
  }

  /** No message in the list expires before this time. */
  get expiry(): number {
    return this.#expiries?.due ?? Infinity;
  }

  add(message: MessageRef): void {
    const { blocks } = this;
    let block = blocks.at(-1);
    this.#memory.makeRoom();
    this.#count(message, 1);
    if (block === undefined || isAfter(message, block.lastDue, block.lastSeq)) {
      if (block === undefined || block.length >= BLOCK_MESSAGES) {
        if (block !== undefined) this.#memory.pack(block);
        block = new Block([], 0, 0);
        blocks.push(block);
      }
      this.#insert(block, message, true);
      block.lastDue = message.due;
      block.lastSeq = message.seq;
    } else {
      block = blocks[this.#indexOf(message.due, message.seq)]!;
      this.#insert(block, message, false);
    }
    block.length++;
    if (message.expiresAt > 0 && message.expiresAt < block.due) this.#expiries?.set(block, message.expiresAt);
    if (block.length >= 2 * BLOCK_MESSAGES) this.#split(block);
  }

  shift(): MessageRef | undefined {
    return this.length === 0 ? undefined : this.#removeAt(0, 0);
  }

  find(due: number, seq: number): MessageRef | undefined {
    const index = this.#indexOf(due, seq);
    if (index === this.blocks.length) return undefined;
    const messages = this.#openAt(index);
    const message = messages[firstNot(messages, (each) => isAfter({ due, seq }, each.due, each.seq))];
    return message?.seq === seq && message.due === due ? message : undefined;
  }

  remove(due: number, seq: number): MessageRef | undefined {
    const message = this.find(due, seq);
    if (message === undefined) return undefined;
    const index = this.#indexOf(due, seq);
    return this.#removeAt(index, this.#openAt(index).indexOf(message));
  }

  *after(seq: number, due = 0): Iterable<MessageRef> {
    for (let index = this.#indexOf(due, seq + 1); index < this.blocks.length; index++) {
      for (const message of messagesOf(this.blocks[index]!)) if (isAfter(message, due, seq)) yield message;
    }
  }

  /** Removes the first acceptable message among the first `limit`. */
  take(accept: (message: MessageRef) => boolean, limit: number): MessageRef | undefined {
    for (let index = 0, seen = 0; index < this.blocks.length && seen < limit; index++) {
      const messages = this.#memory.open(this.blocks[index]!);
      const at = messages.findIndex(accept);
      if (at >= 0) return seen + at < limit ? this.#removeAt(index, at) : undefined;
      seen += messages.length;
    }
    return undefined;
  }

  /** Removes the expired messages of the block that expires first. Call it repeatedly while `expiry <= now`. */
  expire(now: number): MessageRef[] {
    const block = this.#expiries!.first!;
    const wasPacked = typeof block.messages === 'string';
    const expired: MessageRef[] = [];
    const kept: MessageRef[] = [];
    for (const message of this.#memory.open(block))
      (message.expiresAt > 0 && message.expiresAt <= now ? expired : kept).push(message);
    for (const message of expired) this.#count(message, -1);
    block.messages = kept;
    block.length = kept.length;
    this.#memory.count(block);
    this.#expiries!.set(block, expiryOf(kept));
    if (kept.length === 0) this.blocks.splice(this.#indexOf(block.lastDue, block.lastSeq), 1);
    else if (wasPacked && block !== this.blocks[0]) this.#memory.pack(block);
    return expired;
  }

  /** Releases the list's memory accounting. Call this before dropping a list that has messages. */
  discard(): void {
    for (const block of this.blocks) this.#memory.forget(block);
  }

  /** Iterates in order. Packed blocks stay packed. */
  *[Symbol.iterator](): Iterator<MessageRef> {
    for (const block of this.blocks) yield* messagesOf(block);
  }

  /** Points messages at the new copies of their pieces. @param highest blocks that lie wholly after it are skipped */
  relocate(copies: ReadonlyMap<number, number>, highest: number): void {
    for (const block of this.blocks) {
      if (lowestOf(block) > highest) continue;
      const wasPacked = typeof block.messages === 'string';
      for (const message of this.#memory.open(block)) relocate(message, copies);
      if (wasPacked) this.#memory.pack(block);
    }
  }

  *snapshot(): Iterable<BlockSnapshot> {
    for (const block of this.blocks) {
      if (block.loose !== undefined) this.#memory.pack(block);
      const { messages, lastDue, lastSeq, due } = block;
      yield [
        Buffer.from(typeof messages === 'string' ? messages : packRefs(messages), 'latin1'),
        lastDue,
        lastSeq,
        due,
      ];
    }
  }

  restore([bytes, lastDue, lastSeq, expiry]: BlockSnapshot): void {
    const packed = bytes.toString('latin1');
    const block = new Block(unpackRefs(packed), lastDue, lastSeq);
    for (const message of this.#memory.open(block)) this.#count(message, 1);
    block.lowest = lowestOf(block);
    block.messages = packed;
    this.#memory.count(block);
    this.blocks.push(block);
    this.#expiries?.set(block, expiry);
  }

  #insert(block: Block, message: MessageRef, isLast: boolean): void {
    const { messages } = block;
    if (typeof messages === 'string') {
      block.loose ??= [];
      block.lowest = Math.min(block.lowest, lowestOffset(message));
      if (block.loose.push(message) >= LOOSE_MESSAGES) this.#memory.pack(block);
    } else if (isLast) {
      messages.push(message);
    } else {
      const at = firstNot(messages, ({ due, seq }) => isAfter(message, due, seq));
      messages.splice(at, 0, message);
    }
    this.#memory.count(block);
  }

  #openAt(index: number): MessageRef[] {
    const block = this.blocks[index]!;
    if (index > 0 && block !== this.#unpacked) {
      if (this.#unpacked !== undefined) this.#memory.pack(this.#unpacked);
      this.#unpacked = block;
    }
    return this.#memory.open(block);
  }

  #split(block: Block): void {
    const front = this.#memory.open(block).splice(0, BLOCK_MESSAGES);
    block.length -= front.length;
    const added = new Block(front, front.at(-1)!.due, front.at(-1)!.seq);
    this.blocks.splice(this.#indexOf(block.lastDue, block.lastSeq), 0, added);
    this.#expiries?.set(added, expiryOf(front));
    this.#expiries?.set(block, expiryOf(this.#memory.open(block)));
    this.#memory.pack(added);
    this.#memory.pack(block);
  }

  /** Index of the block whose range has this key. */
  #indexOf(due: number, seq: number): number {
    return firstNot(this.blocks, ({ lastDue, lastSeq }) => isAfter({ due, seq }, lastDue, lastSeq));
  }

  #removeAt(index: number, at: number): MessageRef {
    const block = this.blocks[index]!;
    const messages = this.#memory.open(block);
    const message = at === 0 ? messages.shift()! : messages.splice(at, 1)[0]!;
    this.#count(message, -1);
    this.#memory.count(block);
    if (--block.length === 0) {
      this.#expiries?.set(block, Infinity);
      this.blocks.splice(index, 1);
    }
    return message;
  }

  #count({ size, bodySize }: MessageRef, sign: 1 | -1): void {
    this.length += sign;
    this.size += sign * size;
    this.bodySize += sign * bodySize;
  }
}

function expiryOf(messages: readonly MessageRef[]): number {
  return messages.reduce((first, { expiresAt }) => Math.min(first, expiresAt || Infinity), Infinity);
}

function isAfter(message: Pick<MessageRef, 'due' | 'seq'>, due: number, seq: number): boolean {
  return message.due > due || (message.due === due && message.seq > seq);
}

/** Binary search for the first item for which `holds` is false. It must be true for a prefix of the items from `start` on. */
export function firstNot<T>(items: readonly T[], holds: (item: T) => boolean, start = 0): number {
  let low = start;
  for (let high = items.length; low < high; ) {
    const middle = (low + high) >> 1;
    if (holds(items[middle]!)) low = middle + 1;
    else high = middle;
  }
  return low;
}
