/**
 * Builds one record batch after another: the core of the Producer's accumulator. Each record is encoded straight into
 * one growing buffer as it comes; nothing is kept per record.
 *
 *   Call append() for each record, then finish(), finishInPlace() or finishCompressed(), which returns the batch and empties
 *   the builder.
 *
 * The batch has base offset 0 and leader epoch −1; the leader stamps both (stampBatch). A batch handed out belongs to
 * the caller, who may give its memory back with `BatchBuffers.give` once nobody reads it any more (a socket write may
 * read it long after the call returned).
 *
 * Errors: INVALID_ARGUMENT for a record that cannot be encoded; the batch built so far is unharmed.
 */
import { invariant, VarveError } from '../errors/errors.js';
import type { BatchBuffers } from './batch-buffers.js';
import { shown } from '../errors/shown.js';
import { completeBatch, writeBatchHeader } from './batch-header.js';
import { type BatchProducer, checkBatchProducer } from './batch-producer.js';
import { codecFor, compress } from './codecs.js';
import { DEFAULT_DECOMPRESSION_LIMITS, outputBoundBytes } from './limits.js';
import { ATTRIBUTES_AT, BATCH_HEADER_BYTES, CODEC_MASK, TRANSACTIONAL_BIT } from './record-batch.js';
import { checkRecords } from './record-input.js';
import { COMPRESSIONS, type Compression, type Header, type RecordInput } from './types.js';
import { sizeOfVarint, writeVarint } from './varint.js';

const INITIAL_BYTES = 1024;
/** Batches up to this size are copied out, and the buffer stays with the builder. */
const COPY_OUT_BYTES = 4096;
/** A buffer up to this size stays with the builder after `finishInPlace`. */
const KEPT_BYTES = 4 * 1024 * 1024;
/** The largest batch size that the header's i32 field can hold. The real limit is the log's maxBatchBytes. */
const MAX_BYTES = 0x7fff_ffff;
/** Upper bound of a record's parts besides key, value and headers: six varints and the attributes. */
const RECORD_OVERHEAD_BYTES = 48;

const SHORT_STRING_LENGTH = 24;
/** The last millisecond that a JavaScript Date can name. */
const MAX_TIMESTAMP = 8.64e15;

type Bytes = Uint8Array | string | null | undefined;

/** Memory for the batches of a `BatchBuilder`. */
export interface BatchBuilderOptions {
  /** The buffer's initial size. Default 1 KiB; set it to the expected batch size if that is known. */
  readonly initialBytes?: number;
  /** The pool that supplies buffers. Without one, they are allocated. */
  readonly buffers?: BatchBuffers;
}

/** Encodes records into one record batch after the other, as Kafka stores them (magic 2). */
export class BatchBuilder {
  readonly #initialBytes: number;
  readonly #buffers: BatchBuffers | undefined;
  #buf: Buffer | undefined;
  #pos = BATCH_HEADER_BYTES;
  #count = 0;
  #baseTimestamp = 0;
  #maxTimestamp = 0;

  constructor(options: BatchBuilderOptions = {}) {
    this.#initialBytes = Math.max(options.initialBytes ?? INITIAL_BYTES, 2 * BATCH_HEADER_BYTES);
    this.#buffers = options.buffers;
  }

  /** The number of records appended so far. */
  get count(): number {
    return this.#count;
  }

  /** Bytes of the batch so far, header included, before compression. */
  get sizeBytes(): number {
    return this.#pos;
  }

  /**
   * Encodes one record.
   * @param timestamp milliseconds since the epoch; −1 for none
   * @returns the record's offset delta in its batch: 0, 1, 2 …
   * @throws VarveError INVALID_ARGUMENT
   */
  append(timestamp: number, key: Bytes, value: Bytes, headers?: readonly Header[]): number {
    if (!Number.isInteger(timestamp) || timestamp < -1 || timestamp > MAX_TIMESTAMP) {
      throw new VarveError(
        'INVALID_ARGUMENT',
        `invalid record timestamp ${timestamp}: expected integer milliseconds since the epoch`,
      );
    }
    const count = this.#count;
    const timestampDelta = count === 0 ? 0 : timestamp - this.#baseTimestamp;
    const keySize = lengthOf(key, 'key');
    const valueSize = lengthOf(value, 'value');
    const headerBytes = headers === undefined ? 1 : sizeOfHeaders(headers);

    // Assume ASCII, whose UTF-8 length equals the string length. If writing shows otherwise, measure the strings and encode
    // again.
    let end = this.#encode(timestampDelta, count, key, keySize, value, valueSize, headers, headerBytes);
    if (end === -1) {
      const realKeySize = typeof key === 'string' ? Buffer.byteLength(key) : keySize;
      const realValueSize = typeof value === 'string' ? Buffer.byteLength(value) : valueSize;
      end = this.#encode(timestampDelta, count, key, realKeySize, value, realValueSize, headers, headerBytes);
      invariant(end !== -1, 'a string takes as many bytes as were counted');
    }

    this.#pos = end;
    this.#count = count + 1;
    if (count === 0) {
      this.#baseTimestamp = timestamp;
      this.#maxTimestamp = timestamp;
    } else if (timestamp > this.#maxTimestamp) {
      this.#maxTimestamp = timestamp;
    }
    return count;
  }

