/**
 * The names of a partition's directories and files. External input (a topic's name) is validated here before it is used in a path.
 *
 *   <topic>-<partition>.<topic id>/         topic id: 32 hex digits
 *   <200 characters>~-<partition>.<topic id>/  of a topic with a longer name, which is in its file `topic-name`
 *   <topic>-<partition>.<topic id>.deleted/ a log that was deleted; goes at the next opening
 *      <base offset>.log                     base offset: 20 digits
 *      <base offset>.<generation>.log        the same, where a file that a truncation cut off still had the plain name
 *      <base offset>.<10^12 + n>.log         compacted n times; beginning with the same offset
 *      <base offset>.<5·10^11 + n>.log       repaired: the same bytes as before they were corrupted
 *      ….index  ….timeindex  ….seal          of the segment with the same stem
 *      <base offset>.log  ….index            while the store is closed: also hard links to those of a tagged segment
 *      <base offset>.txnindex                aborted transactions; below the high watermark, so never cut
 *      <offset>.snapshot                     producer state at that offset; likewise
 *      <log file>.<generation>.truncated     cut off by a truncation; removed after the next checkpoint
 *
 * A name is never reused while a journal record that refers to the earlier file may still be replayed. That is why a segment's name
 * may carry a generation, and why that tag is part of the segment's identity.
 */
import { invariant, VarveError } from '../errors/errors.js';
import { MAX_TOPIC_LENGTH, shortenedTopic, TOPIC_PATTERN } from '../conventions/topic-name.js';
import { checkInteger } from '../errors/arguments.js';

const TOPIC_ID_PATTERN = /^[0-9a-f]{32}$/;
const DIRECTORY_PATTERN = /^([a-zA-Z0-9._-]{1,200}|[a-zA-Z0-9._-]{200}~)-(\d{1,10})\.([0-9a-f]{32})$/;
const LOG_FILE_PATTERN = /^(\d{20})(?:\.(\d{1,16}))?\.log$/;
const DERIVED_FILE_PATTERN = /^(\d{20}(?:\.\d{1,16})?)\.(?:index|timeindex|seal)$/;
const TXN_INDEX_PATTERN = /^(\d{20})\.txnindex$/;
const SET_ASIDE_PATTERN = /^\d{20}(?:\.\d{1,16})?\.log\.\d+\.truncated$/;

/** Partitions are numbered 0 … 2^31 − 1. */
const MAX_PARTITION = 0x7fff_ffff;

/** Identifies a segment in file names and journal records. `tag` tells apart files of one base; 0 means no tag. */
export interface SegmentName {
  readonly base: number;
  readonly tag: number;
}

/** A compacted segment's file name tag is this value plus the number of its compactions. */
const FIRST_COMPACTION_TAG = 1e12;
/** A repaired segment's file name tag is this value plus the number of its repairs. Lower tags are truncation generations. */
const FIRST_REPAIR_TAG = 5e11;

export function isCompacted(name: SegmentName): boolean {
  return name.tag >= FIRST_COMPACTION_TAG;
}

/** Whether compaction or repair wrote the segment. Such a file is valid only once the journal or a checkpoint refers to it. */
export function isRewritten(name: SegmentName): boolean {
  return name.tag >= FIRST_REPAIR_TAG;
}

/** The next candidate name for a repaired copy of the segment. It may already be in use. */
export function repairedName({ base, tag }: SegmentName): SegmentName {
  return { base, tag: Math.max(FIRST_REPAIR_TAG, tag) + 1 };
}

/** The name for the output of a compaction that starts at this segment. It has never been used before. */
export function compactedName({ base, tag }: SegmentName): SegmentName {
  return { base, tag: Math.max(FIRST_COMPACTION_TAG, tag) + 1 };
}

/** @throws VarveError INVALID_TOPIC */
export function checkTopicName(topic: string): void {
  if (typeof topic !== 'string' || !TOPIC_PATTERN.test(topic) || topic === '.' || topic === '..') {
    const shown = JSON.stringify(String(topic).slice(0, MAX_TOPIC_LENGTH + 20));
    throw new VarveError(
      'INVALID_TOPIC',
      `invalid topic name ${shown}: use 1 to ${MAX_TOPIC_LENGTH} characters of a-z, A-Z, 0-9, '.', '_' and '-', other than '.' and '..'`,
    );
  }
}

/** @throws VarveError INVALID_ARGUMENT */
export function checkPartition(partition: number): void {
  checkInteger('partition', partition, 0, MAX_PARTITION);
}

/** @throws VarveError INVALID_ARGUMENT */
export function checkTopicId(topicId: string): void {
  if (!TOPIC_ID_PATTERN.test(topicId)) {
    throw new VarveError(
      'INVALID_ARGUMENT',
      `invalid topic id ${JSON.stringify(topicId)}: expected 32 lower-case hex digits`,
    );
  }
}

