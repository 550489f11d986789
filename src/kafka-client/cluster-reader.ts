/**
 * Requests to partition leaders, for surveys and migrations. They only read, name many partitions at once, and keep to a rate. A partition that
 * cannot be read gets a reason instead of an exception, and a broker that hangs is waited for only once.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { DescribeLogDirs } from '../brokers/kafka/protocol/apis/admin.js';
import { Fetch, ListOffsets } from '../brokers/kafka/protocol/apis/data.js';
import { VarveError } from '../errors/errors.js';
import { type KafkaCluster, wholeBatches } from './kafka-cluster.js';
import { errorName, type KafkaConnection, TIMEOUT_MS } from './kafka-connection.js';

export interface Partition {
  readonly topic: string;
  readonly index: number;
  readonly leader: number;
}

/** Why a partition could not be read. */
export type Refusal = string;

/** Both are −1 if no record is as new as the time that was asked for. */
export interface FoundOffset {
  readonly offset: number;
  readonly timestamp: number;
}

export const FORBIDDEN: Refusal = 'forbidden: this user lacks Read';
const BYTES_PER_SECOND = 8 * 2 ** 20;
/** A broker exceeds this for one whole batch, but only in a request's first partition. So each fetch names one. */
const FETCH_BYTES = 32 * 1024;
/** Each fetch counts as at least this much, which bounds the rate of requests too. */
const LEAST_CHARGE_BYTES = 8 * 1024;
export const PARTITIONS_PER_REQUEST = 1000;
const THROTTLED_ATTEMPTS = 5;
const HUNG_MS = 5000;

type ByTopic = readonly (readonly [topic: string, indexes: number[]])[];
type Answers<T> = (readonly [topic: string, index: number, answer: T | Refusal])[];

export class ClusterReader {
  readonly #client: Pick<KafkaCluster, 'broker'>;
  readonly #repeats: number;
  readonly #hung = new Map<number, Refusal>();
  #nextFetchMs = 0;
  requests = 0;
  fetchedBytes = 0;

  /** @param repeats how often a request is repeated if its connection is lost; none for a caller that repeats its own calls */
  constructor(client: Pick<KafkaCluster, 'broker'>, repeats = 0) {
    this.#client = client;
    this.#repeats = repeats;
  }

