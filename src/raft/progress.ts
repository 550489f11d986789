/**
 * What a leader knows of one follower, and how much it may send it.
 *
 *   probe      the point where the logs agree is unknown: one empty append at a time, at `next`
 *   replicate  that point is known: appends are pipelined, and `next` runs ahead of the acknowledgements
 *   reset      the follower needs records that retention has deleted here: it is told to continue at our log start
 *
 *        match ≤ … in flight … ≤ next ≤ log end
 *
 * A rejection or a lost connection returns to probe. Any acknowledgement leads to replicate, where a mistake only costs
 * another rejection. `match` is the offset that counts for a commit (written or durable). It never decreases within one
 * term and one truncation generation of the follower, which truncates only above what it has verified.
 */
import { invariant } from './invariant.js';
import type { AppendReply, InflightBudget, Member, PeerStatus } from './types.js';

/** How many past incarnations of a follower are remembered, to ignore their late messages. */
const RETIRED_MAX = 8;

export interface InflightLimits {
  readonly maxInflightMessages: number;
  readonly maxInflightBytes: number;
  readonly budgetOf?: (follower: Member) => InflightBudget;
}

/** A message up to this size bypasses the in-flight budget that all groups share, if its group has nothing in flight. */
const SMALL_BYTES = 64 * 1024;

/** The appends sent and not yet acknowledged, oldest first. */
export class Inflight {
  readonly #limits: InflightLimits;
  readonly #budget: InflightBudget | undefined;
  #messages = 0;
  #bytes = 0;
  /** The oldest in-flight message is kept in plain fields, since most groups have only one at a time. */
  #oldestEnd = 0;
  #oldestBytes = 0;
  readonly #later: { readonly end: number; readonly bytes: number }[] = [];

  constructor(limits: InflightLimits, budget?: InflightBudget) {
    this.#limits = limits;
    this.#budget = budget;
  }

