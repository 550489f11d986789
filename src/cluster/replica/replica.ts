/**
 * One replica: drives one Raft group over one log. The Raft core decides, the log stores, and this class executes each
 * `Ready` in the required order. The leader's duties are in partition-leader.ts, and the writes in log-writes.ts.
 *
 * Each event-loop turn has two phases. Messages are stepped as they arrive, because the core must see each write done
 * before its next input; produced batches are only appended. At the end of the turn the node calls `pass`, which tells
 * the core once how far the log got, and answers every request that this completed.
 *
 * Failures. With a corrupted log, the replica votes and acknowledges, but does not lead until it is repaired
 * (repairer.ts). On a full disk, producers are refused, a follower treats the append as lost, and a new leader that
 * cannot store its first batch restarts as a follower from what its log holds. The node handles a failed disk or a
 * broken invariant (`ReplicaHost`).
 */
import { termOfAttempt } from '../../controller/fences.js';
import { invariant, VarveError } from '../../errors.js';
import { supports } from '../../features.js';
import type { Log } from '../../log/log.js';
import { UNKNOWN_TERM } from '../../raft/abstention.js';
import { OtherHistoryError } from '../../raft/invariant.js';
import { isSoleVoter } from '../../raft/membership.js';
import type { ProposedMembership } from '../../raft/membership-change.js';
import type { Raft } from '../../raft/raft.js';
import type {
  Configuration,
  HardState,
  LogEnd,
  LoggedConfiguration,
  Member,
  Membership,
  Message,
  NodeId,
  Ready,
  Role,
  Sender,
} from '../../raft/types.js';
import type { RemoteLog } from '../../tier/remote-log.js';
import type { PartitionStatus, UncleanRecovery } from '../status.js';
import { encodeConfiguration } from '../wire/control-batches.js';
import { Backpressure } from './backpressure.js';
import { storeWrite } from './log-writes.js';
import { MessageSender } from './message-sender.js';
import { MissedDeletionError, MissedDeletions } from './missed-deletions.js';
import { type Marker, PartitionLeader } from './partition-leader.js';
import { inTurn, turnOf } from './preferred-leaders.js';
import type { ProduceRequest } from './produce-request.js';
import { configurationsOf, raftOptions } from './raft-options.js';
import { ReadAhead } from './read-ahead.js';
import { ReplicaAssignment } from './replica-assignment.js';
import { ReplicaDeletion } from './replica-deletion.js';
import type { ReplicaHost, ReplicaPolicy } from './replica-host.js';
import { statusOf } from './replica-status.js';
import { GroupBudget, LearnerThrottle } from './replication-budget.js';
import { commitsAsSafely, type Takeover } from './takeover.js';
import { describeLoss, fenced, uncleanRecoveryOf } from './unclean-recovery.js';
import type { Watchers } from './watchers.js';

/** How many ticks a replica pauses after a full disk kept it from storing its first batch as leader. */
const FULL_DISK_PAUSE_TICKS = 20;
/** How many ticks a replica pauses after its Raft core has requested corrupted data. */
const DAMAGE_PAUSE_TICKS = 1;

export class Replica {
  readonly log: Log;
  readonly name: string;
  readonly host: ReplicaHost;
  readonly policy: ReplicaPolicy;
  /** Notified when the high watermark, the log start, the leadership or the log's health has changed. */
  readonly watchers: Watchers;
  readonly assignment = new ReplicaAssignment(this);
  /** Set by the node while this replica's `pass` is scheduled. */
  scheduled = false;
  /** Set by the node's clock while this replica gets ticks; otherwise it is quiesced (group-clock.ts). */
  isAwake = false;
  /** A state machine runs on this log: clients may read it, and nobody else writes to it. */
  isMachine = false;
  /** Until this monotonic time, clients may be reading from followers, so the leader announces each commit at once. */
  followerReadsUntil = Number.NEGATIVE_INFINITY;
  /** Ticks since `followerReadsUntil` was set. The replica keeps ticking until the Raft core picks that up at its next heartbeat. */
  ticksSinceFollowerReads = Number.POSITIVE_INFINITY;
  /** The monotonic time at which the replica last lost its leader, or was opened. */
  leaderLostAt: number;
  /** Set while a backup copies this log, to keep its state machine from trimming it. */
  trimHold: { readonly ended: Promise<void>; renew(): void; end(): void } | undefined;

