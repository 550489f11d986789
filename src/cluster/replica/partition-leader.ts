/**
 * A replica's duties as leader: appending produced batches and acknowledging them, moving the log start, recording the initial
 * membership, and tracking membership changes, transfers and read-index requests until they complete or the leadership ends.
 *
 * Appends go straight to the log. The core learns of them once, at the end of the turn (replica.ts).
 */
import { invariant, VarveError } from '../../errors/errors.js';
import { supports } from '../../conventions/features.js';
import type { AppendedRange, Log } from '../../log/log.js';
import { isJoint, sameMembers } from '../../raft/membership.js';
import type { ProposedMembership } from '../../raft/membership-change.js';
import { majority } from '../../raft/quorum.js';
import type { Raft } from '../../raft/raft.js';
import type { Membership, NodeId, Ready } from '../../raft/types.js';
import { refuseSeveralFrames } from '../../record/several-frames.js';
import type { TransactionMarker } from '../../record/transaction-marker.js';
import type { RemoteLog } from '../../tier/remote-log.js';
import { isInternalTopic } from '../../conventions/topic-name.js';
import { COPYING } from '../partition-settings.js';
import type { CoreAccess } from './core-access.js';
import { fullFollowersOf } from './full-majority.js';
import { type FollowerProgress, InSyncReplicas } from './in-sync-replicas.js';
import { ProduceRequest, WaitingProduces } from './produce-request.js';
import type { Replica } from './replica.js';
import type { ReplicaDeletion } from './replica-deletion.js';
import type { ReplicaReports } from './replica-reports.js';

/** Interval of retention checks. All leaders of a node check in the same turn. */
const RETENTION_CHECK_MS = 10_000;
/** The interval of retention checks while the topic's current settings are not known yet. */
const SETTINGS_CHECK_MS = 1000;
/** While a follower lags, the in-sync replicas are checked this often, or twice per `replicaLagMs`. */
const IN_SYNC_CHECK_MS = 1000;
const NEVER = Number.POSITIVE_INFINITY;

export interface Marker extends TransactionMarker {
  readonly producerId: number;
  readonly producerEpoch: number;
}

/** The replica's state that its leader's duties depend on. */
type LeadingReplica = Pick<
  Replica,
  | 'log'
  | 'name'
  | 'host'
  | 'policy'
  | 'recovery'
  | 'stopped'
  | 'term'
  | 'isLeader'
  | 'mayRead'
  | 'notLeader'
  | 'highWatermark'
  | 'firstOffset'
  | 'retentionPoint'
  | 'membership'
  | 'minInSyncReplicas'
  | 'isMachine'
>;

export interface PartitionLeaderParts {
  readonly core: CoreAccess;
  readonly deletion: ReplicaDeletion;
  readonly reports: ReplicaReports;
  /** Tells the replica that its log has grown. */
  appended(): void;
}

interface Waiter<T = void> {
  readonly resolve: (value: T) => void;
  readonly reject: (error: VarveError) => void;
}

export class PartitionLeader {
  readonly #replica: LeadingReplica;
  readonly #log: Log;
  readonly #parts: PartitionLeaderParts;
  readonly #produces: WaitingProduces;
  /** Reads that wait for a majority to confirm the leadership (Raft dissertation §6.4), by id. */
  readonly #reads = new Map<number, Waiter<number>>();
  #lastReadId = 0;
  /** The membership change in progress. The Raft core admits one at a time. */
  #change: (Waiter & { readonly wanted: ProposedMembership }) | undefined;
  readonly #transfers: Waiter[] = [];
  #dating: Promise<void> | undefined;
  #nextRetentionCheck = 0;
  /** Whether the log was found to hold a Raft configuration during this leadership. */
  #isMembershipRecorded = false;
  /** The in-sync replicas; undefined while this replica does not lead. */
  #inSync: InSyncReplicas | undefined;
  /** When to check the in-sync replicas next. NEVER while they are all caught up, so that an idle partition costs nothing. */
  #nextInSyncCheck = NEVER;
  /** The end of the last records that this leader may have acknowledged before their commit. */
  #unreplicatedAckEnd = 0;

