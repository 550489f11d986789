/** Real nodes with the queue engine and default timeouts on simulated time, where a test can freeze them and measure exactly. */
import { Prng } from '../../harness/prng.js';
import { Admin, type Node, type NodeEvent, type NodeOptions } from '../../src/main.js';
import { openQueues, type QueueEngine, queueMachines } from '../../src/queue/main.js';
import { EventKind, EventLoop } from '../../torture/sim/event-loop.js';
import { runToEnd } from '../../torture/sim/microtasks.js';
import { SimMachine } from '../../torture/sim/sim-machine.js';
import { SimNetwork } from '../../torture/sim/sim-network.js';
import { SimNode } from '../../torture/sim/sim-node.js';

const LIMIT_MS = 300_000;

export class SimulatedCluster {
  readonly events: (NodeEvent & { node: number })[] = [];
  readonly nodes: SimNode[];
  readonly #loop = new EventLoop();
  readonly #network: SimNetwork;
  readonly #client: SimMachine;
  readonly #engines = new Map<Node, QueueEngine>();

  constructor(seed: number, overrides: Partial<NodeOptions>) {
    const random = new Prng(seed);
    const fork = () => new Prng(random.below(2 ** 32));
    this.#network = new SimNetwork(this.#loop, fork());
    const peers = [1, 2, 3].map((id) => ({ id, host: `n${id}`, port: 1000 }));
    this.nodes = peers.map(({ id, host, port }) => {
      const machine = new SimMachine(this.#loop, host, id, fork());
      this.#network.add(machine);
      const options = {
        ...{ nodeId: id, clusterId: 'sim', dataDirectory: `/${host}`, listen: { host, port }, peers },
        ...{
          machines: queueMachines(),
          formatIfMissing: true,
          allowPlaintext: true,
          balanceAfterMs: 0,
          topics: [{ name: 'events' }],
        },
        store: { journalFileBytes: 1 << 20, journalMaxBytes: 8 << 20, reserveBytes: 64 << 10 },
        ...overrides,
      };
      return new SimNode(machine, this.#network, options, {
        onStart: (_, node) => void openQueues(node).then((engine) => this.#engines.set(node, engine)),
        onEvent: (_, event) => this.events.push({ ...event, node: id }),
        onEnd: () => {},
      });
    });
    this.#client = new SimMachine(this.#loop, 'client', 0, fork());
    this.#network.add(this.#client);
  }

  /** Starts three nodes, and runs the simulation until the scenario has ended. */
  static async run<T>(
    seed: number,
    scenario: (cluster: SimulatedCluster) => Promise<T>,
    overrides: Partial<NodeOptions> = {},
  ): Promise<T> {
    const cluster = new SimulatedCluster(seed, overrides);
    let isOver = false;
    for (const node of cluster.nodes) node.start();
    const result = cluster.until(() => cluster.#engines.size === 3).then(() => scenario(cluster));
    void Promise.allSettled([result]).then(() => (isOver = true));
    await runToEnd(() => {
      if (cluster.now > LIMIT_MS) throw new Error(`stuck: ${JSON.stringify(cluster.events.slice(-20), undefined, 1)}`);
      return !isOver && cluster.#loop.step();
    });
    return result;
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

  admin(): Admin {
    const process = this.#client.startProcess();
    const runtime = { environment: process.environment, transport: this.#network.transportOf(process) };
    return new Admin({ brokers: this.nodes.map(({ machine }) => `${machine.host}:1000`) }, runtime);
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

  isolate(id: number): void {
    const { machine } = this.sim(id);
    for (const { machine: other } of this.nodes.filter((node) => node.id !== id)) {
      this.#network.link(machine, other).isCut = true;
      this.#network.link(other, machine).isCut = true;
    }
  }
}
