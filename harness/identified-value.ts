/** Self-verifying values, such as `p1-17 ........`. The prefix identifies the record and determines all other bytes. */
const FILLER = Buffer.alloc(
  64 * 1024,
  'Varve lays down layers of records that never change, and every layer knows its epoch. ',
);
const SIZES = [0, 0, 100, 100, 1000, 10_000] as const;

export function identifiedValue(producer: string, sequence: number): Buffer {
  return Buffer.concat([Buffer.from(`${producer}-${sequence} `), fillerOf(sequence)]);
}

/** The first sequence number from this one on whose value has the largest size. */
export const largestFrom = (sequence: number): number => sequence - (sequence % SIZES.length) + SIZES.length - 1;

/** Returns `producer-sequence`, or for a corrupted value an identity that was never sent. */
export function identityOf(value: Buffer | null): string {
  const end = value?.indexOf(' ') ?? -1;
  if (value === null || end < 0) return `other bytes: ${value?.subarray(0, 40).toString('latin1')}`;
  const identity = value.toString('latin1', 0, end);
  const sequence = Number(identity.slice(identity.lastIndexOf('-') + 1));
  const isWhole = Number.isSafeInteger(sequence) && fillerOf(sequence).equals(value.subarray(end + 1));
  return isWhole ? identity : `damaged ${identity}`;
}

/** The sequence number in an identity; −1 for that of a corrupted value. */
export function sequenceOf(identity: string): number {
  return Number(/^\S+-(\d+)$/.exec(identity)?.[1] ?? -1);
}

function fillerOf(sequence: number): Buffer {
  const start = sequence % 85;
  return FILLER.subarray(start, start + SIZES[sequence % SIZES.length]!);
}
