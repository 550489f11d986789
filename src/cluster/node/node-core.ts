/**
 * The parts of a `Node`: this file assembles, starts and stops them, and serves the node's clients; replication.ts runs Raft. After a
 * broken invariant it closes every connection, and `stopped` resolves with the error.
 */

// Importing msgpackr enables its native addon, which speeds up the decoder in machine/values.ts.
import 'msgpackr';
import { nodesOnDisk, nodesOnHost } from '../../controller/colocation.js';
import type { DiskLocation } from '../../disk/disk-location.js';
import { type BrokerSecurity, brokerSecurity } from '../../access/broker-security.js';
import { NodeSecurity } from '../../access/node-security.js';
import { bypassOf, refuseBypass, storedProtectionOf } from '../../access/open-port.js';
import { NO_CLIENT, requireAwaited } from '../../concurrency/change-origin.js';
import { checkCallback } from '../../errors/arguments.js';
import { shortageText } from '../../disk/disk-errors.js';
import { VarveError } from '../../errors/errors.js';
import { type MachineOptions, RunningMachine } from '../../machine/running-machine.js';
import type { AnyStateMachine } from '../../machine/state-machine.js';
import type { MetricSource } from '../../diagnostics/metric.js';
import type { NodeEvent } from '../../diagnostics/node-event.js';
import type { Connection } from '../../rpc/connection.js';
import type { Handshake } from '../../rpc/handshake.js';
import { Listener, Refusals } from '../../rpc/listener.js';
import { PeerCertificate } from '../../rpc/peer-certificate.js';
import { FORWARDED_MAX } from '../../rpc/protocol.js';
import type { ByteStream, Transport } from '../../rpc/transport.js';
import type { Store } from '../../store/store.js';
import { ACTIVITY_CHANNEL, type QueueActivity } from '../activity.js';
import { checkHold } from '../control/feature-hold.js';
import { ClusterClock } from '../clock/cluster-clock.js';
import type { ControlPlane } from '../control/control-plane.js';
import type { GroupStore } from '../group-store.js';
import { type Finding, found } from '../finding.js';
import { HEALING_CHANNEL } from '../healing.js';
import { LastingFailures } from '../health/lasting-failures.js';
import { isUnopened, lostReplicas, missingListeners, waitingMoves } from '../health/node-findings.js';
import { Probe } from '../health/probe.js';
import { StalledApplications } from '../health/stalled-applications.js';
import { Channels, type ClientDenials } from '../machine/channels.js';
import { HostedMachines } from '../machine/hosted-machines.js';
import { MachineHandles } from '../machine/machine-handles.js';
import type { Address, ResolvedNodeOptions } from '../node-options.js';
import { Cluster } from '../partition/cluster.js';
import { loadCodecPackages } from '../../record/codec-packages.js';
import { isTiered } from '../partition-settings.js';
import { handOverAll } from '../replica/leadership-handover.js';
import { COPY_PROOF_CHANNEL } from '../repair/copy-proof.js';
import { REMEDY_CHANNEL } from '../remedy.js';
import { ReplicaMachineLog } from '../replica/replica-machine-log.js';
import { ofReadiness, type ReadinessCheck } from '../reported-health.js';
import { BackupCuts, CUT_CHANNEL } from '../session/backup-cut.js';
import { ClientSession, type SessionHost } from '../session/client-session.js';
import { RequestLatencies } from '../session/request-latencies.js';
import type { NodeStatus } from '../status.js';
import { STORE_CHANNEL } from '../tier/cluster-store.js';
import { OBJECT_CHECK_CHANNEL } from '../tier/object-audit.js';
import { Tiering } from '../tier/tiering.js';
import { SharedPort } from '../../rpc/shared-port.js';
import { UNFINISHED_FILE, unfinished } from '../wire/founding.js';
import { ACCESS_CHANNEL, ClusterAccess } from './cluster-access.js';
import { ClusterQuotas } from './cluster-quotas.js';
import { Healer } from '../moves/healer.js';
import { MEMORY_CHANNEL, MemoryAccount } from './memory-account.js';
import { NodeActivity } from './node-activity.js';
import { NodeEvents } from './node-events.js';
import {
  type CommittedOffset,
  committedOffsets,
  ledGroups,
  type NodeFigures,
  nodeFigures,
  ownStatus,
  type ReportedNode,
} from './node-report.js';
import type { MachineContext } from '../machine-factories.js';
import type { NodeRuntime } from './runtime-types.js';
import { serveRemedy } from './remedies.js';
import { Replication } from './replication.js';
import { inOrder, statusPage } from './status-page.js';

