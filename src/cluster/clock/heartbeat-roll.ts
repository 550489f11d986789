/**
 * One heartbeat for many groups (docs/internals/raft.md, Quiet groups). Two nodes tell each other once per heartbeat interval that they are
 * there, on behalf of all groups on the *roll*: one of them leads, the other follows and has confirmed that it has everything. This
 * is one end of it, for as long as the control connection lasts: what one side adds and removes, the other side hears in order,
 * or the connection ends and both begin with an empty roll.
 *
 *   [number, answered]                             nothing has changed
 *   [number, answered, joined, left, refused]
 *
 *     number    of this heartbeat, from 1 on
 *     answered  number of the last one that the sender has received
 *     joined    [topic id, partition, term] of groups that the sender leads: it speaks for them from now on
 *     left      [topic id, partition]: not any more
 *     refused   [topic id, partition, term] of groups that the receiver thought it speaks for: the sender does not follow it
 *
 * Time is counted in ticks of the node.
 */
import { VarveError } from '../../errors.js';
import type { HeartbeatHeader } from '../../rpc/protocol.js';
import type { Partitions } from '../replica/partitions.js';
import type { Replica } from '../replica/replica.js';

/** Keeps the header of one frame far below its limit; what is left goes with the next one. */
const MAX_CHANGES = 4096;

interface Uncovered {
  readonly left: Replica[];
  readonly refused: Replica[];
}

export class HeartbeatRoll {
  readonly #partitions: Pick<Partitions, 'find'>;
  /** By group: the term in which this node leads, or follows the peer. */
  readonly #led = new Map<Replica, number>();
  readonly #followed = new Map<Replica, number>();
  /** Groups of `#led` that are new there or gone, and of which the peer has not heard. */
  readonly #changed = new Set<Replica>();
  #refused: [topicId: string, partition: number, term: number][] = [];
  #number = 0;
  #received = 0;
  #answered = 0;
  #heardAt: number;
  #answeredAt: number;

  constructor(partitions: Pick<Partitions, 'find'>, now: number) {
    this.#partitions = partitions;
    this.#heardAt = now;
    this.#answeredAt = now;
  }

  /** Groups for which this node speaks. */
  get led(): Iterable<Replica> {
    return this.#led.keys();
  }

  /** Groups for which the peer speaks. */
  get followed(): Iterable<Replica> {
    return this.#followed.keys();
  }

  /** Since the peer was heard. */
  silentFor(now: number): number {
    return now - this.#heardAt;
  }

  /** Since the peer was heard to have heard this node. */
  unansweredFor(now: number): number {
    return now - this.#answeredAt;
  }

  /** This node leads the group, and the peer needs no other heartbeat. @returns whether it was told so before */
  speakFor(replica: Replica): boolean {
    if (this.#led.get(replica) === replica.term) return !this.#changed.has(replica);
    this.#led.set(replica, replica.term);
    this.#changed.add(replica);
    return false;
  }

  /** This node does not lead the group any more, or the peer has nothing to do with it. */
  leave(replica: Replica): void {
    if (this.#led.delete(replica)) this.#changed.add(replica);
  }

  /** The peer speaks for this group, and is its leader as far as is known here. */
  covers(replica: Replica): boolean {
    return this.#followed.get(replica) === replica.term;
  }

  /** This node does not follow the peer in this group any more. */
  refuse(replica: Replica): void {
    const term = this.#followed.get(replica);
    if (term === undefined) return;
    this.#followed.delete(replica);
    this.#refused.push([replica.log.topicId, replica.log.partition, term]);
  }

  /** What to tell the peer now. */
  next(): HeartbeatHeader {
    this.#number++;
    if (this.#changed.size === 0 && this.#refused.length === 0) return [this.#number, this.#received];
    const joined: [string, number, number][] = [];
    const left: [string, number][] = [];
    for (const replica of this.#changed) {
      if (joined.length + left.length >= MAX_CHANGES) break;
      this.#changed.delete(replica);
      const { topicId, partition } = replica.log;
      const term = this.#led.get(replica);
      if (term === undefined) left.push([topicId, partition]);
      else joined.push([topicId, partition, term]);
    }
    return [this.#number, this.#received, joined, left, this.#refused.splice(0, MAX_CHANGES)];
  }

  /**
   * The peer's heartbeat, at tick `now`.
   * @param follows whether this node follows the peer in this group and term
   * @returns what is not covered any more: groups that the peer led, and some that this node leads and the peer does not follow in
   */
  take(header: HeartbeatHeader, now: number, follows: (replica: Replica, term: number) => boolean): Uncovered {
    const [number, answered, joined = [], left = [], refused = []] = header;
    if (number !== this.#received + 1 || answered < this.#answered || answered > this.#number) {
      throw new VarveError(
        'PROTOCOL_ERROR',
        `heartbeat ${number} acknowledges ${answered}, after heartbeat ${this.#received} acknowledged ${this.#answered}; ${this.#number} were sent`,
      );
    }
    this.#received = number;
    this.#heardAt = now;
    if (answered > this.#answered) this.#answeredAt = now;
    this.#answered = answered;
    const uncovered: Uncovered = { left: [], refused: [] };
    for (const [topicId, partition] of left) {
      const replica = this.#partitions.find(topicId, partition);
      if (replica !== undefined && this.#followed.delete(replica)) uncovered.left.push(replica);
    }
    for (const [topicId, partition, term] of joined) {
      const replica = this.#partitions.find(topicId, partition);
      if (replica !== undefined && follows(replica, term)) this.#followed.set(replica, term);
      else this.#refused.push([topicId, partition, term]);
    }
    for (const [topicId, partition, term] of refused) {
      const replica = this.#partitions.find(topicId, partition);
      // It may speak of a term that is over here, too.
      if (replica === undefined || this.#led.get(replica) !== term) continue;
      this.#led.delete(replica);
      uncovered.refused.push(replica);
    }
    return uncovered;
  }
}
