/**
 * The benchmarked cluster: three or more `varve node` processes on the loopback interface, with one single-partition topic
 * per flush mode. All of its files are in one folder, which the caller removes.
 */

import { haveJoined } from '../../harness/cluster/hosts.js';
import { type LaunchedCluster, type LaunchOptions, launchCluster } from '../../harness/cluster/launcher.js';
import { emulatedMachine, type Limits } from '../../harness/emulation/limits.js';
import { Failure } from '../../harness/failure.js';
import { deviceWrittenBytes } from '../../harness/process-cost.js';
import { type ServerProcess, untilReady } from '../../harness/server-process.js';
import { Admin } from '../../src/client/admin/admin.js';
import { ClusterClient } from '../../src/client/cluster-client.js';
import { Consumer } from '../../src/client/consumer/consumer.js';
import type { ClientOptions, ConsumerOptions } from '../../src/client/options.js';
import { resolveClientOptions } from '../../src/client/resolved-options.js';
import type { NodeStatus } from '../../src/cluster/status.js';
import { wholeStatus } from '../../src/cluster/whole-status.js';
import type { FlushMode } from '../../src/disk/disk.js';
import { FrameType } from '../../src/rpc/protocol.js';

export const NODES = 3;
/** States of unavailable replicas. Such a replica may still hold records that the others lost. */
const AWAY: ReadonlySet<string> = new Set(['unreachable', 'unconfigured', 'stopped']);
const CLUSTER_ID = 'varve-bench';
const FLUSH_MODES: readonly FlushMode[] = ['sync', 'async', 'none'];
const STOP_MS = 20_000;
const FETCH_BYTES = 2 * 1024 * 1024;

export function topicOf(flush: FlushMode): string {
  return `bench-${flush}`;
}

/** Counters summed over the leaders of a topic's partitions. */
export interface LeaderCounters {
  /** The leader of partition 0. */
  readonly node: number;
  /** The Raft term, which changes with every election. */
  readonly term: number;
  readonly uptimeMs: number;
  readonly syncs: number;
  readonly logEnd: number;
  readonly nodes: readonly NodeStatus[];
}

export interface TopicShape {
  readonly flush: FlushMode;
  /** The number of partitions. Default: 1. */
  readonly partitions?: number;
  /** The replication factor. Default: 3, or every node of a smaller cluster. */
  readonly replicas?: number;
  /** Default: a majority. */
  readonly minInSyncReplicas?: number;
  /** A topic with this has small segments, so that retention deletes some during a run. Default: the benchmark deletes the records. */
  readonly retentionMs?: number | undefined;
}

/** Above the smallest segment size that hosted Kafka services allow. */
export const RETAINED_SEGMENT_BYTES = 64 * 2 ** 20;

/** Takes a partition's next batches, and the offset after them. */
export type TakeFetched = (partition: number, batches: readonly Buffer[], nextOffset: number) => void;

export type TopicReader = Pick<BenchCluster, 'offsetAt' | 'endOffset' | 'readBatches' | 'follow' | 'deleteRecords'> &
  Partial<Pick<BenchCluster, 'replicated'>>;

export async function readBatches(
  options: ConsumerOptions & { readonly from: number },
  end: number,
  take: (batches: readonly Buffer[]) => void,
): Promise<void> {
  if (options.from >= end) return;
  const consumer = new Consumer({ ...options, maxBytes: FETCH_BYTES });
  try {
    for (let next = options.from; next < end; ) {
      const { batches, nextOffset } = await consumer.fetchBatches();
      take(batches);
      next = nextOffset;
    }
  } finally {
    await consumer.close();
  }
}

/** Consumes each partition from its offset in `starts`, with the consumer's default fetches, until `signal` is aborted. */
export async function follow(
  options: ClientOptions,
  topic: string,
  starts: readonly number[],
  take: TakeFetched,
  signal: AbortSignal,
): Promise<void> {
  const consumer = new Consumer(options);
  try {
    consumer.assign(starts.map((_, partition) => ({ topic, partition })));
    for (const [partition, start] of starts.entries()) consumer.seek(start, { topic, partition });
    for (;;) {
      const { partition, batches, nextOffset } = await consumer.fetchBatches({ signal });
      take(partition, batches, nextOffset);
    }
  } catch (error) {
    if (!signal.aborted) throw error;
  } finally {
    await consumer.close();
  }
}