  #raft: Raft;
  #role: Role = 'follower';
  #term: number;
  #leader: NodeId = 0;
  #highWatermark: number;
  /** The end offset of this term's leader-change batch. No read is served until it is committed. */
  #leaderChangeEnd = Number.POSITIVE_INFINITY;
  #appended = false;
  #healthChanged = false;
  #pauseTicks = 0;
  #ticksBeforeFirstTerm = 0;
  #stopped: VarveError | undefined;
  #isFenced = false;
  #standsAside = false;
  #uncleanRecovery: UncleanRecovery | null = null;
  /** @see RaftOptions.provisionalTerm */
  #provisionalTerm: number | undefined;
  /** The number of pending writes that save the hard state or discard the log. */
  #unsaved = 0;
  readonly #firstGeneration: number;
  /** The partition's initial voters; undefined to use the cluster's initial voters. */
  readonly #initialVoters: readonly Member[] | undefined;
  readonly #deletion: ReplicaDeletion;
  readonly #backpressure = new Backpressure(this);
  readonly #missed = new MissedDeletions(this);
  readonly #leading: PartitionLeader;
  readonly #messages: MessageSender;
  readonly #readAhead: ReadAhead;
  readonly #budget: GroupBudget;
  readonly learnerThrottle: LearnerThrottle;

