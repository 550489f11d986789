/** Record batches, including invalid ones, which the project's own builder would refuse to write. */
import { gzipSync } from 'node:zlib';
import CRC32C from 'crc-32/crc32c.js';
import { decode, encode } from './protocol.mjs';

/** The timestamp of a batch's first record, unless it is given: a day ago, so that no segment is rolled for its age. */
export const T0 = Date.now() - 86_400_000;
export const Attribute = { GZIP: 1, APPEND_TIME: 8, TRANSACTIONAL: 16, CONTROL: 32 };

const HEADER_BYTES = 61;
const HEADER = {
  baseOffset: 'int64',
  length: 'int32',
  leaderEpoch: 'int32 =-1',
  magic: 'int8 =2',
  crc: 'int32',
  attributes: 'int16',
  lastOffsetDelta: 'int32',
  firstTimestamp: 'int64',
  maxTimestamp: 'int64',
  producerId: 'int64 =-1',
  producerEpoch: 'int16 =-1',
  sequence: 'int32 =-1',
  count: 'int32',
};

function varint(value) {
  const bytes = [];
  let rest = value < 0 ? -2 * value - 1 : 2 * value;
  for (; rest > 127; rest = Math.floor(rest / 128)) bytes.push((rest % 128) + 128);
  return Buffer.from([...bytes, rest]);
}

const sized = (text) => (text === null ? varint(-1) : Buffer.concat([varint(text.length), Buffer.from(text)]));

/**
 * @param records a number of small records, or a list of `{ key, value, offsetDelta, timestampDelta }`
 * @param header fields to override, and `body` for other bytes than the records'
 */
export function batch(records = 1, header = {}) {
  const list = (Array.isArray(records) ? records : Array(records).fill({})).map((record, i) => ({
    ...{ key: 'k', value: 'v', offsetDelta: i, timestampDelta: 10 * i },
    ...record,
  }));
  const plain = Buffer.concat(
    list.map(({ key, value, offsetDelta, timestampDelta }) => {
      const fields = [varint(0), varint(timestampDelta), varint(offsetDelta), sized(key), sized(value), varint(0)];
      return sized(Buffer.concat(fields));
    }),
  );
  const { attributes = 0, firstTimestamp = T0 } = header;
  const body = header.body ?? ((attributes & 7) === Attribute.GZIP ? gzipSync(plain) : plain);
  const fields = {
    length: HEADER_BYTES - 12 + body.length,
    lastOffsetDelta: list.length - 1,
    firstTimestamp,
    maxTimestamp: firstTimestamp + Math.max(0, ...list.map(({ timestampDelta }) => timestampDelta)),
    count: list.length,
    ...header,
  };
  const bytes = Buffer.concat([encode(HEADER, 0, fields), body]);
  bytes.writeInt32BE(header.crc ?? CRC32C.buf(bytes.subarray(21)), 17);
  return bytes;
}

/** A batch of one record that takes exactly `bytes`. */
export function batchOfSize(bytes) {
  const ofValue = (length) => batch([{ value: 'x'.repeat(length) }]);
  const guess = bytes - HEADER_BYTES - 10;
  return ofValue(guess - (ofValue(guess).length - bytes));
}

/** The offsets and kind of each whole batch. Clients ignore a batch that is cut off, so it is left out. */
export function describeBatches(bytes) {
  const batches = [];
  for (let rest = bytes; rest.length >= HEADER_BYTES; ) {
    const { baseOffset, length, crc, attributes, lastOffsetDelta } = decode(HEADER, 0, rest);
    if (rest.length < length + 12) break;
    const words = [`${baseOffset}-${baseOffset + lastOffsetDelta}`];
    if (attributes & 7) words.push(`codec${attributes & 7}`);
    if (attributes & Attribute.APPEND_TIME) words.push('append-time');
    // Read the marker's type from the last byte of its key, which follows five one-byte fields of the record.
    if (attributes & Attribute.CONTROL) words.push(['abort', 'commit'][rest[HEADER_BYTES + 8]] ?? 'control');
    else if (attributes & Attribute.TRANSACTIONAL) words.push('transactional');
    if (crc !== CRC32C.buf(rest.subarray(21, length + 12))) words.push('wrong-crc');
    batches.push(words.join('/'));
    rest = rest.subarray(length + 12);
  }
  return `<${batches.join(' ')}>`;
}
