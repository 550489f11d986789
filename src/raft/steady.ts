/**
 * The fast path of a group in which nothing happens but appends and their acknowledgements.
 *
 * A node with a thousand groups finds none of them in the CPU cache, so a message costs as much as the objects it touches. The
 * general path consults the configuration, the epochs, pending reads, transfers and abstention for every message. Here all of
 * that was checked once, by `Leadership.steady` or `Follower.steady`, and holds until the core takes any other input.
 *
 * These classes have no protocol state of their own. They change the same objects as the general path, and in the same way, so
 * the core can drop them at any time. Each method takes the high watermark and returns the new one.
 */
import type { Cursors } from './cursors.js';
import type { ElectionTimer } from './election.js';
import type { Following } from './follower.js';
import { invariant } from './invariant.js';
import { sameMember } from './membership.js';
import type { Outbox } from './outbox.js';
import type { Output } from './output.js';
import type { Progress } from './progress.js';
import { majorityCursor } from './quorum.js';
import type { AppendReply, AppendRequest, BatchSpan, LogView, Member, Message, Sender } from './types.js';

export interface SteadyParts {
  readonly self: Sender;
  readonly log: LogView;
  readonly cursors: Cursors;
  readonly outbox: Outbox;
  readonly output: Output;
}

export interface SteadyLeaderOptions {
  readonly maxAppendBytes: number;
  readonly heartbeatTicks: number;
  readonly electionTicks: number;
}

const NO_BATCHES: readonly BatchSpan[] = [];
/**
 * After its followers catch up, a leader skips ticks for this many heartbeat intervals, capped at a fraction of the election
 * timeout.
 */
const IDLE_BEATS = 2;
const IDLE_SHARE = 1 / 4;

/**
 * The leader's fast path. It applies if all members are voters, the leader has committed in its term, and every
 * follower is being sent records of that term.
 */
export class SteadyLeader {
  readonly leads = true;
  readonly #self: Sender;
  readonly #term: number;
  readonly #log: LogView;
  readonly #cursors: Cursors;
  readonly #outbox: Outbox;
  readonly #peers: readonly Progress[];
  readonly #maxAppendBytes: number;
  readonly #idleTicks: number;
  #ticksToSkip = 0;
  /** The lowest match offset of any follower, as of the last acknowledgement. */
  #leastMatch: number;

  constructor({ self, log, cursors, outbox }: SteadyParts, peers: readonly Progress[], options: SteadyLeaderOptions) {
    this.#self = self;
    this.#term = outbox.term;
    this.#log = log;
    this.#cursors = cursors;
    this.#outbox = outbox;
    this.#peers = peers;
    this.#maxAppendBytes = options.maxAppendBytes;
    this.#idleTicks = Math.min(IDLE_BEATS * options.heartbeatTicks, Math.floor(IDLE_SHARE * options.electionTicks));
    this.#leastMatch = leastMatchOf(peers);
  }

  /** Whether every follower has just acknowledged new records, so that the leader's ticks can be skipped. */
  get isBusy(): boolean {
    return this.#ticksToSkip > 0;
  }

