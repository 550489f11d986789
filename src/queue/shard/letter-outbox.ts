/**
 * Holds dead letters in transit between shards. The source numbers them and keeps each until its targets have it; a
 * target remembers the numbers that it has applied, until the source reports that they have left the outbox. So each
 * moves exactly once, however often leaders change. If routing changes between two attempts, a message may reach the
 * targets of both.
 *
 * The dead letters of one queue leave in order. Those of different queues do not wait for each other.
 */
import { BlockMemory } from './block-memory.js';
import { MessageList } from './message-list.js';
import { type MessageRef, REASON_FLAGS } from './message-ref.js';
import { type LetterTag, type Round, shardOf } from './shard-commands.js';
import { DEAD_LETTER_REASONS } from '../contract/message-format.js';
import type { DeadLetterReason, Queue } from '../contract/types.js';

/** A queue that has dead letters in the outbox. It may have been deleted. */
export interface Source {
  queue: Queue;
  /** The queue's dead letters. Each one's `seq` is its number in the outbox. */
  readonly letters: MessageList;
  /** The batch of dead letters being appended to partitions. Set from the `seal` command until they have left the outbox. */
  round: Round | undefined;
}

/** The dead letters that this shard has received from one source queue. */
export interface Arrivals {
  /** Dead letters below this number have left the source's outbox. */
  floor: number;
  highest: number;
  readonly numbers: Set<number>;
}

export class LetterOutbox {
  /** The number of the latest dead letter, over all queues. */
  last = 0;
  /** The queues with dead letters, by queue id. The one that has waited longest for its turn comes first. */
  readonly sources = new Map<number, Source>();
  /** Dead letters received by this shard, by source queue id. */
  readonly arrived = new Map<number, Arrivals>();
  /** For each source shard, the number below which all its dead letters have left its outbox. */
  readonly floors = new Map<number, number>();
  readonly #memory: BlockMemory;

  constructor(memory = new BlockMemory()) {
    this.#memory = memory;
  }

  get length(): number {
    let length = 0;
    for (const { letters } of this.sources.values()) length += letters.length;
    return length;
  }

  /** All dead letters numbered below this have left the outbox. */
  get floor(): number {
    let floor = this.last + 1;
    for (const { letters } of this.sources.values()) floor = Math.min(floor, letters.first!.seq);
    return floor;
  }

  add(queue: Queue, message: MessageRef, reason: DeadLetterReason): void {
    message.seq = ++this.last;
    message.due = 0;
    message.reason = DEAD_LETTER_REASONS.indexOf(reason) | (message.reason & REASON_FLAGS);
    this.sourceOf(queue).letters.add(message);
  }

  /** The outbox entry of a queue, which is created if it is missing. */
  sourceOf(queue: Queue): Source {
    let source = this.sources.get(queue.id);
    if (source === undefined) {
      source = { queue, letters: new MessageList({ memory: this.#memory }), round: undefined };
      this.sources.set(queue.id, source);
    }
    return source;
  }

  seal(queue: number, first: number, proposed: Round): Round | null {
    const source = this.sources.get(queue);
    if (source === undefined || source.letters.first!.seq !== first) return null;
    source.round ??= proposed;
    return source.round.last === proposed.last ? source.round : null;
  }

  removeUpTo(queue: number, number: number, onRemoved?: (letter: MessageRef) => unknown): void {
    const source = this.sources.get(queue);
    if (source === undefined) return;
    if (source.round !== undefined && source.round.last <= number) source.round = undefined;
    while ((source.letters.first?.seq ?? Infinity) <= number) {
      const letter = source.letters.shift()!;
      onRemoved?.(letter);
    }
    this.sources.delete(queue);
    if (source.letters.length > 0) this.sources.set(queue, source);
  }

  /** Whether this shard has already applied the dead letter. */
  has([queue, number]: LetterTag): boolean {
    const known = this.arrived.get(queue);
    return number < Math.max(this.floors.get(shardOf(queue)) ?? 0, known?.floor ?? 0) || !!known?.numbers.has(number);
  }

  /** Records an arriving dead letter. @returns false if this shard has already applied it */
  admit([queue, number, queueFloor, shardFloor]: LetterTag): boolean {
    if (number < this.#raiseFloor(shardOf(queue), shardFloor)) return false;
    const known = this.arrived.get(queue) ?? { floor: queueFloor, highest: 0, numbers: new Set<number>() };
    this.arrived.set(queue, known);
    if (queueFloor > known.floor) {
      known.floor = queueFloor;
      for (const each of known.numbers) if (each < queueFloor) known.numbers.delete(each);
    }
    if (number < known.floor || known.numbers.has(number)) return false;
    known.numbers.add(number);
    known.highest = Math.max(known.highest, number);
    return true;
  }

  /** Forgets source queues whose dead letters have all left their outbox. @returns the source shard's new `floor` */
  #raiseFloor(shard: number, floor: number): number {
    const known = this.floors.get(shard) ?? 0;
    if (floor <= known) return known;
    this.floors.set(shard, floor);
    for (const [queue, { highest }] of this.arrived) {
      if (shardOf(queue) === shard && highest < floor) this.arrived.delete(queue);
    }
    return floor;
  }
}

export function reasonOf({ reason }: MessageRef): DeadLetterReason {
  return DEAD_LETTER_REASONS[reason & ~REASON_FLAGS]!;
}
