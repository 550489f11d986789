/**
 * The remote log: the replicated record of what a partition has uploaded. Pure. It travels as JSON in a header of the log start batches
 * (docs/internals/tier.md), so it must stay small however long the log grows. It is therefore the right edge of a tree:
 *
 *   objects   [ page of 16 pages ][ page of 16 segments ][ page of 16 segments ][ segment ][ segment ]
 *   offsets          ^ start                                               ^ local start            ^ end
 *
 * Invariants: the objects join end to end, the first one ends above `start`, their levels never rise, and fewer than FANOUT have the
 * same level. No object is ever rewritten, so each stays valid until `start` passes it.
 */
import { invariant } from '../errors/errors.js';
import type { Log } from '../log/log.js';

/** How many objects an index page lists. */
export const FANOUT = 16;
const VERSION = 1;

/** The fields of an object that its key encodes. */
export interface ObjectName {
  /** The object's level: 0 for a segment, and otherwise an index page, which lists objects of the level below. */
  readonly level: number;
  /** The object holds the raw offsets [base, end). */
  readonly base: number;
  readonly end: number;
  /** The term of the leader that uploaded the object. */
  readonly term: number;
  /** A random value for each upload attempt, so that a late `put` never replaces a recorded object. */
  readonly nonce: string;
}

export interface RemoteObject extends ObjectName {
  /** @see TopicRecord.tierOwner */
  readonly owner: string;
  readonly denseBase: number;
  readonly denseEnd: number;
  /** The object's byte position: the total size of the batches before it, from an arbitrary origin. */
  readonly place: number;
  /** The bytes of this object's own batches. */
  readonly bytes: number;
  /** The position, length and CRC of a segment's index. For an index page, they cover the whole object. */
  readonly indexAt: number;
  readonly indexBytes: number;
  readonly indexCrc: number;
  readonly maxTimestamp: number;
  /** The time from which retention counts the object's age. */
  readonly writtenAt: number;
  readonly firstEpoch: number;
  readonly lastEpoch: number;
}

/** The first offset that readers see, as a raw and as a dense offset, and its leader epoch. */
export interface RemoteStart {
  readonly start: number;
  readonly denseStart: number;
  readonly startEpoch: number;
}

export interface RemoteLog extends RemoteStart {
  /** The offset of the control batch that carries this version of the remote log. */
  readonly at: number;
  /** The term in which the first version was written. Objects of earlier terms belong to a remote log that an unclean recovery lost. */
  readonly since: number;
  readonly objects: readonly RemoteObject[];
  /** The objects below offset `end` were written by `time` at the latest, whatever their immutable index pages say. */
  readonly redated?: { readonly end: number; readonly time: number };
}

export interface PartitionId {
  readonly topicId: string;
  readonly partition: number;
}

/** The fields in the order in which they are stored. */
// biome-ignore format: a list
const FIELDS = [
  'level', 'base', 'end', 'term', 'nonce', 'owner', 'denseBase', 'denseEnd', 'place', 'bytes', 'indexAt', 'indexBytes', 'indexCrc',
  'maxTimestamp', 'writtenAt', 'firstEpoch', 'lastEpoch',
] as const satisfies readonly (keyof RemoteObject)[];

/** The raw offset from which the next upload continues. */
export function endOf({ objects, start }: RemoteLog): number {
  return objects.at(-1)?.end ?? start;
}

export function endPlaceOf(objects: readonly RemoteObject[]): number {
  const last = objects.at(-1);
  return last === undefined ? 0 : last.place + last.bytes;
}

/** @param start a raw offset of the local log */
export function startAt(log: Log, start: number): RemoteStart {
  return { start, denseStart: log.hidden.toDense(start), startEpoch: log.epochAt(start) };
}

/** Moves the start, never backwards, and drops the objects below it. */
export function withStart(remote: RemoteLog, { start, denseStart, startEpoch }: RemoteStart): RemoteLog {
  const moved = start > remote.start ? { ...remote, start, denseStart, startEpoch } : remote;
  return { ...moved, objects: moved.objects.filter(({ end }) => end > moved.start) };
}

