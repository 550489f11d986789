/**
 * Compares what the nodes say about their health with what clients experience, under one condition at a time (health-conditions.ts).
 *
 *   - If a partition takes no writes for ALARM_MS, some node is unready or warns.
 *   - Where a working majority remains, writes resume within the condition's bound.
 *   - A node that lacks an access change after ALARM_MS is unready, and admits no client.
 *   - A benign condition makes no node unready, and causes no election.
 *   - Stopping a node that may be stopped takes no partition offline.
 *   - After each condition, every node becomes ready and admits clients again.
 */
import { BrokerListener, type ListenerOptions } from '../../src/listener/listener.js';
import { checkStop } from '../../src/cluster/node/stop-check.js';
import { FEATURE_LEVEL } from '../../src/conventions/features.js';
import { Admin, type Node, Producer, VarveError } from '../../src/main.js';
import { readinessOf } from '../../src/metrics/readiness.js';
import type { SimNode } from '../sim/sim-node.js';
import { CONDITION_MS, CONDITIONS, type Condition, TOPIC } from './health-conditions.js';
import { brokersOf, check, type ModelClient, Outage, unlessOutage } from './model-client.js';
import type { Workload, WorkloadFactory, World } from './workloads.js';

const PARTITIONS = [0, 1, 2];
const ALARM_MS = 28_000;
/** After a stop, every partition must take a write within this time. */
const STOP_MS = 10_000;
/** A condition that is cut short lasts up to this long. */
const SHORT_MS = 10_000;
const LOOK_MS = 500;
const RECORD_BYTES = 1500;
const OUTAGES = ['TIMEOUT', 'OUTCOME_UNKNOWN', 'NOT_ENOUGH_NODES', 'UNKNOWN_TOPIC', 'CHANGE_FAILED'];

export const healthWorkload: WorkloadFactory = (world) => new HealthWorkload(world);

class HealthWorkload implements Workload {
  readonly nodeOptions = { topics: [], balanceAfterMs: 2000 };
  readonly faults = [];
  readonly #world: World;
  /** When each partition last acknowledged a write. */
  readonly #writtenAt = PARTITIONS.map(() => 0);
  #client!: ModelClient;
  #changes = 0;
  #awaited = 'the first write';

  constructor(world: World) {
    this.#world = world;
    for (const what of [...Object.keys(CONDITIONS), 'outages reported', 'outdated nodes closed']) world.count(what, 0);
    for (const what of ['stops allowed', 'stops refused']) world.count(what, 0);
  }

  listen(node: Node, options: ListenerOptions): Promise<unknown> {
    const accept = () => ({ frameBytes: () => 0, onFrame() {}, onClose() {} });
    return BrokerListener.open(node, { name: 'door', maxFrameBytes: 1024, idleMs: 0, accept }, options);
  }

  waitsFor(): string {
    return this.#awaited;
  }

