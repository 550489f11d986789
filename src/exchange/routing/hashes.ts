/**
 * The hashes of RabbitMQ's hash exchanges, so that a key goes to the same queue as it does there. They are Erlang's `phash2`, which is
 * Bob Jenkins's lookup2, and Lamping and Veach's jump consistent hash on Vigna's xorshift1024*. Changing them would reorder keys.
 */
import type { Field } from '../format/field-table.js';

const GOLDEN_RATIO = 0x9e3779b9;
const HASH_MASK = 2 ** 27 - 1;
/** `phash2` of the atoms that stand for a missing value and for booleans. */
const ATOMS = { undefined: 45_914_356, true: 506_293, false: 7_111_573 } as const;

/** The registers a, b and c of lookup2. */
const state = new Uint32Array(3);
const SHIFTS = [13, 8, 13, 12, 16, 5, 3, 10, 15];

function mix(): void {
  for (let step = 0; step < SHIFTS.length; step++) {
    const at = step % 3;
    const previous = state[(at + 2) % 3]!;
    const shifted = at === 1 ? previous << SHIFTS[step]! : previous >>> SHIFTS[step]!;
    state[at] = (state[at]! - state[(at + 1) % 3]! - previous) ^ shifted;
  }
}

/** @param bytes the input, as a Latin-1 string */
function lookup2(bytes: string): number {
  const initial = Math.imul(GOLDEN_RATIO, 13);
  if (bytes === '') return initial;
  state.fill(GOLDEN_RATIO)[2] = initial;
  const whole = bytes.length - (bytes.length % 12);
  for (let i = 0; i < bytes.length; i++) {
    // In the last block, the lowest byte of register c is reserved for the length.
    const place = (i % 12) + (i >= whole + 8 ? 1 : 0);
    state[place >> 2]! += bytes.charCodeAt(i) << (8 * (place & 3));
    if (i % 12 === 11) mix();
  }
  state[2]! += bytes.length;
  mix();
  return state[2]!;
}

/** The hash for `x-modulus-hash`: `phash2` of an Erlang list that holds the routing key. */
export function listHash(routingKey: string): number {
  const hash = lookup2(routingKey);
  state.fill(Math.imul(GOLDEN_RATIO, 2))[2] = hash;
  // Mix in the tag of the empty list that terminates an Erlang list.
  state[0]! += 2;
  mix();
  return state[2]! & HASH_MASK;
}

/** @param value bytes as Latin-1, a header, or undefined if the message lacks it */
export function seedOf(value: string | Field | undefined): number {
  if (typeof value === 'string') return lookup2(value) & HASH_MASK;
  if (value === undefined || value.letter === 'V') return ATOMS.undefined;
  if (value.boolean !== undefined) return ATOMS[`${value.boolean}`];
  const { identity } = value;
  return identity[0] === 'i' ? Number(BigInt(identity.slice(1)) & BigInt(HASH_MASK)) : seedOf(identity.slice(1));
}

const words = new BigUint64Array(16);

/** Jump consistent hash: maps a seed to one of `buckets`. When a bucket is added, a seed either keeps its bucket or moves to the new one. */
export function jumpHash(seed: number, buckets: number): number {
  const [a, b, c] = [2_097_131, 2_097_133, 2_097_143].map((prime) => BigInt(Math.imul(seed + 1, prime) & 0x1fffff));
  let x = (a! << 43n) | (b! << 22n) | (c! << 1n) | 1n;
  for (let i = words.length - 1; i >= 0; i--) {
    x ^= x >> 12n;
    x = BigInt.asUintN(64, x ^ (x << 25n));
    x ^= x >> 27n;
    words[i] = x * 2_685_821_657_736_338_717n;
  }
  for (let bucket = 0, i = 0; ; i++) {
    const first = words[i & 15]!;
    const second = BigInt.asUintN(64, words[(i + 1) & 15]! ^ (words[(i + 1) & 15]! << 31n));
    words[(i + 1) & 15] = first ^ (first >> 30n) ^ second ^ (second >> 11n);
    const random = Number(BigInt.asUintN(64, words[(i + 1) & 15]! * 1_181_783_497_276_652_981n)) / 2 ** 64;
    const next = Math.trunc((bucket + 1) / random);
    if (next >= buckets) return bucket;
    bucket = next;
  }
}