  /**
   * Encodes all of the records, or none.
   * @param now the timestamp of those that have none
   * @returns false if the batch would exceed `maxBytes`
   * @throws VarveError INVALID_ARGUMENT
   * @internal
   */
  appendAll(records: readonly RecordInput[], now: number, maxBytes = MAX_BYTES): boolean {
    checkRecords(records);
    const pos = this.#pos;
    const count = this.#count;
    const maxTimestamp = this.#maxTimestamp;
    let fits = false;
    try {
      for (const { timestamp, key, value, headers } of records) this.append(timestamp ?? now, key, value, headers);
      fits = this.#pos <= maxBytes;
      return fits;
    } finally {
      if (!fits) [this.#pos, this.#count, this.#maxTimestamp] = [pos, count, maxTimestamp];
    }
  }

  /** @returns the position after the record; −1 if a string's encoded length differs from `keySize` or `valueSize` */
  #encode(
    timestampDelta: number,
    offsetDelta: number,
    key: Bytes,
    keySize: number,
    value: Bytes,
    valueSize: number,
    headers: readonly Header[] | undefined,
    headerBytes: number,
  ): number {
    const keyBytes = Math.max(0, keySize);
    const valueBytes = Math.max(0, valueSize);
    const bodySize =
      1 +
      sizeOfVarint(timestampDelta) +
      sizeOfVarint(offsetDelta) +
      sizeOfVarint(keySize) +
      keyBytes +
      sizeOfVarint(valueSize) +
      valueBytes +
      headerBytes;
    const buf = this.#room(bodySize + RECORD_OVERHEAD_BYTES);
    let pos = writeVarint(buf, this.#pos, bodySize);
    buf[pos++] = 0; // record attributes: none are defined
    pos = writeVarint(buf, pos, timestampDelta);
    pos = writeVarint(buf, pos, offsetDelta);
    pos = writeVarint(buf, pos, keySize);
    if (key != null) {
      if (writeBytes(buf, pos, key, keySize) !== keySize) return -1;
      pos += keySize;
    }
    pos = writeVarint(buf, pos, valueSize);
    if (value != null) {
      if (writeBytes(buf, pos, value, valueSize) !== valueSize) return -1;
      pos += valueSize;
    }
    if (headers === undefined || headers.length === 0) {
      buf[pos++] = 0;
      return pos;
    }
    return writeHeaders(buf, pos, headers);
  }

  /**
   * Completes an uncompressed batch and empties the builder.
   * @param producer an idempotent producer's id, epoch and sequence (KIP-98): `log.appendProduced` then stores the
   *   batch only once. Default: none.
   * @throws VarveError INVALID_ARGUMENT if no record was appended, or the producer fields are out of range; the records
   *   are kept
   */
  finish(producer?: BatchProducer): Buffer {
    const { buf, end } = this.#seal('none', producer);
    return this.#complete(buf, end);
  }

  /**
   * Completes an uncompressed batch as `finish` does, but in the builder's own buffer. The batch is valid only until the next `append`,
   * so the caller must copy it at once.
   * @throws VarveError INVALID_ARGUMENT as `finish` does
   */
  finishInPlace(producer?: BatchProducer): Buffer {
    const { buf, end } = this.#seal('none', producer);
    if (buf.length > KEPT_BYTES) this.#buf = undefined;
    return completeBatch(buf.subarray(0, end));
  }

  /**
   * Completes a batch whose records are compressed; the builder is empty, and may be used again, as soon as this has
   * been called. Where compression gains nothing the batch is left uncompressed.
   * @param producer as with `finish`
   * @throws VarveError INVALID_ARGUMENT as `finish` does
   */
  async finishCompressed(compression: Compression, producer?: BatchProducer): Promise<Buffer> {
    if (compression === 'none') return this.finish(producer);
    const codec = codecFor(compression);
    const { buf, end } = this.#seal(compression, producer);
    const packed = await compress(codec, buf.subarray(BATCH_HEADER_BYTES, end));
    const packedEnd = BATCH_HEADER_BYTES + packed.length;
    // Stay uncompressed if the batch would exceed the readers' decompression limits.
    const isReadable = end - BATCH_HEADER_BYTES <= outputBoundBytes(DEFAULT_DECOMPRESSION_LIMITS, packed.length);
    if (packedEnd >= end || !isReadable) {
      buf.writeInt16BE(buf.readInt16BE(ATTRIBUTES_AT) & ~CODEC_MASK, ATTRIBUTES_AT);
      return completeBatch(buf.subarray(0, end));
    }
    const batch = Buffer.allocUnsafe(packedEnd);
    buf.copy(batch, 0, 0, BATCH_HEADER_BYTES);
    packed.copy(batch, BATCH_HEADER_BYTES);
    this.#buffers?.give(buf);
    return completeBatch(batch);
  }

  /** Drops what was appended. */
  clear(): void {
    this.#pos = BATCH_HEADER_BYTES;
    this.#count = 0;
  }

  /** Writes the header, without length and CRC, and resets the builder. The buffer is kept. */
  #seal(compression: Compression, producer: BatchProducer | undefined): { buf: Buffer; end: number } {
    const buf = this.#buf;
    const end = this.#pos;
    if (this.#count === 0 || buf === undefined) {
      throw new VarveError('INVALID_ARGUMENT', 'cannot finish an empty record batch: append a record first');
    }
    if (producer !== undefined) checkBatchProducer(producer);
    const transactional = producer?.transactional ? TRANSACTIONAL_BIT : 0;
    writeBatchHeader(buf, {
      baseOffset: 0,
      epoch: -1,
      attributes: COMPRESSIONS.indexOf(compression) | transactional,
      lastOffsetDelta: this.#count - 1,
      baseTimestamp: this.#baseTimestamp,
      maxTimestamp: this.#maxTimestamp,
      recordCount: this.#count,
      producer,
    });
    this.clear();
    if (compression !== 'none') this.#buf = undefined;
    return { buf, end };
  }

