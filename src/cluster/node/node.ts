/**
 * One node of a cluster: a store, one replica per partition, and the connections to its peers and clients.
 *
 * This file is the node's public API and serves its clients; replication.ts runs Raft. After a broken invariant the
 * node closes every connection, and `stopped` resolves with the error.
 */

import { nodesOnDisk, nodesOnHost } from '../../controller/colocation.js';
import type { DiskLocation } from '../../disk/disk-location.js';
import { type FullBrokerSecurity, brokerSecurity } from '../../access/broker-security.js';
import { NodeSecurity } from '../../access/node-security.js';
import { checkCallback, checkOptionNames } from '../../arguments.js';
import { shortageText } from '../../disk/disk-errors.js';
import type { Environment } from '../../environment.js';
import { VarveError } from '../../errors.js';
import { type MachineOptions, RunningMachine } from '../../machine/running-machine.js';
import type { AnyStateMachine } from '../../machine/state-machine.js';
import type { Metric, MetricSource } from '../../metric.js';
import type { NodeEvent } from '../../node-event.js';
import type { Connection } from '../../rpc/connection.js';
import type { Handshake } from '../../rpc/handshake.js';
import type { InPlaceSocket } from '../../rpc/in-place-socket.js';
import { Listener, Refusals } from '../../rpc/listener.js';
import { PeerCertificate } from '../../rpc/peer-certificate.js';
import { FORWARDED_MAX } from '../../rpc/protocol.js';
import type { ByteStream, StreamServer, Transport } from '../../rpc/transport.js';
import type { DiskRoom } from '../../store/headroom.js';
import type { Store } from '../../store/store.js';
import { ACTIVITY_CHANNEL, type ActivitySource, type QueueActivity } from '../activity.js';
import { ClusterClock } from '../clock/cluster-clock.js';
import type { ControlPlane } from '../control/control-plane.js';
import { found } from '../finding.js';
import { addGroupStore, type GroupStore } from '../group-store.js';
import { HEALING_CHANNEL, type MoveDescription } from '../healing.js';
import { LastingFailures } from '../health/lasting-failures.js';
import { isUnopened, lostReplicas, missingListeners, waitingMoves } from '../health/node-findings.js';
import { Probe } from '../health/probe.js';
import { StalledApplications } from '../health/stalled-applications.js';
import { type Channel, Channels } from '../machine/channels.js';
import { HostedMachines } from '../machine/hosted-machines.js';
import type { MachineHandle } from '../machine/machine-handle.js';
import { MachineHandles } from '../machine/machine-handles.js';
import { type Address, type NodeOptions, type ResolvedNodeOptions, resolveNodeOptions } from '../node-options.js';
import { Cluster } from '../partition/cluster.js';
import { type RecordsOptions, recordsOf } from '../partition/partition-records.js';
import { loadCodecPackages } from '../../record/codec-packages.js';
import type { Record as LogRecord } from '../../record/types.js';
import type { Partition, PartitionOptions } from '../partition/types.js';
import { isTiered } from '../partition-settings.js';
import { handOverAll } from '../replica/leadership-handover.js';
import { COPY_PROOF_CHANNEL } from '../repair/copy-proof.js';
import { REMEDY_CHANNEL } from '../remedy.js';
import type { Replica } from '../replica/replica.js';
import { ReplicaMachineLog } from '../replica/replica-machine-log.js';
import { ofReadiness, type ReadinessCheck } from '../reported-health.js';
import { BackupCuts, CUT_CHANNEL } from '../session/backup-cut.js';
import { ClientSession, type SessionHost } from '../session/client-session.js';
import { RequestLatencies } from '../session/request-latencies.js';
import type { NodeStatus } from '../status.js';
import { STORE_CHANNEL } from '../tier/cluster-store.js';
import { OBJECT_CHECK_CHANNEL } from '../tier/object-audit.js';
import { Tiering } from '../tier/tiering.js';
import { checkUnknownOptions } from '../unknown-options.js';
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
import { type NodeRuntime, systemRuntime } from './node-runtime.js';
import { serveRemedy } from './remedies.js';
import { Replication } from './replication.js';
import { inOrder, statusPage } from './status-page.js';

