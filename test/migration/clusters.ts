/** Two clusters with Kafka listeners, of which one plays the source of a migration. */
import { afterAll, beforeAll, expect, onTestFinished, vi } from 'vitest';
import {
  FindCoordinator,
  JoinGroup,
  LeaveGroup,
  OffsetCommit,
  OffsetFetch,
  SyncGroup,
} from '../../src/brokers/kafka/protocol/apis/groups.js';
import { ClusterClient } from '../../src/client/cluster-client.js';
import { resolveClientOptions } from '../../src/client/resolved-options.js';
import { wholeBatches } from '../../src/kafka-client/kafka-cluster.js';
import { KafkaConnection } from '../../src/kafka-client/kafka-connection.js';
import { BatchBuilder, type BatchProducer } from '../../src/main.js';
import { Copier, type TopicProgress } from '../../src/migration/copier.js';
import { Source } from '../../src/migration/source.js';
import type { Clusters } from '../../src/migration/target.js';
import { baseOffsetAt, stampBatch } from '../../src/record/record-batch.js';
import { type TestKafka, until, useKafka } from '../brokers/kafka/support/cluster.js';
import { varve } from '../cli/varve.js';
import { readAll } from '../tier/tiered-cluster.js';

/** Each record is "key=value", or only a key for a tombstone. */
export function batch(records: string, producer?: BatchProducer, timestamp = 1_700_000_000_000): Buffer {
  const builder = new BatchBuilder();
  for (const [key, value = null] of records.split(' ').map((each) => each.split('=')))
    builder.append(timestamp, key, value);
  return Buffer.from(builder.finish(producer));
}

export const inTransaction = (producerId: number, baseSequence = 0): BatchProducer => ({
  producerId,
  producerEpoch: 0,
  baseSequence,
  transactional: true,
});

export const marker = (producerId: number, result: 'commit' | 'abort') => ({
  producerId,
  producerEpoch: 0,
  coordinatorEpoch: 0,
  result,
});

export async function partitionOf(kafka: TestKafka, topic: string, index = 0) {
  return kafka.node(await kafka.leaderOf(topic, index)).partition(topic, index);
}

export const logOf = (kafka: TestKafka, topic: string) =>
  kafka.node().replicas.find(({ log }) => log.topic === topic)!.log;

export async function commit(
  kafka: TestKafka,
  groupId: string,
  name: string,
  committedOffset: number,
  committedMetadata = '',
) {
  const client = await kafka.connect();
  const topics = [{ name, partitions: [{ partitionIndex: 0, committedOffset, committedMetadata }] }];
  await until('the offset is committed', async () => {
    await client.send(FindCoordinator, 2, { key: groupId });
    return (await client.send(OffsetCommit, 7, { groupId, topics })).topics[0].partitions[0].errorCode === 0;
  });
}

export async function committed(kafka: TestKafka, groupId: string) {
  const { topics } = await (await kafka.connect()).send(OffsetFetch, 5, { groupId, topics: null });
  return topics.flatMap(({ partitions }) => partitions.map((each) => `${each.committedOffset}${each.metadata}`));
}

/** Shows each response of the source to `change`, until the test ends. @returns a function that ends this earlier */
export function intercept(change: (api: string, response, request) => unknown): () => void {
  const { request } = KafkaConnection.prototype;
  const spy = vi.spyOn(KafkaConnection.prototype, 'request').mockImplementation(async function (api, version, body) {
    const response = await request.call(this, api, version, body);
    await change(api.name, response, body);
    return response;
  });
  onTestFinished(() => spy.mockRestore());
  return () => spy.mockRestore();
}

