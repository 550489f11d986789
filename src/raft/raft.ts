/**
 * One voter of one Raft group, as a pure state machine: messages, ticks and log progress go in, and a `Ready` comes
 * out. It has no clock, timers, IO or randomness of its own, so the same calls in the same order give the same output.
 *
 * THE DRIVER
 *
 *   const raft = new Raft(options);
 *   after the constructor and after every call below: drain(raft)
 *     every tick                         raft.tick()
 *     a message arrived                  malformed(m) ? close the connection : raft.step(m)
 *     clients' batches were appended     raft.accepted()             (leader only, in the same turn as the append)
 *     the log reports progress           raft.logProgress({ generation, written, durable })
 *     a hard state is on disk            raft.hardStateDurable(state)
 *     a connection broke                 raft.peerUnreachable(id)    (sends nothing by itself; heartbeats will)
 *     a connection was made              raft.peerReset(sender)      (the peer may be a new incarnation)
 *     a connection was refused           raft.leaderGone(id, turn)   (a hint: it may be wrong)
 *     the membership is to change        raft.changeMembership(…)    (leader only; returns the reason if refused)
 *     another node is to lead            raft.transferTo(member)     (leader only; append nothing while isTransferring)
 *     an operator allows longest-log     raft.allowUnclean(longest)  (to all voters, after a majority lost data)
 *     a linearizable read starts         raft.readIndex(id)          (answered by ready.reads)
 *     the log is corrupted, or repaired  raft.setDamaged(…)          (a leader hands over)
 *     the node cannot serve, or can      raft.standAside(…)          (a leader hands over)
 *
 *   An idle group may skip ticks, and node heartbeats then replace its own (docs/internals/raft.md, Quiet groups):
 *     a leader                           while `quietFollowers` returns the followers that need no heartbeat from it
 *                                        or for a while after `untoldFollowers` has; if no input came by then: raft.announceCommit()
 *     a follower                         while its leader's process is heard; on waking, first: raft.leaderHeard(ago)
 *
 *   function drain(raft) {
 *     for (let ready = raft.ready(); ready !== undefined; ready = raft.ready()) {
 *       for (const write of ready.writes) perform(write);      // truncate, append, control batches: now, in order
 *       if (ready.hardState) persist(ready.hardState);         // after the writes, in one ordered stream
 *       for (const message of ready.messages) send(message);   // append messages: with the bytes of [start, end)
 *       if (ready.highWatermark !== undefined) publish(ready.highWatermark);
 *       if (ready.leadership) announce(ready.leadership);
 *       if (ready.membership) connect(ready.membership);
 *       if (ready.writes.some(ofItsOwn)) raft.accepted();      // leader-change, configuration
 *       if (ready.writes.length > 0) raft.logProgress({ generation, written, durable });   // the log's current values
 *     }
 *   }
 *
 * - Writes are *issued* before the next call, not awaited: the log's end moves at once, `written` and `durable` follow.
 * - A truncation must succeed or the node stops. An append may be refused (disk full): to the core it is a lost message.
 * - A message's sender is known from its connection's handshake: node id, directory id and incarnation id. A message is
 *   sent only to the directory that it is addressed to, and only over a connection to the current incarnation.
 * - The messages of one peer's connection must not be delivered once `peerReset` was called for a later connection.
 * - Configuration batches arrive with the configuration decoded. They and leader-change batches take one offset each.
 * - `append` messages to one follower, empty ones too, travel in order (on one connection). One that overtakes another
 *   is rejected, and the messages in flight are sent again.
 * - A late tick counts once. Deliver waiting messages before an overdue tick, or a busy node deposes its leader.
 *
 * GUARANTEES (asserted; on `RaftInvariantError`, stop the node)
 * - at most one leader in a term; one vote per node and term, durable before it is given
 * - no message is sent until the term and vote under which it was created are durable
 * - the high watermark never decreases, never passes the log's end, and nothing below it is ever truncated
 * - a leader commits by count only records of its own epoch, which a majority holds (written or durable, by flush mode)
 * - only voters of the configuration in effect are counted, by node and directory id: a replaced disk is not a member
 */
