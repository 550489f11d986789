/**
 * The cluster under test: local `varve node` processes, connected by a network that can fail. Each has its own data
 * directory or, as root, a disk that can lose power. With `nodesPerHost`, the nodes of a host share that disk.
 *
 * Files and intervals are small, so that journals and segments roll and checkpoints are written constantly.
 */
import { cpSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type { Cleanup } from '../../../harness/cleanup.js';
import type { ClusterNetwork } from '../../../harness/cluster/cluster-network.js';
import { FaultyNetwork } from '../../../harness/cluster/faulty-network.js';
import { HOSTS, haveJoined, hostOf } from '../../../harness/cluster/hosts.js';
import { type LaunchedCluster, launchCluster } from '../../../harness/cluster/launcher.js';
import { PacketNetwork } from '../../../harness/cluster/packet-network.js';
import { compiled } from '../../../harness/package-root.js';
import { loopDevices } from '../../../harness/power/power-supply.js';
import { cutPower, type FileSystem, PoweredDisk } from '../../../harness/power/powered-disk.js';
import type { Prng } from '../../../harness/prng.js';
import type { ServerProcess } from '../../../harness/server-process.js';
import { Admin } from '../../../src/client/admin/admin.js';
import type { NodeStatus, PartitionStatus } from '../../../src/cluster/status.js';
import { VarveError } from '../../../src/errors/errors.js';
import type { CreateTopicOptions } from '../../../src/main.js';
import { SHARD_TOPIC } from '../../../src/queue/sessions/shard-reader.js';
import { RunError } from '../../outcome/outcome.js';
import { FakedClock } from '../injection/faked-clock.js';
import { Trap } from '../injection/trap.js';
import { KeptEnds } from './kept-ends.js';
import { NodeConnection } from './node-connection.js';
import { ObjectFolder } from './object-folder.js';
import { type Opening, Openings } from './openings.js';
import { PROBE_TOPIC, TOPIC_NAMES, type TopicName, topicFlag, topicOptions } from './topics.js';

const CLUSTER_ID = 'varve-torture';
const POLL_MS = 50;
/** The queue engine's default number of shards. */
export const QUEUE_SHARDS = 4;
/** The default timeout for any recovery, long enough for a busy machine. */
export const PATIENCE_MS = 90_000;
/** The time bound of flush=async: a power cut may lose what was acknowledged within it. */
export const ASYNC_MAX_MS = 50;
export const JOURNAL_FILE_BYTES = 1024 * 1024;
export const HEAL_AFTER_MS = 3000;
const NODE_FLAGS = [
  ...['--journal-file-bytes', `${JOURNAL_FILE_BYTES}`, '--reserve-bytes', '3MiB', '--checkpoint-interval-ms', '500'],
  ...['--async-max-ms', `${ASYNC_MAX_MS}`, '--balance-after-ms', '2000', '--scrub-interval-ms', '3000'],
  // Low thresholds, so that both flush paths run: longer records are synced directly in their segments, short ones in the journal.
  ...['--direct-flush-bytes', '2KiB', '--relaxed-direct-flush-bytes', '8KiB'],
];

export interface ClusterShape {
  readonly nodes: number;
  /** The nodes are on three hosts, this many on each. Default: each has its own, and a replica of every partition. */
  readonly nodesPerHost?: number | undefined;
  /** Partitions per topic. */
  readonly partitions: number;
  /** The broker whose listener the nodes run. Default: they serve only Varve's own clients. */
  readonly broker?: BrokerShape | undefined;
  /** The only topic is a tiered one, and the nodes share an object store. */
  readonly isTiered?: boolean;
}

/** A listener on every node, behind the proxy. */
export interface BrokerShape {
  /** The listener's name in the flags of `varve node`. */
  readonly listener: string;
  /** The topics to create instead of the default ones. Empty for a broker that has only queues. */
  readonly topics: readonly TopicName[];
  /** Further flags of `varve node`. */
  readonly flags?: readonly string[];
}

export interface ClusterPlace {
  readonly folder: string;
  /** The path of the `varve` program. Default: this package's. */
  readonly program?: string;
  /** Each node has a disk of its own, of so many bytes, that can lose power, fill up and fail. */
  readonly diskBytes?: number;
  /** The file system of the nodes' disks. Default: ext4. */
  readonly fileSystem?: FileSystem;
  /** Thin-provisioned disks, which can run out of space; ext4 only. */
  readonly isThin?: boolean;
  /** Each node has a wall clock of its own, which can be set. */
  readonly hasClocks?: boolean;
  /** Self-healing is on, as after `varve cluster init`, but waits only HEAL_AFTER_MS. */
  readonly hasHealing?: boolean;
  /** Whether the run uses probes, for which a broker that has topics gets an extra one. */
  readonly hasProbes?: boolean;
  /** Links are cut by dropping packets; not together with disks and clocks. Default: by a proxy. */
  readonly dropsPackets?: boolean;
  readonly random: Prng;
  readonly cleanup: Cleanup;
  /** Timeout for any recovery. Default PATIENCE_MS. */
  readonly patienceMs?: number;
}

/** The nodes' disks, clocks and crash-point traps. Each list is empty or has one entry per node; `disks` has one per host. */
interface Machines {
  readonly disks: readonly PoweredDisk[];
  readonly clocks: readonly FakedClock[];
  readonly traps: readonly Trap[];
}

export class ProcessCluster {
  readonly nodeIds: readonly number[];
  readonly brokers: readonly string[];
  /** Where a broker's clients connect, by node. */
  readonly listeners: readonly string[];
  readonly network: ClusterNetwork;
  readonly admin: Admin;
  readonly shape: ClusterShape;
  readonly place: Required<Pick<ClusterPlace, 'folder' | 'program' | 'cleanup'>>;
  readonly patienceMs: number;
  /** The unclean recoveries that are already recorded in the history. */
  readonly recoveries = new Set<string>();
  /** Each node's direct flushes since its start, as of its last status. */
  readonly directFlushes = new Map<number, number>();
  readonly #nodes: readonly ServerProcess[];
  readonly #connections: readonly NodeConnection[];
  readonly #machines: Machines;
  readonly #openings: readonly Openings[];
  readonly #keptEnds: readonly KeptEnds[];
  readonly #topicOptions: ReadonlyMap<string, CreateTopicOptions>;
  /** The nodes of each partition that `createTopics` has placed. */
  readonly #placed = new Map<string, readonly number[]>();
  /** Called when a node exits unexpectedly. */
  onBroken: (error: Error) => void = () => {};
  /** Set by the first node that exits unexpectedly. */
  nodeFailure: RunError | undefined;
  /** Set when the run has failed, to end all waits. */
  isGivenUp = false;

  private constructor(
    shape: ClusterShape,
    place: ClusterPlace,
    { nodes, brokers, listeners, network }: LaunchedCluster,
    machines: Machines,
  ) {
    const { folder, program = compiled('src/cli/main.js'), cleanup, patienceMs = PATIENCE_MS } = place;
    this.shape = shape;
    this.#topicOptions = topicsToCreate(shape, place);
    this.patienceMs = patienceMs;
    this.place = { folder, program, cleanup };
    this.nodeIds = nodes.map((_, i) => i + 1);
    this.brokers = brokers;
    this.listeners = listeners;
    this.network = network!;
    this.admin = new Admin({ brokers, clusterId: CLUSTER_ID });
    this.#nodes = nodes;
    this.#machines = machines;
    this.#keptEnds = this.nodeIds.map((id) => new KeptEnds(id));
    this.#connections = this.network.places.map((place) => new NodeConnection(place));
    this.#openings = nodes.map(({ logFile }) => new Openings(logFile));
    for (const node of nodes) {
      node.onUnexpectedEnd = (error) => {
        this.nodeFailure ??= failureOfNode(node, error);
        this.onBroken(this.nodeFailure);
      };
    }
  }

  /** Starts the nodes. Use `serves` to wait until they can serve clients. */
  static async start(shape: ClusterShape, place: ClusterPlace): Promise<ProcessCluster> {
    const { folder, program, diskBytes, fileSystem, dropsPackets, random, cleanup } = place;
    const { nodes, nodesPerHost, broker } = shape;
    const hosts = nodesPerHost === undefined ? nodes : HOSTS;
    const bytes = (diskBytes ?? 0) * (nodesPerHost ?? 1);
    const { disks } = await loopDevices(folder, diskBytes === undefined ? 0 : hosts, cleanup, (path) =>
      place.isThin ? PoweredDisk.createThin(path, bytes) : PoweredDisk.create(path, bytes, fileSystem),
    );
    const names = Array.from({ length: nodes }, (_, i) => `node-${i + 1}`);
    const clocks = place.hasClocks ? names.map((name) => new FakedClock(folder, name)) : [];
    const traps = names.map((name) => new Trap(join(folder, `${name}.trap`)));
    // A topic in the nodes' flags has a replica on every node, so hosts get theirs from `createTopics`.
    const declared = nodesPerHost === undefined ? [...topicsToCreate(shape, place)] : [];
    const topics = declared.flatMap(([name, options]) => ['--topic', topicFlag(name, options)]);
    if (shape.isTiered) topics.push(...new ObjectFolder(folder).create());
    const healing = place.hasHealing ? ['--heal-after-ms', `${HEAL_AFTER_MS}`] : [];
    const launched = await launchCluster({
      ...{ folder, cleanup, program, nodes, nodesPerHost, disks, clusterId: CLUSTER_ID, listener: broker?.listener },
      flags: [
        ...topics,
        ...NODE_FLAGS,
        ...healing,
        ...(broker?.flags ?? []),
        ...(dropsPackets ? ['--allow-plaintext'] : []),
      ],
      machines: traps.map((trap, i) => [trap, clocks[i]]),
      network: async (ports, listenerPorts) =>
        dropsPackets ? new PacketNetwork(ports) : FaultyNetwork.open(ports, random, listenerPorts),
    });
    return new ProcessCluster(shape, place, launched, { disks, clocks, traps });
  }

  /**
   * Creates the topics of a cluster of hosts, with three replicas wherever the controller places them.
   * @throws RunError liveness; correctness if a partition is not on all three hosts
   */
  async createTopics(): Promise<void> {
    const { admin, nodeIds } = this;
    await this.until('all nodes to join', () => haveJoined(admin, nodeIds.length).catch(() => false));
    for (const [name, options] of this.#topicOptions) await admin.createTopic(name, { ...options, replicas: HOSTS });
    await this.whole();
    const replicas = await this.allReplicas();
    for (const { topic, partition } of this.partitions) {
      const nodes = replicas
        .filter((one) => one.topic === topic && one.partition === partition)
        .map(({ node }) => node);
      if (new Set(nodes.map(hostOf)).size < HOSTS)
        throw new RunError(
          'correctness',
          `${topic}-${partition} is not on every host: its nodes are ${nodes.join(', ')}`,
        );
      this.#placed.set(`${topic}-${partition}`, nodes);
    }
  }

  /** The nodes that hold a partition whenever no fault is moving it. */
  replicasOf(topic: TopicName, partition: number): readonly number[] {
    return this.#placed.get(`${topic}-${partition}`) ?? this.nodeIds;
  }

  get #replicationFactor(): number {
    return this.shape.nodesPerHost === undefined ? this.nodeIds.length : HOSTS;
  }

  get topics(): readonly TopicName[] {
    return topicsOf(this.shape);
  }

  get objects(): ObjectFolder {
    return new ObjectFolder(this.place.folder);
  }

  get partitions(): readonly { readonly topic: TopicName; readonly partition: number }[] {
    return this.topics.flatMap((topic) =>
      Array.from({ length: this.shape.partitions }, (_, partition) => ({ topic, partition })),
    );
  }

  /** The partitions whose leaders do the clients' work: without topics, the queue engine's shards. */
  get busyPartitions(): readonly { readonly topic: string; readonly partition: number }[] {
    if (this.topics.length > 0) return this.partitions;
    return Array.from({ length: QUEUE_SHARDS }, (_, partition) => ({ topic: SHARD_TOPIC, partition }));
  }

  node(id: number): ServerProcess {
    return this.#nodes[id - 1]!;
  }

  clock(id: number): FakedClock {
    return this.#machines.clocks[id - 1]!;
  }

  trap(id: number): Trap {
    return this.#machines.traps[id - 1]!;
  }

  keptEnds(id: number): KeptEnds {
    return this.#keptEnds[id - 1]!;
  }

  disk(id: number): PoweredDisk {
    const host = this.shape.nodesPerHost === undefined ? id : hostOf(id);
    return this.#machines.disks[host - 1]!;
  }

  /** The recovery reports of the clients' partitions that a node has logged since the last call. */
  takeOpenings(id: number): Opening[] {
    const names = new Set(this.partitions.map(({ topic, partition }) => `${topic}-${partition}`));
    return this.#openings[id - 1]!.take().filter(({ partition }) => names.has(partition));
  }

  dataFolder(id: number): string {
    return join(this.#machines.disks.length > 0 ? this.disk(id).path : this.place.folder, `node-${id}`);
  }

  /** Cuts power to these nodes at once. They stay down; their disks are remounted. */
  async cutPower(ids: readonly number[]): Promise<void> {
    await cutPower(ids.map((id) => ({ disk: this.disk(id), machine: this.node(id) })));
  }

  /** Stops a node gracefully. @throws RunError liveness if it had to be killed */
  async stop(id: number): Promise<void> {
    if (await this.node(id).stop(this.patienceMs)) return;
    throw new RunError('liveness', `node ${id} did not stop within ${this.patienceMs / 1000} s`);
  }

  /** A node's status; undefined on timeout. */
  async status(id: number, timeoutMs?: number): Promise<NodeStatus | undefined> {
    const status = await this.#connections[id - 1]!.status(timeoutMs);
    if (status === undefined) return undefined;
    this.keptEnds(id).said(status.partitions);
    this.directFlushes.set(id, status.journal.directFlushes);
    return status;
  }

  /** Waits until the node answers a status request. @throws RunError liveness */
  async answers(id: number): Promise<void> {
    await this.until(`node ${id} to answer`, async () => (await this.status(id)) !== undefined);
  }

  /** Waits until every partition has a leader that can commit. @throws RunError liveness */
  async serves(): Promise<void> {
    await this.until('every partition to have a leader', async () => (await this.leaderless()).length === 0);
  }

  /** Partitions for which no responding node is a leader with a commit in its term. */
  async leaderless(): Promise<ProcessCluster['partitions'][number][]> {
    const led = new Set<string>();
    for (const { role, highWatermark, lastEpoch, term, topic, partition } of await this.replicas()) {
      if (role === 'leader' && highWatermark > 0 && lastEpoch === term) led.add(`${topic}-${partition}`);
    }
    return this.partitions.filter(({ topic, partition }) => !led.has(`${topic}-${partition}`));
  }

  /** The partition's leader. If several nodes claim to lead, the one with the highest term is returned. */
  async leaderOf(topic: string, partition: number): Promise<number | undefined> {
    const leaders = (await this.replicas()).filter(
      (one) => one.topic === topic && one.partition === partition && one.role === 'leader',
    );
    return leaders.sort((a, b) => b.term - a.term)[0]?.node;
  }

  /** The replicas of all responding nodes. */
  async replicas(): Promise<(PartitionStatus & { readonly node: number })[]> {
    const all = await Promise.all(this.nodeIds.map(async (node) => ({ node, status: await this.status(node) })));
    return all.flatMap(({ node, status }) => (status?.partitions ?? []).map((partition) => ({ ...partition, node })));
  }

  /** Like `replicas`, but retries until all nodes respond. @throws RunError liveness */
  async allReplicas(): Promise<Awaited<ReturnType<ProcessCluster['replicas']>>> {
    let replicas: Awaited<ReturnType<ProcessCluster['replicas']>> = [];
    await this.until('the status of all nodes', async () => {
      replicas = await this.replicas();
      return this.nodeIds.every((id) => replicas.some(({ node }) => node === id));
    });
    return replicas;
  }

  /** Waits until every replica has recovered its lost data. @throws RunError liveness */
  async whole(): Promise<void> {
    const expected = this.partitions.length * this.#replicationFactor;
    await this.until('all replicas to recover', async () => {
      const replicas = await this.replicas();
      // Count only the run's own topics: a broker's coordinators create further ones.
      const own = replicas.filter(({ topic }) => (this.topics as readonly string[]).includes(topic));
      return own.length === expected && replicas.every(({ health, forgetful }) => health === 'sound' && !forgetful);
    });
  }

  /** Waits for `passes` more scrub passes and their repairs. @throws RunError liveness */
  async scrubbed(id: number, passes: number): Promise<void> {
    let enough: number | undefined;
    await this.until(`node ${id} to scrub its logs`, async () => {
      const status = await this.status(id);
      if (status === undefined) return false;
      enough ??= status.scrubber.passes + passes;
      return status.scrubber.passes >= enough;
    });
    await this.whole();
  }

  /**
   * Waits until all replicas are healthy, equally long and fully committed.
   * @throws RunError liveness; correctness if a replica stopped because its log contradicts the leader's
   */
  async settled(): Promise<void> {
    let behind = '';
    let stopped = false;
    const settled = this.until(
      () => `all replicas to be in sync: ${behind}`,
      async () => {
        const replicas = await this.replicas();
        behind = whyUnsettled(replicas, this.partitions, this.#replicationFactor);
        stopped = replicas.some((replica) => replica.stopped !== '');
        return behind === '';
      },
    );
    await settled.catch((error: unknown) => {
      throw stopped && error instanceof RunError ? new RunError('correctness', error.message) : error;
    });
  }

  /** Polls until `ask` returns true. @throws RunError liveness after patienceMs; whatever else `ask` throws */
  async until(what: string | (() => string), ask: () => Promise<boolean>): Promise<void> {
    const deadlineMs = performance.now() + this.patienceMs;
    while (!(await ask())) {
      if (this.isGivenUp) throw new RunError('liveness', 'the run is over');
      if (performance.now() > deadlineMs) {
        const text = typeof what === 'string' ? what : what();
        throw new RunError('liveness', `timed out after ${this.patienceMs / 1000} s waiting for ${text}`);
      }
      await delay(POLL_MS);
    }
  }

  /** Repeats a request that times out, since a client gives up sooner than the run does. @throws RunError liveness */
  async retried<T>(what: string, request: () => Promise<T>): Promise<T> {
    let result: T | undefined;
    await this.until(what, async () => {
      try {
        result = await request();
        return true;
      } catch (error) {
        if (error instanceof VarveError && error.code === 'TIMEOUT') return false;
        throw error;
      }
    });
    return result as T;
  }

  /** @param keepsData copy the data from the nodes' own disks into the folder before removing them */
  async close(keepsData = false): Promise<void> {
    await this.admin.close();
    for (const connection of this.#connections) connection.close();
    await Promise.all(this.#nodes.map((node) => node.kill()));
    this.network.close();
    const { disks } = this.#machines;
    if (keepsData && disks.length > 0)
      for (const id of this.nodeIds) copyReadable(this.dataFolder(id), join(this.place.folder, `node-${id}`));
    for (const disk of disks) await disk.remove();
  }
}

function topicsOf({ broker, isTiered }: ClusterShape): readonly TopicName[] {
  return isTiered ? ['tiered'] : (broker?.topics ?? TOPIC_NAMES);
}

function topicsToCreate(shape: ClusterShape, { hasProbes }: ClusterPlace): Map<string, CreateTopicOptions> {
  const topics = new Map<string, CreateTopicOptions>();
  for (const name of topicsOf(shape)) topics.set(name, topicOptions(name, shape.partitions));
  if (hasProbes && shape.broker?.topics.length) topics.set(PROBE_TOPIC, { partitions: shape.nodes, offsets: 'dense' });
  return topics;
}

/** Matches a node's last output if its port is taken, its file system has turned read-only, or its wrapper command failed. */
const COULD_NOT_START = /EADDRINUSE|Read-only file system|^(unshare|mount|env|sh|ip|nsenter): /;

export function failureOfNode(node: ServerProcess, { message }: Error): RunError {
  if (node.signal === 'SIGKILL') {
    return new RunError('tool', `another program, such as the kernel's OOM killer, killed a node: ${message}`);
  }
  const couldNotStart = COULD_NOT_START.test(node.lastWords().split('\n').at(-1)!);
  return new RunError(couldNotStart ? 'tool' : 'crash', message);
}

/** Copies what can be read, since a failed disk may be unreadable. */
function copyReadable(from: string, to: string): void {
  try {
    cpSync(from, to, { recursive: true });
  } catch (error) {
    writeFileSync(`${to}.unreadable`, `${(error as Error).message}\n`);
  }
}

type Place = ProcessCluster['partitions'][number];

/** Why the replicas have not settled; empty once they have. */
function whyUnsettled(
  replicas: readonly (PartitionStatus & { readonly node: number })[],
  places: readonly Place[],
  nodes: number,
): string {
  for (const { topic, partition } of places) {
    const name = `${topic}-${partition}`;
    const own = replicas.filter((one) => one.topic === topic && one.partition === partition);
    if (own.length < nodes) return `${name} has ${own.length} of ${nodes} replicas`;
    const leader = own.find(({ role }) => role === 'leader');
    if (leader === undefined) return `${name} has no leader`;
    for (const { node, logEnd, highWatermark, health, forgetful, stopped } of own) {
      if (stopped !== '') return `${name} has stopped on node ${node}: ${stopped}`;
      if (health !== 'sound') return `${name} is ${health} on node ${node}`;
      if (forgetful) return `${name} on node ${node} may have lost unflushed data, and has not caught up`;
      if (logEnd !== leader.logEnd || highWatermark !== leader.logEnd)
        return `${name} ends at ${logEnd} on node ${node}, committed up to ${highWatermark}; on the leader at ${leader.logEnd}`;
    }
  }
  return '';
}
