/**
 * Decides which part of a shard's log is still needed, and what to copy so that the rest can be trimmed. The log is
 * trimmed only from its start, so one old message would keep everything after it. Once the dead bytes after the oldest
 * message exceed the live ones, the oldest messages are copied to the end. Each copied byte thus frees at least one,
 * and a backlog alone is never copied. The last round is a full one too, so it may take messages that did not have to move, or that
 * have just moved.
 */
import { lowestOf, messagesOf } from './block-memory.js';
import { hasDetail, lowestOffset, type MessageRef, piecesOf } from './message-ref.js';
import { CHUNK_BYTES } from './shard-commands.js';
import type { ShardState } from './shard-state.js';

/** The estimated size of a command without its body. */
const COMMAND_BYTES = 48;
/** The log's size is sampled once per `bytes` written, up to `count` times, which keeps the estimates useful on a small disk. */
const FINE_MARKS = { bytes: 1024 * 1024, count: 1024 };
/** Blocks counted in one turn of the event loop. */
const SLICE_BLOCKS = 128;
/** The limits of one round of copying old messages forward. */
const COPY = { pieces: 4096, bytes: 8 * 1024 * 1024 };
/** The blocks of a copy round count as scattered if less than this share of their pieces lies before every other block in the log. */
const SCATTERED_SHARE = 1 / 8;

/** One round of copying. */
export interface CopyRound {
  /** The offsets of the message pieces, in order. */
  readonly offsets: number[];
  /** The `upTo` argument for the `relocate` command; set if the round copies whole blocks. */
  readonly upTo?: number | undefined;
}

export type SpaceSnapshot = readonly [written: number, marks: (readonly [offset: number, written: number])[]];

export class LogSpace {
  readonly #reclaimBytes: number;
  #written: number;
  /** The value of `#written` when `record` last returned true. */
  #lookedAt: number;
  /** Samples of (offset, total bytes written). They are estimates, and no command depends on them. */
  readonly #marks: SpaceSnapshot[1];

  constructor(reclaimBytes: number, [written, marks]: SpaceSnapshot = [0, [[0, 0]]]) {
    this.#reclaimBytes = reclaimBytes;
    this.#written = written;
    this.#marks = marks;
    this.#lookedAt = marks.at(-1)![1];
  }

  get written(): number {
    return this.#written;
  }

