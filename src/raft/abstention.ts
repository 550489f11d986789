/**
 * Replicas that forgot. Under the relaxed flush modes a power cut can take what a replica acknowledged, in sync mode a
 * disk that lies can: then a majority that acknowledged is no majority that knows. So such a replica abstains: it
 * keeps its place in the denominator and keeps check-quorum alive, but counts for no commit and no read, and does not
 * campaign.
 *
 * - A replica has also forgotten if its log is empty from some offset on and the epoch before that is unknown, as after a reset by a
 *   leader that was restored from a backup. Any log would compare better than its own, also one that lacks what it acknowledged.
 * - The flag is durable, with the term it stood in when it forgot. A further cut while abstaining leaves that.
 * - It votes only for a candidate that led a term ≥ that one and has neither restarted nor forgotten since: such a leader
 *   holds everything that was counted. Its log is not compared: what the voter appended since counted for nothing. The
 *   stored term, not the present one: refused vote requests raise the present one, and would lock a sound leader out.
 * - It is over when the replica holds, durably and verified by the leader's appends, the log end (not the high watermark)
 *   that a leader reported after it had seen this incarnation.
 * - `longest-log` is an operator's word: then abstaining replicas vote by their logs, as sound ones do, and campaign if no
 *   leader has come up for some time. What was acknowledged and is in none of the logs that voted is lost. Given to the running
 *   replicas it names the longest log there is, and nobody votes for less, though a majority may hold less; it ends when it
 *   has served: for an abstaining replica once it is whole, for a sound one when it has a leader. It also lapses: whoever held that
 *   log may be gone for good, and others may have come back who need no such word.
 *
 * A replica that never was in a term has acknowledged nothing, and nothing to forget. A sole voter goes on with what it has.
 */
import type { Cursors } from './cursors.js';
import { upToDate } from './election.js';
import type { Outbox } from './outbox.js';
import type { LogEnd, LogView, Recovery, Sender, UncleanStart, VoteRequest } from './types.js';

/** Election timeouts without a leader after which an abstaining replica may campaign, if that is allowed at all. */
const PATIENCE = 3;
/** Election timeouts after which an operator's word has lapsed, unless it is said again. */
const WORD_TIMEOUTS = 10;

export interface AbstentionParts {
  readonly self: Sender;
  readonly outbox: Outbox;
  readonly log: LogView;
  readonly cursors: Cursors;
  /** @see RaftOptions.uncleanRecovery */
  allowsUnclean(): boolean;
}

export class Abstention {
  readonly #parts: AbstentionParts;
  /**
   * Highest term led since this process started, or forgot; 0: none. To forget it is not needed for safety (docs/internals/spec.md,
   * `led-kept`): whoever campaigns again has taken over the log of a later leader. It keeps the rule to one sentence.
   */
  #led = 0;
  /** The log end that the leader of this term reported; −1: none yet. */
  #recoverTo = -1;
  /** What an operator allowed to lead. */
  #longest: LogEnd | undefined;
  /** Since that was said. */
  #wordTimeouts = 0;
  #timeouts = 0;

  constructor(parts: AbstentionParts) {
    this.#parts = parts;
  }

  get isAbstaining(): boolean {
    return this.#parts.outbox.state.forgot !== undefined;
  }

  /**
   * A part of the log does not read back right. Such a replica knows all that it acknowledged, and votes and counts as ever;
   * but it does not lead, since it could not give others what they lack.
   */
  isDamaged = false;

  get mayLead(): boolean {
    return !this.isAbstaining && !this.isDamaged;
  }

  /** An operator has said `longest-log`, and that has not served yet. */
  get isUncleanAllowed(): boolean {
    return this.#longest !== undefined;
  }

  allowUnclean(longest: LogEnd): void {
    this.#longest = longest;
    this.#wordTimeouts = 0;
  }

  /** What vote requests say. */
  get led(): number {
    return this.#led;
  }

  noteLed(term: number): void {
    this.#led = term;
  }

  /** Something that was acknowledged is gone. */
  mark(): void {
    this.#led = 0;
    const { outbox } = this.#parts;
    if (!this.isAbstaining && outbox.term > 0) outbox.setState({ ...outbox.state, forgot: outbox.term });
  }

  /** At the start, and after each change of a follower's log. */
  markIfEpochUnknown(): void {
    if (isEpochUnknown(this.#parts.log)) this.mark();
  }

  /** Nobody who knows more can be asked: what it has is what there is. */
  goOn(isAlone: boolean, highWatermark: number): UncleanStart {
    const { end, lastEpoch } = this.#parts.log;
    this.end();
    return { end, lastEpoch, highWatermark, isAlone };
  }

  end(): void {
    const { term, vote } = this.#parts.outbox.state;
    this.#parts.outbox.setState({ term, vote });
    this.#recoverTo = -1;
    this.#longest = undefined;
  }

  newTerm(): void {
    this.#recoverTo = -1;
  }

  /** A leader speaks. */
  noteLeader(): void {
    this.#timeouts = 0;
    if (!this.isAbstaining) this.#longest = undefined;
  }

  /** The leader knows this incarnation, and how far its log goes. The first report of a term asks the least. */
  noteReport(recovery: Recovery | undefined): void {
    if (recovery?.incarnation !== this.#parts.self.incarnation || this.#recoverTo >= 0) return;
    this.#recoverTo = recovery.end;
  }

  /** @param verified up to here our log equals the leader's */
  recoverIfWhole(verified: number): void {
    if (!this.isAbstaining || this.#recoverTo < 0 || isEpochUnknown(this.#parts.log)) return;
    if (Math.min(verified, this.#parts.cursors.durable) >= this.#recoverTo) this.end();
  }

  /** The election clock ran out. */
  mayCampaign(): boolean {
    this.#timeouts++;
    if (++this.#wordTimeouts > WORD_TIMEOUTS) this.#longest = undefined;
    if (this.#longest !== undefined && !upToDate(this.#parts.log, this.#longest)) return false;
    return this.mayLead || (this.#allowsUnclean && this.#timeouts >= PATIENCE);
  }

  /** Whether the candidate is fit to lead, as far as this voter can judge. */
  approves(request: VoteRequest): boolean {
    if (this.#ledWhatWasForgotten(request)) return true;
    if (this.#longest !== undefined && !upToDate(request, this.#longest)) return false;
    return (!this.isAbstaining || this.#allowsUnclean) && upToDate(request, this.#parts.log);
  }

  /** A vote for this candidate does not say that it holds what this voter has acknowledged. */
  isUnclean(request: VoteRequest): boolean {
    return this.isAbstaining && !this.#ledWhatWasForgotten(request);
  }

  #ledWhatWasForgotten(request: VoteRequest): boolean {
    const { forgot } = this.#parts.outbox.state;
    return forgot !== undefined && request.led > 0 && request.led >= forgot;
  }

  get #allowsUnclean(): boolean {
    return this.#longest !== undefined || this.#parts.allowsUnclean();
  }
}

function isEpochUnknown({ lastEpoch, end }: LogEnd): boolean {
  return lastEpoch < 0 && end > 0;
}
