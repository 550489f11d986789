/** Topics, offsets and reads on any cluster that speaks Kafka's protocol. */
import { setTimeout as delay } from 'node:timers/promises';
import { untilReady } from '../../harness/server-process.js';
import {
  CreateTopics,
  DeleteRecords,
  DeleteTopics,
  DescribeConfigs,
} from '../../src/brokers/kafka/protocol/apis/admin.js';
import { Fetch, ListOffsets } from '../../src/brokers/kafka/protocol/apis/data.js';
import { InitProducerId } from '../../src/brokers/kafka/protocol/apis/transactions.js';
import { Errors } from '../../src/brokers/kafka/protocol/errors.js';
import { retry } from '../../src/concurrency/retry.js';
import { VarveError } from '../../src/errors/errors.js';
import type { HostAndPort } from '../../src/input/address.js';
import { printable } from '../../src/input/terminal-text.js';
import { ClusterReader } from '../../src/kafka-client/cluster-reader.js';
import { EARLIEST, KafkaCluster, LATEST, TOPIC_RESOURCE, wholeBatches } from '../../src/kafka-client/kafka-cluster.js';
import { lastOffsetAt } from '../../src/record/record-batch.js';
import { systemEnvironment } from '../../src/system/environment.js';
import { RETAINED_SEGMENT_BYTES, type TakeFetched } from '../cluster/cluster.js';
import { say } from '../machine/workspace.js';
import { type CellSettings, isIdempotent } from '../plan/plan.js';
import { type ClusterLayout, LAYOUT_CONFIGS, type TopicLayout } from './cluster-layout.js';
import {
  checked,
  errorName,
  KafkaConnection,
  type KafkaSecurity,
  TIMEOUT_MS,
} from '../../src/kafka-client/kafka-connection.js';
import { CompressionEstimate } from './compression-estimate.js';
import { KafkaProducer, type ProducerIdentity } from './kafka-producer.js';
import { RETENTION_MS, type RemoteClient, type RemoteShape, type RemoteTopic } from './remote-cluster.js';

const IDEMPOTENT_ONLY = { transactionalId: null, transactionTimeoutMs: TIMEOUT_MS };
const FETCH_BYTES = 4 * 2 ** 20;
/** How often a consumer looks for the leaders again without having received anything, and how long it waits before. */
const FOLLOW_RETRIES = { count: 20, ms: 500 };

export class KafkaClient extends KafkaCluster implements RemoteClient {
  readonly #leaders = new Map<string, Promise<HostAndPort[]>>();
  /**
   * The compression estimates by topic, codec and batch size. They are kept from one measurement to the next, as an application's
   * long-lived producer would keep them.
   */
  readonly #estimates = new Map<string, CompressionEstimate>();
  readonly distortions = new Map<string, string>();
  nodes = 0;

  static async connect(bootstrap: readonly HostAndPort[], security: KafkaSecurity): Promise<KafkaClient> {
    const client = new KafkaClient(bootstrap, security);
    client.nodes = (await client.metadata()).brokers.length;
    return client;
  }

