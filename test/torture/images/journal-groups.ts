/** Parses the groups of journal files and their records, without any code of the store (native/src/journal/journal_format.h draws them). */
import type { Files } from './corruption-store.js';

export const JOURNAL_BLOCK = 4096;
export const GROUP_HEADER = 48;
export const RECORD_HEADER = 80;
export const FILE_END = 48;
const BATCHES = 1;
const TRUNCATION = 3;
const DURABLE_MARK = 6;

export interface GroupOnDisk {
  readonly from: number;
  /** The end position, including padding. */
  readonly to: number;
  readonly contentEnd: number;
  readonly lsn: bigint;
  /** How far the journal was known to be on disk when the group was written. */
  readonly durableLsn: bigint;
}

export interface JournalFileOnDisk {
  readonly path: string;
  readonly number: number;
  /** Whether the file's header matches its name. If not, the file is a spare. */
  readonly isUsed: boolean;
  readonly groups: readonly GroupOnDisk[];
}

/** Returns the groups written since a journal file was last recycled. Checksums are not verified. */
export function groupsOf(bytes: Buffer): GroupOnDisk[] {
  if (bytes.length < JOURNAL_BLOCK || bytes.toString('latin1', 0, 4) !== 'VWAL') return [];
  const fileNumber = bytes.readBigUInt64LE(8);
  const startLsn = bytes.readBigUInt64LE(16);
  const groups: GroupOnDisk[] = [];
  for (let at = JOURNAL_BLOCK; at + JOURNAL_BLOCK <= bytes.length; ) {
    const isGroup = bytes.toString('latin1', at, at + 4) === 'VGRP' && bytes.readBigUInt64LE(at + 16) === fileNumber;
    const lsn = bytes.readBigUInt64LE(at + 8);
    if (!isGroup || lsn !== startLsn + BigInt(at - JOURNAL_BLOCK)) break;
    const contentEnd = at + bytes.readUInt32LE(at + 32);
    const to = Math.ceil(contentEnd / JOURNAL_BLOCK) * JOURNAL_BLOCK;
    groups.push({ from: at, to, contentEnd, lsn, durableLsn: bytes.readBigUInt64LE(at + 24) });
    at = to;
  }
  return groups;
}

/** Returns the journal files, ordered by number. */
export function journalFiles(files: Files): JournalFileOnDisk[] {
  return [...files]
    .filter(([path]) => /^journal\/\d{20}\.wal$/.test(path))
    .map(([path, bytes]) => {
      const number = Number(path.slice('journal/'.length, -'.wal'.length));
      const isUsed =
        bytes.length >= JOURNAL_BLOCK &&
        bytes.toString('latin1', 0, 4) === 'VWAL' &&
        bytes.readBigUInt64LE(8) === BigInt(number);
      return { path, number, isUsed, groups: isUsed ? groupsOf(bytes) : [] };
    })
    .sort((a, b) => a.number - b.number);
}

interface CheckpointOnDisk {
  readonly journalFile: number;
  readonly logs: readonly { readonly topic: string; readonly topicId: string; readonly end: number }[];
}

export function checkpointOf(files: Files): CheckpointOnDisk {
  const bytes = files.get('checkpoint')!;
  const logs = new Map<string, CheckpointOnDisk['logs'][number]>();
  let journalFile = 0;
  for (let at = 0, end = 0; at < bytes.length; at = end) {
    end = at + 20 + bytes.readUInt32LE(at + 12);
    const frame = JSON.parse(bytes.toString('utf8', at + 20, end));
    journalFile = frame.journalFile;
    for (const key of frame.deleted ?? []) logs.delete(key);
    for (const log of frame.logs) {
      if (at === 0) logs.set(`${log.topicId}-${log.partition}`, log);
      else logs.set(log.key, { ...logs.get(log.key), ...log.set });
    }
  }
  return { journalFile, logs: [...logs.values()] };
}

/** Returns the log end of the topic's partition 0, according to the checkpoint and the journal. */
export function journalledEnds(files: Files, topic: string): number {
  const { journalFile, logs } = checkpointOf(files);
  const row = logs.find((each) => each.topic === topic);
  let end = row?.end ?? 0;
  for (const { path, number, groups } of journalFiles(files)) {
    if (number < journalFile) continue;
    const bytes = files.get(path)!;
    for (const { from, contentEnd } of groups) {
      for (let at = from + GROUP_HEADER; at < contentEnd; at += bytes.readUInt32LE(at + 4)) {
        const type = bytes.readUInt16LE(at + 8);
        if (bytes.toString('hex', at + 16, at + 32) !== row?.topicId) continue;
        if (type === BATCHES || type === DURABLE_MARK) end = Math.max(end, Number(bytes.readBigInt64LE(at + 48)) + 1);
        if (type === TRUNCATION) end = Math.min(end, Number(bytes.readBigUInt64LE(at + RECORD_HEADER)));
      }
    }
  }
  return end;
}

/**
 * True if the remaining journal cannot reveal the loss: the first lost group lies after the last position that any group, end
 * block or checkpoint records as durable, and its file still reaches beyond it.
 */
export function isLostAtTheEnd(before: Files, now: Files): boolean {
  const { journalFile } = checkpointOf(before);
  const used = journalFiles(before).filter(({ isUsed, number }) => isUsed && number >= journalFile);
  let known = 0n;
  let lost: bigint | undefined;
  for (const { path, number, groups } of used) {
    const [old, bytes] = [before.get(path)!, now.get(path) ?? Buffer.alloc(0)];
    const isLeft = (from: number, to: number): boolean => old.subarray(from, to).equals(bytes.subarray(from, to));
    for (const { from, to, lsn, durableLsn } of groups) {
      if (isLeft(from, to)) known = durableLsn > known ? durableLsn : known;
      else if (lost === undefined && bytes.length < to) return false;
      else lost ??= lsn;
    }
    const end = groups.at(-1)?.to ?? JOURNAL_BLOCK;
    const isNamed = old.toString('latin1', end, end + 4) === 'VEND' && old.readBigUInt64LE(end + 16) === BigInt(number);
    if (isNamed && isLeft(end, end + FILE_END)) {
      const durableLsn = old.readBigUInt64LE(end + 32);
      known = durableLsn > known ? durableLsn : known;
    }
    const [first] = groups;
    const isHeaderLeft = isLeft(0, JOURNAL_BLOCK) || (first !== undefined && isLeft(first.from, first.to));
    if (number === journalFile && !isHeaderLeft) return false;
  }
  return lost !== undefined && lost >= known;
}
