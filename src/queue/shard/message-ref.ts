/**
 * What a shard's state knows of a message, and the packed form of a run of them. That form is stored in snapshots.
 *
 *   run       reference*
 *   reference mask | a difference for each set bit, lowest first | an offset for each chunk
 *
 * All are varints (7 bits a byte, lowest first); differences are zigzag-coded. Bit i says that field i of `toRow` differs from
 * the reference before, or from 0 in the first one. `seq` is expected to grow by 1. A typical reference takes 2 to 4 bytes.
 */
import { logTime } from '../../conventions/log-time.js';

/**
 * A reference to a stored message. It is a class because V8 allocates an object literal in the old generation for good once a backlog has
 * made its objects long-lived, which makes every later minor collection several times slower.
 */
export class MessageRef {
  /** The message's sequence number, which orders it in the queue. */
  seq = 0;
  /** The end of the message's delay; 0 when it is ready. */
  due = 0;
  /** Offset of the command that carries the last piece of the encoded message. */
  offset = 0;
  /** Offsets of the commands that carry the earlier pieces. */
  chunks = NO_CHUNKS;
  /** Size of the encoded message. */
  size = 0;
  bodySize = 0;
  storedAt = logTime(0);
  /** When the message expires; 0 for never. */
  expiresAt = 0;
  failures = 0;
  /** Deliveries that ended with the outcome 'interrupted'. */
  interruptions = 0;
  priority = 0;
  /** The hash of the message's group; 0 without one. */
  group = 0;
  /** For a message in the outbox, why it left its queue: an index of `DEAD_LETTER_REASONS`, plus `HAS_DETAIL` and `HAS_TIMED_OUT`. */
  reason = 0;
}

export const NO_CHUNKS: readonly number[] = [];
/** Set in `reason` if the first of `chunks` is no piece of the message, but the text that it was rejected with. */
export const HAS_DETAIL = 8;
/** Set in `reason` if the job's last attempt has timed out. */
export const HAS_TIMED_OUT = 16;
export const REASON_FLAGS = HAS_DETAIL | HAS_TIMED_OUT;
const FIELDS = 13;
const SEQ = 6;
const MAX_VARINT_BYTES = 10;

const row = new Float64Array(FIELDS);
const previous = new Float64Array(FIELDS);
let output = Buffer.allocUnsafeSlow(16 * 1024);

/** The offsets of a message's pieces, in order. */
export function piecesOf({ chunks, offset }: Pick<MessageRef, 'chunks' | 'offset'>): number[] {
  return chunks.length === 0 ? [offset] : [...chunks, offset];
}

/** The location of a command's body in the log. */
export interface Piece {
  readonly offset: number;
  readonly size: number;
}

/** Adds the text of a rejection as one more piece, so that it is kept and relocated with the others. */
export function attachDetail(message: MessageRef, { offset, size }: Piece): void {
  message.chunks = [offset, ...message.chunks];
  message.size += size;
  message.reason |= HAS_DETAIL;
}

export function hasDetail({ reason }: MessageRef): boolean {
  return (reason & HAS_DETAIL) !== 0;
}

export function lowestOffset({ chunks, offset }: Pick<MessageRef, 'chunks' | 'offset'>): number {
  return chunks.length === 0 ? offset : Math.min(offset, ...chunks);
}

/** Points a message at the copies of its pieces. */
export function relocate(message: MessageRef, copies: ReadonlyMap<number, number>): void {
  message.offset = copies.get(message.offset) ?? message.offset;
  if (message.chunks.length > 0) message.chunks = message.chunks.map((offset) => copies.get(offset) ?? offset);
}

/** @returns one character per byte: a small string takes less memory than a Buffer, and pins no pool */
export function packRefs(messages: readonly MessageRef[]): string {
  let end = 0;
  previous.fill(0);
  for (const message of messages) {
    const maxEnd = end + MAX_VARINT_BYTES * (1 + FIELDS + message.chunks.length);
    if (maxEnd > output.length) output = Buffer.concat([output], 2 * maxEnd);
    toRow(message);
    previous[SEQ]!++;
    let mask = 0;
    for (let i = 0; i < FIELDS; i++) if (row[i] !== previous[i]) mask |= 1 << i;
    end = write(end, mask);
    for (let i = 0; mask >> i !== 0; i++) {
      const difference = row[i]! - previous[i]!;
      if (difference !== 0) end = write(end, difference > 0 ? 2 * difference : -2 * difference - 1);
      previous[i] = row[i]!;
    }
    for (const offset of message.chunks) end = write(end, offset);
  }
  return output.toString('latin1', 0, end);
}

/** Writes a varint to `output`. `&` is exact for the low bits of any integer, and much faster than `%`. @returns its end */
function write(start: number, value: number): number {
  let at = start;
  let rest = value;
  for (; rest >= 0x80; rest = Math.floor(rest / 0x80)) output[at++] = (rest & 0x7f) | 0x80;
  output[at] = rest;
  return at + 1;
}

export function unpackRefs(packed: string, limit = Infinity): MessageRef[] {
  const messages: MessageRef[] = [];
  let at = 0;
  const read = (): number => {
    let value = 0;
    for (let scale = 1; ; scale *= 0x80) {
      const byte = packed.charCodeAt(at++);
      value += (byte & 0x7f) * scale;
      if (!(byte >= 0x80)) return value;
    }
  };
  row.fill(0);
  while (at < packed.length && messages.length < limit) {
    row[SEQ]!++;
    for (let mask = read(), i = 0; mask !== 0; mask >>= 1, i++) {
      if ((mask & 1) === 0) continue;
      const zigzag = read();
      row[i]! += (zigzag & 1) === 0 ? zigzag / 2 : -(zigzag + 1) / 2;
    }
    messages.push(fromRow(row[11] === 0 ? NO_CHUNKS : Array.from({ length: row[11]! }, read)));
  }
  return messages;
}

/** The fields that change most often come first, so that the mask is usually one byte. */
function toRow(message: MessageRef): void {
  row[0] = message.offset;
  row[1] = message.size;
  row[2] = message.bodySize;
  row[3] = message.storedAt;
  row[4] = message.expiresAt;
  row[5] = message.due;
  row[SEQ] = message.seq;
  row[7] = message.failures;
  row[8] = message.priority;
  row[9] = message.group;
  row[10] = message.reason;
  row[11] = message.chunks.length;
  row[12] = message.interruptions;
}

function fromRow(chunks: readonly number[]): MessageRef {
  const message = new MessageRef();
  message.offset = field(0);
  message.size = field(1);
  message.bodySize = field(2);
  message.storedAt = logTime(field(3));
  message.expiresAt = field(4);
  message.due = field(5);
  message.seq = field(SEQ);
  message.failures = field(7);
  message.priority = field(8);
  message.group = field(9);
  message.reason = field(10);
  message.interruptions = field(12);
  message.chunks = chunks;
  return message;
}

/** Reads a field, in V8's small-integer form if it fits. Otherwise V8 would box that field in every reference. */
function field(index: number): number {
  const value = row[index]!;
  return (value | 0) === value ? value | 0 : value;
}
