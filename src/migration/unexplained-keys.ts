/**
 * The records of a compacted log that one side lacks, by key, until a later record of the key explains that.
 *
 * Only the last event of each key matters. If the keys outgrow their memory, the events go to a temporary file instead, in buckets by
 * the key's hash, and each bucket is replayed at the end. So the logs are read once, however many keys they have.
 */
import { createHash, randomInt, randomUUID } from 'node:crypto';
import { closeSync, openSync, readSync, unlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { invariant } from '../errors/errors.js';
import { Stop } from './failures.js';

export const KEYS_MAX = 100_000;
/** A key of this length or more is replaced by its SHA-256, so no key can pass for the digest of another. */
const DIGEST_BYTES = 32;
const BUCKET_BITS = 8;
const BLOCK_BYTES = 16 * 1024;
/** An event in a block is its offset (f64), its kind (u8), the length of its key (u8), and the key. */
const [KIND_AT, KEY_LENGTH_AT, KEY_AT] = [8, 9, 10];
const Kind = { Explained: 0, OnSource: 1, OnCopy: 2 } as const;

/** A committed record that only one side has. */
export interface LoneRecord {
  readonly offset: number;
  readonly isOnSource: boolean;
}

export function shortKey(key: Buffer): string {
  return (key.length < DIGEST_BYTES ? key : createHash('sha256').update(key).digest()).toString('latin1');
}

export class UnexplainedKeys {
  readonly #keysMax: number;
  readonly #records = new Map<string, LoneRecord>();
  #file: EventFile | undefined;

  constructor(keysMax: number = KEYS_MAX) {
    this.#keysMax = keysMax;
  }

  get mayHaveAny(): boolean {
    return this.#records.size > 0 || this.#file !== undefined;
  }

  /** Notes a committed record, which explains the earlier ones of its key. @param lone given if this one needs an explanation too */
  see(key: Buffer, lone?: LoneRecord): void {
    if (lone === undefined && !this.mayHaveAny) return;
    this.#apply(shortKey(key), lone);
  }

  /** One of the records that nothing has explained, and whose offset matters. */
  find(matters: (offset: number) => boolean): LoneRecord | undefined {
    for (const record of this.#records.values()) if (matters(record.offset)) return record;
    for (const bucket of this.#file?.buckets.values() ?? []) {
      const share = new UnexplainedKeys(this.#keysMax);
      try {
        this.#file!.replay(bucket, (key, lone) => share.#apply(key, lone));
        const found = share.find(matters);
        if (found !== undefined) return found;
      } finally {
        share.close();
      }
    }
    return undefined;
  }

  close(): void {
    this.#file?.close();
  }

  #apply(key: string, lone: LoneRecord | undefined): void {
    if (this.#file !== undefined) this.#file.append(key, lone);
    else if (lone === undefined) this.#records.delete(key);
    else this.#records.set(key, lone);
    if (this.#records.size <= this.#keysMax) return;
    this.#file = new EventFile();
    for (const [each, record] of this.#records) this.#file.append(each, record);
    this.#records.clear();
  }
}

interface Bucket {
  readonly written: { readonly position: number; readonly length: number }[];
  /** The newest events, which are not in the file yet. */
  readonly block: Buffer;
  length: number;
}

class EventFile {
  readonly buckets = new Map<number, Bucket>();
  /** Each file has its own, so that a bucket with too many keys is split again. */
  readonly #seed = randomInt(2 ** 31);
  readonly #descriptor: number;
  #length = 0;

  constructor() {
    const path = join(tmpdir(), `varve-keys-${randomUUID()}`);
    this.#descriptor = withAdvice(() => openSync(path, 'wx+', 0o600));
    // A file without a name leaves nothing behind if the command is killed.
    withAdvice(() => unlinkSync(path));
  }

  append(key: string, lone: LoneRecord | undefined): void {
    const bucket = this.#bucketOf(key);
    if (bucket.length + KEY_AT + key.length > BLOCK_BYTES) this.#write(bucket);
    const { block, length: at } = bucket;
    block.writeDoubleLE(lone?.offset ?? 0, at);
    block[at + KIND_AT] = lone === undefined ? Kind.Explained : lone.isOnSource ? Kind.OnSource : Kind.OnCopy;
    block[at + KEY_LENGTH_AT] = key.length;
    bucket.length += KEY_AT + block.write(key, at + KEY_AT, 'latin1');
  }

  replay(bucket: Bucket, apply: (key: string, lone: LoneRecord | undefined) => void): void {
    this.#write(bucket);
    const { block, written } = bucket;
    for (const { position, length } of written) {
      const read = withAdvice(() => readSync(this.#descriptor, block, 0, length, position));
      invariant(read === length, 'the file has every block that was written');
      for (let at = 0; at < length; ) {
        const kind = block[at + KIND_AT];
        const key = block.toString('latin1', at + KEY_AT, at + KEY_AT + block[at + KEY_LENGTH_AT]!);
        if (kind === Kind.Explained) apply(key, undefined);
        else apply(key, { offset: block.readDoubleLE(at), isOnSource: kind === Kind.OnSource });
        at += KEY_AT + key.length;
      }
    }
  }

  close(): void {
    closeSync(this.#descriptor);
  }

  #write(bucket: Bucket): void {
    const { block, length } = bucket;
    withAdvice(() => writeFileSync(this.#descriptor, block.subarray(0, length)));
    bucket.written.push({ position: this.#length, length });
    this.#length += length;
    bucket.length = 0;
  }

  /** Multiplicative hashing, whose top bits are the well mixed ones. */
  #bucketOf(key: string): Bucket {
    let hash = this.#seed;
    for (let i = 0; i < key.length; i++) hash = Math.imul(hash ^ (hash >>> 15) ^ key.charCodeAt(i), 0x9e3779b1);
    const index = hash >>> (32 - BUCKET_BITS);
    if (!this.buckets.has(index))
      this.buckets.set(index, { written: [], block: Buffer.allocUnsafe(BLOCK_BYTES), length: 0 });
    return this.buckets.get(index)!;
  }
}

function withAdvice<T>(call: () => T): T {
  try {
    return call();
  } catch (error) {
    throw new Stop(
      `cannot keep its keys in ${tmpdir()} (${(error as Error).message}): set TMPDIR to a folder with room`,
    );
  }
}
