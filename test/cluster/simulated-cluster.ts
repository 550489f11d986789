/** Real nodes with the queue engine and default timeouts on simulated time, where a test can freeze them and measure exactly. */
import { Prng } from '../../harness/prng.js';
import { ClusterClient } from '../../src/client/cluster-client.js';
import { resolveClientOptions } from '../../src/client/resolved-options.js';
import { FEATURE_LEVEL } from '../../src/conventions/features.js';
import { Admin, type Node, type NodeEvent, type NodeOptions } from '../../src/main.js';
import { openClient } from '../../src/queue/client/queue-client.js';
import { openQueues, type QueueEngine, queueMachines } from '../../src/queue/main.js';
import { CopyReferee } from '../../torture/sim/copy-referee.js';
import { EventKind, EventLoop } from '../../torture/sim/event-loop.js';
import { runToEnd } from '../../torture/sim/microtasks.js';
import { SimMachine } from '../../torture/sim/sim-machine.js';
import { SimNetwork } from '../../torture/sim/sim-network.js';
import { SimNode } from '../../torture/sim/sim-node.js';

const LIMIT_MS = 300_000;
const PORT = 1000;

/** Node options, either the same for all nodes or by node id. */
type Overrides = Partial<NodeOptions> | ((id: number) => Partial<NodeOptions>);

/** The host and the disk of a node, for clusters whose nodes share them. */
type SiteOf = (id: number) => SimMachine['site'];

/** Overrides for a cluster that does not open the queue engine, whose Raft groups are most of an idle cluster's work. */
export const NO_QUEUES = { machines: {} };

const hasQueues = ({ options }: Node): boolean => 'queue-shard' in options.machines;

