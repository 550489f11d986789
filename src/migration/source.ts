/** The topics and records of the cluster that is copied. Every request only reads. */
import { DescribeConfigs } from '../brokers/kafka/protocol/apis/admin.js';
import { Fetch, ListOffsets, OffsetForLeaderEpoch } from '../brokers/kafka/protocol/apis/data.js';
import { Errors } from '../brokers/kafka/protocol/errors.js';
import { sleep, systemEnvironment } from '../system/environment.js';
import { VarveError } from '../errors/errors.js';
import { ClusterReader, FORBIDDEN, groupedBy, type Partition } from '../kafka-client/cluster-reader.js';
import { EARLIEST, KafkaCluster, LATEST, TOPIC_RESOURCE, wholeBatches } from '../kafka-client/kafka-cluster.js';
import { checked, errorOf, type KafkaConnection } from '../kafka-client/kafka-connection.js';
import type { AbortedRange } from '../record/aborted-records.js';
import { encodeEmptyBatch, MAX_LAST_OFFSET_DELTA } from '../record/empty-batch.js';
import { MAGIC, MAGIC_AT } from '../record/record-batch.js';
import { Stop } from './failures.js';

const FETCH_BYTES = 8 * 2 ** 20;
const TOPICS_PER_REQUEST = 200;
const DEFAULT_CONFIG = 5;
/** How often a fetch below the high watermark must be empty before that may count as a gap. */
const GAP_CONFIRMATIONS = 3;
/** Apache Kafka's and Confluent's switches for tiered storage. */
const TIERING_CONFIGS = ['remote.storage.enable', 'confluent.tier.enable'];
/** Asks ListOffsets for the record with the largest timestamp (KIP-734). */
const MAX_TIMESTAMP = { timestamp: -3, minVersion: 7 };

/** The leader is −1 while there is none. */
export interface SourcePartition extends Partition {
  /** All zeros before Kafka 2.8. */
  readonly topicId: string;
  readonly leaderEpoch: number;
}

export interface SourceTopic {
  readonly name: string;
  /** Names the cluster and the topic's id, so it changes if the topic is created again. */
  readonly origin: string;
  readonly isInternal: boolean;
  readonly replicas: number;
  readonly partitions: readonly SourcePartition[];
}

/** A topic's effective configs, including those that it inherits from its broker. */
export type SourceConfigs = ReadonlyMap<string, { readonly value: string; readonly isDefault: boolean }>;

export interface Bounds {
  readonly start: number;
  /** The last stable offset. */
  readonly stable: number;
  readonly end: number;
}

export interface Position {
  readonly partition: SourcePartition;
  readonly offset: number;
  readonly isCompacted: boolean;
}

export interface Fetched extends Bounds {
  readonly batches: Buffer[];
  /** Sorted by first offset. Only a read of committed records has any. */
  readonly aborted: readonly AbortedRange[];
  /** Set if the source has returned nothing, and the one batch stands in for a gap at the end of its log. */
  readonly isInferred?: boolean;
}

export interface FetchOptions {
  readonly partitionMaxBytes: number;
  readonly isCommitted?: boolean;
  readonly maxWaitMs?: number;
}

export class Source extends KafkaCluster {
  bytesPerSecond: number = Number.POSITIVE_INFINITY;
  #nextFetchMs = 0;
  readonly #emptyFetches = new Map<string, { readonly offset: number; readonly end: number; count: number }>();

  /** The topics that exist and that the user may describe, by name. @param names null for all */
  async topics(names: readonly string[] | null = null): Promise<Map<string, SourceTopic>> {
    const { clusterId, brokers, topics } = await this.metadata(names);
    const running = new Set(brokers.map(({ nodeId }) => nodeId));
    const found = topics
      .filter(({ partitions }) => partitions.length > 0)
      .map(
        ({ name, topicId, isInternal, partitions }): SourceTopic => ({
          name: name!,
          origin: `kafka ${clusterId} ${topicId}`,
          isInternal,
          replicas: Math.min(...partitions.map(({ replicaNodes }) => replicaNodes.length)),
          partitions: partitions
            .toSorted((a, b) => a.partitionIndex - b.partitionIndex)
            .map(({ partitionIndex: index, leaderId, leaderEpoch }) => {
              return { topic: name!, topicId, index, leader: running.has(leaderId) ? leaderId : -1, leaderEpoch };
            }),
        }),
      );
    return new Map(found.sort((a, b) => (a.name < b.name ? -1 : 1)).map((topic) => [topic.name, topic]));
  }