  /**
   * @param initialVoters the partition's initial voters, which never change; the first is the preferred leader.
   * Undefined to use the cluster's initial voters
   */
  constructor(
    log: Log,
    host: ReplicaHost,
    initialVoters: readonly Member[] | undefined,
    policy: ReplicaPolicy,
    watchers: Watchers,
  ) {
    this.policy = policy;
    this.watchers = watchers;
    this.#initialVoters = initialVoters;
    this.log = log;
    this.name = `${log.topic}-${log.partition}`;
    this.host = host;
    this.leaderLostAt = host.now();
    this.#term = log.hardState.term;
    this.#highWatermark = log.highWatermark;
    this.#firstGeneration = log.generation;
    this.#deletion = new ReplicaDeletion(
      log,
      this.name,
      () => watchers.notify(),
      (error) => host.warn(this, 'delete-failed', error),
    );
    const lookAgain = (): void => {
      this.#appended = true;
      host.schedule(this);
    };
    this.#leading = new PartitionLeader(this, {
      deletion: this.#deletion,
      core: () => this.#raft,
      appended: lookAgain,
      guard: (action) => this.#guard(action),
      drain: () => this.#drain(),
    });
    this.#messages = new MessageSender(log, host, (run) => {
      if (this.#isOut) return;
      this.#guard(run);
      host.schedule(this);
    });
    this.#readAhead = new ReadAhead(log, lookAgain, () => this.#leading.needsCatchUp);
    const isLearner = (peer: NodeId): boolean =>
      this.#raft.membership.configuration.learners.some(({ id }) => id === peer);
    this.learnerThrottle = new LearnerThrottle(isLearner, host.now);
    this.#budget = new GroupBudget((peer) => host.budgetOf(peer), this.learnerThrottle, lookAgain, {
      // Data counts as old (catch-up traffic) if it was read from disk and is committed, so no producer waits for it.
      isOld: () => this.#readAhead.coldEnd <= log.highWatermark,
      now: host.now,
    });
    this.#raft = this.#createCore();
    log.mayRemoveMarkers = () => supports(policy.commonLevel?.() ?? 0, 'marker-compaction');
    log.compactionLimits = {
      mayCleanUp: () => host.mayCleanUp(this),
      keepsTombstonesFrom: () => {
        if (policy.migration?.() !== undefined) return 0;
        // Without this, a follower that copies the log for longer than `deleteRetentionMs` would be reset again and again.
        const connected = this.#raft.peers().filter((peer) => host.isConnected(peer));
        return Math.min(...connected.map(({ written }) => written));
      },
    };
    log.onProgress = lookAgain;
    log.onHealth = () => {
      this.#healthChanged = true;
      host.schedule(this);
      host.onHealth(this);
    };
    // The Raft core of a sole voter has work to do from the start.
    host.schedule(this);
    host.wake(this);
  }

  get role(): Role {
    return this.#role;
  }

  get term(): number {
    return this.#term;
  }

  /** The leader's node id; 0 if unknown. */
  get leader(): NodeId {
    return this.#leader;
  }

  /** The committed start of the local log. A new leader's log may still hold records whose deletion was acknowledged. */
  get start(): number {
    return this.#deletion.start;
  }

  /** The committed description of a tiered partition's uploaded segments. */
  get remote(): RemoteLog | undefined {
    return this.#deletion.remote;
  }

  /** The first readable offset, as clients see it. It may lie in the remote log. */
  get firstOffset(): number {
    return this.remote?.denseStart ?? this.log.hidden.toDense(this.start);
  }

  /** The first readable offset as a raw offset, and the number of hidden batches below it. */
  get wholeStart(): { readonly start: number; readonly hiddenBelow: number } {
    const start = this.remote?.start ?? this.start;
    return { start, hiddenBelow: start - this.firstOffset };
  }

  get highWatermark(): number {
    return this.#highWatermark;
  }

  get isLeader(): boolean {
    return this.#role === 'leader';
  }

  /** Whether this replica leads and has committed in its term. Before that, it does not know how far the log is committed. */
  get mayRead(): boolean {
    return this.#role === 'leader' && this.#highWatermark >= this.#leaderChangeEnd;
  }

  get isTransferring(): boolean {
    return this.#raft.isTransferring;
  }

  get membership(): Membership {
    return this.#raft.membership;
  }

  /** Every configuration in the log's history, from the initial one on. */
  get configurations(): readonly Configuration[] {
    return this.loggedConfigurations.map(({ configuration }) => configuration);
  }

  get loggedConfigurations(): readonly LoggedConfiguration[] {
    return configurationsOf(this.log, this.#founding, this.name);
  }

  /** The in-sync replicas, which only the leader knows; empty elsewhere. */
  get inSyncReplicas(): readonly NodeId[] {
    return this.#leading.inSyncReplicas;
  }

  /** On the leader: whether any voter is not replicating, or abstains. */
  get isUnderReplicated(): boolean {
    return this.#raft.peers().some(({ voter, state, forgetful }) => voter && (state !== 'replicate' || forgetful));
  }

  /** On the leader: whether every other replica has reported that its log reaches `end`, and holds a batch of this term. */
  haveAllReached(end: number, cursor: 'written' | 'durable'): boolean {
    return this.#raft.peers().every((peer) => peer[cursor] >= Math.max(end, this.#leaderChangeEnd));
  }

  /** True until a replica that may have lost data has caught up with a leader. */
  get isAbstaining(): boolean {
    return this.#raft.isAbstaining || (this.#isOut && this.log.hardState.forgot !== undefined);
  }

  /** True from `loseTerms` until `regainTerm` or an unclean recovery. No leader's message may be stepped meanwhile (term-recovery.ts). */
  get hasLostTerms(): boolean {
    return this.log.hardState.forgot === UNKNOWN_TERM;
  }

  get stopped(): VarveError | undefined {
    return this.#stopped;
  }

  /** The number of truncations since the replica was opened. */
  get truncations(): number {
    return this.log.generation - this.#firstGeneration;
  }

  status(): PartitionStatus {
    const { waitingProduces } = this.#leading;
    return statusOf(this, { waitingProduces, uncleanRecovery: this.#uncleanRecovery, followers: this.#raft.peers() });
  }

  /** For the node's log: the offsets that a cut at `from` discards, and the leader on whose word that happens. */
  describeCut(from = this.log.start): Readonly<Record<string, number>> {
    const { end, lastEpoch, highWatermark } = this.log;
    return { from, to: end, lastEpoch, highWatermark, leader: this.#raft.leader, term: this.#raft.term };
  }

  /** Passes an already validated Raft message to this group's core. */
  step(message: Message): void {
    if (this.#isOut) return;
    const { type, term, from } = message;
    const isFromLeader = (type === 'append' || type === 'heartbeat') && term === this.#term && from.id === this.#leader;
    this.#enter(isFromLeader);
    try {
      this.#raft.step(message);
      this.#drain();
      if (type === 'append-reply' && this.#role === 'leader') this.#leading.onAcknowledged(from.id);
      // Abstention ends only when the leader's log is durable here, and flush=none would never fsync it, so request an fsync. The store
      // reports any failure.
      if (type === 'heartbeat' && this.isAbstaining && this.log.durable < this.log.end)
        this.log.flush().catch(() => {});
    } catch (error) {
      this.#onError(error);
    }
  }

  /** Advances the Raft clock by one tick. Ticks are skipped while the replica is quiesced (group-clock.ts). */
  tick(): void {
    if (this.#stopped !== undefined) return;
    if (this.#pauseTicks > 0) {
      if (--this.#pauseTicks === 0) this.#guard(() => this.#restartCore());
      return;
    }
    this.#guard(() => {
      if (this.#term === 0 && this.#isDueToLeadFirst()) this.#raft.hastenFirstElection();
      this.#raft.tick();
      this.#drain();
    });
  }

  /**
   * Whether a new partition's preferred leader should campaign now, so that clients need not wait for an election
   * timeout. It campaigns at ticks 1, 2, 4 …, since the other replicas may not be open yet.
   */
  #isDueToLeadFirst(): boolean {
    if (this.#initialVoters?.[0]?.id !== this.host.self.id) return false;
    const ticks = ++this.#ticksBeforeFirstTerm;
    return (ticks & (ticks - 1)) === 0;
  }

  quietFollowers(isAbsent: (member: Member) => boolean): readonly Member[] | undefined {
    return this.#raft.quietFollowers(isAbsent);
  }

  /** The commit of a control batch is not deferred, since followers act on it: a deletion frees their disks. */
  untoldFollowers(): readonly Member[] | undefined {
    return this.#raft.untoldFollowers(this.log.controlEnd!);
  }

  announceCommit(): void {
    if (this.#isOut) return;
    this.#guard(() => {
      this.#raft.announceCommit();
      this.#drain();
    });
  }

  leaderHeard(ticksAgo: number): void {
    this.#raft.leaderHeard(ticksAgo);
  }

  /** Called when an alarm is due. */
  expire(now: number): void {
    this.#leading.expire(now);
  }

  /** Called when the data connection to a peer was lost, possibly with messages in flight. */
  peerUnreachable(peer: NodeId): void {
    if (this.#isOut) return;
    this.#guard(() => this.#raft.peerUnreachable(peer));
    this.#leading.updateInSync();
  }

  /** Called when the peer's address refuses connections. @see Raft.leaderGone */
  peerGone(peer: NodeId): void {
    if (this.#isOut || (this.#leader !== peer && this.#leader !== 0 && !this.#raft.isTransferring)) return;
    this.#guard(() => {
      this.#raft.leaderGone(peer, turnOf(this.log.topicId, this.log.partition));
      this.#drain();
    });
  }

  /** Resets a peer's progress after a reconnection, since it may be a new process. */
  peerReset(peer: Sender): void {
    if (this.#isOut) return;
    this.#guard(() => {
      this.#raft.peerReset(peer);
      this.#drain();
    });
  }

  /** Whether producers should wait for the disk. Only a leader throttles them; any other replica must answer NOT_LEADER. */
  get throttled(): boolean {
    return this.isLeader && this.log.throttled;
  }

  /** Resolves when `throttled` has ended. @throws VarveError as `Log.whenWritable` */
  whenWritable(): Promise<void> {
    return this.#backpressure.whenWritable();
  }

  produce(
    request: ProduceRequest,
    part: number,
    body: Buffer,
    start: number,
    end: number,
    expectedOffset?: number,
  ): void {
    this.#leading.produce(request, part, body, start, end, expectedOffset);
  }

  /** @internal */
  restore(request: ProduceRequest, batches: Buffer): void {
    this.#leading.restore(request, batches);
  }

  endTransaction(request: ProduceRequest, marker: Marker): void {
    this.#leading.endTransaction(request, marker);
  }

  /** The offset below which retention may delete the local log. */
  retentionPoint(): number {
    return this.#deletion.retentionPoint();
  }

  /** @see PartitionLeader.blocksDeletion @internal */
  get blocksDeletion(): boolean {
    return this.#leading.blocksDeletion;
  }

  deleteBefore(offset: number): Promise<void> {
    return this.#leading.deleteBefore(offset);
  }

  /**
   * Commits the next version of the remote log, and deletes the local records below `localStart` on all replicas.
   * @throws VarveError NOT_LEADER, OUTCOME_UNKNOWN
   */
  changeRemote(change: (latest: RemoteLog | undefined) => RemoteLog, localStart = 0): Promise<void> {
    return this.#leading.deleteBefore(Math.max(localStart, this.log.start), change);
  }

  changeMembership(wanted: ProposedMembership): Promise<void> {
    return this.#leading.changeMembership(wanted);
  }

  /** @see Raft.abandonChange */
  abandonChange(): void {
    if (this.#isOut) return;
    this.#guard(() => {
      this.#raft.abandonChange();
      this.#drain();
    });
  }

  readIndex(): Promise<number> {
    return this.#leading.readIndex();
  }

  holdCommits(isHeld: boolean): void {
    if (this.#isOut) return;
    this.#guard(() => {
      this.#raft.holdCommits(isHeld);
      this.#drain();
    });
  }

  get standsAside(): boolean {
    return this.#standsAside;
  }

  /** @see Raft.standAside */
  standAside(isAside: boolean): void {
    if (isAside === this.#standsAside) return;
    this.#standsAside = isAside;
    if (this.#isOut) return;
    this.#guard(() => {
      this.#raft.standAside(isAside);
      this.#drain();
    });
  }

  transferLeadership(nodeId: NodeId): Promise<void> {
    return this.#leading.transferLeadership(nodeId);
  }

  /**
   * Permits an unclean recovery: the log ending at `longest` may lead, and the new leader reports the loss in
   * `status().uncleanRecovery`. The permission must reach the voters. It ends once used, and has no effect while there is a
   * leader.
   */
  allowUncleanRecovery(longest: LogEnd): void {
    if (this.#stopped !== undefined) throw this.#stopped;
    if (this.#isOut) return;
    this.#guard(() => {
      this.#raft.allowUnclean(longest);
      this.#drain();
    });
  }

  /**
   * Appends a configuration without an election: moves/recovery-steps.ts has the conditions. It is one batch, so a crash leaves all or
   * nothing. The term is stored first, so that no crash lets the replica campaign in an epoch that is reserved for another.
   * @throws VarveError CHANGE_FAILED, DISK_FULL, DISK_FAILED
   */
  async takeOver({ configuration, epoch, term, lostFrom }: Takeover): Promise<void> {
    const { log, host } = this;
    if (this.#isOut || this.#unsaved > 0)
      throw new VarveError('CHANGE_FAILED', `${this.name}: the replica is stopped or busy: try again`);
    invariant(log.lastEpoch < epoch && epoch <= term, `${this.name}: a takeover begins a new epoch`);
    const state = term > log.hardState.term ? { ...log.hardState, term, vote: host.self.id } : log.hardState;
    // The core stays paused, and is rebuilt once both writes are durable.
    this.#unsaved++;
    try {
      await new Promise<void>((resolve) => this.#restartWith(state, resolve));
      if (this.#stopped !== undefined) throw this.#stopped;
      storeWrite(this, this.#deletion, this.#missed, { type: 'configuration', epoch, configuration }, lostFrom);
      this.#provisionalTerm = configuration.isProvisional ? termOfAttempt(epoch) : undefined;
      await log.flush();
    } finally {
      this.#unsaved--;
    }
    if (lostFrom !== undefined)
      this.#uncleanRecovery = uncleanRecoveryOf(log, { end: lostFrom, isAlone: false }, state.term + 1);
  }

  /** Stops leading under a provisional configuration. */
  endAttempt(): void {
    if (!this.#isOut) this.#guard(() => this.#restartWith(this.log.hardState));
  }

  /** The epoch of the log's last configuration, if that is provisional. */
  get provisionalEpoch(): number | undefined {
    const { offset, configuration } = this.loggedConfigurations.at(-1)!;
    return configuration.isProvisional ? this.log.epochAt(offset) : undefined;
  }

  /** Whether a direct takeover has left so few voters that a commit would rest on fewer copies than before. */
  get awaitsCopies(): boolean {
    const owed = this.policy.owedReplicas?.() ?? 0;
    if (owed === 0) return false;
    const { voters, isProvisional } = this.membership.configuration;
    return !isProvisional && !commitsAsSafely(voters.length, owed);
  }

  /** The replicas that a write under acks=all needs. The setting is capped at the number of voters that the partition should have. */
  get minInSyncReplicas(): number {
    // State machines ignore the setting: they answer a command once it is committed.
    const wanted = this.isMachine ? 1 : this.policy.minInSyncReplicas();
    if (wanted === 1) return 1;
    const { length } = this.membership.configuration.voters;
    return wanted <= length ? wanted : Math.min(wanted, Math.max(length, this.policy.recoveringReplicas?.() ?? 0));
  }

  /** Whether an operator's setting lets this replica discard acknowledged records that the leader lacks. */
  get mayDiscardRecords(): boolean {
    return this.host.uncleanRecovery === 'longest-log' || this.policy.allowsUncleanRecovery();
  }

  /** Whether the replica has stopped because the leader's log lacks records that were committed here. */
  get isFenced(): boolean {
    return this.#isFenced;
  }

  get isResetDelayed(): boolean {
    return this.#missed.isDelayed;
  }

  /** Called once the cluster's initial voters are known. */
  founded(): void {
    if (this.#initialVoters !== undefined || this.log.configurations.length > 0) return;
    if (this.#stopped === undefined) this.#guard(() => this.#restartCore());
  }

  notLeader(): VarveError {
    if (this.membership.configuration.isProvisional)
      return new VarveError('NOT_LEADER', `${this.name} is being recovered, and serves once enough nodes have a copy`);
    const leader = this.#leader !== 0 && this.#leader !== this.host.self.id ? `the leader is node ${this.#leader}` : '';
    const mine = this.#role === 'leader' ? 'the new leader has not committed in its term yet' : leader;
    return new VarveError('NOT_LEADER', `${this.name}: ${mine || 'the leader is unknown'}`);
  }

  /**
   * Maps a read error to the client's error. Corruption becomes the retriable NOT_LEADER, since another replica is
   * about to take over. It stays CORRUPT_LOG only if this replica keeps leading: as the only voter, or after an unclean
   * recovery.
   */
  readFailure<T>(error: T): T | VarveError {
    if (!(error instanceof VarveError) || error.code !== 'CORRUPT_LOG' || this.log.health === 'sound') return error;
    const isJudged = this.log.health === 'damaged' && !this.#healthChanged;
    const keepsLeading = this.isLeader && isJudged && !this.#raft.isTransferring;
    if (keepsLeading || isSoleVoter(this.membership.configuration, this.host.self)) return error;
    const message = `${this.name}: the log on node ${this.host.self.id} is corrupted, and another replica is taking over`;
    return new VarveError('NOT_LEADER', message, { cause: error });
  }

  /** Runs at the end of an event-loop turn: tells the Raft core how far the log got, and answers the requests that this completed. */
  pass(): void {
    if (!this.#isOut) {
      this.#enter(!this.#healthChanged);
      try {
        if (this.#appended) {
          this.#appended = false;
          if (this.#role === 'leader') this.#raft.accepted();
          this.#reportProgress();
        }
        if (this.#healthChanged) {
          // Apply the core's pending writes first.
          this.#drain();
          this.#judgeHealth();
        }
        this.#drain();
      } catch (error) {
        this.#onError(error);
      }
    }
    if (this.#role === 'leader') this.#leading.completeStored();
  }

  /** Leaves replication and fails pending requests. Committed data stays readable. */
  stop(reason: VarveError): void {
    if (this.#stopped !== undefined) return;
    this.#stopped = reason;
    this.log.onProgress = undefined;
    this.#budget.clear();
    this.#leader = 0;
    this.#role = 'follower';
    this.#leading.end(reason.message);
    this.watchers.notify();
  }

  /** Discards the log of a partition that has moved to `members` (left-replica.ts). @returns false if paused or stopped */
  leave(members: readonly Member[]): boolean {
    if (this.#isOut) return false;
    this.#guard(() => this.#giveUp({ voters: members, outgoing: [], learners: [] }));
    return true;
  }

  /** Records that the disk may have lost any terms, votes and records of this replica. */
  loseTerms(): void {
    if (!this.hasLostTerms) this.#guard(() => this.#restartWith({ ...this.log.hardState, forgot: UNKNOWN_TERM }));
  }

  /** Takes the term of a leader that a majority without this replica has confirmed. Its own vote in that term may be lost, so it counts as given. */
  regainTerm(term: number, leader: NodeId): void {
    if (!this.hasLostTerms || this.#stopped !== undefined) return;
    const own = this.log.hardState;
    const state = term > own.term ? { term, vote: leader } : { term: own.term, vote: own.vote || leader };
    this.#guard(() => this.#restartWith({ ...state, forgot: term }));
  }

  /** Resolves when all deletions in progress have finished. */
  idle(): Promise<void> {
    return this.#deletion.idle();
  }

  get #isOut(): boolean {
    return this.#stopped !== undefined || this.#pauseTicks > 0;
  }

  /** The initial configuration, which applies while the log has none. */
  get #founding(): Configuration {
    const { topicId, partition } = this.log;
    const voters = this.#initialVoters ?? inTurn(this.host.initialVoters(), topicId, partition);
    return { voters, outgoing: [], learners: [] };
  }

  #createCore(): Raft {
    const { log, host } = this;
    this.#budget.clear();
    const raft = host.createCore(
      raftOptions(
        log,
        this.#readAhead,
        this.#budget,
        host,
        this.#founding,
        this.name,
        this.#backpressure.takeProgress(),
        (follower) => host.speaksFor(this, follower),
        // Require current settings: after a restart, this node may not know yet that `uncleanRecovery` was turned off.
        () => this.policy.allowsUncleanRecovery() && host.hasItsSettings(this),
        this.#provisionalTerm,
      ),
      log,
    );
    raft.setDamaged(this.log.health !== 'sound');
    raft.standAside(this.#standsAside);
    return raft;
  }

  /**
   * Reports the log's health to Raft. Suspected corruption bars a replica from becoming leader; only confirmed
   * corruption ends a leadership.
   */
  #judgeHealth(): void {
    this.#healthChanged = false;
    const { health } = this.log;
    if (health === 'sound') {
      this.#deletion.readStored();
      this.watchers.notify();
    }
    this.#raft.setDamaged(health === 'damaged' || (health === 'suspect' && this.#role !== 'leader'));
  }

  #reportProgress(): void {
    this.#raft.logProgress(this.#backpressure.takeProgress());
  }

  /** Processes the Raft core's `Ready` output until there is none left. */
  #drain(): void {
    for (;;) {
      const ready = this.#raft.ready();
      if (ready === undefined) {
        if (this.#role === 'leader' && this.#leading.recordMembership()) continue;
        return;
      }
      for (const write of ready.writes) {
        const lostFrom = write.type === 'leader-change' ? this.#lossOfElection(ready) : undefined;
        storeWrite(this, this.#deletion, this.#missed, write, lostFrom);
        if (write.type === 'leader-change') this.#leaderChangeEnd = this.log.end;
      }
      if (ready.hardState !== undefined) this.#save(ready.hardState);
      if (ready.messages.length > 0) this.#messages.send(ready.messages);
      if (ready.highWatermark !== undefined) this.#advance(ready.highWatermark);
      if (ready.leadership !== undefined) this.#setLeadership(ready.leadership);
      if (ready.membership !== undefined) this.host.onMembership(this);
      if (ready.abstaining !== undefined) this.host.onAbstention(this, ready.abstaining);
      // A recovery records its loss itself.
      if (
        ready.unclean !== undefined &&
        this.#raft.term !== this.#provisionalTerm &&
        this.#uncleanRecovery?.epoch !== this.#raft.term
      ) {
        this.#uncleanRecovery = uncleanRecoveryOf(this.log, ready.unclean, this.#raft.term);
        this.host.warn(this, 'unclean-recovery', new Error(describeLoss(this.#uncleanRecovery)));
      }
      if (ready.membership ?? ready.changeFailed ?? ready.transferFailed ?? ready.reads) this.#leading.take(ready);
      if (ready.writes.length > 0) {
        if (ready.writes.some(({ type }) => type === 'leader-change' || type === 'configuration'))
          this.#raft.accepted();
        this.#reportProgress();
      }
    }
  }

  /**
   * The offset from which the election that this replica has just won gives up records. A survivor leaves its gap in the provisional
   * term, so that every receiver has it before anything commits.
   */
  #lossOfElection({ unclean }: Ready): number | undefined {
    if (this.#raft.term === this.#provisionalTerm) return this.policy.keptEnd?.();
    return unclean?.isAlone === false ? unclean.end : undefined;
  }

  #save(state: HardState, onSaved?: () => void): void {
    const raft = this.#raft;
    this.#unsaved++;
    this.log.saveHardState(state, () => {
      this.#unsaved--;
      onSaved?.();
      // Stop if the core was replaced or has failed. A replacement has already started from the log's hard state.
      if (raft !== this.#raft || this.#isOut) return;
      this.#guard(() => {
        raft.hardStateDurable(state);
        this.#drain();
      });
    });
  }

  #advance(to: number): void {
    const { log } = this;
    this.#deletion.apply(to);
    log.advanceHighWatermark(to);
    this.#highWatermark = to;
    if (this.isMachine) this.host.onCommands?.(this);
    if (this.#role === 'leader') {
      this.#leading.completeCommitted(to);
      this.#deletion.complete(to);
    }
    this.watchers.notify();
  }

  #setLeadership(leadership: NonNullable<Ready['leadership']>): void {
    this.host.wake(this);
    const led = this.#role === 'leader';
    const sameReign = led && leadership.role === 'leader' && leadership.term === this.#term;
    this.#role = leadership.role;
    this.#term = leadership.term;
    if (this.#leader !== 0) this.leaderLostAt = this.host.now();
    this.#leader = leadership.leader;
    if (led && !sameReign) {
      this.#leading.end('this node is no longer the leader; the request may or may not take effect');
    }
    if (leadership.role !== 'leader') this.#leaderChangeEnd = Number.POSITIVE_INFINITY;
    else this.#leading.begin();
    this.watchers.notify();
    this.host.onLeadership(this);
  }

  /** Runs a call into the Raft core and handles its errors (some callers inline this). A core is not reused after it or its log throws. */
  #guard(action: () => void): void {
    this.#enter(false);
    try {
      action();
    } catch (error) {
      this.#onError(error);
    }
  }

  /**
   * Wakes a quiesced replica before it takes input.
   * @param isRoutine true for the leader's records and for log progress, which do not wake a follower. It wakes when
   * its leader's node falls silent.
   */
  #enter(isRoutine: boolean): void {
    if (isRoutine && this.#role === 'follower' && this.#leader !== 0) return;
    if (!this.isAwake) this.host.wake(this);
    this.#leading.watchInSync();
  }

  #onError(error: unknown): void {
    this.host.wake(this);
    if (error instanceof OtherHistoryError) this.#onOtherHistory(error);
    else if (error instanceof MissedDeletionError) this.#copyAnew(error);
    else if (!(error instanceof VarveError)) this.host.onFatal(error);
    else if (error.code === 'DISK_FAILED') this.host.onDiskFailed(error);
    else if (error.code === 'DISK_FULL') this.#pause(error, 'disk-full', FULL_DISK_PAUSE_TICKS);
    else if (error.code === 'CLOSED') this.stop(error);
    else if (error.code === 'CORRUPT_LOG') this.#pause(error, 'damaged', DAMAGE_PAUSE_TICKS);
    else this.host.onFatal(error);
  }

  /**
   * Pauses the replica after its log could not do what the Raft core had decided. The core is then out of step, and is replaced after a
   * while.
   */
  #pause(error: VarveError, event: string, ticks: number): void {
    this.#pauseTicks = ticks;
    this.host.warn(this, event, error);
    this.#setLeadership({ role: 'follower', term: this.#term, leader: 0 });
  }

  /**
   * Handles a leader that lacks records committed here. They cannot be truncated, so the whole log must be discarded.
   * That needs an operator's permission, unless the leader is the only voter.
   */
  #onOtherHistory(error: OtherHistoryError): void {
    const { leader, committedConfiguration: committed } = this.#raft;
    const isLeaderAlone = committed.voters.some((voter) => voter.id === leader && isSoleVoter(committed, voter));
    if (isLeaderAlone || this.mayDiscardRecords) {
      this.host.warn(this, 'log-given-up', error, this.describeCut());
      this.#giveUp(committed);
      return;
    }
    const reason = fenced(this.name, error);
    this.host.warn(this, 'fenced', reason);
    this.#isFenced = true;
    this.stop(reason);
    // Stop node-level heartbeats from covering this replica, so that the leader notices the silence.
    this.host.onLeadership(this);
  }

  /**
   * Discards the log in order to replicate it again. Nothing is lost: the leader has committed and compacted beyond the end of this log, so
   * a majority has all of it, and the leader's copy has just been read (missed-deletions.ts).
   */
  #copyAnew(error: MissedDeletionError): void {
    this.host.warn(this, 'reset', error, this.describeCut());
    this.#giveUp(this.#raft.committedConfiguration);
  }

  /**
   * Discards the log, keeping only the term and vote.
   * @param members the current membership; without it, an initial voter would bootstrap the partition again
   */
  #giveUp(members: Configuration): void {
    const { log } = this;
    // Record the data loss first: an empty replica that does not abstain would vote for any candidate.
    this.#restartWith({ ...log.hardState, forgot: this.hasLostTerms ? UNKNOWN_TERM : log.hardState.term });
    this.#deletion.truncate(0);
    this.#unsaved++;
    log
      .giveUp(encodeConfiguration(members))
      .catch((failure: unknown) =>
        this.#guard(() => {
          throw failure;
        }),
      )
      .finally(() => {
        this.#unsaved--;
      });
    this.#highWatermark = log.highWatermark;
  }

  /** Pauses the replica until this hard state is durable, and then rebuilds the core from it. */
  #restartWith(state: HardState, onSaved?: () => void): void {
    this.#pauseTicks = 1;
    this.#setLeadership({ role: 'follower', term: this.#term, leader: 0 });
    this.#save(state, onSaved);
  }

  /** Rebuilds the core from the log, as after a restart. */
  #restartCore(): void {
    // Wait until the hard state is durable, or a vote in flight could be cast twice.
    if (this.#unsaved > 0) {
      this.#pauseTicks = 1;
      return;
    }
    this.#raft = this.#createCore();
    this.#term = this.log.hardState.term;
    this.#appended = false;
    this.host.schedule(this);
  }
}
