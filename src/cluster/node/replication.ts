/**
 * Runs Raft on a node: its replicas, the links to its peers, the ticks that drive them, and the control plane that
 * opens them.
 *
 * A node that cannot store a term must not vote, so all of this stops when the disk fails. The node still serves
 * committed records.
 */
import { VarveError } from '../../errors/errors.js';
import { schedulerOf } from '../../concurrency/scheduler.js';
import type { Store } from '../../store/store.js';
import type { NodeId, Sender } from '../../raft/types.js';
import type { ConnectionOptions } from '../../rpc/connection.js';
import { FrameMemory, FrameRoom } from '../../rpc/frame-memory.js';
import type { Identity } from '../../rpc/handshake.js';
import { ControlPlane, type ControlPlaneParts } from '../control/control-plane.js';
import { decodeFounding, FIRST_START, Founding, FOUNDING_FILE, NON_MEMBER, NOT_FOUNDED } from '../wire/founding.js';
import type { ClusterClock } from '../clock/cluster-clock.js';
import { GroupClock, TICKS_PER_HEARTBEAT } from '../clock/group-clock.js';
import { Neighbors } from '../clock/neighbors.js';
import { HealthMonitor } from '../health/health-monitor.js';
import { FeatureHold } from '../control/feature-hold.js';
import { LeaderBalance } from '../control/leader-balance.js';
import { LogCare } from '../repair/log-care.js';
import type { NodeRuntime } from './runtime-types.js';
import type { ResolvedNodeOptions } from '../node-options.js';
import type { NodeEvents } from './node-events.js';
import { Partitions } from '../replica/partitions.js';
import type { PeerLink } from '../wire/peer-link.js';
import { Peers } from './peers.js';
import { clockFindings } from '../clock/stored-time.js';
import { includes } from '../../raft/membership.js';
import { FoundingGuard } from './founding-guard.js';
import { RollbackGuard } from './rollback-guard.js';
import type { ReplicaHost } from '../replica/replica-host.js';
import { ReplicationBudgets } from '../replica/replication-budget.js';
import { Turns } from '../clock/turns.js';

/** The total memory limit for partially received frames from clients. */
const CLIENT_FRAME_BYTES = 128 * 1024 * 1024;
/** Retry interval for saving the initial voters on a full disk. */
const FOUNDING_RETRY_MS = 1000;

export interface ReplicationParts {
  readonly options: ResolvedNodeOptions;
  readonly store: Store;
  readonly runtime: NodeRuntime;
  readonly wallClock: ClusterClock;
  readonly events: NodeEvents;
  isClosing(): boolean;
  onTick(now: number): void;
  /** Called when a peer has connected or disconnected. */
  onLinks(): void;
  onFatal(error: unknown): void;
}

type PlaneCallbacks = Pick<
  ControlPlaneParts,
  'port' | 'location' | 'onNodes' | 'onCurrent' | 'onPartition' | 'onOpened'
>;

export class Replication {
  readonly self: Sender;
  readonly identity: Identity;
  readonly connectionOptions: ConnectionOptions;
  readonly links: Map<NodeId, PeerLink> = new Map();
  readonly turns: Turns;
  readonly partitions: Partitions;
  readonly clock: GroupClock;
  readonly care: LogCare;
  readonly peers: Peers;
  readonly rollback: RollbackGuard;
  readonly foundingGuard: FoundingGuard;
  readonly health: HealthMonitor;
  /** `founding` (the initial voters) and `plane` (the control plane) are set by `open`. */
  founding!: Founding;
  plane!: ControlPlane;
  diskFailure: VarveError | undefined;

  readonly #parts: ReplicationParts;
  readonly #neighbors: Neighbors;
  readonly #hold: FeatureHold;
  readonly #electionTicks: number;
  readonly #budgets: ReplicationBudgets;
  readonly #balance: LeaderBalance;

