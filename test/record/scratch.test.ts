import zlib from 'node:zlib';
import { expect, test } from 'vitest';
import { optionalAddon } from '../../src/disk/addon.js';
import { codecFor } from '../../src/record/codecs.js';
import { DEFAULT_DECOMPRESSION_LIMITS as LIMITS } from '../../src/record/limits.js';
import { decodeInAddon } from '../../src/record/scratch.js';

const CODECS = ['gzip', 'zstd', 'lz4', 'snappy'];
const text = (rows, seed = 1) =>
  Buffer.from(JSON.stringify(Array.from({ length: rows }, (_, id) => ({ id, depth: Math.sin(id * seed) }))));

test.for(CODECS)('a %s result that is not borrowed survives the next decompression', (name) => {
  const codec = codecFor(name);
  const [first, second] = [text(5000), text(5000, 2)];
  const kept = codec.decompressSync(codec.compressSync(first), LIMITS);
  expect(codec.decompressSync(codec.compressSync(second), LIMITS, true).equals(second)).toBe(true);
  expect(kept.equals(first)).toBe(true);
});

test.for(CODECS)('%s output beyond the reused memory is whole, and output beyond the limit is refused', (name) => {
  const codec = codecFor(name);
  const large = Buffer.alloc(9 * 2 ** 20, text(10));
  const limits = { ...LIMITS, maxRatio: Infinity };
  expect(codec.decompressSync(codec.compressSync(large), limits, true).equals(large)).toBe(true);
  const small = codec.compressSync(large.subarray(0, 1000));
  expect(codec.decompressSync(small, { ...LIMITS, maxBytes: 1000 }, true)).toHaveLength(1000);
  expect(() => codec.decompressSync(small, { ...LIMITS, maxBytes: 999 }, true)).toThrow('more than the 999 allowed');
});

test.for([
  ['gzip', 'decodeGzip', zlib.gunzipSync],
  ['zstd', 'decodeZstd', zlib.zstdDecompressSync],
])(
  'the reused %s context accepts no corrupted input that a new one refuses',
  ([name, decoder, reference], { skip }) => {
    skip(optionalAddon() === null || reference === undefined, 'needs the addon, and a Node.js that has the codec');
    const plain = text(30);
    const packed = codecFor(name).compressSync(plain);
    for (let bit = 0; bit < 8 * packed.length; bit++) {
      const flipped = Buffer.from(packed);
      flipped[bit >> 3] ^= 1 << (bit & 7);
      const decoded = decodeInAddon(decoder, flipped, LIMITS.maxBytes);
      if (decoded !== undefined) expect(decoded.equals(reference(flipped)), `bit ${bit}`).toBe(true);
      expect(decodeInAddon(decoder, packed.subarray(0, bit >> 3), LIMITS.maxBytes)).toBeUndefined();
      expect(decodeInAddon(decoder, packed, LIMITS.maxBytes).equals(plain)).toBe(true);
    }
    expect(decodeInAddon(decoder, Buffer.concat([packed, packed]), LIMITS.maxBytes)).toBeUndefined();
  },
);
