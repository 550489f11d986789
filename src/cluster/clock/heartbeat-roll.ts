/**
 * One heartbeat for many groups (docs/internals/raft.md, Quiet groups). Two nodes exchange one heartbeat per interval, which
 * covers all groups on the *roll*: those where one leads and the other has confirmed that it is caught up. This class is one end,
 * for the life of a control connection. Changes to the roll arrive in order, and a new connection starts with an empty one.
 *
 *   [number, answered]                             nothing has changed
 *   [number, answered, joined, left, refused, read?, watch?]
 *
 *     number    of this heartbeat, from 1 on
 *     answered  number of the last one that the sender has received
 *     joined    [topic id, partition, term] of groups that the sender leads and adds to the roll
 *     left      [topic id, partition] of groups that it removes
 *     refused   [topic id, partition, term] of groups in which the sender does not follow the receiver
 *     read      [topic id, partition] of groups in which the sender follows, and has a reader that waits for commits
 *     watch     [whether the sender wants an answer, the nodes that it doubts]; default [true, []]. See peer-watch.ts
 *
 * Time is counted in ticks of the node.
 *
 * A busy group also joins a follower's roll once that follower acknowledges an append in the current term. The follower then
 * learns the high watermark from the next append, or up to twice `electionMs` late. It stores those appends without
 * getting ticks. Group heartbeats resume for reads, transfers and membership changes, and for a follower that rejects an append,
 * abstains or owes a reply for half an election timeout. Groups with a state machine always notify followers at once, because
 * those followers act on commits.
 */
import { VarveError } from '../../errors/errors.js';
import type { NodeId } from '../../raft/types.js';
import type { HeartbeatHeader } from '../../rpc/protocol.js';
import type { Partitions } from '../replica/partitions.js';
import type { Replica } from '../replica/replica.js';

/** The limit on group changes in one heartbeat, which keeps the frame's header far below its limit. The rest go with the next heartbeat. */
const MAX_CHANGES = 4096;
/** How often a follower repeats that it has a reader, well before the leader stops expecting one. */
const REPEAT_READ_MS = 60_000;

interface Uncovered {
  readonly left: Replica[];
  readonly refused: Replica[];
  readonly read: Replica[];
}

export class HeartbeatRoll {
  /** Whether this node has yet to ask the peer for a heartbeat, or waits for one. */
  question: 'none' | 'due' | 'asked' = 'none';
  /** Whether the peer waits for a heartbeat. */
  owesAnswer = false;
  readonly #partitions: Pick<Partitions, 'find'>;
  /** For each group that node-level heartbeats cover, the term in which this node leads it (`#led`) or follows the peer (`#followed`). */
  readonly #led = new Map<Replica, number>();
  readonly #followed = new Map<Replica, number>();
  /** Groups added to or removed from `#led` since the peer was last told. */
  readonly #changed = new Set<Replica>();
  #refused: [topicId: string, partition: number, term: number][] = [];
  /** The groups with a reader that the peer has yet to hear of, and when each group was last added. */
  readonly #read: [topicId: string, partition: number][] = [];
  readonly #readNoted = new WeakMap<Replica, { readonly term: number; readonly at: number }>();
  #number = 0;
  #received = 0;
  #answered = 0;
  #heardAt: number;
  #answeredAt: number;
  /** The last time at which the peer was not expected to send anything. */
  #excusedAt = Number.NEGATIVE_INFINITY;

  constructor(partitions: Pick<Partitions, 'find'>, now: number) {
    this.#partitions = partitions;
    this.#heardAt = now;
    this.#answeredAt = now;
  }

  /** The groups that this node leads, and that its heartbeats to the peer cover. */
  get led(): Iterable<Replica> {
    return this.#led.keys();
  }

  /** The groups that the peer leads, and that its heartbeats cover. */
  get followed(): Iterable<Replica> {
    return this.#followed.keys();
  }

  get isEmpty(): boolean {
    return this.#led.size + this.#followed.size === 0;
  }

  /** Whether the next heartbeat has news of groups. */
  get hasChanges(): boolean {
    return this.#changed.size + this.#refused.length + this.#read.length > 0;
  }