  async topic(name: string): Promise<SourceTopic> {
    const topic = (await this.topics([name])).get(name);
    if (topic === undefined) throw missingTopic();
    return topic;
  }

  async configs(names: readonly string[]): Promise<Map<string, SourceConfigs | VarveError>> {
    const found = new Map<string, SourceConfigs | VarveError>(names.map((name) => [name, unanswered]));
    for (let at = 0; at < names.length; at += TOPICS_PER_REQUEST) {
      const resources = names
        .slice(at, at + TOPICS_PER_REQUEST)
        .map((resourceName) => ({ resourceType: TOPIC_RESOURCE, resourceName, configurationKeys: null }));
      for (const result of (await (await this.anyBroker()).request(DescribeConfigs, 1, { resources })).results) {
        const configs = result.configs.flatMap(({ name, value, configSource }) =>
          value === null ? [] : [[name, { value, isDefault: configSource === DEFAULT_CONFIG }] as const],
        );
        const isForbidden = result.errorCode === Errors.TOPIC_AUTHORIZATION_FAILED;
        const error = isForbidden ? lacksRight('DescribeConfigs') : errorOf("describe the source's configs", result);
        found.set(result.resourceName, error ?? new Map(configs));
      }
    }
    return found;
  }

  async bounds(partitions: readonly SourcePartition[]): Promise<Bounds[]> {
    partitions.forEach(requireLeader);
    const list = async (timestamp: number, isolationLevel = 0): Promise<number[]> =>
      (await new ClusterReader(this).offsets(partitions, timestamp, isolationLevel)).map((found) => {
        if (typeof found !== 'string' && found.offset >= 0) return found.offset;
        throw new VarveError(
          found === FORBIDDEN ? 'NOT_AUTHORIZED' : 'NOT_LEADER',
          `the source's offsets are ${typeof found === 'string' ? found : 'unknown'}`,
        );
      });
    // The end is read before the stable offset, so that a new record does not look like an open transaction.
    const [starts, ends, stables] = [await list(EARLIEST), await list(LATEST), await list(LATEST, 1)];
    return ends.map((end, i) => ({ start: Math.min(starts[i]!, end), stable: Math.min(stables[i]!, end), end }));
  }

  /** The bytes of each partition on its leader's disk, if the source tells them. */
  async sizes(partitions: readonly SourcePartition[]): Promise<Map<SourcePartition, number>> {
    const led = partitions.filter(({ leader }) => leader >= 0);
    const sizes = await this.optional(async (cluster) => {
      await cluster.metadata();
      return new ClusterReader(cluster).sizes(led);
    });
    return new Map(sizes?.flatMap((bytes, i) => (typeof bytes === 'number' ? [[led[i]!, bytes]] : [])));
  }

  /** Where the present leader's log leaves an epoch (KIP-320); undefined if the source does not know. */
  async endOfEpoch(partition: SourcePartition, leaderEpoch: number): Promise<number | undefined> {
    const leader = await this.broker(requireLeader(partition));
    if (!leader.apiKeys.includes(OffsetForLeaderEpoch.key) || leader.versionOf(OffsetForLeaderEpoch, 2, 3) < 3)
      return undefined;
    const partitions = [{ partition: partition.index, currentLeaderEpoch: partition.leaderEpoch, leaderEpoch }];
    const { topics } = await leader.request(OffsetForLeaderEpoch, 3, {
      replicaId: -1,
      topics: [{ topic: partition.topic, partitions }],
    });
    const { endOffset } = checked("read the source's leader epochs", topics[0]?.partitions[0]);
    return endOffset < 0 ? undefined : endOffset;
  }

