/**
 * The queue engine in a simulated cluster, from one seed. Every shard is compared with a plain model after each entry
 * (modelled-shard.ts), and a ledger checks what the clients see (queue-ledger.ts). After the faults, all queues must drain.
 */
import { Prng } from '../../harness/prng.js';
import type { MachineKind, Node } from '../../src/main.js';
import { queueMachines, type QueueEngine } from '../../src/queue/main.js';
import type { ShardMachine } from '../../src/queue/shard/shard-machine.js';
import { SHARD_TOPIC } from '../../src/queue/shard-reader.js';
import { ClusterFaults, type Fault } from '../sim/cluster-faults.js';
import { DiskRot } from '../sim/disk-rot.js';
import { EventLoop } from '../sim/event-loop.js';
import { runToEnd } from '../sim/microtasks.js';
import { SimHistory } from '../sim/sim-history.js';
import { SimMachine } from '../sim/sim-machine.js';
import { SimNetwork } from '../sim/sim-network.js';
import { SimNode } from '../sim/sim-node.js';
import { ModelledShard, ShardOracle } from './modelled-shard.js';
import { DEAD, QueueClient, type QueueWorld, SHARDS, TOPIC } from './queue-client.js';
import { QueueLedger } from './queue-ledger.js';

const KIB = 1024;
const ELECTION_MS = 1000;
const LIVENESS_MS = 180_000;
const RECLAIM_BYTES = 16 * KIB;
const LOG_LINES = 60;
const FAULTS: readonly Fault[] = [
  'kill',
  'power-cut',
  'power-cut-of-all',
  'stop',
  'pause',
  'long-pause',
  'partition',
  'partition',
  'one-way-cut',
  'slow-link',
  'reset',
  'slow-disk',
  'disk-error',
  'disk-full',
  'clock-jump',
];

export class QueueSimulation implements QueueWorld {
  readonly random: Prng;
  readonly ledger = new QueueLedger();
  isStopped = false;
  readonly #loop = new EventLoop();
  readonly #nodes: SimNode[];
  readonly #faults: ClusterFaults;
  readonly #clients = new WeakMap<Node, QueueClient>();
  readonly #oracles = Array.from({ length: SHARDS }, (_, index) => new ShardOracle(index));
  readonly #simulatedMs: number;
  #healedAt = 0;
  readonly #log: string[] = [];
  #lastId = 0;
  /** The topic, which is read last. */
  #appended: string[] | 'reading' | undefined;
  #failure: { readonly error: unknown } | undefined;

  constructor(seed: number, simulatedMs: number) {
    const random = new Prng(seed);
    const fork = (): Prng => new Prng(random.below(2 ** 32));
    this.random = fork();
    this.#simulatedMs = simulatedMs;
    const loop = this.#loop;
    const network = new SimNetwork(loop, fork());
    const peers = Array.from({ length: random.pick([3, 4]) }, (_, i) => ({ id: i + 1, host: `n${i + 1}`, port: 1000 }));
    const machines = queueMachines({ sessionTimeoutMs: random.pick([1000, 5000]), snapshotBytes: 4 * KIB });
    const create: MachineKind['create'] = ({ partition }) =>
      new ModelledShard(this.#oracles[partition]!, RECLAIM_BYTES);
    machines['queue-shard'] = { ...machines['queue-shard'], create };
    this.#nodes = peers.map(({ id, host, port }) => {
      const machine = new SimMachine(loop, host, id, fork());
      machine.clockRate = 1 + (random.next() - 0.5) * 0.02;
      machine.wallOffsetMs = random.below(2000);
      network.add(machine);
      const options = {
        ...{ nodeId: id, clusterId: 'sim', dataDirectory: `/${host}`, listen: { host, port }, peers, machines },
        ...{ heartbeatMs: ELECTION_MS / 5, electionMs: ELECTION_MS, formatIfMissing: true, allowPlaintext: true },
        topics: [{ name: TOPIC }],
        store: { journalFileBytes: 1024 * KIB, journalMaxBytes: 8192 * KIB, reserveBytes: 64 * KIB },
      };
      return new SimNode(machine, network, options, {
        onStart: (_, node) => this.#clients.set(node, new QueueClient(node, this)),
        onEvent: (node, { event, details }) => {
          this.#note(`node ${id} ${event} ${JSON.stringify(details)}`);
          if (event === 'fatal' || event === 'machine-ended') this.fail(new Error(`node ${id}: ${details['message']}`));
          if (event === 'disk-failed') this.#faults.onDiskFailed(node);
        },
        onEnd: (node) => this.#faults.onEnded(node),
      });
    });
    const history = new SimHistory(() => loop.now, [], { flush: 'sync', replicas: [] });
    this.#faults = new ClusterFaults({
      ...{
        loop,
        random: fork(),
        network,
        nodes: this.#nodes,
        clients: [],
        electionMs: ELECTION_MS,
        history,
        simulatedMs,
      },
      ...{ everyMs: 2500, kinds: FAULTS, only: undefined, note: (line) => this.#note(line) },
      ...{ rot: new DiskRot(this.#nodes, [], history, false), partitions: 0, leaderOf: () => undefined, rewind() {} },
      ...{ mayLoseDisk: () => false, onDiskLost() {}, leftBehind: undefined, knowsAlone: () => false },
    });
  }

