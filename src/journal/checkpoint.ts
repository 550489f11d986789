/**
 * The checkpoint: a checksummed file that holds the state of every log in the data directory (one *row* per log), so that the earlier
 * journal is no longer needed. It is a sequence of frames:
 *
 *   0          8          12         16        20
 *   | VARVECKP | version  | length   | CRC32C  | body: JSON, UTF-8
 *   |          | u32      | u32      | u32     |
 *
 *   Integers are little-endian. `length` counts the body, the CRC32C covers it.
 *
 * The first frame is a snapshot of all rows. In version 2, deltas follow it, each with the patches of the logs that changed.
 *
 * What can go wrong: a bad last delta is a torn write, and is ignored. Any other fault is CORRUPT_CHECKPOINT.
 */
import { crc32c } from '../disk/addon.js';
import { VarveError } from '../errors/errors.js';
import { isLogState, type LogState, logKey } from './log-state.js';
import { applyPatch, type RowPatch } from './row-patch.js';

export const CHECKPOINT_FILE = 'checkpoint';
export const PREVIOUS_CHECKPOINT_FILE = 'checkpoint.previous';

/** Format versions. Older releases reject `Open`, instead of reading its snapshot and ignoring its deltas. */
export const Format = { Closed: 1, Open: 2 } as const;
export type Format = (typeof Format)[keyof typeof Format];

const MAGIC = 'VARVECKP';
/** The bytes that begin a frame of format `Open`. No body contains them, since JSON has no zero bytes. */
const OPEN_FRAME = Buffer.concat([Buffer.from(MAGIC), Buffer.of(Format.Open, 0, 0, 0)]);
const HEADER_BYTES = 20;
/** The JSON text that closes the array of rows and the body. */
const END = ']}';
const COMMA = 0x2c;
const PIECE_BYTES = 256 * 1024;

export interface Checkpoint {
  /** The checkpoint's sequence number, which rises over the life of the data directory. */
  readonly sequence: number;
  /** The data directory's id, as 32 hex digits. */
  readonly directoryId: string;
  /** Boot id of the machine when this was written; '' if unknown. */
  readonly bootId: string;
  /** The number of the first journal file that recovery must replay. The checkpoint covers all records in earlier files. */
  readonly journalFile: number;
  /** The journal's LSN when the store was opened. The journal continues from it if `journalFile` does not exist yet. */
  readonly journalLsn: number;
  readonly journalChecksum: number;
  /**
   * True if `journalFile` was on disk when the checkpoint was written, so a missing file means data loss. If absent,
   * the file may not have been created yet, as in the first checkpoint after opening.
   */
  readonly journalStarted?: boolean;
  /** The sequence number of the checkpoint written at opening (see tail-witness.ts). Absent in release 0.1.0. */
  readonly opening?: number;
  /** The size to which the journal files of this opening were preallocated. Absent in earlier releases. */
  readonly journalFileBytes?: number;
  readonly logs: readonly LogState[];
}

export type CheckpointHead = Omit<Checkpoint, 'logs'>;

export interface DeltaHead extends CheckpointHead {
  /** The sequence number of the preceding frame. */
  readonly follows: number;
  /** The `logKey` of each deleted log. */
  readonly deleted: readonly string[];
}

const encodedRows = new WeakMap<LogState, Buffer>();

/** Encodes a log's checkpoint row. A `LogState` is immutable, so each is encoded only once. */
export function encodeLogState(state: LogState): Buffer {
  let row = encodedRows.get(state);
  if (row === undefined) {
    row = Buffer.from(JSON.stringify(state), 'utf8');
    encodedRows.set(state, row);
  }
  return row;
}

export function encodeCheckpoint({ logs, ...head }: Checkpoint, format: Format = Format.Closed): Buffer {
  const assembly = assembleCheckpoint(head, logs.map(encodeLogState), format);
  for (;;) {
    const { done, value } = assembly.next();
    if (done) return value;
  }
}

/** Builds a checkpoint frame from encoded rows or patches, yielding several times per millisecond. */
export function* assembleCheckpoint(
  { sequence, ...head }: CheckpointHead | DeltaHead,
  rows: readonly Buffer[],
  format: Format,
): Generator<void, Buffer> {
  const start = Buffer.from(JSON.stringify({ sequence, ...head, logs: [] }).slice(0, -END.length), 'utf8');
  const commas = Math.max(0, rows.length - 1);
  const length = rows.reduce((sum, row) => sum + row.length, start.length + commas + END.length);
  const bytes = Buffer.allocUnsafe(HEADER_BYTES + length);
  bytes.write(MAGIC, 0, 'latin1');
  bytes.writeUInt32LE(format, 8);
  bytes.writeUInt32LE(length, 12);
  let at = HEADER_BYTES + start.copy(bytes, HEADER_BYTES);
  let crc = crc32c(bytes, HEADER_BYTES, at);
  let from = at;
  for (const [i, row] of rows.entries()) {
    if (i > 0) bytes[at++] = COMMA;
    at += row.copy(bytes, at);
    if (at - from < PIECE_BYTES) continue;
    crc = crc32c(bytes, from, at, crc);
    from = at;
    yield;
  }
  bytes.write(END, at, 'latin1');
  bytes.writeUInt32LE(crc32c(bytes, from, bytes.length, crc), 16);
  return bytes;
}

