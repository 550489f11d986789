/**
 * The queue engine under faults, with a program in each node, and jobs from clients. Every shard is compared with a plain model after each entry
 * (torture/queue), and a ledger checks what the clients see. After the faults, all queues must drain.
 */
import type { MachineKind, Node } from '../../src/main.js';
import { type QueueEngine, queueMachines } from '../../src/queue/main.js';
import type { ShardMachine } from '../../src/queue/shard/shard-machine.js';
import { SHARD_TOPIC } from '../../src/queue/sessions/shard-reader.js';
import type { Workload, WorkloadFactory, World } from './workloads.js';
import { ModelledShard, ShardOracle } from '../queue/modelled-shard.js';
import { DEAD, QueueClient, type QueueCluster, SHARDS, TOPIC } from './queues-client.js';
import { JobPrograms } from './queues-jobs.js';
import { QueueLedger } from '../queue/queue-ledger.js';

const KIB = 1024;
const RECLAIM_BYTES = 16 * KIB;

export const queueWorkload: WorkloadFactory = (world) => new QueueWorkload(world);

class QueueWorkload implements Workload, QueueCluster {
  readonly nodeOptions: Workload['nodeOptions'];
  /** The clock drift is large, to test the time-based leases under which nodes cache the routing topology. */
  readonly clockDrift = 0.02;
  readonly ledger: QueueLedger;
  readonly #world: World;
  readonly #clients = new WeakMap<Node, QueueClient>();
  readonly #oracles = Array.from({ length: SHARDS }, (_, index) => new ShardOracle(index));
  readonly #jobs: JobPrograms;
  #lastId = 0;

  constructor(world: World) {
    this.#world = world;
    this.ledger = new QueueLedger((what) => world.count(what));
    this.#jobs = new JobPrograms(world, this.ledger);
    const machines = queueMachines({ sessionTimeoutMs: world.random.pick([1000, 5000]), snapshotBytes: 4 * KIB });
    const create: MachineKind['create'] = ({ partition }) =>
      new ModelledShard(this.#oracles[partition]!, RECLAIM_BYTES);
    machines['queue-shard'] = { ...machines['queue-shard'], create };
    this.nodeOptions = { machines, topics: [{ name: TOPIC }] };
  }

  async listen(node: Node): Promise<void> {
    this.#clients.set(node, new QueueClient(node, this.#world, this));
  }

  async run(): Promise<void> {
    const watcher = this.#world.client('watcher');
    this.#jobs.start();
    while (!this.#world.isStopped || this.#undrained() !== undefined) await watcher.sleep(200);
    this.ledger.checkEnd(DEAD, await this.#clientOn(1)!.readTopic());
    for (const { commands } of this.#oracles) {
      for (const [name, count] of Object.entries(commands)) this.#world.count(`command ${name}`, count);
    }
  }

  waitsFor(): string {
    return this.#undrained() ?? `topic ${TOPIC}`;
  }

  probe(healthyIds: readonly number[]): Promise<void> {
    return this.#clientOn(this.#world.random.pick(healthyIds))!.probe();
  }

  engines(): QueueEngine[] {
    return this.#world.nodeIds.flatMap((id) => this.#clientOn(id)?.engine ?? []);
  }

  /** Returns a new id. Clients call this at the start of an operation, which is when targeted faults strike. */
  newId(): number {
    this.#world.sending();
    return ++this.#lastId;
  }

  #clientOn(id: number): QueueClient | undefined {
    const node = this.#world.node(id);
    return node && this.#clients.get(node);
  }

  #undrained(): string | undefined {
    const { nodeIds } = this.#world;
    const busy = nodeIds.find((id) => !this.#clientOn(id)?.isDone);
    if (busy !== undefined) return `the end of the client on node ${busy}`;
    if (!this.#jobs.isDone) return 'the end of the client that adds jobs';
    for (const { index } of this.#oracles) {
      const replicas = nodeIds.flatMap(
        (id) => this.#world.node(id)!.machine<ShardMachine>(SHARD_TOPIC, index).local ?? [],
      );
      const end = (what: string): string => `the end of the ${what} in shard ${index}`;
      if (!replicas.some(({ isLeading }) => isLeading)) return `a leader of shard ${index}`;
      for (const { state } of replicas.map(({ machine }) => machine)) {
        if (state.holds.size > 0 || [...state.lists()].some(({ length }) => length > 0)) return end('messages');
        if (state.transactions.size > 0 || state.notices.length > 0) return end('transactions or notices');
        if ([...state.queues.values()].some(({ queue }) => queue.owner)) return end('exclusive queues');
      }
    }
    return undefined;
  }
}