export class BenchCluster {
  readonly brokers: readonly string[];
  /** Each node's address of the protocol listener, if one was started. */
  readonly listeners: readonly string[];
  readonly nodes: readonly ServerProcess[];
  readonly nodeIds: readonly number[];
  readonly #launched: LaunchedCluster;
  readonly #admin: Admin;
  readonly #creations = new Map<string, Promise<void>>();
  /** The node that leads the topics with one partition on all nodes, once they have been gathered. */
  #home: number | undefined;
  /** The node that must lead no partition, once the leaders have been gathered. */
  #far: number | undefined;
  /** The replication factor of the topics that exist from the start. */
  readonly #firstReplicas: number;
  /** Set when a node exits unexpectedly. */
  readonly #failure = new Failure();

  private constructor(launched: LaunchedCluster, firstReplicas: number) {
    this.#firstReplicas = firstReplicas;
    this.#launched = launched;
    this.brokers = launched.brokers;
    this.listeners = launched.listeners;
    this.nodes = launched.nodes;
    this.nodeIds = launched.nodes.map((_, i) => i + 1);
    for (const node of this.nodes) node.onUnexpectedEnd = (error) => this.#failure.fail(error);
    this.#admin = new Admin({ brokers: this.brokers, clusterId: CLUSTER_ID });
  }

  /** Starts the nodes and waits until every partition has a leader. */
  static async start(options: LaunchOptions, limits: Limits = {}): Promise<BenchCluster> {
    const { nodesPerHost = 1 } = options;
    // A topic in the nodes' flags has a replica on every node, so a larger cluster creates its topics once it has formed.
    const [declared, created] = nodesPerHost === 1 ? [FLUSH_MODES, []] : [[], FLUSH_MODES];
    const topics = declared.flatMap((flush) => ['--topic', `${topicOf(flush)}:flush=${flush}`]);
    // Disable leader balancing, so that leaders stay put during a measurement.
    const flags = ['--balance-after-ms', '0', ...topics, ...(options.flags ?? [])];
    const { nodes = NODES } = options;
    const machines = Array.from({ length: nodes * nodesPerHost }, () => [emulatedMachine(limits)]);
    const launched = await launchCluster({ machines, ...options, clusterId: CLUSTER_ID, flags });
    const cluster = new BenchCluster(launched, nodesPerHost === 1 ? launched.nodes.length : NODES);
    for (const flush of created) await cluster.#createOnHosts(flush);
    await cluster.settled();
    return cluster;
  }

