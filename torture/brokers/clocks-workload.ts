/**
 * Most clocks are ahead for seconds, or for longer than retention's hold, and are then corrected. That leaves the logs' time ahead. Leaders
 * then change, with idle spells and restarts between. What is checked, by true time:
 *
 *   - No key or message that is written after the correction ends early, and each ends at last.
 *   - Their dates are right.
 *   - A wrong time that is shorter than the hold deletes no record.
 */
import { HOLD_MS } from '../../src/log/segments/store-clock.js';
import { Admin, type Node, Producer, VarveError } from '../../src/main.js';
import { openQueues, type Queue, type QueueEngine, queueMachines } from '../../src/queue/main.js';
import { SHARD_TOPIC } from '../../src/queue/sessions/shard-reader.js';
import { Table } from '../../src/table/main.js';
import { SKEW_MS } from '../sim/time-accidents.js';
import { brokersOf, check, type ModelClient, Outage } from './model-client.js';
import type { Workload, WorkloadFactory, World } from './workloads.js';

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
/** After the first of these, the log's time runs at half speed. */
const STEPS_MS = [300_000, HOUR_MS, DAY_MS, 10 * DAY_MS];
const TABLE = 'locks';
const TOPIC = 'weekly';
const COUNTED = ['brief wrong times', 'wrong times beyond the hold', 'leader changes', 'restarts', 'durations'];

/** A key or a message with a time to live. */
interface Duration {
  readonly what: string;
  readonly notBefore: number;
  isAlive(): Promise<boolean>;
}

export const clocksWorkload: WorkloadFactory = (world) => new ClocksWorkload(world);

class ClocksWorkload implements Workload {
  readonly nodeOptions: Workload['nodeOptions'];
  /** A node that starts during a wrong time takes it for downtime, so only this workload ends processes. */
  readonly faults = ['slow-link', 'reset'] as const;
  readonly extraMs: number;
  readonly #world: World;
  /** The operator, whose clock shows true time. */
  readonly #client: ModelClient;
  readonly #admin: Admin;
  readonly #table: Table;
  readonly #engines = new WeakMap<Node, QueueEngine>();
  #lastId = 0;
  #waitsFor = 'the topics';

  constructor(world: World) {
    this.#world = world;
    this.#client = world.client('operator');
    const brokers = brokersOf(world.nodeIds);
    this.#admin = new Admin({ brokers, requestTimeoutMs: 3000 }, this.#client);
    this.#table = new Table({ brokers, name: TABLE }, this.#client);
    this.extraMs = world.random.chance(0.1) ? HOLD_MS + 20_000 : 0;
    this.nodeOptions = {
      store: { journalFileBytes: 2 ** 20, journalMaxBytes: 2 ** 23, reserveBytes: 2 ** 16, checkpointIntervalMs: 1000 },
      machines: queueMachines(),
      queueShards: 1,
      balanceAfterMs: 0,
      topics: [{ name: TOPIC, retentionMs: 7 * DAY_MS }],
    };
    for (const what of COUNTED) world.count(what, 0);
  }

  async listen(node: Node): Promise<void> {
    this.#engines.set(node, await openQueues(node));
  }

  waitsFor(): string {
    return this.#waitsFor;
  }