export function useMigration(nodes = 1, nodeOptions = (_side: string) => ({})) {
  const [from, to] = ['from', 'to'].map((side) => useKafka({ nodes, node: nodeOptions(side) }));
  const warnings: string[] = [];
  const clusters = { warn: (text) => void warnings.push(text) } as Clusters;
  const brokers = () => to.nodes.map(({ options }) => `127.0.0.1:${options.listen.port}`);
  beforeAll(() => {
    const source = new Source(
      from.ids.map((id) => ({ host: '127.0.0.1', port: from.port(id) })),
      {},
    );
    Object.assign(clusters, { source, target: new ClusterClient(resolveClientOptions({ brokers: brokers() })) });
  });
  afterAll(() => {
    clusters.target.close();
    return clusters.source.close();
  });

  /** Runs `varve migrate`, and checks its exit code. @returns all that it has printed */
  async function migrate(exitCode: number, ...words: string[]): Promise<string> {
    const source = ['--from', from.bootstrap.join(), ...(words[0] === 'switch' ? ['--quiet-period', '0'] : [])];
    const { code, stdout, stderr } = await varve(
      'migrate',
      ...words,
      ...(words.includes('--force') ? [] : source),
      '--broker',
      brokers().join(),
    );
    expect(code, stdout + stderr).toBe(exitCode);
    return stdout + stderr;
  }

  /** Starts a copy that follows until the test ends. */
  function follow(...patterns: string[]) {
    const stop = new AbortController();
    const latest = new Map<string, TopicProgress>();
    const onProgress = (topics: readonly TopicProgress[]) => {
      for (const each of topics) latest.set(each.topic, each);
    };
    const ended = new Copier(clusters, { patterns, isOnce: false, signal: stop.signal, onProgress }).run();
    onTestFinished(async () => {
      stop.abort();
      await ended;
    });
    return { ended, latest };
  }

  /** Creates a topic on the source, with these batches in its first partition. */
  async function topicWith(settings: object, ...batches: string[]) {
    const { name } = await from.createTopic(settings);
    const partition = await partitionOf(from, name);
    for (const records of batches) await partition.append(batch(records));
    return { name, partition };
  }

  const reaches = (name: string, end: number, index = 0) =>
    until(`the copy ends at ${end}`, async () => (await partitionOf(to, name, index)).highWatermark === end);

  const copy = (name: string, exitCode = 0) => migrate(exitCode, 'copy', '--once', name);

  return { from, to, clusters, warnings, migrate, copy, follow, topicWith, reaches };
}

/** Replaces each batch that the source returns. */
export const changeBatches = (change: (bytes: Buffer, offset: number) => Buffer | []) =>
  intercept((api, { responses }) => {
    for (const part of api === 'Fetch' ? responses.flatMap(({ partitions }) => partitions) : [])
      part.records &&= Buffer.concat(wholeBatches(part.records).flatMap((each) => change(each, baseOffsetAt(each, 0))));
  });

export function at(offset: number, bytes: Buffer): Buffer {
  stampBatch(bytes, 0, offset, 0);
  return bytes;
}

/** Makes the source look like Kafka before 2.8. */
export function hideTopicIds(api: string, { topics }): void {
  for (const topic of api === 'Metadata' ? topics : []) topic.topicId = '0'.repeat(32);
}

export const contents = async (kafka: TestKafka, name: string) =>
  readAll(await partitionOf(kafka, name), 'read_committed');

/** Adds a member that reads the topic. @returns a function that lets it leave */
export async function join(kafka: TestKafka, groupId: string, topic: string, assignor = 'range') {
  const client = await kafka.connect();
  const metadata = Buffer.from([0, 0, 0, 0, 0, 1, 0, topic.length, ...Buffer.from(topic)]);
  const { memberId, generationId } = await client.send(JoinGroup, 2, {
    groupId,
    sessionTimeoutMs: 60_000,
    rebalanceTimeoutMs: 60_000,
    protocolType: 'consumer',
    protocols: [{ name: assignor, metadata }],
  });
  await client.send(SyncGroup, 1, { groupId, generationId, memberId, assignments: [] });
  return () => client.send(LeaveGroup, 1, { groupId, memberId });
}
