/**
 * One node of a cluster: a store, one replica per partition, and the connections to its peers and clients.
 *
 * This file is the node's public API, and node-core.ts does the work. That comes with the runtime, so a program that starts no node
 * loads none of its code. Import only types and small modules here.
 */

import { callSafely } from '../../diagnostics/callback-errors.js';
import { hostNames } from '../../system/host-names.js';
import { optionsAtCall } from '../../system/options-at-call.js';
import type { BrokerSecurity } from '../../access/broker-security.js';
import { checkCallback, checkOptionNames } from '../../errors/arguments.js';
import type { Environment } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import type { MachineOptions, RunningMachine } from '../../machine/running-machine.js';
import type { AnyStateMachine } from '../../machine/state-machine.js';
import type { Metric, MetricSource } from '../../diagnostics/metric.js';
import type { InPlaceSocket } from '../../rpc/in-place-socket.js';
import type { ByteStream, StreamServer, Transport } from '../../rpc/transport.js';
import type { DiskRoom } from '../../store/headroom.js';
import type { ActivitySource } from '../activity.js';
import { addGroupStore, type GroupStore } from '../group-store.js';
import type { MoveDescription } from '../healing.js';
import type { Channel } from '../machine/channels.js';
import type { MachineHandle } from '../machine/machine-handle.js';
import { type Address, type NodeOptions, type ResolvedNodeOptions, resolveNodeOptions } from '../node-options.js';
import type { Cluster } from '../partition/cluster.js';
import { type RecordsOptions, recordsOf } from '../partition/partition-records.js';
import type { Record as LogRecord } from '../../record/types.js';
import type { Partition, PartitionOptions } from '../partition/types.js';
import type { Replica } from '../replica/replica.js';
import type { ReadinessCheck } from '../reported-health.js';
import type { NodeStatus } from '../status.js';
import type { Tiering } from '../tier/tiering.js';
import type { SharedPort } from '../../rpc/shared-port.js';
import type { ClusterAccess } from './cluster-access.js';
import type { ClusterQuotas } from './cluster-quotas.js';
import type { MemoryAccount } from './memory-account.js';
import type { CommittedOffset, NodeFigures } from './node-report.js';
import type { NodeCore } from './node-core.js';
import type { NodeRuntime } from './runtime-types.js';

// Adds `node` to the machine context here, because the lower layers may not import `Node`.
declare module '../machine-factories.js' {
  interface MachineContext {
    /** The node that runs the state machine, for its side effects. The state must not depend on the node. */
    readonly node: Node;
  }
}

/** One node of a cluster, running in this process. A cluster may have a single node. */
export class Node {
  /** The validated options, with defaults filled in; frozen. */
  readonly options: ResolvedNodeOptions;
  /** Resolves when the node has stopped, with the error if it stopped by itself. */
  readonly stopped: Promise<Error | undefined>;
  /** Users, ACLs and certificates, for brokers: docs/reference/broker-api.md. */
  readonly security: BrokerSecurity;
  /** The memory account and its alarm, for brokers: docs/reference/broker-api.md. */
  readonly memory: MemoryAccount;

  readonly #core: NodeCore;

  private constructor(coreOf: (node: Node) => NodeCore) {
    this.#core = coreOf(this);
    this.options = this.#core.options;
    this.stopped = this.#core.stopped;
    this.security = this.#core.security;
    this.memory = this.#core.memory;
  }