export class SimulatedCluster {
  readonly events: (NodeEvent & { node: number })[] = [];
  readonly nodes: SimNode[] = [];
  readonly #loop = new EventLoop();
  /** Fails the run if a node acknowledges or discards a record with too few copies. */
  readonly referee = new CopyReferee(this.#loop, (error) => this.fail(error));
  /** Called between any two events. */
  onStep: (() => void) | undefined;
  onEvent: ((event: NodeEvent & { node: number }) => void) | undefined;
  #failure: Error | undefined;
  #clientCount = 0;
  readonly #random: Prng;
  readonly #network: SimNetwork;
  readonly #overrides: Overrides;
  readonly #siteOf: SiteOf | undefined;
  readonly #client: SimMachine;
  readonly #engines = new Map<Node, QueueEngine>();

  constructor(seed: number, overrides: Overrides, size = 3, siteOf?: SiteOf) {
    this.#siteOf = siteOf;
    this.#random = new Prng(seed);
    this.#overrides = overrides;
    this.#network = new SimNetwork(this.#loop, this.#fork());
    while (this.nodes.length < size) this.#createNode(size);
    this.#client = new SimMachine(this.#loop, 'client', 0, this.#fork());
    this.#network.add(this.#client);
  }

  /** Starts the nodes, and runs the simulation until the scenario has ended. */
  static async run<T>(
    seed: number,
    scenario: (cluster: SimulatedCluster) => Promise<T>,
    overrides: Overrides = {},
    { size = 3, limitMs = LIMIT_MS, siteOf = undefined as SiteOf | undefined } = {},
  ): Promise<T> {
    const cluster = new SimulatedCluster(seed, overrides, size, siteOf);
    for (const node of cluster.nodes) node.start();
    const ready = cluster.until(() => cluster.nodes.every((node) => cluster.#isReady(node)));
    return cluster.play(
      ready.then(() => scenario(cluster)),
      limitMs,
    );
  }

  /** Runs the simulation until this work has ended. */
  async play<T>(result: Promise<T>, limitMs = LIMIT_MS): Promise<T> {
    let isOver = false;
    void Promise.allSettled([result]).then(() => (isOver = true));
    await runToEnd(() => {
      if (this.#failure !== undefined) throw this.#failure;
      this.onStep?.();
      if (this.now > limitMs) throw new Error(`stuck: ${JSON.stringify(this.events.slice(-20), undefined, 1)}`);
      return !isOver && this.#loop.step();
    });
    return result;
  }

  /** One more node, which knows the earlier ones. It is neither started nor added to the cluster. */
  addMachine(): SimNode {
    return this.#createNode(this.nodes.length + 1);
  }

  /** Starts one more node, and resolves when it has joined. */
  async grow(admin: Admin): Promise<void> {
    const node = this.addMachine();
    node.start();
    await this.until(() => node.node);
    await admin.addNode(node.id, { host: node.machine.host, port: PORT });
    await this.until(() => this.#isReady(node));
    await this.until(() => this.nodes.every((each) => each.node.cluster.view.nodes.every(({ isUp }) => isUp)));
    // Administrators see a node as up only with its data connection, which may come later.
    await this.until(() => this.nodes.every((each) => each.node.status().peers.every(({ data }) => data)));
  }

  #isReady({ node }: SimNode): boolean {
    if (node === undefined) return false;
    if (hasQueues(node)) return this.#engines.has(node);
    const { view } = node.cluster;
    return view.featureLevel === (node.options.featureLevel ?? FEATURE_LEVEL) && view.nodes.every(({ isUp }) => isUp);
  }

  #fork(): Prng {
    return new Prng(this.#random.below(2 ** 32));
  }

  /** A second machine with the id of a node, an address of its own and an empty disk. It is not started, and is not one of `nodes`. */
  twinOf(id: number): SimNode {
    this.#createNode(this.nodes.length, id, `twin${id}`);
    return this.nodes.pop();
  }

  #createNode(peerCount: number, id = this.nodes.length + 1, host = `n${id}`): SimNode {
    const hostOf = (peer: number) => (peer === id ? host : `n${peer}`);
    const peers = Array.from({ length: peerCount }, (_, i) => ({ id: i + 1, host: hostOf(i + 1), port: PORT }));
    const port = PORT;
    const machine = new SimMachine(this.#loop, host, this.nodes.length + 1, this.#fork());
    machine.site = this.#siteOf?.(id);
    machine.fileSystem.reservesAddresses = false;
    this.#network.add(machine);
    const options = {
      ...{ nodeId: id, clusterId: 'sim', dataDirectory: `/${host}`, listen: { host, port }, peers },
      ...{
        machines: queueMachines(),
        formatIfMissing: true,
        allowPlaintext: true,
        allowAnonymous: true,
        balanceAfterMs: 0,
        topics: [{ name: 'events' }],
      },
      store: { journalFileBytes: 1 << 20, journalMaxBytes: 8 << 20, reserveBytes: 64 << 10 },
      ...(typeof this.#overrides === 'function' ? this.#overrides(id) : this.#overrides),
    };
    const node = new SimNode(machine, this.#network, options, {
      referee: this.referee,
      onStart: (_, node) => {
        if (hasQueues(node)) void openQueues(node).then((engine) => this.#engines.set(node, engine));
      },
      onEvent: (_, event) => {
        this.events.push({ ...event, node: id });
        this.onEvent?.(this.events.at(-1));
      },
      onEnd: () => {},
    });
    this.nodes.push(node);
    return node;
  }

  /** Ends the run with this error after the present event. */
  fail(error: Error): void {
    this.#failure ??= error;
  }

  get now(): number {
    return this.#loop.now;
  }

  sim(id: number): SimNode {
    return this.nodes[id - 1];
  }

  engine(id: number): QueueEngine {
    return this.#engines.get(this.sim(id).node);
  }

  /** The arguments for a client's constructor. */
  client<Options>(options?: Options) {
    const process = this.#client.process ?? this.#client.startProcess();
    const brokers = this.nodes.map(({ machine }) => `${machine.host}:${PORT}`);
    const runtime = { environment: process.environment, transport: this.#network.transportOf(process) };
    return [{ brokers, ...options }, runtime] as const;
  }

  /** A queue client in a process of its own, which a test can pause or kill. */
  async queueClient(options: object = {}) {
    const machine = new SimMachine(this.#loop, `client${++this.#clientCount}`, 100 + this.#clientCount, this.#fork());
    this.#network.add(machine);
    const process = machine.startProcess();
    const runtime = { environment: process.environment, transport: this.#network.transportOf(process) };
    const events: NodeEvent[] = [];
    const queues = await openClient(
      { ...this.client()[0], onEvent: (event) => events.push(event), ...options },
      runtime,
    );
    const links = this.nodes.flatMap((node) => [
      this.#network.link(machine, node.machine),
      this.#network.link(node.machine, machine),
    ]);
    const cut = (isCut: boolean) => {
      for (const link of links) link.isCut = isCut;
    };
    const sleep = (ms: number) => new Promise<void>((resolve) => process.environment.after(ms, resolve));
    return { queues, events, process, sleep, links, cut, kill: () => machine.killProcess() };
  }

  admin(options?: object): Admin {
    return new Admin(...this.client(options));
  }

  /** What the commands use that `Admin` does not offer. */
  clusterClient(): ClusterClient {
    const [options, runtime] = this.client();
    return new ClusterClient(resolveClientOptions(options), runtime);
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.#loop.schedule(ms, EventKind.Timer, undefined, resolve));
  }

  async until(condition: () => unknown): Promise<void> {
    while (!condition()) await this.sleep(10);
  }

  /** @returns how long the work took */
  async time(work: () => Promise<unknown>): Promise<number> {
    const began = this.now;
    await work();
    return this.now - began;
  }

  heal(): void {
    this.#network.heal();
  }

  /** The direction of the network from one node to another. */
  link(from: number, to: number) {
    return this.#network.link(this.sim(from).machine, this.sim(to).machine);
  }

  /** Ends the connections between two nodes at both ends, as TCP's keepalive does some time after their link is cut. */
  disconnect(a: number, b: number): void {
    const hosts = [a, b].map((id) => this.sim(id).machine.host);
    for (const stream of [...this.#network.streams])
      if (hosts.includes(stream.process.machine.host) && hosts.includes(stream.remoteAddress)) stream.reset();
  }

  isolate(id: number): void {
    const { machine } = this.sim(id);
    for (const { machine: other } of this.nodes.filter((node) => node.id !== id)) {
      this.#network.link(machine, other).isCut = true;
      this.#network.link(other, machine).isCut = true;
    }
  }
}