// Adds `node` to the machine context here, because the lower layers may not import `Node`.
declare module '../machine-factories.js' {
  interface MachineContext {
    /** The node that runs the state machine, for its side effects. The state must not depend on the node. */
    readonly node: Node;
  }
}

const CLIENT_IDLE_MS = 10 * 60_000;
/** The default memory limit of a simulated node, which must not depend on the machine. */
const SIMULATED_MEMORY_BYTES = 2 ** 30;

/** One node of a cluster, running in this process. A cluster may have a single node. */
export class Node {
  /** The validated options, with defaults filled in; frozen. */
  readonly options: ResolvedNodeOptions;
  /** Resolves when the node has stopped, with the error if it stopped by itself. */
  readonly stopped: Promise<Error | undefined>;
  /** Users, ACLs and certificates, for brokers: docs/reference/broker-api.md. */
  readonly security: FullBrokerSecurity;
  /** The memory account and its alarm, for brokers: docs/reference/broker-api.md. */
  readonly memory: MemoryAccount;

  readonly #store: Store;
  readonly #runtime: NodeRuntime;
  /** The plain transport, without the node's TLS. */
  readonly #network: Transport;
  readonly #security: NodeSecurity;
  readonly #replication: Replication;
  readonly #events: NodeEvents;
  readonly #wallClock: ClusterClock;
  readonly #load: ReturnType<NodeRuntime['createLoad']>;
  readonly #startedAt: number;
  readonly #location: DiskLocation | undefined;
  #nodesOnHost = 1;
  #listener: Listener | undefined;
  /** The object behind `node.cluster`; undefined only while the node starts. */
  #cluster: Cluster | undefined;
  #access: ClusterAccess | undefined;
  #quotas: ClusterQuotas | undefined;
  #machines: HostedMachines | undefined;
  #tiering: Tiering | undefined;
  #healer: Healer | undefined;
  #handles!: MachineHandles;
  #channels!: Channels;
  readonly #refusals = new Refusals();
  readonly #groupStores = new Map<string, GroupStore>();
  readonly #metricSources = new Set<MetricSource>();
  readonly #activity = new NodeActivity(this, () => this.#reported());
  readonly #probe: Probe;
  readonly #latencies = new RequestLatencies();
  #closing: Promise<void> | undefined;
  #settleStopped: (error: Error | undefined) => void = () => {};