  constructor(parts: ReplicationParts) {
    const { options, store, wallClock, events, onFatal } = parts;
    const { environment, transport, featureLevel: supported } = parts.runtime;
    const { clusterId, nodeId } = options;
    const { directoryId, incarnationId: incarnation } = store;
    this.#parts = parts;
    this.self = { id: nodeId, directory: directoryId, incarnation };
    const hold = new FeatureHold({
      self: nodeId,
      supported,
      held: options.featureLevel,
      files: store.sideFiles,
      links: this.links,
      onChange: () => this.plane.levelsChanged(),
      event: events.emit,
      onFatal,
    });
    this.#hold = hold;
    this.identity = {
      ...{ clusterId, nodeId, directoryId, incarnation },
      get featureLevel() {
        return hold.announced;
      },
      get supportedLevel() {
        return supported > hold.announced ? supported : undefined;
      },
    };
    schedulerOf(environment).protectHeartbeats(options.heartbeatMs);
    const tickMs = Math.max(1, Math.round(options.heartbeatMs / TICKS_PER_HEARTBEAT));
    this.#electionTicks = Math.ceil(options.electionMs / tickMs);
    this.turns = new Turns({
      environment,
      tickMs,
      links: this.links,
      onTick: (now) => {
        this.clock.tick(now);
        this.health.tick();
        this.rollback.tick(now);
        parts.onTick(now);
      },
    });
    // Frame memory can be reused, since frames are handled before `onFrame` returns and the log copies what it stores.
    this.connectionOptions = {
      scheduler: this.turns.scheduler,
      frameMemory: new FrameMemory(),
      clientFrameRoom: new FrameRoom(CLIENT_FRAME_BYTES),
      environment,
    };
    this.#budgets = new ReplicationBudgets({
      messages: options.peerMaxInflightMessages,
      bytes: options.peerMaxInflightBytes,
    });
    const event = events.emit;
    this.partitions = new Partitions({ store, host: this.#replicaHost(), event });
    this.care = new LogCare({
      environment,
      options,
      partitions: this.partitions,
      files: store.sideFiles,
      storesOnDisk: () => store.storesOnDisk,
      writingMs: () => {
        const { syncMsTotal, writeMsTotal = 0 } = store.stats().journal;
        return syncMsTotal + writeMsTotal;
      },
      links: () => this.links.values(),
      event,
      onFatal,
    });
    const neighbors = new Neighbors(nodeId, this.links, this.partitions);
    this.#neighbors = neighbors;
    this.clock = new GroupClock({
      tickMs,
      neighbors,
      hasLeft: (replica) => this.plane.hasLeft(replica),
      electionTicks: this.#electionTicks,
      links: this.links,
      partitions: this.partitions,
    });
    this.#balance = new LeaderBalance({
      environment,
      afterMs: options.balanceAfterMs,
      partitions: this.partitions,
      missesLink: (peer) => {
        const { nodes } = this.health;
        return nodes.where((_, other) => other !== peer && nodes.areLinked(peer, other) === false).length > 0;
      },
      onBalanced: (peer, count) => event('info', 'leaders-handed-back', { peer, count }),
    });
    const { self, links, partitions } = this;
    const watched = { store, links, neighbors, partitions, plane: () => this.plane, event, onFatal };
    this.health = new HealthMonitor({
      ...watched,
      self: self.id,
      balance: this.#balance,
      clock: this.clock,
      tickMs,
      electionTicks: this.#electionTicks,
    });
    this.rollback = new RollbackGuard({ ...watched, self });
    this.foundingGuard = new FoundingGuard({
      self: nodeId,
      environment,
      store,
      partitions,
      founding: () => this.founding,
      isRegistered: (peer) => includes(this.plane.controller.state.nodes, peer),
      event,
    });
    this.health.add(() => this.care.findings);
    this.health.add(() => [...this.rollback.findings, ...this.foundingGuard.findings, ...clockFindings(store)]);
    this.health.add(() => [...this.plane.findings, ...this.peers.findings, ...wallClock.findings]);
    this.peers = new Peers({
      options,
      self: this.identity,
      connection: this.connectionOptions,
      environment,
      transport,
      links: this.links,
      partitions: this.partitions,
      clock: this.clock,
      wallClock,
      balance: this.#balance,
      reports: this.health.nodes,
      rollback: this.rollback,
      foundingGuard: this.foundingGuard,
      care: this.care,
      founding: () => this.founding,
      plane: () => this.plane,
      onLinks: () => {
        this.health.catchUp.onLinks();
        this.health.nodes.onLinks();
        parts.onLinks();
      },
      isOut: () => parts.isClosing() || this.diskFailure !== undefined,
      diskFailure: () => this.diskFailure,
      event,
    });
    store.onFailure = (error) => {
      if (error instanceof VarveError && error.code === 'DISK_FAILED') this.#onDiskFailed(error);
      else onFatal(error);
    };
  }

  /** Opens the replicas. Nothing is sent before `start`. */
  async open(callbacks: PlaneCallbacks): Promise<void> {
    const { options, store, runtime, events, onFatal } = this.#parts;
    this.peers.createLinks();
    await this.rollback.open();
    await this.#hold.open();
    this.founding = await this.#openFounding();
    this.plane = await ControlPlane.open({
      ...callbacks,
      environment: runtime.environment,
      options,
      self: { id: options.nodeId, directory: store.directoryId },
      hold: this.#hold,
      store,
      partitions: this.partitions,
      links: this.links,
      areLinked: (a, b) => this.health.nodes.areLinked(a, b),
      isJoining: (node) => this.health.nodes.isJoining(node),
      initialVoters: () => this.founding.members,
      onNodes: () => {
        // The control plane does not exist yet while its state is first loaded.
        if (this.plane !== undefined) this.peers.bringLinks();
        callbacks.onNodes();
      },
      onOpened: (replica) => {
        this.rollback.opened(replica);
        this.care.noteHealth(replica);
        callbacks.onOpened(replica);
      },
      event: events.emit,
      onFatal,
    });
    for (const replica of this.partitions.replicas) this.rollback.opened(replica);
  }

  /** Starts replication. The node starts `plane` and `turns` later, once everything that they call is running. */
  start(): void {
    this.peers.start();
    this.founding.start();
    this.care.start();
  }

  stop(reason: VarveError): void {
    this.turns.stop();
    this.#balance.stop();
    this.plane?.stop();
    for (const replica of this.partitions.replicas) replica.stop(reason);
    for (const link of this.links.values()) link.close();
  }

  /** After `stop`: resolves when nothing uses the store any more. */
  idle(): Promise<unknown> {
    return Promise.all([
      this.care.stop(),
      this.rollback.close(),
      this.plane?.idle(),
      ...this.partitions.replicas.map((replica) => replica.idle()),
    ]);
  }

  #onDiskFailed(error: VarveError): void {
    if (this.diskFailure !== undefined) return;
    this.diskFailure = error;
    this.#parts.events.emit('error', 'disk-failed', { message: error.message });
    for (const replica of this.partitions.replicas) replica.stop(error);
    for (const link of this.links.values()) link.close();
    this.#parts.onLinks();
  }

  async #openFounding(): Promise<Founding> {
    const { options, store, runtime, events, onFatal } = this.#parts;
    const path = `${options.dataDirectory}/${FOUNDING_FILE}`;
    const bytes = await store.sideFiles.read(FOUNDING_FILE);
    const founding = new Founding({
      self: this.self,
      nodeIds: options.peers.map((peer) => peer.id),
      stored: bytes && decodeFounding(bytes, path),
      isManual: options.manualFounding === true,
      now: runtime.environment.now,
      save: (file) => store.sideFiles.replace(FOUNDING_FILE, file),
      onWaiting: (missing) => events.emit('info', 'waiting-for-peers', { missing, message: FIRST_START }),
      onFounded: (members) => {
        events.emit('info', 'founded', { members });
        if (founding.isNonMember) events.emit('warn', 'stranger', NON_MEMBER);
        for (const link of this.links.values()) link.sendFounding(founding.header);
        for (const replica of this.partitions.replicas) replica.founded();
        this.#neighbors.changed();
        this.plane?.founded();
      },
      onFull: (error, again) => {
        events.emit('warn', 'founding-delayed', { message: error.message });
        runtime.environment.after(FOUNDING_RETRY_MS, again);
      },
      onError: (error) => {
        // The store has already reported a failed disk.
        const isDisk = error instanceof VarveError && error.code === 'DISK_FAILED';
        if (!this.#parts.isClosing() && !isDisk) onFatal(error);
      },
    });
    if (options.manualFounding && bytes === undefined) events.emit('warn', 'not-founded', NOT_FOUNDED);
    return founding;
  }

  #replicaHost(): ReplicaHost {
    const { options, runtime, events, onFatal } = this.#parts;
    return {
      self: this.self,
      initialVoters: () => this.founding.members ?? [],
      heartbeatTicks: TICKS_PER_HEARTBEAT,
      electionTicks: this.#electionTicks,
      uncleanRecovery: options.uncleanRecovery,
      maxInflightBytes: options.replicationMaxInflightBytes,
      maxInflightMessages: options.replicationMaxInflightMessages,
      replicaLagMs: options.replicaLagMs,
      isConnected: ({ id, directory }) => this.links.get(id)?.connectedDirectory === directory,
      canServe: (peer) => this.health.nodes.mayLead(peer),
      fullNodes: () => this.health.nodes.fullNodes,
      budgetOf: (peer) => this.#budgets.of(peer),
      now: runtime.environment.monotonic,
      random: runtime.environment.random,
      createCore: runtime.createCore,
      send: ({ topicId, partition }, message, bodies, bytes) => {
        this.links.get(message.to.id)?.send(topicId, partition, message, bodies, bytes);
        this.turns.schedulePass();
      },
      checkCopy: (replica, peer) => this.care.checkCopy(replica, this.links.get(peer)),
      schedule: (replica) => this.turns.schedule(replica),
      wake: (replica) => this.clock.wake(replica),
      expectFollowerReads: (replica) => this.clock.expectFollowerReads(replica),
      speaksFor: (replica, follower) => this.clock.speaksFor(replica, follower),
      setAlarm: (replica, time) => this.clock.setAlarm(replica, time),
      hasItsSettings: (replica) => this.plane?.hasItsSettings(replica) === true,
      isUnfenced: (log) => this.plane?.isUnfenced(log) === true,
      mayCleanUp: (replica) => this.plane?.mayCleanUp(replica) === true,
      onLeadership: (replica) => {
        this.#neighbors.changed();
        this.clock.onLeadership(replica);
        events.leadership(replica);
        this.plane?.groupChanged(replica);
      },
      onMembership: (replica) => {
        this.#neighbors.changed();
        events.membership(replica);
        this.plane?.groupChanged(replica);
      },
      onCommands: (replica) => this.plane?.applying.add(replica),
      onInSync: (replica) => this.plane?.announce(replica),
      onHealth: (replica) => this.care.noteHealth(replica),
      onHindered: (replica, lack) => this.health.onHindered(replica, lack),
      onAbstention: (replica, isAbstaining) => events.abstention(replica, isAbstaining),
      onDiskFailed: (error) => this.#onDiskFailed(error),
      onFatal,
      onDeleted: (replica, reason, evidence) => events.deleted(replica, reason, evidence),
      warn: (replica, event, error, details) => events.warn(replica, event, error, details),
    };
  }
}
