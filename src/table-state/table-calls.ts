/**
 * What a table's handle sends to the leader, as msgpack. A `calls` request with a write is stored in the log as it arrived, and the
 * index points into those bytes. So this is also the stored format: extend it only under a new machine version.
 */
import { isInteger } from '../errors/arguments.js';
import { type ErrorCode, VarveError } from '../errors/errors.js';
import type { SessionKey } from '../machine/machine-record.js';
import { unpack } from '../machine/values.js';
import { isPlainMsgpack } from '../input/plain-msgpack.js';
import { MAX_NUMBER_BYTES, MAX_STREAM_ID } from './stream-keys.js';

/** The machine version from which batches can be staged, and `clear` is atomic. */
export const BULK_VERSION = 2;
/** The machine version that has the calls `append` and `trim`. */
export const STREAMS_VERSION = 3;
/** The machine version from which appends to an ordered set of streams write links. */
export const ORDER_VERSION = 4;
/** The machine version that has the command `forget`. */
export const PURGE_VERSION = 4;

export const MAX_KEY_BYTES = 64 * 1024;
/** The limit on the name of a stream, and on that of a set of streams. */
export const MAX_NAME_BYTES = 1024;
/** The size limit of one encoded call. */
export const MAX_CALL_BYTES = 4 * 1024 * 1024;
/** The limits of a staged batch. Its bytes are those of its keys and values. */
export const MAX_BATCH = { bytes: 256 * 1024 * 1024, operations: 2 * 1024 * 1024 };
export const MAX_PIECE_BYTES = 1024 * 1024;
/** The most keys that one read returns. */
export const PAGE_KEYS = 4096;
/** The limit on the operations and conditions of one call, which is applied in one turn of the event loop. */
export const MAX_OPERATIONS = 65_536;
/** The limit on the calls of one request, and on the pins or watches that it names. */
export const MAX_CALLS = 2048;
/** A hundred years, so that an expiry time fits into six bytes. */
export const MAX_TTL_MS = 100 * 365 * 86_400_000;
/**
 * Values up to this size are still written while the disk is low, since a program that deletes a backlog may need small writes to do so.
 */
export const SMALL_VALUE_BYTES = 256;
/** The leader ends a session that has sent nothing for this long. */
export const SESSION_IDLE_MS = 60_000;

/** A put, or without a value a deletion. */
export type Operation = readonly [key: Buffer, value?: Buffer, ttlMs?: number];
/** Holds if the key was last written at this revision; 0 stands for an absent key. */
export type Condition = readonly [key: Buffer, revision: number];
/** At most `limit` keys of [from, to). */
export type Range = readonly [from: Buffer, to: Buffer | null, isReverse: boolean, limit: number];

export type Read =
  | readonly ['get', readonly Buffer[], withValues: boolean]
  | readonly ['scan', Range, withValues: boolean];
/** The calls of a large batch, numbered from 0. A `piece` extends the value of the last put, which was staged empty. */
export type StagingCall =
  | readonly ['stage', number: number, readonly Operation[]]
  | readonly ['piece', number: number, Buffer]
  | readonly ['commit', number: number, readonly Condition[]];
export type Append = readonly [
  stream: Buffer,
  values: readonly Buffer[],
  expectedLast?: number | undefined,
  expectedId?: number,
];
/**
 * A `write` that also appends to streams (stream-keys.ts). Those that it creates get `newId`. Its result has an item for each `Append`, with
 * the stream's last number in place of the revision, its id in place of the expiry, and the position of the last new record. With
 * `isOrdered`, a set that has no order (order-keys.ts) gets one, whose id is `newId` too.
 */
export type AppendCall = readonly [
  'append',
  readonly Operation[],
  readonly Condition[],
  setPrefix: Buffer,
  newId: number,
  readonly Append[],
  isOrdered?: true,
];
/** A `clear` of a stream's records before a number, which leaves a mark in place of the last one. */
export type TrimCall = readonly ['trim', setPrefix: Buffer, stream: Buffer, before: number, markValue: Buffer];
export type Call =
  | Read
  | AppendCall
  | TrimCall
  | StagingCall
  | readonly ['write', readonly Operation[], readonly Condition[]]
  | readonly ['clear', Range];

