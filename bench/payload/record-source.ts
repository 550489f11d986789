/**
 * The records of a load: a 10-byte header that identifies the record, then bytes of the payload, unchanged.
 *
 *   | run id: 4 | producer: 1 | sequence: 5 | one whole event, or the next slice of the events joined by line feeds |
 *
 * A record's content follows from (run, producer, sequence) alone, so a reader can compare every byte without having kept it.
 * Consecutive records of a producer are consecutive parts of the payload, so a batch compresses as the payload does.
 */
import { Prng } from '../../harness/prng.js';
import { VarveError } from '../../src/errors/errors.js';
import { readEvents } from './events-file.js';

const PRODUCER_AT = 4;
const SEQUENCE_AT = 5;
const SEQUENCE_BYTES = 5;
export const HEADER_BYTES = SEQUENCE_AT + SEQUENCE_BYTES;

export const MIN_RECORD_BYTES = 32;
export const MAX_RECORD_BYTES = 1024 * 1024;
export const MAX_PRODUCERS = 100;

/** Producers start this many records apart in the payload. */
const PRODUCER_STRIDE = 509;
const DEFAULT_BATCH_BYTES = 256 * 1024;
/** Digits, capitals, small letters and UTF-8 continuation bytes, as [first, count]. */
const BYTE_CLASSES = [
  [0x30, 10],
  [0x41, 26],
  [0x61, 26],
  [0x80, 64],
] as const;

export interface RecordIdentity {
  readonly producer: number;
  readonly sequence: number;
}

/** The bodies of all records. Record `n` has `bodyBytes(n)` bytes, starting at `start(n)` in `bytes`. */
export interface RecordTemplates {
  /** The record size including the header; the mean if sizes vary. */
  readonly recordBytes: number;
  readonly maxRecordBytes: number;
  /** Records in one pass over `bytes`. */
  readonly count: number;
  readonly bytes: Buffer;
  start(n: number): number;
  bodyBytes(n: number): number;
}

export function loadEvents(file?: string): string[] {
  return readEvents(file).events;
}

/** A run's id: eight hex digits that differ for each run number of one seed. */
export function runIdentity(seed: number, run: number): string {
  return ((new Prng(seed).below(2 ** 32) + run) >>> 0).toString(16).padStart(8, '0');
}

export class RecordSource {
  readonly recordBytes: number;
  readonly maxRecordBytes: number;
  readonly runId: string;
  readonly #templates: RecordTemplates;
  readonly #run: number;
  readonly #expected: Buffer;

  constructor(templates: RecordTemplates, runId: string) {
    if (!/^[0-9a-f]{8}$/.test(runId))
      throw new VarveError('INVALID_ARGUMENT', `a run id is 8 hex digits, not "${runId}"`);
    this.recordBytes = templates.recordBytes;
    this.maxRecordBytes = templates.maxRecordBytes;
    this.runId = runId;
    this.#templates = templates;
    this.#run = Number.parseInt(runId, 16);
    this.#expected = Buffer.alloc(this.maxRecordBytes);
  }

