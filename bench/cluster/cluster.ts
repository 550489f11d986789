/**
 * The cluster that is measured: three `varve node` processes on the loopback interface, one topic per flush mode, one
 * partition each. Everything lies in one folder, which the caller removes.
 */
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { Admin } from '../../src/client/admin/admin.js';
import { Consumer } from '../../src/client/consumer/consumer.js';
import type { PartitionDescription } from '../../src/client/admin/partition-description.js';
import type { NodeStatus, PartitionStatus } from '../../src/cluster/status.js';
import type { FlushMode } from '../../src/disk/disk.js';
import { VarveError } from '../../src/errors.js';
import type { Cleanup } from '../../harness/cleanup.js';
import { Failure } from './failure.js';
import { freePorts } from '../../harness/free-ports.js';
import { NodeProcess, type NodeProcessOptions } from '../../harness/node-process.js';
import { compiled } from '../../harness/package-root.js';

export const NODES = 3;
const CLUSTER_ID = 'varve-bench';
const FLUSH_MODES: readonly FlushMode[] = ['sync', 'async', 'none'];
const START_MS = 30_000;
const STOP_MS = 20_000;
/** After a failure, on a busy machine. */
const RECOVERY_MS = 120_000;
const FETCH_BYTES = 2 * 1024 * 1024;
const POLL_MS = 10;
const RETRY_MS = 50;

export function topicOf(flush: FlushMode): string {
  return `bench-${flush}`;
}

/** Counters of those who lead the topic's partitions; sums, where there are several. */
export interface LeaderCounters {
  /** Who leads the first one. */
  readonly node: number;
  /** Another one when somebody was elected. */
  readonly term: number;
  readonly uptimeMs: number;
  readonly syncs: number;
  readonly logEnd: number;
  /** What every node said of itself at that moment. */
  readonly nodes: readonly NodeStatus[];
}

export interface TopicShape {
  readonly flush: FlushMode;
  /** Default: 1. */
  readonly partitions?: number;
  /** Default: one on each node. */
  readonly replicas?: number;
}

export interface ClusterOptions {
  /** Where data and logs go. */
  readonly folder: string;
  /** The command line's program. Default: this package's. */
  readonly program?: string;
  /** More flags of every node. */
  readonly flags?: readonly string[];
  /** Where the nodes run, by their number from 0. Default: here, with their data in `folder`. */
  readonly machines?: readonly Machine[];
  /** How many there are. Default: 3. */
  readonly nodes?: number;
  /** What lies between the nodes. Default: nothing, they reach each other directly. */
  readonly network?: PeerNetwork;
}

export interface PeerNetwork {
  /** @returns the address under which node `from` reaches node `to`, which listens at `address` */
  connect(from: number, to: number, address: string): Promise<string>;
}

/** @see ../../harness/power/powered-disk.ts */
export interface Machine {
  /** Where its disk is. */
  readonly path: string;
  readonly command: NonNullable<NodeProcessOptions['command']>;
}

export class BenchCluster {
  readonly brokers: readonly string[];
  readonly folder: string;
  readonly nodeIds: readonly number[];
  readonly #machines: readonly Machine[] | undefined;
  readonly #nodes: readonly NodeProcess[];
  readonly #admin: Admin;
  readonly #made = new Set<string>();
  /** A node has ended by itself. */
  readonly #failure = new Failure();

