/**
 * A broker on simulated nodes, with model clients that speak its wire protocol over the simulated network.
 *
 *   1. Faults come and go while the workload runs.
 *   2. Everything is healed; the workload reads what is left and checks it.
 *   3. One host freezes, and a client of the others must get through within FROZEN_WAIT_MS.
 *
 * A host has one node, or `nodesPerHost`. Self-healing is then on, and no partition may be left depending on one host.
 */
import { HOSTS, hostOf, nodesBeside, rackOf } from '../../harness/cluster/hosts.js';
import { Prng } from '../../harness/prng.js';
import { decideFailpoints } from '../../src/diagnostics/buggify.js';
import type { Node, NodeEvent, NodeOptions } from '../../src/main.js';
import { RunError } from '../outcome/outcome.js';
import { ClusterFaults, type Fault } from '../sim/cluster-faults.js';
import type { SimulationOptions, SimulationReport } from '../sim/cluster-simulation.js';
import { CopyReferee } from '../sim/copy-referee.js';
import { DiskRot } from '../sim/disk-rot.js';
import { EventLoop } from '../sim/event-loop.js';
import { runToEnd } from '../sim/microtasks.js';
import { SimHistory } from '../sim/sim-history.js';
import { SimMachine } from '../sim/sim-machine.js';
import { SimNetwork } from '../sim/sim-network.js';
import { SimNode } from '../sim/sim-node.js';
import type { Witness } from '../sim/witness.js';
import { BROKER_PORT, ModelClient, NODE_PORT } from './model-client.js';
import type { Workload, WorkloadFactory, World } from './workloads.js';

const KIB = 1024;
const ELECTION_MS = 1000;
const LIVENESS_MS = 180_000;
const FROZEN_WAIT_MS = 5000;
/** Shorter than the longer faults, so that self-healing acts while a host is away. */
const HEAL_AFTER_MS = 5000;
const SKEW_MS = 500;
const LOG_LINES = 60;
const FIRST_COPY = 50;
const FIRST_CLIENT = 100;
/** The usual faults of broker simulations: only those that lose no flushed data. */
const FAULTS: readonly Fault[] = [
  ...(['kill', 'power-cut', 'power-cut-of-all', 'stop', 'pause', 'long-pause', 'long-pause'] as const),
  ...(['partition', 'partition', 'one-way-cut', 'slow-link', 'reset', 'client-cut'] as const),
  ...(['slow-disk', 'disk-error', 'disk-full', 'clock-jump'] as const),
];

