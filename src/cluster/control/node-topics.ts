/**
 * Reconciles this node's replicas with the controller's state. Each change rechecks only the affected topics.
 *
 * A node opens a partition if its current data directory is an initial voter, it already has the log, its configuration names the
 * topic, or the leader contacts it, which is how it gains replicas later. It deletes a log only if the state says that the topic
 * was deleted; logs of unknown topics are kept and reported. Replicas that were moved away are emptied (replica-release.ts).
 *
 * Changed settings are applied in place if possible (`liveOptions`). Otherwise the logs are reopened: followers first, and then,
 * once those can take over, leaders after a handover. State machines keep their settings until the node restarts.
 *
 * A leader applies retention only when its log has the topic's current settings, so after a restart it must first hear from the
 * controller's leader. Retention and compaction are ignored for a topic on which a state machine has run.
 */
import { isDeepStrictEqual } from 'node:util';
import type { ControllerState } from '../../controller/controller-state.js';
import type { Environment, Timer } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import { inParallel, PARALLEL_FILES } from '../../concurrency/in-parallel.js';
import { isInternalTopic, shortenedTopic } from '../../conventions/topic-name.js';
import { resolveLogOptions } from '../../log/resolved-options.js';
import type { LogName, Store } from '../../store/store.js';
import { includes } from '../../raft/membership.js';
import { majority } from '../../raft/quorum.js';
import type { Member } from '../../raft/types.js';
import { type KnownTopic, type KnownTopics, unknownTopic } from './known-topics.js';
import { membersOf, votersOf } from './left-replica.js';
import { handOver } from '../replica/leadership-handover.js';
import type { NodeEvent } from '../../diagnostics/node-event.js';
import type { ResolvedNodeOptions } from '../node-options.js';
import { skipsLostOffsets } from '../offsets-after-loss.js';
import { MIGRATION, RESTORED, RESTORING } from '../partition-settings.js';
import { effectiveRetentionMs } from '../retention-pause.js';
import type { Partitions } from '../replica/partitions.js';
import type { Replica } from '../replica/replica.js';
import type { ReplicaPolicy } from '../replica/replica-host.js';

const RETRY_MS = 1000;
/** How many new logs are created at once. They share the fsyncs of the data directory, and then those of their elections. */
const PARALLEL_NEW_LOGS = 128;

export interface NodeTopicsParts {
  readonly environment: Environment;
  readonly options: ResolvedNodeOptions;
  readonly self: Member;
  readonly store: Store;
  readonly state: ControllerState;
  readonly known: KnownTopics;
  readonly partitions: Partitions;
  /** Makes the controller's current state durable, so that a crash cannot roll it back. */
  saveState(): Promise<void>;
  /** Called when the replica may have been moved away. */
  onPlacement(replica: Replica): void;
  /** @see Controller.commonLevel */
  commonLevel(): number;
  /** Called for replicas opened after startup. */
  onOpened(replica: Replica): void;
  /** Called when these topics may have been created or deleted; undefined means any topic. */
  onTopics(topicIds: readonly string[] | undefined): void;
  event(level: NodeEvent['level'], event: string, details: NodeEvent['details']): void;
  onFatal(error: unknown): void;
}

export class NodeTopics {
  readonly #parts: NodeTopicsParts;
  /** Ids of the topics to reconcile next: those that have changed, and those with work left. */
  readonly #pending = new Set<string>();
  #isAllPending = true;
  /** The logs that the store has, or may have after a failed attempt to open them: by topic id, then partition. */
  readonly #stored = new Map<string, Map<number, LogName>>();
  /** Partitions whose leader has contacted this node, and which should be opened here; by topic id and number. */
  readonly #invited = new Set<string>();
  #mustLook = false;
  /** Why some partitions can be neither opened nor deleted at present: no space, or no file descriptor. */
  #lack: VarveError | undefined;
  #working: Promise<void> | undefined;
  #isOn = false;
  #timer: Timer | undefined;
  /** The monotonic time at which this node hands over the logs that it leads, to reopen them with new settings. */
  #handOverAt: number | undefined;