  constructor(replica: LeadingReplica, parts: PartitionLeaderParts) {
    this.#replica = replica;
    this.#log = replica.log;
    this.#parts = parts;
    this.#produces = new WaitingProduces(replica);
  }

  get inSyncReplicas(): readonly NodeId[] {
    return this.#inSync?.ids ?? [];
  }

  /** Whether writes wait for a follower to catch up. A node that lags in an internal topic holds up the writes of others. */
  get needsCatchUp(): boolean {
    if (this.#isProvisional || this.#replica.recovery.awaitsCopies) return true;
    const needed = Math.max(
      this.#replica.minInSyncReplicas,
      majority(this.#replica.membership.configuration.voters.length),
    );
    return this.inSyncReplicas.length < needed || isInternalTopic(this.#log.topic);
  }

  /** Produced batches that have no answer yet. */
  get waitingProduces(): number {
    return this.#produces.length;
  }

  /**
   * Whether the uncommitted batches should be given up if no majority has room for them. Records that were acknowledged under `acks: 1`
   * are kept until a deletion waits behind them. Others go sooner, since they can keep retention from reaching their segment.
   */
  get blocksDeletion(): boolean {
    const { mayRead, highWatermark } = this.#replica;
    // A leader that has not committed in its term serves neither reads nor deletions.
    if (!mayRead || this.#parts.deletion.isWaiting) return true;
    const { retentionMs, retentionBytes } = this.#log.options;
    const hasRetention = retentionMs >= 0 || retentionBytes >= 0 || this.#parts.deletion.remote !== undefined;
    return hasRetention && this.#unreplicatedAckEnd <= highWatermark;
  }

  /**
   * Appends the batches in body[start, end) as the leader; `part` of the request is settled when its acks are met.
   * @throws VarveError NOT_LEADER, NOT_ENOUGH_NODES, DISK_FULL, or what is wrong with the batches: nothing was appended
   */
  produce(
    request: ProduceRequest,
    part: number,
    body: Buffer,
    start: number,
    end: number,
    expectedOffset?: number,
  ): void {
    this.#refuseWhileCopying();
    this.#refuseWhileRestoring();
    this.#refuseIfFollowersAreFull();
    if (!supports(this.#replica.policy.commonLevel(), 'multi-frame-batches'))
      refuseSeveralFrames(body, start, end, this.#replica.name);
    try {
      this.#append(request, part, (term) => this.#log.appendProduced(body, start, end, term, expectedOffset));
    } catch (error) {
      if (!(error instanceof VarveError) || error.code !== 'OFFSET_TAKEN') throw error;
      this.#refuseWhenCommitted(request, part, error);
    }
  }

  /**
   * Delays the refusal of a conditional append (`expectedOffset`) until the record that took its offset is committed. Until then that
   * record could be truncated, and the refusal would have been wrong.
   */
  #refuseWhenCommitted(request: ProduceRequest, part: number, { code, message }: VarveError): void {
    const replica = this.#replica;
    const commit = new ProduceRequest(-1, 1, 0, request.deadline, (_, [result]) => {
      if (result![0] === '') request.fail(part, code, message);
      else request.fail(part, 'NOT_LEADER', `${replica.name}: no majority has confirmed the end of the log`);
    });
    const last = this.#log.end - 1;
    this.#produces.add(
      commit,
      0,
      { baseOffset: last, lastOffset: last, duplicate: true },
      replica.highWatermark,
      false,
    );
    this.#parts.reports.setAlarm(request.deadline);
  }

  /** Appends a transaction marker, as the only part of the request. @throws VarveError as `produce`; COORDINATOR_FENCED */
  endTransaction(request: ProduceRequest, { producerId, producerEpoch, result, coordinatorEpoch }: Marker): void {
    this.#refuseWhileRestoring();
    this.#append(request, 0, (term) =>
      this.#log.appendMarker(producerId, producerEpoch, result, coordinatorEpoch, term),
    );
  }

  /** Appends stored batches that already have their offsets and this term, as the only part of the request. @throws as `produce` */
  restore(request: ProduceRequest, batches: Buffer): void {
    this.#refuseIfFollowersAreFull();
    this.#append(request, 0, (term) => this.#log.appendReplicated(batches, 0, batches.length, term, true));
  }

  /** A copy may last for months, so its producers fail at once. During a switch they retry instead. */
  #refuseWhileCopying(): void {
    const { policy, name } = this.#replica;
    if (policy.migration() === COPYING)
      throw new VarveError('INVALID_ARGUMENT', `${name} is a read-only copy until "varve migrate switch"`);
  }

  /** The error is retriable, since this node may learn a moment later that the restore has ended. */
  #refuseWhileRestoring(): void {
    const { policy, name } = this.#replica;
    if (policy.isRestoring())
      throw new VarveError('NOT_LEADER', `${name} takes no records until its restore has ended`);
  }

  #refuseWhileRecovering({ acks }: ProduceRequest): void {
    const replica = this.#replica;
    if (this.#isProvisional) throw replica.notLeader();
    if (acks === -1 && replica.recovery.awaitsCopies)
      throw new VarveError(
        'NOT_LEADER',
        `${replica.name} is being recovered, and takes writes once enough nodes have a copy`,
      );
  }

  /** A provisional leader never commits, so a request would wait for as long as its copy takes. */
  get #isProvisional(): boolean {
    return !this.#replica.mayRead && this.#replica.membership.configuration.isProvisional === true;
  }

  #refuseIfFollowersAreFull(): void {
    const replica = this.#replica;
    const full = replica.isLeader ? fullFollowersOf(replica) : undefined;
    if (full === undefined) return;
    const why = `the disks of nodes ${full.join(', ')} are full, so no record can be committed. Free space on them`;
    throw new VarveError('DISK_FULL', `${replica.name}: ${why}`);
  }

