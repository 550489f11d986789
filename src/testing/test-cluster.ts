/** Starts, stops and injects faults into the nodes of a test broker, in this thread. */
import { setMaxListeners } from 'node:events';
import { applyDeclarations } from '../declarations/apply.js';
import { sleep } from '../system/environment.js';
import { FEATURE_LEVEL } from '../conventions/features.js';
import { type Node, VarveError } from '../main.js';
import { LISTENERS, type ListenerName, type LoadedListener } from './listeners.js';
import { ManualClock } from './manual-clock.js';
import { NodeHost } from './node-host.js';
import { invalid } from '../errors/arguments.js';
import { LOOPBACK, type ResolvedOptions } from './options.js';
import { realTime } from './real-time.js';
import { type ClusterPlan, TestNode } from './test-node.js';
import { CLUSTER_WAIT_MS, waitFor } from './waiting.js';

/** After this long, the messages that a lost node's consumers held are delivered again. */
const SESSION_TIMEOUT_MS = 1000;
/** The longest wait for the cluster to become idle, which under steady traffic it never does. */
const IDLE_WAIT_MS = 250;

export class TestCluster {
  readonly options: ResolvedOptions;
  readonly clock = new ManualClock();
  readonly nodes: readonly TestNode[];
  readonly #closing = new AbortController();
  #plan!: ClusterPlan;
  #lastChange: Promise<unknown> = Promise.resolve();
  #closed: Promise<void> | undefined;

  private constructor(options: ResolvedOptions) {
    this.options = options;
    const hosts: NodeHost[] = [];
    while (hosts.length < options.nodes) hosts.push(new NodeHost(this.clock, hosts));
    this.nodes = hosts.map((host, i) => new TestNode(i + 1, host));
    setMaxListeners(0, this.closing);
  }

  static async start(options: ResolvedOptions): Promise<TestCluster> {
    const cluster = new TestCluster(options);
    try {
      cluster.#plan = await cluster.#prepare();
      await cluster.#startNodes(cluster.nodes);
      await cluster.declare();
    } catch (error) {
      await cluster.close().catch(() => {});
      throw error;
    }
    return cluster;
  }

  get closing(): AbortSignal {
    return this.#closing.signal;
  }

