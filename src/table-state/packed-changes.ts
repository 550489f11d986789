/**
 * Encodes the changes of one step of a table's history, for memory and for packed snapshots. The history keeps a hundred thousand changes
 * for minutes, and if they were objects, the garbage collector would move each of them twice. All numbers are varints:
 *
 *   | key length | key | revision | form | location |
 *
 * The form says how the value's location in the log is written. A deletion has no location. An ordinary value has
 * | offset | position | length |. A large value has the number of its pieces, and then | offset | position | length | CRC | for each.
 */
import { MAX_VARINT_BYTES, VarintReader, writeVarint } from '../record/varint.js';
import { writeText } from './page-entries.js';
import { isLarge, type Location, type Piece } from './table-calls.js';

const FORM = { deletion: 0, place: 1, large: 2 };
/** The most varints that encode a change without its pieces, and that encode one piece of a large value. */
const FIELDS = { change: 6, piece: 4 };
const SCRATCH = Buffer.allocUnsafeSlow(64 * 1024);

export interface Change {
  readonly key: string;
  readonly revision: number;
  /** Null for a deletion. */
  readonly value: Location | null;
}

export function packChanges(changes: readonly Change[]): Buffer {
  let most = 0;
  for (const { key, value } of changes) {
    const pieces = value !== null && isLarge(value) ? value.pieces.length : 0;
    most += key.length + MAX_VARINT_BYTES * (FIELDS.change + FIELDS.piece * pieces);
  }
  const bytes = most > SCRATCH.length ? Buffer.allocUnsafeSlow(most) : SCRATCH;
  let at = 0;
  for (const { key, revision, value } of changes) {
    at = writeText(bytes, writeVarint(bytes, at, key.length), key);
    at = writeLocation(bytes, writeVarint(bytes, at, revision), value);
  }
  // The buffer is not taken from Node's shared pool, since a long-lived slice would keep the pool's whole block alive.
  const packed = Buffer.allocUnsafeSlow(at);
  bytes.copy(packed, 0, 0, at);
  return packed;
}

export function unpackChanges(bytes: Buffer): Change[] {
  const changes: Change[] = [];
  for (const reader = new VarintReader(bytes, 0, bytes.length); reader.pos < bytes.length; ) {
    const keyLength = reader.next();
    const key = bytes.toString('latin1', reader.pos, reader.pos + keyLength);
    reader.pos += keyLength;
    changes.push({ key, revision: reader.next(), value: readLocation(reader) });
  }
  return changes;
}

function writeLocation(bytes: Buffer, at: number, value: Location | null): number {
  if (value === null) return writeVarint(bytes, at, FORM.deletion);
  if (!isLarge(value)) return writeNumbers(bytes, writeVarint(bytes, at, FORM.place), value, 3);
  let end = writeVarint(bytes, writeVarint(bytes, at, FORM.large), value.pieces.length);
  for (const piece of value.pieces) end = writeNumbers(bytes, end, piece, FIELDS.piece);
  return end;
}

function writeNumbers(bytes: Buffer, at: number, numbers: ArrayLike<number | undefined>, count: number): number {
  let end = at;
  for (let i = 0; i < count; i++) end = writeVarint(bytes, end, numbers[i]!);
  return end;
}

function readLocation(reader: VarintReader): Location | null {
  const form = reader.next();
  if (form === FORM.deletion) return null;
  if (form === FORM.place) return [reader.next(), reader.next(), reader.next()];
  const readPiece = (): Piece => [reader.next(), reader.next(), reader.next(), reader.next()];
  return { pieces: Array.from({ length: reader.next() }, readPiece) };
}
