/**
 * One voter of one Raft group, as a pure state machine: messages, ticks and reports of the log go in, a `Ready` comes out. It has
 * no clock, no timers, no IO and no randomness of its own; the same calls in the same order give the same output.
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
 *     the membership is to change       raft.changeMembership(…)    (leader only; a sentence says why not)
 *     another node shall lead            raft.transferTo(member)     (leader only; append nothing while isTransferring)
 *     an operator says longest-log       raft.allowUnclean(longest)  (to all voters: a majority of them forgot)
 *     a linearizable read startsraft.readIndex(id)          (answered by ready.reads)
 *     the log is corrupted, or repaired  raft.setDamaged(…)          (a leader hands over)
 *
 *   Ticks may be left out while nothing is going on, and heartbeats that node heartbeats replace (docs/internals/raft.md, Quiet
 *   groups):
 *     a leader                           while `quietFollowers` names those who need no heartbeat of its own
 *     a follower                         while its leader's process is heard; before anything else: raft.leaderHeard(ago)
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
 *       if (ready.writes.length > 0) raft.logProgress({ generation, written, durable });   // the log's, as they are now
 *     }
 *   }
 *
 * - Writes are *issued* before the next call, not awaited: the log's end moves at once, `written` and `durable` follow.
 * - A truncation must succeed or the node stops. An append may be refused (disk full): to the core it is a lost message.
 * - Who sent a message is known from its connection: node id, directory id and incarnation id, as the handshake said. A
 *   message goes out only to the directory it is addressed to, and only over a connection to the present incarnation.
 * - The messages of one peer's connection must not be delivered once `peerReset` was called for a later one.
 * - Batches that hold a configuration come with it decoded, and leader-change and configuration batches take one offset.
 * - `append` messages to one follower, empty ones too, travel in order (on one connection): one that overtakes another is
 *   rejected, and what was on the way is sent again.
 * - A late tick counts once; an overdue tick should first let waiting messages in, or a busy node deposes its leader.
 *
 * WHAT IT PROMISES (asserted; `RaftInvariantError` means stop the node)
 * - at most one leader in a term; one vote per node and term, durable before it is given
 * - no message leaves while the term and vote it was decided under are not durable
 * - the high watermark never goes back, never passes the log's end, and nothing below it is ever cut
 * - a leader counts records of its own epoch only, held by a majority up to their counted cursor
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
  /** The fast path. Set by an empty `ready()`, and cleared by the next input that takes the general path. */
  #steady: SteadyLeader | SteadyFollower | undefined;

  /** @throws RangeError for options that cannot work, RaftInvariantError for a start state that contradicts itself. */
  constructor(options: RaftOptions) {
    validate(options);
    this.#options = options;
    this.#self = options.self;
    this.#log = options.log;
    this.#configurations = new Configurations(options.configurations);
    this.#outbox = new Outbox(options.hardState);
    // A follower gets batches of a term only after persisting that term. If the term was lost, its vote may be too. That term
    // already has a leader, so record a vote for ourselves, which prevents a second one.
    const { lastEpoch } = options.log;
    const { id: vote } = options.self;
    if (lastEpoch > options.hardState.term) this.#outbox.setState({ ...options.hardState, term: lastEpoch, vote });
    this.#cursors = new Cursors(options.progress, options.countBy);
    const { self, log, uncleanRecovery } = options;
    const allowsUnclean = (): boolean => uncleanRecovery === 'longest-log' || options.allowsUnclean?.() === true;
    this.#abstention = new Abstention({ self, log, allowsUnclean, outbox: this.#outbox, cursors: this.#cursors });
    // Retention deletes committed records only.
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
    this.#roles.start();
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
   * Leader: the caught-up followers if the group is idle, otherwise undefined. Ticks may be left out while their processes answer
   * this one, and as long as nothing else is called.
   * @param isAbsent whether nothing can be sent to this member at present: it is not waited for
   */
  quietFollowers(isAbsent: (member: Member) => boolean): readonly Member[] | undefined {
    if (this.#steady?.leads && this.#steady.isBusy) return undefined;
    return this.#leadership?.quietFollowers(isAbsent);
  }

  /** Follower: a node heartbeat from the leader arrived `ticksAgo`. */
  leaderHeard(ticksAgo: number): void {
    this.#roles.leaderHeard(ticksAgo);
  }

  /**
   * Node `id` seems to be gone. If it is the leader, or the candidate that has our vote, this follower grants pre-votes from now
   * on, and asks for them without waiting for its clock. If it is the target of a transfer, this leader aborts the transfer. A
   * wrong hint costs at most an election: nothing else depends on it.
   * @param turn the same on all replicas of a group: decides which voter asks first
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
    // Drop the configurations of an append that the log refused.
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

  /** Messages in flight to node `id` may be lost. */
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

  /** Leader: asks this voter to lead. @returns the reason if it is refused */
  transferTo(target: Member): string | undefined {
    this.#enter();
    if (this.#leadership === undefined) return 'this node is not the leader';
    return this.#leadership.transferTo(target);
  }

  /** Leader: another node is about to lead, and must have the whole log for that. Append nothing meanwhile. */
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
   * While held, a leader replicates and confirms reads, but its high watermark stays where it is. The hold ends with the leadership.
   * Safety is not affected: to commit later is always allowed.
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

  /** @returns whether to take the message */
  #onHigherTerm(message: Message): boolean {
    const what = higherTerm(message, this.#roles.hearsLeader);
    if (what === 'follow') this.#roles.becomeFollower(message.term, message.from);
    else if (message.type === 'append-reply' || message.type === 'heartbeat-reply')
      this.#roles.onOutdated(message.term);
    else if (what === 'enter') this.#roles.becomeFollower(message.term);
    return what !== 'ignore';
  }

  /** A stale leader or candidate learns the term it missed; stale answers are dropped. */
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
