/**
 * The records of a machine's log. The timestamp is the leader's clock. The key is the body of a command, or null.
 *
 *   value   0      1
 *           +------+------------------------------------------------------------------------------+
 *           | kind |                                                                              |
 *           +------+------------------------------------------------------------------------------+
 *   1       command    the command, msgpack
 *   2       time       nothing: it only says that time has passed
 *   3       version    u32: the version of the machine's rules from here on
 *   4       snapshot   i64 as of | i64 log start | u32 index | u8 1 = the last part | bytes of the snapshot
 *   5       request    i64 session (−1: none) | i64 nonce | i64 sequence | i64 answered | u32 commands | u8 1 = may be cut
 *   6       open       msgpack [nonce, node, incarnation]: begins a session, whose id is this record's offset
 *   7       end        msgpack [id, nonce]: ends a session
 *   8       check      nothing: every replica takes a digest here (digest.ts). It changes no state, so older code may skip it
 *   9       overrule   nothing: followers restore the snapshot that is being written, since some differ. Older code may skip it
 *   10      loss       never stored: readers put it in place of the gap after an accepted loss (record/loss-gap.ts)
 *   11      change     msgpack [identity, command, time]: a command that caller-table.ts admits
 *
 * Integers are big-endian. A snapshot is its parts in order, with other records between them. Put together they are the msgpack
 * array [time, version, state, sessions]; or, from `snapshotParts`, the byte 0xc1 and then msgpack values, each after its length
 * (u32): [time, version, null, sessions] and the machine's parts. "As of" is the first offset that is not in it, "log start" what
 * the machine needs of the log besides. A part with index 0 begins anew: whoever wrote parts before it will not finish. Once a change was
 * applied, the table of callers follows the sessions in either array.
 *
 * A request is the first record of a batch that a `MachineHandle` sent; the rest of that batch are its commands. Kinds 5 to 7
 * occur only in topics that have a `machine` setting.
 *
 * Once the answers to a request that may be cut are too large, its remaining commands are skipped, and the caller sends them again. A
 * caller that cannot do so omits the last byte. Logs from below feature level 8 have it unset.
 *
 * Other kinds are skipped, so a new kind that changes the state must wait for a raised version.
 */
import type { ChangeId } from '../concurrency/change-origin.js';
import { invariant } from '../errors/errors.js';
import { BATCH_HEADER_BYTES, batchSizeAt, recordCountAt, writeInt64 } from '../record/record-batch.js';
import { pack, unpackCopy } from './values.js';

export const MachineRecord = {
  Command: 1,
  Time: 2,
  Version: 3,
  Snapshot: 4,
  Request: 5,
  Open: 6,
  End: 7,
  Check: 8,
  Overrule: 9,
  Loss: 10,
  Change: 11,
} as const;

/** The first byte of a snapshot from `snapshotParts`. No msgpack value begins with it, so older code fails instead of misreading it. */
export const PARTED_SNAPSHOT = 0xc1;

/** The size of the header of a snapshot part. */
export const PART_HEADER_BYTES = 1 + 8 + 8 + 4 + 1;

const MAY_CUT_AT = 1 + 4 * 8 + 4;
/** The placeholder for the first record of a request, which the leader fills in. */
export const BLANK_REQUEST: Buffer = Buffer.alloc(MAY_CUT_AT + 1).fill(MachineRecord.Request, 0, 1);
/** The position of the request record's value in the batch: the six fields of the record before it take one byte each. */
const REQUEST_AT = BATCH_HEADER_BYTES + 6;

/** Identifies a request batch: its session, and its sequence in that session. */
export type RequestTag = readonly [session: number, nonce: number, sequence: number, answered: number];
export const NO_SESSION: RequestTag = [-1, 0, 0, 0];

/** A session's owner. The random nonce distinguishes the sessions of one process. */
export type SessionOwner = readonly [nonce: number, node: number, incarnation: string];

/** Identifies a session. The nonce is needed because after an unclean recovery the id alone may be another session's. */
export type SessionKey = readonly [id: number, nonce: number];

