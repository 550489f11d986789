/**
 * An in-process test cluster, on the real host or a simulated one, and a client that sends raw protocol frames.
 * Tests wait for events; the deadlines only keep a broken build from hanging.
 */
import { join } from 'node:path';
import { onTestFinished } from 'vitest';
import { freePorts as freeSystemPorts } from '../../harness/free-ports.js';
import { Admin } from '../../src/client/admin/admin.js';
import { Node } from '../../src/cluster/node/node.js';
import { type NodeRuntime, systemRuntime } from '../../src/cluster/node/node-runtime.js';
import type { NodeOptions, PeerOptions } from '../../src/cluster/node-options.js';
import type { Replica } from '../../src/cluster/replica/replica.js';
import { MINIMUM_LEVEL } from '../../src/conventions/features.js';
import { CONTROLLER_TOPIC } from '../../src/conventions/topic-name.js';
import { VarveError } from '../../src/errors/errors.js';
import type { NodeEvent } from '../../src/diagnostics/node-event.js';
import { BatchBuilder } from '../../src/record/batch-builder.js';
import { decodeBatch } from '../../src/record/decode.js';
import { batchSizeAt, isControlAt } from '../../src/record/record-batch.js';
import type { Connection } from '../../src/rpc/connection.js';
import { dial } from '../../src/rpc/dial.js';
import { FrameType, type ProduceReplyHeader } from '../../src/rpc/protocol.js';
import type { TlsOptions } from '../../src/rpc/tls-credentials.js';
import { clientTransport } from '../../src/rpc/tls-transport.js';
import { fastDirectory, removeDirectory } from '../temporary-directory.js';
import { electEarly, unformed } from './formation.js';
import { SimulatedHost } from './simulated-host.js';

const DEADLINE_MS = 60_000;
/** Temporary errors: there is no leader, or not all nodes have registered. */
const NOT_YET: ReadonlySet<string> = new Set([
  'NOT_LEADER',
  'CONNECTION_LOST',
  'OUTCOME_UNKNOWN',
  'TIMEOUT',
  'NOT_ENOUGH_NODES',
]);

/** The handshake of a client that accepts any cluster. */
export const CLIENT = {
  kind: 'client',
  channel: 'client',
  clusterId: '',
  nodeId: 0,
  directoryId: '',
  incarnation: '',
} as const;

/** Whether a client would retry after this error. */
export function isNotYet(error: unknown): boolean {
  return error instanceof VarveError && NOT_YET.has(error.code);
}

const clock = () => (SimulatedHost.current?.runtime ?? systemRuntime).environment;

export function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => clock().after(ms, resolve));
}

export async function freePorts(...args: Parameters<typeof freeSystemPorts>): Promise<number[]> {
  return SimulatedHost.current?.freePorts(args[0]) ?? freeSystemPorts(...args);
}

/** Polls until the condition holds: every 2 ms on simulated time, and less often as the wait goes on with the real clock. */
export async function until(
  what: string,
  condition: () => boolean | Promise<boolean>,
  state: () => unknown = () => '',
): Promise<void> {
  const beganAt = clock().monotonic();
  while (!(await condition())) {
    const waitedMs = clock().monotonic() - beganAt;
    if (waitedMs > DEADLINE_MS) {
      throw new Error(`gave up waiting until ${what}\n${JSON.stringify(state(), undefined, 1)}`);
    }
    await sleep(SimulatedHost.current ? 2 : Math.min(2 + Math.floor(waitedMs / 10), 20));
  }
}

/** Polls until the assertions pass. Unlike `expect.poll`, it follows simulated time. */
export async function eventually(assertions: () => unknown): Promise<void> {
  for (const deadline = clock().monotonic() + DEADLINE_MS; ; await sleep(20)) {
    try {
      return void (await assertions());
    } catch (error) {
      if (clock().monotonic() > deadline) throw error;
    }
  }
}

/** Waits until new nodes are connected and registered, have reached their feature level, and agree on the leader of every group. */
export async function untilFormed(nodes: readonly Node[], supportedLevel = systemRuntime.featureLevel): Promise<void> {
  const level = Math.min(supportedLevel, ...nodes.map(({ options }) => options.featureLevel ?? supportedLevel));
  let isElecting = SimulatedHost.current !== undefined;
  const isFormed = (): boolean => {
    if (!isElecting) isElecting = electEarly(nodes);
    return unformed(nodes, level) === undefined;
  };
  await until('the cluster has formed', isFormed, () => unformed(nodes, level));
}