  #complete(buf: Buffer, end: number): Buffer {
    if (end <= COPY_OUT_BYTES) {
      const batch = Buffer.allocUnsafe(end);
      buf.copy(batch, 0, 0, end);
      return completeBatch(batch);
    }
    this.#buf = undefined;
    return completeBatch(buf.subarray(0, end));
  }

  /** Returns the buffer, grown if necessary to fit `bytes` more. */
  #room(bytes: number): Buffer {
    const needed = this.#pos + bytes;
    const buf = this.#buf;
    if (buf !== undefined && needed <= buf.length) return buf;
    return this.#grow(needed);
  }

  #grow(needed: number): Buffer {
    if (needed > MAX_BYTES) {
      throw new VarveError(
        'INVALID_ARGUMENT',
        `a record batch of ${needed} bytes exceeds the format's limit of ${MAX_BYTES}`,
      );
    }
    const old = this.#buf;
    let size = old === undefined ? this.#initialBytes : 2 * old.length;
    while (size < needed) size *= 2;
    const buf = this.#buffers?.take(size) ?? Buffer.allocUnsafeSlow(size);
    if (old !== undefined) {
      old.copy(buf, 0, 0, this.#pos);
      this.#buffers?.give(old);
    }
    this.#buf = buf;
    return buf;
  }
}

/** The byte length of a key or value, assuming that strings are ASCII; −1 for null. */
function lengthOf(bytes: Bytes, what: string): number {
  if (typeof bytes === 'string' || bytes instanceof Uint8Array) return bytes.length;
  if (bytes == null) return -1;
  throw new VarveError(
    'INVALID_ARGUMENT',
    `invalid record ${what}: expected a Uint8Array, a string or null, not ${typeof bytes}`,
  );
}

/** @returns the bytes written; for a non-ASCII string this differs from its length, and the string may be cut short */
function writeBytes(buf: Buffer, pos: number, bytes: Uint8Array | string, size: number): number {
  if (typeof bytes !== 'string') {
    buf.set(bytes, pos);
    return size;
  }
  // Short strings, such as typical keys, are copied faster in JavaScript than by a native call.
  if (bytes.length <= SHORT_STRING_LENGTH) {
    let i = 0;
    for (; i < bytes.length; i++) {
      const code = bytes.charCodeAt(i);
      if (code >= 0x80) break;
      buf[pos + i] = code;
    }
    if (i === bytes.length) return i;
  }
  return buf.write(bytes, pos, buf.length - pos, 'utf8');
}

function sizeOfHeaders(headers: readonly Header[]): number {
  if (!Array.isArray(headers)) {
    throw new VarveError(
      'INVALID_ARGUMENT',
      `invalid record headers ${shown(headers)}: expected an array of { key, value }`,
    );
  }
  let size = sizeOfVarint(headers.length);
  for (const header of headers as readonly Header[]) {
    const { key, value } = header ?? {};
    if (typeof key !== 'string' || !(value === null || value instanceof Uint8Array)) {
      throw new VarveError(
        'INVALID_ARGUMENT',
        'invalid record header: the key must be a string, the value a Uint8Array or null',
      );
    }
    const keySize = Buffer.byteLength(key);
    size += sizeOfVarint(keySize) + keySize;
    size += value === null ? 1 : sizeOfVarint(value.length) + value.length;
  }
  return size;
}

function writeHeaders(buf: Buffer, start: number, headers: readonly Header[]): number {
  let pos = writeVarint(buf, start, headers.length);
  for (const { key, value } of headers) {
    const keySize = Buffer.byteLength(key);
    pos = writeVarint(buf, pos, keySize);
    pos += writeBytes(buf, pos, key, keySize);
    if (value === null) {
      pos = writeVarint(buf, pos, -1);
    } else {
      pos = writeVarint(buf, pos, value.length);
      pos += writeBytes(buf, pos, value, value.length);
    }
  }
  return pos;
}
