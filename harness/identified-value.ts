/** Self-verifying values of ASCII text, such as `p1-17 ........`. The prefix identifies the record and determines all other bytes. */
import { Prng } from './prng.js';

/**
 * Changes whenever a seed gives other writes or an identity other bytes. A saved image names its version, and is checked by that.
 * In version 1, every filler repeats one sentence. From version 2 on, most are random, so that a store that compresses still makes
 * large writes.
 */
export const LOAD_VERSION = 2;

const SENTENCES = Buffer.alloc(
  64 * 1024,
  'Varve lays down layers of records that never change, and every layer knows its epoch. ',
);
/** 64 characters that JSON and URLs need not escape. There is no hyphen, so a filler never looks like an identity. */
const ALPHABET = Buffer.from('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789,.');
const SIZES = [0, 0, 100, 100, 1000, 10_000] as const;
/** Of so many values of each size, one repeats the sentence. */
const COMPRESSIBLE_STEP = 4;
const LARGE_IDENTITY = /\*(\d+)$/;

export function identifiedValue(producer: string, sequence: number, version = LOAD_VERSION): Buffer {
  return valueFor(`${producer}-${sequence}`, version);
}

/** The identity of a value of exactly this size, which does not compress. */
export const largeIdentity = (name: string, bytes: number): string => `${name}*${bytes}`;

export function valueFor(identity: string, version: number): Buffer {
  const prefix = Buffer.from(`${identity} `);
  const largeBytes = largeBytesOf(identity);
  if (largeBytes !== undefined) return Buffer.concat([prefix, noiseOf(prefix, largeBytes - prefix.length)]);
  const sequence = sequenceOf(identity);
  const bytes = SIZES[sequence % SIZES.length]!;
  const isCompressible = version === 1 || Math.floor(sequence / SIZES.length) % COMPRESSIBLE_STEP === 1;
  const start = sequence % 85;
  return Buffer.concat([prefix, isCompressible ? SENTENCES.subarray(start, start + bytes) : noiseOf(prefix, bytes)]);
}

/** The first sequence number from this one on whose value has the largest size. */
export const largestFrom = (sequence: number): number => sequence - (sequence % SIZES.length) + SIZES.length - 1;

/** Returns the identity of a whole value, or for a corrupted value an identity that was never sent. */
export function identityOf(value: Buffer | null, version = LOAD_VERSION): string {
  const end = value?.indexOf(' ') ?? -1;
  if (value === null || end < 0) return `other bytes: ${value?.subarray(0, 40).toString('latin1')}`;
  const identity = value.toString('latin1', 0, end);
  const sequence = sequenceOf(identity);
  // The size in a damaged identity must not decide how much memory is allocated.
  const isPlausible = largeBytesOf(identity) === value.length || (sequence >= 0 && Number.isSafeInteger(sequence));
  return isPlausible && valueFor(identity, version).equals(value) ? identity : `damaged ${identity}`;
}

/** Whether `identityOf` gave this identity for a corrupted value. */
export const isDamaged = (identity: string): boolean => identity.includes(' ');

/** The sequence number in an identity; −1 for that of a corrupted value. */
export function sequenceOf(identity: string): number {
  return Number(/^\S*-(\d+)$/.exec(identity)?.[1] ?? -1);
}

function largeBytesOf(identity: string): number | undefined {
  const digits = LARGE_IDENTITY.exec(identity)?.[1];
  return digits === undefined ? undefined : Number(digits);
}

function noiseOf(seed: Buffer, bytes: number): Buffer {
  const random = new Prng(seed.reduce((hash, byte) => Math.imul(hash ^ byte, 0x01000193), 0x811c9dc5));
  const noise = Buffer.allocUnsafe(Math.max(0, bytes));
  // Each random number gives five characters of six bits.
  for (let at = 0, bits = 0; at < bytes; at++) {
    bits = at % 5 === 0 ? random.below(2 ** 30) : bits >> 6;
    noise[at] = ALPHABET[bits & 63]!;
  }
  return noise;
}