  async run(): Promise<void> {
    const { random } = this.#client;
    const producer = new Producer({ brokers: brokersOf(this.#world.nodeIds) }, this.#client);
    await this.#stampLogs();
    for (let longMs = this.extraMs; !this.#world.isStopped; longMs = 0) {
      const { offset } = await this.#retry(() => producer.send({ topic: TOPIC, value: 'fresh' }));
      this.#world.count('acknowledged');
      const stepMs = random.pick(STEPS_MS);
      await this.#setClocksAhead(stepMs, longMs || 2000 + random.below(10_000));
      const { offset: start } = await this.#retry(() => this.#admin.listOffsets(TOPIC, 0, 'earliest'));
      check(start <= offset || (longMs > 0 && stepMs > 7 * DAY_MS), `a wrong time has deleted the record at ${offset}`);
      await this.#changeLeaders(stepMs >= HOUR_MS);
    }
    await Promise.all([producer.close(), this.#admin.close(), this.#table.close()]);
  }

  async probe(healthyIds: readonly number[]): Promise<void> {
    const client = this.#world.client('probe');
    const table = new Table({ brokers: brokersOf(healthyIds), name: TABLE }, client);
    await client.retry(() => table.put('probe', 'probe').catch(outage));
    await table.close();
  }

  async #setClocksAhead(stepMs: number, forMs: number): Promise<void> {
    const [world, client] = [this.#world, this.#client];
    const spared = world.nodeIds.length >= 3 && client.random.chance(0.3) ? client.random.pick(world.nodeIds) : 0;
    const machines = world.nodeIds.filter((id) => id !== spared).map((id) => world.simNode(id).machine);
    // Each store reads its clock before the step.
    await this.#untilClocksAreRight();
    await client.sleep(2000);
    world.note(`${machines.length} clocks are ${stepMs} ms ahead for ${forMs} ms`);
    world.count(forMs > HOLD_MS ? 'wrong times beyond the hold' : 'brief wrong times');
    for (const machine of machines) machine.wallOffsetMs += stepMs;
    await client.sleep(forMs);
    await this.#stampLogs();
    for (const machine of machines) machine.wallOffsetMs -= stepMs;
    await this.#untilClocksAreRight();
  }

  async #untilClocksAreRight(): Promise<void> {
    this.#waitsFor = 'agreement on the true time';
    const isRight = (id: number): boolean => {
      const environment = this.#world.node(id)?.environment;
      return environment?.isTimeAgreed?.() === true && Math.abs(environment.now() - this.#now) < SKEW_MS / 2;
    };
    while (!this.#world.nodeIds.every(isRight)) await this.#client.sleep(100);
  }

  async #stampLogs(): Promise<void> {
    await this.#retry(() => this.#table.put('stamp', 'stamp'));
    await this.#newQueue();
  }

  /** @param checksDates false if the log's time may run at half speed, by which dates drift */
  async #changeLeaders(checksDates: boolean): Promise<void> {
    const [world, client] = [this.#world, this.#client];
    const { random } = client;
    let running = await this.#beginDurations(3000, checksDates);
    for (let step = 0; step < 2; step++) {
      // The leaders count this idle time. A successor may not have, and one that has restarted cannot.
      const former = await this.#retry(() => this.#admin.waitForLeader(TABLE, 0));
      const successor = random.pick(world.nodeIds.filter((id) => id !== former || world.nodeIds.length === 1));
      await client.sleep(random.below(8000));
      if (random.chance(0.5)) await this.#restart(successor);
      await this.#lead(successor);
      running.push(...(await this.#beginDurations(4000 + random.below(6000), checksDates)));
      await this.#lead(random.chance(0.7) ? former : random.pick(world.nodeIds));
      for (let i = 0; i < 4; i++, await client.sleep(500)) running = await this.#survivors(running);
    }
    this.#waitsFor = 'the expiry of keys and messages';
    for (; running.length > 0; await client.sleep(500)) running = await this.#survivors(running);
  }

  async #lead(id: number): Promise<void> {
    this.#waitsFor = 'a change of leader';
    // A transfer that fails leaves a leader too.
    for (const topic of [TABLE, SHARD_TOPIC]) await this.#admin.transferLeadership(topic, 0, id).catch(ignored);
    this.#world.count('leader changes');
  }

  async #restart(id: number): Promise<void> {
    this.#world.note(`node ${id} restarts`);
    this.#world.count('restarts');
    this.#world.simNode(id).kill();
    this.#world.simNode(id).start();
    await this.#untilClocksAreRight();
  }

  async #beginDurations(ttlMs: number, checksDates: boolean): Promise<Duration[]> {
    this.#waitsFor = 'a key and a message';
    const queue = await this.#newQueue();
    const key = queue.name;
    const readKey = () => this.#retry(() => this.#table.getEntry(key));
    const readQueue = () => this.#retry(() => this.#engine().stats(queue));
    const sentAt = this.#now;
    await this.#retry(() => this.#table.put(key, 'owner', { ttlMs }));
    await this.#retry(() => this.#engine().publish([queue], { body: Buffer.from(key), ttlMs }));
    const dates = { key: (await readKey())?.expiresAt, message: (await readQueue()).oldestAt };
    for (const [what, date] of checksDates ? Object.entries(dates) : []) {
      const writtenAt = date === undefined ? sentAt : date - (what === 'key' ? ttlMs : 0);
      const isRight = writtenAt > sentAt - SKEW_MS && writtenAt < this.#now + SKEW_MS;
      check(isRight, `the date of ${what} ${key} is off by ${writtenAt - sentAt} ms`);
    }
    const notBefore = sentAt + ttlMs;
    return [
      { what: `key ${key}`, notBefore, isAlive: async () => (await readKey()) !== undefined },
      { what: `message ${key}`, notBefore, isAlive: async () => (await readQueue()).ready > 0 },
    ];
  }

  /** Checks the durations that have ended. @returns the others */
  async #survivors(durations: readonly Duration[]): Promise<Duration[]> {
    const alive: Duration[] = [];
    for (const duration of durations) {
      if (await duration.isAlive()) {
        alive.push(duration);
        continue;
      }
      const earlyMs = duration.notBefore - this.#now;
      check(earlyMs < SKEW_MS / 2, `${duration.what} has ended ${earlyMs} ms early`);
      this.#world.count('durations');
    }
    return alive;
  }

  async #newQueue(): Promise<Queue> {
    const name = `d${++this.#lastId}`;
    return (await this.#retry(() => this.#engine().declare(name))).queue;
  }

  #engine(): QueueEngine {
    const node = this.#world.node(this.#client.random.pick(this.#world.nodeIds));
    const engine = node && this.#engines.get(node);
    if (engine === undefined) throw new Outage('the node has not opened its queues');
    return engine;
  }

  get #now(): number {
    return this.#client.environment.now();
  }

  #retry<T>(call: () => Promise<T>): Promise<T> {
    return this.#client.retry(async () => call().catch(outage));
  }
}

function ignored(error: unknown): asserts error is VarveError {
  if (!(error instanceof VarveError) || error.code === 'INVARIANT_BROKEN') throw error;
}

function outage(error: unknown): never {
  ignored(error);
  throw new Outage(error.message);
}