/** @throws VarveError CORRUPT_CHECKPOINT, DIRECTORY_MISMATCH (another format version) */
export function decodeCheckpoint(bytes: Buffer, file: string): Checkpoint {
  const checkpoint = parseBodies(readBodies(bytes, file));
  if (checkpoint === undefined) throw corrupt(file, 'its checksum is valid, but its content is malformed');
  return checkpoint;
}

/** Reads the checkpoint's sequence number without parsing its rows. Undefined if the file is missing or unreadable. */
export function peekSequence(bytes: Buffer | undefined): number | undefined {
  try {
    const match = bytes && /^\{"sequence":(\d+)/.exec(readBodies(bytes, '').at(-1)!.toString('latin1', 0, 32));
    return match ? Number(match[1]) : undefined;
  } catch {
    return undefined;
  }
}

function readBodies(bytes: Buffer, file: string): Buffer[] {
  if (bytes.length < HEADER_BYTES || bytes.toString('latin1', 0, 8) !== MAGIC) {
    throw corrupt(file, bytes.length === 0 ? 'it is empty' : `${bytes.length} bytes that do not begin with ${MAGIC}`);
  }
  const version = bytes.readUInt32LE(8);
  if (version !== Format.Closed && version !== Format.Open) {
    throw new VarveError(
      'DIRECTORY_MISMATCH',
      `${file} has format version ${version}, this build reads up to ${Format.Open}: open the directory with the build that wrote it`,
    );
  }
  const length = bytes.readUInt32LE(12);
  let at = HEADER_BYTES + length;
  if (version === Format.Closed ? at !== bytes.length : at > bytes.length) {
    throw corrupt(file, `the header declares ${length} bytes, but ${bytes.length - HEADER_BYTES} follow`);
  }
  if (crc32c(bytes, HEADER_BYTES, at) !== bytes.readUInt32LE(16)) throw corrupt(file, 'its CRC32C does not match');
  const bodies = [bytes.subarray(HEADER_BYTES, at)];
  for (let body = deltaAt(bytes, at); body !== undefined; body = deltaAt(bytes, at)) {
    bodies.push(body);
    at += HEADER_BYTES + body.length;
  }
  // A delta is written only after the previous one is durable, so a later frame proves that this is not a torn write.
  if (bytes.includes(OPEN_FRAME, at + 1)) throw corrupt(file, `the delta at position ${at} is corrupted`);
  return bodies;
}

function deltaAt(bytes: Buffer, at: number): Buffer | undefined {
  const start = at + HEADER_BYTES;
  if (start > bytes.length || OPEN_FRAME.compare(bytes, at, at + OPEN_FRAME.length) !== 0) return undefined;
  const end = start + bytes.readUInt32LE(at + 12);
  // Reject an empty body, since the zeros of a torn header would pass as one with a valid CRC.
  const isValid = end > start && end <= bytes.length && crc32c(bytes, start, end) === bytes.readUInt32LE(at + 16);
  return isValid ? bytes.subarray(start, end) : undefined;
}

/** Applies deltas to a snapshot. May throw any error for malformed content. */
function applyDeltas(snapshot: Checkpoint, deltas: readonly Buffer[]): Partial<Checkpoint> | undefined {
  const rows = new Map<string, object>(snapshot.logs.map((row) => [logKey(row.topicId, row.partition), row]));
  let last: CheckpointHead = snapshot;
  for (const delta of deltas) {
    const { follows, deleted, logs, ...head } = JSON.parse(delta.toString()) as DeltaHead & { logs: RowPatch[] };
    if (follows !== last.sequence) return undefined;
    for (const key of deleted) rows.delete(key);
    for (const patch of logs) {
      if (!rows.has(patch.key)) rows.set(patch.key, {});
      applyPatch(rows.get(patch.key) as Record<string, unknown>, patch);
    }
    last = head;
  }
  return { ...last, logs: [...rows.values()] as LogState[] };
}

/** A valid checksum does not prove that a store wrote the file, so its shape is checked too. */
function parseBodies([snapshot, ...deltas]: readonly Buffer[]): Checkpoint | undefined {
  try {
    const body = applyDeltas(JSON.parse(snapshot!.toString()) as Checkpoint, deltas);
    const { sequence, directoryId, bootId, journalFile, journalLsn, journalChecksum, journalStarted, logs } =
      body ?? {};
    const numbers = [sequence, journalFile, journalLsn, journalChecksum];
    if (!numbers.every((number) => Number.isSafeInteger(number) && number! >= 0)) return undefined;
    if (journalStarted !== undefined && typeof journalStarted !== 'boolean') return undefined;
    if (typeof directoryId !== 'string' || typeof bootId !== 'string') return undefined;
    return Array.isArray(logs) && logs.every(isLogState) ? (body as Checkpoint) : undefined;
  } catch {
    return undefined;
  }
}

function corrupt(file: string, what: string): VarveError {
  return new VarveError(
    'CORRUPT_CHECKPOINT',
    `${file}: ${what}; restore the directory from a backup, or replace this replica`,
  );
}
