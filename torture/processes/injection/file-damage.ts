/**
 * Damage to the files of a node, as disks and people do it: bits turn over, a page is written to the wrong place, a file loses its end, or
 * is an older version of itself. Only to files of partitions: a peer has what they hold, or it can be made anew.
 */
import { closeSync, existsSync, openSync, readdirSync, readFileSync, truncateSync, writeSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { Prng } from '../../../harness/prng.js';

const MENDED = /\.(log|index|timeindex|seal|snapshot)$/;
const PAGE_BYTES = 4096;

/** What was done to a file, for the report. */
export type Damage = 'flipped bits' | 'pages in a wrong place' | 'files without their end' | 'old files';

/** Of a node that is not running. @returns undefined when the file that was chosen holds nothing yet */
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

/** Of a node that runs: in what it only reads by now. @returns undefined: there is nothing yet */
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

/** @returns puts one file of the node, which must not be running by then, back to what it is now */
export function keepOldFile(folder: string, random: Prng): () => Damage | undefined {
  const path = random.pick(filesOf(folder));
  const old = readFileSync(path);
  return () => {
    // Its segment was deleted, or compacted, meanwhile.
    if (!existsSync(path) || readFileSync(path).equals(old)) return undefined;
    truncateSync(path, 0);
    writeAt(path, old, 0);
    return 'old files';
  };
}

/** In the same order for the same names. */
function filesOf(folder: string): string[] {
  const files = readdirSync(folder, { recursive: true }) as string[];
  return files
    .filter((file) => MENDED.test(file))
    .sort((a, b) => (a < b ? -1 : 1))
    .map((file) => join(folder, file));
}

/** Behind it, files are prepared with zeros. */
function endOfContent(bytes: Buffer): number {
  let end = bytes.length;
  while (end > 0 && bytes[end - 1] === 0) end--;
  return end;
}

function flipBit(path: string, bytes: Buffer, at: number, random: Prng): Damage {
  writeAt(path, Buffer.of(bytes[at]! ^ (1 << random.below(8))), at);
  return 'flipped bits';
}

/** In place: a node may have the file mapped. */
function writeAt(path: string, bytes: Uint8Array, position: number): void {
  const file = openSync(path, 'r+');
  try {
    writeSync(file, bytes, 0, bytes.length, position);
  } finally {
    closeSync(file);
  }
}
