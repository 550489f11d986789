/**
 * Simulated time. Events run in time order, and in scheduling order at equal times. The trace is a hash of all events, so equal
 * traces mean equal runs.
 */

export const EventKind = { Timer: 1, Turn: 2, Network: 3, Disk: 4, Control: 5 } as const;
export type EventKind = (typeof EventKind)[keyof typeof EventKind];

/** A simulated process. Its events are dropped when it is dead, and deferred while it is paused. */
export interface EventOwner {
  readonly number: number;
  readonly isDead: boolean;
  readonly isPaused: boolean;
  defer(event: SimEvent): void;
}

export interface SimEvent {
  at: number;
  sequence: number;
  readonly kind: EventKind;
  readonly owner: EventOwner | undefined;
  readonly task: () => void;
  isCancelled: boolean;
}

/** The hash of a run's events, computed in two lanes of 32 bits. */
export class TraceHash {
  #a = 0x811c9dc5;
  #b = 0x9e3779b9;

  mix(value: number): void {
    this.#a = Math.imul(this.#a ^ value, 0x01000193);
    this.#b = Math.imul(this.#b ^ value, 0x85ebca6b) ^ (this.#b >>> 15);
  }

  toString(): string {
    return [this.#a, this.#b].map((lane) => (lane >>> 0).toString(16).padStart(8, '0')).join('');
  }
}

export class EventLoop {
  readonly trace = new TraceHash();
  /** Events run so far. */
  count = 0;
  /** The owner of the running event. */
  current: EventOwner | undefined;
  #now = 0;
  #sequence = 0;
  readonly #heap: SimEvent[] = [];

  /** Milliseconds since the simulation began. */
  get now(): number {
    return this.#now;
  }

  /** `task` happens `delayMs` from now; never inside this call. */
  schedule(delayMs: number, kind: EventKind, owner: EventOwner | undefined, task: () => void): SimEvent {
    if (!(delayMs >= 0)) throw new Error(`an event is to happen in ${delayMs} ms`);
    const event = { at: this.#now + delayMs, sequence: 0, kind, owner, task, isCancelled: false };
    this.push(event);
    return event;
  }

  /** Enqueues an event after all others with the same time. */
  push(event: SimEvent): void {
    event.sequence = ++this.#sequence;
    event.at = Math.max(event.at, this.#now);
    const heap = this.#heap;
    let at = heap.length;
    heap.push(event);
    while (at > 0) {
      const parent = (at - 1) >> 1;
      if (!isBefore(event, heap[parent]!)) break;
      heap[at] = heap[parent]!;
      at = parent;
    }
    heap[at] = event;
  }

  /** Runs the next event. @returns false when there is none */
  step(): boolean {
    for (;;) {
      const event = this.#pop();
      if (event === undefined) return false;
      const { owner } = event;
      if (event.isCancelled || owner?.isDead) continue;
      this.#now = event.at;
      if (owner?.isPaused) {
        owner.defer(event);
        continue;
      }
      this.count++;
      this.trace.mix(Math.round(event.at * 1000));
      this.trace.mix((owner === undefined ? 0 : owner.number * 8) + event.kind);
      this.current = owner;
      event.task();
      return true;
    }
  }

  #pop(): SimEvent | undefined {
    const heap = this.#heap;
    const first = heap[0];
    const last = heap.pop();
    if (first === undefined || last === undefined || heap.length === 0) return first;
    let at = 0;
    for (;;) {
      let child = 2 * at + 1;
      if (child >= heap.length) break;
      if (child + 1 < heap.length && isBefore(heap[child + 1]!, heap[child]!)) child++;
      if (!isBefore(heap[child]!, last)) break;
      heap[at] = heap[child]!;
      at = child;
    }
    heap[at] = last;
    return first;
  }
}

function isBefore(a: SimEvent, b: SimEvent): boolean {
  return a.at < b.at || (a.at === b.at && a.sequence < b.sequence);
}
