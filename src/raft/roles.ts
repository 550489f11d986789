/**
 * This node's role, and the leader that it knows. Every change of role is here:
 *
 *              timeout            majority would vote         majority voted
 *   follower ───────────> pre-candidate ───────────> candidate ───────────> leader
 *      ^                        │                        │                     │
 *      └── hears a leader of its term, or of a higher term; a majority refuses ┘
 *
 * `Candidacy` runs each campaign, on the timer of election.ts. `Voter` decides votes, and leadership.ts has the
 * leader's duties.
 */
import type { Abstention } from './abstention.js';
import type { Configurations } from './configurations.js';
import { EarlyElection, ElectionTimer } from './election.js';
import type { Follower } from './follower.js';
import { invariant } from './invariant.js';
import type { Leadership } from './leadership.js';
import { isSoleVoter, isVoter, membersOf, sameMember } from './membership.js';
import type { Outbox } from './outbox.js';
import { Ballot, type BallotResult } from './quorum.js';
import type { SteadyFollower, SteadyLeader, SteadyParts } from './steady.js';
import type {
  Configuration,
  LogView,
  Member,
  Message,
  NodeId,
  RaftOptions,
  Role,
  Sender,
  TimeoutNow,
  VoteReply,
  VoteRequest,
} from './types.js';

export interface RolesHost {
  readonly self: Sender;
  readonly log: LogView;
  readonly configurations: Configurations;
  readonly outbox: Outbox;
  readonly abstention: Abstention;
  readonly follower: Follower;
  /** Called when this node has won the election of the current term. */
  lead(): Leadership;
  mayLeadAlone(): boolean;
  /** Reports that this node won an unclean election: it, or a node that voted for it, may have lost data. */
  goOn(isAlone: boolean): void;
}

export class Roles {
  readonly #host: RolesHost;
  readonly #voter: Voter;
  readonly #timer: ElectionTimer;
  readonly #electionTicks: number;
  #leader: Member | undefined;
  /**
   * The election that was started before the timeout. Set from `leaderGone` or `onOutdated` until a leader is heard,
   * the term ends, or this node yields to another candidate.
   */
  #early: EarlyElection | undefined;
  /** At most one of the candidacy and the leadership is set; a follower has neither. */
  #candidacy: Candidacy | undefined;
  #leadership: Leadership | undefined;

  constructor(host: RolesHost, { electionTicks, random }: Pick<RaftOptions, 'electionTicks' | 'random'>) {
    this.#host = host;
    this.#voter = new Voter(host.outbox, host.abstention);
    this.#timer = new ElectionTimer(electionTicks, random);
    this.#electionTicks = electionTicks;
  }

  get role(): Role {
    return this.#leadership === undefined ? (this.#candidacy?.role ?? 'follower') : 'leader';
  }

  get leader(): Member | undefined {
    return this.#leader;
  }

  get leadership(): Leadership | undefined {
    return this.#leadership;
  }

  /** Whether this node leads, or has heard the leader within an election timeout. */
  get hearsLeader(): boolean {
    return this.#leadership !== undefined || (this.#leader !== undefined && this.#timer.withinLease);
  }