  /** Writes the record of (producer, sequence) to the start of `target`. @returns its length */
  fill(target: Buffer, producer: number, sequence: number): number {
    const n = sequence + producer * PRODUCER_STRIDE;
    const start = this.#templates.start(n);
    const bodyBytes = this.#templates.bodyBytes(n);
    target.writeUInt32BE(this.#run, 0);
    target[PRODUCER_AT] = producer;
    target.writeUIntBE(sequence, SEQUENCE_AT, SEQUENCE_BYTES);
    this.#templates.bytes.copy(target, HEADER_BYTES, start, start + bodyBytes);
    return HEADER_BYTES + bodyBytes;
  }

  /**
   * The record's producer and sequence; undefined when it is not of this run or has the wrong length. Does not check the body.
   */
  identify(bytes: Buffer, start: number, length: number): RecordIdentity | undefined {
    if (length < HEADER_BYTES || bytes.readUInt32BE(start) !== this.#run) return undefined;
    const producer = bytes[start + PRODUCER_AT] as number;
    const sequence = bytes.readUIntBE(start + SEQUENCE_AT, SEQUENCE_BYTES);
    const bodyBytes = this.#templates.bodyBytes(sequence + producer * PRODUCER_STRIDE);
    return length === HEADER_BYTES + bodyBytes ? { producer, sequence } : undefined;
  }

  /** True when the bytes from `start` on are exactly the record of (producer, sequence). */
  matches(bytes: Buffer, start: number, producer: number, sequence: number): boolean {
    const length = this.fill(this.#expected, producer, sequence);
    return this.#expected.compare(bytes, start, start + length, 0, length) === 0;
  }
}

/** Records of one size: consecutive slices of the events, or of binary data. */
export function makeTemplates(
  events: readonly string[] | Buffer,
  recordBytes: number,
  batchBytes = DEFAULT_BATCH_BYTES,
): RecordTemplates {
  if (!Number.isInteger(recordBytes) || recordBytes < MIN_RECORD_BYTES || recordBytes > MAX_RECORD_BYTES) {
    throw new VarveError(
      'INVALID_CONFIG',
      `invalid record size ${recordBytes}: expected ${MIN_RECORD_BYTES} to ${MAX_RECORD_BYTES} bytes`,
    );
  }
  const body = recordBytes - HEADER_BYTES;
  const joined = Buffer.isBuffer(events) ? events : Buffer.from(`${events.join('\n')}\n`);
  const stream = extended(joined, Math.max(batchBytes, recordBytes));
  return {
    recordBytes,
    maxRecordBytes: recordBytes,
    count: stream.length / body,
    // The last slice wraps around to the start of the payload.
    bytes: Buffer.concat([stream, stream.subarray(0, body)]),
    start: (n) => (n * body) % stream.length,
    bodyBytes: () => body,
  };
}

/** One record per event, each of its own size. */
export function wholeEventTemplates(events: readonly string[], batchBytes = DEFAULT_BATCH_BYTES): RecordTemplates {
  const starts = [0];
  let longest = 0;
  for (const event of events) {
    const length = Buffer.byteLength(event);
    longest = Math.max(longest, length);
    starts.push((starts.at(-1) as number) + length);
  }
  const passBytes = starts.at(-1) as number;
  const bytes = extended(Buffer.from(events.join('')), batchBytes);
  const startInPass = (i: number): number => starts[i] as number;
  const { length } = events;
  return {
    recordBytes: HEADER_BYTES + Math.round(passBytes / length),
    maxRecordBytes: HEADER_BYTES + longest,
    count: (length * bytes.length) / passBytes,
    bytes,
    start: (n) => ((Math.floor(n / length) * passBytes) % bytes.length) + startInPass(n % length),
    bodyBytes: (n) => startInPass((n % length) + 1) - startInPass(n % length),
  };
}

/**
 * A payload smaller than a batch would repeat inside it and compress far too well. It is therefore followed by copies in which
 * letters and digits are substituted: each copy compresses like the original, and has little in common with it.
 */
function extended(bytes: Buffer, minBytes: number): Buffer {
  if (bytes.length >= minBytes) return bytes;
  const all = Buffer.alloc(Math.ceil(minBytes / bytes.length) * bytes.length, bytes);
  const random = new Prng(1);
  const table = Uint8Array.from({ length: 256 }, (_, byte) => byte);
  for (let copy = bytes.length; copy < all.length; copy += bytes.length) {
    for (const [first, count] of BYTE_CLASSES) {
      for (let i = count - 1; i > 0; i -= 1) {
        const [a, b] = [first + i, first + random.below(i + 1)];
        [table[a], table[b]] = [table[b] as number, table[a] as number];
      }
    }
    for (let at = copy; at < copy + bytes.length; at += 1) all[at] = table[all[at] as number] as number;
  }
  return all;
}
