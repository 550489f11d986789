/** A node's control plane: the controller and its state, the resulting topics and partitions, their leaders, and producer ids. */
import { ControllerState } from '../../controller/controller-state.js';
import { isInternal, isReservedTopicName } from '../../controller/internal-topics.js';
import { PositionState } from '../../controller/position-state.js';
import type { DiskLocation } from '../../disk/disk-location.js';
import type { Environment, Timer } from '../../system/environment.js';
import type { Log } from '../../log/log.js';
import type { Store } from '../../store/store.js';
import { stackOf } from '../../machine/mistakes.js';
import { RunningMachine } from '../../machine/running-machine.js';
import type { Member, NodeId } from '../../raft/types.js';
import { isSoleVoter } from '../../raft/membership.js';
import type { Connection } from '../../rpc/connection.js';
import type { Frame } from '../../rpc/frame.js';
import { FrameType, type MetadataReplyHeader, NATIVE_LISTENER } from '../../rpc/protocol.js';
import { type Finding, found } from '../finding.js';
import { Controller } from './controller.js';
import { ControllerDuties } from './controller-duties.js';
import type { FeatureHold } from './feature-hold.js';
import { Leaderships } from './leaderships.js';
import { CleanupAgreement } from './cleanup-agreement.js';
import { ConfiguredTopics } from './configured-topics.js';
import { type KnownTopic, KnownTopics } from './known-topics.js';
import { describeCluster, leadershipOf, type PartitionState, type MetadataPage } from './metadata.js';
import type { Links } from '../../controller/replica-set.js';
import type { NodeEvent } from '../../diagnostics/node-event.js';
import { isInternalTopic } from '../../conventions/topic-name.js';
import {
  type Address,
  CONTROLLER_LOG,
  type PeerOptions,
  POSITIONS_LOG,
  type ResolvedNodeOptions,
  type ResolvedTopic,
} from '../node-options.js';
import { NodeAddresses } from './node-addresses.js';
import { NodeTopics } from './node-topics.js';
import type { Partitions } from '../replica/partitions.js';
import type { PeerChannel, PeerLink } from '../wire/peer-link.js';
import { sweepPositions } from './position-sweep.js';
import { ProducerIds } from './producer-ids.js';
import type { Replica } from '../replica/replica.js';
import type { ReplicaPolicy } from '../replica/replica-host.js';
import { ReplicaMachineLog } from '../replica/replica-machine-log.js';
import { Mover } from '../moves/mover.js';
import { ReplicaGrowth } from '../moves/replica-growth.js';
import { Recoverer } from '../moves/recoverer.js';
import { HistoryGuard } from './history-guard.js';
import { ReplicaRelease } from './replica-release.js';
import { staticTopicId } from './topic-id.js';

export interface ControlPlaneParts {
  readonly environment: Environment;
  readonly options: ResolvedNodeOptions;
  readonly self: Member;
  readonly hold: FeatureHold;
  readonly store: Store;
  readonly partitions: Partitions;
  readonly links: ReadonlyMap<NodeId, PeerLink>;
  readonly areLinked: Links;
  /** @see ControllerParts.isJoining */
  readonly isJoining: (node: NodeId) => boolean;
  /** The port that this node listens on. */
  port(): number;
  readonly location: DiskLocation | undefined;
  /** The cluster's initial voters; undefined until known. */
  initialVoters(): readonly Member[] | undefined;
  /** Called when a partition's leader, replicas or in-sync replicas may have changed. */
  onPartition(topicId: string, partition: number): void;
  /** Called when the cluster's nodes, their addresses or the topics may have changed. */
  onNodes(): void;
  /** Called once the controller's state has caught up. @see Controller.wasCurrent */
  onCurrent(): void;
  /** Called when a partition was opened while the node runs. */
  onOpened(replica: Replica): void;
  event(level: NodeEvent['level'], event: string, details: NodeEvent['details']): void;
  onFatal(error: unknown): void;
}