export class BrokerSimulation implements World {
  readonly random: Prng;
  readonly nodeIds: readonly number[];
  readonly log: string[] = [];
  isStopped = false;
  readonly #seed: number;
  readonly #options: SimulationOptions;
  readonly #loop = new EventLoop();
  readonly referee = new CopyReferee(this.#loop, (error) => this.fail(error));
  readonly #network: SimNetwork;
  readonly #nodes: SimNode[];
  readonly #hosts: readonly (readonly SimNode[])[];
  readonly #clients: SimMachine[] = [];
  readonly #models: ModelClient[] = [];
  readonly #faults: ClusterFaults;
  readonly #workload: Workload;
  readonly #happened: Record<string, number> = { acknowledged: 0 };
  /** The current phase's deadline, and the message if it is missed. */
  #deadline = { at: Number.POSITIVE_INFINITY, why: (): string => '' };
  #isOver = false;
  #failure: { readonly error: unknown } | undefined;

  constructor(seed: number, options: SimulationOptions, create: WorkloadFactory, witness?: Witness) {
    this.#seed = seed;
    this.#options = options;
    this.random = new Prng(seed);
    const count = this.random.pick([3, 3, 4]);
    const { nodesPerHost } = options;
    const hostCount = nodesPerHost === undefined ? (options.nodes ?? count) : HOSTS;
    this.nodeIds = Array.from({ length: hostCount * (nodesPerHost ?? 1) }, (_, i) => i + 1);
    const [loop, network] = [this.#loop, new SimNetwork(this.#loop, this.#fork())];
    this.#network = network;
    const faultRandom = this.#fork();
    this.#workload = create(this);
    const nodes = this.nodeIds.map((id) => this.#createNode(id));
    this.#nodes = nodes;
    this.#hosts = this.nodeIds
      .slice(0, hostCount)
      .map((first) => nodesBeside(first, nodesPerHost).map((id) => this.simNode(id)));
    for (const host of this.#hosts) shareHardware(host.map(({ machine }) => machine));
    const history = new SimHistory(() => loop.now, [], { flush: 'sync', replicas: [] }, witness);
    this.#faults = new ClusterFaults({
      ...{ loop, network, nodes, history, random: faultRandom, clients: this.#clients, electionMs: ELECTION_MS },
      ...{
        hosts: this.#hosts,
        everyMs: options.faultEveryMs,
        kinds: options.faults ?? this.#workload.faults ?? FAULTS,
        only: options.onlyFaults,
      },
      ...{ simulatedMs: options.simulatedMs, note: (line) => this.note(line) },
      ...{ rot: new DiskRot(nodes, [], history, false), partitions: 0, leaderOf: () => undefined, rewind() {} },
      ...{ mayLoseDisk: () => false, onDiskLost() {}, leftBehind: undefined, knowsAlone: () => false },
      ...this.#workload.damaged?.faultParts(history),
    });
  }

  get network(): SimNetwork {
    return this.#network;
  }

  get now(): number {
    return this.#loop.now;
  }

  get haveClocksJumped(): boolean {
    const jumped = this.#nodes.filter(({ machine }) => machine.wallOffsetMs < 0 || machine.wallOffsetMs >= SKEW_MS);
    return jumped.length > this.#nodes.length / 2;
  }

  get outages(): string {
    return this.#models.map(({ name, lastOutage }) => `${name}: ${lastOutage}`).join('; ');
  }

  get position(): Pick<SimulationReport, 'simulatedMs' | 'struck' | 'acknowledged'> & { readonly step: number } {
    const acknowledged = this.#happened['acknowledged']!;
    return { step: this.#loop.count, simulatedMs: this.now, struck: this.#faults.struck, acknowledged };
  }

  async run(): Promise<SimulationReport> {
    for (const node of this.#nodes) node.start();
    this.#phases().then(
      () => (this.#isOver = true),
      (error: unknown) => this.fail(error),
    );
    this.#faults.begin();
    const { failpoints } = this.#workload;
    if (failpoints !== undefined) decideFailpoints((name) => this.random.chance(failpoints[name] ?? 0));
    await runToEnd(() => this.#step()).finally(() => decideFailpoints(undefined));
    const { step: events, ...position } = this.position;
    return {
      ...{ ...position, events, seed: this.#seed, trace: this.#loop.trace.toString(), nodes: this.#nodes.length },
      ...{ partitions: 0, fetches: 0, operations: 0, flush: 'sync' },
      ...{ happened: this.#happened, faults: this.#faults.counts },
    };
  }

  node(id: number): Node | undefined {
    return this.#nodes[id - 1]!.node;
  }

  simNode(id: number): SimNode {
    return this.#nodes[id - 1]!;
  }

  client(name: string): ModelClient {
    const number = FIRST_CLIENT + this.#clients.length;
    const machine = new SimMachine(this.#loop, `c${number}`, number, this.#fork());
    this.#network.add(machine);
    this.#clients.push(machine);
    const process = machine.startProcess();
    this.#models.push(new ModelClient(name, process.environment, this.#network.transportOf(process), this.#fork()));
    return this.#models.at(-1)!;
  }

  kill(client: ModelClient): void {
    this.#clients[this.#models.indexOf(client)]!.killProcess();
  }

  copyDisks(): (options: Partial<NodeOptions>) => readonly SimNode[] {
    const disks = this.#nodes.map(({ machine }) =>
      machine.fileSystem.afterPowerCut((count) => count - 1, { torn: false }),
    );
    return (options) => {
      this.note('a copy of the cluster starts');
      this.#deadline.at += LIVENESS_MS;
      const network = new SimNetwork(this.#loop, this.#fork());
      const referee = new CopyReferee(this.#loop, (error) => this.fail(error));
      const copies = this.#nodes.map(({ id, machine: { host, boots } }) => {
        const machine = new SimMachine(this.#loop, host, FIRST_COPY + id, this.#fork());
        machine.fileSystem = disks[id - 1]!;
        machine.boots = boots + 1;
        network.add(machine);
        const watcher = { referee, onEvent() {}, onEnd: (_: SimNode, error: Error) => this.fail(error) };
        return new SimNode(machine, network, { ...this.#optionsOf(id), ...options }, watcher);
      });
      for (const copy of copies) copy.start();
      return copies;
    };
  }

  sending(): void {
    this.#faults.sending();
  }

  count(what: string, times = 1): void {
    this.#happened[what] = (this.#happened[what] ?? 0) + times;
  }

  note(line: string): void {
    if (this.log.push(`${this.now.toFixed(2)} ${line}`) > LOG_LINES) this.log.shift();
  }

  fail(error: unknown): void {
    this.#failure ??= { error };
  }

  async #phases(): Promise<void> {
    await this.#workload.run();
    this.#limit(LIVENESS_MS, () => 'a new client of the healed cluster does not get through');
    await this.#workload.probe(this.nodeIds);
    if (this.#nodes.length < 3) return;
    await this.#untilReplicated();
    if (this.#options.nodesPerHost !== undefined) await this.#untilSpread();
    const frozen = this.random.pick(this.#hosts).map(({ id }) => id);
    const name = frozen.length === 1 ? `node ${frozen[0]}` : `the host of nodes ${frozen.join(', ')}`;
    this.note(`${name} freezes`);
    for (const id of frozen) this.simNode(id).machine.process!.pause();
    this.#limit(FROZEN_WAIT_MS, () => `${name} is frozen, and a client of the others does not get through`);
    await this.#workload.probe(this.nodeIds.filter((id) => !frozen.includes(id)));
  }

  /** Waits until every partition can lose any host. Moves may still be under way. */
  async #untilSpread(): Promise<void> {
    const atRisk = (): string[] =>
      this.#nodes
        .flatMap(({ node }) => node?.replicas ?? [])
        .flatMap(({ name, isLeader, membership }) => {
          const voters = membership.configuration.voters.map(({ id }) => id);
          return isLeader && dependsOnOneHost(voters) ? [`${name} on nodes ${voters.join(', ')}`] : [];
        });
    this.#limit(LIVENESS_MS, () => `${atRisk().join('; ')}: the voters are not spread over the hosts`);
    const watcher = this.client('watcher');
    // A move passes through states that look spread, so the result must last.
    for (let spreadSince = this.now; this.now - spreadSince < 2 * ELECTION_MS; await watcher.sleep(200))
      if (atRisk().length > 0) spreadSince = this.now;
  }

  /** Waits for full replication: a topic created while nodes were down has too few replicas to survive a node loss. */
  async #untilReplicated(): Promise<void> {
    this.#limit(LIVENESS_MS, () => 'the partitions do not get three in-sync replicas');
    const isReplicated = ({ node }: SimNode): boolean =>
      node?.cluster.view.topics.every(({ partitions }) =>
        partitions.every((each) => each.inSyncReplicas.length >= 3),
      ) === true;
    const watcher = this.client('watcher');
    while (!this.#nodes.every(isReplicated)) await watcher.sleep(200);
  }

  #limit(ms: number, why: () => string): void {
    this.#deadline = { at: this.now + ms, why: () => `${why()} within ${ms} ms` };
  }

  #step(): boolean {
    if (this.#failure !== undefined) throw this.#failure.error;
    if (this.now > this.#deadline.at) throw new RunError('liveness', this.#deadline.why());
    // Extend the run if nothing was acknowledged yet, since it would prove nothing.
    const endMs =
      this.#options.simulatedMs +
      (this.#workload.extraMs ?? 0) +
      (this.#happened['acknowledged']! > 0 ? 0 : LIVENESS_MS);
    if (!this.isStopped && this.now >= endMs) {
      if (this.#happened['acknowledged'] === 0) throw new RunError('liveness', 'nothing was ever acknowledged');
      this.isStopped = true;
      this.note('everything is healed');
      if (!this.#workload.endsItsFaults || this.#options.faults !== undefined) this.#faults.heal();
      this.#limit(LIVENESS_MS, () => `after all faults had ended, ${this.#workload.waitsFor()} did not come`);
    }
    return !this.#isOver && this.#loop.step();
  }

  #optionsOf(id: number): NodeOptions {
    const peers = this.nodeIds.map((peer) => ({ id: peer, host: `n${peer}`, port: NODE_PORT }));
    const { host, port } = peers[id - 1]!;
    return {
      ...{ nodeId: id, clusterId: 'sim', dataDirectory: `/${host}`, listen: { host, port }, peers },
      ...{ heartbeatMs: ELECTION_MS / 5, electionMs: ELECTION_MS, formatIfMissing: true },
      ...{ allowPlaintext: true, allowAnonymous: true },
      store: { journalFileBytes: 1024 * KIB, journalMaxBytes: 8192 * KIB, reserveBytes: 64 * KIB },
      ...this.#workload.nodeOptions,
      ...this.#workload.optionsOf?.(id),
      ...(this.#options.nodesPerHost && { rack: rackOf(id), healAfterMs: HEAL_AFTER_MS, topics: [] }),
    };
  }

  /** A topic in the nodes' options would have a replica on every node, so hosts create the workload's topics with three. */
  #listen(node: Node, host: string): Promise<unknown> {
    const listen = (): Promise<unknown> =>
      this.#workload.listen(node, { listen: { host, port: BROKER_PORT }, allowAnonymous: true });
    if (this.#options.nodesPerHost === undefined) return listen();
    const { topics = [] } = this.#workload.nodeOptions;
    const created = topics.map(({ name, ...topic }) => node.cluster.ensureTopic(name, { ...topic, replicas: HOSTS }));
    return Promise.all(created).then(listen);
  }

  #createNode(id: number): SimNode {
    const host = `n${id}`;
    const machine = new SimMachine(this.#loop, host, id, this.#fork());
    machine.clockRate = 1 + (this.random.next() - 0.5) * (this.#workload.clockDrift ?? 0.002);
    machine.wallOffsetMs = this.random.below(SKEW_MS);
    this.#network.add(machine);
    return new SimNode(machine, this.#network, this.#optionsOf(id), {
      referee: this.referee,
      onStart: (sim, node) => {
        // Listening fails without a majority, or if the node stops first. A real process would exit and be restarted.
        this.#listen(node, host).catch((error: Error) => {
          if (!('code' in error) || error.code === 'INVARIANT_BROKEN') this.fail(error);
          else if (sim.node === node) this.#faults.restartSoon(sim);
        });
      },
      onEvent: (sim, event) => {
        this.#onEvent(sim, event);
        this.#workload.damaged?.onEvent(sim, event);
        this.#workload.onEvent?.(event);
      },
      onEnd: (sim) => this.#faults.onEnded(sim),
    });
  }

  #onEvent(node: SimNode, { event, details }: NodeEvent): void {
    const line = `node ${node.id} ${event} ${JSON.stringify(details)}`;
    this.note(line);
    if (event === 'disk-failed') this.#faults.onDiskFailed(node);
    const isBug = ['fatal', 'machine-replicas-differ', 'machine-callback-failed', 'snapshot-refused'].includes(event);
    const hasCrashed = isBug || (event === 'machine-ended' && node.featureLevel === undefined);
    if (hasCrashed || details['code'] === 'INVARIANT_BROKEN') this.fail(new RunError('crash', line));
  }

  #fork(): Prng {
    return new Prng(this.random.below(2 ** 32));
  }
}

/** Gives the machines of one host's nodes the same clock, and the same free space. */
function shareHardware(machines: readonly SimMachine[]): void {
  const { clockRate, wallOffsetMs } = machines[0]!;
  for (const machine of machines) {
    machine.clockRate = clockRate;
    machine.wallOffsetMs = wallOffsetMs;
    machine.fileSystem.neighbours = () =>
      machines.filter((other) => other !== machine).map(({ fileSystem }) => fileSystem);
  }
}

function dependsOnOneHost(voters: readonly number[]): boolean {
  const hosts = voters.map(hostOf);
  return hosts.some((lost) => hosts.filter((host) => host !== lost).length <= hosts.length / 2);
}
