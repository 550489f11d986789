/**
 * Varve's own `Admin`, `Producer` and `Consumer`, unchanged, on simulated machines. What is checked:
 *
 *   - An acknowledged record is in the log once, at its offset, in the order of its producer's sends. One that failed is not there,
 *     unless its outcome was unknown, and then at most once.
 *   - The consumers of a group, one after the other, get the log without gaps. Each begins at or after the last acknowledged commit,
 *     and not beyond any that was attempted. A consumer that was replaced cannot commit.
 */
import assert from 'node:assert/strict';
import { Admin, Consumer, type ConsumerOptions, type ConsumerRecord, Producer, VarveError } from '../../src/main.js';
import { brokersOf, type ModelClient, Outage } from './model-client.js';
import type { Workload, WorkloadFactory, World } from './workloads.js';

const TOPIC = 'events';
const GROUP = 'readers';
const PARTITIONS = [0, 1];
const PRODUCERS = 2;
/** Errors expected under faults. The clients hide elections and lost connections. */
const OUTAGES = ['TIMEOUT', 'OUTCOME_UNKNOWN', 'DISK_FULL', 'NOT_ENOUGH_NODES'];

interface Send {
  readonly producer: string;
  readonly partition: number;
  readonly value: string;
  /** The acknowledged offset, or the error's code. */
  outcome?: number | string;
}

type Seen = Pick<ConsumerRecord, 'offset'> & { readonly value: string };

export const clientsWorkload: WorkloadFactory = (world) => new ClientsWorkload(world);

class ClientsWorkload implements Workload {
  readonly nodeOptions = {};
  readonly #world: World;
  readonly #sends: Send[] = [];
  /** Per partition: records delivered to the group, its last acknowledged commit, and its highest attempted commit. */
  readonly #group = PARTITIONS.map(() => ({ given: [] as Seen[], committed: 0, attempted: 0 }));
  #waitsFor = 'the topic';
  #probes = 0;

  constructor(world: World) {
    this.#world = world;
    for (const what of ['unknown outcomes', 'refused sends', 'commits', 'fenced consumers']) world.count(what, 0);
  }

  async listen(): Promise<void> {}

  waitsFor(): string {
    return this.#waitsFor;
  }