export class ControlPlane {
  readonly controller: Controller;
  readonly producerIds: ProducerIds;
  readonly addresses: NodeAddresses;
  readonly growth: ReplicaGrowth;
  readonly mover: Mover;
  readonly recoverer: Recoverer;
  readonly release: ReplicaRelease;
  readonly history: HistoryGuard;
  /** The committed offsets of consumer groups. */
  readonly positions: RunningMachine<PositionState>;
  readonly positionsReplica: Replica;
  /** For each local replica whose state machine has failed, the error message. */
  readonly machineFailures = new WeakMap<Replica, string>();
  /** The state machines that run, by local replica. */
  readonly machines = new WeakMap<Replica, { readonly next?: number; readonly snapshotError?: Error | undefined }>();
  /** The replicas whose state machines may have commands to apply: see health/progress-watch.ts. */
  readonly applying: Set<Replica> = new Set();
  readonly #parts: ControlPlaneParts;
  readonly #known: KnownTopics;
  readonly #cleanup: CleanupAgreement;
  readonly #topics: NodeTopics;
  readonly #duties: ControllerDuties;
  readonly #leaderships: Leaderships;
  /** Replicas that this node leads, whose changes have not been announced to the peers yet. */
  readonly #untold = new Set<Replica>();
  #hasControllerStopped = false;
  #positionSweep: Timer | undefined;