/** Starts another node and adds it to the cluster. @returns an admin client, which is closed when the test ends */
export async function withNewNode(cluster: TestCluster, id: number): Promise<Admin> {
  const [port] = await freePorts(1);
  const address = { host: '127.0.0.1', port: port! };
  cluster.peers.push({ id, ...address });
  const admin = cluster.admin();
  await cluster.startNode(id);
  await admin.addNode(id, address);
  return admin;
}

/** Returns the leader's committed voters, sorted. Empty if there is no leader or a change is in progress. */
export function votersOf(cluster: TestCluster, topic: string, partition = 0): number[] {
  const replicas = cluster.nodes.flatMap((node) => node.replicas);
  const leader = replicas.find(({ log, mayRead }) => log.topic === topic && log.partition === partition && mayRead);
  if (!leader?.membership.committed || leader.membership.configuration.outgoing.length > 0) return [];
  return leader.membership.configuration.voters.map(({ id }) => id).sort();
}

export function untilVoters(cluster: TestCluster, ids: number[], topic: string, partition = 0): Promise<void> {
  const voters = () => votersOf(cluster, topic, partition);
  return until(`${topic}-${partition} has voters ${ids}`, () => `${voters()}` === `${ids}`, voters);
}

/** Starts a cluster that is closed when the test ends. */
export async function startCluster(...args: Parameters<typeof TestCluster.start>): Promise<TestCluster> {
  const cluster = await TestCluster.start(...args);
  onTestFinished(() => cluster.close());
  return cluster;
}

/** Like `startCluster`, but on simulated time. For tests that need no real sockets and no files of a running node. */
export function simulateCluster(...args: Parameters<typeof TestCluster.start>): Promise<TestCluster> {
  SimulatedHost.start();
  return startCluster(...args);
}

/** Node options, either the same for all nodes or by node id. */
export type Overrides = Partial<NodeOptions> | ((id: number) => Partial<NodeOptions>);

export class TestCluster {
  readonly peers: PeerOptions[];
  readonly events: (NodeEvent & { readonly node: number })[] = [];
  readonly #host = SimulatedHost.current;
  /** The runtime to pass as the second argument of a client's constructor. */
  readonly runtime = this.#host?.runtime;
  readonly #directory: string;
  readonly #overrides: (id: number) => Partial<NodeOptions>;
  readonly #nodes = new Map<number, Node>();
  readonly #supportedLevels = new Map<number, number>();
  readonly #connections: Connection[] = [];
  /** Node shutdowns in progress. A test need not await them, but the directories must stay until they finish. */
  readonly #closing: unknown[] = [];

  private constructor(directory: string, peers: PeerOptions[], overrides: Overrides) {
    this.#directory = directory;
    this.peers = peers;
    this.#overrides = typeof overrides === 'function' ? overrides : () => overrides;
  }