  /** Keeps the time up to now from counting as the peer's silence. */
  excuse(now: number): void {
    this.#excusedAt = now;
  }

  /** Calls for a question, and counts the peer's silence from `since` at the latest. */
  doubt(since: number): void {
    if (this.question === 'none') this.question = 'due';
    this.#excusedAt = Math.min(this.#excusedAt, since);
  }

  /** Ticks since the peer's last heartbeat. */
  silentFor(now: number): number {
    return now - Math.max(this.#heardAt, this.#excusedAt);
  }

  /** Ticks since the peer last acknowledged a heartbeat. */
  unansweredFor(now: number): number {
    return now - Math.max(this.#answeredAt, this.#excusedAt);
  }

  /** Lets node-level heartbeats cover a group that this node leads. @returns whether the peer has already been told */
  speakFor(replica: Replica): boolean {
    if (this.#led.get(replica) === replica.term) return !this.#changed.has(replica);
    this.#led.set(replica, replica.term);
    this.#changed.add(replica);
    return false;
  }

  /** Removes a group that this node no longer leads, or that the peer has left. */
  leave(replica: Replica): void {
    if (this.#led.delete(replica)) this.#changed.add(replica);
  }

  /** Whether the peer's heartbeats cover this group in its current term. */
  covers(replica: Replica): boolean {
    return this.#followed.get(replica) === replica.term;
  }

  /** Records that this node no longer follows the peer in this group. The next heartbeat tells the peer. */
  refuse(replica: Replica): void {
    const term = this.#followed.get(replica);
    if (term === undefined) return;
    this.#followed.delete(replica);
    this.#refused.push([replica.log.topicId, replica.log.partition, term]);
  }

  /** Records that a reader waits for this follower's commits. The next heartbeat tells the peer, unless one did recently. */
  noteRead(replica: Replica, now: number): void {
    const noted = this.#readNoted.get(replica);
    if (noted?.term === replica.term && now - noted.at < REPEAT_READ_MS) return;
    this.#readNoted.set(replica, { term: replica.term, at: now });
    this.#read.push([replica.log.topicId, replica.log.partition]);
  }

  /** Builds the next heartbeat. */
  next(isQuestion = true, doubted: readonly NodeId[] = []): HeartbeatHeader {
    this.#number++;
    this.owesAnswer = false;
    if (isQuestion) this.question = 'asked';
    const isPlain = isQuestion && doubted.length === 0;
    if (isPlain && !this.hasChanges) return [this.#number, this.#received];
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
    const header: HeartbeatHeader = [this.#number, this.#received, joined, left, this.#refused.splice(0, MAX_CHANGES)];
    if (this.#read.length > 0 || !isPlain) header.push(this.#read.splice(0, MAX_CHANGES));
    if (!isPlain) header.push([isQuestion, doubted]);
    return header;
  }

  /**
   * Handles the peer's heartbeat at tick `now`.
   * @param follows whether this node follows the peer in this group and term
   * @returns the groups no longer covered: those that the peer removed, and those that it refused; also those that it has readers of
   */
  take(header: HeartbeatHeader, now: number, follows: (replica: Replica, term: number) => boolean): Uncovered {
    const [number, answered, joined = [], left = [], refused = [], read = [], [isQuestion] = [true]] = header;
    if (number !== this.#received + 1 || answered < this.#answered || answered > this.#number) {
      throw new VarveError(
        'PROTOCOL_ERROR',
        `heartbeat ${number} acknowledges ${answered}, after heartbeat ${this.#received} acknowledged ${this.#answered}; ${this.#number} were sent`,
      );
    }
    this.#received = number;
    this.#heardAt = now;
    this.question = 'none';
    this.owesAnswer ||= isQuestion;
    if (answered > this.#answered) this.#answeredAt = now;
    this.#answered = answered;
    const uncovered: Uncovered = {
      left: [],
      refused: [],
      read: read.flatMap((group) => this.#partitions.find(group[0], group[1]) ?? []),
    };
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
      // Ignore a refusal that is for an earlier term.
      if (replica === undefined || this.#led.get(replica) !== term) continue;
      this.#led.delete(replica);
      uncovered.refused.push(replica);
    }
    return uncovered;
  }
}