  #append(request: ProduceRequest, part: number, append: (term: number) => AppendedRange): void {
    const replica = this.#replica;
    const log = this.#log;
    if (replica.stopped !== undefined) throw replica.stopped;
    if (!replica.isLeader) throw replica.notLeader();
    this.#refuseWhileTransferring();
    this.#refuseWhileRecovering(request);
    const needsMore = request.acks === -1 && this.#checkInSync();
    const before = log.end;
    // Assert the epoch order here, or the log would report a violation to the client as an invalid argument.
    invariant(
      replica.term >= log.lastEpoch,
      () => `${replica.name}: leader of term ${replica.term}, epoch ${log.lastEpoch} in the log`,
    );
    let range: AppendedRange;
    try {
      range = append(replica.term);
    } catch (error) {
      if (error instanceof VarveError && error.code === 'DISK_FULL') this.#parts.reports.onLackOfSpace();
      if (log.end === before || !(error instanceof VarveError) || error.code !== 'DISK_FAILED') throw error;
      // The batches are in the log but not in the journal, so they may or may not survive a restart. The client must
      // not resend them.
      throw new VarveError('OUTCOME_UNKNOWN', `${replica.name}: the disk failed during the append`, {
        cause: error,
      });
    }
    if (request.acks !== -1) this.#unreplicatedAckEnd = log.end;
    this.#parts.appended();
    this.#produces.add(request, part, range, replica.highWatermark, needsMore);
    this.#parts.reports.setAlarm(request.deadline);
  }

  /**
   * Appends a control batch that moves the log start of every replica; resolves once it is committed and applied here.
   * @param change a change of a tiered partition's remote log; `offset` is then only the local start
   * @throws VarveError NOT_LEADER, OFFSET_OUT_OF_RANGE
   */
  deleteBefore(offset: number, change?: (latest: RemoteLog | undefined) => RemoteLog): Promise<void> {
    const { stopped, mayRead, name, term, highWatermark } = this.#replica;
    if (stopped !== undefined) throw stopped;
    if (!mayRead) throw this.#replica.notLeader();
    this.#refuseWhileTransferring();
    if (offset > highWatermark) {
      throw new VarveError(
        'OFFSET_OUT_OF_RANGE',
        `cannot delete ${name} up to offset ${offset}: it is above the high watermark ${highWatermark}`,
      );
    }
    const { deletion } = this.#parts;
    if (change === undefined && offset <= (deletion.remote?.start ?? this.#log.start)) return Promise.resolve();
    invariant(change !== undefined || offset >= this.#log.start, `${name}: offset ${offset} is not local`);
    const hide = this.#replica.policy.hidesControlBatches();
    const done = deletion.append(offset, term, hide, change?.(deletion.latestRemote));
    this.#parts.appended();
    return done;
  }

  /**
   * Replaces the replicas; resolves once that is committed and no joint phase is left. New voters must be learners before.
   * @throws VarveError NOT_LEADER; INVALID_ARGUMENT if refused, or CHANGE_FAILED if aborted: nothing changed; OUTCOME_UNKNOWN
   * when the leadership ended before it was committed
   */
  changeMembership(wanted: ProposedMembership): Promise<void> {
    return this.#ask(async (raft) => {
      this.#refuseWhileTransferring();
      this.#throwIfRefused(raft.changeMembership(wanted));
      return new Promise<void>((resolve, reject) => {
        this.#change = { wanted, resolve, reject };
      });
    });
  }

  /**
   * The high watermark, once a majority has confirmed this leader. It covers everything acknowledged before the call.
   * @throws VarveError NOT_LEADER, also when the leadership ends before it is confirmed
   */
  readIndex(): Promise<number> {
    return this.#ask((raft) => {
      const id = ++this.#lastReadId;
      return new Promise((resolve, reject) => {
        this.#reads.set(id, { resolve, reject });
        raft.readIndex(id);
      });
    });
  }

  /**
   * Hands the leadership to another voter; resolves when this node does not lead any more. Producers are refused meanwhile.
   * @throws VarveError NOT_LEADER; INVALID_ARGUMENT if refused; CHANGE_FAILED if aborted
   */
  transferLeadership(nodeId: NodeId): Promise<void> {
    return this.#ask((raft) => {
      const target = raft.membership.configuration.voters.find(({ id }) => id === nodeId);
      const { host, name } = this.#replica;
      if (target !== undefined && host.isConnected(target) && !host.canServe(nodeId))
        throw new VarveError('CHANGE_FAILED', `${name}: node ${nodeId} cannot serve as a leader: see "varve doctor"`);
      this.#throwIfRefused(target === undefined ? `node ${nodeId} is not a voter` : raft.transferTo(target));
      return new Promise((resolve, reject) => this.#transfers.push({ resolve, reject }));
    });
  }

  /** Settles the membership changes, transfers and reads whose outcome a `Ready` reports. */
  take({ membership, changeFailed, transferFailed, reads }: Ready): void {
    if (membership !== undefined) {
      this.#completeChange(membership);
      this.updateInSync();
    }
    if (changeFailed !== undefined) this.#failChange('CHANGE_FAILED', changeFailed);
    if (transferFailed !== undefined) {
      const error = new VarveError('CHANGE_FAILED', `${this.#replica.name}: ${transferFailed}`);
      for (const { reject } of this.#transfers.splice(0)) reject(error);
    }
    for (const { id, highWatermark } of reads ?? []) {
      const read = this.#reads.get(id);
      this.#reads.delete(id);
      if (highWatermark >= 0) read?.resolve(highWatermark);
      else read?.reject(this.#replica.notLeader());
    }
  }

  /** Acknowledges the produce requests that waited for the leader's own log to store them. */
  completeStored(): void {
    this.#produces.completeStored();
    this.#completeReplicated();
  }

  /** Called when a follower has reported its progress. */
  onAcknowledged(follower: NodeId): void {
    if (!this.inSyncReplicas.includes(follower)) this.updateInSync();
    this.#completeReplicated();
  }

  /** Starts the in-sync checks when the group becomes active, since followers may then fall behind. */
  watchInSync(): void {
    if (this.#inSync === undefined || this.#nextInSyncCheck !== NEVER) return;
    const now = this.#replica.host.now();
    this.#inSync.sample(now);
    this.#checkInSyncAfter(now);
  }

  updateInSync(followers?: readonly FollowerProgress[]): void {
    const { host } = this.#replica;
    if (this.#inSync?.update(host.now(), this.#log.end, followers ?? this.#followers())) this.#parts.reports.onInSync();
  }

  completeCommitted(highWatermark: number): void {
    this.#produces.completeCommitted(highWatermark);
  }

  /** Times out waiting produces, and runs the periodic in-sync and retention checks. */
  expire(now: number): void {
    const replica = this.#replica;
    this.#parts.reports.setAlarm(this.#produces.expire(now));
    if (replica.stopped !== undefined || !replica.isLeader) return;
    if (now >= this.#nextInSyncCheck) this.#sampleInSync(now);
    else this.#parts.reports.setAlarm(this.#nextInSyncCheck);
    if (replica.mayRead && now >= this.#nextRetentionCheck) {
      const isSure = this.#parts.reports.mayCleanUp();
      const next = (Math.floor(now / RETENTION_CHECK_MS) + 1) * RETENTION_CHECK_MS;
      this.#nextRetentionCheck = isSure ? next : now + SETTINGS_CHECK_MS;
      const mayExpire = isSure && replica.policy.migration() === undefined;
      if (mayExpire && replica.policy.wasRestored()) this.#dateByRecords();
      // Check the retention point before calling `guard`, which would wake a quiesced group.
      if (mayExpire && replica.retentionPoint() > this.#log.start)
        this.#parts.core.guard(() => this.#enforceRetention());
    }
    this.#parts.reports.setAlarm(Math.max(now, this.#nextRetentionCheck));
  }

  begin(): void {
    const { host } = this.#replica;
    this.#parts.reports.setAlarm(this.#nextRetentionCheck);
    this.#inSync ??= new InSyncReplicas(host.self.id, host.replicaLagMs, this.#log.end, host.now());
  }

  /** Ends the leadership. Waiting writes fail with an unknown outcome. */
  end(why: string): void {
    this.#inSync = undefined;
    this.#isMembershipRecorded = false;
    this.#unreplicatedAckEnd = 0;
    this.#nextInSyncCheck = NEVER;
    this.#produces.fail(`${this.#replica.name}: ${why}`);
    this.#parts.deletion.failWaiting(why);
    this.#failChange('OUTCOME_UNKNOWN', why);
    // Losing the leadership completes a transfer.
    for (const { resolve } of this.#transfers.splice(0)) resolve();
    for (const { reject } of this.#reads.values()) reject(this.#replica.notLeader());
    this.#reads.clear();
  }

  /**
   * Appends the initial configuration once the first leader has committed, so that the log itself names its replicas.
   * Later members then do not need founding.json.
   * @returns whether the Raft core now has work
   */
  recordMembership(): boolean {
    if (this.#isMembershipRecorded) return false;
    const { mayRead, name } = this.#replica;
    this.#isMembershipRecorded = this.#log.configurations.length > 0;
    if (!mayRead || this.#isMembershipRecorded) return false;
    const raft = this.#parts.core.current();
    // During a leadership transfer, leave recording the membership to the next leader, or retry if the transfer is aborted.
    if (raft.isTransferring) return false;
    const { voters, learners } = raft.membership.configuration;
    const refusal = raft.changeMembership({ voters, learners });
    invariant(refusal === undefined, `${name}: the founding configuration cannot be written down: ${refusal}`);
    return true;
  }

  /** The voters among the followers that are connected and do not abstain. */
  #followers(): FollowerProgress[] {
    const { host } = this.#replica;
    const peers = this.#parts.core.current().peers();
    const eligible = peers.filter((peer) => peer.voter && !peer.forgetful && host.isConnected(peer));
    const isSync = this.#log.options.flush === 'sync';
    return eligible.map(({ id, durable, written }) => ({ id, reached: isSync ? durable : written }));
  }

  #sampleInSync(now: number): void {
    const { end } = this.#log;
    const followers = this.#followers();
    this.updateInSync(followers);
    this.#inSync!.sample(now, end);
    this.#nextInSyncCheck = NEVER;
    const isBehind = ({ id, reached }: FollowerProgress): boolean => reached < end && this.inSyncReplicas.includes(id);
    if (followers.some(isBehind)) this.#checkInSyncAfter(now);
  }

  /** Aligns the checks of all leaders of a node, so that one turn serves them all. */
  #checkInSyncAfter(now: number): void {
    const { host } = this.#replica;
    const intervalMs = Math.min(IN_SYNC_CHECK_MS, host.replicaLagMs / 2);
    this.#nextInSyncCheck = (Math.floor(now / intervalMs) + 1) * intervalMs;
    this.#parts.reports.setAlarm(this.#nextInSyncCheck);
  }

  /**
   * @returns whether an acknowledgement needs more replicas than a commit does
   * @throws VarveError NOT_ENOUGH_NODES; NOT_LEADER while a new leader has not heard from enough followers
   */
  #checkInSync(): boolean {
    const min = this.#replica.minInSyncReplicas;
    if (min === 1) return false;
    const { name, mayRead, membership } = this.#replica;
    const { length } = this.inSyncReplicas;
    if (length >= min) return min > majority(membership.configuration.voters.length);
    if (!mayRead) throw this.#replica.notLeader();
    throw new VarveError(
      'NOT_ENOUGH_NODES',
      `${name}: ${length} replicas are in sync, but minInSyncReplicas is ${min}`,
    );
  }

  #completeReplicated(): void {
    if (!this.#produces.needsMoreReplicas) return;
    const reached = this.#followers().map((follower) => follower.reached);
    const [min, { highWatermark }] = [this.#replica.minInSyncReplicas, this.#replica];
    // The leader is one of the `min` replicas, so take the offset that `min` − 1 followers have reached.
    const end = min === 1 ? highWatermark : (reached.sort((a, b) => b - a)[min - 2] ?? 0);
    this.#produces.completeReplicated(Math.min(end, highWatermark));
  }

  #ask<T>(question: (raft: Raft) => Promise<T>): Promise<T> {
    const { stopped, isLeader } = this.#replica;
    if (stopped !== undefined) throw stopped;
    if (!isLeader || this.#isProvisional) throw this.#replica.notLeader();
    const answer = question(this.#parts.core.current());
    this.#parts.core.guard(() => this.#parts.core.drain());
    return answer;
  }

  #throwIfRefused(refusal: string | undefined): void {
    if (refusal !== undefined) throw new VarveError('INVALID_ARGUMENT', `${this.#replica.name}: ${refusal}`);
  }

  /** A change is complete when the new configuration is committed and not joint. */
  #completeChange({ configuration, committed }: Membership): void {
    if (this.#change === undefined || !committed || isJoint(configuration)) return;
    const { wanted, resolve } = this.#change;
    if (!sameMembers(configuration.voters, wanted.voters)) return;
    if (!sameMembers(configuration.learners, wanted.learners)) return;
    this.#change = undefined;
    resolve();
  }

  #failChange(code: 'CHANGE_FAILED' | 'OUTCOME_UNKNOWN', why: string): void {
    this.#change?.reject(new VarveError(code, `${this.#replica.name}: ${why}`));
    this.#change = undefined;
  }

  /** Runs in the background. The next retention check uses what it has found. */
  #dateByRecords(): void {
    this.#dating ??= this.#log
      .dateByRecords(this.#replica.policy.retentionMs(this.#log))
      .catch((error: unknown) => this.#parts.reports.warn('retention-failed', error))
      .finally(() => {
        this.#dating = undefined;
      });
  }

  /** Applies the topic's retention settings. Only the leader does this, and moves the log start of all replicas. */
  #enforceRetention(): void {
    const replica = this.#replica;
    if (!replica.mayRead || this.#parts.deletion.isWaiting || this.#parts.core.current().isTransferring) return;
    const refused = (error: unknown): void => this.#parts.reports.warn('retention-failed', error);
    const point = replica.retentionPoint();
    if (point <= this.#log.start) return;
    try {
      this.deleteBefore(point).catch(refused);
      // The decision is logged before its commit, which may happen under another leader.
      this.#parts.reports.onDeleted(
        'retention',
        this.#parts.deletion.describeRetention(point, replica.policy.retentionMs(this.#log)),
      );
    } catch (error) {
      // A full disk has no room for the control batch, so retention is retried at the next check.
      if (!(error instanceof VarveError) || error.code !== 'DISK_FULL') throw error;
      refused(error);
    }
  }

  /** Refuses appends during a leadership transfer, since the log must not grow while the target catches up. */
  #refuseWhileTransferring(): void {
    if (!this.#parts.core.current().isTransferring) return;
    throw new VarveError('NOT_LEADER', `${this.#replica.name}: a leadership transfer is in progress`);
  }
}