  /** @param isolationLevel with 1, the latest offset is the last stable one */
  offsets(partitions: readonly Partition[], timestamp: number, isolationLevel = 0): Promise<(FoundOffset | Refusal)[]> {
    return this.#ofEach<FoundOffset>(partitions, async (leader, wanted) => {
      const topics = wanted.map(([name, indexes]) => ({
        name,
        partitions: indexes.map((partitionIndex) => ({ partitionIndex, timestamp })),
      }));
      const response = await leader.request(ListOffsets, 2, { replicaId: -1, isolationLevel, topics });
      return response.topics.flatMap(({ name, partitions }) =>
        partitions.map((found) => [name, found.partitionIndex, refusalOf(found.errorCode) ?? found] as const),
      );
    });
  }

  /** The bytes of each leader's log. This needs Describe on the cluster. */
  sizes(partitions: readonly Partition[]): Promise<(number | Refusal)[]> {
    return this.#ofEach<number>(partitions, async (leader, wanted) => {
      if (!leader.apiKeys.includes(DescribeLogDirs.key)) return [];
      const topics = wanted.map(([topic, partitions]) => ({ topic, partitions }));
      const { results } = await leader.request(DescribeLogDirs, 1, { topics });
      return results
        .flatMap((directory) => directory.topics)
        .flatMap(({ name, partitions }) =>
          partitions
            .filter((log) => !log.isFutureKey)
            .map((log) => [name, log.partitionIndex, log.partitionSize] as const),
        );
    });
  }

  /** Whole batches, from the one that holds the offset. */
  async fetch({ topic, index, leader }: Partition, fetchOffset: number): Promise<Buffer[] | Refusal> {
    const topics = [{ topic, partitions: [{ partition: index, fetchOffset, partitionMaxBytes: FETCH_BYTES }] }];
    for (let attempt = 0; attempt < THROTTLED_ATTEMPTS; attempt += 1) {
      while (performance.now() < this.#nextFetchMs) await delay(this.#nextFetchMs - performance.now());
      const response = await this.#ask(leader, (to) => to.request(Fetch, 10, { maxWaitMs: 500, minBytes: 1, topics }));
      if (typeof response === 'string') return response;
      const part = response.responses[0]?.partitions[0];
      const records = part?.records ?? Buffer.alloc(0);
      this.fetchedBytes += records.length;
      const chargeMs = (1000 * Math.max(LEAST_CHARGE_BYTES, records.length)) / BYTES_PER_SECOND;
      const throttledMs = Math.min(TIMEOUT_MS, response.throttleTimeMs);
      this.#nextFetchMs = Math.max(this.#nextFetchMs, performance.now() + throttledMs) + chargeMs;
      // Kafka answers a client that is over its quota without any partition (KIP-219).
      if (records.length > 0 || throttledMs === 0)
        return refusalOf(part?.errorCode ?? response.errorCode) ?? wholeBatches(records);
    }
    return "throttled: this user's quota is used up";
  }

  /** Asks all leaders at once. @returns the answers in the order of the partitions */
  async #ofEach<T>(
    partitions: readonly Partition[],
    ask: (leader: KafkaConnection, wanted: ByTopic) => Promise<Answers<T>>,
  ): Promise<(T | Refusal)[]> {
    const answers = new Map<string, T | Refusal>();
    const askLeader = async ([leader, led]: [number, Partition[]]): Promise<void> => {
      while (led.length > 0) {
        const some = led.splice(0, PARTITIONS_PER_REQUEST);
        const byTopic = groupedBy(some, ({ topic }) => topic);
        const wanted: ByTopic = Array.from(byTopic, ([topic, all]) => [topic, all.map(({ index }) => index)]);
        const got = await this.#ask(leader, (to) => ask(to, wanted));
        if (typeof got === 'string')
          for (const { topic, index } of some) answers.set(`${leader} ${index} ${topic}`, got);
        else for (const [topic, index, answer] of got) answers.set(`${leader} ${index} ${topic}`, answer);
      }
    };
    await Promise.all(
      Array.from(
        groupedBy(partitions, ({ leader }) => leader),
        askLeader,
      ),
    );
    return partitions.map(
      ({ leader, topic, index }) => answers.get(`${leader} ${index} ${topic}`) ?? 'unreadable: no answer',
    );
  }

  async #ask<T extends object>(
    broker: number,
    ask: (to: KafkaConnection) => Promise<T>,
    repeats = this.#repeats,
  ): Promise<T | Refusal> {
    if (this.#hung.has(broker)) return this.#hung.get(broker)!;
    const beganMs = performance.now();
    this.requests += 1;
    try {
      return await ask(await this.#client.broker(broker));
    } catch (error) {
      const refusal = `unreachable: broker ${broker}, ${(error as Error).message.split(';')[0]}`;
      if (performance.now() - beganMs > HUNG_MS) this.#hung.set(broker, refusal);
      const isLost = error instanceof VarveError && error.code === 'CONNECTION_LOST';
      return isLost && repeats > 0 ? this.#ask(broker, ask, repeats - 1) : refusal;
    }
  }
}

function refusalOf(errorCode: number): Refusal | undefined {
  if (errorCode === 0) return undefined;
  const name = errorName(errorCode);
  return name === 'TOPIC_AUTHORIZATION_FAILED' ? FORBIDDEN : `unreadable: ${name}`;
}

export function groupedBy<T, K>(items: readonly T[], keyOf: (item: T) => K): Map<K, T[]> {
  const groups = new Map<K, T[]>();
  for (const item of items) {
    const key = keyOf(item);
    if (!groups.has(key)) groups.set(key, []);
    groups.get(key)!.push(item);
  }
  return groups;
}
