/**
 * The network of the Raft simulation. It loses, duplicates, delays and reorders messages, splits into two sides, and sometimes
 * cuts one node off in one direction. Cuts are checked when a message arrives.
 */
import type { Message } from '../../src/raft/types.js';
import type { Prng } from '../../harness/prng.js';
import type { StoredBatch } from './memory-store.js';
import type { Weather } from './weather.js';

export interface Envelope {
  readonly message: Message;
  readonly batches: readonly StoredBatch[];
  readonly fromIncarnation: number;
  readonly toIncarnation: number;
}

interface Sent extends Envelope {
  /** The earliest step in which the message arrives. */
  readonly due: number;
}

export class SimulatedNetwork {
  readonly #prng: Prng;
  readonly #nodes: readonly number[];
  #sent: Sent[] = [];
  /** Node → side of the partition. */
  readonly #sides = new Map<number, number>();
  #oneWay: { readonly node: number; readonly isDeaf: boolean } | undefined;

  constructor(prng: Prng, nodes: readonly number[]) {
    this.#prng = prng;
    this.#nodes = nodes;
  }

  /**
   * @param leader isolated in half of the network partitions
   * @returns what happened in this step, if anything
   */
  change({ partition, heal }: Weather, leader: number | undefined): string | undefined {
    const prng = this.#prng;
    if (prng.chance(partition / 3)) {
      this.#oneWay = { node: prng.pick(this.#nodes), isDeaf: prng.chance(0.5) };
      return `${this.#oneWay.node} ${this.#oneWay.isDeaf ? 'hears nobody' : 'is heard by nobody'}`;
    }
    if (prng.chance(partition)) {
      const alone = prng.chance(0.5) ? leader : undefined;
      for (const id of this.#nodes) this.#sides.set(id, alone === undefined ? prng.below(2) : Number(id === alone));
      return `partition ${this.#nodes.map((id) => `${id}:${this.#sides.get(id)}`).join(' ')}`;
    }
    if ((this.#sides.size === 0 && this.#oneWay === undefined) || !prng.chance(heal)) return undefined;
    this.heal();
    return 'heal';
  }

  heal(): void {
    this.#sides.clear();
    this.#oneWay = undefined;
  }

  isCut(from: number, to: number): boolean {
    if (this.#sides.get(from) !== this.#sides.get(to)) return true;
    return this.#oneWay !== undefined && this.#oneWay.node === (this.#oneWay.isDeaf ? to : from);
  }

  /** @returns false if the message is lost */
  send(envelope: Envelope, step: number, { loss, duplication, delayMax }: Weather): boolean {
    if (this.#prng.chance(loss)) return false;
    const copies = this.#prng.chance(duplication) ? 2 : 1;
    for (let i = 0; i < copies; i++) {
      this.#sent.push({ ...envelope, due: step + 1 + this.#prng.below(delayMax) });
    }
    return true;
  }

  /** Yields the messages that arrive in this step, in any order. Messages for a paused node stay queued. */
  *arriving(step: number, isStopped: (node: number) => boolean): Generator<Envelope> {
    const isDue = ({ due, message }: Sent): boolean => due <= step && !isStopped(message.to.id);
    const due = this.#sent.filter(isDue);
    if (due.length === 0) return;
    this.#sent = this.#sent.filter((sent) => !isDue(sent));
    while (due.length > 0) yield due.splice(this.#prng.below(due.length), 1)[0]!;
  }
}
