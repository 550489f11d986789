/** Batches whose records are compressed in several pieces, as Kafka accepts them. */
import { BatchBuilder } from '../../src/record/batch-builder.js';
import { completeBatch } from '../../src/record/batch-header.js';
import { codecFor } from '../../src/record/codecs.js';
import { COMPRESSIONS, type Compression } from '../../src/record/types.js';

export const VALUES = ['one', 'two', 'three'].map((word) => word.repeat(40));
export const EMPTY_FRAME = Buffer.from('28b52ffd2000010000', 'hex');
export const SKIPPABLE_FRAME = Buffer.from('5e2a4d1803000000616263', 'hex');

const builder = new BatchBuilder();
for (const value of VALUES) builder.append(1000, null, value);
const PLAIN = builder.finish();

export function batchOf(compression: Compression, ...pieces: Buffer[]): Buffer {
  const batch = Buffer.concat([PLAIN.subarray(0, 61), ...pieces]);
  batch[22] |= COMPRESSIONS.indexOf(compression);
  return completeBatch(batch);
}

/** Compresses a range of the records' bytes. */
export const piece = (compression: Compression, from = 0, to?: number): Buffer =>
  codecFor(compression).compressSync(PLAIN.subarray(61).subarray(from, to));

const halves = (compression: Compression) => [piece(compression, 0, 200), piece(compression, 200)];

export const SEVERAL_FRAMES = {
  'two zstd frames': () => batchOf('zstd', ...halves('zstd')),
  'an empty last zstd frame': () => batchOf('zstd', piece('zstd'), EMPTY_FRAME),
  'an empty first zstd frame': () => batchOf('zstd', EMPTY_FRAME, piece('zstd')),
  'a skippable first frame': () => batchOf('zstd', SKIPPABLE_FRAME, piece('zstd')),
  'skippable frames between and after': () =>
    batchOf('zstd', ...halves('zstd').flatMap((frame) => [frame, SKIPPABLE_FRAME])),
  'two snappy streams': () => batchOf('snappy', ...halves('snappy')),
  'an empty last snappy stream': () => batchOf('snappy', piece('snappy'), piece('snappy', 0, 0)),
};