  private constructor(
    options: ResolvedNodeOptions,
    store: Store,
    runtime: NodeRuntime,
    security: NodeSecurity,
    wallClock: ClusterClock,
  ) {
    const { environment } = wallClock;
    this.#wallClock = wallClock;
    this.addMetrics(() => wallClock.metrics());
    this.addMetrics(() => this.#plane.controller.hold.metrics(this.#plane.controller.machine.version));
    this.options = options;
    this.#events = new NodeEvents(options.onEvent, environment);
    this.#store = store;
    store.clock.onDoubt = (reading) => this.#events.clockDoubt(reading, store.clock.trusted);
    this.#network = runtime.transport;
    this.#runtime = { ...runtime, environment, transport: security.transport };
    this.#security = security;
    this.addMetrics(() => security.metrics);
    this.security = brokerSecurity(security, (topic) => this.#handles.isMachineTopic(topic));
    this.#location = runtime.storage.locate?.(options.dataDirectory);
    this.#load = runtime.createLoad();
    const limitBytes = (): number => options.memoryLimitBytes ?? this.#load.memoryShareBytes ?? SIMULATED_MEMORY_BYTES;
    const heapShortage = (now: number): string | undefined => this.#load.heap?.shortage(now);
    this.memory = new MemoryAccount({ nodeId: options.nodeId, limitBytes, heapShortage, event: this.#events.emit });
    store.producerMemory.memoryLimitBytes = limitBytes;
    this.memory.track('producers', () => store.producerMemory.bytes);
    this.addMetrics(() => this.memory.metrics());
    this.#startedAt = environment.monotonic();
    this.#replication = new Replication({
      options,
      store,
      wallClock,
      runtime: this.#runtime,
      events: this.#events,
      isClosing: () => this.#closing !== undefined,
      onTick: (now) => this.memory.tick(now),
      onLinks: () => this.#cluster?.linksChanged(),
      onFatal: (error) => this.#onFatal(error),
    });
    this.#probe = new Probe(this.#replication, () => ownStatus(this.#reported()));
    this.stopped = new Promise((resolve) => {
      this.#settleStopped = resolve;
    });
  }

  /**
   * Opens the data directory, then the partitions, then the port; resolves when clients can connect. Leaders are
   * elected afterwards, within two election timeouts once a majority of the nodes is up. A new cluster needs all its
   * nodes.
   * @throws VarveError INVALID_CONFIG, INVALID_TOPIC, DIRECTORY_*, CORRUPT_*, DISK_*
   */
  static async start(options: NodeOptions, runtime: NodeRuntime = systemRuntime): Promise<Node> {
    const given = resolveNodeOptions(options);
    const failures = new LastingFailures(runtime.environment);
    const onEvent = (event: NodeEvent): void => {
      failures.note(event);
      given.onEvent(event);
    };
    const resolved = Object.freeze({ ...given, onEvent });
    checkUnknownOptions(options, resolved);
    loadCodecPackages();
    const { clusterId, nodeId, formatIfMissing } = resolved;
    const security = new NodeSecurity(resolved, runtime.transport, runtime.environment);
    const wallClock = new ClusterClock(runtime.environment, resolved.onEvent);
    const storeOptions = { ...resolved.store, create: formatIfMissing, clusterId, nodeId };
    const store = await runtime.storage.openStore(resolved.dataDirectory, storeOptions, wallClock.environment);
    const node = new Node(resolved, store, runtime, security, wallClock);
    try {
      if (await store.sideFiles.read(UNFINISHED_FILE)) throw unfinished(resolved.dataDirectory);
      await node.#openReplicas();
      node.#replication.health.add(() => {
        failures.keepUnopened((name) => isUnopened(node.cluster, node.replicas, name));
        return failures.findings;
      });
      await node.#listen();
    } catch (error) {
      // Report the original error, not a failure to close.
      await node.close().catch(() => {});
      throw error;
    }
    node.#replication.start();
    node.#load.start();
    security.start();
    node.#plane.start();
    node.#machines!.start();
    node.#tiering!.look();
    node.#replication.turns.start();
    return node;
  }

  /** An id that changes with every start of the process. */
  get incarnation(): string {
    return this.#store.incarnationId;
  }

  /** The port in use, which matters when port 0 was asked for. */
  get port(): number {
    return this.#listener?.port ?? 0;
  }

  /** Metadata and administration, with this node's rights: docs/reference/broker-api.md. */
  get cluster(): Cluster {
    return this.#cluster!;
  }

  /** The users, ACL rules, virtual hosts and policies that the cluster stores: docs/reference/access.md. */
  get access(): ClusterAccess {
    return this.#access!;
  }

  /** The client quotas that the cluster stores: docs/reference/quotas.md. */
  get quotas(): ClusterQuotas {
    return this.#quotas!;
  }

  /**
   * A partition, to append to and read from in this process: docs/reference/broker-api.md. It need not have a replica here. Handles are cached,
   * so this is cheap enough for every request.
   * @throws VarveError UNKNOWN_TOPIC, UNKNOWN_PARTITION: as far as this node knows, see `cluster.sync`
   */
  partition(topic: string, index: number, options?: PartitionOptions): Partition {
    if (options !== undefined) checkOptionNames(options, ['forward']);
    const local = this.cluster.localPartition(topic, index);
    return options?.forward ? this.cluster.forwardedPartition(local) : local;
  }