  async #createOnHosts(flush: FlushMode): Promise<void> {
    await this.#until('all nodes to join', async () => (await haveJoined(this.#admin, this.nodes.length)) || undefined);
    await this.#orFail(this.#admin.createTopic(topicOf(flush), { replicas: NODES, flush }));
  }

  /**
   * Moves all three topics' leaders to one node, so that flush modes are compared on one process and its JIT state.
   * @param far a node that leads no partition of later topics either. They must have a replica on every node
   */
  async gatherLeaders(node = 1, far?: number): Promise<void> {
    this.#home = node;
    this.#far = far;
    for (const topic of FLUSH_MODES.map(topicOf)) await this.#leadOn(node, topic, 0);
  }

  async #leadOn(node: number, topic: string, partition: number): Promise<void> {
    await this.#until(`node ${node} to lead ${topic}`, async () => {
      if ((await this.leader(topic, partition)) === node) return true;
      return void (await this.#admin.transferLeadership(topic, partition, node));
    });
  }

  /** Cumulative bytes written to the nodes' disk; NaN if the OS does not report them. */
  deviceBytes(): number {
    const pids = this.nodes.flatMap((node) => node.pids);
    return deviceWrittenBytes(this.#launched.dataFolders[0]!, pids) ?? Number.NaN;
  }

  dataFolder(id: number): string {
    return this.#launched.dataFolders[id - 1]!;
  }

  node(id: number): ServerProcess {
    return this.nodes[id - 1]!;
  }

  /** Resolves once all nodes are up and every partition has a leader that has committed in its term. */
  async settled(): Promise<void> {
    for (const id of this.nodeIds) await this.#until(`node ${id} to answer`, () => this.status(id));
    for (const flush of FLUSH_MODES) await this.#orFail(this.#admin.waitForLeader(topicOf(flush), 0));
  }

  async status(node: number): Promise<NodeStatus> {
    return (await this.#admin.status(node)) as NodeStatus;
  }

  /**
   * Waits for a leader after all nodes were down.
   * @returns true if that needed an unclean recovery
   */
  leads(topic: string, partition = 0): Promise<boolean> {
    let wasAllowed = false;
    return this.#until(`a leader of ${topic}`, async () => {
      const { leader, replicas } = await this.#admin.describePartition(topic, partition);
      if (leader !== 0) return wasAllowed;
      const forgetful = replicas.filter(({ state }) => state === 'forgetful').length;
      const hasTrustedMajority = 2 * (replicas.length - forgetful) > replicas.length;
      if (hasTrustedMajority || replicas.some(({ state }) => AWAY.has(state)))
        throw new Error(
          replicas.map(({ node, state, problem }) => `node ${node} ${state} ${problem}`.trim()).join(', '),
        );
      // A majority may have lost acknowledged data, so recover as an operator would.
      wasAllowed = true;
      await this.#admin.recoverUnclean(topic, partition, { allow: 'longest-log' });
      return undefined;
    });
  }

  /** Resolves once every replica has caught up and counts toward the quorum. */
  async healthy(topic: string, partition = 0): Promise<void> {
    await this.leads(topic, partition);
    await this.#until(`all replicas of ${topic} to catch up`, async () => {
      const { replicas } = await this.#admin.describePartition(topic, partition);
      const isWhole = replicas.every(
        ({ state, behind }) => (state === 'leading' || state === 'following') && behind === 0,
      );
      return isWhole ? true : undefined;
    });
  }

  /** Fully replicated single-partition topics with default settings exist from the start; others are created on first use. */
  async topicFor(shape: TopicShape): Promise<string> {
    const { flush, partitions = 1, replicas = this.#usualReplicas, minInSyncReplicas, retentionMs } = shape;
    const isSingle = partitions === 1 && replicas === this.#firstReplicas;
    const suffix = (minInSyncReplicas ? `-min${minInSyncReplicas}` : '') + (retentionMs ? '-retained' : '');
    if (isSingle && suffix === '') return topicOf(flush);
    const topic = `${topicOf(flush)}-${partitions}x${replicas}${suffix}`;
    if (!this.#creations.has(topic)) {
      const settings = {
        ...(minInSyncReplicas && { minInSyncReplicas }),
        ...(retentionMs && { retentionMs, segmentBytes: RETAINED_SEGMENT_BYTES }),
      };
      this.#creations.set(topic, this.#create(topic, { partitions, replicas, flush, ...settings }));
    }
    await this.#creations.get(topic);
    const numbers = Array.from({ length: partitions }, (_, partition) => partition);
    await this.#orFail(Promise.all(numbers.map((partition) => this.#admin.waitForLeader(topic, partition))));
    if (isSingle && this.#home !== undefined) await this.#leadOn(this.#home, topic, 0);
    else if (this.#far !== undefined) {
      const near = this.nodeIds.filter((id) => id !== this.#far);
      await Promise.all(numbers.map((partition) => this.#leadOn(near[partition % near.length]!, topic, partition)));
    }
    return topic;
  }

  async #create(topic: string, settings: Parameters<Admin['createTopic']>[1]): Promise<void> {
    // A node takes replicas only once it has registered, which the last of five may not have done yet.
    const areUp = async (): Promise<number> =>
      (await this.#admin.describeCluster()).nodes.filter(({ isUp }) => isUp).length;
    if (this.nodes.length > NODES)
      await this.#until('all nodes to join', async () => (await areUp()) === this.nodes.length || undefined);
    await this.#orFail(this.#admin.createTopic(topic, settings));
  }

  /** The nodes from which a client learns of the others. A far node would only slow its start. */
  get bootstrap(): readonly string[] {
    return this.brokers.filter((_, i) => i + 1 !== this.#far);
  }

  get #usualReplicas(): number {
    return Math.min(NODES, this.nodes.length);
  }

  /** Waits until the topic's partition has a leader that responds, and returns its node id. */
  async leader(topic: string, partition = 0): Promise<number> {
    return this.#orFail(this.#admin.waitForLeader(topic, partition));
  }

  async counters(topic: string): Promise<LeaderCounters> {
    const nodes = await this.#orFail(Promise.all(this.nodeIds.map((id) => this.status(id))));
    // Take the leader from the node statuses: a confirmed lookup would wait for the replication backlog.
    const leads = ({ partitions }: NodeStatus): boolean =>
      partitions.some((one) => one.topic === topic && one.partition === 0 && one.role === 'leader');
    const node = nodes.find(leads)?.nodeId ?? (await this.leader(topic));
    const status = nodes.find((candidate) => candidate.nodeId === node) as NodeStatus;
    const leaders = nodes.flatMap(({ partitions, journal }) => {
      const led = partitions.filter((candidate) => candidate.topic === topic && candidate.role === 'leader');
      return led.length === 0 ? [] : [{ led, syncs: journal.syncs }];
    });
    const led = leaders.flatMap((leader) => leader.led);
    return {
      node,
      term: led.reduce((sum, { term }) => sum + term, 0),
      uptimeMs: status.uptimeMs,
      // The mean per leader, since one sync covers all of a node's partitions.
      syncs: leaders.reduce((sum, { syncs }) => sum + syncs, 0) / Math.max(1, leaders.length),
      logEnd: led.reduce((sum, { logEnd }) => sum + logEnd, 0),
      nodes,
    };
  }

  async offsetAt(topic: string, partition: number, at: 'earliest' | number): Promise<number> {
    return (await this.#orFail(this.#admin.listOffsets(topic, partition, at))).offset;
  }

  /** The end offset of the partition's committed records. */
  async endOffset(topic: string, partition = 0): Promise<number> {
    return (await this.#orFail(this.#admin.listOffsets(topic, partition, 'latest'))).offset;
  }

  async deleteRecords(topic: string, before: number, partition = 0): Promise<void> {
    await this.#orFail(this.#admin.deleteRecords(topic, partition, before));
  }

  /** Reads the batches in [start, end) from the leader, in order. The last batch may extend beyond `end`. */
  async readBatches(
    topic: string,
    start: number,
    end: number,
    take: (batches: readonly Buffer[]) => void,
    partition = 0,
  ): Promise<void> {
    await this.#orFail(readBatches({ brokers: this.bootstrap, topic, partition, from: start }, end, take));
  }

  /** Consumes each partition from its offset in `starts`, as the records arrive, until `signal` is aborted. */
  follow(topic: string, starts: readonly number[], take: TakeFetched, signal: AbortSignal): Promise<void> {
    return this.#orFail(follow({ brokers: this.bootstrap }, topic, starts, take, signal));
  }

  /** Resolves when `replicas` nodes have caught up in each partition. */
  async replicated(topic: string, ends: readonly number[], replicas = this.#usualReplicas): Promise<void> {
    const what = `${replicas} nodes to hold ${topic} up to its end`;
    await this.#until(what, async () => {
      const nodes = await Promise.all(this.nodeIds.map((id) => this.status(id)));
      const held = nodes.flatMap(({ partitions }) => partitions.filter((one) => one.topic === topic));
      const isHeld = (end: number, partition: number): boolean =>
        held.filter((one) => one.partition === partition && one.logEnd >= end).length >= replicas;
      return ends.every(isHeld) ? true : undefined;
    });
  }

  /** Makes each node fsync its journal, as the test of its disk does. */
  async flush(): Promise<void> {
    const client = new ClusterClient(resolveClientOptions({ brokers: this.brokers, clusterId: CLUSTER_ID }));
    const probe = (id: number): Promise<NodeStatus> =>
      wholeStatus((header) => client.requestNode(id, FrameType.Status, header), true);
    try {
      await this.#orFail(Promise.all(this.nodeIds.map(probe)));
    } finally {
      client.close();
    }
  }

  /** Shuts the nodes down cleanly. Returns those that had to be killed. */
  async stop(): Promise<number[]> {
    await this.#admin.close();
    const clean = await Promise.all(this.nodes.map((node) => node.stop(STOP_MS)));
    this.#launched.network?.close();
    return this.nodeIds.filter((_, i) => !clean[i]);
  }

  #orFail<T>(promise: Promise<T>): Promise<T> {
    return this.#failure.or(promise);
  }

  /** Polls until `ask` returns a value. @throws VarveError in the same cases as `untilReady` */
  #until<T>(what: string, ask: () => Promise<T | undefined>): Promise<T> {
    return untilReady(
      what,
      this.nodes,
      async () => (await this.#orFail(ask())) ?? Promise.reject(new Error('not yet')),
    );
  }
}