  /** @returns how often things happened; @throws what was violated, with the last events */
  async run(): Promise<Record<string, number>> {
    for (const node of this.#nodes) node.start();
    this.#faults.begin();
    try {
      await runToEnd(() => this.#step());
      this.ledger.checkEnd(DEAD, this.#appended as string[]);
    } catch (cause) {
      throw new Error(`${(cause as Error).stack}\n${this.#log.join('\n')}`, { cause });
    }
    const happened: Record<string, number> = { ...this.ledger.counts, faults: this.#faults.struck.length };
    for (const [name, count] of this.#oracles.flatMap(({ commands }) => Object.entries(commands))) {
      happened[name] = (happened[name] ?? 0) + count;
    }
    return happened;
  }

  engines(): QueueEngine[] {
    return this.#nodes.flatMap(({ node }) => (node && this.#clients.get(node)?.engine) ?? []);
  }

  /** Clients call it when they begin something, which is when aimed faults strike. */
  newId(): number {
    this.#faults.sending();
    return ++this.#lastId;
  }

  fail(error: unknown): void {
    this.#failure ??= { error };
  }

  #step(): boolean {
    if (this.#failure !== undefined) throw this.#failure.error;
    const { now, count } = this.#loop;
    // A run in which the faults allowed no work proves nothing, so it goes on for a while.
    if (!this.isStopped && now >= this.#simulatedMs + (this.ledger.counts.confirmed > 0 ? 0 : LIVENESS_MS)) {
      this.isStopped = true;
      this.#healedAt = now;
      this.#note('everything is healed');
      this.#faults.heal();
    }
    if (this.isStopped && count % 64 === 0) {
      const waitsFor = this.#waitsFor();
      if (waitsFor === undefined) return false;
      if (now > this.#healedAt + LIVENESS_MS) throw new Error(`stuck after all faults had ended: ${waitsFor}`);
    }
    return this.#loop.step();
  }

  #waitsFor(): string | undefined {
    for (const { id, node } of this.#nodes) {
      if (node === undefined || !this.#clients.get(node)!.isDone) return `the client on node ${id}`;
    }
    for (const { index } of this.#oracles) {
      const replicas = this.#nodes.flatMap(({ node }) => node!.machine<ShardMachine>(SHARD_TOPIC, index).local ?? []);
      if (!replicas.some(({ isLeading }) => isLeading)) return `a leader of shard ${index}`;
      for (const { state } of replicas.map(({ machine }) => machine)) {
        if (state.holds.size > 0 || [...state.lists()].some(({ length }) => length > 0))
          return `messages in shard ${index}`;
        if (state.transactions.size > 0 || state.notices.length > 0) return `transactions or notices in shard ${index}`;
        if ([...state.queues.values()].some(({ queue }) => queue.owner)) return `exclusive queues in shard ${index}`;
      }
    }
    if (this.#appended === undefined) {
      this.#appended = 'reading';
      this.#clients
        .get(this.#nodes[0]!.node!)!
        .readTopic()
        .then(
          (texts) => (this.#appended = texts),
          (error) => this.fail(error),
        );
    }
    return this.#appended === 'reading' ? `topic ${TOPIC}` : undefined;
  }

  #note(line: string): void {
    if (this.#log.push(`${this.#loop.now.toFixed(2)} ${line}`) > LOG_LINES) this.#log.shift();
  }
}
