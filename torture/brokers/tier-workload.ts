/**
 * A tiered topic, with Varve's own clients, on an object store that goes down, hangs, loses replies and corrupts objects. Leadership moves
 * during uploads, replicas move, old records are deleted, and another topic is deleted and created again. The store has the
 * accidents of store-referee.ts, and in the end a copy of the disks may start beside the cluster. What is checked, besides the rules there:
 *
 *   - An acknowledged record is in the log once, at its offset, until it is deleted. Readers of old records skip none.
 *   - Whatever a reader gets was sent, and is what every other reader gets at that offset. A search by time finds the first match.
 *   - No leader's log begins beyond what is recorded as uploaded.
 *   - In the end all rolled segments have left the disks, and the store holds the recorded objects and no other segment.
 */
import assert from 'node:assert/strict';
import type { Replica } from '../../src/cluster/replica/replica.js';
import { Admin, Consumer, type ConsumerRecord, type Node, Producer, VarveError } from '../../src/main.js';
import { endOf, parseKey } from '../../src/tier/remote-log.js';
import type { TwinObjectStore } from '../twin/twin-object-store.js';
import { brokersOf, type ModelClient, Outage, unlessOutage } from './model-client.js';
import { ACCIDENTS, StoreReferee } from './store-referee.js';
import type { Workload, WorkloadFactory, World } from './workloads.js';

const TOPIC = 'tiered';
const PASSING_TOPIC = 'passing';
const PARTITIONS = [0, 1];
/** Errors expected under faults. */
const OUTAGES = ['TIMEOUT', 'OUTCOME_UNKNOWN', 'DISK_FULL', 'NOT_ENOUGH_NODES', 'CHANGE_FAILED'];
const COUNTED = [
  ...['uploads', 'pages', 'lost replies', 'store outages', 'corrupted objects', 'corruption reported'],
  ...['transfers during uploads', 'replica moves', 'deletions', 'searches', 'remote reads'],
  ...[...ACCIDENTS, 'started copies'],
];
/** How long a copy of the cluster runs with its short retention: longer than a node waits for an answer to its claim. */
const COPY_MS = 20_000;

class PartitionModel {
  /** The records that were acknowledged or read, by offset. */
  readonly records = new Map<number, { readonly value: string; readonly timestamp: number }>();
  readonly offsets = new Map<string, number>();
  /** The highest offset that a deletion was requested for; `startsAt` is the highest acknowledged one. */
  mayStartAt = 0;
  startsAt = 0;

  note(offset: number, value: string, timestamp: number): void {
    assert.deepEqual(this.records.get(offset) ?? { value, timestamp }, { value, timestamp }, `offset ${offset}`);
    assert.equal(this.offsets.get(value) ?? offset, offset, `record ${value} is stored twice`);
    this.records.set(offset, { value, timestamp });
    this.offsets.set(value, offset);
  }

  get end(): number {
    return [...this.records.keys()].reduce((end, offset) => Math.max(end, offset + 1), 0);
  }

  /** The first known record in [from, to) that cannot have been deleted. */
  firstIn(from: number, to: number, timestamp = 0): number | undefined {
    for (let offset = Math.max(from, this.mayStartAt); offset < to; offset++)
      if ((this.records.get(offset)?.timestamp ?? -1) >= timestamp) return offset;
    return undefined;
  }
}

export const tierWorkload: WorkloadFactory = (world) => new TierWorkload(world);

class TierWorkload implements Workload {
  readonly nodeOptions = {};
  readonly #referee: StoreReferee;
  readonly #world: World;
  readonly #store: TwinObjectStore;
  readonly #provider: ModelClient;
  readonly #models = PARTITIONS.map(() => new PartitionModel());
  #startCopy: ReturnType<World['copyDisks']> | undefined;
  #sent = 0;
  #waitsFor = 'the topic';

  constructor(world: World) {
    this.#world = world;
    this.#provider = world.client('object store');
    this.#referee = new StoreReferee(world, this.#provider, () => this.#replicas());
    this.#store = this.#referee.store;
    for (const what of COUNTED) world.count(what, 0);
  }