  private constructor(parts: ControlPlaneParts, replica: Replica, positionsReplica: Replica) {
    this.#parts = parts;
    const isDeleted = (topicId: string): boolean => this.controller.state.isDeleted(topicId);
    this.#leaderships = new Leaderships(parts.self.id, isDeleted);
    this.positionsReplica = positionsReplica;
    const positionsLog = new ReplicaMachineLog(positionsReplica);
    this.positions = new RunningMachine(positionsLog, new PositionState(), {}, parts.environment);
    const state = new ControllerState((topicId) => {
      this.#known.changed(topicId);
      this.#topics.changed(topicId);
      parts.onNodes();
      this.#duties.look();
      this.growth.look(topicId === undefined ? undefined : parts.partitions.ofTopic(topicId));
      this.mover.look();
      this.recoverer.look();
    }, parts.hold.accepted);
    const configured = new ConfiguredTopics(parts.options);
    this.#cleanup = new CleanupAgreement(parts, configured);
    this.#known = new KnownTopics(state, configured);
    const machine = new RunningMachine(new ReplicaMachineLog(replica), state, {}, parts.environment);
    const self = parts.self.id;
    this.controller = new Controller({ ...parts, self, replica, machine, configured });
    this.producerIds = new ProducerIds(this.controller);
    this.addresses = new NodeAddresses(state, parts.options, parts.port);
    const { controller, addresses } = this;
    this.mover = new Mover({
      ...parts,
      controller,
      internal: this.#internal,
      leaderOf: ({ topicId, partition }) => this.stateOf('', topicId, partition).leader,
    });
    this.growth = new ReplicaGrowth(this.mover);
    this.recoverer = new Recoverer(this.mover.parts, this.mover.room);
    this.release = new ReplicaRelease(this.mover.parts, (left) => this.isElsewhere(left));
    this.history = new HistoryGuard(controller);
    this.#duties = new ControllerDuties({
      ...parts,
      controller,
      addresses,
      configured,
      onCurrent: () => this.#tellStrays(),
    });
    this.#topics = new NodeTopics({
      ...parts,
      state,
      saveState: () => replica.log.saveHighWatermark(),
      known: this.#known,
      onPlacement: (each) => {
        this.release.look(each);
        this.recoverer.look();
      },
      commonLevel: () => controller.commonLevel,
      onTopics: (topicIds) => {
        this.#leaderships.forgetDeleted(topicIds);
        parts.partitions.watchers.forgetDeleted(isDeleted, topicIds);
      },
    });
    this.watchMachine(machine, replica);
    this.watchMachine(this.positions, positionsReplica);
  }

  /** Opens the controller's log, and every partition that it assigns to this node. @throws VarveError as `Store.openLog` */
  static async open(parts: ControlPlaneParts): Promise<ControlPlane> {
    const positions = await openInternal(parts, POSITIONS_LOG);
    const plane = new ControlPlane(parts, await openInternal(parts, CONTROLLER_LOG), positions);
    await plane.controller.machine.caughtUp();
    await plane.#topics.start();
    return plane;
  }

  /** Called once the node is listening. */
  start(): void {
    this.#duties.start();
    this.growth.rounds.start();
    this.mover.rounds.start();
    this.recoverer.rounds.start();
    this.release.rounds.start();
    this.#positionSweep = sweepPositions(this.#parts.environment, this.positions, this.controller);
  }

  stop(): void {
    this.#duties.stop();
    this.growth.rounds.stop();
    this.mover.rounds.stop();
    this.recoverer.rounds.stop();
    this.release.rounds.stop();
    this.#parts.environment.cancel(this.#positionSweep);
  }

  /** Resolves when no partition is being opened or deleted. */
  idle(): Promise<void> {
    return this.#topics.stop();
  }

  /** @throws VarveError UNKNOWN_TOPIC, UNKNOWN_PARTITION; NOT_LEADER if only other nodes have the partition */
  replica(topic: string, partition: number): Replica {
    const internal = this.#internal.find(({ log }) => log.topic === topic && log.partition === partition);
    return internal ?? this.#topics.replica(topic, partition);
  }

  /** @throws VarveError UNKNOWN_TOPIC, UNKNOWN_PARTITION */
  topicIdOf(topic: string, partition: number): string {
    return isInternalTopic(topic)
      ? this.replica(topic, partition).log.topicId
      : this.#topics.topicIdOf(topic, partition);
  }

  /** The topics by name, without the internal logs. */
  get topics(): ReadonlyMap<string, KnownTopic> {
    return this.#topics.known;
  }

  /** @see TopicView.isInternal */
  isInternal(topic: string): boolean {
    return isReservedTopicName(topic) && isInternal(topic, this.topics.get(topic)?.partitionSettings.machine);
  }

  topicOf(topicId: string): KnownTopic | undefined {
    return this.#known.byId(topicId);
  }

  stateOf(topic: string, topicId: string, partition: number): PartitionState {
    const known = this.topics.get(topic);
    const initialVoters = (known?.topicId === topicId && known.initialVoters[partition]) || [];
    const context = { partitions: this.#parts.partitions, leaderships: this.#leaderships };
    const { leader, term: epoch, replicas, inSync } = leadershipOf(context, topicId, partition, initialVoters);
    const state = { leader, epoch, replicas: [...new Set(replicas)], inSyncReplicas: inSync };
    return this.isUp(leader) ? state : { ...state, leader: 0, inSyncReplicas: [] };
  }

  /** True for this node and for those connected to it. */
  isUp(node: NodeId): boolean {
    return node === this.#parts.self.id || this.#parts.links.get(node)?.isUp('control') === true;
  }

  /** @param names the topics; null for all @throws VarveError UNKNOWN_TOPIC; NOT_LEADER if this node cannot tell yet */
  metadata(names: readonly string[] | null, page?: MetadataPage): MetadataReplyHeader {
    const { options, partitions } = this.#parts;
    const nodes = this.nodes.map((node) => ({ id: node.id, ...this.addresses.listenersOf(node)[NATIVE_LISTENER]! }));
    const topics = this.#topics.known;
    const leaderships = this.#leaderships;
    const internal = this.#internal;
    const areAllKnown = this.controller.wasCurrent;
    const context = {
      options,
      nodes,
      partitions,
      topics,
      areAllKnown,
      leaderships,
      internal,
      links: this.#parts.links,
    };
    return describeCluster(context, names, page);
  }

  /** Whether the partition has moved away: its leader on another node has announced that this node is not a member. */
  isElsewhere({ log, term, leader }: Replica): boolean {
    const told = this.#leaderships.of(log.topicId, log.partition);
    return leader === 0 && told !== undefined && !told.isMember && told.term >= term;
  }

  /**
   * Whether this is the log of committed offsets, and its removal from this node is committed. Every node keeps that log, and a
   * voter that has missed its removal would ask all nodes for votes for ever.
   */
  hasLeft(replica: Replica): boolean {
    if (replica !== this.positionsReplica || !this.isElsewhere(replica)) return false;
    return this.#leaderships.of(replica.log.topicId, replica.log.partition)!.isCommitted;
  }

  /** @see ReplicaHost.hasItsSettings */
  hasItsSettings(replica: Replica): boolean {
    // If the controller's machine has stopped here, continue with the last known settings.
    return this.#hasControllerStopped || (this.#duties.isCurrent && this.#topics.hasItsSettings(replica));
  }

  /** @see ReplicaHost.isUnfenced */
  isUnfenced(log: Log): boolean {
    const { wasCurrent, replica, state } = this.controller;
    const isInformed = wasCurrent || isSoleVoter(replica.membership.configuration, this.#parts.self);
    return (isInformed || this.#hasControllerStopped) && log.lastEpoch >= state.fences.epochOf(log);
  }

  /** @see ReplicaHost.mayCleanUp */
  mayCleanUp(replica: Replica): boolean {
    if (this.#hasControllerStopped || !this.hasItsSettings(replica)) return false;
    const { log } = replica;
    return this.controller.state.topicOf(log.topicId)?.isAltered === true || this.#cleanup.allows(log);
  }

  /** The data that this node keeps out of doubt. */
  get findings(): Finding[] {
    if (!this.#duties.isCurrent) return [];
    const disputed = this.#parts.options.topics.filter(({ name }) => {
      const [replica] = this.#parts.partitions.ofTopic(this.topics.get(name)?.topicId ?? '');
      return (
        replica !== undefined &&
        !this.#hasControllerStopped &&
        this.hasItsSettings(replica) &&
        !this.mayCleanUp(replica)
      );
    });
    const { strays } = this;
    return [
      ...found(
        'cleanup-disputed',
        disputed.map(({ name }) => name),
      ),
      ...found('unknown-topics', strays.length, { detail: strays[0] ?? '' }),
    ];
  }

  /** All nodes of the cluster, including this one. */
  get nodes(): readonly PeerOptions[] {
    return this.addresses.nodes;
  }

  /** @see Node.advertise */
  advertise(listener: string, address: Address): void {
    this.addresses.advertise(listener, address);
    this.#parts.onNodes();
    this.#duties.look();
  }

  get #internal(): readonly Replica[] {
    return [this.controller.replica, this.positionsReplica];
  }

  /** The partition directories on disk that belong to no known topic. */
  get strays(): readonly string[] {
    return this.#topics.strays;
  }

  /** Called once the cluster's initial voters are known. */
  founded(): void {
    this.#duties.look();
  }

  peerUp(link: PeerLink, channel: PeerChannel): void {
    if (channel === 'control') this.#parts.hold.tell(link);
    if (channel === 'control') this.#cleanup.connected(link);
    if (channel === 'control') this.#leaderships.tell(this.#parts.partitions.replicas, [link]);
    this.#duties.look();
    this.growth.look();
  }

  /** Called when the feature level of this node or a peer has risen. */
  levelsChanged(): void {
    this.controller.state.version = this.#parts.hold.accepted;
    this.#duties.look();
    this.growth.look();
  }

  /** Called when a partition's leader or membership has changed. */
  groupChanged(replica: Replica): void {
    if (replica === this.controller.replica) this.#duties.look();
    this.#duties.groupChanged(replica);
    this.release.look(replica);
    this.recoverer.look();
    this.growth.look([replica]);
    this.mover.look();
    this.announce(replica);
  }

  /** Announces a change of a partition's leader, replicas or in-sync replicas. Peers get all changes of a turn together. */
  announce(replica: Replica): void {
    const { environment, links, onPartition } = this.#parts;
    onPartition(replica.log.topicId, replica.log.partition);
    if (!replica.isLeader) return;
    if (this.#untold.size === 0) {
      environment.nextTurn(() => {
        this.#leaderships.tell([...this.#untold], links.values());
        this.#untold.clear();
      });
    }
    this.#untold.add(replica);
  }

  /** Called when a Raft message arrives for a partition that this node does not have. */
  invited(topicId: string, partition: number): void {
    this.#topics.invited(topicId, partition);
  }

  /** @returns false if the frame is not for the control plane */
  onFrame(link: PeerLink, frame: Frame, connection: Connection): boolean {
    if (this.#cleanup.onFrame(link, frame, connection) || this.#parts.hold.onFrame(link, frame)) return true;
    if (this.mover.room.onFrame(frame, connection)) return true;
    if (frame.type !== FrameType.Leaderships) return this.controller.onFrame(frame, connection);
    this.#leaderships.heard(link.id, frame.header, (topicId, partition) => {
      this.#parts.onPartition(topicId, partition);
      // Recheck the local replica, since the announcement may say that this node is no longer a member.
      const replica = this.#parts.partitions.find(topicId, partition);
      if (replica !== undefined) this.release.look(replica);
    });
    return true;
  }

  /**
   * Gives up leadership when a state machine stops, since a leader must apply its log.
   * @param isReplaced whether a new machine replaces one that stopped with this error code, in which case leadership is kept
   */
  watchMachine(
    machine: Pick<RunningMachine<never>, 'stopped' | 'onSnapshotError'> & { readonly next?: number },
    replica: Replica,
    isReplaced = (_code: string): boolean => false,
  ): void {
    this.machineFailures.delete(replica);
    this.machines.set(replica, machine);
    this.applying.add(replica);
    machine.onSnapshotError = (error) =>
      this.#parts.event('error', 'snapshot-refused', {
        partition: replica.name,
        message: error.message,
        stack: stackOf(error),
      });
    if (!isInternalTopic(replica.log.topic)) this.#duties.machineStarted(replica.log.topicId);
    void machine.stopped.then((reason) => {
      const { code, message } = reason;
      if (this.machines.get(replica) === machine) this.machines.delete(replica);
      if (replica.stopped !== undefined || isReplaced(code)) return;
      if (replica === this.controller.replica) this.#hasControllerStopped = true;
      const isMeant = code === 'CLOSED';
      if (!isMeant) this.machineFailures.set(replica, message);
      this.#parts.event(isMeant ? 'info' : 'error', 'machine-ended', {
        partition: replica.name,
        code,
        message,
        ...(code === 'MACHINE_FAILED' && { stack: stackOf(reason) }),
      });
      replica.host.onHindered(replica, 'machine');
    });
  }

  hasPartition(topic: string, topicId: string, partition: number): boolean {
    // If the controller's state machine has stopped here, the local state may be stale, so assume that the partition
    // exists.
    if (this.#hasControllerStopped) return true;
    const internal = this.#internal.find(({ log }) => log.topic === topic);
    if (internal !== undefined) return internal.log.topicId === topicId && partition === internal.log.partition;
    const known = this.#topics.known.get(topic);
    return known !== undefined && known.topicId === topicId && partition < known.partitions;
  }

  #tellStrays(): void {
    const { strays } = this;
    if (strays.length === 0) return;
    const message = `${strays.length} stored partitions belong to no topic of the cluster: they are kept, but not served`;
    this.#parts.event('warn', 'unknown-topics', { message, directories: strays });
  }
}

/** The policy of the two partitions that every node opens before it knows the controller's state. They use no optional feature. */
const INTERNAL_POLICY: ReplicaPolicy = {
  hidesControlBatches: () => false,
  commonLevel: () => 0,
  minInSyncReplicas: () => 1,
  skipsLostOffsets: () => false,
  keptEnd: () => undefined,
  recoveringReplicas: () => 0,
  owedReplicas: () => 0,
  allowsUncleanRecovery: () => false,
  isRestoring: () => false,
  wasRestored: () => false,
  retentionMs: (log) => log.options.retentionMs,
  migration: () => undefined,
};

function openInternal({ partitions, options }: ControlPlaneParts, { name, log }: ResolvedTopic): Promise<Replica> {
  const topicId = staticTopicId(options.clusterId, name);
  return partitions.open({ name, topicId, partition: 0, log, initialVoters: undefined, policy: INTERNAL_POLICY });
}