  /**
   * Opens the data directory, then the partitions, then the port; resolves when clients can connect. Leaders are
   * elected afterwards, within two election timeouts once a majority of the nodes is up. A new cluster needs all its
   * nodes.
   * @throws VarveError INVALID_CONFIG, INVALID_TOPIC, DIRECTORY_*, CORRUPT_*, DISK_*
   */
  static async start(options: NodeOptions, runtime?: NodeRuntime): Promise<Node> {
    const checked = optionsAtCall(resolveNodeOptions(options));
    // An exception of `onEvent` must not interrupt the node's work. In a simulator's runtime it fails the run instead.
    const onEvent: typeof checked.onEvent =
      runtime === undefined ? (event) => callSafely(() => checked.onEvent(event)) : checked.onEvent;
    const resolved = { ...checked, onEvent };
    runtime ??= (await import('./node-runtime.js')).systemRuntime;
    const openCore = runtime.openCore as typeof NodeCore.open;
    const node = new Node(await openCore(resolved, runtime));
    await node.#core.start();
    return node;
  }

  /** An id that changes with every start of the process. */
  get incarnation(): string {
    return this.#core.store.incarnationId;
  }

  /** The port in use, which matters when port 0 was asked for. */
  get port(): number {
    return this.#core.listener?.port ?? 0;
  }

  /** Metadata and administration, with this node's rights: docs/reference/broker-api.md. */
  get cluster(): Cluster {
    return this.#core.cluster!;
  }

  /** The users, ACL rules, virtual hosts and policies that the cluster stores: docs/reference/access.md. */
  get access(): ClusterAccess {
    return this.#core.access!;
  }

  /** The client quotas that the cluster stores: docs/reference/quotas.md. */
  get quotas(): ClusterQuotas {
    return this.#core.quotas!;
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
    this.#core.plane.advertise(listener, address);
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
    return this.#core.network.listen({ ...address, onStream, onRefused: (stream) => stream.destroy(), onError });
  }

  /** Dials other nodes with this node's current certificate. @internal */
  get peerTransport(): Pick<Transport, 'connect'> {
    return this.#core.nodeSecurity.transport;
  }

  /** The IP addresses of a host name, as this node finds them for its connections; none if the lookup fails. @internal */
  async resolveHost(host: string): Promise<string[]> {
    const answer = await hostNames.resolve(host);
    return Array.isArray(answer) ? answer.map(({ address }) => address) : [];
  }

  /** @see SharedPort.reserve @internal */
  reservePort(listener: string, address: Address): Promise<SharedPort | undefined> {
    return this.#core.reservePort(listener, address);
  }

  /**
   * Accepts an in-process stream as a client connection, for `Producer`, `Consumer` and `Admin`.
   * @internal
   */
  accept(stream: ByteStream): void {
    this.#core.accept(stream);
  }

  /**
   * Reads certificates, users and ACLs again, now; a running node does it by itself every few seconds. An event reports the
   * result.
   */
  reload(): void {
    this.#core.nodeSecurity.renew();
  }

  /**
   * Transfers this node's leaderships to others before a planned stop, so that clients need not wait for elections.
   * Ends within an election timeout, even if no node can take over.
   */
  handOver(): Promise<void> {
    return this.#core.handOver();
  }

  /**
   * Stops serving and leaves the data directory marked clean (unless the node had stopped by itself). Idempotent.
   * @throws VarveError DISK_FAILED when the store could not make everything durable; the node has stopped all the same
   */
  close(): Promise<void> {
    return this.#core.close();
  }

  /** Calls `close`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /**
   * Measures free disk space and reserves some for these topics, whose logs must be written to before they can shrink:
   * docs/reference/queue-engine.md. Call it a few times a second while the node runs. Once the reserve is used up too, the node hands over the
   * leadership of their partitions.
   * @throws VarveError DISK_FAILED, CLOSED
   */
  async keepHeadroom(topics: readonly string[]): Promise<DiskRoom> {
    const room = await this.#core.store.keepHeadroom(topics);
    for (const replica of room.level === 'full' ? this.replicas : []) {
      if (replica.isLeader && topics.includes(replica.log.topic)) replica.host.onHindered(replica, 'space');
    }
    return room;
  }

  /** What `varve status --json` shows. */
  status(): NodeStatus {
    return this.#core.status();
  }

  /** The status after a test of the disk and the connections. @internal */
  async probedStatus(): Promise<NodeStatus> {
    return this.#core.probedStatus();
  }