  /**
   * Sets the advertised address of a listener, as the option `advertise` does: for a listener whose port is known only after
   * the node has started. Other nodes learn it through the controller, a moment later.
   * @throws VarveError INVALID_CONFIG
   */
  advertise(listener: string, address: Address): void {
    this.#plane.advertise(listener, address);
  }

  /**
   * Accepts TCP connections for a broker. In the simulator they come over the simulated network.
   * @throws an error with the `code` of the system call
   */
  listen(
    address: Address,
    onSocket: (socket: InPlaceSocket) => void,
    onError: (error: Error) => void,
  ): Promise<StreamServer> {
    const onStream = (stream: ByteStream): void => onSocket(stream as InPlaceSocket);
    return this.#network.listen({ ...address, onStream, onRefused: (stream) => stream.destroy(), onError });
  }

  /** Dials other nodes with this node's current certificate. @internal */
  get peerTransport(): Pick<Transport, 'connect'> {
    return this.#security.transport;
  }

  /** @see SharedPort.reserve @internal */
  reservePort(listener: string, { host, port }: Address): Promise<SharedPort | undefined> {
    const founding = (): string | undefined =>
      this.#replication.founding.members
        ?.map(({ directory }) => directory)
        .sort()
        .join();
    return SharedPort.reserve(host, port, { clusterId: this.options.clusterId, listener, founding });
  }