  get messages(): number {
    return this.#messages;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Whether a message may be sent. A single one is always allowed, so that a batch above the limit does not block for ever. */
  hasRoomFor(bytes: number): boolean {
    if (this.#messages === 0) return bytes <= SMALL_BYTES || this.#isGranted(bytes);
    const { maxInflightMessages, maxInflightBytes } = this.#limits;
    return this.#messages < maxInflightMessages && this.#bytes + bytes <= maxInflightBytes && this.#isGranted(bytes);
  }

  #isGranted(bytes: number): boolean {
    return this.#budget === undefined || this.#budget.hasRoomFor(bytes);
  }

  add(end: number, bytes: number): void {
    if (this.#messages++ > 0) {
      this.#later.push({ end, bytes });
    } else {
      this.#oldestEnd = end;
      this.#oldestBytes = bytes;
    }
    this.#bytes += bytes;
    this.#budget?.add(1, bytes);
  }

  /** Acknowledgements are cumulative: everything up to `end` has arrived. */
  freeTo(end: number): void {
    const messages = this.#messages;
    const bytes = this.#bytes;
    while (this.#messages > 0 && this.#oldestEnd <= end) {
      this.#bytes -= this.#oldestBytes;
      if (--this.#messages > 0) ({ end: this.#oldestEnd, bytes: this.#oldestBytes } = this.#later.shift()!);
    }
    if (this.#messages < messages) this.#budget?.add(this.#messages - messages, this.#bytes - bytes);
  }

  clear(): void {
    this.freeTo(Number.POSITIVE_INFINITY);
  }
}

export class Progress {
  readonly member: Member;
  readonly inflight: Inflight;
  readonly #countBy: 'durable' | 'written';
  state: PeerStatus['state'] = 'probe';
  next: number;
  /** The id of the follower's process (new at each start) that the fields below describe; '' while unknown. */
  incarnation = '';
  /** The follower's past incarnations. */
  #retired: string[] = [];
  written = 0;
  durable = 0;
  /**
   * Whether the follower may have lost data, and so does not count for commits. A reply sent before the loss may still
   * arrive later (docs/internals/spec.md, forgot-now).
   */
  abstaining = false;
  /** The highest offset that has counted towards commits for this follower in this term, across its restarts. */
  countedMax = 0;
  /** The follower's truncation generation; −1 while unknown. */
  generation = -1;
  /** A probe or reset is in flight. */
  probeSent = false;
  /** The last read-index round that the follower answered. */
  readRound = 0;
  /** The follower was heard since the last quorum check. */
  active = false;
  /** The follower acknowledged an append since its last heartbeat reply, so no check for lost messages is needed. */
  acknowledged = false;
  /**
   * Whether node-level heartbeats replace this group's heartbeats to the follower while no reply is due. Updated every
   * heartbeat interval.
   */
  isSpokenFor = false;
  /** Heartbeat intervals for which an acknowledgement has been outstanding. */
  owedBeats = 0;
  /** The value of `next` at the last heartbeat, to tell whether anything was sent since. */
  nextAtBeat = 0;
  sentHighWatermark = 0;
  /** The high watermark that the follower last reported. */
  knownHighWatermark = 0;
  /** Set after a rejection: send one append at a time until one is stored, or a follower with a full disk would be flooded. */
  cautious = false;

  constructor(member: Member, next: number, countBy: 'durable' | 'written', limits: InflightLimits) {
    this.member = member;
    this.next = next;
    this.inflight = new Inflight(limits, limits.budgetOf?.(member));
    this.#countBy = countBy;
  }

  /** The follower's offset that counts for a commit: `durable` or `written`, depending on the flush mode. */
  get match(): number {
    return this.#countBy === 'durable' ? this.durable : this.written;
  }

  get counted(): number {
    return this.abstaining ? 0 : this.match;
  }

  get countedDurable(): number {
    return this.abstaining ? 0 : this.durable;
  }

  /** Whether the follower has the log up to `end`, knows that it is committed, and does not abstain. */
  isLevelAt(end: number): boolean {
    const isTold = this.knownHighWatermark === end && this.sentHighWatermark === end;
    return this.state === 'replicate' && this.next === end && this.match === end && isTold && !this.abstaining;
  }

  becomeProbe(next: number): void {
    this.state = 'probe';
    // Node-level heartbeats covered the follower until now, so count it as active in the next quorum check.
    this.active ||= this.isSpokenFor;
    this.isSpokenFor = false;
    this.next = next;
    this.probeSent = false;
    this.inflight.clear();
  }

  /** Enters the 'replicate' state. @param next a batch boundary up to which the follower's log is known to match */
  becomeReplicate(next: number): void {
    this.state = 'replicate';
    this.next = next;
    this.inflight.clear();
  }

  /**
   * Notes a message's incarnation. A restarted follower has only what its disk kept, so its earlier progress is discarded.
   * @returns false for a past incarnation
   */
  heardFrom(incarnation: string): boolean {
    if (incarnation === this.incarnation) return true;
    if (this.#retired.includes(incarnation)) return false;
    if (this.incarnation !== '') {
      this.#retired = [...this.#retired.slice(1 - RETIRED_MAX), this.incarnation];
      this.forget();
    }
    this.incarnation = incarnation;
    return true;
  }

  /** Discards the follower's reported progress. */
  forget(): void {
    this.written = 0;
    this.durable = 0;
    this.generation = -1;
    this.sentHighWatermark = 0;
    this.knownHighWatermark = 0;
    this.becomeProbe(this.next);
  }

  becomeReset(next: number): void {
    this.becomeProbe(next);
    this.state = 'reset';
  }

  sent(end: number, bytes: number): void {
    invariant(this.state === 'replicate', () => `data sent to node ${this.member.id} in state ${this.state}`);
    invariant(end > this.next, () => `append to node ${this.member.id} ends at ${end}, not after ${this.next}`);
    this.next = end;
    this.inflight.add(end, bytes);
  }

  /** Updates the follower's offsets from a reply of this term. Returns false if the reply predates a known truncation. */
  update(reply: AppendReply): boolean {
    if (reply.generation < this.generation) return false;
    const { match } = this;
    if (reply.generation > this.generation) {
      this.generation = reply.generation;
      this.written = reply.written;
      this.durable = reply.durable;
    } else {
      // Replies can be reordered, but within one truncation generation the offsets only rise.
      this.written = Math.max(this.written, reply.written);
      this.durable = Math.max(this.durable, reply.durable);
    }
    this.abstaining = reply.abstaining;
    this.countedMax = Math.max(this.countedMax, this.counted);
    if (this.match > match) this.cautious = false;
    this.inflight.freeTo(this.match);
    return true;
  }

  status(voter: boolean): PeerStatus {
    return {
      id: this.member.id,
      directory: this.member.directory,
      voter,
      state: this.state,
      next: this.next,
      written: this.written,
      durable: this.durable,
      inflightMessages: this.inflight.messages,
      inflightBytes: this.inflight.bytes,
      forgetful: this.abstaining,
    };
  }
}