  constructor(parts: NodeTopicsParts) {
    this.#parts = parts;
  }

  /** The known topics, by name. */
  get known(): ReadonlyMap<string, KnownTopic> {
    return this.#parts.known.byName;
  }

  /** Opens the known partitions, then follows changes. @throws VarveError as `Store.openLog` */
  async start(): Promise<void> {
    for (const log of this.#parts.store.listLogs()) this.#noteStored(log);
    const topicIds = this.#takePending();
    await this.#bring(topicIds);
    // The topics stay pending, since their moved replicas and their settings have yet to be checked.
    for (const topicId of topicIds) this.#pending.add(topicId);
    this.#isOn = true;
    // The state may have changed while the partitions were opened, since a single node commits the controller's log meanwhile.
    if (this.#mustLook || this.#lack !== undefined) this.#look();
  }

  /** Stops reconciling, and resolves when no partition is being opened or deleted. */
  async stop(): Promise<void> {
    this.#isOn = false;
    this.#parts.environment.cancel(this.#timer);
    await this.#working;
  }

  /** Called when the controller's state has changed. @param topicId the affected topic; undefined if any may be */
  changed(topicId: string | undefined): void {
    if (topicId === undefined) this.#isAllPending = true;
    else this.#pending.add(topicId);
    if (topicId !== undefined && this.#isOn) void Promise.resolve().then(() => this.#reconfigureNow(topicId));
    this.#look();
  }

  /** Applies a topic's new settings at once, without waiting for the logs of other topics to be opened or deleted. */
  #reconfigureNow(topicId: string): void {
    try {
      if (this.#isOn) this.#reconfigure([topicId]);
    } catch (error) {
      // Other errors are ignored here, since `#work` meets them again and reports them.
      if (!(error instanceof VarveError) || error.code === 'INVARIANT_BROKEN') this.#parts.onFatal(error);
    }
  }

  /** Whether the replica's log has the topic's latest known settings. */
  hasItsSettings(replica: Replica): boolean {
    const topic = this.known.get(replica.log.topic);
    return topic?.topicId === replica.log.topicId && hasSettings(replica, topic);
  }

  /** Called when a leader sends messages for a partition that is not open here. */
  invited(topicId: string, partition: number): void {
    const key = keyOf(topicId, partition);
    if (this.#invited.has(key) || this.#parts.state.topicOf(topicId) === undefined) return;
    this.#invited.add(key);
    this.changed(topicId);
  }

  /** @throws VarveError UNKNOWN_TOPIC, UNKNOWN_PARTITION; NOT_LEADER if only other nodes have the partition */
  replica(name: string, partition: number): Replica {
    const replica = this.#parts.partitions.find(this.topicIdOf(name, partition), partition);
    if (replica !== undefined) return replica;
    throw new VarveError(
      'NOT_LEADER',
      `this node has no replica of ${name}-${partition}: send the request to its leader`,
    );
  }

  /** @throws VarveError UNKNOWN_TOPIC, UNKNOWN_PARTITION */
  topicIdOf(name: string, partition: number): string {
    const topic = this.#topic(name);
    if (partition < topic.partitions) return topic.topicId;
    throw new VarveError('UNKNOWN_PARTITION', `topic "${name}" has partitions 0 to ${topic.partitions - 1}`);
  }

  /** Log directories of unknown topics. Meaningful only once the state has caught up. */
  get strays(): readonly string[] {
    const { store, state, options } = this.#parts;
    const known = new Set(Array.from(this.known.values(), ({ topicId }) => topicId));
    const strays = store.listLogs().filter(({ topic, topicId }) => {
      return !isInternalTopic(topic) && !known.has(topicId) && !state.isDeleted(topicId);
    });
    return strays.map(
      ({ topic, partition, topicId }) => `${options.dataDirectory}/${shortenedTopic(topic)}-${partition}.${topicId}`,
    );
  }

  #topic(name: string): KnownTopic {
    const topic = this.known.get(name);
    if (topic !== undefined) return topic;
    throw unknownTopic(name);
  }

  #look(): void {
    this.#mustLook = true;
    if (this.#working !== undefined || !this.#isOn) return;
    this.#working = Promise.resolve()
      .then(() => this.#work())
      .finally(() => {
        this.#working = undefined;
        if (this.#mustLook) this.#look();
      });
  }

  async #work(): Promise<void> {
    const topicIds = this.#takePending();
    try {
      await this.#bring(topicIds);
      for (const replica of this.#replicasOf(topicIds)) this.#parts.onPlacement(replica);
      await this.#renew(topicIds);
      if (this.#lack !== undefined) throw this.#lack;
    } catch (error) {
      if (!(error instanceof VarveError) || error.code === 'INVARIANT_BROKEN') return this.#parts.onFatal(error);
      // A failed store reports itself. Other errors, such as failing to create a directory or open a file, are retried.
      if (error.code === 'CLOSED' || this.#parts.store.failed !== undefined) return;
      this.#parts.event('warn', 'topics-delayed', { code: error.code, message: error.message });
      this.#lookAfter(RETRY_MS, topicIds);
    }
  }

  #takePending(): string[] {
    const isAll = this.#isAllPending;
    if (isAll) {
      for (const { topicId } of this.known.values()) this.#pending.add(topicId);
      for (const topicId of this.#stored.keys()) this.#pending.add(topicId);
    }
    const topicIds = [...this.#pending];
    this.#pending.clear();
    this.#isAllPending = false;
    this.#mustLook = false;
    this.#parts.onTopics(isAll ? undefined : topicIds);
    return topicIds;
  }

  #lookAfter(ms: number, topicIds: readonly string[]): void {
    const { environment } = this.#parts;
    for (const topicId of topicIds) this.#pending.add(topicId);
    environment.cancel(this.#timer);
    if (this.#isOn) this.#timer = environment.after(ms, () => this.#look());
  }

  async #bring(topicIds: readonly string[]): Promise<void> {
    const { partitions, state, known } = this.#parts;
    this.#lack = undefined;
    const deleted: LogName[] = [];
    for (const log of topicIds.flatMap((topicId) => [...(this.#stored.get(topicId)?.values() ?? [])])) {
      if (state.isDeleted(log.topicId)) deleted.push(log);
    }
    // Save the state before deleting logs. Otherwise a crash could bring back a topic that seems to exist and has no logs, which would be
    // created again.
    if (deleted.length > 0) await this.#parts.saveState();
    for (const log of deleted) await this.#deleteIfPossible(log);
    const missing: (readonly [topic: KnownTopic, partition: number])[] = [];
    for (const topic of topicIds.flatMap((topicId) => known.byId(topicId) ?? [])) {
      for (let partition = 0; partition < topic.partitions; partition++) {
        if (partitions.find(topic.topicId, partition) !== undefined) continue;
        if (this.#isHere(topic, partition)) missing.push([topic, partition]);
      }
    }
    // Logs are opened in parallel, since opening mostly waits for the disk and there may be thousands.
    const areNew = missing.every(([{ topicId }, partition]) => !this.#stored.get(topicId)?.has(partition));
    await inParallel(missing, areNew ? PARALLEL_NEW_LOGS : PARALLEL_FILES, ([topic, partition]) =>
      this.#openIfPossible(topic, partition),
    );
  }

  /** Opens a partition unless its settings are invalid or the disk is full, which must not block other partitions. */
  async #openIfPossible(topic: KnownTopic, partition: number): Promise<void> {
    try {
      await this.#open(topic, partition);
    } catch (error) {
      if (!(error instanceof VarveError)) throw error;
      const { code, message } = error;
      if (code === 'DISK_FULL') this.#lack = error;
      else if (code !== 'INVALID_ARGUMENT') throw error;
      else this.#parts.event('error', 'topic-not-opened', { partition: `${topic.name}-${partition}`, message });
    }
  }

  /** Deletes a log unless the disk is too full to record that, which must not block other logs. */
  async #deleteIfPossible(log: LogName): Promise<void> {
    try {
      await this.#delete(log);
    } catch (error) {
      if (!(error instanceof VarveError) || error.code !== 'DISK_FULL') throw error;
      this.#lack = error;
    }
  }

  /** Reopens the logs whose new settings could not be applied in place. */
  async #renew(topicIds: readonly string[]): Promise<void> {
    const { environment, options } = this.#parts;
    for (const [topic, replica] of this.#reconfigure(topicIds)) {
      if (replica.isLeader || hasSteppedDown(replica)) continue;
      await this.#reopen(topic, replica);
      this.#handOverAt = undefined;
    }
    const led = this.#reconfigure(topicIds);
    if (led.length === 0) return;
    // Wait one election timeout, so that the followers that were just reopened are able to take over.
    this.#handOverAt ??= environment.monotonic() + options.electionMs;
    const restMs = this.#handOverAt - environment.monotonic();
    const waiting = led.map(([{ topicId }]) => topicId);
    if (restMs > 0) return this.#lookAfter(restMs, waiting);
    this.#handOverAt = undefined;
    await handOver(led.map(([, replica]) => replica));
    for (const [topic, replica] of led) {
      if (wouldBeMissed(replica) || hasSteppedDown(replica)) this.#lookAfter(RETRY_MS, [topic.topicId]);
      else await this.#reopen(topic, replica);
    }
  }

  /** Applies changed settings in place. @returns the replicas for which that is not enough */
  #reconfigure(topicIds: readonly string[]): (readonly [KnownTopic, Replica])[] {
    return this.#replicasOf(topicIds).flatMap((replica) => {
      const topic = this.#parts.known.byId(replica.log.topicId);
      if (topic === undefined || replica.isMachine) return [];
      // Reopening makes a fenced replica discard its log and follow the leader.
      if (replica.isFenced && replica.policy.allowsUncleanRecovery()) return [[topic, replica] as const];
      if (hasSettings(replica, topic)) return [];
      replica.log.reconfigure(resolveLogOptions(topic.log));
      return hasSettings(replica, topic) ? [] : [[topic, replica] as const];
    });
  }

  #replicasOf(topicIds: readonly string[]): Replica[] {
    return topicIds.flatMap((topicId) => this.#parts.partitions.ofTopic(topicId));
  }

  async #reopen(topic: KnownTopic, replica: Replica): Promise<void> {
    const { partition } = replica.log;
    // A state machine may have started on the replica meanwhile.
    if (!this.#isOn || replica.isMachine || this.#parts.partitions.find(topic.topicId, partition) !== replica) return;
    const reason = new VarveError('NOT_LEADER', `${replica.name}: the log is being reopened with new settings`);
    await this.#parts.partitions.close(replica, reason);
    await this.#open(topic, partition);
  }

  #isHere({ topicId, initialVoters, isNamedHere }: KnownTopic, partition: number): boolean {
    if (isNamedHere || this.#stored.get(topicId)?.has(partition)) return true;
    return this.#invited.has(keyOf(topicId, partition)) || includes(initialVoters[partition] ?? [], this.#parts.self);
  }

  #noteStored(log: LogName): void {
    const ofTopic = this.#stored.get(log.topicId) ?? new Map<number, LogName>();
    this.#stored.set(log.topicId, ofTopic.set(log.partition, log));
  }

  async #open(topic: KnownTopic, partition: number): Promise<void> {
    const { name, topicId, log } = topic;
    // The topic was deleted while other logs were opened.
    if (this.known.get(name)?.topicId !== topicId) return;
    this.#noteStored({ topic: name, topicId, partition });
    const replica = await this.#parts.partitions.open({
      name,
      topicId,
      partition,
      log,
      initialVoters: this.#initialVotersOf(topic, partition),
      policy: this.#policyOf(topic, partition),
    });
    if (this.#isOn) this.#parts.onOpened(replica);
    this.#parts.onPlacement(replica);
  }

  #policyOf({ name, topicId }: KnownTopic, partition: number): ReplicaPolicy {
    const { state, commonLevel } = this.#parts;
    const settings = (): KnownTopic['partitionSettings'] | undefined => this.known.get(name)?.partitionSettings;
    const place = { topicId, partition };
    return {
      hidesControlBatches: () => settings()?.offsets === 'dense',
      commonLevel,
      minInSyncReplicas: () => settings()?.minInSyncReplicas ?? 1,
      recoveringReplicas: () => state.moves.recoveringReplicasOf(place),
      owedReplicas: () => (state.fences.of(place)?.confirmed ? 0 : state.moves.recoveringReplicasOf(place)),
      allowsUncleanRecovery: () => settings()?.uncleanRecovery === 'longest-log',
      skipsLostOffsets: () => skipsLostOffsets(state, topicId),
      keptEnd: () => state.fences.of(place)?.attempt?.kept?.end,
      isRestoring: () => state.topicOf(topicId)?.properties?.[RESTORING] !== undefined,
      wasRestored: () => state.topicOf(topicId)?.properties?.[RESTORED] !== undefined,
      retentionMs: (log) =>
        effectiveRetentionMs(state.topicOf(topicId)?.properties, log.options.retentionMs, log.agesAt),
      migration: () => state.topicOf(topicId)?.properties?.[MIGRATION],
    };
  }

  /**
   * The voters to open an empty log with. If the partition has moved away from this node, they are its current replicas, so that this node
   * does not bootstrap the Raft group a second time.
   */
  #initialVotersOf({ topicId, initialVoters }: KnownTopic, partition: number): readonly Member[] | undefined {
    const placement = this.#parts.state.placementOf(topicId, partition);
    if (placement === undefined || includes(membersOf(placement.replicas), this.#parts.self))
      return initialVoters[partition];
    return votersOf(placement.replicas);
  }

  async #delete({ topic, topicId, partition }: LogName): Promise<void> {
    const { partitions, store } = this.#parts;
    const name = `${topic}-${partition}`;
    const replica = partitions.find(topicId, partition);
    this.#invited.delete(keyOf(topicId, partition));
    // No replica exists if the log was never opened, or an earlier attempt closed it.
    if (replica === undefined) await store.deleteLog(topicId, partition);
    else await partitions.delete(replica, new VarveError('UNKNOWN_TOPIC', `${name}: the topic was deleted`));
    const ofTopic = this.#stored.get(topicId)!;
    ofTopic.delete(partition);
    if (ofTopic.size === 0) this.#stored.delete(topicId);
    this.#parts.event('info', 'deleted', { partition: name, topicId });
  }
}

/**
 * Whether reopening this leader's log could leave the partition leaderless, because too few voters are healthy. Voters that may have lost
 * data vote only for a previous leader whose log has stayed open since it led (raft/abstention.ts).
 */
function wouldBeMissed(replica: Replica): boolean {
  if (!replica.isLeader) return false;
  const sound = replica.status().followers.filter(({ voter, state, forgetful }) => {
    return voter && state === 'replicate' && !forgetful;
  });
  return sound.length + 1 < majority(replica.membership.configuration.voters.length);
}

/**
 * Whether the replica has led or campaigned in its term, and knows of no leader now. Its log must then stay open: voters that may have lost
 * data vote only for a previous leader whose log has stayed open since it led (raft/abstention.ts).
 */
function hasSteppedDown({ leader, stopped, log, host, membership }: Replica): boolean {
  if (leader !== 0 || stopped !== undefined) return false;
  return log.hardState.vote === host.self.id && includes(membership.configuration.voters, host.self);
}

function keyOf(topicId: string, partition: number): string {
  return `${topicId}-${partition}`;
}

function hasSettings({ log }: Replica, topic: KnownTopic): boolean {
  return isDeepStrictEqual(log.options, resolveLogOptions(topic.log));
}
