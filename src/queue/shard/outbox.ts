/**
 * Dead letters on their way between shards. The source numbers them and keeps each one until its targets have it; a target
 * remembers the numbers that it has applied, until the source says that they have left. So a move happens exactly once, however
 * often leaders change. If routing changes between two attempts, a message may reach the targets of both.
 */
import { MessageList } from './message-list.js';
import type { MessageRef } from './message-ref.js';
import type { Round } from './shard-commands.js';
import { DEAD_LETTER_REASONS } from '../contract/message-format.js';
import type { DeadLetterReason, Queue } from '../contract/types.js';

/** Room for more reasons in `origin`. */
const REASONS = 16;

export class Outbox {
  /** `seq` is the number of an entry. */
  readonly letters = new MessageList();
  last = 0;
  /** From the `seal` until its letters have left. */
  round: Round | undefined;
  /** The queues that have entries, by id, with the number of their last one. They may have been deleted. */
  readonly sources = new Map<number, { readonly queue: Queue; last: number }>();
  /** As a target, by source shard. */
  readonly arrived = new Map<number, { floor: number; readonly numbers: Set<number> }>();

  add(queue: Queue, message: MessageRef, reason: DeadLetterReason): void {
    message.seq = ++this.last;
    message.due = 0;
    message.origin = queue.id * REASONS + DEAD_LETTER_REASONS.indexOf(reason);
    this.letters.add(message);
    this.sources.set(queue.id, { queue, last: this.last });
  }

  originOf({ origin }: MessageRef): { readonly queue: Queue; readonly reason: DeadLetterReason } {
    const { queue } = this.sources.get(Math.floor(origin / REASONS))!;
    return { queue, reason: DEAD_LETTER_REASONS[origin % REASONS]! };
  }

  seal(first: number, proposed: Round): Round | null {
    if (this.letters.first?.seq !== first) return null;
    this.round ??= proposed;
    return this.round.last === proposed.last ? this.round : null;
  }

  removeUpTo(number: number): void {
    if (this.round !== undefined && this.round.last <= number) this.round = undefined;
    while ((this.letters.first?.seq ?? Infinity) <= number) {
      const id = Math.floor(this.letters.shift()!.origin / REASONS);
      if ((this.sources.get(id)?.last ?? Infinity) <= number) this.sources.delete(id);
    }
  }

  /** @returns false if this entry of another outbox was applied here before */
  admit(shard: number, number: number, floor: number): boolean {
    const known = this.arrived.get(shard) ?? { floor, numbers: new Set<number>() };
    this.arrived.set(shard, known);
    if (floor > known.floor) {
      known.floor = floor;
      for (const each of known.numbers) if (each < floor) known.numbers.delete(each);
    }
    if (number < known.floor || known.numbers.has(number)) return false;
    known.numbers.add(number);
    return true;
  }
}