  async run(): Promise<void> {
    const client = this.#world.client('admin');
    const admin = new Admin({ brokers: brokersOf(this.#world.nodeIds) }, client);
    const topic = { partitions: PARTITIONS.length, replicas: 3, flush: 'sync' } as const;
    await client.retry(() => admin.createTopic(TOPIC, topic).catch((e) => e.code === 'TOPIC_EXISTS' || outage(e)));
    this.#waitsFor = 'the outcome of every send and commit';
    const reader = this.#world.client('group');
    await Promise.all([...Array.from({ length: PRODUCERS }, (_, i) => this.#produce(`p${i}`)), this.#consume(reader)]);
    this.#waitsFor = 'the rest of the log';
    // Unanswered requests may still arrive, so write a marker record now and read the log up to it.
    const ends = await this.#mark(client, this.#world.nodeIds);
    await this.#catchUp(reader, this.#world.nodeIds, ends);
    const consumer = this.#consumer(client, this.#world.nodeIds, {});
    const logs = PARTITIONS.map((): Seen[] => []);
    while (logs.some((log, i) => (log.at(-1)?.offset ?? -1) < ends[i]!)) {
      for (const record of await consumer.poll()) logs[record.partition]!.push(seen(record));
    }
    for (const partition of PARTITIONS) {
      const upToEnd = (all: Seen[]): Seen[] => all.filter(({ offset }) => offset < ends[partition]!);
      this.#checkLog(partition, upToEnd(logs[partition]!));
      assert.deepEqual(upToEnd(this.#group[partition]!.given), upToEnd(logs[partition]!), 'what the group was given');
    }
    const stored = (await admin.committedPositions(GROUP)).sort((a, b) => a.partition - b.partition);
    assert.deepEqual(
      stored.map(({ offset }) => offset),
      this.#group.map(({ committed }) => committed),
    );
    await Promise.all([admin.close(), consumer.close()]);
  }

  async probe(healthyIds: readonly number[]): Promise<void> {
    const client = this.#world.client(`probe${this.#probes++}`);
    await this.#catchUp(client, healthyIds, await this.#mark(client, healthyIds));
  }

  async #produce(name: string): Promise<void> {
    const client = this.#world.client(name);
    const { random } = client;
    const options = {
      ...{ brokers: brokersOf(this.#world.nodeIds), lingerMs: random.pick([0, 0, 20]) },
      ...{ batchRecords: random.pick([1, 2, 100]), maxInFlight: random.pick([1, 5, 20]) },
      ...{ requestTimeoutMs: random.pick([1500, 30_000]), deliveryTimeoutMs: random.pick([2000, 60_000]) },
    };
    const producer = new Producer(options, client);
    while (!this.#world.isStopped) {
      this.#world.sending();
      for (let left = 1 + random.below(6); left > 0; left--) {
        const send: Send = { producer: name, partition: random.pick(PARTITIONS), value: `${this.#sends.length}` };
        this.#sends.push(send);
        const settled = producer.send({ topic: TOPIC, partition: send.partition, value: send.value }).then(
          ({ offset }) => {
            send.outcome = offset;
            this.#world.count('acknowledged');
          },
          (error: VarveError) => {
            if (!OUTAGES.includes(error.code)) throw error;
            send.outcome = error.code;
            this.#world.count(error.code === 'OUTCOME_UNKNOWN' ? 'unknown outcomes' : 'refused sends');
          },
        );
        settled.catch((error) => this.#world.fail(error));
      }
      // Some pauses are short, so that the next burst starts while the previous one is in flight.
      await client.sleep(random.below(random.pick([5, 50, 6000, 12_000])));
    }
    await producer.close();
  }

  async #consume(client: ModelClient): Promise<void> {
    let replaced: Consumer | undefined;
    while (!this.#world.isStopped) {
      let polls = 2 + client.random.below(10);
      const consumer = await this.#member(client, this.#world.nodeIds, async ({ positions }) => {
        if (replaced !== undefined && positions.length === PARTITIONS.length) {
          const code = await replaced.commit().catch((error: VarveError) => error.code);
          assert(code === 'CONSUMER_FENCED' || OUTAGES.includes(code!), `a replaced consumer's commit: ${code}`);
          if (code === 'CONSUMER_FENCED') this.#world.count('fenced consumers');
          await replaced.close();
          replaced = undefined;
        }
        return polls-- <= 0 || this.#world.isStopped;
      });
      await replaced?.close();
      // Keep the consumer, to check that its successor fences it, unless it is still claiming partitions and could take them back.
      replaced = consumer.positions.length === PARTITIONS.length ? consumer : void (await consumer.close());
    }
    await replaced?.close();
  }

  /** Starts a new consumer in the group, which polls and usually commits until `isDone`. */
  async #member(client: ModelClient, ids: readonly number[], isDone: (consumer: Consumer) => Promise<boolean>) {
    const consumer = this.#consumer(client, ids, { name: GROUP });
    const starts = this.#group.map(({ committed, attempted }) => ({ min: committed, max: attempted }));
    const indexes: (number | undefined)[] = [];
    while (!(await isDone(consumer))) {
      const records = await client.retry(() => consumer.poll().catch(outage));
      for (const record of records) {
        const { partition, offset } = record;
        const { given } = this.#group[partition]!;
        if (indexes[partition] === undefined) {
          const { min, max } = starts[partition]!;
          assert(offset >= min, `${TOPIC}-${partition}: offset ${offset} is given again after a commit of ${min}`);
          indexes[partition] = given.filter((each) => each.offset < offset).length;
          const skipped = given.find((each) => each.offset >= max && each.offset < offset);
          assert(skipped === undefined, `${TOPIC}-${partition}: offset ${skipped?.offset} is skipped without a commit`);
        }
        const index = indexes[partition]++;
        given[index] ??= seen(record);
        assert.deepEqual(seen(record), given[index], `${TOPIC}-${partition}: consumers of the group disagree`);
      }
      if (records.length > 0 && client.random.chance(0.7)) await this.#commit(client, consumer);
    }
    return consumer;
  }

  async #commit(client: ModelClient, consumer: Consumer): Promise<void> {
    const { positions } = consumer;
    for (const { partition, offset } of positions) {
      this.#group[partition]!.attempted = Math.max(offset, this.#group[partition]!.attempted);
    }
    this.#world.sending();
    await client.retry(() => consumer.commit().catch(outage));
    for (const { partition, offset } of positions) this.#group[partition]!.committed = offset;
    this.#world.count('commits');
  }

  /** Makes the group read and commit beyond these offsets. */
  async #catchUp(client: ModelClient, ids: readonly number[], offsets: readonly number[]): Promise<void> {
    const isDone = async ({ positions }: Consumer): Promise<boolean> =>
      positions.filter(({ partition, offset }) => offset > offsets[partition]!).length === PARTITIONS.length;
    const consumer = await this.#member(client, ids, isDone);
    await this.#commit(client, consumer);
    await consumer.close();
  }

  /** Writes a record to each partition. @returns their offsets */
  async #mark(client: ModelClient, ids: readonly number[]): Promise<number[]> {
    const producer = new Producer({ brokers: brokersOf(ids) }, client);
    const send = (partition: number) => producer.send({ topic: TOPIC, partition, value: 'mark' }).catch(outage);
    const results = await Promise.all(PARTITIONS.map((partition) => client.retry(() => send(partition))));
    await producer.close();
    return results.map(({ offset }) => offset);
  }

  #consumer(client: ModelClient, ids: readonly number[], options: Partial<ConsumerOptions>): Consumer {
    return new Consumer({ brokers: brokersOf(ids), topic: TOPIC, maxWaitMs: 3000, ...options }, client);
  }

  #checkLog(partition: number, log: readonly Seen[]): void {
    const offsets = new Map<string, number>();
    for (const { value, offset } of log.filter(({ value }) => value !== 'mark')) {
      assert(this.#sends[Number(value)]?.partition === partition, `record ${value} was not sent to this partition`);
      assert(!offsets.has(value), `record ${value} is at offsets ${offsets.get(value)} and ${offset}`);
      offsets.set(value, offset);
    }
    const lastOffsets = new Map<string, number>();
    for (const { producer, value, outcome } of this.#sends.filter((send) => send.partition === partition)) {
      if (outcome === 'OUTCOME_UNKNOWN') continue;
      const offset = offsets.get(value);
      const says = `${TOPIC}-${partition}: record ${value} of ${producer} has the outcome ${outcome}, and is at ${offset}`;
      assert(typeof outcome === 'string' ? offset === undefined : offset !== undefined && offset === outcome, says);
      if (offset === undefined) continue;
      assert(offset > (lastOffsets.get(producer) ?? -1), `${says}, before an earlier one`);
      lastOffsets.set(producer, offset);
    }
  }
}

function seen({ offset, value }: ConsumerRecord): Seen {
  return { offset, value: `${value}` };
}

function outage(error: unknown): never {
  throw error instanceof VarveError && OUTAGES.includes(error.code) ? new Outage(error.message) : error;
}