/** The public `Node` class. It is not imported, since it imports this file. State machines get the same object. */
type Node = MachineContext['node'];

const CLIENT_IDLE_MS = 10 * 60_000;
/** The default memory limit of a simulated node, which must not depend on the machine. */
const SIMULATED_MEMORY_BYTES = 2 ** 30;

export class NodeCore {
  readonly options: ResolvedNodeOptions;
  readonly stopped: Promise<Error | undefined>;
  readonly security: BrokerSecurity;
  readonly memory: MemoryAccount;
  readonly #node: Node;
  readonly #failures: LastingFailures;
  readonly store: Store;
  readonly runtime: NodeRuntime;
  /** The plain transport, without the node's TLS. */
  readonly network: Transport;
  readonly nodeSecurity: NodeSecurity;
  readonly replication: Replication;
  readonly #events: NodeEvents;
  readonly #wallClock: ClusterClock;
  readonly #load: ReturnType<NodeRuntime['createLoad']>;
  readonly #startedAt: number;
  readonly #location: DiskLocation | undefined;
  #nodesOnHost = 1;
  listener: Listener | undefined;
  /** The object behind `node.cluster`; undefined only while the node starts. */
  cluster: Cluster | undefined;
  access: ClusterAccess | undefined;
  quotas: ClusterQuotas | undefined;
  #machines: HostedMachines | undefined;
  tiering: Tiering | undefined;
  #healer: Healer | undefined;
  handles!: MachineHandles;
  channels!: Channels;
  readonly #refusals = new Refusals();
  readonly groupStores = new Map<string, GroupStore>();
  readonly metricSources = new Set<MetricSource>();
  readonly activity: NodeActivity;
  readonly #probe: Probe;
  readonly #latencies = new RequestLatencies();
  #closing: Promise<void> | undefined;
  #settleStopped: (error: Error | undefined) => void = () => {};

