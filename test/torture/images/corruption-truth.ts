/** The true contents of a recording's files, and comparisons with them. It shares no code with recovery. */
import type { Configuration } from '../../../src/log/log.js';
import type { Recording, TrueLog } from './corruption-store.js';
import type { Damage } from './damage.js';
import { castagnoli } from '../../../torture/images/stored-batches.js';
import type { BatchOnDisk, TrueRecord } from './true-batches.js';

export interface TrueSegment {
  readonly path: string;
  readonly base: number;
  /** The segment's bytes before the log start. */
  readonly front: Buffer;
  readonly batches: readonly BatchOnDisk[];
}

/** The bytes of the segment up to an offset. */
export function bytesOf({ front, batches }: TrueSegment, end: number): Buffer {
  return Buffer.concat([front, ...batches.filter((batch) => batch.end <= end).map(({ raw }) => raw)]);
}

/** Returns the files that hold the log's batches in the undamaged directory, identified by their contents. */
export function segmentsOf({ left: directories }: Recording, { left }: Damage, truth: TrueLog): TrueSegment[] {
  const found: TrueSegment[] = [];
  const prefix = `${truth.spec.name}-0.`;
  // After a power cut, some bytes may be only in the journal, so use the files that a kill leaves.
  const files = directories[left === 'cut' ? 'killed' : left];
  const named = [...files].filter(([path]) => path.startsWith(prefix) && path.endsWith('.log'));
  // A clean close gives a tagged file its plain name too, which is not a separate segment.
  const aliases = left === 'closed' ? named.map(([path]) => /^(.*\/\d+)\.\d+\.log$/.exec(path)?.[1]) : [];
  const logs = named.filter(([path]) => !aliases.includes(path.slice(0, -'.log'.length)));
  for (const [path, bytes] of logs) {
    const base = Number(path.slice(path.lastIndexOf('/') + 1).split('.')[0]);
    const batches: BatchOnDisk[] = [];
    const first = truth.batches[0]!;
    const from = base < first.base ? bytes.indexOf(first.raw) : 0;
    let at = from;
    let next = from > 0 ? 0 : truth.batches.findIndex((batch) => batch.base === base);
    for (let batch = truth.batches[next]; next >= 0 && batch !== undefined; batch = truth.batches[++next]) {
      if (!bytes.subarray(at, at + batch.raw.length).equals(batch.raw)) break;
      batches.push(batch);
      at += batch.raw.length;
    }
    if (batches.length > 0) found.push({ path, base, front: bytes.subarray(0, from), batches });
  }
  return found;
}

/** Whether the file's path is a dangling or circular link. */
export function isLostLink(damage: Damage, file: string): boolean {
  return damage.link !== 'elsewhere' && isLinked(damage, file);
}

export function isLinked({ link, path }: Damage, file: string): boolean {
  return link !== undefined && (file === path || file.startsWith(`${path.replace(/\/$/, '')}/`));
}

export function configurationText({ offset, value }: Configuration): string {
  return `${offset} ${value.toString('latin1')}`;
}

/**
 * Returns what is wrong with a view. Consumers check the CRC, but the fields that it does not cover must be correct.
 */
export function viewProblem(view: Buffer, batch: BatchOnDisk, isVerified: boolean): string | undefined {
  if (view.equals(batch.raw)) return undefined;
  if (isVerified) return 'a view of other bytes, after verify';
  const size = view.length < 61 ? 0 : view.readInt32BE(8) + 12;
  const isWhole = size === view.length && view.readUInt32BE(17) === castagnoli(view, 21, view.length);
  if (!isWhole) return undefined;
  const isEpoch =
    view.subarray(0, 12).equals(batch.raw.subarray(0, 12)) && view.subarray(16).equals(batch.raw.subarray(16));
  return isEpoch ? undefined : 'a view that checks out, of other bytes';
}

export function recordsDiffer(found: readonly TrueRecord[], wanted: readonly TrueRecord[]): string | undefined {
  if (found.length !== wanted.length) return `${found.length} records instead of ${wanted.length}`;
  const at = found.findIndex((record, i) => !sameRecord(record, wanted[i]!));
  if (at < 0) return undefined;
  return `record ${found[at]!.offset} (${found[at]!.timestamp}) is not ${wanted[at]!.offset} (${wanted[at]!.timestamp})`;
}

function sameRecord(a: TrueRecord, b: TrueRecord): boolean {
  return a.offset === b.offset && a.timestamp === b.timestamp && sameBytes(a.key, b.key) && sameBytes(a.value, b.value);
}

function sameBytes(a: Buffer | null, b: Buffer | null): boolean {
  return a === null || b === null ? a === b : Buffer.compare(a, b) === 0;
}

export function differences(right: Buffer, now: Buffer): number[] {
  const at: number[] = [];
  if (right.equals(now.subarray(0, right.length))) return at;
  for (let i = 0; i < right.length; i++) if (right[i] !== now[i]) at.push(i);
  return at;
}