/** Moves the dates that lie after `time` to that time. */
export function redate(remote: RemoteLog, time: number): RemoteLog {
  const objects = remote.objects.map((object) => ({ ...object, writtenAt: Math.min(object.writtenAt, time) }));
  return { ...remote, objects, redated: { end: endOf(remote), time } };
}

/** The time from which an object's age counts. */
export function dateOf({ redated }: RemoteLog, { end, writtenAt }: RemoteObject): number {
  return redated !== undefined && end <= redated.end ? Math.min(writtenAt, redated.time) : writtenAt;
}

/** The last FANOUT objects if they all have the same level, in which case one index page must replace them; otherwise undefined. */
export function fullPageOf(objects: readonly RemoteObject[]): readonly RemoteObject[] | undefined {
  const last = objects.slice(-FANOUT);
  return last.length === FANOUT && last[0]!.level === last.at(-1)!.level ? last : undefined;
}

/** The fields of a page that are derived from the objects it lists. */
export function summaryOf(
  objects: readonly RemoteObject[],
): Omit<RemoteObject, 'term' | 'nonce' | 'owner' | 'indexAt' | 'indexBytes' | 'indexCrc'> {
  const { level, base, denseBase, place, firstEpoch } = objects[0]!;
  const { end, denseEnd, lastEpoch } = objects.at(-1)!;
  return {
    ...{ level: level + 1, base, end, denseBase, denseEnd, place, firstEpoch, lastEpoch },
    bytes: endPlaceOf(objects) - place,
    maxTimestamp: Math.max(...objects.map(({ maxTimestamp }) => maxTimestamp)),
    writtenAt: Math.max(...objects.map(({ writtenAt }) => writtenAt)),
  };
}

export function encodeRemoteLog(remote: RemoteLog): string {
  return JSON.stringify({ version: VERSION, ...remote, objects: rowsOf(remote.objects) });
}

/** @param text the encoded remote log, which has passed a CRC check */
export function decodeRemoteLog(text: string): RemoteLog {
  const { version, objects, ...fields } = JSON.parse(text);
  invariant(version === VERSION, `a remote log has version ${version}, which needs a later feature level`);
  return { ...fields, objects: objectsOf(objects) };
}

export function encodePage(objects: readonly RemoteObject[]): Buffer {
  return Buffer.from(JSON.stringify({ version: VERSION, objects: rowsOf(objects) }));
}

export function decodePage(bytes: Buffer): RemoteObject[] {
  return objectsOf(JSON.parse(bytes.toString()).objects);
}

function rowsOf(objects: readonly RemoteObject[]): unknown[][] {
  return objects.map((object, i) => {
    invariant(i === 0 || objects[i - 1]!.end === object.base, 'the objects of a remote log join end to end');
    return FIELDS.map((field) => object[field]);
  });
}

function objectsOf(rows: readonly unknown[][]): RemoteObject[] {
  return rows.map((row) => Object.fromEntries(FIELDS.map((field, i) => [field, row[i]])) as unknown as RemoteObject);
}

/** The prefix of all objects that one cluster has uploaded for a topic. */
export function topicPrefix(topicId: string, owner: string): string {
  return `tiered/${topicId}.${owner}/`;
}

export function partitionPrefix({ topicId, partition }: PartitionId, owner: string): string {
  return `${topicPrefix(topicId, owner)}${partition}/`;
}

export function keyOf(id: PartitionId, object: ObjectName & { readonly owner: string }): string {
  const { level, base, end, term, nonce, owner } = object;
  const name = `${String(base).padStart(20, '0')}-${end}-${term}-${nonce}`;
  return `${partitionPrefix(id, owner)}${name}.${level === 0 ? 'segment' : `page${level}`}`;
}

/** Parses an object's key; undefined for a key that Varve has not made. */
export function parseKey(key: string): ObjectName | undefined {
  const match = /\/(\d{20})-(\d+)-(\d+)-([0-9a-f]+)\.(?:segment|page(\d+))$/.exec(key);
  if (match === null) return undefined;
  const [, base, end, term, nonce, level = 0] = match;
  return { level: Number(level), base: Number(base), end: Number(end), term: Number(term), nonce: nonce! };
}
