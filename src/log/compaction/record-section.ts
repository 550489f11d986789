/** The uncompressed records of one batch, validated once and then read one at a time, so that a reader can pause. */
import { VarveError } from '../../errors/errors.js';
import { forEachRecordAsync } from '../../record/decode.js';
import {
  attributesAt,
  BATCH_HEADER_BYTES,
  baseOffsetAt,
  baseTimestampAt,
  LOG_APPEND_TIME_BIT,
  maxTimestampAt,
} from '../../record/record-batch.js';
import { VarintReader } from '../../record/varint.js';

/** Error codes for records that cannot be decoded, which is possible if they were stored without validation. */
const UNDECODABLE: ReadonlySet<string> = new Set(['CORRUPT_BATCH', 'UNSUPPORTED_CODEC', 'BATCH_TOO_LARGE']);

export interface KeyedRecord {
  readonly offset: number;
  /** The record's key, as a view and not a copy. */
  readonly key: Buffer;
}

export interface SectionRecord {
  readonly offset: number;
  readonly timestamp: number;
  readonly attributes: number;
  readonly key: Buffer | undefined;
  readonly isTombstone: boolean;
  /** The record's start and end positions in the record section. */
  readonly start: number;
  readonly afterTimestamp: number;
  readonly end: number;
}

export class RecordSection {
  readonly bytes: Buffer;
  readonly #header: Buffer;

  private constructor(header: Buffer, bytes: Buffer) {
    this.#header = header;
    this.bytes = bytes;
  }

  /** Decodes the batch at buf[pos, end); undefined if its records are invalid. */
  static async of(buf: Buffer, pos: number, end: number): Promise<RecordSection | undefined> {
    let section = buf;
    try {
      await forEachRecordAsync(buf, pos, end, (_offset, _timestamp, bytes) => {
        section = bytes;
      });
    } catch (error) {
      if (error instanceof VarveError && UNDECODABLE.has(error.code)) return undefined;
      throw error;
    }
    const header = buf.subarray(pos, pos + BATCH_HEADER_BYTES);
    return new RecordSection(header, section === buf ? buf.subarray(pos + BATCH_HEADER_BYTES, end) : section);
  }

  /** @param from the position at which a record begins */
  *records(from = 0, to: number = this.bytes.length): Generator<SectionRecord> {
    const { bytes } = this;
    const header = this.#header;
    const [baseOffset, baseTimestamp] = [baseOffsetAt(header, 0), baseTimestampAt(header, 0)];
    const appendTime = attributesAt(header, 0) & LOG_APPEND_TIME_BIT ? maxTimestampAt(header, 0) : undefined;
    const reader = new VarintReader(bytes, from, to);
    while (reader.pos < to) {
      const start = reader.pos;
      const length = reader.next();
      const end = reader.pos + length;
      const attributes = bytes[reader.pos++]!;
      const timestampDelta = reader.next();
      const afterTimestamp = reader.pos;
      const offset = baseOffset + reader.next();
      const keyLength = reader.next();
      const key = keyLength < 0 ? undefined : bytes.subarray(reader.pos, reader.pos + keyLength);
      reader.pos += Math.max(0, keyLength);
      const isTombstone = reader.next() < 0;
      reader.pos = end;
      const timestamp = appendTime ?? baseTimestamp + timestampDelta;
      yield { offset, timestamp, attributes, key, isTombstone, start, afterTimestamp, end };
    }
  }

  *keys(): Generator<KeyedRecord> {
    for (const { offset, key } of this.records()) if (key !== undefined) yield { offset, key };
  }
}
