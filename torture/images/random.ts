/** Deterministic random numbers from a seed with several parts. */
import { Prng } from '../../harness/prng.js';

export type Random = Pick<Prng, 'below'>;

export function seeded(...seed: readonly (number | string)[]): Random {
  return new Prng(hash(seed.join('/')));
}

/** The FNV-1a hash. */
function hash(text: string): number {
  let state = 0x811c9dc5;
  for (let i = 0; i < text.length; i++) state = Math.imul(state ^ text.charCodeAt(i), 0x01000193);
  return state;
}