/**
 * `submittedAt` is the cluster's time when a node built the record. The entry's timestamp cannot tell a change's age: once a clock has been
 * far ahead, the log's time stays ahead (leader-clock.ts), and every change would look old.
 */
export type ChangeRecord = readonly [id: ChangeId, command: unknown, submittedAt: number];

export interface SnapshotPart {
  readonly asOf: number;
  readonly logStart: number;
  readonly index: number;
  readonly isLast: boolean;
  readonly bytes: Buffer;
}

/** Encodes a record value: the kind byte, then the content as msgpack. */
export function encodeRecord(kind: number, content: unknown): Buffer {
  return Buffer.concat([Buffer.of(kind), pack(content)]);
}

/** Decodes a machine record, and keeps no view of the bytes. */
export function decodeRecord(bytes: Buffer, start = 0, end = bytes.length): unknown {
  return unpackCopy(bytes, start + 1, end);
}

export function isCommand(kind: number | undefined): boolean {
  return kind === MachineRecord.Command || kind === MachineRecord.Change;
}

/** Decodes the command of a command record or a change record. */
export function decodeCommand(bytes: Buffer, start: number, end: number): unknown {
  const content = decodeRecord(bytes, start, end);
  return bytes[start] === MachineRecord.Change ? (content as ChangeRecord)[1] : content;
}

/** Fills in the first record of a batch that begins with `BLANK_REQUEST`. The batch needs a new CRC afterwards. */
export function stampRequest(batch: Buffer, tag: RequestTag): void {
  invariant(isRequest(batch), 'a request begins with its request record');
  for (const [i, field] of tag.entries()) writeInt64(batch, REQUEST_AT + 1 + 8 * i, field);
  batch.writeUInt32BE(recordCountAt(batch, 0) - 1, REQUEST_AT + 33);
  // The value's length precedes it, as a zigzag varint.
  if (batch[REQUEST_AT - 1] === 2 * BLANK_REQUEST.length) batch[REQUEST_AT + MAY_CUT_AT] = 1;
}

/** Whether the bytes are one whole batch with a request record and at least one command. */
export function isRequest(batch: Buffer): boolean {
  if (batch.length <= REQUEST_AT + BLANK_REQUEST.length || batchSizeAt(batch, 0) !== batch.length) return false;
  return batch[REQUEST_AT] === MachineRecord.Request && recordCountAt(batch, 0) > 1;
}

export function decodeRequest(value: Buffer): {
  readonly tag: RequestTag;
  readonly commands: number;
  readonly mayCut: boolean;
} {
  const field = (i: number): number => Number(value.readBigInt64BE(1 + 8 * i));
  return {
    tag: [field(0), field(1), field(2), field(3)],
    commands: value.readUInt32BE(33),
    mayCut: value[MAY_CUT_AT] === 1,
  };
}

export function encodeTime(): Buffer {
  return Buffer.of(MachineRecord.Time);
}

export function encodeVersion(version: number): Buffer {
  const value = Buffer.alloc(5);
  value[0] = MachineRecord.Version;
  value.writeUInt32BE(version, 1);
  return value;
}

export function decodeVersion(value: Buffer): number {
  return value.readUInt32BE(1);
}

/** @returns a view of `target` */
export function encodePart({ asOf, logStart, index, isLast, bytes }: SnapshotPart, target: Buffer): Buffer {
  target[0] = MachineRecord.Snapshot;
  target.writeBigInt64BE(BigInt(asOf), 1);
  target.writeBigInt64BE(BigInt(logStart), 9);
  target.writeUInt32BE(index, 17);
  target[21] = isLast ? 1 : 0;
  target.set(bytes, PART_HEADER_BYTES);
  return target.subarray(0, PART_HEADER_BYTES + bytes.length);
}

/** Decodes a snapshot part. The result's `bytes` is a view of `value`. */
export function decodePart(value: Buffer): SnapshotPart {
  return {
    asOf: Number(value.readBigInt64BE(1)),
    logStart: Number(value.readBigInt64BE(9)),
    index: value.readUInt32BE(17),
    isLast: value[21] === 1,
    bytes: value.subarray(PART_HEADER_BYTES),
  };
}
