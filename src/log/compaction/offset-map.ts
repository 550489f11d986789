/**
 * Maps each key in a range of a log to its latest offset, in bounded memory, for compaction.
 *
 * Keys are stored as 128 bits of a salted SHA-256, so clients cannot force a collision, which would lose a key's last record. The
 * table uses open addressing with 24-byte slots (hash 16, offset 8) and is at most 3/4 full.
 *
 * Call `put` in offset order. It returns false once the map is full, and the pass must end before that record.
 */
import { createHash } from 'node:crypto';

export const SLOT_BYTES = 24;
export const SALT_BYTES = 16;
const HASH_WORDS = 4;
const MAX_LOAD = 0.75;
const MIN_SLOTS = 16;
const EMPTY = -1;
const ABSENT = -1;

export class OffsetMap {
  readonly #slots: number;
  readonly #hashes: Uint32Array;
  readonly #offsets: Float64Array;
  readonly #salt: Buffer;
  /** Hash of the last key looked up. */
  readonly #hash = new Uint32Array(HASH_WORDS);
  readonly capacity: number;
  #size = 0;

  /**
   * @param expectedKeys caps the table's size, as `maxBytes` does
   * @param salt SALT_BYTES of unpredictable data
   */
  constructor(maxBytes: number, expectedKeys: number, salt: Buffer) {
    this.#salt = salt;
    const affordable = Math.floor(maxBytes / SLOT_BYTES);
    this.#slots = Math.max(MIN_SLOTS, Math.min(affordable, Math.ceil(expectedKeys / MAX_LOAD) + 1));
    this.capacity = Math.floor(this.#slots * MAX_LOAD);
    this.#hashes = new Uint32Array(this.#slots * HASH_WORDS);
    this.#offsets = new Float64Array(this.#slots).fill(EMPTY);
  }

  get size(): number {
    return this.#size;
  }

  get memoryBytes(): number {
    return this.#slots * SLOT_BYTES;
  }

  /** Sets a key's offset. Returns false, changing nothing, if the key is new and the map is full. */
  put(key: Uint8Array, offset: number): boolean {
    const slot = this.#find(key);
    if (this.#offsets[slot] === EMPTY) {
      if (this.#size === this.capacity) return false;
      this.#hashes.set(this.#hash, slot * HASH_WORDS);
      this.#size++;
    }
    this.#offsets[slot] = offset;
    return true;
  }

  /** The key's latest offset; −1 when it was never put. */
  get(key: Uint8Array): number {
    const slot = this.#find(key);
    return this.#offsets[slot] === EMPTY ? ABSENT : this.#offsets[slot]!;
  }

  /** Returns the key's slot, or the free slot where it belongs. The table always has a free slot. */
  #find(key: Uint8Array): number {
    const digest = createHash('sha256').update(this.#salt).update(key).digest();
    const hash = this.#hash;
    for (let word = 0; word < HASH_WORDS; word++) hash[word] = digest.readUInt32LE(4 * word);
    let slot = hash[0]! % this.#slots;
    while (this.#offsets[slot] !== EMPTY && !this.#holds(slot)) slot = slot + 1 === this.#slots ? 0 : slot + 1;
    return slot;
  }

  #holds(slot: number): boolean {
    const at = slot * HASH_WORDS;
    for (let word = 0; word < HASH_WORDS; word++) if (this.#hashes[at + word] !== this.#hash[word]) return false;
    return true;
  }
}
