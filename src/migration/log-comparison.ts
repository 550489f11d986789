/**
 * Compares two logs as `read_committed` consumers see them: offsets, timestamps, keys, values, headers, and whether each record was
 * aborted. It knows only what the two sides return, and compares the records only of batches whose bytes differ.
 * A batch that cannot be decoded is a difference even if both sides have it, since Varve's readers would stop there.
 *
 * Each side compacts at its own pace. So in a compacted topic, one side may lack a marker, an aborted record, or a record whose key has
 * a later committed one. The source may also lack a tombstone, since a copy keeps those until its switch. Kafka's replicas also
 * drop tombstones at their own pace, so a new leader may have one that was never copied. That is harmless if it has nothing to delete.
 */
import { type ErrorCode, VarveError } from '../errors/errors.js';
import { AbortedRecords } from '../record/aborted-records.js';
import { decodeBatch, forEachRecord } from '../record/decode.js';
import {
  ATTRIBUTES_AT,
  baseOffsetAt,
  hasProducerAt,
  isControlAt,
  lastOffsetAt,
  PRODUCER_EPOCH_AT,
  PRODUCER_ID_AT,
  recordCountAt,
} from '../record/record-batch.js';
import { decodeMarker } from '../record/transaction-marker.js';
import type { Record } from '../record/types.js';
import { hasValidCrc } from '../record/validate-batch.js';
import { patiently, Stop } from './failures.js';
import type { Fetched } from './source.js';
import { KEYS_MAX, type LoneRecord, shortKey, UnexplainedKeys } from './unexplained-keys.js';

const UNDECODABLE: readonly ErrorCode[] = ['UNSUPPORTED_CODEC', 'BATCH_TOO_LARGE', 'CORRUPT_BATCH', 'INVALID_BATCH'];

/** Reads committed records from an offset, or from the log start if that has passed it. */
export type ReadLog = (offset: number) => Promise<Fetched>;

export interface ComparedLogs {
  readonly source: ReadLog;
  readonly copy: ReadLog;
  readonly start: number;
  /** Whether the logs have records before `start`, which are not read. */
  readonly isPartial?: boolean;
  readonly end: number;
  readonly isCompacted: boolean;
  /** How many keys are kept in memory. */
  readonly pendingKeysMax?: number;
}

export interface Counts {
  /** Committed records that are equal on both sides. */
  records: number;
  /** Committed records that compaction has removed on one side. */
  compacted: number;
}

interface Batch {
  readonly bytes: Buffer;
  readonly base: number;
  readonly side: string;
  readonly isAborted: boolean;
  /** The records that are still to be compared, last first; undefined until they are needed. */
  left?: Record[];
}

/** Whether a batch has records or ends a transaction. Any other only takes offsets. */
export function hasContent(batch: Buffer): boolean {
  if (!isControlAt(batch, 0)) return recordCountAt(batch, 0) > 0;
  return hasProducerAt(batch, 0) && decodeMarker(batch, 0) !== undefined;
}

/** Ignores what a copy changes: the leader epoch, the producer id and the CRC. */
export function isSameBatch(a: Buffer, b: Buffer): boolean {
  return (
    baseOffsetAt(a, 0) === baseOffsetAt(b, 0) &&
    a.compare(b, ATTRIBUTES_AT, PRODUCER_ID_AT, ATTRIBUTES_AT, PRODUCER_ID_AT) === 0 &&
    a.compare(b, PRODUCER_EPOCH_AT, b.length, PRODUCER_EPOCH_AT) === 0
  );
}

/** @throws Stop at the first difference */
export async function compareLogs(logs: ComparedLogs): Promise<Counts> {
  const unexplained = new UnexplainedKeys(logs.pendingKeysMax);
  try {
    return await new Comparison(logs, unexplained).run();
  } finally {
    unexplained.close();
  }
}

class Cursor {
  readonly #read: ReadLog;
  readonly #side: string;
  /** The batches that were read, last first. */
  readonly batches: Batch[] = [];
  offset: number;
  start: number;
  stable = 0;

  constructor(read: ReadLog, side: string, start: number) {
    this.#read = read;
    this.#side = side;
    this.offset = start;
    this.start = start;
  }

