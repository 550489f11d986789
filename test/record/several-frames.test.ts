import { createHash } from 'node:crypto';
import { expect, test } from 'vitest';
import { codecFor } from '../../src/record/codecs.js';
import { decodeBatch, decodeBatchAsync } from '../../src/record/decode.js';
import { DEFAULT_DECOMPRESSION_LIMITS as LIMITS } from '../../src/record/limits.js';
import { validateRecords } from '../../src/record/validate-records.js';
import { zstdFramesOf } from '../../src/record/zstd-frame.js';
import { batchOf, EMPTY_FRAME, piece, SEVERAL_FRAMES, SKIPPABLE_FRAME, VALUES } from './framed-batches.js';

const valuesOf = (records) => records.map(({ value }) => `${value}`);

/** The output's length, or the error's code, of each way to decompress. */
function outcomes(compression, pieces: Buffer[], limits = {}) {
  const [codec, packed, all] = [codecFor(compression), Buffer.concat(pieces), { ...LIMITS, ...limits }];
  const ways = [
    () => codec.decompress(packed, all),
    async () => codec.decompressSync(packed, all),
    async () => codec.decompressSync(packed, all, true),
  ];
  const seen = ways.map((way) =>
    way().then(
      ({ length }) => length,
      ({ code }) => code,
    ),
  );
  return Promise.all(seen).then((each) => [...new Set(each)]);
}

test.for(Object.keys(SEVERAL_FRAMES))('a batch with %s is valid, and its records are read', async (name) => {
  const batch = SEVERAL_FRAMES[name]();
  validateRecords(batch, 0, batch.length, false, 'events');
  expect(valuesOf(decodeBatch(batch))).toEqual(VALUES);
  expect(valuesOf(await decodeBatchAsync(batch))).toEqual(VALUES);
});

test('a batch with two gzip members is read', () => {
  expect(valuesOf(decodeBatch(batchOf('gzip', piece('gzip', 0, 200), piece('gzip', 200))))).toEqual(VALUES);
});

test.for(['zstd', 'snappy'])('the pieces of a %s batch share one limit on size', async (compression) => {
  const pieces = [0, 1, 2].map(() => piece(compression, 0, 100));
  pieces.push(compression === 'zstd' ? EMPTY_FRAME : piece('snappy', 0, 0));
  expect(await outcomes(compression, pieces, { maxBytes: 300 })).toEqual([300]);
  expect(await outcomes(compression, pieces, { maxBytes: 299 })).toEqual(['BATCH_TOO_LARGE']);
});

test('zstd frames that declare no size count by their output, not by what their blocks might hold', async () => {
  // The same block behind a header without a size, and with a window of 2 MiB.
  const streamed = Buffer.concat([Buffer.from('28b52ffd0058', 'hex'), piece('zstd', 0, 100).subarray(6)]);
  expect(zstdFramesOf(streamed)).toMatchObject([{ contentBytes: undefined, mostBytes: 128 * 1024 }]);
  const frames = Array(100).fill(streamed);
  expect(await outcomes('zstd', frames, { maxBytes: 10_000 })).toEqual([10_000]);
  expect(await outcomes('zstd', frames, { maxBytes: 9999 })).toEqual(['BATCH_TOO_LARGE']);
});

test('a zstd batch has at most 4,096 frames', async () => {
  expect(zstdFramesOf(Buffer.concat(Array(4096).fill(EMPTY_FRAME)))).toHaveLength(4096);
  expect(await outcomes('zstd', Array(4097).fill(EMPTY_FRAME))).toEqual(['BATCH_TOO_LARGE']);
});

test.for([
  ['other bytes', 'zstd', () => Buffer.from('no frame at all')],
  ['half a frame', 'zstd', () => piece('zstd').subarray(0, 20)],
  ['half a skippable frame', 'zstd', () => SKIPPABLE_FRAME.subarray(0, -1)],
  ['an empty frame with a wrong checksum', 'zstd', () => Buffer.from('28b52ffd240001000000000000', 'hex')],
  ['half a header', 'snappy', () => piece('snappy').subarray(0, 12)],
  ['half a stream', 'snappy', () => piece('snappy').subarray(0, 24)],
])('%s after the first piece of a %s batch are refused', async ([, compression, rest]) => {
  expect(await outcomes(compression, [piece(compression), rest()])).toEqual(['UNSUPPORTED_CODEC']);
});

test('zstd writes one frame, also if that exactly fills the output chunks of node:zlib', async () => {
  const codec = codecFor('zstd');
  const noise = createHash('shake256', { outputLength: 16_384 }).digest();
  const sizes: number[] = [];
  for (let length = 16_360; length < noise.length; length++) {
    const plain = noise.subarray(0, length);
    for (const packed of [codec.compressSync(plain), await codec.compress(plain)]) {
      expect(zstdFramesOf(packed)).toHaveLength(1);
      expect(codec.decompressSync(packed, LIMITS).equals(plain)).toBe(true);
      sizes.push(packed.length);
    }
  }
  expect(sizes).toContain(16_384);
});