export type SessionTag = readonly [...SessionKey, sequence: number];

/**
 * A request with calls. `pins` has a pin id for each call, or 0. Under that id, the leader keeps the revision that a `scan` or a partial
 * `get` has read, for further pages. A request without a read needs no `pins`.
 */
export type CallsRequest = readonly ['calls', SessionTag | null, readonly Call[], pins?: readonly number[]];

/** A watch's position. It has seen all revisions up to `after`, and `steps` steps of the next one, if that is applied in several steps. */
export type Cursor = readonly [after: number, steps: number];
/** See watch-groups.ts. The first poll of a group has the token 0. */
export type PollRequest = readonly [
  'poll',
  group: number,
  token: number,
  added: readonly (readonly [watch: number, prefix: Buffer, Cursor])[],
  cancelled: readonly number[],
  mayWait: boolean,
];
/**
 * The changes for a group of watches. The result's `number` and `steps` form their next `Cursor`. Each item of `receivers` lists some
 * watches, and the indexes of the result's items that they get.
 */
export type Delivery<Value = Sent> = readonly [
  result: Result<Value> | Refusal,
  steps: number,
  receivers: [watches: number[], items: number[]][],
];
/** The watches that are still waiting have no changes up to the revision `quietTo`. */
export type PollReply<Value = Sent> = readonly [token: number, quietTo: number, Delivery<Value>[]] | Refusal | 'lost';

/** How far a purge has come. */
export interface PurgeProgress {
  /**
   * - `preparing`: it checks the disks, and lets watches and large batches get past the deletions.
   * - `copying`: it writes the live values again.
   * - `trimming`: it takes a snapshot and deletes the old log. A running backup delays that.
   * - `erasing`: each node replaces its journal files.
   */
  readonly step: 'preparing' | 'copying' | 'trimming' | 'erasing' | 'done';
  /** The share of the old log whose live values have been copied, from 0 to 1. */
  readonly copied: number;
  /** The ids of the nodes that the purge is waiting for, since they are down or behind. */
  readonly waitingFor: readonly number[];
}

/** Each request may be repeated. Only a local handle may ask for values `asText`. */
export type Request =
  | readonly ['open', nonce: number]
  | readonly ['end', ...SessionKey]
  | CallsRequest
  | PollRequest
  | readonly ['interrupt', group: number]
  | readonly ['read', pin: number, revision: number, Read, asText?: true]
  | readonly ['unpin', pins: readonly number[]]
  | readonly ['fetch', Piece]
  /** See table-leader/purger.ts. The first request of a purge has the ticket 0, and later ones that of the last reply. */
  | readonly ['purge', ticket: number];

export interface Replies {
  /** The session's id. */
  open: number;
  end: null;
  calls: (Result<Sent> | Refusal)[] | 'ended';
  poll: PollReply;
  interrupt: null;
  read: Result<Sent> | Refusal | 'lost';
  unpin: null;
  fetch: Buffer | Refusal | 'lost';
  purge: readonly [ticket: number, PurgeProgress] | Refusal;
}

/** Where a value is: the offset of its command, and its bytes within that command's body. */
export type Place = readonly [offset: number, position: number, length: number, crc?: number];
/**
 * One piece of a large value, which a handle fetches from whichever node leads. The CRC reveals if the offset holds other bytes by then,
 * as after a restore.
 */
export type Piece = Required<Place>;
export interface LargeValue {
  readonly pieces: readonly Piece[];
}
export type Location = Place | LargeValue;
/** A value in a reply. */
export type Sent = Buffer | LargeValue;
/** A key that was read. `revision` is 0 if it is absent, and `expiresAt` if it does not expire. The last two fields are its row's point. */
export type Item<Value = Buffer> = [
  key: Buffer | null,
  value: Value | null,
  revision: number,
  expiresAt: number,
  position?: number,
  orderId?: number,
];