  /** @param peers of each node, as it is told of them */
  private constructor(
    options: ClusterOptions,
    ports: readonly number[],
    peers: readonly (readonly string[])[],
    cleanup: Cleanup,
  ) {
    const { folder, program = compiled('src/cli/main.js'), flags = [], machines } = options;
    this.folder = folder;
    this.#machines = machines;
    this.brokers = ports.map((port) => `127.0.0.1:${port}`);
    this.nodeIds = ports.map((_, i) => i + 1);
    const topics = FLUSH_MODES.flatMap((flush) => ['--topic', `${topicOf(flush)}:flush=${flush}`]);
    this.#nodes = this.nodeIds.map((id, i) => {
      const place = ['--data', this.dataFolder(id), '--id', `${id}`, '--cluster-id', CLUSTER_ID];
      const listen = ['--listen', this.brokers[i] as string, '--peers', (peers[i] as string[]).join(',')];
      return new NodeProcess(
        {
          id,
          program,
          // Who is measured leads as long as nothing happens to it.
          args: ['node', '--format-if-missing', '--balance-after-ms', '0', ...place, ...listen, ...topics, ...flags],
          folder,
          ...(machines !== undefined && { command: machines[i]!.command.bind(machines[i]) }),
        },
        cleanup,
      );
    });
    for (const node of this.#nodes) node.onUnexpectedEnd = (error) => this.#failure.fail(error);
    this.#admin = new Admin({ brokers: this.brokers, clusterId: CLUSTER_ID });
  }

  /** Starts the nodes and waits until every partition has a leader. */
  static async start(options: ClusterOptions, cleanup: Cleanup): Promise<BenchCluster> {
    const ports = await freePorts(options.nodes ?? NODES);
    const peers = await Promise.all(ports.map((_, i) => peersOf(i + 1, ports, options.network)));
    const cluster = new BenchCluster(options, ports, peers, cleanup);
    for (const node of cluster.#nodes) node.start();
    await cluster.settled();
    return cluster;
  }

  dataFolder(node: number): string {
    return join(this.#machines?.[node - 1]?.path ?? this.folder, `node-${node}`);
  }

  node(id: number): NodeProcess {
    const node = this.#nodes.find((candidate) => candidate.id === id);
    if (node === undefined) throw new RangeError(`no node ${id} in this cluster`);
    return node;
  }

  /** Resolves once all nodes are up and every partition has a leader that has committed in its term. */
  async settled(): Promise<void> {
    const deadline = performance.now() + START_MS;
    for (const flush of FLUSH_MODES) await this.#orFail(this.#admin.waitForLeader(topicOf(flush), 0));
    for (const id of this.nodeIds) await this.#until(deadline, `node ${id} to answer`, () => this.status(id));
  }

  async status(node: number): Promise<NodeStatus> {
    return (await this.#admin.status(node)) as NodeStatus;
  }

  /** Status of a partition on one node. */
  async partition(node: number, topic: string): Promise<PartitionStatus> {
    const { partitions } = await this.status(node);
    const found = partitions.find((partition) => partition.topic === topic && partition.partition === 0);
    if (found === undefined) throw new VarveError('UNKNOWN_TOPIC', `node ${node} does not know ${topic}`);
    return found;
  }

  /** What all nodes together know of the topic's partition. */
  describe(topic: string): Promise<PartitionDescription> {
    return this.#orFail(this.#admin.describePartition(topic, 0));
  }

  /**
   * What an operator does when a majority has forgotten what it acknowledged.
   * @throws VarveError CHANGE_FAILED when it is not needed, or not possible yet
   */
  async allowLongestLog(topic: string): Promise<void> {
    await this.#orFail(this.#admin.recoverUnclean(topic, 0, { allow: 'longest-log' }));
  }

  /** Nodes that ended though nobody asked them to. */
  get failed(): readonly NodeProcess[] {
    return this.#nodes.filter((node) => node.failure !== undefined);
  }

  /** One partition on all nodes is there from the start; others are made when they are first asked for. */
  async topicFor({ flush, partitions = 1, replicas = NODES }: TopicShape): Promise<string> {
    if (partitions === 1 && replicas === NODES) return topicOf(flush);
    const topic = `${topicOf(flush)}-${partitions}x${replicas}`;
    if (!this.#made.has(topic)) {
      this.#made.add(topic);
      await this.#orFail(this.#admin.createTopic(topic, { partitions, replicas, flush }));
    }
    const numbers = Array.from({ length: partitions }, (_, partition) => partition);
    await this.#orFail(Promise.all(numbers.map((partition) => this.#admin.waitForLeader(topic, partition))));
    return topic;
  }

  /** The node that leads the topic's partition, once it answers as its leader. */
  async leader(topic: string): Promise<number> {
    return this.#orFail(this.#admin.waitForLeader(topic, 0));
  }

  async counters(topic: string): Promise<LeaderCounters> {
    const node = await this.leader(topic);
    const nodes = await this.#orFail(Promise.all(this.nodeIds.map((id) => this.status(id))));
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
      // Of one of them: each syncs for all of its partitions.
      syncs: leaders.reduce((sum, { syncs }) => sum + syncs, 0) / Math.max(1, leaders.length),
      logEnd: led.reduce((sum, { logEnd }) => sum + logEnd, 0),
      nodes,
    };
  }

  /** End of the committed records. */
  async endOffset(topic: string, partition = 0): Promise<number> {
    return (await this.#orFail(this.#admin.listOffsets(topic, partition, 'latest'))).offset;
  }

  async deleteRecords(topic: string, before: number, partition = 0): Promise<void> {
    await this.#orFail(this.#admin.deleteRecords(topic, partition, before));
  }

  /** Gives whole batches of [start, end), in order, as the leader serves them; the last may go beyond `end`. */
  async readBatches(
    topic: string,
    start: number,
    end: number,
    take: (batches: readonly Buffer[]) => Promise<void>,
    partition = 0,
  ): Promise<void> {
    if (start >= end) return;
    const consumer = new Consumer({ brokers: this.brokers, topic, partition, from: start, maxBytes: FETCH_BYTES });
    try {
      for (let next = start; next < end; ) {
        const { batches, nextOffset } = await this.#orFail(consumer.fetchBatches());
        await take(batches);
        next = nextOffset;
      }
    } finally {
      await consumer.close();
    }
  }

  /** Resolves when `node` holds, and knows to be committed, what the topic's leader has committed now. */
  async caughtUp(node: number, topic: string): Promise<void> {
    const end = await this.endOffset(topic);
    await this.#until(
      performance.now() + START_MS,
      `node ${node} to catch up to offset ${end} of ${topic}`,
      async () => {
        const { written, highWatermark } = await this.partition(node, topic);
        return Math.min(written, highWatermark) >= end ? true : undefined;
      },
    );
  }

  /** Resolves when so many nodes hold each partition up to its end: nobody is busy catching up any more. */
  async replicated(topic: string, ends: readonly number[], replicas = this.nodeIds.length): Promise<void> {
    const what = `${replicas} nodes to hold ${topic} up to its end`;
    await this.#until(performance.now() + START_MS, what, async () => {
      const nodes = await Promise.all(this.nodeIds.map((id) => this.status(id)));
      const held = nodes.flatMap(({ partitions }) => partitions.filter((one) => one.topic === topic));
      const isHeld = (end: number, partition: number): boolean =>
        held.filter((one) => one.partition === partition && one.logEnd >= end).length >= replicas;
      return ends.every(isHeld) ? true : undefined;
    });
  }

  /** Shuts the nodes down cleanly. Returns those that had to be killed. */
  async stop(): Promise<number[]> {
    await this.#admin.close();
    const clean = await Promise.all(this.#nodes.map((node) => node.stop(STOP_MS)));
    return this.#nodes.filter((_, i) => !clean[i]).map((node) => node.id);
  }

  #orFail<T>(promise: Promise<T>): Promise<T> {
    return this.#failure.or(promise);
  }

  /**
   * Asks until there is an answer. Errors are answers that may still change, unless a node has ended.
   * @throws VarveError TIMEOUT, CLOSED when a node ended by itself
   */
  until<T>(what: string, ask: () => Promise<T | undefined>): Promise<T> {
    return this.#until(performance.now() + RECOVERY_MS, what, ask);
  }

  async #until<T>(deadline: number, what: string, ask: () => Promise<T | undefined>): Promise<T> {
    let cause: unknown;
    while (performance.now() < deadline) {
      try {
        const answer = await this.#orFail(ask());
        if (answer !== undefined) return answer;
      } catch (error) {
        if (this.#nodes.some((node) => !node.isRunning)) throw error;
        cause = error;
        // Nodes are starting, and need the CPU more than this loop does.
        await delay(RETRY_MS);
      }
      await delay(POLL_MS);
    }
    throw new VarveError('TIMEOUT', `timed out waiting for ${what}`, { cause });
  }
}

/** Of two nodes the one with the higher id connects: only that way has to lead over the network. */
function peersOf(from: number, ports: readonly number[], network: PeerNetwork | undefined): Promise<string[]> {
  return Promise.all(
    ports.map(async (port, i) => {
      const to = i + 1;
      const address = `127.0.0.1:${port}`;
      return `${to}@${to < from && network !== undefined ? await network.connect(from, to, address) : address}`;
    }),
  );
}
