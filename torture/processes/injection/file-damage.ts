/**
 * Corrupts a node's files: flipped bits, misdirected writes, truncation and stale versions. Only partition files are affected,
 * since they can be rebuilt or fetched from a peer.
 */
import { closeSync, existsSync, openSync, readdirSync, readFileSync, truncateSync, writeSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { Prng } from '../../../harness/prng.js';

const MENDED = /\.(log|index|timeindex|seal|snapshot)$/;
const PAGE_BYTES = 4096;

export type Damage = 'flipped bits' | 'pages in a wrong place' | 'files without their end' | 'old files';

/** Corrupts a random file of a stopped node. @returns undefined if the chosen file is still empty */
export function damageFile(folder: string, random: Prng): Damage | undefined {
  const path = random.pick(filesOf(folder));
  const bytes = readFileSync(path);
  const end = endOfContent(bytes);
  if (end === 0) return undefined;
  switch (random.pick(['bit', 'bit', 'page', 'end'])) {
    case 'page': {
      const [from, to] = [random.below(end), random.below(end)].map((at) => at - (at % PAGE_BYTES)) as [number, number];
      if (from === to) return flipBit(path, bytes, random.below(end), random);
      writeAt(path, bytes.subarray(from, Math.min(from + PAGE_BYTES, bytes.length)), to);
      return 'pages in a wrong place';
    }
    case 'end':
      truncateSync(path, random.below(end));
      return 'files without their end';
    default:
      return flipBit(path, bytes, random.below(end), random);
  }
}

/** Corrupts a sealed file, which is safe while the node runs since it no longer writes there. @returns undefined if there is none yet */
export function damageSealedFile(folder: string, random: Prng): Damage | undefined {
  const logs = filesOf(folder).filter((path) => path.endsWith('.log'));
  const isLast = (path: string): boolean => logs.findLast((other) => dirname(other) === dirname(path)) === path;
  const sealed = logs.filter((path) => !isLast(path));
  if (sealed.length === 0) return undefined;
  const path = random.pick(sealed);
  const bytes = readFileSync(path);
  const end = endOfContent(bytes);
  return end === 0 ? undefined : flipBit(path, bytes, random.below(end), random);
}

/** Saves a random file. @returns a function that restores it; the node must be stopped by then */
export function keepOldFile(folder: string, random: Prng): () => Damage | undefined {
  const path = random.pick(filesOf(folder));
  const old = readFileSync(path);
  return () => {
    // The file's segment was deleted, or compacted, meanwhile.
    if (!existsSync(path) || readFileSync(path).equals(old)) return undefined;
    truncateSync(path, 0);
    writeAt(path, old, 0);
    return 'old files';
  };
}

/** The files of a folder, sorted for reproducibility. */
function filesOf(folder: string): string[] {
  const files = readdirSync(folder, { recursive: true }) as string[];
  return files
    .filter((file) => MENDED.test(file))
    .sort((a, b) => (a < b ? -1 : 1))
    .map((file) => join(folder, file));
}

/** The length of a file's content, excluding the preallocated zeros at the end. */
function endOfContent(bytes: Buffer): number {
  let end = bytes.length;
  while (end > 0 && bytes[end - 1] === 0) end--;
  return end;
}

function flipBit(path: string, bytes: Buffer, at: number, random: Prng): Damage {
  writeAt(path, Buffer.of(bytes[at]! ^ (1 << random.below(8))), at);
  return 'flipped bits';
}

/** Overwrites bytes in place, since a node may have the file mapped. */
function writeAt(path: string, bytes: Uint8Array, position: number): void {
  const file = openSync(path, 'r+');
  try {
    writeSync(file, bytes, 0, bytes.length, position);
  } finally {
    closeSync(file);
  }
}