/**
 * The result of a call. `number` is the table's revision; for a write whose conditions failed, 0; for `clear`, its first page's keys.
 * A request may be answered in part, and no call runs after a partial `get`: the handle sends the rest again.
 */
export type Result<Value = Buffer> = readonly [number: number, isPartial: boolean, items: Item<Value>[]];
/** Takes the place of a result when one call fails alone. */
export type Refusal = { readonly code: ErrorCode; readonly message: string };

export function isLarge(value: Location | Sent): value is LargeValue {
  return (value as Partial<LargeValue>).pieces !== undefined;
}

// These accessors are faster than destructuring, which matters because they run for every key.
export const offsetOf = (place: Place): number => place[0];
export const positionOf = (place: Place): number => place[1];
export const lengthOf = (place: Place): number => place[2];

/** Orders places as they occur in the log. */
export function comparePlaces(a: Place, b: Place): number {
  return offsetOf(a) - offsetOf(b) || positionOf(a) - positionOf(b);
}

export function itemOf<Value>(
  key: Buffer | null,
  value: Value | null,
  revision: number,
  expiresAt: number,
  point: OrderPoint | undefined,
): Item<Value> {
  return point === undefined
    ? [key, value, revision, expiresAt]
    : [key, value, revision, expiresAt, point.position, point.orderId];
}

/** The items of a result; none for a refusal. */
export function itemsOf<Value>(result: Result<Value> | Refusal): Item<Value>[] {
  if ('code' in result) return [];
  const [, , items] = result;
  return items;
}

export function placesOf(value: Location | null): readonly Place[] {
  if (value === null) return [];
  return isLarge(value) ? value.pieces : [value];
}

export function isWrite([kind]: Call): boolean {
  return kind !== 'get' && kind !== 'scan';
}

export function isStaging([kind]: Call): boolean {
  return kind === 'stage' || kind === 'piece' || kind === 'commit';
}

/** The length of the largest value that a call writes; −1 if it writes none. A mark does not count, since it replaces a record. */
export function largestValue([kind, first, second, , , appends]: Call): number {
  if (kind === 'piece') return Infinity;
  const operations = kind === 'write' || kind === 'append' ? first : kind === 'stage' ? second : [];
  let largest = operations.reduce((most, [, value]) => Math.max(most, value?.length ?? -1), -1);
  for (const [, values] of appends ?? []) for (const value of values) largest = Math.max(largest, value.length);
  return largest;
}

/** Whether an append can be applied in one turn. The keys of its records count, although the call does not hold them. */
export function fitsOneCall([, operations, conditions, prefix, , appends]: AppendCall): boolean {
  let count = operations.length + conditions.length;
  let keyBytes = 0;
  for (const [stream, values] of appends) {
    const keys = Math.max(1, values.length);
    count += keys;
    keyBytes += keys * (prefix.length + stream.length + MAX_NUMBER_BYTES);
  }
  return count <= MAX_OPERATIONS && keyBytes <= MAX_CALL_BYTES;
}

type Test = (value: unknown) => boolean;

function tuple(...tests: Test[]): Test {
  return (value) => Array.isArray(value) && value.length <= tests.length && tests.every((test, i) => test(value[i]));
}

function listOf(test: Test, max: number): Test {
  return (value) => Array.isArray(value) && value.length <= max && value.every(test);
}

function tagged(kinds: Record<string, Test[]>): Test {
  const tests = new Map(Object.entries(kinds).map(([kind, fields]) => [kind, tuple(() => true, ...fields)]));
  return (value) => Array.isArray(value) && tests.get(value[0])?.(value) === true;
}

function or(empty: null | undefined, test: Test): Test {
  return (value) => value === empty || test(value);
}