  /**
   * Reads partitions that have the same leader, which refuses another topic id or leader epoch than the given one.
   * @returns an answer for each position; undefined if a quota has withheld it
   */
  async fetch(positions: readonly Position[], options: FetchOptions): Promise<(Fetched | VarveError | undefined)[]> {
    const { partitionMaxBytes, isCommitted = false, maxWaitMs = 250 } = options;
    await this.#throttle();
    const leader = await this.broker(requireLeader(positions[0]!.partition));
    const hasIds = positions.every(({ partition }) => hasTopicId(partition));
    const version = hasIds && leader.versionOf(Fetch, 10, 13) === 13 ? 13 : 10;
    const keyOf = (each: { topic: string; topicId: string }): string => (version === 13 ? each.topicId : each.topic);
    const byTopic = [...groupedBy(positions, ({ partition }) => partition.topic).values()];
    const response = await leader.request(Fetch, version, {
      maxWaitMs,
      minBytes: 1,
      maxBytes: Math.ceil(Math.min(FETCH_BYTES, this.bytesPerSecond / 4)),
      isolationLevel: Number(isCommitted),
      topics: byTopic.map((some) => ({
        topic: some[0]!.partition.topic,
        topicId: some[0]!.partition.topicId,
        partitions: some.map(({ partition: { index, leaderEpoch }, offset }) => {
          return { partition: index, currentLeaderEpoch: leaderEpoch, fetchOffset: offset, partitionMaxBytes };
        }),
      })),
    });
    const parts = new Map(
      checked('read the source', response).responses.flatMap((topic) =>
        topic.partitions.map((part) => [`${keyOf(topic)} ${part.partitionIndex}`, part]),
      ),
    );
    const answers = new Map<Position, Fetched | VarveError>();
    let bytes = 0;
    for (const position of byTopic.flat()) {
      const key = `${keyOf(position.partition)} ${position.partition.index}`;
      const part = parts.get(key);
      if (part === undefined) continue;
      const { logStartOffset, lastStableOffset, highWatermark: end } = part;
      const stable = lastStableOffset < 0 ? end : lastStableOffset;
      const records = part.records ?? Buffer.alloc(0);
      bytes += records.length;
      const error = failureOf(position, part.errorCode, records);
      // Until a response has records, no size limit applies, so Kafka returns the next batch if there is one.
      const isConclusive = error === null && bytes === 0 && leader.isApacheKafka && response.throttleTimeMs === 0;
      const limit = isCommitted ? stable : end;
      const isInferred =
        isConclusive &&
        this.#countEmptyFetch(key, position, limit) &&
        !(await this.#mayHideRecords(leader, position, limit));
      const batches = isInferred ? [gapBatch(position.offset, limit)] : wholeBatches(records);
      const aborted = (part.abortedTransactions ?? []).toSorted((a, b) => a.firstOffset - b.firstOffset);
      answers.set(position, error ?? { batches, aborted, isInferred, start: Math.max(0, logStartOffset), stable, end });
    }
    this.#nextFetchMs =
      Math.max(this.#nextFetchMs, systemEnvironment.monotonic() - 250) + (1000 * bytes) / this.bytesPerSecond;
    return positions.map((position) => answers.get(position));
  }

  /** Reads one partition. The answer has a batch, unless the position is at the end. */
  async read(position: Position, options: FetchOptions): Promise<Fetched> {
    for (let attempt = 0; attempt < GAP_CONFIRMATIONS; attempt++) {
      const [answer] = await this.fetch([position], options);
      if (answer instanceof VarveError) throw answer;
      if (
        answer &&
        (answer.batches.length > 0 || position.offset >= (options.isCommitted ? answer.stable : answer.end))
      )
        return answer;
    }
    throw noRecordsAt(position.offset);
  }

  async #throttle(): Promise<void> {
    const leftMs = (): number => this.#nextFetchMs - systemEnvironment.monotonic();
    while (leftMs() > 0)
      await sleep(systemEnvironment, leftMs(), this.closed).catch(() =>
        Promise.reject(new Stop('the command has ended')),
      );
  }

  /**
   * The cleaner of Kafka 3 can remove a log's last batches, so that no fetch reaches the end (KAFKA-17076).
   * @returns whether this position has had enough empty fetches to suggest that
   */
  #countEmptyFetch(key: string, { offset, isCompacted }: Position, end: number): boolean {
    if (!isCompacted || offset >= end) return false;
    const last = this.#emptyFetches.get(key);
    const seen = last?.offset === offset && last.end === end ? last : { offset, end, count: 0 };
    this.#emptyFetches.set(key, seen);
    if (++seen.count < GAP_CONFIRMATIONS) return false;
    this.#emptyFetches.delete(key);
    return true;
  }