  private constructor(
    node: Node,
    options: ResolvedNodeOptions,
    store: Store,
    runtime: NodeRuntime,
    security: NodeSecurity,
    wallClock: ClusterClock,
    failures: LastingFailures,
  ) {
    const { environment } = wallClock;
    this.#node = node;
    this.#failures = failures;
    this.activity = new NodeActivity(node, () => this.#reported());
    this.#wallClock = wallClock;
    this.metricSources.add(() => wallClock.metrics());
    this.metricSources.add(() => this.plane.controller.hold.metrics(this.plane.controller.machine.version));
    this.options = options;
    this.#events = new NodeEvents(options.onEvent, environment);
    this.store = store;
    store.clock.onDoubt = (reading) => this.#events.clockDoubt(reading, store.clock.trusted);
    this.network = runtime.transport;
    this.runtime = { ...runtime, environment, transport: security.transport };
    this.nodeSecurity = security;
    this.metricSources.add(() => security.metrics);
    this.security = brokerSecurity(security, (topic) => this.handles.isMachineTopic(topic));
    this.#location = runtime.storage.locate?.(options.dataDirectory);
    this.#load = runtime.createLoad();
    const limitBytes = (): number => options.memoryLimitBytes ?? this.#load.memoryShareBytes ?? SIMULATED_MEMORY_BYTES;
    const heapShortage = (now: number): string | undefined => this.#load.heap?.shortage(now);
    this.memory = new MemoryAccount({ nodeId: options.nodeId, limitBytes, heapShortage, event: this.#events.emit });
    store.producerMemory.memoryLimitBytes = limitBytes;
    this.memory.track('producers', () => store.producerMemory.bytes);
    this.metricSources.add(() => this.memory.metrics());
    this.#startedAt = environment.monotonic();
    this.replication = new Replication({
      options,
      store,
      wallClock,
      runtime: this.runtime,
      events: this.#events,
      isClosing: () => this.#closing !== undefined,
      onTick: (now) => this.memory.tick(now),
      onLinks: () => this.cluster?.linksChanged(),
      onFatal: (error) => this.#onFatal(error),
    });
    this.#probe = new Probe(this.replication, () => ownStatus(this.#reported()));
    this.stopped = new Promise((resolve) => {
      this.#settleStopped = resolve;
    });
  }

  /** Opens the data directory. @returns a function that builds the core for a `Node`, after which `start` must be called */
  static async open(given: ResolvedNodeOptions, runtime: NodeRuntime): Promise<(node: Node) => NodeCore> {
    const failures = new LastingFailures(runtime.environment);
    const onEvent = (event: NodeEvent): void => {
      failures.note(event);
      given.onEvent(event);
    };
    const resolved = Object.freeze({ ...given, onEvent });
    await checkHold(resolved.featureLevel, (name) => runtime.storage.readSideFile(resolved.dataDirectory, name));
    loadCodecPackages();
    const { clusterId, nodeId, formatIfMissing } = resolved;
    const security = new NodeSecurity(resolved, runtime.transport, runtime.environment);
    const wallClock = new ClusterClock(runtime.environment, resolved.onEvent);
    const storeOptions = { ...resolved.store, create: formatIfMissing, clusterId, nodeId };
    const store = await runtime.storage.openStore(resolved.dataDirectory, storeOptions, wallClock.environment);
    return (node) => new NodeCore(node, resolved, store, runtime, security, wallClock, failures);
  }

  async start(): Promise<void> {
    const node = this.#node;
    try {
      if (await this.store.sideFiles.read(UNFINISHED_FILE)) throw unfinished(this.options.dataDirectory);
      await this.#openReplicas();
      refuseBypass(this.options, storedProtectionOf(this.plane.controller.state.access));
      this.replication.health.add(() => {
        this.#failures.keepUnopened((name) => isUnopened(node.cluster, node.replicas, name));
        return this.#failures.findings;
      });
      await this.#listen();
    } catch (error) {
      // Report the original error, not a failure to close.
      await node.close().catch(() => {});
      throw error;
    }
    this.replication.start();
    this.#load.start();
    this.nodeSecurity.start();
    this.plane.start();
    this.#machines!.start();
    this.tiering!.look();
    this.replication.turns.start();
  }

  reservePort(listener: string, { host, port }: Address): Promise<SharedPort | undefined> {
    const founding = (): string | undefined =>
      this.replication.founding.members
        ?.map(({ directory }) => directory)
        .sort()
        .join();
    return SharedPort.reserve(host, port, { clusterId: this.options.clusterId, listener, founding });
  }

  accept(stream: ByteStream): void {
    const { nodeId, clusterId } = this.options;
    // In-process clients have the node's own rights.
    const certificate = PeerCertificate.ofNode(nodeId, clusterId);
    if (this.#closing === undefined && this.listener !== undefined) this.listener.accept(stream, certificate);
    else stream.destroy();
  }

  handOver(): Promise<void> {
    for (const link of this.replication.links.values()) link.sendStopping();
    return handOverAll(this.replication.partitions, this.#node.environment, this.options.electionMs);
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  status(): NodeStatus {
    const partitions = inOrder(this.#node.replicas).map((replica) => replica.status());
    return { ...ownStatus(this.#reported()), partitions };
  }

  async probedStatus(): Promise<NodeStatus> {
    return {
      ...(await this.#probe.status()),
      partitions: inOrder(this.#node.replicas).map((replica) => replica.status()),
    };
  }

  figures(): NodeFigures {
    return nodeFigures(this.#reported());
  }

  addReadinessCheck(check: ReadinessCheck): () => void {
    checkCallback('readiness check', check);
    return this.replication.health.add(() => ofReadiness({ ...check() }));
  }

  committedOffsets(): CommittedOffset[] {
    return committedOffsets(this.plane, this.groupStores.values());
  }

  runMachine<Machine extends AnyStateMachine>(
    topic: string,
    partition: number,
    machine: Machine,
    options?: MachineOptions,
  ): RunningMachine<Machine> {
    const replica = this.#node.replica(topic, partition);
    if (replica.remote !== undefined || isTiered(this.plane.topicOf(replica.log.topicId)?.partitionSettings ?? {}))
      throw new VarveError('INVALID_ARGUMENT', `topic "${topic}" is tiered: a state machine needs its log on disk`);
    const log = new ReplicaMachineLog(replica);
    try {
      const running = new RunningMachine(log, machine, options, this.runtime.environment);
      this.plane.watchMachine(running, replica);
      return running;
    } catch (error) {
      // Release the log, so that the caller can retry with valid options.
      replica.isMachine = false;
      throw error;
    }
  }

  get plane(): ControlPlane {
    return this.replication.plane;
  }

  async #openReplicas(): Promise<void> {
    await this.replication.open({
      port: () => this.#node.port,
      location: this.#location,
      onNodes: () => {
        if (this.cluster !== undefined) this.#shareHost();
        this.cluster?.stateChanged();
        this.tiering?.look();
        this.access?.look();
      },
      onCurrent: () => this.access?.look(),
      onPartition: (topicId, partition) => this.cluster?.partitionChanged(topicId, partition),
      onOpened: (replica) => this.#machines?.opened(replica),
    });
    this.#shareHost();
    const { environment, transport, codecFor } = this.runtime;
    const tiering = new Tiering({
      self: this.options.nodeId,
      environment,
      objectStore: this.options.objectStore,
      plane: this.plane,
      partitions: this.replication.partitions,
      memoryLimitBytes: () => this.memory.limitBytes,
      event: this.#events.emit,
      onFatal: (error) => this.#onFatal(error),
    });
    this.tiering = tiering;
    this.metricSources.add(() => tiering.metrics());
    this.cluster = new Cluster({
      objectCache: tiering.cache,
      environment,
      transport,
      codecFor,
      options: this.options,
      plane: this.plane,
      partitions: this.replication.partitions,
      links: this.replication.links,
      identity: this.replication.identity,
      scheduler: this.replication.turns.scheduler,
      hasDiskFailed: () => this.replication.diskFailure !== undefined,
      onFatal: (error) => this.#onFatal(error),
    });
    this.#hostMachines();
    tiering.clusterStore.connect(this.#node.channel(STORE_CHANNEL));
    this.#node.channel(OBJECT_CHECK_CHANNEL).serve((request) => tiering.checkObjects(request), { admins: true });
    this.plane.release.connect(this.#node.channel(COPY_PROOF_CHANNEL));
    const onRemedy = async (request: unknown, _from: number, client?: object): Promise<unknown> => {
      await requireAwaited(environment, (client as ClientDenials | undefined)?.origin ?? NO_CLIENT);
      return serveRemedy(request, this.replication, this.store, this.#events);
    };
    this.#node.channel(REMEDY_CHANNEL).serve(onRemedy, { admins: true });
    this.access = new ClusterAccess({
      environment,
      cluster: this.cluster,
      controller: this.plane.controller,
      security: this.nodeSecurity,
      port: this.options,
      channel: this.#node.channel(ACCESS_CHANNEL),
      onEvent: this.options.onEvent,
    });
    this.quotas = new ClusterQuotas(this.cluster, this.plane.controller, this.options.onEvent);
    const startedAt = environment.monotonic();
    const healer = new Healer({
      mover: this.plane.mover,
      recoverer: this.plane.recoverer,
      channel: this.#node.channel(HEALING_CHANNEL),
      report: () => this.replication.health.standing(environment.monotonic() - startedAt, this.replication.peers.twins),
      mayReceive: (id) => this.replication.health.nodes.mayReceive(id),
    });
    this.#healer = healer;
    this.nodeSecurity.nodes = () => this.plane.nodes;
    this.nodeSecurity.isInternal = (topic) => this.plane.isInternal(topic);
    this.#watchHealth(healer);
    this.replication.peers.bringLinks();
  }

  /** Limits this node to its share of the memory and the disk, if other nodes run on the same host or disk. */
  #shareHost(): void {
    const { nodes } = this.plane.controller.state;
    this.store.storesOnDisk = nodesOnDisk(nodes, this.options.nodeId).length;
    const count = nodesOnHost(nodes, this.options.nodeId).length;
    if (count !== this.#nodesOnHost) this.#load.shareHost?.(count);
    this.#nodesOnHost = count;
  }

  /** A node that has learned of users or rules from its peers keeps running. */
  #bypassFindings(): Finding[] {
    const bypass = bypassOf(this.options, storedProtectionOf(this.plane.controller.state.access));
    return found('port-open', bypass !== undefined, { detail: bypass ?? '' });
  }

  /** Adds the findings of the parts above replication to the health report. */
  #watchHealth(healer: Healer): void {
    const { environment, cluster, tiering } = this.#node;
    const applications = new StalledApplications({
      environment,
      cluster,
      ask: (id, request) => this.#node.channel(ACTIVITY_CHANNEL).request(id, request),
      groups: () => ledGroups(this.plane, this.groupStores.values()),
      queues: () => this.activity.list('queues') as Promise<QueueActivity[]>,
      memory: () => this.memory.usage(),
      disk: () => this.store.freeSpace().catch(() => null),
    });
    this.metricSources.add(() => applications.metrics());
    this.replication.health.add(() => [
      ...missingListeners(cluster),
      ...lostReplicas(this.plane, healer.isActive),
      ...ofReadiness({ warnings: healer.warnings }, 'healing-blocked'),
      ...ofReadiness({ warnings: this.nodeSecurity.warnings }, 'logins-failing'),
      ...ofReadiness({ warnings: this.nodeSecurity.refusals }, 'files-refused'),
      ...this.#bypassFindings(),
      // The memory alarm is only a warning, since consumers must still connect to end it.
      ...found('memory-alarm', this.memory.alarm !== undefined, { detail: this.memory.alarm ?? '' }),
      ...waitingMoves(this.plane),
      ...tiering.findings,
      ...applications.findings,
    ]);
  }

  #hostMachines(): void {
    const shared = { environment: this.runtime.environment, self: this.replication.self, plane: this.plane };
    const machines = new HostedMachines({
      ...shared,
      node: this.#node,
      options: this.options,
      links: this.replication.links,
      store: this.store,
    });
    for (const replica of this.#node.replicas) machines.opened(replica);
    this.#machines = machines;
    this.replication.health.add(() => machines.findings);
    const { cluster } = this.#node;
    this.channels = new Channels(cluster);
    this.memory.track('committed-offsets', () => this.plane.positions.machine.memoryBytes());
    this.memory.connect(cluster, this.#node.channel(MEMORY_CHANNEL));
    this.channels.of(ACTIVITY_CHANNEL).serve((request) => this.activity.answer(request), { admins: true });
    new BackupCuts(this.channels.of(CUT_CHANNEL), {
      clusterId: this.options.clusterId,
      environment: shared.environment,
      controller: this.plane.controller,
      nodes: () => this.plane.nodes,
      replicas: () => this.#node.replicas,
    });
    this.handles = new MachineHandles(cluster, {
      ...shared,
      machines,
      partitions: this.replication.partitions,
      closing: cluster.closing,
    });
  }

  async #listen(): Promise<void> {
    const { host, port } = this.options.listen;
    this.listener = await Listener.open({
      host,
      port,
      identity: this.replication.identity,
      connection: this.replication.connectionOptions,
      transport: this.runtime.transport,
      maxClients: this.options.maxConnections,
      greet: (peer) => this.replication.peers.greet(peer),
      admit: (handshake) => {
        if (handshake.kind === 'node') this.replication.peers.admit(handshake);
      },
      onConnection: (...accepted) => this.#onConnection(...accepted),
    });
  }

  async #close(): Promise<void> {
    await this.#cutOff(new VarveError('CLOSED', 'this node is shutting down'));
    // Stop waiting for disk space first: deletions go through the journal, which may be blocked on a full disk.
    this.store.stopWaiting();
    await this.replication.idle();
    try {
      await this.store.close();
    } catch (error) {
      this.#settleStopped(error as Error);
      throw error;
    }
    this.#settleStopped(undefined);
  }

  /** Stops timers, replication and connections. Replies caused by the shutdown are still sent. */
  async #cutOff(reason: VarveError): Promise<void> {
    this.#wallClock.stop();
    this.#load.stop();
    this.nodeSecurity.stop();
    this.tiering?.stop();
    this.#healer?.stop();
    this.replication.stop(reason);
    this.#events.stop();
    this.cluster?.close();
    await this.listener?.close();
  }

  /**
   * Halts the node after a broken invariant. Its state cannot be trusted, so it must not answer, vote, or mark its data
   * directory clean. The store is left as after a crash, and stays locked until the process ends.
   */
  #onFatal(error: unknown): void {
    if (this.#closing !== undefined) return;
    const fatal = error instanceof Error ? error : new Error(String(error));
    this.#events.emit('error', 'fatal', { message: fatal.message, stack: fatal.stack });
    this.#closing = this.#cutOff(new VarveError('INVARIANT_BROKEN', fatal.message, { cause: fatal })).finally(() =>
      this.#settleStopped(fatal),
    );
  }

  #reported(): ReportedNode {
    return {
      options: this.options,
      store: this.store,
      partitions: this.replication.partitions,
      links: [...this.replication.links.values()],
      clock: this.replication.clock,
      care: this.replication.care,
      plane: this.plane,
      health: this.replication.health,
      load: this.#load,
      machine: this.#location?.machine,
      memory: this.memory,
      listener: this.listener,
      refusals: this.#refusals,
      latencies: this.#latencies,
      tier: () => this.tiering?.status(),
      uptimeMs: this.runtime.environment.monotonic() - this.#startedAt,
      clockSkewMs: this.#wallClock.skewMs,
      accessDigests: this.nodeSecurity.digests,
      diskFailure: this.replication.diskFailure,
      missingFounders: this.replication.founding.missing,
    };
  }

  #onConnection(connection: Connection, handshake: Handshake, certificate?: PeerCertificate): void {
    if (handshake.kind === 'node') this.replication.peers.checkFounding(handshake);
    if (handshake.channel === 'control' || handshake.channel === 'data') {
      this.replication.links.get(handshake.nodeId)!.attach(handshake.channel, connection, handshake);
      return;
    }
    connection.setIdleTimeout(CLIENT_IDLE_MS);
    if (handshake.kind === 'client') {
      new ClientSession(connection, this.#sessionHost(0), this.nodeSecurity.accessOf(certificate, connection.remote));
      this.activity.addClient(connection, certificate);
    } else {
      new ClientSession(
        connection,
        this.#sessionHost(handshake.nodeId),
        this.nodeSecurity.accessOfNode(handshake.nodeId),
        FORWARDED_MAX,
      );
      this.cluster?.forwarder.accept(handshake.nodeId, connection);
    }
  }

  #sessionHost(forwardingNode: number): SessionHost {
    return {
      forwardingNode,
      refusal: () => (forwardingNode === 0 ? this.#node.refusal : undefined),
      objectCache: this.#node.objectCache,
      channels: this.channels,
      machines: this.handles,
      groupStores: this.groupStores,
      whenOpened: (command) => this.#node.cluster.whenOpened(command),
      self: this.replication.self,
      clusterId: this.options.clusterId,
      clientMaxInflightBytes: this.options.clientMaxInflightBytes,
      environment: this.runtime.environment,
      partition: (topic, index) => this.#node.cluster.localPartition(topic, index),
      replica: (topic, partition) => this.#node.replica(topic, partition),
      directoryOf: (id) => this.replication.links.get(id)?.connectedDirectory,
      metadata: (names, page) => this.plane.metadata(names, page),
      hasPartition: (...place) => this.plane.hasPartition(...place),
      isDeleted: (topicId) => this.plane.controller.state.isDeleted(topicId),
      isInternal: (topic) => this.plane.isInternal(topic),
      statusFrom: (place) => statusPage(ownStatus(this.#reported()), this.#node.replicas, place),
      probedStatus: async () => statusPage(await this.#probe.status(), this.#node.replicas),
      producerIds: this.plane.producerIds,
      positions: this.plane.positions,
      memory: this.memory,
      controller: this.plane.controller,
      stored: this.#node.access,
      growth: this.plane.growth,
      mover: this.plane.mover,
      recoverer: this.plane.recoverer,
      shortage: () => shortageText(this.store.stats()),
      refusals: this.#refusals,
      latencies: this.#latencies,
      onFatal: (error) => this.#onFatal(error),
    };
  }
}