  optionsOf(id: number): Workload['nodeOptions'] {
    return { objectStore: this.#referee.viewOf(id) };
  }

  async listen(): Promise<void> {}

  waitsFor(): string {
    return this.#waitsFor;
  }

  async run(): Promise<void> {
    const world = this.#world;
    const client = world.client('admin');
    const admin = new Admin({ brokers: brokersOf(world.nodeIds) }, client);
    while (world.nodeIds.some((id) => (world.node(id)?.cluster.view.featureLevel ?? 0) < 7)) await client.sleep(100);
    await this.#create(client, admin, TOPIC);
    this.#waitsFor = 'the end of the load';
    const load = [this.#produce('p1'), this.#produce('p2'), this.#readOld(), this.#watchStarts()];
    await Promise.all([...load, this.#operate(client, admin), this.#disturbStore(admin)]);
    await client.retry(() => admin.deleteTopic(PASSING_TOPIC).catch(unlessDone('UNKNOWN_TOPIC')));
    await client.retry(() => admin.alterTopic(TOPIC, { localRetentionBytes: 0 }).catch(outage));
    await this.#mark(client, world.nodeIds);
    for (let left = this.#unsettled(); left !== undefined; left = this.#unsettled()) {
      this.#waitsFor = left;
      this.#referee.age();
      await client.sleep(1000);
    }
    if (client.random.chance(0.5)) await this.#runCopy(client);
    this.#waitsFor = 'the whole log';
    for (const partition of PARTITIONS) await client.retry(() => this.#read(client, world.nodeIds, partition));
    await admin.close();
  }

  async probe(healthyIds: readonly number[]): Promise<void> {
    const client = this.#world.client('probe');
    await this.#mark(client, healthyIds);
    await client.retry(() => this.#read(client, healthyIds, 0, 1));
  }

  #create(client: ModelClient, admin: Admin, name: string): Promise<unknown> {
    const { random } = client;
    const topic = {
      ...({ partitions: PARTITIONS.length, replicas: 3, offsets: random.pick(['dense', 'sparse'] as const) } as const),
      ...{ segmentMs: random.pick([100, 700]), segmentJitterMs: 90 },
      localRetentionBytes: 0,
    };
    return client.retry(() => admin.createTopic(name, topic).catch(unlessDone('TOPIC_EXISTS')));
  }

  async #produce(name: string): Promise<void> {
    const client = this.#world.client(name);
    const producer = new Producer({ brokers: brokersOf(this.#world.nodeIds), requestTimeoutMs: 1500 }, client);
    while (!this.#world.isStopped) {
      this.#world.sending();
      for (let left = 1 + client.random.below(4); left > 0; left--) {
        this.#send(client, producer, client.random.pick(PARTITIONS)).catch((error) => {
          if (!(error instanceof Outage)) this.#world.fail(error);
        });
      }
      await client.sleep(client.random.below(1200));
    }
    await producer.close();
  }

  async #send({ random }: ModelClient, producer: Producer, partition: number): Promise<void> {
    const value = `${this.#sent++}`;
    // Timestamps are deliberately out of order, and far from the nodes' clocks.
    const timestamp = 1000 * this.#sent + random.below(20_000);
    const { offset } = await producer.send({ topic: TOPIC, partition, value, timestamp }).catch(outage);
    this.#models[partition]!.note(offset, value, timestamp);
    this.#world.count('acknowledged');
  }

  async #mark(client: ModelClient, ids: readonly number[]): Promise<void> {
    const producer = new Producer({ brokers: brokersOf(ids) }, client);
    await Promise.all(PARTITIONS.map((partition) => client.retry(() => this.#send(client, producer, partition))));
    await producer.close();
  }

  async #readOld(): Promise<void> {
    const client = this.#world.client('historian');
    const { random } = client;
    const admin = new Admin({ brokers: brokersOf(this.#world.nodeIds) }, client);
    for (; !this.#world.isStopped; await client.sleep(random.below(3000))) {
      const partition = random.pick(PARTITIONS);
      const attempt = random.chance(0.5)
        ? this.#read(client, this.#world.nodeIds, partition, 20)
        : this.#search(admin, partition, 1000 * random.below(this.#sent + 1));
      await attempt.catch(unlessOutage);
    }
    await admin.close();
  }

  /** Reads from the start up to the records that are known now. @throws Outage */
  async #read(client: ModelClient, ids: readonly number[], partition: number, polls = Infinity): Promise<void> {
    const model = this.#models[partition]!;
    const { end, startsAt } = model;
    const consumer = new Consumer({ brokers: brokersOf(ids), topic: TOPIC, partition, from: 'earliest' }, client);
    const gets = this.#store.calls.get;
    let next = startsAt;
    const check = ({ offset, value, timestamp }: ConsumerRecord): void => {
      assert(offset >= next, `${TOPIC}-${partition}: offset ${offset} is given again, or after its deletion`);
      assert.equal(
        model.firstIn(next, offset),
        undefined,
        `${TOPIC}-${partition}: a record before ${offset} is skipped`,
      );
      assert(Number(`${value}`) < this.#sent, `${TOPIC}-${partition}: offset ${offset} has a record that nobody sent`);
      model.note(offset, `${value}`, timestamp);
      next = offset + 1;
    };
    try {
      for (; polls > 0 && model.firstIn(next, end) !== undefined; polls--)
        (await consumer.poll().catch((error) => this.#readFailure(error, model))).forEach(check);
    } finally {
      await consumer.close();
    }
    this.#world.count('remote reads', this.#store.calls.get - gets);
  }

  async #search(admin: Admin, partition: number, timestamp: number): Promise<void> {
    const model = this.#models[partition]!;
    const { end, startsAt } = model;
    const found = await admin
      .listOffsets(TOPIC, partition, timestamp)
      .catch((error) => this.#readFailure(error, model));
    const offset = found.offset < 0 || found.timestamp < 0 ? end : found.offset;
    const where = `${TOPIC}-${partition}: the search for ${timestamp} found offset ${found.offset}`;
    assert.equal(model.firstIn(0, Math.min(offset, end), timestamp), undefined, where);
    assert(
      offset >= Math.min(startsAt, end) &&
        (model.records.get(offset)?.timestamp ?? timestamp) >= (offset < end ? timestamp : 0),
      where,
    );
    this.#world.count('searches');
  }

  #readFailure(error: VarveError, model: PartitionModel): never {
    if (error.code === 'OFFSET_OUT_OF_RANGE' && model.mayStartAt > 0) throw new Outage(error.message);
    if (error.code !== 'CORRUPT_LOG' || !error.message.includes('object')) outage(error);
    this.#world.count('corruption reported');
    throw new Outage(error.message);
  }

  async #watchStarts(): Promise<void> {
    for (; !this.#world.isStopped; await this.#provider.sleep(100)) this.#judgeLeaders();
  }

  #judgeLeaders(): void {
    for (const leader of this.#replicas().filter(({ mayRead }) => mayRead)) {
      const { name, remote, firstOffset, log } = leader;
      const { mayStartAt } = this.#models[log.partition]!;
      assert(firstOffset <= mayStartAt, `${name} has lost its records below ${firstOffset}`);
      assert(remote === undefined || endOf(remote) >= log.start, `${name} has deleted what is not uploaded`);
      this.#referee.judge(leader, mayStartAt);
    }
  }

  /** Starts an earlier or a fresh snapshot of the disks with the same store, and has the copy delete the records, then the topic. */
  async #runCopy(client: ModelClient): Promise<void> {
    this.#waitsFor = 'a deletion in the copy of the cluster';
    const copies = (this.#startCopy ?? this.#world.copyDisks())({ objectStore: this.#store });
    const inCopy = (change: (cluster: Node['cluster']) => Promise<unknown>): Promise<unknown> =>
      client.retry(async () => {
        const { node } = client.random.pick(copies);
        if (node === undefined) throw new Outage('the copy has not started');
        return change(node.cluster).catch(unlessDone('UNKNOWN_TOPIC'));
      });
    await inCopy((cluster) => cluster.alterTopic(TOPIC, { retentionBytes: 0 }));
    await client.sleep(COPY_MS);
    await inCopy((cluster) => cluster.deleteTopic(TOPIC));
    await client.sleep(2000);
    for (const copy of copies) copy.kill();
    this.#world.count('started copies');
    this.#judgeLeaders();
  }

  async #operate(client: ModelClient, admin: Admin): Promise<void> {
    const { random } = client;
    const world = this.#world;
    const deleteOld = async (partition: number): Promise<void> => {
      const model = this.#models[partition]!;
      const offset = random.below(Math.floor(model.end / 3) + 1);
      model.mayStartAt = Math.max(model.mayStartAt, offset);
      await admin.deleteRecords(TOPIC, partition, offset).catch((error) => this.#readFailure(error, model));
      model.startsAt = Math.max(model.startsAt, offset);
      world.count('deletions');
    };
    const move = async (partition: number): Promise<void> => {
      const left = world.nodeIds.length > 3 ? random.pick(world.nodeIds) : 0;
      await admin.moveReplicas(TOPIC, partition, world.nodeIds.filter((id) => id !== left).slice(0, 3));
      if (left > 0) world.count('replica moves');
    };
    const recreate = async (): Promise<void> => {
      await admin.deleteTopic(PASSING_TOPIC).catch(unlessDone('UNKNOWN_TOPIC'));
      await this.#create(client, admin, PASSING_TOPIC);
      const producer = new Producer({ brokers: brokersOf(world.nodeIds), deliveryTimeoutMs: 5000 }, client);
      await producer.send({ topic: PASSING_TOPIC, value: 'passing' }).finally(() => producer.close());
    };
    for (; !world.isStopped; await client.sleep(random.below(10_000))) {
      const attempt = random.pick([deleteOld, move, recreate])(random.pick(PARTITIONS));
      await attempt.catch((error) => outage(error, 'UNKNOWN_TOPIC')).catch(unlessOutage);
    }
  }

  /** Injects faults into the object store, one kind at a time, with pauses in between. */
  async #disturbStore(admin: Admin): Promise<void> {
    const [world, store, provider] = [this.#world, this.#store, this.#provider];
    const { random } = provider;
    const transfers: Promise<void>[] = [];
    // Every kind comes once before any is repeated.
    const due: string[] = [];
    let trouble = '';
    store.latencyMs = () => random.below(60);
    store.faultOf = (operation, key) => {
      const isUpload = operation === 'put' && parseKey(key) !== undefined;
      if (isUpload) world.count(key.endsWith('.segment') ? 'uploads' : 'pages');
      if (trouble === 'lost replies' && random.chance(0.4)) {
        world.count(trouble);
        return 'lost-reply';
      }
      if (trouble !== 'hangs' || !random.chance(0.3)) return undefined;
      if (!isUpload) return 'hang';
      const transfer = admin.transferLeadership(TOPIC, Number(key.split('/')[2]), random.pick(world.nodeIds));
      const count = (): void => world.count('transfers during uploads');
      // Tolerate INVALID_ARGUMENT, since the randomly chosen target might not be a voter.
      transfers.push(transfer.then(count, (error) => outage(error, 'INVALID_ARGUMENT')).catch(unlessOutage));
      transfers.at(-1)!.catch((error) => world.fail(error));
      return 'hang';
    };
    for (; !world.isStopped; await provider.sleep(random.below(3000))) {
      if (due.length === 0)
        due.push('lost replies', 'hangs', 'hangs', 'store outages', 'corrupted objects', ...ACCIDENTS);
      trouble = due.splice(random.below(due.length), 1)[0]!;
      if (random.chance(0.3)) this.#referee.age();
      if (random.chance(0.05)) this.#startCopy ??= world.copyDisks();
      for (const accident of ACCIDENTS) if (accident === trouble) await this.#beginAccident(admin, accident);
      world.note(`the object store begins: ${trouble}`);
      const victim = trouble === 'corrupted objects' ? [...store.objects.values()] : [];
      const flips = victim
        .filter(({ bytes }) => bytes.length > 0 && random.chance(0.3))
        .map(({ bytes }) => [bytes, random.below(bytes.length)] as const);
      for (const [bytes, at] of flips) bytes[at]! ^= 1;
      world.count('corrupted objects', flips.length);
      if (trouble === 'store outages') {
        store.outage = 'AccessDenied';
        world.count(trouble);
      }
      await provider.sleep(random.below(6000));
      for (const [bytes, at] of flips) bytes[at]! ^= 1;
      [trouble, store.outage] = ['', undefined];
      this.#referee.end();
      store.release();
    }
    await Promise.all(transfers);
  }

  /** Local retention pauses before objects are lost, so that the disks have some of them, and resumes before an audit is due. */
  async #beginAccident(admin: Admin, accident: (typeof ACCIDENTS)[number]): Promise<void> {
    const losesObjects = accident === 'lost objects' || accident === 'emptied stores';
    const retain = (localRetentionBytes: number): Promise<unknown> =>
      admin.alterTopic(TOPIC, { localRetentionBytes }).catch(outage).catch(unlessOutage);
    if (losesObjects) await retain(-1).then(() => this.#provider.sleep(3000));
    this.#referee.begin(accident);
    await (losesObjects ? retain(0) : this.#provider.sleep(3000));
  }

  #replicas(): Replica[] {
    const all = this.#world.nodeIds.flatMap((id) => this.#world.node(id)?.replicas ?? []);
    return all.filter(({ log }) => log.topic === TOPIC);
  }

  /** Describes the remaining tiering work; undefined once the object store holds all rolled segments and nothing else. */
  #unsettled(): string | undefined {
    const { objects } = this.#store;
    const recorded = new Set<string>();
    for (const partition of PARTITIONS) {
      const leader = this.#replicas().find(({ log, mayRead }) => log.partition === partition && mayRead);
      if (leader?.remote === undefined) return `a leader of ${TOPIC}-${partition}`;
      const { log, remote, name } = leader;
      const isBehind = log.timedSegments.some(
        ({ isActive, base, end }) => !isActive && this.#hasRecords(leader, base, end),
      );
      if (isBehind) return `the upload and local deletion of ${name}`;
      for (const key of this.#referee.judge(leader, this.#models[partition]!.mayStartAt)) recorded.add(key);
      // A page that was never recorded stays until the start passes it.
      const pages = new RegExp(`/${log.topicId}\\.\\w+/${partition}/.*\\.page`);
      for (const key of objects.keys()) if (pages.test(key) && parseKey(key)!.end > remote.start) recorded.add(key);
    }
    const missing = [...recorded].find((key) => !objects.has(key));
    if (missing !== undefined) return `another upload of ${missing}`;
    const orphan = [...objects.keys()].find((key) => parseKey(key) !== undefined && !recorded.has(key));
    return orphan && `the removal of the orphan ${orphan}`;
  }

  #hasRecords({ log }: Replica, base: number, end: number): boolean {
    const [from, to] = [Math.max(base, log.start), end].map((raw) => log.hidden.toDense(raw));
    return this.#models[log.partition]!.firstIn(from!, to!) !== undefined;
  }
}

/** @param also one more code that is expected */
function outage(error: unknown, also?: string): never {
  const isExpected = error instanceof VarveError && (error.code === also || OUTAGES.includes(error.code));
  throw isExpected ? new Outage(error.message) : error;
}

/** Returns an error handler for a repeated request, which ignores the code that means an earlier attempt succeeded. */
function unlessDone(code: string): (error: VarveError) => void {
  return (error) => (error.code === code ? undefined : outage(error));
}