  async createTopic(name: string, shape: RemoteShape): Promise<void> {
    const { partitions, replicas, flush, minInSyncReplicas, retentionMs } = shape;
    // A cluster's default may be compaction, which refuses records without a key.
    const configs = [
      { name: 'cleanup.policy', value: 'delete' },
      { name: 'retention.ms', value: `${retentionMs ?? RETENTION_MS}` },
      ...(retentionMs ? [{ name: 'segment.bytes', value: `${RETAINED_SEGMENT_BYTES}` }] : []),
      ...(flush === 'sync' ? [{ name: 'flush.messages', value: '1' }] : []),
      ...(minInSyncReplicas ? [{ name: 'min.insync.replicas', value: `${minInSyncReplicas}` }] : []),
    ];
    const topics = [{ name, numPartitions: partitions, replicationFactor: replicas, configs }];
    let isSent = false;
    await this.#reconnecting(async () => {
      const controller = await this.#controller();
      const isRepeat = isSent;
      isSent = true;
      const [created] = (await controller.request(CreateTopics, 3, { topics, timeoutMs: TIMEOUT_MS })).topics;
      // The request whose response was lost may have created it.
      if (!(isRepeat && created?.errorCode === Errors.TOPIC_ALREADY_EXISTS)) checked(`create topic ${name}`, created);
    });
    await this.#withFreshLeaders(name, `topic ${name} to open`, () => this.#requireOpen(name)).catch(
      (error: VarveError) => {
        // The topic exists now, so the caller must not take it for refused, and leave it behind. Its producer reports the missing right.
        if (error.code !== 'NOT_AUTHORIZED') throw error;
      },
    );
  }

  /** The metadata names a new partition's leader before that broker has opened the log. Until then, it refuses every request for it. */
  async #requireOpen(topic: string): Promise<void> {
    const { partitions } = checked('describe the topic', (await this.metadata([topic])).topics[0]);
    const led = partitions.map(({ partitionIndex: index, leaderId: leader }) => ({ topic, index, leader }));
    const refusal = (await new ClusterReader(this).offsets(led, LATEST)).find((found) => typeof found === 'string');
    if (refusal !== undefined) throw new Error(`a partition is ${refusal}`);
  }

  async deleteTopic(name: string): Promise<void> {
    const { responses } = await this.#reconnecting(async () =>
      (await this.#controller()).request(DeleteTopics, 3, { topicNames: [name], timeoutMs: TIMEOUT_MS }),
    );
    if (responses[0]?.errorCode !== Errors.UNKNOWN_TOPIC_OR_PARTITION) checked('delete it', responses[0]);
  }

  async producer(cell: CellSettings, topic: string): Promise<KafkaProducer> {
    // The producer never retries, so it must not start with leaders that have moved since an earlier measurement.
    this.#leaders.delete(topic);
    const [configs, identity] = await Promise.all([
      this.#reconnecting(() => this.#configs(topic)),
      isIdempotent(cell) ? this.#producerId() : undefined,
    ]);
    const connections = await this.#withFreshLeaders(topic, `the leaders of ${topic}`, () => this.#openLeaders(topic));
    const throttled = (ms: number): void =>
      this.#distort('quota', `The cluster throttled the producers (by ${ms} ms): raise this user's quota.`);
    for (const connection of connections) connection.onThrottle = throttled;
    const codec = configs['compression.type'] ?? 'producer';
    if (codec !== 'producer')
      this.#distort(
        'codec',
        `The brokers store every batch as ${codec} (compression.type), so codecs cannot be compared.`,
      );
    const key = `${topic} ${cell.compression} ${cell.batch}`;
    if (!this.#estimates.has(key)) this.#estimates.set(key, new CompressionEstimate());
    return new KafkaProducer(cell, topic, connections, this.#estimates.get(key)!, identity);
  }

  /** Opens a new connection to each leader. @returns them by partition */
  async #openLeaders(topic: string): Promise<KafkaConnection[]> {
    const leaders = await this.#leadersOf(topic);
    const open = (leader: HostAndPort): Promise<KafkaConnection> =>
      KafkaConnection.open(leader, this.security, this.closed);
    const opening = new Map([...new Set(leaders)].map((leader) => [leader, open(leader)]));
    return Promise.all(leaders.map((leader) => opening.get(leader)!)).catch((error: unknown) => {
      for (const each of opening.values())
        each.then(
          (connection) => connection.close(),
          () => {},
        );
      throw error;
    });
  }

  /** Before Kafka 2.8, idempotence needs a right of its own, and some other systems lack it. */
  allowsIdempotence(): Promise<boolean> {
    return this.#reconnecting(async () => {
      const broker = await this.anyBroker();
      if (!broker.apiKeys.includes(InitProducerId.key)) return false;
      const { errorCode } = await broker.request(InitProducerId, 1, IDEMPOTENT_ONLY);
      return errorCode === 0 || errorName(errorCode).startsWith('COORDINATOR_');
    });
  }

  /** A new broker has no ids to give out at first. */
  #producerId(): Promise<ProducerIdentity> {
    const ask = async (): Promise<ProducerIdentity> => {
      const response = await (await this.anyBroker()).request(InitProducerId, 1, IDEMPOTENT_ONLY);
      const { producerId, producerEpoch } = checked('get a producer id', response);
      return { producerId, producerEpoch };
    };
    return untilReady('a producer id', [], ask, TIMEOUT_MS);
  }

  async describeTopic(name: string): Promise<RemoteTopic> {
    const [topic] = (await this.#reconnecting(() => this.metadata([name]))).topics;
    const { partitions } = checked(`describe topic ${name}`, topic);
    return {
      leaders: partitions.map(({ leaderId }) => leaderId),
      replicas: partitions[0]?.replicaNodes.length ?? 0,
      configs: await this.#reconnecting(() => this.#configs(name)),
    };
  }

  /** The topics that the user may describe, with the number of their partitions. */
  async listTopics(): Promise<Map<string, number>> {
    const { topics } = await this.#reconnecting(() => this.metadata(null));
    return new Map(topics.map(({ name, partitions }) => [name!, partitions.length]));
  }

  layout(names: readonly string[]): Promise<ClusterLayout> {
    return this.#reconnecting(() => this.#readLayout(names));
  }

  async #readLayout(names: readonly string[]): Promise<ClusterLayout> {
    const metadata = await this.metadata(names);
    const racks = new Map(metadata.brokers.map(({ nodeId, rack }) => [nodeId, rack ?? '']));
    const connection = await this.anyBroker();
    const resources = names.map((resourceName) => ({
      resourceType: TOPIC_RESOURCE,
      resourceName,
      configurationKeys: LAYOUT_CONFIGS,
    }));
    const { results } = await connection.request(DescribeConfigs, 1, { resources });
    const described = new Map(results.map((result) => [result.resourceName, result]));
    const topics = metadata.topics.map(({ name, errorCode, isInternal, partitions }): TopicLayout => {
      const result = described.get(name!);
      const refused = errorCode || result?.errorCode;
      return {
        name: name!,
        isInternal,
        partitions: partitions
          .toSorted((a, b) => a.partitionIndex - b.partitionIndex)
          .map(({ leaderId, replicaNodes, isrNodes }) => ({
            leader: racks.has(leaderId) ? leaderId : undefined,
            replicas: replicaNodes,
            inSync: isrNodes,
          })),
        configs: Object.fromEntries(result?.configs.map(({ name, value }) => [name, value ?? undefined]) ?? []),
        refusal: refused ? errorName(refused) : undefined,
      };
    });
    if (topics.some(({ configs }) => 'varve.flush' in configs)) return { system: 'varve', racks, topics };
    // No request tells a broker's release, but Kafka 3.7 also brought version 16 of Fetch.
    const hasUncappedMinimum = connection.versionOf(Fetch, 0, 16) < 16;
    return { system: connection.isApacheKafka ? 'kafka' : 'unknown', hasUncappedMinimum, racks, topics };
  }

  endOffset(name: string, partition = 0): Promise<number> {
    return this.offsetAt(name, partition, LATEST);
  }

  offsetAt(name: string, partitionIndex: number, at: 'earliest' | number): Promise<number> {
    return this.#atLeader(name, partitionIndex, async (leader) => {
      const topics = [{ name, partitions: [{ partitionIndex, timestamp: at === 'earliest' ? EARLIEST : at }] }];
      const response = await leader.request(ListOffsets, 2, { replicaId: -1, topics });
      return checked('list offsets', response.topics[0]?.partitions[0]).offset;
    });
  }

  async readBatches(
    topic: string,
    start: number,
    end: number,
    take: (batches: Buffer[]) => void,
    partition = 0,
  ): Promise<void> {
    for (let fetchOffset = start; fetchOffset < end; ) {
      const batches = await this.#atLeader(topic, partition, async (leader) => {
        const topics = [{ topic, partitions: [{ partition, fetchOffset, partitionMaxBytes: FETCH_BYTES }] }];
        const { responses } = await leader.request(Fetch, 10, { maxWaitMs: 500, minBytes: 1, topics });
        const whole = wholeBatches(
          checked(`read topic ${topic}`, responses[0]?.partitions[0]).records ?? Buffer.alloc(0),
        );
        if (whole.length === 0) throw new Error(`no records at offset ${fetchOffset}`);
        return whole;
      });
      take(batches);
      fetchOffset = lastOffsetAt(batches.at(-1)!, 0) + 1;
    }
  }

  async follow(topic: string, starts: readonly number[], take: TakeFetched, signal: AbortSignal): Promise<void> {
    const positions = [...starts];
    let failures = 0;
    const advance: TakeFetched = (partition, batches, nextOffset) => {
      positions[partition] = nextOffset;
      failures = 0;
      take(partition, batches, nextOffset);
    };
    while (!signal.aborted) {
      const attempt = new AbortController();
      const ended = AbortSignal.any([signal, attempt.signal]);
      try {
        const leaders = await this.#leadersOf(topic);
        const fetches = [...new Set(leaders)].map(async (leader) => {
          const led = [...leaders.keys()].filter((partition) => leaders[partition] === leader);
          const connection = await KafkaConnection.open(leader, this.security, ended);
          connection.onThrottle = (ms) =>
            this.#distort('quota', `The cluster throttled the consumer (by ${ms} ms): raise this user's quota.`);
          for (;;) await fetchOnce(connection, topic, led, positions, advance);
        });
        await Promise.all(fetches);
      } catch (error) {
        attempt.abort();
        if (signal.aborted) return;
        const { code } = error as VarveError;
        failures += 1;
        if (code === 'NOT_AUTHORIZED' || code === 'OFFSET_OUT_OF_RANGE' || failures > FOLLOW_RETRIES.count) throw error;
        this.#leaders.delete(topic);
        await delay(FOLLOW_RETRIES.ms);
      }
    }
  }

  /** Deleting records only frees space early, and not every broker supports it, so errors are ignored. */
  deleteRecords(name: string, offset: number, partitionIndex = 0): Promise<void> {
    const body = { topics: [{ name, partitions: [{ partitionIndex, offset }] }], timeoutMs: 0 };
    return this.#atLeader(name, partitionIndex, async (leader) => {
      await leader.request(DeleteRecords, 1, body).catch(() => {});
    });
  }

  /** Warns at once, since a throttled run can take very long. */
  #distort(cause: string, sentence: string): void {
    if (!this.distortions.has(cause)) say(`warning: this run will give no advice. ${printable(sentence)}`);
    this.distortions.set(cause, sentence);
  }

  /** Empty if the user may not describe the topic's configuration. */
  async #configs(resourceName: string): Promise<RemoteTopic['configs']> {
    const resources = [{ resourceType: TOPIC_RESOURCE, resourceName, configurationKeys: null }];
    const { results } = await (await this.#controller()).request(DescribeConfigs, 1, { resources });
    return Object.fromEntries((results[0]?.configs ?? []).map(({ name, value }) => [name, value ?? undefined]));
  }

  /** Repeats a request that is not measured, if it has lost its connection. A broker's refusal is final. */
  #reconnecting<T>(ask: () => Promise<T>): Promise<T> {
    const when = ({ code }: VarveError): boolean => code === 'CONNECTION_LOST' && !this.closed.aborted;
    return retry(systemEnvironment, { when, timeoutMs: TIMEOUT_MS }, ask);
  }

  #atLeader<T>(topic: string, partition: number, ask: (leader: KafkaConnection) => Promise<T>): Promise<T> {
    return this.#withFreshLeaders(topic, `the leader of ${topic}-${partition}`, async () =>
      ask(await this.connection((await this.#leadersOf(topic))[partition]!)),
    );
  }

  /** Retries with fresh metadata: a new topic has no leaders at first. A missing right is not retried. */
  async #withFreshLeaders<T>(topic: string, awaited: string, ask: () => Promise<T>): Promise<T> {
    const attempt = async (): Promise<T | VarveError> => {
      try {
        return await ask();
      } catch (error) {
        this.#leaders.delete(topic);
        if (error instanceof VarveError && error.code === 'NOT_AUTHORIZED') return error;
        throw error;
      }
    };
    const outcome = await untilReady(awaited, [], attempt, TIMEOUT_MS);
    if (outcome instanceof VarveError) throw outcome;
    return outcome;
  }

  #leadersOf(topic: string): Promise<HostAndPort[]> {
    const find = async (): Promise<HostAndPort[]> => {
      const { brokers, topics } = await this.metadata([topic]);
      const leaders: HostAndPort[] = [];
      for (const { partitionIndex, leaderId } of checked('describe the topic', topics[0]).partitions) {
        const leader = brokers.find(({ nodeId }) => nodeId === leaderId);
        if (leader === undefined) throw new Error(`partition ${partitionIndex} has no leader`);
        leaders[partitionIndex] = leader;
      }
      return leaders;
    };
    if (!this.#leaders.has(topic)) this.#leaders.set(topic, find());
    return this.#leaders.get(topic)!;
  }

  async #controller(): Promise<KafkaConnection> {
    const { brokers, controllerId } = await this.metadata();
    return this.connection(brokers.find(({ nodeId }) => nodeId === controllerId) ?? brokers[0]!);
  }
}

/** One long poll for the partitions that a broker leads. */
async function fetchOnce(
  leader: KafkaConnection,
  topic: string,
  led: readonly number[],
  positions: readonly number[],
  take: TakeFetched,
): Promise<void> {
  const partitions = led.map((partition) => ({
    partition,
    fetchOffset: positions[partition]!,
    partitionMaxBytes: FETCH_BYTES,
  }));
  const { responses } = await leader.request(Fetch, 10, {
    maxWaitMs: 500,
    minBytes: 1,
    topics: [{ topic, partitions }],
  });
  for (const fetched of responses[0]?.partitions ?? []) {
    if (fetched.errorCode === Errors.OFFSET_OUT_OF_RANGE)
      throw new VarveError('OFFSET_OUT_OF_RANGE', `${topic}-${fetched.partitionIndex} no longer has the next record`);
    const batches = wholeBatches(checked(`read topic ${topic}`, fetched).records ?? Buffer.alloc(0));
    if (batches.length > 0) take(fetched.partitionIndex, batches, lastOffsetAt(batches.at(-1)!, 0) + 1);
  }
}