  /**
   * A fetch is also empty when a read from remote storage times out (KIP-1018). No request proves that a range has no records, but
   * ListOffsets can find one there: the log's first record, or its newest. An error counts as a find.
   */
  async #mayHideRecords(leader: KafkaConnection, { partition, offset }: Position, end: number): Promise<boolean> {
    const { topic: name, index: partitionIndex, leaderEpoch: currentLeaderEpoch } = partition;
    const configs = (await this.configs([name])).get(name)!;
    if (configs instanceof VarveError || TIERING_CONFIGS.some((each) => configs.get(each)?.value === 'true'))
      return true;
    const version = leader.versionOf(ListOffsets, 2, MAX_TIMESTAMP.minVersion);
    for (const timestamp of version < MAX_TIMESTAMP.minVersion ? [0] : [0, MAX_TIMESTAMP.timestamp]) {
      const topics = [{ name, partitions: [{ partitionIndex, currentLeaderEpoch, timestamp }] }];
      const found = (await leader.request(ListOffsets, version, { replicaId: -1, topics })).topics[0]?.partitions[0];
      if (found?.errorCode !== 0 || (offset <= found.offset && found.offset < end)) return true;
    }
    return false;
  }
}

function gapBatch(offset: number, end: number): Buffer {
  return encodeEmptyBatch(offset, Math.min(end - 1, offset + MAX_LAST_OFFSET_DELTA), -1);
}

const unanswered = new VarveError('TIMEOUT', 'the source has not answered');

export function noRecordsAt(offset: number): VarveError {
  return new VarveError(
    'TIMEOUT',
    `the source returns no records at offset ${offset}, before its end. Check its quotas and its remote storage. ` +
      'If compaction has removed the last records, write one more to that partition',
  );
}

export function missingTopic(): Stop {
  return new Stop('the source has no such topic, or its user lacks Describe on it');
}

function lacksRight(right: 'Read' | 'DescribeConfigs'): VarveError {
  return new VarveError('NOT_AUTHORIZED', `the source's user lacks ${right} on the topic`);
}

export function hasTopicId({ topicId }: SourcePartition): boolean {
  return /[^0]/.test(topicId);
}

/** Whether the patterns can match topics that they do not name. */
export function hasPrefixes(patterns: readonly string[]): boolean {
  return patterns.length === 0 || patterns.some((each) => each.endsWith('*'));
}

function requireLeader({ index, leader }: SourcePartition): number {
  if (leader < 0) throw new VarveError('NOT_LEADER', `partition ${index} has no leader on the source`);
  return leader;
}

function failureOf({ offset }: Position, errorCode: number, records: Buffer): VarveError | null {
  if (errorCode === Errors.TOPIC_AUTHORIZATION_FAILED) return lacksRight('Read');
  if (errorCode === Errors.OFFSET_OUT_OF_RANGE)
    return new VarveError('OFFSET_OUT_OF_RANGE', `the source no longer has offset ${offset}`);
  if ((records[MAGIC_AT] ?? MAGIC) < MAGIC)
    return new Stop(
      `offset ${offset} has the format of Kafka 0.10, which Varve does not store: delete such records, or use MirrorMaker`,
    );
  return errorOf('read the source', { errorCode });
}

/**
 * The names that a command works on. Internal topics match no prefix.
 * @param patterns names, or prefixes that end in "*"; none for all topics
 */
export function chosen(
  topics: Iterable<{ name: string; isInternal?: boolean }>,
  patterns: readonly string[],
): string[] {
  const prefixes =
    patterns.length === 0 ? [''] : patterns.flatMap((each) => (each.endsWith('*') ? each.slice(0, -1) : []));
  const matching = [...topics].filter(
    ({ name, isInternal }) => !isInternal && prefixes.some((each) => name.startsWith(each)),
  );
  const names = new Set([...patterns.filter((each) => !each.endsWith('*')), ...matching.map(({ name }) => name)]);
  if (names.size === 0) throw new VarveError('UNKNOWN_TOPIC', 'no topic matches, or this user may describe none');
  return [...names];
}