import { Abstention } from './abstention.js';
import { Configurations } from './configurations.js';
import { Cursors } from './cursors.js';
import { Follower } from './follower.js';
import { invariant } from './invariant.js';
import { Leadership } from './leadership.js';
import { sameMember } from './membership.js';
import type { ProposedMembership } from './membership-change.js';
import { Outbox } from './outbox.js';
import { Output } from './output.js';
import { Roles } from './roles.js';
import type { SteadyFollower, SteadyLeader, SteadyParts } from './steady.js';
import { higherTerm, isHeard } from './terms.js';
import type {
  Configuration,
  HardState,
  LogEnd,
  LogProgress,
  LogView,
  Member,
  Membership,
  Message,
  NodeId,
  PeerStatus,
  RaftOptions,
  Ready,
  Role,
  Sender,
} from './types.js';
import { malformed, validate } from './validate.js';

export class Raft {
  readonly #self: Sender;
  readonly #options: RaftOptions;
  readonly #log: LogView;
  readonly #configurations: Configurations;
  readonly #outbox: Outbox;
  readonly #cursors: Cursors;
  readonly #abstention: Abstention;
  readonly #follower: Follower;
  readonly #roles: Roles;
  #highWatermark: number;
  readonly #output: Output;
  /** The fast path (steady.ts). Set when `ready()` has no output, and cleared by the next input that takes the general path. */
  #steady: SteadyLeader | SteadyFollower | undefined;

