/**
 * The follower role: checks appends, truncates and stores, learns the high watermark, and acknowledges. The rules for
 * one append are in `planAppend`. State learned from a leader is discarded when its term ends.
 */
import type { Abstention } from './abstention.js';
import type { Configurations } from './configurations.js';
import type { Cursors } from './cursors.js';
import type { ElectionTimer } from './election.js';
import { invariant, OtherHistoryError } from './invariant.js';
import { SteadyFollower, type SteadyParts } from './steady.js';
import type {
  AppendReply,
  AppendRequest,
  BatchSpan,
  EpochEnd,
  Heartbeat,
  LogView,
  LogWrite,
  Member,
  Message,
  ResetRequest,
  Sender,
} from './types.js';

export interface FollowerHost {
  readonly self: Sender;
  readonly log: LogView;
  readonly cursors: Cursors;
  readonly configurations: Configurations;
  readonly abstention: Abstention;
  term(): number;
  highWatermark(): number;
  advanceHighWatermark(to: number): void;
  write(write: LogWrite): void;
  send(message: Message): void;
}

export class Follower {
  readonly #host: FollowerHost;
  #following: Following;

  constructor(host: FollowerHost) {
    this.#host = host;
    this.#following = new Following(host.cursors, host.highWatermark());
  }

  /**
   * Discards the offsets learned from the last leader: after an unclean election, the new leader's log may end below them (abstention.ts).
   */
  newTerm(): void {
    this.#following = new Following(this.#host.cursors, this.#host.highWatermark());
    this.#host.abstention.newTerm();
  }