  /** @see Raft.leaderHeard */
  leaderHeard(ticksAgo: number): void {
    if (this.#leadership === undefined && this.#leader !== undefined) this.#timer.heard(ticksAgo);
  }

  /** Returns the fast path (steady.ts) if this node leads or follows a leader; undefined if the general path is needed. */
  steady(parts: SteadyParts): SteadyLeader | SteadyFollower | undefined {
    if (this.#leadership !== undefined) return this.#leadership.steady(parts);
    if (this.#leader === undefined || this.#candidacy !== undefined || this.#early !== undefined) return undefined;
    return this.#host.follower.steady(parts, this.#leader, this.#timer);
  }

  /** Called at start-up, when a sole voter becomes leader at once. @see RaftOptions.provisionalTerm */
  start(provisionalTerm: number | undefined): void {
    const { self, configurations, outbox } = this.#host;
    const { current } = configurations;
    if (this.#isAlone) this.#leadAlone();
    else if (current.isProvisional && isVoter(current, self) && outbox.term + 1 === provisionalTerm) this.#campaign();
  }

  hastenFirstElection(): void {
    if (this.#host.outbox.term === 0) this.#timer.expire();
  }

  leaderGone(id: NodeId, turn: number): void {
    if (this.#leadership !== undefined) {
      this.#leadership.gone(id);
      return;
    }
    // Treat the candidate that we voted for like a leader: it has deposed the old one, and holds our vote for this term.
    if ((this.#leader ?? this.#voter.votedFor)?.id !== id) return;
    this.#leader = undefined;
    const { self, configurations } = this.#host;
    const others = configurations.current.voters.filter((voter) => voter.id !== id);
    const place = others.findIndex((voter) => sameMember(voter, self));
    if (place < 0) return;
    this.#early = new EarlyElection(this.#electionTicks, (place + turn) % others.length);
    this.#askEarly();
  }

  /**
   * Steps down because a follower's reply has a higher term, and campaigns early. That follower may have been killed as
   * a candidate before anyone heard it. Then no election is running, and only this node knows that there is no leader.
   */
  onOutdated(term: number): void {
    const { self, configurations } = this.#host;
    const mayAsk = this.#leadership?.isTransferring === false && configurations.mayCampaign(self);
    this.becomeFollower(term);
    if (!mayAsk) return;
    this.#early = new EarlyElection(this.#electionTicks, 0);
    this.#askEarly();
  }

  /**
   * An early election starts with a pre-vote, which nodes that still hear the leader refuse. The election timer keeps running.
   */
  #askEarly(): void {
    const { abstention, configurations } = this.#host;
    if (configurations.current.isProvisional) return;
    if (this.#early?.isDue && abstention.mayLead && !abstention.isUncleanAllowed) this.#askForPreVotes();
  }

  /** Advances the election timer. A leader has its own timers. */
  tick(): void {
    this.#early?.tick();
    if (!this.#timer.tick()) {
      this.#askEarly();
      return;
    }
    const { self, configurations, abstention } = this.#host;
    if (!configurations.mayCampaign(self)) this.#loseLeader();
    else if (this.#isAlone) this.#leadAlone();
    else if (abstention.mayCampaign()) this.#campaignForPreVotes();
    else this.#loseLeader();
  }

  /** Called for a message from this term's leader. */
  follow(leader: Member): void {
    const { term } = this.#host.outbox;
    invariant(
      this.#leadership === undefined && (this.#leader === undefined || sameMember(this.#leader, leader)),
      () => `two leaders in term ${term}: node ${this.#leader?.id} and node ${leader.id}`,
    );
    this.becomeFollower(term, leader);
  }

  becomeFollower(term: number, leader?: Member): void {
    const { outbox, follower, abstention } = this.#host;
    if (term > outbox.term || leader !== undefined) this.#early = undefined;
    if (term > outbox.term) {
      this.#voter.enter(term);
      follower.newTerm();
    }
    if (this.#leadership !== undefined || leader !== undefined) this.#timer.reset();
    this.#leader = leader;
    if (leader !== undefined) abstention.noteLeader();
    this.#candidacy = undefined;
    this.#leadership?.end();
    this.#leadership = undefined;
  }

  #loseLeader(): void {
    this.#timer.reset();
    this.#leader = undefined;
  }

  /** A leader with a corrupted log hands over, unless it is the only voter. */
  setDamaged(isDamaged: boolean): void {
    const { abstention } = this.#host;
    const isNew = isDamaged && !abstention.isDamaged;
    abstention.isDamaged = isDamaged;
    if (isNew) this.#resign();
  }

  standAside(isAside: boolean): void {
    if (this.#host.abstention.standAside(isAside)) this.#resign();
  }

  #resign(): void {
    const { outbox, configurations } = this.#host;
    if (this.#isAlone || configurations.current.isProvisional) return;
    if (this.#leadership !== undefined) this.#leadership.resign();
    else if (this.#candidacy !== undefined) this.becomeFollower(outbox.term);
  }

  onVoteRequest(request: VoteRequest): void {
    const { self, outbox } = this.#host;
    // If our own leader requests votes for a later term, it has stepped down.
    if (this.#leader !== undefined && sameMember(this.#leader, request.from) && request.term > outbox.term) {
      this.#leader = undefined;
    }
    const granted = request.type === 'pre-vote' ? this.#wouldVote(request) : this.#vote(request);
    this.answer(request, granted);
    // When two pre-candidates ask each other at once, one yields, to avoid a split vote.
    const isAhead = request.type === 'vote' || request.from.id < self.id;
    if (granted && isAhead && this.role === 'pre-candidate') this.becomeFollower(outbox.term);
    if (granted && this.role === 'follower') this.#early = undefined;
  }

  /** Replies to a vote request. A granted pre-vote carries the requested term, which we have not entered. */
  answer(request: VoteRequest, granted: boolean): void {
    const { self, outbox, abstention } = this.#host;
    const { type, from: to } = request;
    const term = granted ? request.term : outbox.term;
    const unclean = granted && type === 'vote' && abstention.isUnclean(request);
    outbox.send({ type: `${type}-reply`, from: self, to, term, granted, ...(unclean && { unclean }) });
  }

  #wouldVote(request: VoteRequest): boolean {
    return !this.hearsLeader && this.#voter.wouldVote(request, this.#leader !== undefined);
  }

  #vote(request: VoteRequest): boolean {
    const granted = this.#voter.vote(request, this.#leader !== undefined);
    if (granted) this.#timer.reset();
    return granted;
  }

  get #isAlone(): boolean {
    return isSoleVoter(this.#host.configurations.current, this.#host.self);
  }

  /** A sole voter continues with its own log, even after data loss. */
  #leadAlone(): void {
    if (!this.#host.mayLeadAlone()) return;
    if (this.#host.abstention.isAbstaining) this.#host.goOn(true);
    this.#campaign();
  }

  /** Requests pre-votes for the next term, without raising our own. */
  #campaignForPreVotes(): void {
    this.#loseLeader();
    this.#askForPreVotes();
  }

  #askForPreVotes(): void {
    this.#candidacy = this.#askFor('pre-vote', this.#host.outbox.term + 1, false);
    this.#countOwnVote();
  }

  #campaign(transfer = false): void {
    const { self, outbox, follower } = this.#host;
    this.#voter.campaign(self);
    follower.newTerm();
    this.#loseLeader();
    this.#early = undefined;
    this.#candidacy = this.#askFor('vote', outbox.term, transfer);
  }

  #askFor(type: VoteRequest['type'], term: number, transfer: boolean): Candidacy {
    const { self, log, configurations, outbox, abstention } = this.#host;
    const { led } = abstention;
    const send = outbox.send.bind(outbox);
    return new Candidacy(type, { self, configuration: configurations.current, log, term, led, transfer, send });
  }

  /** Campaigns without a pre-vote: the leader has chosen this node, whose log is as long as the leader's. */
  onTimeoutNow({ from }: TimeoutNow): void {
    const { self, configurations, abstention } = this.#host;
    if (this.role !== 'follower' || !configurations.mayCampaign(self) || !abstention.mayLead) return;
    if (this.#leader === undefined || !sameMember(this.#leader, from)) return;
    this.#campaign(true);
  }

  /** A candidate's own vote counts only once it is durable. */
  onHardStateDurable(): void {
    if (this.role === 'candidate' && this.#host.outbox.settled) this.#countOwnVote();
  }

  onVoteReply(reply: VoteReply): void {
    this.#decide(this.#candidacy?.onReply(reply));
  }

  #countOwnVote(): void {
    this.#decide(this.#candidacy?.count(this.#host.self, true));
  }

  #decide(result: BallotResult | undefined): void {
    if (result === 'lost') this.becomeFollower(this.#host.outbox.term);
    else if (result === 'won' && this.role === 'pre-candidate') this.#campaign();
    else if (result === 'won') this.#becomeLeader();
  }

  #becomeLeader(): void {
    const { self, log, outbox, abstention } = this.#host;
    const { term } = outbox;
    invariant(outbox.settled, () => `elected in term ${term} before the vote for itself was durable`);
    invariant(log.lastEpoch < term, () => `the log already has epoch ${log.lastEpoch} ≥ ${term}`);
    // Under `longest-log`, even a winner that lost nothing may lack records that the others lost.
    const isUnclean = abstention.isAbstaining || abstention.isUncleanAllowed || this.#candidacy?.hasUncleanVote;
    this.#leader = self;
    this.#candidacy = undefined;
    if (isUnclean) this.#host.goOn(false);
    abstention.noteLed(term);
    this.#leadership = this.#host.lead();
    // Announce the new leader and start probing the followers, in parallel with writing the leader-change batch.
    this.#leadership.replicate();
  }
}

interface CandidacyParts {
  readonly self: Sender;
  readonly configuration: Configuration;
  readonly log: LogView;
  /** The term being campaigned for. */
  readonly term: number;
  /** The highest term that this node has led, which abstaining voters check. */
  readonly led: number;
  /** The campaign is part of a leadership transfer. */
  readonly transfer: boolean;
  send(message: Message): void;
}

/**
 * One step of a campaign. A node first requests pre-votes for the next term, without raising any term (pre-candidate;
 * dissertation §9.6), and then requests votes in its new term (candidate). Each step ends when a majority has granted
 * or refused, a leader is heard, or the election timer expires.
 */
class Candidacy {
  readonly role: 'pre-candidate' | 'candidate';
  readonly #term: number;
  readonly #ballot: Ballot;
  /** An abstaining replica voted under `longest-log`, so the winner may lack committed records. */
  hasUncleanVote = false;

  /** Sends a vote request to every other voter. */
  constructor(type: VoteRequest['type'], parts: CandidacyParts) {
    const { self, configuration, log, term, led, transfer } = parts;
    this.role = type === 'pre-vote' ? 'pre-candidate' : 'candidate';
    this.#term = term;
    this.#ballot = new Ballot(configuration);
    const { lastEpoch, end } = log;
    for (const to of membersOf(configuration)) {
      if (sameMember(to, self) || !isVoter(configuration, to)) continue;
      parts.send({ type, from: self, to, term, lastEpoch, end, transfer, led });
    }
  }

  count(voter: Member, granted: boolean): BallotResult {
    this.#ballot.record(voter, granted);
    return this.#ballot.result;
  }

  /** Ignore replies to an earlier candidacy. */
  onReply({ type, term, from, granted, unclean }: VoteReply): BallotResult {
    const isAnswer = (type === 'pre-vote-reply') === (this.role === 'pre-candidate');
    if (!isAnswer || (granted && term !== this.#term)) return 'pending';
    if (unclean) this.hasUncleanVote = true;
    return this.count(from, granted);
  }
}

/**
 * Decides this node's vote: one per term, durable before it is sent (outbox.ts), and only for a candidate that holds
 * everything that may be committed, as far as this node can know (abstention.ts).
 */
export class Voter {
  readonly #outbox: Outbox;
  readonly #abstention: Abstention;
  /** The candidate that has this term's vote. Unknown after a restart, and then the vote is not granted again. */
  #votedFor: Member | undefined;

  constructor(outbox: Outbox, abstention: Abstention) {
    this.#outbox = outbox;
    this.#abstention = abstention;
  }

  get votedFor(): Member | undefined {
    return this.#votedFor;
  }

  /** Enters a term without a vote. */
  enter(term: number): void {
    this.#outbox.setState({ ...this.#outbox.state, term, vote: 0 });
    this.#votedFor = undefined;
  }

  /** Enters the next term with a vote for ourselves. */
  campaign(self: Member): void {
    this.#outbox.setState({ ...this.#outbox.state, term: this.#outbox.term + 1, vote: self.id });
    this.#votedFor = self;
  }

  /** Decides a pre-vote, which is not binding. The requested term may equal the current one. */
  wouldVote(request: VoteRequest, hasLeader: boolean): boolean {
    if (!this.#abstention.approves(request)) return false;
    return request.term > this.#outbox.term || this.#isFreeFor(request.from, hasLeader);
  }

  vote(request: VoteRequest, hasLeader: boolean): boolean {
    if (!this.#isFreeFor(request.from, hasLeader) || !this.#abstention.approves(request)) return false;
    this.#outbox.setState({ ...this.#outbox.state, vote: request.from.id });
    this.#votedFor = request.from;
    this.#abstention.noteVoted();
    return true;
  }

  #isFreeFor(candidate: Member, hasLeader: boolean): boolean {
    if (this.#outbox.vote === 0) return !hasLeader;
    return this.#votedFor !== undefined && sameMember(this.#votedFor, candidate);
  }
}
