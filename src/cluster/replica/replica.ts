/**
 * One replica: drives one Raft group over one log. The Raft core decides, the log stores, and this class executes each
 * `Ready` in the required order. The other jobs of a replica each have a file:
 *
 *   partition-leader   appends and requests on the leader     log-writes         the writes that the core decides
 *   replica-recovery   lost terms and lost majorities          replica-deletion   the log start
 *   quiescence         sleeping while idle                     replica-assignment moves, step by step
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
import { VarveError } from '../../errors/errors.js';
import type { Log } from '../../log/log.js';
import { UNKNOWN_TERM } from '../../raft/abstention.js';
import { OtherHistoryError } from '../../raft/invariant.js';
import { isSoleVoter } from '../../raft/membership.js';
import type { ProposedMembership } from '../../raft/membership-change.js';
import type { Raft } from '../../raft/raft.js';
import type {
  Configuration,
  HardState,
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
import type { PartitionStatus } from '../status.js';
import { encodeConfiguration } from '../wire/control-batches.js';
import { Backpressure } from './backpressure.js';
import type { CoreAccess } from './core-access.js';
import { LogWrites } from './log-writes.js';
import { MessageSender } from './message-sender.js';
import { MissedDeletionError, MissedDeletions } from './missed-deletions.js';
import { type Marker, PartitionLeader } from './partition-leader.js';
import { inTurn, turnOf } from './preferred-leaders.js';
import type { ProduceRequest } from './produce-request.js';
import { Quiescence } from './quiescence.js';
import { configurationsOf, raftOptions } from './raft-options.js';
import { ReadAhead } from './read-ahead.js';
import { ReplicaAssignment } from './replica-assignment.js';
import { ReplicaDeletion } from './replica-deletion.js';
import type { ReplicaHost, ReplicaPolicy } from './replica-host.js';
import { ReplicaRecovery } from './replica-recovery.js';
import { ReplicaReports } from './replica-reports.js';
import { statusOf } from './replica-status.js';
import { GroupBudget, LearnerThrottle } from './replication-budget.js';
import { fenced } from './unclean-recovery.js';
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
  readonly quiescence: Quiescence;
  readonly recovery: ReplicaRecovery;
  /** Set by the node while this replica's `pass` is scheduled. */
  scheduled = false;
  /** A state machine runs on this log: clients may read it, and nobody else writes to it. */
  isMachine = false;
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
  /** The number of pending writes that save the hard state or discard the log. */
  #unsaved = 0;
  readonly #firstGeneration: number;
  /** The partition's initial voters; undefined to use the cluster's initial voters. */
  readonly #initialVoters: readonly Member[] | undefined;
  readonly #deletion: ReplicaDeletion;
  readonly #backpressure = new Backpressure(this);
  readonly #missed: MissedDeletions;
  readonly #writes: LogWrites;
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
    const core: CoreAccess = {
      current: () => this.#raft,
      guard: (action) => this.#guard(action),
      drain: () => this.#drain(),
      tell: (input) => this.#tell(input),
    };
    const reports = new ReplicaReports(host, this);
    this.quiescence = new Quiescence(log, core);
    this.#missed = new MissedDeletions(this, reports);
    this.#writes = new LogWrites(this, { core, deletion: this.#deletion, missed: this.#missed, reports });
    this.recovery = new ReplicaRecovery(this, {
      core,
      writes: this.#writes,
      reports,
      isOut: () => this.#isOut,
      isSaving: () => this.#unsaved > 0,
      restartWith: (state, onSaved) => this.#restartWith(state, onSaved),
      whileSaving: (work) => this.#whileSaving(work),
    });
    this.#leading = new PartitionLeader(this, { core, deletion: this.#deletion, reports, appended: lookAgain });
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
    log.compactionLimits = {
      mayCleanUp: () => host.mayCleanUp(this),
      keepsTombstonesFrom: () => {
        if (policy.migration() !== undefined) return 0;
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

  get stopped(): VarveError | undefined {
    return this.#stopped;
  }

  /** The number of truncations since the replica was opened. */
  get truncations(): number {
    return this.log.generation - this.#firstGeneration;
  }

  status(): PartitionStatus {
    const { waitingProduces } = this.#leading;
    return statusOf(this, { waitingProduces, uncleanRecovery: this.recovery.lastLoss, followers: this.#raft.peers() });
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
    if (this.#leader !== peer && this.#leader !== 0 && !this.#raft.isTransferring) return;
    this.#tell((raft) => raft.leaderGone(peer, turnOf(this.log.topicId, this.log.partition)));
  }

  /** Resets a peer's progress after a reconnection, since it may be a new process. */
  peerReset(peer: Sender): void {
    this.#tell((raft) => raft.peerReset(peer));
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
    return this.#deletion.retentionPoint(this.policy.retentionMs(this.log));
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
    this.#tell((raft) => raft.abandonChange());
  }

  readIndex(): Promise<number> {
    return this.#leading.readIndex();
  }

  holdCommits(isHeld: boolean): void {
    this.#tell((raft) => raft.holdCommits(isHeld));
  }

  get standsAside(): boolean {
    return this.#standsAside;
  }

  /** @see Raft.standAside */
  standAside(isAside: boolean): void {
    if (isAside === this.#standsAside) return;
    this.#standsAside = isAside;
    this.#tell((raft) => raft.standAside(isAside));
  }

  transferLeadership(nodeId: NodeId): Promise<void> {
    return this.#leading.transferLeadership(nodeId);
  }

  /** The replicas that a write under acks=all needs. The setting is capped at the number of voters that the partition should have. */
  get minInSyncReplicas(): number {
    // State machines ignore the setting: they answer a command once it is committed.
    const wanted = this.isMachine ? 1 : this.policy.minInSyncReplicas();
    if (wanted === 1) return 1;
    const { length } = this.membership.configuration.voters;
    return wanted <= length ? wanted : Math.min(wanted, Math.max(length, this.policy.recoveringReplicas()));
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
        this.recovery.provisionalTerm,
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
        const lostFrom = write.type === 'leader-change' ? this.recovery.lossOfElection(ready) : undefined;
        this.#writes.store(write, lostFrom);
        if (write.type === 'leader-change') this.#leaderChangeEnd = this.log.end;
      }
      if (ready.hardState !== undefined) this.#save(ready.hardState);
      if (ready.messages.length > 0) this.#messages.send(ready.messages);
      if (ready.highWatermark !== undefined) this.#advance(ready.highWatermark);
      if (ready.leadership !== undefined) this.#setLeadership(ready.leadership);
      if (ready.membership !== undefined) this.host.onMembership(this);
      if (ready.abstaining !== undefined) this.host.onAbstention(this, ready.abstaining);
      if (ready.unclean !== undefined) this.recovery.noteUncleanElection(ready.unclean);
      if (ready.membership ?? ready.changeFailed ?? ready.transferFailed ?? ready.reads) this.#leading.take(ready);
      if (ready.writes.length > 0) {
        if (ready.writes.some(({ type }) => type === 'leader-change' || type === 'configuration'))
          this.#raft.accepted();
        this.#reportProgress();
      }
    }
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
    if (this.isMachine) this.host.onCommands(this);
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

  /** @see CoreAccess.tell */
  #tell(input: (raft: Raft) => void): void {
    if (this.#isOut) return;
    this.#guard(() => {
      input(this.#raft);
      this.#drain();
    });
  }

  /**
   * Wakes a quiesced replica before it takes input.
   * @param isRoutine true for the leader's records and for log progress, which do not wake a follower. It wakes when
   * its leader's node falls silent.
   */
  #enter(isRoutine: boolean): void {
    if (isRoutine && this.#role === 'follower' && this.#leader !== 0) return;
    if (!this.quiescence.isAwake) this.host.wake(this);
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
    if (isLeaderAlone || this.recovery.mayDiscardRecords) {
      this.host.warn(this, 'log-given-up', error, this.#writes.describeCut());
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
    this.host.warn(this, 'reset', error, this.#writes.describeCut());
    this.#giveUp(this.#raft.committedConfiguration);
  }

  /**
   * Discards the log, keeping only the term and vote.
   * @param members the current membership; without it, an initial voter would bootstrap the partition again
   */
  #giveUp(members: Configuration): void {
    const { log } = this;
    // Record the data loss first: an empty replica that does not abstain would vote for any candidate.
    this.#restartWith({ ...log.hardState, forgot: this.recovery.hasLostTerms ? UNKNOWN_TERM : log.hardState.term });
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

  /** Keeps a paused replica from rebuilding its core until `work` has ended. */
  async #whileSaving(work: () => Promise<void>): Promise<void> {
    this.#unsaved++;
    try {
      await work();
    } finally {
      this.#unsaved--;
    }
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
