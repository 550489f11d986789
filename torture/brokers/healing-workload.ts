/**
 * A cluster as `varve cluster init` sets it up, with a rack for each node and self-healing on, though with a shorter wait. Besides the
 * usual faults, nodes stay away, disks fill and disks are lost, while an operator moves, drains and balances. Nobody repairs by hand.
 *
 *   - No acknowledged record is lost, in topics of one to three replicas.
 *   - Once the faults end, every log has its number of replicas, all in sync, and nothing moves any more.
 *   - Every topic can then grow to three replicas.
 */
import type { Replica } from '../../src/cluster/replica/replica.js';
import { INTERNAL_LOGS } from '../../src/cluster/node-options.js';
import { HEALING_REASONS } from '../../src/controller/moves.js';
import { type NodeEvent, Producer } from '../../src/main.js';
import { isMember } from '../../src/raft/membership.js';
import { RunError } from '../outcome/outcome.js';
import { MovedTopics } from '../sim/moved-topics.js';
import type { SimNode } from '../sim/sim-node.js';
import { keepsMajorities } from './damaged-machine.js';
import { brokersOf, type ModelClient } from './model-client.js';
import type { Workload, WorkloadFactory, World } from './workloads.js';

const HEAL_AFTER_MS = 5000;
/** No membership may change for this long. It covers a node's wait before it takes replicas, and the survey after that. */
const QUIET_MS = 12_000;
/** More `membership` events than this mean that two parts undo each other's work. */
const CHANGES_PER_SECOND = 100;

export const healingWorkload: WorkloadFactory = (world) => new HealingWorkload(world);

class HealingWorkload implements Workload {
  readonly nodeOptions = { healAfterMs: HEAL_AFTER_MS, repairBytesPerSecond: 2 ** 20 };
  readonly #world: World;
  #client!: ModelClient;
  #moved!: MovedTopics;
  #waitsFor = 'the topics';
  #changes = 0;

  constructor(world: World) {
    this.#world = world;
    for (const reason of HEALING_REASONS) world.count(`healed: ${reason}`, 0);
  }

  optionsOf(id: number): { rack: string } {
    return { rack: `n${id}` };
  }

  async listen(): Promise<void> {}

  onEvent({ event, details }: NodeEvent): void {
    if (event === 'membership' && ++this.#changes > CHANGES_PER_SECOND * (10 + this.#world.now / 1000))
      this.#world.fail(new RunError('liveness', `the replicas of ${details['partition']} keep changing`));
    if (event === 'healing-finished') this.#world.count(`healed: ${details['reason']}`);
    else if (/^(healing-abandoned|reassignment-)/.test(event)) this.#world.count(event);
  }

  waitsFor(): string {
    return this.#waitsFor;
  }

  async run(): Promise<void> {
    const world = this.#world;
    const client = world.client('operator');
    const { nodeIds } = world;
    const moved = new MovedTopics({
      ...{ brokers: brokersOf(nodeIds), nodeIds, runtime: client, random: client.random },
      ...{ count: (what) => world.count(what), note: (line) => world.note(line) },
    });
    [this.#client, this.#moved] = [client, moved];
    for (const { topic, replicas } of moved.topics) world.referee.expectReplicas(topic, replicas);
    while (!(await moved.create())) await client.sleep(500);
    this.#waitsFor = 'the end of all commands and sends';
    const repeat = async (action: () => Promise<void>): Promise<void> => {
      for (; !world.isStopped; await client.sleep(world.random.below(6000))) await action();
    };
    await Promise.all([
      moved.write(() => world.isStopped, 1000),
      repeat(() => moved.operate()),
      repeat(() => this.#accident()),
    ]);
    await this.#settle(QUIET_MS);
    for (const each of moved.topics) {
      each.replicas = 3;
      await moved.admin.alterTopic(each.topic, { targetReplicas: 3 });
    }
    await this.#settle(0);
    this.#waitsFor = 'the records';
    await moved.check();
    await moved.close();
  }

  async probe(healthyIds: readonly number[]): Promise<void> {
    const producer = new Producer({ brokers: brokersOf(healthyIds) }, this.#client);
    await Promise.all(this.#moved.topics.map(({ topic }) => producer.send({ topic, value: 'probe' })));
    await producer.close();
  }

  async #accident(): Promise<void> {
    const world = this.#world;
    const nodes = world.nodeIds.map((id) => world.simNode(id));
    const dispensable = nodes.every(({ node }) => node) ? nodes.filter((node) => this.#mayLose(node)) : [];
    const kind = world.random.pick([
      'stays away',
      'fills',
      ...(dispensable.length > 0 ? ['loses its disk', 'loses its disk'] : []),
    ]);
    const victim = world.random.pick(kind === 'loses its disk' ? dispensable : nodes);
    if (victim.node === undefined) return;
    world.note(`node ${victim.id} ${kind}`);
    const { machine } = victim;
    if (kind === 'fills') machine.fileSystem.foreignBytes = Math.floor(0.9 * machine.fileSystem.freeSpace().totalBytes);
    else if (kind === 'stays away') victim.kill();
    else victim.loseDisk();
    await this.#client.sleep(
      kind === 'stays away' ? HEAL_AFTER_MS + world.random.below(10_000) : world.random.below(8000),
    );
    machine.fileSystem.foreignBytes = 0;
    if (machine.isPowered && !victim.isRunning) victim.start();
  }

  /** A topic of few replicas that is moving may come to depend on this disk. */
  #mayLose(victim: SimNode): boolean {
    const world = this.#world;
    const isMoving = ({ log, membership: { configuration }, host }: Replica): boolean =>
      isMember(configuration, host.self) &&
      configuration.learners.length > 0 &&
      this.#moved.topics.some(({ topic, replicas }) => topic === log.topic && replicas < 3);
    return keepsMajorities(world, victim) && !world.nodeIds.some((id) => world.node(id)!.replicas.some(isMoving));
  }

  async #settle(quietMs: number): Promise<void> {
    const world = this.#world;
    for (let [last, since] = ['', world.now]; ; await this.#client.sleep(1000)) {
      const leaders = world.nodeIds.flatMap((id) => world.node(id)?.replicas ?? []).filter(({ mayRead }) => mayRead);
      const whole = leaders.filter(
        ({ inSyncReplicas, membership }) => inSyncReplicas.length === membership.configuration.voters.length,
      );
      const memberships = whole
        .map(({ name, membership }) => `${name} at ${membership.offset}`)
        .sort()
        .join(', ');
      if (memberships !== last) [last, since] = [memberships, world.now];
      const isQuiet = whole.length === this.#moved.topics.length + INTERNAL_LOGS.length && world.now - since >= quietMs;
      const left = isQuiet ? await this.#moved.unsettled() : `in sync are ${memberships}`;
      if (left === '') return;
      this.#waitsFor = `whole replication and the end of all moves (${left})`;
    }
  }
}
