/** Compression codecs that run on simulated time, since the timing of real threads is nondeterministic. */
import { type Environment, sleep } from '../../src/system/environment.js';
import { type Codec, codecFor } from '../../src/record/codecs.js';
import type { Compression } from '../../src/record/types.js';

const MAX_DELAY_MS = 3;

export function simulatedCodecs(environment: Environment): (compression: Compression) => Codec {
  const later = (): Promise<void> => sleep(environment, environment.random() * MAX_DELAY_MS);
  return (compression) => {
    const codec = codecFor(compression);
    return {
      ...codec,
      compress: (plain) => later().then(() => codec.compressSync(plain)),
      decompress: (packed, limits) => later().then(() => codec.decompressSync(packed, limits)),
    };
  };
}
