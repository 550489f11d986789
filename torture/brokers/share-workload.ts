/**
 * A Kafka share group. Members accept, release, reject and renew records, stall until their locks expire, and drop their connections.
 * No record may be lost, or delivered again after its acknowledgement was confirmed.
 */
import assert from 'node:assert/strict';
import { kafkaMachines, listenKafka } from '../../src/brokers/kafka/listener.js';
import { IncrementalAlterConfigs } from '../../src/brokers/kafka/protocol/apis/admin.js';
import * as apis from '../../src/brokers/kafka/protocol/apis/share.js';
import { Errors } from '../../src/brokers/kafka/protocol/errors.js';
import { decodeResponse, encodeRequest } from '../../src/brokers/kafka/protocol/frames.js';
import type { Encodable } from '../../src/brokers/kafka/protocol/schema.js';
import type { ListenerOptions } from '../../src/listener/listener.js';
import { decodeBatch, type MachineFactory, type Node, type NodeOptions, readBatchHeader } from '../../src/main.js';
import { expecting, frameLength, KafkaClient, KafkaProducer, Refused } from './kafka-client.js';
import { type ModelConnection, Outage } from './model-client.js';
import type { Workload, WorkloadFactory, World } from './workloads.js';

const [TOPIC, GROUP] = ['jobs', 'workers'];
const PARTITIONS = [0, 1];
const LOCK_MS = 15_000;
const POLL_MS = 800;
const ANSWER_MS = POLL_MS + 1500;
const [ACCEPT, RELEASE, REJECT, RENEW] = [1, 2, 3, 4];
const CONFIGS = { 'auto.offset.reset': 'earliest', 'delivery.count.limit': 10, 'record.lock.duration.ms': LOCK_MS };
const PASSING: readonly number[] = [
  Errors.NOT_LEADER_OR_FOLLOWER,
  Errors.REPLICA_NOT_AVAILABLE,
  Errors.REQUEST_TIMED_OUT,
];

interface Job {
  /** The produced value, once acknowledged. */
  sent?: string;
  received?: string;
  /** The number of final acknowledgements that were sent for this record and not rejected. */
  finishes: number;
  confirmedAt?: number;
}

/** One partition's share session, on a connection of its own. */
interface Session {
  readonly connection: ModelConnection;
  readonly groupId: string;
  readonly memberId: string;
  readonly topicId: string;
  readonly partitionIndex: number;
  epoch: number;
}

type Taken = { readonly offset: number; readonly value: string; readonly deliveries: number };
type Acknowledgement = { readonly offset: number; readonly type: number };

class ShareWorkload implements Workload {
  readonly nodeOptions: Partial<NodeOptions>;
  readonly #world: World;
  /** The jobs by partition and offset. */
  readonly #jobs = PARTITIONS.map(() => new Map<number, Job>());
  #isDone = false;

  constructor(world: World) {
    this.#world = world;
    for (const what of ['confirmed', 'redelivered', 'refused acknowledgements', 'stalls']) world.count(what, 0);
    const offsets = world.random.pick(['dense', 'sparse'] as const);
    const create = kafkaMachines['share-groups'] as MachineFactory;
    this.nodeOptions = {
      machines: { ...kafkaMachines, 'share-groups': { create, snapshotBytes: 4096 } },
      topics: [{ name: TOPIC, partitions: PARTITIONS.length, offsets, segmentBytes: 1024 * 1024, flush: 'sync' }],
    };
  }

  listen(node: Node, options: ListenerOptions): Promise<unknown> {
    return listenKafka(node, options);
  }

  waitsFor(): string {
    return `the acknowledgement of ${this.#unfinished()} (last errors: ${this.#world.outages})`;
  }