  /** The nodes without a fault. @throws VarveError NOT_ENOUGH_NODES unless they are a majority, CLOSED */
  get healthy(): readonly TestNode[] {
    this.closing.throwIfAborted();
    if (this.#hasMajority) return this.nodes.filter(({ host }) => host.isHealthy);
    const faulty = this.nodes.filter(({ host }) => !host.isHealthy).map(({ id }) => id);
    const message = `the broker is unavailable while node ${faulty.join(' and node ')} is killed, frozen or isolated: call heal() first`;
    throw new VarveError('NOT_ENOUGH_NODES', message);
  }

  /** A healthy node to send requests to. @throws in the same cases as `healthy` */
  get node(): Node {
    const { healthy } = this;
    return (healthy.find(({ isReady }) => isReady) ?? healthy[0]!).node;
  }

  get hasQueues(): boolean {
    return [...this.options.listeners.keys()].some((name) => name !== 'kafka');
  }

  /** @throws VarveError INVALID_ARGUMENT */
  nodeOf(id: number): TestNode {
    const node = this.nodes.find((each) => each.id === id);
    if (node === undefined) throw invalid('node', id, this.nodes.length === 1 ? '1, the only node' : '1, 2 or 3');
    return node;
  }

  /** Runs changes one at a time, in call order, so that a test need not await one before the next or before `close`. */
  change<T>(run: () => T | Promise<T>): Promise<T> {
    const result = this.#lastChange.then(() => {
      this.closing.throwIfAborted();
      return run();
    });
    this.#lastChange = result.catch(() => {});
    return result;
  }

  async declare(): Promise<void> {
    await applyDeclarations(this.node, this.options.plan, [...this.options.listeners.keys()]);
    await Promise.all(this.healthy.map(({ node }) => node.cluster.sync()));
  }

  async restart(node: TestNode): Promise<void> {
    await node.kill();
    await this.#startNodes([node]);
  }

  async heal(): Promise<void> {
    for (const { host } of this.nodes) host.heal();
    await this.#startNodes(this.nodes.filter(({ host }) => host.isDown));
  }

  /** Waits until received requests have taken effect. Clients that publish without confirms cannot wait for that. */
  async whenIdle(): Promise<void> {
    // A topic's followers may learn of a commit seconds later, and nothing waits for them.
    const isBusy = ({ node }: TestNode): boolean =>
      node.replicas.some(({ log, isLeader, isMachine }) => (isLeader || isMachine) && log.highWatermark < log.end);
    const deadline = realTime.monotonic() + IDLE_WAIT_MS;
    for (let idleLooks = 0, looks = 0; idleLooks < 2 && (looks < 50 || realTime.monotonic() < deadline); looks++) {
      await sleep(realTime, 1, this.closing);
      idleLooks = this.healthy.some(isBusy) ? 0 : idleLooks + 1;
    }
  }

  close(): Promise<void> {
    this.#closed ??= this.#close();
    return this.#closed;
  }

  get #hasMajority(): boolean {
    return this.nodes.filter(({ host }) => host.isHealthy).length > this.nodes.length / 2;
  }

  async #prepare(): Promise<ClusterPlan> {
    const loaded = new Map<ListenerName, LoadedListener>();
    for (const name of this.options.listeners.keys()) loaded.set(name, await LISTENERS[name]());
    const machines = Object.assign({}, ...Array.from(loaded.values(), (listener) => listener.machines));
    if (this.hasQueues) {
      const { queueMachines } = await import('../queue/main.js');
      Object.assign(machines, queueMachines({ sessionTimeoutMs: SESSION_TIMEOUT_MS }));
    }
    for (const { host } of this.nodes) host.nodePort = await host.bind({ host: LOOPBACK, port: 0 });
    const peers = this.nodes.map(({ id, host }) => ({ id, host: LOOPBACK, port: host.nodePort }));
    return { options: this.options, loaded, machines, peers };
  }

  /** Starts nodes. Resolves when all healthy nodes serve clients, or at once if they are not a majority. */
  async #startNodes(nodes: readonly TestNode[]): Promise<void> {
    // Start in id order: nodes connect to those with lower ids, so no connection attempt has to be retried.
    for (const node of nodes) {
      await node.start(this.#plan).catch(async (error: unknown) => {
        await node.kill().catch(() => {});
        throw error;
      });
    }
    if (this.#hasMajority) await waitFor(this.closing, CLUSTER_WAIT_MS, () => this.#whyNotReady());
  }

  #whyNotReady(): string | undefined {
    const { healthy } = this;
    for (const { id, node, isReady, failure } of healthy) {
      if (failure !== undefined) throw failure;
      if (!isReady) return `node ${id} has not started its listeners`;
      if (node.cluster.view.featureLevel < FEATURE_LEVEL) return `node ${id} has not enabled all features`;
      for (const peer of healthy) {
        const seen = node.cluster.view.nodes.find((each) => each.id === peer.id);
        const isKnown = [...peer.listeners].every(
          ([name, { address }]) => seen?.advertised[name]?.port === address.port,
        );
        if (!seen?.isUp || !isKnown) return `node ${id} has not heard from node ${peer.id}`;
      }
    }
    return undefined;
  }

  async #close(): Promise<void> {
    this.#closing.abort(new VarveError('CLOSED', 'the test broker is closed'));
    await this.#lastChange;
    const serving = this.#hasMajority ? this.nodes.filter(({ host }) => host.isHealthy) : [];
    await Promise.allSettled(serving.map((node) => node.closeListeners()));
    const stops = await Promise.allSettled(this.nodes.map((node) => node.kill()));
    await Promise.allSettled(this.nodes.flatMap((node) => [node.closeListeners(), node.host.close()]));
    for (const stop of stops) if (stop.status === 'rejected') throw stop.reason;
  }
}
