/**
 * Limits the memory of a shard's message lists. A message reference is about 30 times larger as an object than packed,
 * and each busy queue has unpacked blocks. Beyond the limit, the block that was unpacked first is packed again.
 */
import { invariant } from '../../main.js';
import type { HeapItem } from './heap.js';
import { lowestOffset, type MessageRef, packRefs, unpackRefs } from './message-ref.js';

/** Estimated sizes in 64-bit V8 of a block without its messages, and of an unpacked message reference. */
const BYTES = { block: 220, object: 180 };
/** At least this many message references may stay unpacked, so that a few busy queues need not unpack a block for each message. */
const MIN_OBJECTS = 512;

/** Consecutive messages of a list. */
export class Block implements HeapItem {
  /** A lower bound on the expiry times of the block's messages. */
  due = Infinity;
  heapIndex = -1;
  messages: MessageRef[] | string;
  /** Messages inserted since the block was packed, in any order. */
  loose: MessageRef[] | undefined = undefined;
  length: number;
  /** An upper bound on the block's sort keys, below all keys of the next block. */
  lastDue: number;
  lastSeq: number;
  /** The lowest log offset of the block's messages. Valid while the block is packed. */
  lowest = Infinity;
  /** The block's memory at the last `count`. */
  bytes = 0;
  objects = 0;
  /** The block's neighbours in the ring of blocks that hold unpacked references. */
  older: Block = this;
  newer: Block = this;

  constructor(messages: MessageRef[], lastDue: number, lastSeq: number) {
    this.messages = messages;
    this.length = messages.length;
    this.lastDue = lastDue;
    this.lastSeq = lastSeq;
  }
}

export class BlockMemory {
  bytes = 0;
  readonly #maxObjects: number;
  readonly #ring = new Block([], 0, 0);
  #objects = 0;

  constructor(unpackedBytes = Infinity) {
    this.#maxObjects = Math.max(MIN_OBJECTS, unpackedBytes / BYTES.object);
  }

  /** Updates the memory total. Call this after each change of a block's messages. */
  count(block: Block): void {
    const { messages, loose } = block;
    const isPacked = typeof messages === 'string';
    const objects = isPacked ? (loose?.length ?? 0) : messages.length;
    const bytes = objects * BYTES.object + (isPacked ? messages.length : 0);
    this.#set(block, bytes === 0 ? 0 : BYTES.block + bytes, objects);
  }

  /** Subtracts a block from the memory total when it is dropped with its messages. */
  forget(block: Block): void {
    this.#set(block, 0, 0);
    invariant(this.bytes >= 0 && this.#objects >= 0, 'a block is forgotten once');
  }

  /** Unpacks a block. This may pack any other block, which invalidates references to that block's messages. */
  open(block: Block): MessageRef[] {
    if (typeof block.messages !== 'string') return block.messages;
    this.makeRoom();
    const messages = messagesOf(block);
    block.messages = messages;
    block.loose = undefined;
    this.count(block);
    return messages;
  }

  pack(block: Block): void {
    if (typeof block.messages === 'string' && block.loose === undefined) return;
    block.lowest = lowestOf(block);
    block.messages = packRefs(messagesOf(block));
    block.loose = undefined;
    this.count(block);
  }

  makeRoom(): void {
    while (this.#objects > this.#maxObjects) this.pack(this.#ring.newer);
  }

  #set(block: Block, bytes: number, objects: number): void {
    if (objects > 0 && block.objects === 0) {
      block.older = this.#ring.older;
      block.newer = this.#ring;
      block.older.newer = block.newer.older = block;
    } else if (objects === 0 && block.objects > 0) {
      block.older.newer = block.newer;
      block.newer.older = block.older;
      block.older = block.newer = block;
    }
    this.bytes += bytes - block.bytes;
    this.#objects += objects - block.objects;
    block.bytes = bytes;
    block.objects = objects;
  }
}

export function messagesOf({ messages, loose }: Block): MessageRef[] {
  if (typeof messages !== 'string') return messages;
  return loose === undefined ? unpackRefs(messages) : unpackRefs(messages).concat(loose).sort(byKey);
}

/** Returns a block's first message, without unpacking the whole block. */
export function firstOf({ messages, loose }: Block): MessageRef | undefined {
  if (typeof messages !== 'string') return messages[0];
  return (loose ?? []).reduce((a, b) => (byKey(a, b) < 0 ? a : b), unpackRefs(messages, 1)[0]!);
}

/** The lowest log offset of a block's messages. */
export function lowestOf({ messages, lowest }: Block): number {
  if (typeof messages === 'string') return lowest;
  return messages.reduce((offset, message) => Math.min(offset, lowestOffset(message)), Infinity);
}

function byKey(a: MessageRef, b: MessageRef): number {
  return a.due - b.due || a.seq - b.seq;
}