  async run(): Promise<void> {
    const admin = this.#client('admin');
    await configure(admin, GROUP);
    const conduct = async (): Promise<void> => {
      await this.#produce(this.#client('producer'));
      while (!(await hasNoLag(admin))) await admin.process.sleep(500);
      assert.deepEqual(this.#unfinished(), [], 'the group has no lag, but nobody has acknowledged these records');
      this.#isDone = true;
    };
    await Promise.all([conduct(), ...['a', 'b', 'c'].map((name) => this.#work(this.#client(name)))]);
    for (const { sent, received } of this.#jobs.flatMap((jobs) => [...jobs.values()])) assert.equal(received, sent);
  }

  async probe(healthyIds: readonly number[]): Promise<void> {
    const client = this.#client(`probe${healthyIds.length}`);
    client.nodeIds = healthyIds;
    const producer = new KafkaProducer(client, null);
    await producer.init(0);
    await client.process.retry(async () => {
      const session = await open(client, GROUP);
      try {
        await producer.write([TOPIC, session.partitionIndex], [{ key: '', value: 'probe' }]);
        let taken: Taken[] = [];
        while (taken.length === 0) ({ taken } = await exchange(session, []));
        const { isConfirmed } = await exchange(session, [{ offset: taken[0]!.offset, type: ACCEPT }], {
          shareSessionEpoch: -1,
        });
        if (!isConfirmed) throw new Outage('the acknowledgement was refused');
      } finally {
        session.connection.close();
      }
    });
  }

  #client(name: string): KafkaClient {
    return new KafkaClient(this.#world.client(name), this.#world.nodeIds);
  }

  #job(partition: number, offset: number): Job {
    const jobs = this.#jobs[partition]!;
    return jobs.get(offset) ?? jobs.set(offset, { finishes: 0 }).get(offset)!;
  }

  #unfinished(): string[] {
    return this.#jobs.flatMap((jobs, partition) =>
      [...jobs].filter(([, { finishes }]) => finishes === 0).map(([offset]) => `${partition}@${offset}`),
    );
  }

  async #produce(client: KafkaClient): Promise<void> {
    const { random } = client.process;
    const producer = new KafkaProducer(client, null);
    await producer.init(0);
    for (let sent = 0; sent < 10 || !this.#world.isStopped; await client.process.sleep(random.below(1200))) {
      const partition = sent < 10 ? sent % 2 : random.pick(PARTITIONS);
      const messages = Array.from({ length: 1 + 2 * random.below(3) }, () => ({ key: '', value: `job ${sent++}` }));
      this.#world.sending();
      const offset = await producer.write([TOPIC, partition], messages);
      for (const [i, { value }] of messages.entries()) this.#job(partition, offset + i).sent = value;
      this.#world.count('acknowledged', messages.length);
    }
  }

  async #work(client: KafkaClient): Promise<void> {
    while (!this.#isDone) {
      await client.process.retry(async () => {
        if (this.#isDone) return;
        const session = await open(client, GROUP);
        await this.#consume(session, client).finally(() => session.connection.close());
      });
    }
  }

  async #consume(session: Session, { process }: KafkaClient): Promise<void> {
    const [world, { random }] = [this.#world, process];
    const jobAt = (offset: number): Job => this.#job(session.partitionIndex, offset);
    let acknowledgements: Acknowledgement[] = [];
    for (let rounds = 2 + random.below(8); rounds >= 0 && !this.#isDone; rounds--) {
      const finished = acknowledgements
        .filter(({ type }) => type === ACCEPT || type === REJECT)
        .map(({ offset }) => jobAt(offset));
      for (const job of finished) job.finishes++;
      if (finished.length > 0) world.sending();
      const isRenewAck = acknowledgements.some(({ type }) => type === RENEW);
      const sentAt = world.now;
      const { taken, isConfirmed, isRefused } = await exchange(session, acknowledgements, {
        ...{ maxRecords: 1 + random.below(4), shareAcquireMode: random.below(2) },
        ...(isRenewAck && { isRenewAck, maxRecords: 0, maxBytes: 0, minBytes: 0, maxWaitMs: 0 }),
        ...(rounds === 0 && { shareSessionEpoch: -1 }),
      });
      for (const job of isRefused ? finished : []) job.finishes--;
      for (const job of isConfirmed ? finished : []) {
        job.confirmedAt ??= world.now;
        world.count('confirmed');
      }
      if (isRefused) world.count('refused acknowledgements');
      acknowledgements = acknowledgements
        .filter(({ type }) => type === RENEW && isConfirmed)
        .map(({ offset }) => ({ offset, type: ACCEPT }));
      for (const { offset, value, deliveries } of taken) {
        const job = jobAt(offset);
        const wasConfirmed = (job.confirmedAt ?? sentAt) < sentAt || (isConfirmed && finished.includes(job));
        assert(!wasConfirmed, `"${value}" was delivered after its acknowledgement was confirmed`);
        job.received = value;
        if (deliveries > 1) world.count('redelivered');
        acknowledgements.push({
          offset,
          type: deliveries > 2 ? ACCEPT : random.pick([ACCEPT, ACCEPT, RELEASE, REJECT, RENEW]),
        });
      }
      if (world.isStopped || taken.some(({ deliveries }) => deliveries > 2)) continue;
      if (random.chance(0.05)) return;
      if (taken.length > 0 && random.chance(0.03)) {
        world.count('stalls');
        await process.sleep(LOCK_MS + 1000);
      }
    }
  }
}

async function configure(client: KafkaClient, resourceName: string): Promise<void> {
  const configs = Object.entries(CONFIGS).map(([name, value]) => ({ name: `share.${name}`, value: `${value}` }));
  await client.call([TOPIC, 0], IncrementalAlterConfigs, 1, {
    resources: [{ resourceType: 32, resourceName, configs }],
  });
}

async function hasNoLag(client: KafkaClient): Promise<boolean> {
  const request = { groups: [{ groupId: GROUP, topics: [{ topicName: TOPIC, partitions: PARTITIONS }] }] };
  const { groups } = await client.call({ keyType: 0, key: GROUP }, apis.DescribeShareGroupOffsets, 1, request);
  return groups[0]!.topics[0]!.partitions.every(({ lag }) => lag === 0);
}

/** Joins the group, and connects to the leader of one of the member's partitions. */
async function open(client: KafkaClient, groupId: string): Promise<Session> {
  const { name: memberId, random } = client.process;
  const request = { groupId, memberId, subscribedTopicNames: [TOPIC] };
  const joined = await client
    .call({ keyType: 0, key: groupId }, apis.ShareGroupHeartbeat, 1, request)
    .catch(expecting('UNKNOWN_MEMBER_ID', 'UNSUPPORTED_VERSION'));
  // A join can fail: the session may expire, and a new cluster raises its feature level only when all nodes are up.
  if (joined instanceof Refused) throw new Outage(joined.error);
  const { topicId, partitions } = joined.assignment!.topicPartitions[0]!;
  const partitionIndex = random.pick(partitions);
  const nodeId = await client.find([TOPIC, partitionIndex]);
  if (!client.nodeIds.includes(nodeId)) throw new Outage(`partition ${partitionIndex} is on node ${nodeId}`);
  return {
    connection: await client.process.connect(nodeId, frameLength),
    groupId,
    memberId,
    topicId,
    partitionIndex,
    epoch: 0,
  };
}

/** Sends one ShareFetch. The outcome of its acknowledgements may remain unknown. @throws Outage */
async function exchange(
  session: Session,
  acknowledgements: readonly Acknowledgement[],
  fields: Encodable<typeof apis.ShareFetch.request> = {},
) {
  const { connection, groupId, memberId, topicId, partitionIndex } = session;
  const acknowledgementBatches = acknowledgements.map(({ offset, type }) => ({
    firstOffset: offset,
    lastOffset: offset,
    acknowledgeTypes: [type],
  }));
  const request = {
    ...{ groupId, memberId, shareSessionEpoch: session.epoch++, maxRecords: 10, minBytes: 1, maxWaitMs: POLL_MS },
    ...{ topics: [{ topicId, partitions: [{ partitionIndex, acknowledgementBatches }] }], ...fields },
  };
  connection.write(
    Buffer.concat(encodeRequest(apis.ShareFetch, { version: 2, correlationId: 0, clientId: memberId }, request)),
  );
  const response = decodeResponse(apis.ShareFetch, 2, await connection.next(ANSWER_MS));
  // These errors mean that a delayed request from an earlier connection has replaced the share session.
  if (
    response.errorCode === Errors.SHARE_SESSION_NOT_FOUND ||
    response.errorCode === Errors.INVALID_SHARE_SESSION_EPOCH
  )
    throw new Outage('the session is gone');
  const result = response.responses[0]?.partitions[0];
  const [fetchError, ackError] = [result?.errorCode ?? 0, result?.acknowledgeErrorCode ?? 0];
  const isRefused = ackError === Errors.INVALID_RECORD_STATE;
  for (const code of [response.errorCode, fetchError, isRefused ? 0 : ackError])
    assert(
      code === 0 || PASSING.includes(code) || code === Errors.UNKNOWN_TOPIC_ID,
      `ShareFetch failed: ${JSON.stringify(response)}`,
    );
  if (fetchError !== 0 && acknowledgements.length === 0) throw new Outage(`ShareFetch: error ${fetchError}`);
  const values = new Map<number, string>();
  for (
    let rest = result?.records ?? Buffer.alloc(0);
    rest.length > 0;
    rest = rest.subarray(readBatchHeader(rest, 0).size)
  )
    for (const { offset, value } of decodeBatch(rest, 0)) values.set(offset, `${value}`);
  const taken: Taken[] = [];
  for (const { firstOffset, lastOffset, deliveryCount: deliveries } of result?.acquiredRecords ?? []) {
    for (let offset = firstOffset; offset <= lastOffset; offset++) {
      assert(values.has(offset), `offset ${offset} was acquired without its record`);
      taken.push({ offset, value: values.get(offset)!, deliveries });
    }
  }
  assert(request.shareAcquireMode !== 1 || taken.length <= request.maxRecords!, 'more records than the limit');
  return { taken, isRefused, isConfirmed: result !== undefined && ackError === 0 };
}

export const shareWorkload: WorkloadFactory = (world) => new ShareWorkload(world);