  /** @throws RangeError for options that cannot work, RaftInvariantError for a start state that contradicts itself. */
  constructor(options: RaftOptions) {
    validate(options);
    this.#options = options;
    this.#self = options.self;
    this.#log = options.log;
    this.#configurations = new Configurations(options.configurations);
    this.#outbox = new Outbox(options.hardState);
    // A follower gets batches of a term only after persisting that term. If the log has a later epoch than the hard
    // state, the vote may be lost too. That term already has a leader, so record a vote for ourselves to prevent a
    // second vote.
    const { lastEpoch } = options.log;
    const { id: vote } = options.self;
    if (lastEpoch > options.hardState.term) this.#outbox.setState({ ...options.hardState, term: lastEpoch, vote });
    this.#cursors = new Cursors(options.progress, options.countBy);
    const { self, log, uncleanRecovery } = options;
    const allowsUnclean = (): boolean => uncleanRecovery === 'longest-log' || options.allowsUnclean?.() === true;
    this.#abstention = new Abstention({ self, log, allowsUnclean, outbox: this.#outbox, cursors: this.#cursors });
    // The high watermark is at least the log start, since retention deletes only committed records.
    this.#highWatermark = Math.max(options.highWatermark, options.log.start);
    this.#follower = new Follower(this.#followerHost());
    this.#roles = new Roles(this.#rolesHost(), options);
    this.#configurations.committedTo(this.#highWatermark);
    this.#output = new Output(this.#outbox, {
      role: 'follower',
      term: options.hardState.term,
      leader: 0,
      highWatermark: options.highWatermark,
      membership: this.membership,
      isAbstaining: this.isAbstaining,
    });
    this.#abstention.markIfEpochUnknown();
    this.#roles.start(options.provisionalTerm);
  }

  get role(): Role {
    return this.#roles.role;
  }

  get term(): number {
    return this.#outbox.term;
  }

  /** The id of the known leader; 0 if unknown. */
  get leader(): NodeId {
    return this.#roles.leader?.id ?? 0;
  }

  get highWatermark(): number {
    return this.#highWatermark;
  }

  /** This replica may have lost acknowledged data (abstention.ts). */
  get isAbstaining(): boolean {
    return this.#abstention.isAbstaining;
  }

  /** The configuration in effect here. */
  get membership(): Membership {
    const { offset, configuration } = this.#configurations.last;
    return { offset, configuration, committed: offset < this.#highWatermark };
  }

  get committedConfiguration(): Configuration {
    return this.#configurations.committed.configuration;
  }

  get #leadership(): Leadership | undefined {
    return this.#roles.leadership;
  }

  /** The leader's view of its followers; empty on any other node. */
  peers(): readonly PeerStatus[] {
    return this.#leadership?.peers ?? [];
  }

  /** In a group that has never held an election, the next tick starts one. As always, it begins with a pre-vote. */
  hastenFirstElection(): void {
    this.#roles.hastenFirstElection();
  }

  tick(): void {
    if (this.#steady?.leads && this.#steady.isBusy) {
      this.#steady.skipTick();
      return;
    }
    this.#enter();
    if (this.#leadership === undefined) this.#roles.tick();
    else this.#leadership.tick();
  }

  /**
   * On the leader: the caught-up followers if the group is idle, otherwise undefined. The driver may skip ticks while
   * their nodes answer heartbeats, until it makes any other call.
   * @param isAbsent whether this member is unreachable at present, in which case it is not waited for
   */
  quietFollowers(isAbsent: (member: Member) => boolean): readonly Member[] | undefined {
    if (this.#steady?.leads && this.#steady.isBusy) return undefined;
    return this.#leadership?.quietFollowers(isAbsent);
  }

  /**
   * On the leader: the followers if the group is idle, except that they may not know the high watermark. The driver may skip ticks as
   * with `quietFollowers`, but must call `announceCommit` unless it makes another call first.
   * @param needed the least high watermark that they must have been sent
   */
  untoldFollowers(needed: number): readonly Member[] | undefined {
    return this.#steady?.leads ? this.#steady.untoldFollowers(this.#highWatermark, needed) : undefined;
  }

  /** On the leader: sends every follower the high watermark. */
  announceCommit(): void {
    this.#enter();
    this.#leadership?.heartbeat();
  }

  /** On a follower: reports that the leader's last node-level heartbeat arrived `ticksAgo`. */
  leaderHeard(ticksAgo: number): void {
    this.#roles.leaderHeard(ticksAgo);
  }

  /**
   * Reports that node `id` seems to be down. If it is the leader, or the candidate that has our vote, this follower
   * starts to grant pre-votes, and requests them without waiting for its election timeout. If it is the target of a
   * transfer, this leader aborts the transfer. A wrong hint costs at most an election.
   * @param turn decides which voter campaigns first; it must be the same on all replicas of a group
   */
  leaderGone(id: NodeId, turn: number): void {
    this.#enter();
    this.#roles.leaderGone(id, turn);
  }

  /** Handles a peer's message. Messages for another directory id, and replies from non-members, are ignored. */
  step(message: Message): void {
    this.#output.assertWritesTaken();
    const { from, to } = message;
    invariant(to.id === this.#self.id, () => `node ${this.#self.id} was given a message for node ${to.id}`);
    if (!sameMember(to, this.#self) || from.id === to.id) return;
    const problem = malformed(message);
    const highWatermark = problem === undefined ? this.#steady?.step(message, this.#highWatermark) : undefined;
    if (highWatermark !== undefined) {
      this.#highWatermark = highWatermark;
      return;
    }
    if (!isHeard(message, this.#configurations.current)) return;
    this.#enter();
    invariant(problem === undefined, () => `malformed message of node ${from.id}: ${problem}`);
    if (message.term < this.term) this.#onLowerTerm(message);
    else if (message.term === this.term || this.#onHigherTerm(message)) this.#dispatch(message);
  }

  /** Leader: resumes replication after the log has grown, or a `LogView.span` has become readable. */
  accepted(): void {
    if (this.#steady?.leads && this.#steady.covers(this.#highWatermark)) {
      this.#steady.replicate(this.#highWatermark);
      return;
    }
    this.#enter();
    invariant(this.#leadership !== undefined, () => `records were appended on node ${this.#self.id}, a ${this.role}`);
    this.#leadership.replicate();
  }

  logProgress(progress: LogProgress): void {
    this.#output.assertWritesTaken();
    this.#cursors.update(progress, this.#log.end);
    const highWatermark = this.#steady?.advance(this.#highWatermark);
    if (highWatermark !== undefined) {
      this.#highWatermark = highWatermark;
      return;
    }
    this.#enter();
    // Drop any configurations beyond the log end: they came in an append that the log refused.
    this.#configurations.truncateTo(this.#log.end);
    if (this.#leadership !== undefined) {
      this.#leadership.advance();
      return;
    }
    this.#follower.onProgress(this.#roles.leader);
  }

  /** Reports that `state`, and every hard state before it, is on disk. */
  hardStateDurable(state: HardState): void {
    this.#enter();
    this.#outbox.durable(state);
    this.#roles.onHardStateDurable();
  }

  /** Reports that messages in flight to node `id` may be lost. */
  peerUnreachable(id: NodeId): void {
    this.#steady = undefined;
    this.#leadership?.unreachable(id);
  }

  /** The peer has reconnected, perhaps after a restart, so its reported progress is discarded. */
  peerReset(peer: Sender): void {
    this.#enter();
    this.#leadership?.reset(peer);
  }

  /**
   * Leader: replaces the configuration. New voters must be learners now, and are waited for until they have caught up; the
   * outcome is reported in `Ready.membership` and `Ready.changeFailed`.
   * @returns the reason if it is refused
   */
  changeMembership(proposed: ProposedMembership): string | undefined {
    this.#enter();
    if (this.#leadership === undefined) return 'this node is not the leader';
    return this.#leadership.changeMembership(proposed);
  }

  /** Fails a membership change that still waits for its learners, and so has had no effect. Any other change goes on. */
  abandonChange(): void {
    this.#enter();
    this.#leadership?.abandonChange();
  }

  /** On the leader: starts a leadership transfer to this voter. @returns the reason if it is refused */
  transferTo(target: Member): string | undefined {
    this.#enter();
    if (this.#leadership === undefined) return 'this node is not the leader';
    return this.#leadership.transferTo(target);
  }

  /** Whether a leadership transfer is in progress. The driver must append nothing meanwhile, since the target needs the whole log. */
  get isTransferring(): boolean {
    return this.#steady === undefined && this.#leadership?.isTransferring === true;
  }

  /** Requests the offset that a linearizable read must reach. The answer comes in `ready().reads`. */
  readIndex(id: number): void {
    this.#enter();
    if (this.#leadership === undefined) this.#output.answer({ id, highWatermark: -1 });
    else this.#leadership.readIndex(id);
  }

  /**
   * Pauses or resumes commits. While paused, a leader replicates and confirms reads, but does not advance its high
   * watermark. The pause ends with the leadership. It is safe, since committing later is always allowed.
   */
  holdCommits(isHeld: boolean): void {
    this.#enter();
    this.#leadership?.holdCommits(isHeld);
  }

  /** Reports that this node has lost data that it acknowledged. It abstains until it holds a leader's whole log again. */
  forget(): void {
    this.#enter();
    if (this.role !== 'follower') this.#roles.becomeFollower(this.term);
    this.#abstention.mark();
  }

  /** Marks the log corrupted or repaired. A corrupted replica votes and counts for commits, but does not lead. */
  setDamaged(isDamaged: boolean): void {
    this.#enter();
    this.#roles.setDamaged(isDamaged);
  }

  /** A replica that stands aside gives up its leadership, and campaigns only after several election timeouts without a leader. */
  standAside(isAside: boolean): void {
    this.#enter();
    this.#roles.standAside(isAside);
  }

  /**
   * The operator's `longest-log` override, for when a majority abstains: a log that reaches `longest` may lead, even if that
   * loses records. It lasts until recovery, or ten election timeouts, and has no effect while a leader is heard.
   */
  allowUnclean(longest: LogEnd): void {
    this.#enter();
    if (!this.#roles.hearsLeader) this.#abstention.allowUnclean(longest);
  }

  /** The driver's next work, or undefined. Each item is returned once. */
  ready(): Ready | undefined {
    if (this.#steady !== undefined) return this.#output.takeSteady(this.#highWatermark);
    const ready = this.#output.take(this);
    if (ready === undefined) this.#steady = this.#roles.steady(this.#steadyParts());
    return ready;
  }

  /** Leaves the fast path, whose assumptions this input may break. */
  #enter(): void {
    this.#output.assertWritesTaken();
    this.#steady = undefined;
  }

  /** Handles a message with a higher term. @returns whether the message should still be processed */
  #onHigherTerm(message: Message): boolean {
    const what = higherTerm(message, this.#roles.hearsLeader);
    if (what === 'follow') this.#roles.becomeFollower(message.term, message.from);
    else if (message.type === 'append-reply' || message.type === 'heartbeat-reply')
      this.#roles.onOutdated(message.term);
    else if (what === 'enter') this.#roles.becomeFollower(message.term);
    return what !== 'ignore';
  }

  /** Tells a stale leader or candidate the current term, and drops stale replies. */
  #onLowerTerm(message: Message): void {
    switch (message.type) {
      case 'pre-vote':
      case 'vote':
        this.#roles.answer(message, false);
        break;
      case 'append':
      case 'heartbeat':
      case 'reset':
        this.#follower.onStale(message);
        break;
      default:
        break;
    }
  }

  #dispatch(message: Message): void {
    switch (message.type) {
      case 'pre-vote':
      case 'vote':
        this.#roles.onVoteRequest(message);
        break;
      case 'pre-vote-reply':
      case 'vote-reply':
        this.#roles.onVoteReply(message);
        break;
      case 'append':
      case 'heartbeat':
      case 'reset':
        this.#roles.follow(message.from);
        this.#follower.on(message);
        break;
      case 'append-reply':
        this.#leadership?.onAppendReply(message);
        break;
      case 'heartbeat-reply':
        this.#leadership?.onHeartbeatReply(message);
        break;
      case 'timeout-now':
        this.#roles.onTimeoutNow(message);
        break;
    }
  }

  #steadyParts(): SteadyParts {
    return { self: this.#self, log: this.#log, cursors: this.#cursors, outbox: this.#outbox, output: this.#output };
  }

  #rolesHost(): ConstructorParameters<typeof Roles>[0] {
    return {
      self: this.#self,
      log: this.#log,
      configurations: this.#configurations,
      outbox: this.#outbox,
      abstention: this.#abstention,
      follower: this.#follower,
      lead: () => {
        // Records of earlier epochs become committed with this batch, and only with it.
        this.#output.write({ type: 'leader-change', epoch: this.term });
        return new Leadership(this.#leadershipHost(), this.#options);
      },
      mayLeadAlone: () => this.#options.mayLeadAlone?.() ?? true,
      goOn: (isAlone) => this.#output.report({ unclean: this.#abstention.goOn(isAlone, this.#highWatermark) }),
    };
  }

  #leadershipHost(): ConstructorParameters<typeof Leadership>[0] {
    return {
      self: this.#self,
      term: this.term,
      log: this.#log,
      cursors: this.#cursors,
      configurations: this.#configurations,
      highWatermark: () => this.#highWatermark,
      advanceHighWatermark: (to) => this.#advanceHighWatermark(to),
      send: (message) => this.#outbox.send(message),
      appendConfiguration: (configuration) => this.#appendConfiguration(configuration),
      changeFailed: (changeFailed) => this.#output.report({ changeFailed }),
      transferFailed: (transferFailed) => this.#output.report({ transferFailed }),
      answer: (read) => this.#output.answer(read),
      stepDown: () => this.#roles.becomeFollower(this.term),
    };
  }

  #appendConfiguration(configuration: Configuration): void {
    this.#output.assertWritesTaken();
    this.#configurations.add({ offset: this.#log.end, configuration });
    this.#output.write({ type: 'configuration', epoch: this.term, configuration });
  }

  #followerHost(): ConstructorParameters<typeof Follower>[0] {
    return {
      self: this.#self,
      log: this.#log,
      cursors: this.#cursors,
      configurations: this.#configurations,
      abstention: this.#abstention,
      term: () => this.term,
      highWatermark: () => this.#highWatermark,
      advanceHighWatermark: (to) => this.#advanceHighWatermark(to),
      write: (write) => this.#output.write(write),
      send: (message) => this.#outbox.send(message),
    };
  }

  #advanceHighWatermark(to: number): void {
    invariant(to >= this.#highWatermark, () => `high watermark would go back from ${this.#highWatermark} to ${to}`);
    invariant(to <= this.#log.end, () => `high watermark ${to} would pass the log's end ${this.#log.end}`);
    this.#highWatermark = to;
    this.#configurations.committedTo(to);
  }
}