const isBytes: Test = Buffer.isBuffer;
const isKey: Test = (value) => Buffer.isBuffer(value) && value.length <= MAX_KEY_BYTES;
const isCount: Test = (value) => isInteger(value, 0);
const isFlag: Test = (value) => typeof value === 'boolean';
const isTtl: Test = (value) => isInteger(value, 1, MAX_TTL_MS);
const isRange = tuple(isBytes, or(null, isBytes), isFlag, isCount);
const isLength: Test = (value) => isInteger(value, 0, MAX_CALL_BYTES);
const isIds = listOf(isCount, MAX_CALLS);
const isOperations = listOf(tuple(isKey, or(undefined, isBytes), or(undefined, isTtl)), MAX_OPERATIONS);
const isConditions = listOf(tuple(isKey, isCount), MAX_OPERATIONS);
const READS = { get: [listOf(isKey, MAX_OPERATIONS), isFlag], scan: [isRange, isFlag] };
const isName: Test = (value) => Buffer.isBuffer(value) && value.length <= 2 * MAX_NAME_BYTES;
const isAppend = tuple(isName, listOf(isBytes, MAX_OPERATIONS), or(undefined, isCount), or(undefined, isCount));
const isStreamId: Test = (value) => isInteger(value, 1, MAX_STREAM_ID);
const isCall = tagged({
  ...READS,
  append: [
    isOperations,
    isConditions,
    isName,
    isStreamId,
    listOf(isAppend, MAX_OPERATIONS),
    or(undefined, (value) => value === true),
  ],
  trim: [isName, isName, isCount, (value) => Buffer.isBuffer(value) && value.length === 1],
  write: [isOperations, isConditions],
  clear: [isRange],
  stage: [isCount, isOperations],
  piece: [isCount, (value) => Buffer.isBuffer(value) && value.length <= MAX_PIECE_BYTES],
  commit: [isCount, isConditions],
});
const isRequest = tagged({
  open: [isCount],
  end: [isCount, isCount],
  calls: [or(null, tuple(isCount, isCount, isCount)), listOf(isCall, MAX_CALLS), or(undefined, isIds)],
  // It is recognized only to be refused: see `isFromOldHandle`.
  watch: [isKey, isCount],
  poll: [isCount, isCount, listOf(tuple(isCount, isKey, tuple(isCount, isCount)), MAX_CALLS), isIds, isFlag],
  interrupt: [isCount],
  read: [isCount, isCount, tagged(READS)],
  unpin: [isIds],
  fetch: [tuple(isCount, isLength, isLength, isCount)],
  purge: [isCount],
});

/**
 * Checks that a request has a session exactly if it writes, that a call of a staged batch is the request's only call, and that each append
 * fits into one call, since appends cannot be staged.
 */
function isConsistent([, session, calls]: CallsRequest): boolean {
  if (calls.some((call) => call[0] === 'append' && !fitsOneCall(call))) return false;
  return calls.some(isWrite) === (session !== null) && (calls.length === 1 || !calls.some(isStaging));
}

/** A handle of 0.4.0 reads without pins, and watches with a request of its own. It would misread a large value. */
function isFromOldHandle(request: Request | readonly ['watch']): boolean {
  if (request[0] !== 'calls') return request[0] === 'watch';
  const [, , calls, pins] = request;
  return pins === undefined && !calls.every(isWrite);
}

/**
 * Decodes and checks a request, since a command that cannot be applied would stop every replica.
 * @throws VarveError INVALID_ARGUMENT, UNSUPPORTED_VERSION
 */
export function readRequest(bytes: Buffer): Request {
  const request = decodeRequest(bytes);
  if (isFromOldHandle(request))
    throw new VarveError('UNSUPPORTED_VERSION', 'this client is too old to read a table: upgrade its Varve package');
  return request;
}

function decodeRequest(bytes: Buffer): Request {
  let cause: unknown;
  try {
    const request = bytes.length <= MAX_CALL_BYTES + 64 && isPlainMsgpack(bytes) && (unpack(bytes) as Request);
    if (request && isRequest(request) && (request[0] !== 'calls' || isConsistent(request))) return request;
  } catch (error) {
    cause = error;
  }
  throw new VarveError('INVALID_ARGUMENT', 'malformed table request', { cause });
}

/** A position, and the order that it refers to. */
export interface OrderPoint {
  readonly position: number;
  readonly orderId: number;
}
