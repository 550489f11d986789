/**
 * Finds the first job of a lane whose group is not blocked, without looking at a blocked backlog again and again. It is a cache that is not
 * replicated, so it always returns what a scan of the whole lane would, however much work that takes.
 *
 * Invariants:
 * - Every message of the lane up to `#scanned` is listed under its group. A listed message may have left the lane.
 * - Every group that has a list and is not blocked is in the heap. A group in the heap may have become blocked.
 */
import { Heap, type HeapItem } from './heap.js';
import { firstNot, type MessageList } from './message-list.js';
import type { MessageRef } from './message-ref.js';

const BYTES = { scan: 400, group: 200, seq: 12 };
/** The scan starts again once it lists this many more messages than twice the lane's, so that those which have left cannot pile up. */
const STALE_SEQS = 1024;

/** The skipped messages of one group. In the heap, `due` is the first one's `seq`. */
interface Skipped extends HeapItem {
  readonly group: number;
  /** Sorted. Those before `start` are gone. */
  seqs: number[];
  start: number;
}

export class GroupScan {
  readonly #lane: MessageList;
  readonly #isBlocked: (group: number) => boolean;
  readonly #skipped = new Map<number, Skipped>();
  #free = new Heap<Skipped>(({ group }) => group);
  #scanned = 0;
  #count = 0;

  constructor(lane: MessageList, isBlocked: (group: number) => boolean) {
    this.#lane = lane;
    this.#isBlocked = isBlocked;
  }

  get memoryBytes(): number {
    return BYTES.scan + this.#skipped.size * BYTES.group + this.#count * BYTES.seq;
  }

  /** Removes the first message whose group is not blocked from the lane. */
  take(): MessageRef | undefined {
    this.#dropIfStale();
    return this.#takeSkipped() ?? this.#takeUnscanned();
  }

  /** Must be called when a group may no longer be blocked. */
  onFreed(group: number): void {
    const skipped = this.#skipped.get(group);
    if (skipped !== undefined) this.#free.set(skipped, skipped.seqs[skipped.start]!);
  }

  /** Must be called when a message has returned to the lane. */
  onReturned({ seq, group }: MessageRef): void {
    this.#dropIfStale();
    if (seq > this.#scanned) return;
    this.#list(group, seq);
    this.onFreed(group);
  }

  #takeSkipped(): MessageRef | undefined {
    for (let skipped = this.#free.first; skipped !== undefined; skipped = this.#free.first) {
      if (this.#isBlocked(skipped.group)) {
        this.#free.set(skipped, Infinity);
        continue;
      }
      const message = this.#lane.remove(0, this.#shift(skipped));
      if (message !== undefined) return message;
    }
    return undefined;
  }

  #takeUnscanned(): MessageRef | undefined {
    const lane = this.#lane;
    if (this.#count === 0 && lane.length > 0 && !this.#isBlocked(lane.first!.group)) return lane.shift();
    for (const { seq, group } of lane.after(this.#scanned)) {
      this.#scanned = seq;
      if (!this.#isBlocked(group)) return lane.remove(0, seq);
      this.#list(group, seq);
    }
    return undefined;
  }

  #list(group: number, seq: number): void {
    const skipped = this.#skipped.get(group);
    this.#count++;
    if (skipped === undefined) {
      this.#skipped.set(group, { group, seqs: [seq], start: 0, due: Infinity, heapIndex: -1 });
      return;
    }
    const { seqs, start } = skipped;
    if (seq >= seqs.at(-1)!) {
      seqs.push(seq);
    } else if (start > 0 && seq <= seqs[start]!) {
      seqs[--skipped.start] = seq;
    } else {
      const at = firstNot(seqs, (each) => each <= seq, start);
      seqs.splice(at, 0, seq);
    }
  }

  /** Removes the first `seq` of a group that is in the heap. */
  #shift(skipped: Skipped): number {
    const seq = skipped.seqs[skipped.start++]!;
    this.#count--;
    this.#free.set(skipped, skipped.seqs[skipped.start] ?? Infinity);
    if (skipped.start === skipped.seqs.length) {
      this.#skipped.delete(skipped.group);
    } else if (2 * skipped.start > skipped.seqs.length) {
      skipped.seqs = skipped.seqs.slice(skipped.start);
      skipped.start = 0;
    }
    return seq;
  }

  #dropIfStale(): void {
    if (this.#count <= 2 * this.#lane.length + STALE_SEQS) return;
    this.#skipped.clear();
    this.#free = new Heap(({ group }) => group);
    this.#scanned = 0;
    this.#count = 0;
  }
}