  get snapshot(): SpaceSnapshot {
    return [this.#written, this.#marks];
  }

  /** @returns true periodically, when it is time to call `toCopy` */
  record(state: ShardState, offset: number, bodyBytes: number): boolean {
    this.#written += COMMAND_BYTES + bodyBytes;
    const isDue = this.#written - this.#lookedAt >= this.#reclaimBytes / 8;
    const isFine = this.#marks.length < FINE_MARKS.count && this.#written - this.#marks.at(-1)![1] >= FINE_MARKS.bytes;
    if (isDue || isFine) this.#marks.push([offset, this.#written]);
    if (!isDue) return false;
    this.#lookedAt = this.#written;
    const needed = firstNeeded(state);
    while (this.#marks.length > 1 && this.#marks[1]![0] <= needed) this.#marks.shift();
    return true;
  }

  /** The message pieces to copy forward next; none if copying would free too little. */
  toCopy(state: ShardState): CopyRound {
    const live = liveBytes(state);
    if (this.spanOf(state) - live <= Math.max(live, this.#reclaimBytes)) return { offsets: [] };
    return oldestPieces(state, COPY.bytes, true);
  }

  /** A lower bound of the bytes from the oldest message to the end of the log. */
  spanOf(state: ShardState): number {
    const oldest = firstStored(state);
    return this.#written - (this.#marks.find(([offset]) => offset >= oldest)?.[1] ?? this.#written);
  }
}

/** The bytes of live messages, counting a message once for each queue that has it. */
export function liveBytes(state: ShardState): number {
  let live = 0;
  for (const { size, length } of state.lists()) live += size + length * COMMAND_BYTES;
  for (const { message } of state.holds.values()) live += message.size + COMMAND_BYTES;
  return live;
}

/** Like `liveBytes`, but counts each message once. It must read all references, so it yields the sum in slices. */
export function* distinctBytes(state: ShardState): Iterable<number> {
  const first = firstStored(state);
  const seen = new Uint8Array(Math.max(0, Math.ceil((state.last.offset + 1 - first) / 8)));
  const sum = (bytes: number, { offset, size }: MessageRef): number => {
    const [at, bit] = [Math.floor((offset - first) / 8), 1 << ((offset - first) % 8)];
    if ((seen[at] ?? 0) & bit) return bytes;
    seen[at]! |= bit;
    return bytes + size + COMMAND_BYTES;
  };
  const blocks = [...state.lists()].flatMap((list) => list.blocks);
  yield Array.from(state.holds.values(), ({ message }) => message).reduce(sum, 0);
  for (let at = 0; at < blocks.length; at += SLICE_BLOCKS) {
    yield blocks
      .slice(at, at + SLICE_BLOCKS)
      .flatMap(messagesOf)
      .reduce(sum, 0);
  }
}

/** The lowest offset that the state refers to; Infinity if there is none. */
export function firstNeeded(state: ShardState): number {
  let first = firstStored(state);
  for (const { chunks, staged, copies } of state.sessions.values()) {
    first = Math.min(first, chunks[0] ?? Infinity, copies.values().next().value ?? Infinity);
    if (staged.length > 0) first = Math.min(first, lowestOffset(staged[0]!));
  }
  for (const { publications } of state.transactions.values()) {
    if (publications.length > 0) first = Math.min(first, lowestOffset(publications[0]!));
  }
  return first;
}

/** The name of a queue that has the message with a piece at this offset. The offset should be an old one, or this reads many blocks. */
export function queueNameAt(state: ShardState, offset: number): string | undefined {
  const hasPiece = (message: MessageRef): boolean => piecesOf(message).includes(offset);
  for (const { message, queue } of state.holds.values()) if (hasPiece(message)) return queue.declared.name;
  for (const { declared, delayed, waiting, lanes } of state.queues.values()) {
    const blocks = [delayed, waiting, ...lanes].flatMap((list) => list.blocks);
    if (blocks.some((block) => lowestOf(block) <= offset && messagesOf(block).some(hasPiece))) return declared.name;
  }
  return undefined;
}

/** Like `firstNeeded`, but only for the messages that can be relocated. */
function firstStored(state: ShardState): number {
  let first = Infinity;
  for (const { blocks } of state.lists()) for (const block of blocks) first = Math.min(first, lowestOf(block));
  for (const { message } of state.holds.values()) first = Math.min(first, lowestOffset(message));
  return first;
}

/**
 * Chooses the pieces for one round of copying. Random delays scatter each block's messages over the log, so copying
 * strictly the oldest pieces would rewrite a block for each of them.
 * @param mayTakeBlocks copy scattered blocks whole. That is much less work, but frees space only after most have been copied.
 */
export function oldestPieces(state: ShardState, maxBytes: number, mayTakeBlocks = false): CopyRound {
  const sizes = new Map<number, number>();
  let blockBytes = 0;
  const add = (message: MessageRef): void => {
    const { offset, chunks, size } = message;
    const details = hasDetail(message) ? 1 : 0;
    // The few bytes of a detail are counted with the last piece.
    for (const [i, chunk] of chunks.entries()) sizes.set(chunk, i < details ? 0 : CHUNK_BYTES);
    sizes.set(offset, size - (chunks.length - details) * CHUNK_BYTES);
    blockBytes += size;
  };
  const blocks = [...state.lists()].flatMap((list) => list.blocks.map((block) => ({ block, lowest: lowestOf(block) })));
  let end = Infinity;
  /** The longest prefix of the blocks that fits into one round: its piece count, and the lowest offset of its last block. */
  let whole = { pieces: 0, upTo: 0 };
  for (const { block, lowest } of blocks.sort((a, b) => a.lowest - b.lowest)) {
    if (sizes.size >= COPY.pieces && lowest > blocks[0]!.lowest) {
      end = lowest;
      break;
    }
    for (const message of messagesOf(block)) add(message);
    if (blockBytes <= maxBytes) whole = { pieces: sizes.size, upTo: lowest };
  }
  const pieces = [...sizes.keys()];
  const isScattered = pieces.filter((offset) => offset < end).length < SCATTERED_SHARE * whole.pieces;
  // A held message that is older than all blocks has to move first.
  if (mayTakeBlocks && isScattered && firstStored(state) === blocks[0]!.lowest) {
    return { offsets: pieces.slice(0, whole.pieces).sort((a, b) => a - b), upTo: whole.upTo };
  }
  for (const { message } of state.holds.values()) add(message);
  const offsets: number[] = [];
  let bytes = 0;
  for (const offset of Float64Array.from(sizes.keys()).sort()) {
    if (offset >= end || bytes >= Math.min(maxBytes, COPY.bytes) || offsets.length >= COPY.pieces) break;
    offsets.push(offset);
    bytes += sizes.get(offset)!;
  }
  return { offsets };
}
