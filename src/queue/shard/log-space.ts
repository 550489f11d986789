/**
 * Which part of a shard's log is still needed, and what to copy so that the rest can go. The log is trimmed only from its start,
 * so one old message would keep everything after it. Once the dead bytes after the oldest message exceed the live ones, the oldest
 * messages are copied to the end. Each copied byte thus frees at least one, and a backlog alone is never copied.
 */
import { lowestOf, messagesOf } from './message-list.js';
import { lowestOffset, type MessageRef } from './message-ref.js';
import { CHUNK_BYTES } from './shard-commands.js';
import type { ShardState } from './shard-state.js';

/** An estimate of what a command takes besides its body. */
const COMMAND_BYTES = 48;
/** One round of copying. */
const COPY = { pieces: 4096, bytes: 8 * 1024 * 1024 };

export type SpaceSnapshot = readonly [written: number, marks: (readonly [offset: number, written: number])[]];

export class LogSpace {
  readonly #reclaimBytes: number;
  #written: number;
  /** How much had been written at some offsets. They are estimates, and no command depends on them. */
  readonly #marks: SpaceSnapshot[1];

  constructor(reclaimBytes: number, [written, marks]: SpaceSnapshot = [0, [[0, 0]]]) {
    this.#reclaimBytes = reclaimBytes;
    this.#written = written;
    this.#marks = marks;
  }

  get snapshot(): SpaceSnapshot {
    return [this.#written, this.#marks];
  }

  /** @returns true now and then: it is time to look at `toCopy` */
  record(state: ShardState, offset: number, bodyBytes: number): boolean {
    this.#written += COMMAND_BYTES + bodyBytes;
    if (this.#written - this.#marks.at(-1)![1] < this.#reclaimBytes / 8) return false;
    this.#marks.push([offset, this.#written]);
    const needed = firstNeeded(state);
    while (this.#marks.length > 1 && this.#marks[1]![0] <= needed) this.#marks.shift();
    return true;
  }

  /** The offsets of the pieces to copy next, in order; none while that would not pay. */
  toCopy(state: ShardState): number[] {
    let live = 0;
    for (const { size, length } of state.lists()) live += size + length * COMMAND_BYTES;
    for (const { message } of state.holds.values()) live += message.size + COMMAND_BYTES;
    const oldest = firstStored(state);
    const span = this.#written - (this.#marks.find(([offset]) => offset >= oldest)?.[1] ?? this.#written);
    return span - live > Math.max(live, this.#reclaimBytes) ? oldestPieces(state) : [];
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

/** As `firstNeeded`, of the messages that can be relocated. */
function firstStored(state: ShardState): number {
  let first = Infinity;
  for (const { blocks } of state.lists()) for (const block of blocks) first = Math.min(first, lowestOf(block));
  for (const { message } of state.holds.values()) first = Math.min(first, lowestOffset(message));
  return first;
}

function oldestPieces(state: ShardState): number[] {
  const sizes = new Map<number, number>();
  const add = ({ offset, chunks, size }: MessageRef): void => {
    for (const chunk of chunks) sizes.set(chunk, CHUNK_BYTES);
    sizes.set(offset, size - chunks.length * CHUNK_BYTES);
  };
  const blocks = [...state.lists()].flatMap((list) => list.blocks.map((block) => ({ block, lowest: lowestOf(block) })));
  let end = Infinity;
  for (const { block, lowest } of blocks.sort((a, b) => a.lowest - b.lowest)) {
    if (sizes.size >= COPY.pieces && lowest > blocks[0]!.lowest) {
      end = lowest;
      break;
    }
    for (const message of messagesOf(block)) add(message);
  }
  for (const { message } of state.holds.values()) add(message);
  const offsets: number[] = [];
  let bytes = 0;
  for (const offset of Float64Array.from(sizes.keys()).sort()) {
    if (offset >= end || bytes >= COPY.bytes || offsets.length >= COPY.pieces) break;
    offsets.push(offset);
    bytes += sizes.get(offset)!;
  }
  return offsets;
}