  /** The followers, if they have just acknowledged the whole log, which is committed. They lack only the high watermark. */
  untoldFollowers(highWatermark: number, needed: number): readonly Member[] | undefined {
    const isLevel = this.isBusy && this.#leastMatch === highWatermark && highWatermark === this.#log.end;
    if (!isLevel || this.#peers.some((peer) => peer.sentHighWatermark < needed)) return undefined;
    return this.#peers.map(({ member }) => member);
  }

  skipTick(): void {
    this.#ticksToSkip--;
  }

  /**
   * Whether every follower has been sent all committed records. If not, retention may delete records that a follower needs, and only the
   * general path handles that.
   */
  covers(highWatermark: number): boolean {
    for (const peer of this.#peers) if (peer.next < highWatermark) return false;
    return true;
  }

  /** @returns undefined, with nothing changed, if the message needs the general path */
  step(message: Message, highWatermark: number): number | undefined {
    if (message.type !== 'append-reply' || message.term !== this.#term) return undefined;
    const peer = this.#senderOf(message);
    if (peer === undefined || !this.covers(highWatermark)) return undefined;
    peer.update(message);
    peer.active = true;
    peer.acknowledged = true;
    peer.owedBeats = 0;
    const leastMatch = leastMatchOf(this.#peers);
    if (leastMatch > this.#leastMatch) this.#ticksToSkip = this.#idleTicks;
    this.#leastMatch = leastMatch;
    return this.#commit(highWatermark);
  }

  /** Handles the log's progress. @returns the new high watermark; undefined if the general path is needed */
  advance(highWatermark: number): number | undefined {
    return this.covers(highWatermark) ? this.#commit(highWatermark) : undefined;
  }

  /** The sender's progress, if the reply is a plain acknowledgement from a known incarnation. */
  #senderOf({ from, rejectedStart, abstaining, generation, written }: AppendReply): Progress | undefined {
    if (rejectedStart >= 0 || abstaining) return undefined;
    for (const peer of this.#peers) {
      if (!sameMember(peer.member, from)) continue;
      const isKnown = peer.incarnation === from.incarnation && peer.generation === generation;
      return isKnown && written <= peer.next ? peer : undefined;
    }
    return undefined;
  }

  /** Advances the high watermark to what a majority holds. All uncommitted records are of this term, so no epoch check is needed. */
  #commit(highWatermark: number): number {
    const cursors = [this.#cursors.counted];
    for (const { match } of this.#peers) cursors.push(match);
    const committed = Math.max(highWatermark, majorityCursor(cursors));
    invariant(committed <= this.#log.end, () => `a majority reports end ${committed}, beyond the leader's log`);
    this.replicate(committed);
    return committed;
  }

  replicate(highWatermark: number): void {
    const { end } = this.#log;
    for (const peer of this.#peers) {
      while (peer.next < end) {
        const start = peer.next;
        const span = this.#log.span(start, this.#maxAppendBytes);
        if (span === undefined || !peer.inflight.hasRoomFor(span.bytes)) break;
        peer.sent(span.end, span.bytes);
        peer.sentHighWatermark = Math.min(highWatermark, span.end);
        this.#outbox.send({
          type: 'append',
          from: this.#self,
          to: peer.member,
          term: this.#term,
          start,
          prevEpoch: this.#term,
          end: span.end,
          bytes: span.bytes,
          batches: NO_BATCHES,
          highWatermark,
          counted: peer.countedMax,
          recovery: undefined,
        });
      }
    }
  }
}

function leastMatchOf(peers: readonly Progress[]): number {
  let least = peers[0]!.match;
  for (const { match } of peers) if (match < least) least = match;
  return least;
}

/**
 * The follower's fast path: its whole log is known to equal the leader's and ends in the leader's term; its configuration is
 * committed; it does not abstain.
 */
export class SteadyFollower {
  readonly leads = false;
  readonly #self: Sender;
  readonly #term: number;
  readonly #log: LogView;
  readonly #outbox: Outbox;
  readonly #output: Output;
  readonly #leader: Member;
  readonly #following: Following;
  readonly #timer: ElectionTimer;

  constructor({ self, log, outbox, output }: SteadyParts, leader: Member, following: Following, timer: ElectionTimer) {
    this.#self = self;
    this.#term = outbox.term;
    this.#log = log;
    this.#outbox = outbox;
    this.#output = output;
    this.#leader = leader;
    this.#following = following;
    this.#timer = timer;
  }

  /** @returns undefined, with nothing changed, if the message needs the general path */
  step(message: Message, highWatermark: number): number | undefined {
    if (message.type !== 'append' || !this.#continuesLog(message)) return undefined;
    this.#timer.heard(0);
    this.#output.write({ type: 'append', message, from: message.start });
    this.#following.verify(message.end);
    this.#following.learnCommitted(message.highWatermark);
    return highWatermark;
  }

  #continuesLog({ term, from, start, prevEpoch, end, counted, recovery, batches }: AppendRequest): boolean {
    if (term !== this.#term || prevEpoch !== term || !sameMember(from, this.#leader)) return false;
    if (start !== this.#log.end || end === start || counted > start || recovery !== undefined) return false;
    for (const { configuration } of batches) if (configuration !== undefined) return false;
    return true;
  }

  /** Handles the log's progress, and returns the new high watermark. */
  advance(highWatermark: number): number {
    const following = this.#following;
    if (following.hasNews(false)) {
      following.noteReported();
      this.#outbox.send(following.reply(this.#self, this.#leader, this.#term, false));
    }
    return Math.max(highWatermark, Math.min(following.committed, this.#log.end));
  }
}