  /** Reads until there is a batch, or `end` is reached. */
  async fill(end: number): Promise<void> {
    while (this.batches.length === 0 && this.offset < end) await patiently(() => this.#readOnce());
  }

  async #readOnce(): Promise<void> {
    const { batches, aborted, start, stable } = await this.#read(this.offset);
    const [from, filter] = [this.offset, new AbortedRecords(aborted)];
    this.start = Math.max(this.start, start);
    this.stable = stable;
    for (const bytes of batches) {
      const [base, isAborted] = [baseOffsetAt(bytes, 0), filter.skips(bytes, 0)];
      if (!hasValidCrc(bytes, 0, bytes.length))
        throw new Stop(`the batch at offset ${base} is corrupted on ${this.#side}`);
      if (lastOffsetAt(bytes, 0) < this.offset) continue;
      this.offset = lastOffsetAt(bytes, 0) + 1;
      if (hasContent(bytes)) this.batches.push({ bytes, base, side: this.#side, isAborted });
    }
    this.batches.reverse();
    this.offset = Math.max(this.offset, start);
    if (this.offset === from) throw new VarveError('TIMEOUT', `${this.#side} returns no records at offset ${from}`);
  }
}

class Comparison {
  readonly #logs: ComparedLogs;
  readonly #unexplained: UnexplainedKeys;
  readonly #source: Cursor;
  readonly #copy: Cursor;
  readonly #counts: Counts = { records: 0, compacted: 0 };
  /** The offsets of the tombstones that only the source has, by key. Those beyond KEYS_MAX never count as harmless. */
  readonly #loneTombstones = new Map<string, number>();

  constructor(logs: ComparedLogs, unexplained: UnexplainedKeys) {
    this.#logs = logs;
    this.#unexplained = unexplained;
    this.#source = new Cursor(logs.source, 'the source', logs.start);
    this.#copy = new Cursor(logs.copy, 'Varve', logs.start);
  }

  async run(): Promise<Counts> {
    const { end } = this.#logs;
    const cursors = [this.#source, this.#copy];
    for (;;) {
      if (cursors.some(({ batches }) => batches.length === 0)) await Promise.all(cursors.map((each) => each.fill(end)));
      const [original, copied] = cursors.map(({ batches }) =>
        (batches.at(-1)?.base ?? end) < end ? batches.at(-1) : undefined,
      );
      if (original === undefined && copied === undefined) break;
      if (!(original && copied && this.#skipEqual(original, copied))) this.#compare(original, copied);
      for (const { batches } of cursors) if (batches.at(-1)?.left?.length === 0) batches.pop();
    }
    for (const cursor of cursors) await this.#readRest(cursor);
    const lone = await this.#findUnexplained();
    if (lone !== undefined) throw lacking(lone);
    return this.#counts;
  }

  /** Retention goes on during a comparison. The caller checks that the copy does not start after its source. */
  get #start(): number {
    return Math.max(this.#source.start, this.#copy.start);
  }

  async #findUnexplained(): Promise<LoneRecord | undefined> {
    const lone = this.#unexplained.find((offset) => offset >= this.#start);
    if (lone === undefined || this.#loneTombstones.size === 0 || this.#logs.isPartial) return lone;
    const harmless = await this.#harmlessTombstones();
    return this.#unexplained.find((offset) => offset >= this.#start && !harmless.has(offset));
  }

  /** Reads the copy again. @returns the offsets of the lone tombstones whose keys have no value there */
  async #harmlessTombstones(): Promise<Set<number>> {
    const harmless = new Set(this.#loneTombstones.values());
    for (const cursor = new Cursor(this.#logs.copy, 'Varve', this.#start); ; ) {
      await cursor.fill(this.#logs.end);
      const batch = cursor.batches.pop();
      if (batch === undefined) return harmless;
      for (const { key, value } of isVisible(batch) ? recordsOf(batch) : []) {
        const tombstone = key === null ? undefined : this.#loneTombstones.get(shortKey(key));
        if (tombstone === undefined) continue;
        if (value === null) harmless.add(tombstone);
        else harmless.delete(tombstone);
      }
    }
  }

  /** A record may have been compacted away in favour of one beyond the compared range. */
  async #readRest(cursor: Cursor): Promise<void> {
    for (const { stable } = cursor; this.#unexplained.mayHaveAny; ) {
      await cursor.fill(stable);
      const batch = cursor.batches.pop();
      if (batch === undefined) return;
      if (isVisible(batch)) this.#decode(batch);
    }
  }

  /** Decodes a batch whose records are not compared, and notes its committed keys. */
  #decode(batch: Batch): void {
    const notesKeys = isVisible(batch) && this.#unexplained.mayHaveAny;
    try {
      forEachRecord(batch.bytes, 0, batch.bytes.length, (_offset, _timestamp, bytes, keyStart, keyLength) => {
        if (notesKeys && keyLength >= 0) this.#unexplained.see(bytes.subarray(keyStart, keyStart + keyLength));
      });
    } catch (error) {
      throw undecodable(batch, error);
    }
  }

  /** Passes two batches without comparing their records, if their bytes prove enough. */
  #skipEqual(original: Batch, copied: Batch): boolean {
    if (original.base < this.#start || original.isAborted !== copied.isAborted) return false;
    if (!isSameBatch(original.bytes, copied.bytes)) return false;
    this.#decode(copied);
    if (isVisible(original)) this.#counts.records += recordCountAt(original.bytes, 0);
    original.left = [];
    copied.left = [];
    return true;
  }

  /** Compares records until one of the batches is used up. The sides may have batched the same records differently. */
  #compare(original: Batch | undefined, copied: Batch | undefined): void {
    for (const each of [original, copied]) if (each) each.left ??= recordsOf(each).reverse();
    const [ours, theirs] = [original?.left, copied?.left];
    while (ours?.length !== 0 && theirs?.length !== 0) {
      const offset = Math.min(ours?.at(-1)?.offset ?? Infinity, theirs?.at(-1)?.offset ?? Infinity);
      const a = ours?.at(-1)?.offset === offset ? ours.pop() : undefined;
      const b = theirs?.at(-1)?.offset === offset ? theirs.pop() : undefined;
      if (offset < this.#start || offset >= this.#logs.end) continue;
      const isCommitted = isVisible((a ? original : copied)!);
      if (a && b && isCommitted !== isVisible(copied!))
        throw new Stop(`offset ${offset} is committed only on ${isCommitted ? 'the source' : 'Varve'}`);
      this.#compareRecords(a, b, isCommitted);
    }
  }

  #compareRecords(original: Record | undefined, copied: Record | undefined, isCommitted: boolean): void {
    const { offset, key } = (original ?? copied)!;
    if (original && copied) {
      const field = differingField(original, copied);
      if (field !== undefined) throw new Stop(`offset ${offset} differs in its ${field}`);
      if (isCommitted && key !== null) this.#unexplained.see(key);
      if (isCommitted) this.#counts.records++;
      return;
    }
    const lone = { offset, isOnSource: original !== undefined };
    if (!this.#logs.isCompacted || (original?.key === null && isCommitted)) throw lacking(lone);
    if (!isCommitted) return;
    this.#counts.compacted++;
    if (original?.value === null && this.#loneTombstones.size < KEYS_MAX)
      this.#loneTombstones.set(shortKey(key!), offset);
    // Kafka's cleaner also drops tombstones and records without a key, so those need no later record.
    if (key !== null) this.#unexplained.see(key, copied?.value === null ? undefined : lone);
  }
}

function recordsOf(batch: Batch): Record[] {
  try {
    return decodeBatch(batch.bytes);
  } catch (error) {
    throw undecodable(batch, error);
  }
}

/** Turns an error of the decoder into a difference. Any other error stays as it is. */
function undecodable({ base, side }: Batch, error: unknown): unknown {
  if (!(error instanceof VarveError) || !UNDECODABLE.includes(error.code)) return error;
  return new Stop(`the batch at offset ${base} on ${side} cannot be decoded: ${error.message}`);
}

function differingField(a: Record, b: Record): keyof Record | undefined {
  if (!areEqual(a.key, b.key)) return 'key';
  if (!areEqual(a.value, b.value)) return 'value';
  if (a.timestamp !== b.timestamp) return 'timestamp';
  const haveSameHeaders =
    a.headers.length === b.headers.length &&
    a.headers.every(({ key, value }, i) => key === b.headers[i]!.key && areEqual(value, b.headers[i]!.value));
  return haveSameHeaders ? undefined : 'headers';
}

function areEqual(a: Uint8Array | null, b: Uint8Array | null): boolean {
  return a === null || b === null ? a === b : Buffer.compare(a, b) === 0;
}

function isVisible({ bytes, isAborted }: Batch): boolean {
  return !isAborted && !isControlAt(bytes, 0);
}

function lacking({ offset, isOnSource }: LoneRecord): Stop {
  return new Stop(`offset ${offset} is ${isOnSource ? 'missing on Varve' : 'on Varve, but not on the source'}`);
}