  /** Returns the fast path for this leader's next appends (steady.ts); undefined if the general path is needed. */
  steady(parts: SteadyParts, leader: Member, timer: ElectionTimer): SteadyFollower | undefined {
    const { log, configurations, abstention } = this.#host;
    if (this.#following.verified < log.end || log.lastEpoch !== this.#host.term()) return undefined;
    if (abstention.isAbstaining || abstention.isUncleanAllowed) return undefined;
    if (configurations.last.offset >= this.#host.highWatermark()) return undefined;
    return new SteadyFollower(parts, leader, this.#following, timer);
  }

  /** Handles a message from this term's leader. */
  on(message: AppendRequest | Heartbeat | ResetRequest): void {
    if (message.type === 'append') this.#onAppend(message);
    else if (message.type === 'heartbeat') this.#onHeartbeat(message);
    else this.#onReset(message);
  }

  /** Answers a leader of an earlier term, so that it steps down. */
  onStale(message: AppendRequest | Heartbeat | ResetRequest): void {
    if (message.type === 'append') this.#reject(message);
    else this.#answerHeartbeat(message.from, 0);
  }

  #onAppend(message: AppendRequest): void {
    const { log, configurations, abstention } = this.#host;
    this.#checkMemory(message.counted);
    abstention.noteReport(message.recovery);
    const plan = planAppend(log, this.#host.highWatermark(), message);
    if (!plan.fits) {
      this.#reject(message, plan.hint);
      return;
    }
    if (plan.from >= 0) {
      if (plan.truncateTo >= 0) this.#truncate(plan.truncateTo);
      this.#host.write({ type: 'append', message, from: plan.from });
      for (const { start, configuration } of message.batches) {
        if (start >= plan.from && configuration !== undefined) configurations.add({ offset: start, configuration });
      }
    }
    this.#following.verify(message.end);
    this.#following.learnCommitted(message.highWatermark);
    // New batches are acknowledged when the log reports progress. Acknowledge any other append now, since the leader
    // may be waiting.
    if (plan.from >= 0) return;
    this.advance();
    this.#recover(undefined);
    this.#acknowledge(message.from);
  }

  #reject({ from, start }: AppendRequest, hint?: AppendReply['hint']): void {
    this.#host.send({ ...this.#reply(from), rejectedStart: start, ...(hint && { hint }) });
  }

  #onHeartbeat(message: Heartbeat): void {
    const { abstention } = this.#host;
    const { from, round, counted } = message;
    this.#checkMemory(counted);
    abstention.noteReport(message.recovery);
    this.#following.learnCommitted(message.highWatermark);
    this.advance();
    this.#recover(from);
    this.#answerHeartbeat(from, round);
  }

  #answerHeartbeat(to: Member, round: number): void {
    const { self, abstention } = this.#host;
    const { isAbstaining: abstaining } = abstention;
    const [term, highWatermark] = [this.#host.term(), this.#host.highWatermark()];
    this.#host.send({ type: 'heartbeat-reply', from: self, to, term, round, highWatermark, abstaining });
  }

  /** Handles a reset: the leader has deleted the records that we need next. A log that already reaches its log start is kept. */
  #onReset(message: ResetRequest): void {
    const { log, cursors, configurations } = this.#host;
    const { from, logStart, prevEpoch, configuration, hiddenBelow } = message;
    const isHeld = fits(log, this.#host.highWatermark(), { start: logStart, prevEpoch });
    if (!isHeld) {
      // Discard the whole log: our uncommitted records have diverged, and the leader has deleted the committed ones.
      cursors.truncate(logStart);
      configurations.reset(configuration);
      this.#host.write({ type: 'reset', logStart, prevEpoch, configuration, hiddenBelow });
    }
    this.#following.verify(logStart);
    // The leader's log start may lie inside a batch. Round it down, since a high watermark must be a batch boundary.
    const isInside = isHeld && logStart > log.start && logStart < log.end;
    this.#following.learnCommitted((isInside ? log.baseOf(logStart) : logStart) ?? 0);
    if (!isHeld) return;
    this.advance();
    this.#acknowledge(from);
  }

  onProgress(leader: Member | undefined): void {
    this.#host.abstention.markIfEpochUnknown();
    this.advance();
    this.#recover(leader);
    // Report durable progress while a configuration is uncommitted, since it commits only when durable, in any flush
    // mode.
    const { configurations, abstention } = this.#host;
    const isUncommitted = configurations.last.offset >= this.#host.highWatermark();
    const durableCounts = isUncommitted || abstention.isAbstaining;
    if (leader !== undefined && this.#following.hasNews(durableCounts)) this.#acknowledge(leader);
  }

  /** Starts abstaining if the leader has counted an acknowledgement beyond our log end, which means that the disk lost data. */
  #checkMemory(counted: number): void {
    if (counted > this.#host.log.end) this.#host.abstention.mark();
  }

  /** Ends abstention if possible, and tells the leader at once. */
  #recover(leader: Member | undefined): void {
    const { abstention } = this.#host;
    if (!abstention.isAbstaining) return;
    abstention.recoverIfWhole(this.#following.verified);
    if (!abstention.isAbstaining && leader !== undefined) this.#acknowledge(leader);
  }

  /** Advances the high watermark, capped at the log end, since `verified` includes batches that the log refused. */
  advance(): void {
    const { log } = this.#host;
    this.#host.advanceHighWatermark(Math.max(this.#host.highWatermark(), Math.min(this.#following.committed, log.end)));
  }

  #truncate(to: number): void {
    const { verified } = this.#following;
    const highWatermark = this.#host.highWatermark();
    invariant(to >= highWatermark, () => `truncation to ${to}, below high watermark ${highWatermark}`);
    invariant(to >= verified, () => `truncation to ${to}, below ${verified} where this leader's log was found equal`);
    this.#host.cursors.truncate(to);
    this.#host.configurations.truncateTo(to);
    this.#host.write({ type: 'truncate', to });
  }

  #acknowledge(leader: Member): void {
    this.#following.noteReported();
    this.#host.send(this.#reply(leader));
  }

  #reply(to: Member): AppendReply {
    return this.#following.reply(this.#host.self, to, this.#host.term(), this.#host.abstention.isAbstaining);
  }
}

const NOT_REJECTED = -1;
const NO_HINT: EpochEnd = { epoch: -1, end: 0 };

/** A follower's state for one term: what it has learned from the leader, and what it has reported back. */
export class Following {
  readonly #cursors: Cursors;
  /** Our log equals the leader's up to here; 0 before its first append. */
  verified = 0;
  /** The offset known to be committed, which may be beyond the log end. */
  committed: number;
  /** The offsets last reported to the leader. */
  #reportedCounted = 0;
  #reportedDurable = 0;

  constructor(cursors: Cursors, highWatermark: number) {
    this.#cursors = cursors;
    this.committed = highWatermark;
  }

  verify(end: number): void {
    this.verified = Math.max(this.verified, end);
  }

  /** Takes the leader's high watermark, but only as far as our log is known to equal the leader's. */
  learnCommitted(leadersHighWatermark: number): void {
    this.committed = Math.max(this.committed, Math.min(leadersHighWatermark, this.verified));
  }

