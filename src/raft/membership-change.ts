/**
 * The leader's side of a change of membership, for one term.
 *
 *   present voters ──request──> (learners catch up) ──> joint: old and new ──committed──> new ──committed──> done
 *
 * A change of learners alone is one step. The rules that keep two majorities from deciding apart:
 * - nothing before a batch of this term is committed: an earlier leader's unfinished change may be unknown to the group,
 *   and this one's would not share a majority with it (Ongaro 2015, "bug in single-server membership changes")
 * - one change at a time: the configuration in effect is committed, and not joint
 * - a new leader that finds a joint configuration leaves the joint phase, whoever began it
 * - voters come from the voters and learners there are; a learner must have caught up (`CatchUp`)
 *
 * What can go wrong: a change that waits for its learners ends with the leadership or when they are too slow; nothing was
 * changed then. One that is joint is finished by this leader or the next, or undone by a truncation.
 */
import type { Configurations } from './configurations.js';
import { describeMembers, impossible, includes, isJoint, isMember, sameMembers } from './membership.js';
import type { Configuration, LogView, Member } from './types.js';

/** The complete new membership, not a difference. */
export type ProposedMembership = Pick<Configuration, 'voters' | 'learners'>;

export interface MembershipHost {
  readonly log: LogView;
  readonly configurations: Configurations;
  readonly electionTicks: number;
  /** A batch of this term is committed. */
  mayDecide(): boolean;
  highWatermark(): number;
  matchOf(member: Member): number;
  /** Like `matchOf`, but 0 while the member abstains. */
  countedOf(member: Member): number;
  append(configuration: Configuration): void;
  failed(reason: string): void;
}

interface Waiting {
  readonly proposed: ProposedMembership;
  readonly newcomers: readonly Member[];
  readonly catchUp: CatchUp;
}

export class MembershipChange {
  readonly #host: MembershipHost;
  #waiting: Waiting | undefined;

  constructor(host: MembershipHost) {
    this.#host = host;
  }

  /** @returns the reason if the change is refused */
  request(proposed: ProposedMembership): string | undefined {
    const { configurations, log, electionTicks } = this.#host;
    const { current } = configurations;
    const refusal = this.#refusal(proposed);
    if (refusal !== undefined) return refusal;
    const newcomers = proposed.voters.filter((member) => !includes(current.voters, member));
    if (newcomers.length === 0) {
      this.#begin(proposed);
      return undefined;
    }
    this.#waiting = { proposed, newcomers, catchUp: new CatchUp(log.end, electionTicks) };
    this.advance();
    return undefined;
  }

  /** A change is waiting for learners to catch up. */
  get isWaiting(): boolean {
    return this.#waiting !== undefined;
  }

  tick(): void {
    this.#waiting?.catchUp.tick();
    this.advance();
  }

  /** Called when a follower or the high watermark advances. */
  advance(): void {
    const { configurations, log } = this.#host;
    if (this.#waiting !== undefined) {
      const { proposed, newcomers, catchUp } = this.#waiting;
      const match = Math.min(...newcomers.map((member) => this.#host.matchOf(member)));
      const counted = Math.min(...newcomers.map((member) => this.#host.countedOf(member)));
      const result = catchUp.check(match, counted, log.end);
      if (result === 'pending') return;
      this.#waiting = undefined;
      if (result === 'caught-up') this.#begin(proposed);
      else this.#host.failed(result.failed);
      return;
    }
    if (isJoint(configurations.current) && this.#isSettled && this.#host.mayDecide()) {
      this.#host.append({ ...configurations.current, outgoing: [] });
    }
  }

  get #isSettled(): boolean {
    return this.#host.configurations.last.offset < this.#host.highWatermark();
  }

  #refusal({ voters, learners }: ProposedMembership): string | undefined {
    const { current } = this.#host.configurations;
    const problem = impossible({ voters, outgoing: [], learners });
    if (problem !== undefined) return problem;
    if (voters.length === 0) return 'a configuration needs at least one voter';
    if (!this.#host.mayDecide()) return 'the leader has not committed in its term yet: retry';
    if (this.#waiting !== undefined) return 'another membership change is waiting for its learners to catch up';
    if (isJoint(current)) return 'another membership change is in its joint phase';
    if (!this.#isSettled) return 'the current configuration is not committed yet';
    const nonMembers = voters.filter((member) => !isMember(current, member));
    if (nonMembers.length > 0) {
      return `${describeMembers(nonMembers)} cannot become a voter directly: add it as a learner first, so that it can catch up`;
    }
    return undefined;
  }

  #begin({ voters, learners }: ProposedMembership): void {
    const { current } = this.#host.configurations;
    const outgoing = sameMembers(voters, current.voters) ? [] : current.voters;
    this.#host.append({ voters, outgoing, learners });
  }
}

const ROUNDS_MAX = 10;
/** The longest silence that is tolerated, in election timeouts. */
const SILENCE_MAX = 10;

/**
 * When may a learner vote? If it were far behind, the group would be short of one voter until it has caught up. So it is
 * given rounds (Raft dissertation §4.2.1): a round replicates what the leader's log held when it began. Each is shorter
 * than the one before as long as the learner is faster than the load; once one took less than an election timeout, the
 * learner is close enough. After ten rounds it is too slow. One that makes no progress at all ends the attempt, too.
 *
 * Time is counted in ticks. Several learners make their rounds together: the slowest one counts.
 */
export class CatchUp {
  readonly #electionTicks: number;
  #round = 1;
  #end: number;
  #ticks = 0;
  #match = 0;
  #silence = 0;

  constructor(logEnd: number, electionTicks: number) {
    this.#end = logEnd;
    this.#electionTicks = electionTicks;
  }

  tick(): void {
    this.#ticks++;
    this.#silence++;
  }

  /**
   * @param match the slowest learner's match offset
   * @param counted the same, with abstaining learners counted as 0
   */
  check(match: number, counted: number, logEnd: number): 'pending' | 'caught-up' | { readonly failed: string } {
    if (match > this.#match) {
      this.#match = match;
      this.#silence = 0;
    }
    if (counted < this.#end) {
      if (this.#silence <= SILENCE_MAX * this.#electionTicks) return 'pending';
      return { failed: `the new voters made no progress for ${SILENCE_MAX} election timeouts` };
    }
    if (this.#ticks < this.#electionTicks) return 'caught-up';
    if (this.#round >= ROUNDS_MAX) {
      return { failed: `the new voters did not catch up in ${ROUNDS_MAX} rounds: they are slower than the load` };
    }
    this.#round++;
    this.#end = logEnd;
    this.#ticks = 0;
    return 'pending';
  }
}