  async run(): Promise<void> {
    const world = this.#world;
    this.#client = world.client('operator');
    const settings = { partitions: PARTITIONS.length, replicas: 3 };
    while (!this.#nodes.every(({ node }) => node?.cluster.view.featureLevel === FEATURE_LEVEL))
      await this.#client.sleep(LOOK_MS);
    await this.#operate((admin) =>
      admin.createTopic(TOPIC, settings).catch((error) => error.code === 'TOPIC_EXISTS' || outage(error)),
    );
    const writers = PARTITIONS.map((partition) => this.#keepWriting(partition));
    await this.#untilWell();
    do {
      const [name, condition] = world.random.pick(Object.entries(CONDITIONS));
      await this.#undergo(name, condition);
      await this.#untilWell();
    } while (!world.isStopped);
    for (const stop of writers) stop();
  }

  async probe(healthyIds: readonly number[]): Promise<void> {
    const producer = new Producer({ brokers: brokersOf(healthyIds) }, this.#client);
    const send = (partition: number) => producer.send({ topic: TOPIC, partition, value: 'probe' }).catch(outage);
    await Promise.all(PARTITIONS.map((partition) => this.#client.retry(() => send(partition))));
    await producer.close();
  }

  get #nodes(): SimNode[] {
    return this.#world.nodeIds.map((id) => this.#world.simNode(id));
  }

  async #undergo(name: string, { begin, isBenign, hasLateNode, resumesMs, disables }: Condition): Promise<void> {
    const world = this.#world;
    const victim = world.simNode(this.#nodes[0]!.node!.cluster.view.topic(TOPIC)!.partitions[0]!.leader);
    world.note(`${name}: node ${victim.id} leads`);
    world.count(name);
    this.#awaited = `the end of "${name}"`;
    const end = await begin({
      ...{ world, victim, others: this.#nodes.filter((node) => node !== victim) },
      sleep: (ms) => this.#client.sleep(ms),
      write: (bytes) => this.#writeOnce(bytes),
      operate: (call) => this.#operate(call),
    });
    const beganAt = world.now;
    const terms = this.#terms();
    const change = this.#changeAccess();
    let hasOutage = false;
    // Some conditions are cut short, so that a stop is also asked for before the fault is noticed, or while a replica catches up.
    const isShort = world.random.chance(0.3);
    const lastsMs = isShort ? world.random.below(SHORT_MS) : CONDITION_MS - 2 * LOOK_MS;
    while (world.now - beganAt < lastsMs) {
      await this.#client.sleep(LOOK_MS);
      const { reasons, warnings } = this.#health();
      const silentMs = world.now - Math.max(beganAt, Math.min(...this.#writtenAt));
      const silence = `${name}: a partition has taken no write for ${Math.round(silentMs)} ms`;
      check(resumesMs === undefined || silentMs <= resumesMs, `${silence}, although a majority works`);
      if (isBenign) {
        const isLate = hasLateNode === true && this.#nodes.some(isCatchingUp);
        check(reasons.length === Number(isLate), `${name}: a false alarm: ${reasons.join('; ')}`);
        check(this.#terms() === terms, `${name}: there was an election`);
      } else if (silentMs > ALARM_MS && resumesMs === undefined) {
        check(reasons.length + warnings.length > 0, `${silence}, and every node says that it is well`);
        hasOutage = true;
      }
    }
    if (hasOutage) world.count('outages reported');
    if (disables && !isShort) check(!isReady(victim), `${name}: node ${victim.id} says that it is ready`);
    if (!isBenign) await this.#checkAdmission(name, change);
    await this.#tryStop(name);
    await end();
  }

  /** Adds a virtual host, which travels like users and ACLs. `at` is set once a node has it. */
  #changeAccess(): { readonly vhost: string; at?: number } {
    const change: { vhost: string; at?: number } = { vhost: `v${this.#changes++}` };
    const watch = async (): Promise<void> => {
      while (!this.#nodes.some(({ node }) => node?.access.storesVirtualHost(change.vhost)))
        await this.#client.sleep(LOOK_MS);
      change.at = this.#world.now;
    };
    // The change is large enough to be lost on a link that drops large packets.
    const vhost = { name: change.vhost, description: 'x'.repeat(200) };
    const changes = Array.from({ length: 8 }, () => ({ type: 'set-vhost', vhost }) as const);
    Promise.all([this.#operate((admin) => admin.changeAccess(changes)), watch()]).catch((error) =>
      this.#world.fail(error),
    );
    return change;
  }

  async #checkAdmission(name: string, { vhost, at }: { vhost: string; at?: number }): Promise<void> {
    if (at === undefined || this.#world.now - at < ALARM_MS) return;
    // A node that has not been current since its start holds its clients' connections unread.
    const outdated = this.#nodes.filter(({ node }) => node?.access.isCurrent && !node.access.storesVirtualHost(vhost));
    for (const node of outdated) {
      const isOpen = !isReady(node) ? await this.#admits(node.id) : true;
      check(!isOpen, `${name}: node ${node.id} lacks an access change, and is ready or admits clients`);
      this.#world.count('outdated nodes closed');
    }
  }

  async #tryStop(name: string): Promise<void> {
    const world = this.#world;
    const asked = world.random.pick(this.#nodes.filter(({ node }) => node !== undefined));
    const verdicts = await Promise.all(world.nodeIds.map((id) => checkStop(asked.node!, id)));
    const allowed = this.#nodes.filter((_, i) => verdicts[i]!.canStop);
    world.count('stops allowed', allowed.length);
    world.count('stops refused', verdicts.length - allowed.length);
    if (allowed.length === 0) return;
    const target = world.random.pick(allowed);
    world.note(`node ${target.id} may be stopped, says node ${asked.id}`);
    const [topic] = this.#nodes.flatMap(({ node }) => node?.cluster.view.topic(TOPIC) ?? []);
    const affected = PARTITIONS.filter((index) => topic!.partitions[index]!.replicas.includes(target.id));
    target.kill();
    const since = world.now + LOOK_MS;
    for (let waiting = affected; waiting.length > 0; ) {
      await this.#client.sleep(LOOK_MS);
      waiting = waiting.filter((index) => this.#writtenAt[index]! < since);
      const anomaly = `${name}: node ${target.id} could be stopped, but a partition is offline now`;
      check(waiting.length === 0 || world.now - since < STOP_MS, anomaly);
    }
    if (!target.isRunning) target.start();
  }

  /** Whether the node's broker port accepts a connection, or its own port answers a client. */
  async #admits(id: number): Promise<boolean> {
    return (await this.#doors(id)).includes(true);
  }

  #doors(id: number): Promise<boolean[]> {
    const admin = new Admin({ brokers: brokersOf([id]), requestTimeoutMs: 200 }, this.#client);
    const attempts = [
      this.#client.connect(id, () => 0).then((connection) => connection.close()),
      admin
        .metadata()
        .catch(outage)
        .finally(() => admin.close()),
    ];
    return Promise.all(attempts.map(async (attempt) => (await attempt.catch(unlessOutage)) !== undefined));
  }

  async #untilWell(): Promise<void> {
    const since = this.#world.now;
    for (let calm = 0; calm < 8; ) {
      await this.#client.sleep(LOOK_MS);
      const { reasons, warnings } = this.#health();
      const partitions = this.#nodes.flatMap(({ node }) => node?.cluster.view.topic(TOPIC)?.partitions ?? []);
      const isInSync = partitions.every((partition) => partition.inSyncReplicas.length === 3);
      const problems = [...reasons, ...warnings, ...(isInSync ? [] : ['replicas are out of sync'])];
      if (Math.min(...this.#writtenAt) < since) problems.push('a partition takes no writes');
      this.#awaited = `recovery (${problems.join('; ')})`;
      calm = problems.length === 0 ? calm + 1 : 0;
    }
    for (const id of this.#world.nodeIds)
      check(!(await this.#doors(id)).includes(false), `node ${id} is ready, but admits no clients`);
  }

  #health(): { reasons: string[]; warnings: string[] } {
    const all = this.#nodes.map(({ id, node }) => ({ id, ...(node && readinessOf(node.figures())) }));
    return {
      reasons: all.flatMap(({ id, reasons = ['it is down'] }) => reasons.map((text) => `node ${id}: ${text}`)),
      warnings: all.flatMap(({ id, warnings = [] }) => warnings.map((text) => `node ${id}: ${text}`)),
    };
  }

  /** The sum of the terms of all leaders, which any election changes. */
  #terms(): number {
    const replicas = this.#nodes.flatMap(({ node }) => node?.replicas ?? []);
    return replicas.reduce((sum, { isLeader, term }) => sum + (isLeader ? term : 0), 0);
  }

  /** @returns the function that stops the writer */
  #keepWriting(partition: number): () => void {
    const client = this.#world.client(`writer ${partition}`);
    const options = { idempotence: false, requestTimeoutMs: 2000, deliveryTimeoutMs: 2000 };
    const producer = new Producer({ brokers: brokersOf(this.#world.nodeIds), ...options }, client);
    let isOver = false;
    const write = async (): Promise<void> => {
      for (; !isOver; await client.sleep(LOOK_MS)) {
        const sent = producer.send({ topic: TOPIC, partition, value: Buffer.alloc(RECORD_BYTES) });
        if ((await sent.catch(outage).catch(unlessOutage)) === undefined) continue;
        this.#writtenAt[partition] = this.#world.now;
        this.#world.count('acknowledged');
      }
      await producer.close();
    };
    write().catch((error) => this.#world.fail(error));
    return () => (isOver = true);
  }

  async #writeOnce(bytes: number): Promise<void> {
    const options = { brokers: brokersOf(this.#world.nodeIds), requestTimeoutMs: 2 * CONDITION_MS };
    const producer = new Producer(options, this.#client);
    const sent = producer.send({ topic: TOPIC, partition: 0, value: Buffer.alloc(bytes) });
    await sent.catch(outage).catch(unlessOutage);
    await producer.close();
  }

  async #operate(call: (admin: Admin) => Promise<unknown>): Promise<void> {
    const admin = new Admin({ brokers: brokersOf(this.#world.nodeIds), requestTimeoutMs: 5000 }, this.#client);
    await this.#client.retry(() => call(admin).catch(outage));
    await admin.close();
  }
}

function isCatchingUp({ node }: SimNode): boolean {
  return node?.figures().checked.findings?.some(({ code }) => code === 'catching-up') === true;
}

function isReady({ node }: SimNode): boolean {
  return node !== undefined && readinessOf(node.figures()).ready;
}

function outage(error: unknown): never {
  const isOutage = error instanceof VarveError && (error.retriable || OUTAGES.includes(error.code));
  throw isOutage ? new Outage(error.message) : error;
}