  /** The raw figures for metrics; cheaper than `status`. @internal */
  figures(): NodeFigures {
    return this.#core.figures();
  }

  /**
   * Adds metrics to those of the node's `/metrics` endpoint. The source is called for each scrape.
   * @returns a function that removes them
   */
  addMetrics(source: MetricSource): () => void {
    checkCallback('metric source', source);
    this.#core.metricSources.add(source);
    return () => void this.#core.metricSources.delete(source);
  }

  /**
   * Adds to what the node's `/readyz` endpoint reports. The check is called for each probe, and must answer at once.
   * @returns a function that removes it
   */
  addReadinessCheck(check: ReadinessCheck): () => void {
    return this.#core.addReadinessCheck(check);
  }

  /**
   * Shows a broker's connections, consumers and the like in `Admin`, the CLI and the HTTP API. The source is called when somebody looks.
   * @returns a function that removes it
   */
  addActivity(source: ActivitySource): () => void {
    return this.#core.activity.add(source);
  }

  /** The metrics from the sources of `addMetrics`. @internal */
  async addedMetrics(): Promise<Metric[]> {
    return (await Promise.all([...this.#core.metricSources].map((source) => source()))).flat();
  }

  /**
   * Shows a broker's own consumer groups in `varve group`, in `Admin` and in the lag metric. Call it on every node.
   * @returns a function that removes the store
   * @throws VarveError INVALID_ARGUMENT if its protocol is not a valid name, or is taken
   */
  addGroupStore(store: GroupStore): () => void {
    return addGroupStore(this.#core.groupStores, store);
  }

  /** The offsets of the consumer groups whose log this node leads. @internal */
  committedOffsets(): CommittedOffset[] {
    return this.#core.committedOffsets();
  }

  /** The replica moves that the controller has stored, the most urgent first. @internal */
  get moves(): MoveDescription[] {
    return this.#core.plane.mover.describe();
  }

  /** All local replicas, including those of the internal logs. @internal */
  get replicas(): readonly Replica[] {
    return this.#core.replication.partitions.replicas;
  }

  /** Why the node turns clients away, as an error for them; undefined while it admits them. @internal */
  get refusal(): VarveError | undefined {
    const { refusal } = this.#core.replication.health;
    if (refusal === undefined) return undefined;
    return new VarveError('CONNECTION_LOST', `node ${this.options.nodeId} admits no clients: ${refusal}`);
  }

  /** The cache of what this node has read from the object store. @internal */
  get objectCache(): Tiering['cache'] {
    return this.tiering.cache;
  }

  /** @internal */
  get tiering(): Tiering {
    return this.#core.tiering!;
  }

  /**
   * This node's replica of a partition.
   * @throws VarveError UNKNOWN_TOPIC, UNKNOWN_PARTITION; NOT_LEADER when only other nodes have one
   * @internal
   */
  replica(topic: string, partition: number): Replica {
    return this.#core.plane.replica(topic, partition);
  }

  /**
   * The state machine of a partition whose topic has a `machine` setting, from any node: docs/reference/machines.md. Handles are cached.
   * @throws VarveError UNKNOWN_TOPIC, UNKNOWN_PARTITION: as far as this node knows, see `cluster.sync`; INVALID_ARGUMENT for
   *   a topic without a machine
   */
  machine<Machine extends AnyStateMachine = AnyStateMachine>(topic: string, index: number): MachineHandle<Machine> {
    return this.#core.handles.of(topic, index) as unknown as MachineHandle<Machine>;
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
    return this.#core.channels.of(name) as unknown as Channel<Request, Response>;
  }

  /**
   * The node's clock, timers and randomness. Code that uses no others runs deterministically in the simulator. `now` is the time that
   * a majority of the nodes agree on.
   */
  get environment(): Environment {
    return this.#core.runtime.environment;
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
    return this.#core.runMachine(topic, partition, machine, options);
  }
}