  /** On real time this waits until the cluster has formed, so that no test races with that. Simulated time has no races. */
  static async start(...args: Parameters<typeof TestCluster.launch>): Promise<TestCluster> {
    const cluster = await TestCluster.launch(...args);
    if (cluster.#host === undefined) await cluster.formed();
    else if (cluster.peers.length === 1) await cluster.#knowsAcls();
    return cluster;
  }

  /**
   * Starts the nodes without waiting, for a cluster that cannot form.
   * @param runtimeOf replaces parts of each node's runtime
   */
  static async launch(
    size: number,
    overrides: Overrides = {},
    runtimeOf: (id: number) => Partial<NodeRuntime> | undefined = () => undefined,
  ): Promise<TestCluster> {
    // On a disk that other tests keep busy, the sync of a vote can take longer than an election timeout.
    const directory = fastDirectory();
    const ports = await freePorts(size);
    const peers = ports.map((port, i) => ({ id: i + 1, host: '127.0.0.1', port }));
    const cluster = new TestCluster(directory, peers, overrides);
    for (const { id } of peers) await cluster.startNode(id, {}, runtimeOf(id));
    return cluster;
  }

  /** As `untilFormed`, for the running nodes. */
  formed(): Promise<void> {
    return untilFormed(this.nodes, Math.min(...this.#supportedLevels.values()));
  }

  directoryOf(id: number): string {
    this.#host?.unmount(this.#pathOf(id));
    return this.#pathOf(id);
  }

  #pathOf(id: number): string {
    return join(this.#directory, `node-${id}`);
  }

  optionsOf(id: number): NodeOptions {
    const { host, port } = this.peers.find((peer) => peer.id === id)!;
    const overrides = this.#overrides(id);
    return {
      nodeId: id,
      clusterId: 'test',
      dataDirectory: this.#pathOf(id),
      listen: { host, port },
      peers: this.peers,
      topics: [{ name: 'events', partitions: 1 }],
      formatIfMissing: true,
      heartbeatMs: 40,
      electionMs: 400,
      // Turn off leader balancing, which would move leaders once a test has run for half a minute.
      balanceAfterMs: 0,
      onEvent: (event) => this.events.push({ ...event, node: id }),
      ...overrides,
      store: { journalFileBytes: 256 * 1024, ...overrides.store },
    };
  }

  async startNode(id: number, overrides: Partial<NodeOptions> = {}, parts?: Partial<NodeRuntime>): Promise<Node> {
    const runtime = { ...(this.#host?.startProcess() ?? systemRuntime), ...parts };
    const node = await Node.start({ ...this.optionsOf(id), ...overrides }, runtime);
    this.#nodes.set(id, node);
    this.#supportedLevels.set(id, runtime.featureLevel);
    return node;
  }

  async stopNode(id: number): Promise<void> {
    const node = this.#nodes.get(id);
    this.#nodes.delete(id);
    const closing = node?.close();
    this.#closing.push(closing);
    await closing;
  }

  /** Stops all nodes at once, so that the last ones hold no election. */
  async stopAll(): Promise<void> {
    await Promise.all([...this.#nodes.keys()].map((id) => this.stopNode(id)));
  }

  /**
   * Runs `action` while all other nodes stop. If it waited for their stores to close, the leader might step down first.
   */
  async leaveAlone<T>(leader: number, action: () => Promise<T>): Promise<T> {
    const stopping = [...this.#nodes.keys()].filter((id) => id !== leader).map((id) => this.stopNode(id));
    const [result] = await Promise.all([action(), ...stopping]);
    return result;
  }

  get brokers(): string[] {
    return this.peers.map(({ host, port }) => `${host}:${port}`);
  }

  /** Returns an admin client, which is closed when the test ends. */
  admin(): Admin {
    const admin = new Admin({ brokers: this.brokers }, this.runtime);
    onTestFinished(() => admin.close());
    return admin;
  }

  newTopicId(): string {
    return clock().randomBytes(16).toString('hex');
  }

  get nodes(): Node[] {
    return [...this.#nodes.values()];
  }

  node(id: number): Node {
    return this.#nodes.get(id)!;
  }

  replicas(topic = 'events', partition = 0): Replica[] {
    return this.nodes.map((node) => node.replica(topic, partition));
  }

  /** Waits for a leader that answers reads, and returns its node id. */
  async leader(topic = 'events', partition = 0): Promise<number> {
    let leader = 0;
    await until(`${topic}-${partition} has a leader`, () => {
      // A node may not have heard of a new topic yet.
      const leads = (node: Node): boolean => {
        try {
          return node.replica(topic, partition).mayRead;
        } catch (error) {
          if (['NOT_LEADER', 'UNKNOWN_TOPIC'].includes(error.code)) return false;
          throw error;
        }
      };
      leader = this.nodes.find(leads)?.options.nodeId ?? 0;
      return leader !== 0;
    });
    if (topic === CONTROLLER_TOPIC)
      await until('it takes commands', () => this.nodes.some(({ cluster }) => cluster.begunLevel >= MINIMUM_LEVEL));
    await this.#knowsAcls();
    return leader;
  }

  /**
   * Waits until nodes with TLS or ACLs have loaded the stored ACLs. Until then they answer NOT_LEADER, which a test client does
   * not retry.
   */
  #knowsAcls(): Promise<void> {
    const guarded = this.nodes.filter(({ options }) => options.tls ?? options.accessFile ?? options.authorize);
    return until('the nodes know the ACLs', () => guarded.every(({ access }) => access.isCurrent));
  }

  async client(id: number, tls?: TlsOptions): Promise<TestClient> {
    const { host, port } = this.peers.find((peer) => peer.id === id)!;
    const handshake = { ...CLIENT, clusterId: 'test' };
    const { environment, transport = clientTransport(tls) } = this.runtime ?? {};
    const { connection } = await dial({ host, port, handshake, transport, connection: { environment } });
    this.#connections.push(connection);
    return new TestClient(connection);
  }

  /** Waits until a node that was just started has caught up enough to report unknown topics. */
  async knowsTopics({ connection }: TestClient): Promise<void> {
    await until('the node knows which topics there are', async () => {
      try {
        await connection.request(FrameType.DescribeTopics, [[]]);
        return true;
      } catch (error) {
        if (isNotYet(error)) return false;
        throw error;
      }
    });
  }

  /** Sends a command to the controller through a node, with retries. @throws VarveError if it is permanently refused */
  async command(what: object): Promise<void> {
    const { connection } = await this.client(this.nodes[0]!.options.nodeId);
    await until('the controller has done it', async () => {
      try {
        await connection.request(FrameType.Command, [what]);
        return true;
      } catch (error) {
        if (isNotYet(error)) return false;
        throw error;
      }
    });
  }

  /** Waits until all running replicas have the same log end, fully committed, and durable if the flush mode requires it. */
  async settled(topic = 'events', partition = 0): Promise<void> {
    await until(
      'all replicas are equal',
      () => {
        const replicas = this.replicas(topic, partition);
        const { end } = replicas[0]!.log;
        return replicas.every(
          ({ log, highWatermark }) =>
            log.end === end && highWatermark === end && (log.options.flush !== 'sync' || log.durable === end),
        );
      },
      () => ({ status: this.nodes.map((node) => node.status()), events: this.events.slice(-100) }),
    );
  }

  async close(): Promise<void> {
    for (const connection of this.#connections) connection.destroy();
    await this.stopAll();
    await Promise.allSettled(this.#closing);
    removeDirectory(this.#directory);
  }
}

export class TestClient {
  readonly connection: Connection;

  constructor(connection: Connection) {
    this.connection = connection;
  }

  /** Returns the base offset of the batch. @throws VarveError if the partition's response is an error */
  async produce(
    bytes: Buffer,
    options: { acks?: 1 | -1; topic?: string; partition?: number; timeoutMs?: number } = {},
  ): Promise<number> {
    const { acks = -1, topic = 'events', partition = 0, timeoutMs = 30_000 } = options;
    const header = [acks, timeoutMs, [[topic, partition, bytes.length]]];
    const reply = await this.connection.request(FrameType.Produce, header, [bytes]);
    const [code, message, baseOffset] = (reply.header as ProduceReplyHeader)[0][0]!;
    if (code !== '') throw new VarveError(code as VarveError['code'], message);
    return baseOffset;
  }

  /** Sends a produce request with acks 0, which gets no response. */
  send(bytes: Buffer, topic = 'events', partition = 0): void {
    this.connection.send(FrameType.Produce, [0, 0, [[topic, partition, bytes.length]]], [bytes]);
  }

  async fetch(
    offset: number,
    options: { topic?: string; partition?: number; maxBytes?: number; minBytes?: number; maxWaitMs?: number } = {},
  ): Promise<{ values: string[]; offsets: number[]; nextOffset: number; highWatermark: number; logStart: number }> {
    const { topic = 'events', partition = 0, maxBytes = 2 ** 20, minBytes = 0, maxWaitMs = 0 } = options;
    const header = [topic, partition, offset, maxBytes, minBytes, maxWaitMs];
    const reply = await this.connection.request(FrameType.Fetch, header);
    const [highWatermark, logStart, nextOffset] = reply.header as number[];
    const values: string[] = [];
    const offsets: number[] = [];
    const { body } = reply;
    for (let position = 0; position < body.length; position += batchSizeAt(body, position)) {
      if (isControlAt(body, position)) continue;
      for (const record of decodeBatch(body, position, body.length)) {
        values.push(record.value?.toString() ?? '');
        offsets.push(record.offset);
      }
    }
    return { values, offsets, nextOffset: nextOffset!, highWatermark: highWatermark!, logStart: logStart! };
  }

  /** Reads all committed records from the log start. */
  async readAll(topic = 'events', partition = 0): Promise<string[]> {
    const values: string[] = [];
    const [start] = (await this.connection.request(FrameType.ListOffsets, [topic, partition, -2])).header as number[];
    const [end] = (await this.connection.request(FrameType.ListOffsets, [topic, partition, -1])).header as number[];
    for (let offset = start!; offset < end!; ) {
      const read = await this.fetch(offset, { topic, partition });
      values.push(...read.values);
      offset = read.nextOffset;
    }
    return values;
  }
}

/** One batch with these values, as a producer sends it. */
export function batchOf(...values: string[]): Buffer {
  const builder = new BatchBuilder();
  for (const value of values) builder.append(Date.now(), null, Buffer.from(value));
  return Buffer.from(builder.finish());
}