  /** The offset that this follower may report for commits. It is capped at `verified`, since later records may have diverged. */
  get counted(): number {
    return Math.min(this.#cursors.counted, this.verified);
  }

  /** Whether there is progress to report. @param durableCounts whether the leader needs the durable offset even under relaxed flush */
  hasNews(durableCounts: boolean): boolean {
    if (this.counted > this.#reportedCounted) return true;
    return durableCounts && Math.min(this.#cursors.durable, this.verified) > this.#reportedDurable;
  }

  noteReported(): void {
    this.#reportedCounted = this.counted;
    this.#reportedDurable = Math.min(this.#cursors.durable, this.verified);
  }

  reply(from: Sender, to: Member, term: number, abstaining: boolean): AppendReply {
    const { durable, generation } = this.#cursors;
    return {
      type: 'append-reply',
      from,
      to,
      term,
      rejectedStart: NOT_REJECTED,
      hint: NO_HINT,
      // Report as `written` only the offset that counts for commits here. While the flush mode changes, the leader may still commit by
      // `written`, and this replica would not detect losing those records in a power cut.
      written: this.counted,
      durable: Math.min(durable, this.verified),
      generation,
      abstaining,
    };
  }
}

type AppendPlan =
  /** The record before `start` is missing or differs. */
  | { readonly fits: false; readonly hint: EpochEnd }
  /** Truncate at `truncateTo` and store the batches from offset `from` on; −1 skips the respective step. */
  | { readonly fits: true; readonly truncateTo: number; readonly from: number };

/**
 * Decides whether an append matches our log, and what must be truncated and stored.
 *
 * Two logs that hold a record with the same offset and epoch are equal up to it (log matching, Raft paper §5.3). So it
 * is enough to compare the record before the append, and then to find the first batch that differs. Messages may be
 * late, duplicated or reordered: an append without new batches changes nothing, and only records that conflict with the
 * leader's are truncated.
 */
export function planAppend(log: LogView, highWatermark: number, message: AppendRequest): AppendPlan {
  if (!fits(log, highWatermark, message)) return { fits: false, hint: log.endForEpoch(message.prevEpoch) };
  for (const batch of message.batches) {
    // Batches that retention deleted here were committed, so they match.
    if (batch.end <= log.start) continue;
    // After a reset, the empty log may end inside this batch. Store the whole batch, since a non-empty log holds only whole ones.
    if (batch.start < log.start && log.start === log.end) return { fits: true, truncateTo: -1, from: batch.start };
    if (holdsPartOf(log, batch)) return { fits: true, truncateTo: -1, from: log.end };
    if (batch.start < log.start) continue;
    const present =
      batch.end <= log.end && log.epochAt(batch.start) === batch.epoch && log.epochAt(batch.end - 1) === batch.epoch;
    if (present) continue;
    if (batch.start < highWatermark) {
      throw new OtherHistoryError(
        `append of epoch ${batch.epoch} at ${batch.start} contradicts the log below high watermark ${highWatermark}`,
      );
    }
    return { fits: true, truncateTo: log.end > batch.start ? batch.start : -1, from: batch.start };
  }
  return { fits: true, truncateTo: -1, from: -1 };
}

/** Whether our log ends inside this empty batch, which replaces several that the leader has compacted. Only its rest is then missing. */
function holdsPartOf(log: LogView, { start, end, epoch, isEmpty = false }: BatchSpan): boolean {
  if (!isEmpty || start >= log.end || end <= log.end) return false;
  return log.epochAt(Math.max(start, log.start)) === epoch && log.epochAt(log.end - 1) === epoch;
}

/** Whether our log holds the record before `start`, with the same epoch as the leader's. */
export function fits(
  log: LogView,
  highWatermark: number,
  { start, prevEpoch }: Pick<AppendRequest, 'start' | 'prevEpoch'>,
): boolean {
  if (start > log.end) return false;
  if (start > highWatermark) return log.epochAt(start - 1) === prevEpoch;
  // The record is committed, so every leader has it (leader completeness). Comparing the epochs is only a safety check.
  const epoch = start > log.start ? log.epochAt(start - 1) : -1;
  if (epoch === -1 || prevEpoch === -1 || epoch === prevEpoch) return true;
  throw new OtherHistoryError(`committed record ${start - 1} has epoch ${epoch} here and ${prevEpoch} on the leader`);
}
