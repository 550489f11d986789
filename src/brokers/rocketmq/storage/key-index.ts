/**
 * Finds a queue's messages by key or id. The log is cut into blocks, each with a Bloom filter of its keys and the range of its times.
 * The index is built by reading the log, so it costs a send nothing, covers what other protocols write, and can be lost at any time.
 * Its owner makes one call at a time.
 */
import { decodePage, type Record } from '../../../main.js';
import type { Properties, StoredMessage } from '../protocol/message.js';
import type { MessageQueue } from './message-queue.js';

/** The size of a Bloom filter. With 16 bits and 8 probes for each key, a full filter has one false positive in 1,700. */
const FILTER_BITS = 16_384;
const PROBES = 8;
const BLOCK = { keys: FILTER_BITS / 16, bytes: 2 ** 20 };
const PAGE_BYTES = 2 ** 20;

/** An index block, which covers the offsets in [start, end). */
export interface Block {
  readonly start: number;
  end: number;
  minTime: number;
  maxTime: number;
  keys: number;
  bytes: number;
  /** The block's Bloom filter; undefined if it was dropped to save memory, so that the block may hold any key. */
  readonly filter: Uint8Array | undefined;
}

export interface KeyQuery {
  readonly key: string;
  readonly since: number;
  readonly until: number;
}

export class KeyIndex {
  readonly queue: MessageQueue;
  /** The index's blocks, oldest first. */
  #blocks: Block[] = [];
  #end = 0;

  constructor(queue: MessageQueue) {
    this.queue = queue;
  }

  /** The first offset that is not indexed. */
  get end(): number {
    return this.#end;
  }

  /** The number of blocks. */
  get size(): number {
    return this.#blocks.length;
  }

  /** Drops the blocks that retention has removed, and clears the index if an unclean recovery has shortened the log. */
  fit(start: number, end: number): void {
    if (end < this.#end) [this.#blocks, this.#end] = [[], 0];
    if (this.#blocks[0] !== undefined && this.#blocks[0].end <= start)
      this.#blocks = this.#blocks.filter((block) => block.end > start);
    this.#end = Math.max(this.#end, start);
  }

  /** Indexes one more page. @throws VarveError OFFSET_OUT_OF_RANGE */
  async extend(): Promise<void> {
    const { records, nextOffset } = decodePage(await this.queue.read(this.#end, 0), PAGE_BYTES, { zeroCopy: true });
    for (const record of records) this.#add(record);
    this.#end = nextOffset;
  }

  /** Frees the oldest filters. Their blocks are then searched by time alone. */
  shrink(): void {
    const merged = this.#blocks.slice(0, Math.max(2, this.#blocks.length >> 4));
    if (merged.length >= this.#blocks.length) return;
    const minTime = Math.min(...merged.map((block) => block.minTime));
    const maxTime = Math.max(...merged.map((block) => block.maxTime));
    this.#blocks.splice(0, merged.length, {
      ...merged[0]!,
      end: merged.at(-1)!.end,
      minTime,
      maxTime,
      filter: undefined,
    });
  }

  /** The blocks that may hold a match, newest first. */
  candidates({ key, since, until }: KeyQuery): Block[] {
    const bits = bitsOf(key);
    const mayHold = ({ filter, minTime, maxTime }: Block): boolean =>
      minTime <= until &&
      maxTime >= since &&
      (filter === undefined || bits.every((bit) => filter[bit >> 3]! & (1 << (bit & 7))));
    return this.#blocks.filter(mayHold).reverse();
  }

  /** The matches in the page at an offset, up to the end of its block. @throws VarveError OFFSET_OUT_OF_RANGE */
  async search(
    { key, since, until }: KeyQuery,
    offset: number,
    end: number,
  ): Promise<{ found: StoredMessage[]; nextOffset: number }> {
    const { records, nextOffset } = decodePage(await this.queue.read(offset, 0), PAGE_BYTES, { zeroCopy: true });
    const found = records
      .filter((record) => record.offset < end && record.timestamp >= since && record.timestamp <= until)
      .map((record) => this.queue.messageOf(record))
      .filter(({ message }) => keysOf(message.properties).includes(key));
    return { found, nextOffset };
  }

  #add(record: Record): void {
    const { offset, timestamp } = record;
    let block = this.#blocks.at(-1);
    if (block?.filter === undefined || block.keys >= BLOCK.keys || block.bytes >= BLOCK.bytes) {
      const filter = new Uint8Array(FILTER_BITS / 8);
      block = { start: offset, end: offset, minTime: timestamp, maxTime: timestamp, keys: 0, bytes: 0, filter };
      this.#blocks.push(block);
    }
    const { properties, body } = this.queue.messageOf(record).message;
    for (const key of keysOf(properties)) {
      for (const bit of bitsOf(key)) block.filter![bit >> 3]! |= 1 << (bit & 7);
      block.keys++;
    }
    block.end = offset + 1;
    block.bytes += body.length;
    block.minTime = Math.min(block.minTime, timestamp);
    block.maxTime = Math.max(block.maxTime, timestamp);
  }
}

/** A message's id and its space-separated keys. */
function keysOf(properties: Properties): string[] {
  return [properties.get('UNIQ_KEY')!, ...(properties.get('KEYS')?.split(' ') ?? [])];
}

/** The Bloom filter bits of a key: its FNV-1a hash, mixed again for each probe. */
function bitsOf(key: string): number[] {
  let hash = 0x811c9dc5;
  for (let i = 0; i < key.length; i++) hash = Math.imul(hash ^ key.charCodeAt(i), 0x01000193);
  const bits: number[] = [];
  for (let probe = 0; probe < PROBES; probe++) {
    hash = Math.imul(hash ^ (hash >>> 15), 0x85ebca6b) + 1;
    bits.push((hash >>> 16) % FILTER_BITS);
  }
  return bits;
}