export function partitionDirectory(topic: string, partition: number, topicId: string): string {
  return `${shortenedTopic(topic)}-${partition}.${topicId}`;
}

/** Parses the name of a partition's directory. A long topic name is returned in its shortened form. */
export function parsePartitionDirectory(
  name: string,
): { readonly topic: string; readonly partition: number; readonly topicId: string } | undefined {
  const match = DIRECTORY_PATTERN.exec(name);
  if (match === null) return undefined;
  const partition = Number(match[2]);
  if (partition > MAX_PARTITION || String(partition) !== match[2]) return undefined;
  return { topic: match[1]!, partition, topicId: match[3]! };
}

const DELETED_SUFFIX = '.deleted';

/** The name that a log's directory gets when it is deleted. */
export function deletedDirectory(directory: string): string {
  return directory + DELETED_SUFFIX;
}

/** Parses the directory name of a deleted log; undefined for any other name. */
export function parseDeletedDirectory(name: string): ReturnType<typeof parsePartitionDirectory> {
  return name.endsWith(DELETED_SUFFIX) ? parsePartitionDirectory(name.slice(0, -DELETED_SUFFIX.length)) : undefined;
}

/** The part of the name that a segment's log and index files share. */
function segmentStem(name: SegmentName): string {
  invariant(Number.isSafeInteger(name.base) && name.base >= 0, `a segment starts at offset ${name.base}`);
  const base = String(name.base).padStart(20, '0');
  return name.tag === 0 ? base : `${base}.${name.tag}`;
}

export function logFileName(name: SegmentName): string {
  return `${segmentStem(name)}.log`;
}

/** The links that give a tagged segment's files the plain names that Kafka's tools expect. Empty segments have none. */
export function aliasesOf(segment: SegmentName & { readonly length: number }): { file: string; alias: string }[] {
  if (segment.tag === 0 || segment.length === 0) return [];
  const [stem, plain] = [segmentStem(segment), segmentStem({ base: segment.base, tag: 0 })];
  return ['log', 'index'].map((type) => ({ file: `${stem}.${type}`, alias: `${plain}.${type}` }));
}

/**
 * Finds the aliases (links under Kafka's plain segment names) among a directory's files. A link whose original is gone
 * is excluded, since it may be the last copy.
 */
export function aliasesAmong(
  files: readonly { readonly name: string; readonly isFile: boolean }[],
  segments: readonly Parameters<typeof aliasesOf>[0][],
): Set<string> {
  const names = new Set(files.filter(({ isFile }) => isFile).map(({ name }) => name));
  const present = segments.flatMap(aliasesOf).filter(({ file, alias }) => names.has(file) && names.has(alias));
  return new Set(present.map(({ alias }) => alias));
}

export function txnIndexFileName(base: number): string {
  return `${segmentStem({ base, tag: 0 })}.txnindex`;
}

/** Parses the segment base offset from a `.txnindex` file name; undefined for any other file. */
export function parseTxnIndexFileName(file: string): number | undefined {
  const match = TXN_INDEX_PATTERN.exec(file);
  const base = match === null ? Number.NaN : Number(match[1]);
  return Number.isSafeInteger(base) ? base : undefined;
}

/** Parses a segment's `.log` file name; undefined for any other file. */
export function parseLogFileName(file: string): SegmentName | undefined {
  const match = LOG_FILE_PATTERN.exec(file);
  if (match === null) return undefined;
  const base = Number(match[1]);
  const tag = match[2] === undefined ? 0 : Number(match[2]);
  if (!Number.isSafeInteger(base) || !Number.isSafeInteger(tag) || (match[2] !== undefined && tag === 0))
    return undefined;
  return { base, tag };
}

/** All files of the segment whose .log file this is. */
export function segmentPaths(path: string): string[] {
  return [path, ...derivedPaths(path)];
}

/** The files that can be rebuilt from the .log file. */
export function derivedPaths(path: string): string[] {
  const stem = path.slice(0, -'.log'.length);
  return [`${stem}.index`, `${stem}.timeindex`, `${stem}.seal`];
}

/** The .log file that an index or seal file belongs to; undefined for any other file. */
export function sourceOfDerived(file: string): string | undefined {
  const match = DERIVED_FILE_PATTERN.exec(file);
  return match === null ? undefined : `${match[1]}.log`;
}

export function setAsideName(file: string, generation: number): string {
  return `${file}.${generation}.truncated`;
}

export function isSetAside(file: string): boolean {
  return SET_ASIDE_PATTERN.test(file);
}

export function sameSegment(a: SegmentName, b: SegmentName): boolean {
  return a.base === b.base && a.tag === b.tag;
}