  /**
   * Accepts an in-process stream as a client connection, for `Producer`, `Consumer` and `Admin`.
   * @internal
   */
  accept(stream: ByteStream): void {
    const { nodeId, clusterId } = this.options;
    // In-process clients have the node's own rights.
    const certificate = PeerCertificate.ofNode(nodeId, clusterId);
    if (this.#closing === undefined && this.#listener !== undefined) this.#listener.accept(stream, certificate);
    else stream.destroy();
  }

  /**
   * Reads certificates, users and ACLs again, now; a running node does it by itself every few seconds. An event reports the
   * result.
   */
  reload(): void {
    this.#security.renew();
  }

  /**
   * Transfers this node's leaderships to others before a planned stop, so that clients need not wait for elections.
   * Ends within an election timeout, even if no node can take over.
   */
  handOver(): Promise<void> {
    for (const link of this.#replication.links.values()) link.sendStopping();
    return handOverAll(this.#replication.partitions, this.environment, this.options.electionMs);
  }

  /**
   * Stops serving and leaves the data directory marked clean (unless the node had stopped by itself). Idempotent.
   * @throws VarveError DISK_FAILED when the store could not make everything durable; the node has stopped all the same
   */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  /** Calls `close`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /**
   * Measures free disk space and reserves some for these topics, whose logs must be written to before they can shrink:
   * docs/reference/queues.md. Call it a few times a second while the node runs. Once the reserve is used up too, the node hands over the
   * leadership of their partitions.
   * @throws VarveError DISK_FAILED, CLOSED
   */
  async keepHeadroom(topics: readonly string[]): Promise<DiskRoom> {
    const room = await this.#store.keepHeadroom(topics);
    for (const replica of room.level === 'full' ? this.replicas : []) {
      if (replica.isLeader && topics.includes(replica.log.topic)) replica.host.onHindered(replica, 'space');
    }
    return room;
  }

  /** What `varve status --json` shows. */
  status(): NodeStatus {
    const partitions = inOrder(this.replicas).map((replica) => replica.status());
    return { ...ownStatus(this.#reported()), partitions };
  }

  /** The status after a test of the disk and the connections. @internal */
  async probedStatus(): Promise<NodeStatus> {
    return { ...(await this.#probe.status()), partitions: inOrder(this.replicas).map((replica) => replica.status()) };
  }

  /** The raw figures for metrics; cheaper than `status`. @internal */
  figures(): NodeFigures {
    return nodeFigures(this.#reported());
  }

  /**
   * Adds metrics to those of the node's `/metrics` endpoint. The source is called for each scrape.
   * @returns a function that removes them
   */
  addMetrics(source: MetricSource): () => void {
    checkCallback('metric source', source);
    this.#metricSources.add(source);
    return () => void this.#metricSources.delete(source);
  }

  /**
   * Adds to what the node's `/readyz` endpoint reports. The check is called for each probe, and must answer at once.
   * @returns a function that removes it
   */
  addReadinessCheck(check: ReadinessCheck): () => void {
    checkCallback('readiness check', check);
    return this.#replication.health.add(() => ofReadiness({ ...check() }));
  }

  /**
   * Shows a broker's connections, consumers and the like in `Admin`, the CLI and the HTTP API. The source is called when somebody looks.
   * @returns a function that removes it
   */
  addActivity(source: ActivitySource): () => void {
    return this.#activity.add(source);
  }

  /** The metrics from the sources of `addMetrics`. @internal */
  async addedMetrics(): Promise<Metric[]> {
    return (await Promise.all([...this.#metricSources].map((source) => source()))).flat();
  }

  /**
   * Shows a broker's own consumer groups in `varve group`, in `Admin` and in the lag metric. Call it on every node.
   * @returns a function that removes the store
   * @throws VarveError INVALID_ARGUMENT if its protocol is not a valid name, or is taken
   */
  addGroupStore(store: GroupStore): () => void {
    return addGroupStore(this.#groupStores, store);
  }

  /** The offsets of the consumer groups whose log this node leads. @internal */
  committedOffsets(): CommittedOffset[] {
    return committedOffsets(this.#plane, this.#groupStores.values());
  }

  /** The replica moves that the controller has stored, the most urgent first. @internal */
  get moves(): MoveDescription[] {
    return this.#plane.mover.describe();
  }

  /** All local replicas, including those of the internal logs. @internal */
  get replicas(): readonly Replica[] {
    return this.#replication.partitions.replicas;
  }

  /** Why the node turns clients away, as an error for them; undefined while it admits them. @internal */
  get refusal(): VarveError | undefined {
    const { refusal } = this.#replication.health;
    if (refusal === undefined) return undefined;
    return new VarveError('CONNECTION_LOST', `node ${this.options.nodeId} admits no clients: ${refusal}`);
  }

  /** The cache of what this node has read from the object store. @internal */
  get objectCache(): Tiering['cache'] {
    return this.tiering.cache;
  }

  /** @internal */
  get tiering(): Tiering {
    return this.#tiering!;
  }

  /**
   * This node's replica of a partition.
   * @throws VarveError UNKNOWN_TOPIC, UNKNOWN_PARTITION; NOT_LEADER when only other nodes have one
   * @internal
   */
  replica(topic: string, partition: number): Replica {
    return this.#plane.replica(topic, partition);
  }

  /**
   * The state machine of a partition whose topic has a `machine` setting, from any node: docs/reference/machines.md. Handles are cached.
   * @throws VarveError UNKNOWN_TOPIC, UNKNOWN_PARTITION: as far as this node knows, see `cluster.sync`; INVALID_ARGUMENT for
   *   a topic without a machine
   */
  machine<Machine extends AnyStateMachine = AnyStateMachine>(topic: string, index: number): MachineHandle<Machine> {
    return this.#handles.of(topic, index) as unknown as MachineHandle<Machine>;
  }

  /**
   * Yields a partition's committed records in order, wherever its leader is, and waits out elections and outages. Keys and values may be
   * views of the log: never write to them.
   * @throws VarveError OFFSET_OUT_OF_RANGE if the next record was deleted; UNKNOWN_TOPIC, UNKNOWN_PARTITION, CLOSED; the signal's reason
   */
  records(topic: string, index: number, options: RecordsOptions = {}): AsyncGenerator<LogRecord, void> {
    return recordsOf(this.partition(topic, index, { forward: true }), this.environment, this.cluster.closing, options);
  }

  /** Requests between nodes, under a name: docs/reference/broker-api.md. Channels are cached. @throws VarveError INVALID_ARGUMENT */
  channel<Request = unknown, Response = unknown>(name: string): Channel<Request, Response> {
    return this.#channels.of(name) as unknown as Channel<Request, Response>;
  }

  /**
   * The node's clock, timers and randomness. Code that uses no others runs deterministically in the simulator. `now` is the time that
   * a majority of the nodes agree on.
   */
  get environment(): Environment {
    return this.#runtime.environment;
  }

  /**
   * Runs a state machine on the log of a partition, which is the machine's alone from now on: docs/reference/machines.md. Call it on
   * every node, right after `start`.
   * @throws VarveError UNKNOWN_TOPIC, UNKNOWN_PARTITION; INVALID_ARGUMENT when there is one already, or the topic has
   *   retention or compaction
   */
  runMachine<Machine extends AnyStateMachine>(
    topic: string,
    partition: number,
    machine: Machine,
    options?: MachineOptions,
  ): RunningMachine<Machine> {
    const replica = this.replica(topic, partition);
    if (replica.remote !== undefined || isTiered(this.#plane.topicOf(replica.log.topicId)?.partitionSettings ?? {}))
      throw new VarveError('INVALID_ARGUMENT', `topic "${topic}" is tiered: a state machine needs its log on disk`);
    const log = new ReplicaMachineLog(replica);
    try {
      const running = new RunningMachine(log, machine, options, this.#runtime.environment);
      this.#plane.watchMachine(running, replica);
      return running;
    } catch (error) {
      // Release the log, so that the caller can retry with valid options.
      replica.isMachine = false;
      throw error;
    }
  }

  get #plane(): ControlPlane {
    return this.#replication.plane;
  }

  async #openReplicas(): Promise<void> {
    await this.#replication.open({
      port: () => this.port,
      location: this.#location,
      onNodes: () => {
        if (this.#cluster !== undefined) this.#shareHost();
        this.#cluster?.stateChanged();
        this.#tiering?.look();
        this.#access?.look();
      },
      onCurrent: () => this.#access?.look(),
      onPartition: (topicId, partition) => this.#cluster?.partitionChanged(topicId, partition),
      onOpened: (replica) => this.#machines?.opened(replica),
    });
    this.#shareHost();
    const { environment, transport, codecFor } = this.#runtime;
    const tiering = new Tiering({
      self: this.options.nodeId,
      environment,
      objectStore: this.options.objectStore,
      plane: this.#plane,
      partitions: this.#replication.partitions,
      memoryLimitBytes: () => this.memory.limitBytes,
      event: this.#events.emit,
      onFatal: (error) => this.#onFatal(error),
    });
    this.#tiering = tiering;
    this.addMetrics(() => tiering.metrics());
    this.#cluster = new Cluster({
      objectCache: tiering.cache,
      environment,
      transport,
      codecFor,
      options: this.options,
      plane: this.#plane,
      partitions: this.#replication.partitions,
      links: this.#replication.links,
      identity: this.#replication.identity,
      scheduler: this.#replication.turns.scheduler,
      hasDiskFailed: () => this.#replication.diskFailure !== undefined,
      onFatal: (error) => this.#onFatal(error),
    });
    this.#hostMachines();
    tiering.clusterStore.connect(this.channel(STORE_CHANNEL));
    this.channel(OBJECT_CHECK_CHANNEL).serve((request) => tiering.checkObjects(request), { admins: true });
    this.#plane.release.connect(this.channel(COPY_PROOF_CHANNEL));
    const onRemedy = (request: unknown): unknown => serveRemedy(request, this.#replication, this.#store, this.#events);
    this.channel(REMEDY_CHANNEL).serve(onRemedy, { admins: true });
    this.#access = new ClusterAccess({
      environment,
      cluster: this.#cluster,
      controller: this.#plane.controller,
      security: this.#security,
      channel: this.channel(ACCESS_CHANNEL),
      onEvent: this.options.onEvent,
    });
    this.#quotas = new ClusterQuotas(this.#cluster, this.#plane.controller, this.options.onEvent);
    const startedAt = environment.monotonic();
    const healer = new Healer({
      mover: this.#plane.mover,
      recoverer: this.#plane.recoverer,
      channel: this.channel(HEALING_CHANNEL),
      report: () =>
        this.#replication.health.standing(environment.monotonic() - startedAt, this.#replication.peers.twins),
      mayReceive: (id) => this.#replication.health.nodes.mayReceive(id),
    });
    this.#healer = healer;
    this.#security.nodes = () => this.#plane.nodes;
    this.#security.isInternal = (topic) => this.#plane.isInternal(topic);
    this.#watchHealth(healer);
    this.#replication.peers.bringLinks();
  }

  /** Takes this node's part of the memory and the disk that it shares with other nodes. */
  #shareHost(): void {
    const { nodes } = this.#plane.controller.state;
    this.#store.storesOnDisk = nodesOnDisk(nodes, this.options.nodeId).length;
    const count = nodesOnHost(nodes, this.options.nodeId).length;
    if (count !== this.#nodesOnHost) this.#load.shareHost?.(count);
    this.#nodesOnHost = count;
  }

  /** Adds the findings of the parts above replication to the health report. */
  #watchHealth(healer: Healer): void {
    const { environment, cluster, tiering } = this;
    const applications = new StalledApplications({
      environment,
      cluster,
      ask: (id, request) => this.channel(ACTIVITY_CHANNEL).request(id, request),
      groups: () => ledGroups(this.#plane, this.#groupStores.values()),
      queues: () => this.#activity.list('queues') as Promise<QueueActivity[]>,
    });
    this.addMetrics(() => applications.metrics());
    this.#replication.health.add(() => [
      ...missingListeners(cluster),
      ...lostReplicas(this.#plane, healer.isActive),
      ...ofReadiness({ warnings: healer.warnings }, 'healing-blocked'),
      ...ofReadiness({ warnings: this.#security.warnings }, 'logins-failing'),
      ...ofReadiness({ warnings: this.#security.refusals }, 'files-refused'),
      // The memory alarm is only a warning, since consumers must still connect to end it.
      ...found('memory-alarm', this.memory.alarm !== undefined, { detail: this.memory.alarm ?? '' }),
      ...waitingMoves(this.#plane),
      ...tiering.findings,
      ...applications.findings,
    ]);
  }

  #hostMachines(): void {
    const shared = { environment: this.#runtime.environment, self: this.#replication.self, plane: this.#plane };
    const machines = new HostedMachines({
      ...shared,
      node: this,
      options: this.options,
      links: this.#replication.links,
    });
    for (const replica of this.replicas) machines.opened(replica);
    this.#machines = machines;
    this.#replication.health.add(() => machines.findings);
    const { cluster } = this;
    this.#channels = new Channels(cluster);
    this.memory.track('committed-offsets', () => this.#plane.positions.machine.memoryBytes());
    this.memory.connect(cluster, this.channel(MEMORY_CHANNEL));
    this.#channels.of(ACTIVITY_CHANNEL).serve((request) => this.#activity.answer(request), { admins: true });
    new BackupCuts(this.#channels.of(CUT_CHANNEL), {
      clusterId: this.options.clusterId,
      environment: shared.environment,
      controller: this.#plane.controller,
      nodes: () => this.#plane.nodes,
      replicas: () => this.replicas,
    });
    this.#handles = new MachineHandles(cluster, {
      ...shared,
      machines,
      partitions: this.#replication.partitions,
      closing: cluster.closing,
    });
  }

  async #listen(): Promise<void> {
    const { host, port } = this.options.listen;
    this.#listener = await Listener.open({
      host,
      port,
      identity: this.#replication.identity,
      connection: this.#replication.connectionOptions,
      transport: this.#runtime.transport,
      maxClients: this.options.maxConnections,
      greet: (peer) => this.#replication.peers.greet(peer),
      admit: (handshake) => {
        if (handshake.kind === 'node') this.#replication.peers.admit(handshake);
      },
      onConnection: (...accepted) => this.#onConnection(...accepted),
    });
  }

  async #close(): Promise<void> {
    await this.#cutOff(new VarveError('CLOSED', 'this node is shutting down'));
    // Stop waiting for disk space first: deletions go through the journal, which may be blocked on a full disk.
    this.#store.stopWaiting();
    await this.#replication.idle();
    try {
      await this.#store.close();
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
    this.#security.stop();
    this.#tiering?.stop();
    this.#healer?.stop();
    this.#replication.stop(reason);
    this.#events.stop();
    this.#cluster?.close();
    await this.#listener?.close();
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
      store: this.#store,
      partitions: this.#replication.partitions,
      links: [...this.#replication.links.values()],
      clock: this.#replication.clock,
      care: this.#replication.care,
      plane: this.#plane,
      health: this.#replication.health,
      load: this.#load,
      machine: this.#location?.machine,
      memory: this.memory,
      listener: this.#listener,
      refusals: this.#refusals,
      latencies: this.#latencies,
      tier: () => this.#tiering?.status(),
      uptimeMs: this.#runtime.environment.monotonic() - this.#startedAt,
      clockSkewMs: this.#wallClock.skewMs,
      accessDigests: this.#security.digests,
      diskFailure: this.#replication.diskFailure,
      missingFounders: this.#replication.founding.missing,
    };
  }

  #onConnection(connection: Connection, handshake: Handshake, certificate?: PeerCertificate): void {
    if (handshake.kind === 'node') this.#replication.peers.checkFounding(handshake);
    if (handshake.channel === 'control' || handshake.channel === 'data') {
      this.#replication.links.get(handshake.nodeId)!.attach(handshake.channel, connection, handshake);
      return;
    }
    connection.setIdleTimeout(CLIENT_IDLE_MS);
    if (handshake.kind === 'client') {
      new ClientSession(connection, this.#sessionHost(0), this.#security.accessOf(certificate, connection.remote));
      this.#activity.addClient(connection, certificate);
    } else
      new ClientSession(
        connection,
        this.#sessionHost(handshake.nodeId),
        this.#security.accessOfNode(handshake.nodeId),
        FORWARDED_MAX,
      );
  }

  #sessionHost(forwardingNode: number): SessionHost {
    return {
      forwardingNode,
      refusal: () => (forwardingNode === 0 ? this.refusal : undefined),
      objectCache: this.objectCache,
      channels: this.#channels,
      machines: this.#handles,
      groupStores: this.#groupStores,
      whenOpened: (command) => this.cluster.whenOpened(command),
      self: this.#replication.self,
      clusterId: this.options.clusterId,
      clientMaxInflightBytes: this.options.clientMaxInflightBytes,
      environment: this.#runtime.environment,
      partition: (topic, index) => this.cluster.localPartition(topic, index),
      replica: (topic, partition) => this.replica(topic, partition),
      directoryOf: (id) => this.#replication.links.get(id)?.connectedDirectory,
      metadata: (names, page) => this.#plane.metadata(names, page),
      hasPartition: (...place) => this.#plane.hasPartition(...place),
      isDeleted: (topicId) => this.#plane.controller.state.isDeleted(topicId),
      isInternal: (topic) => this.#plane.isInternal(topic),
      statusFrom: (place) => statusPage(ownStatus(this.#reported()), this.replicas, place),
      probedStatus: async () => statusPage(await this.#probe.status(), this.replicas),
      producerIds: this.#plane.producerIds,
      positions: this.#plane.positions,
      memory: this.memory,
      controller: this.#plane.controller,
      stored: this.access,
      growth: this.#plane.growth,
      mover: this.#plane.mover,
      recoverer: this.#plane.recoverer,
      shortage: () => shortageText(this.#store.stats()),
      refusals: this.#refusals,
      latencies: this.#latencies,
      onFatal: (error) => this.#onFatal(error),
    };
  }
}
