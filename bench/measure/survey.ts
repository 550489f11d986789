/**
 * Surveys topics on three Kafka brokers, and then as many with ten times the partitions. The figures are compared with the bytes that
 * were written, and the savings with twin topics that Kafka recompresses. It exits with 1 if a limit is missed.
 */
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { whole } from '../../harness/report/format.js';
import { markdownTable } from '../../harness/report/table.js';
import { script } from '../../harness/script.js';
import { median, sum } from '../../harness/statistics.js';
import { inParallel } from '../../src/concurrency/in-parallel.js';
import { integerArgument } from '../../src/input/argument.js';
import { COMPRESSIONS, type Compression } from '../../src/record/types.js';
import { inWorkspace, say } from '../machine/workspace.js';
import { loadEvents } from '../payload/record-source.js';
import { install } from '../peers/install.js';
import { kafka, startKafka } from '../peers/kafka.js';
import type { TopicRow } from '../survey/survey.js';
import { DAY_MS } from '../remote/batch-sampler.js';
import { batchOf, JVM_FLAGS, KafkaTopics, type NewTopic } from './survey/kafka-topics.js';

const MIB = 2 ** 20;
const LIMITS = { seconds: 120, peakBytes: 512 * MIB, error: 0.15 };
const FACTOR = 10;
/** A third of each topic's batches is two days old. */
const BATCHES = 30;
const RUNS = 3;

const flags = script('measure survey', 'survey a real Kafka; needs Linux, a JDK, and Maven or KAFKA_HOME')
  .option('--topics <n>', 'topics in each survey', integerArgument(1, 5000), 400)
  .option('--keep', 'keep the data, the logs and the last page')
  .parse()
  .opts<{ topics: number; keep?: boolean }>();

const events = loadEvents().map((event) => Buffer.from(event));
const isOld = (batch: number): boolean => batch < BATCHES / 3;
let taken = 0;

function content(records: number, codec: Compression, isRandom = false): Promise<Buffer[]> {
  const value = (): Buffer => (isRandom ? randomBytes(500) : events[taken++ % events.length]!);
  return Promise.all(
    Array.from({ length: BATCHES }, (_, i) =>
      batchOf(Array.from({ length: records }, value), Date.now() - (isOld(i) ? 2 * DAY_MS : 0), codec),
    ),
  );
}

const contents = await Promise.all([
  ...COMPRESSIONS.flatMap((codec) => [1, 20, 150].map((records) => content(records, codec))),
  content(20, 'none', true),
]);
const contentOf = (topic: string): number => Number(topic.split('-').at(-1)) % contents.length;

async function fill(
  cluster: KafkaTopics,
  prefix: string,
  count: number,
  partitions: number,
  configs: NewTopic['configs'],
): Promise<void> {
  say(`filling ${count} topics ${prefix}-*`);
  const topics = Array.from({ length: count }, (_, i) => ({
    name: `${prefix}-${i}`,
    replicas: Array.from({ length: partitions }, (_, p) =>
      [0, 1, 2].slice(0, i % 7 ? 3 : 1).map((n) => 1 + ((i + p + n) % 3)),
    ),
    configs: { 'min.insync.replicas': i % 7 && i % 5 ? 2 : 1, ...configs },
  }));
  while (topics.length > 0) {
    const some = topics.splice(0, 50);
    await cluster.create(some);
    await inParallel(some, 8, async ({ name }) => {
      for (let at = 0; at < BATCHES; at += partitions)
        if (!(await cluster.write(name, contents[contentOf(name)]!.slice(at, at + partitions))))
          throw new Error(`${name} refuses writes`);
    });
  }
}

const jars = kafka.find() ?? join(install(kafka.server!, say), 'libs');
await inWorkspace(flags, async (workspace) => {
  const { address, servers } = await startKafka(jars, workspace, JVM_FLAGS, 'broker.session.timeout.ms=60000\n');
  say(`Kafka: ${address}`);
  const cluster = await KafkaTopics.connect(address, servers);
  await fill(cluster, 'zstd', contents.length, 1, { 'compression.type': 'zstd' });
  const twins = new Map(
    (await cluster.survey(workspace, 'zstd-*')).topics.map((row) => [contentOf(row.topic), row.stored!.bytes]),
  );
  const errorsOf = ({ topic, perDay, stored, sample }: TopicRow): number[] => {
    const sizes = contents[contentOf(topic)]!.map(({ length }) => length);
    return [
      Number(stored?.bytes) / sum(sizes),
      Number(perDay?.bytes) / sum(sizes.filter((_, i) => !isOld(i))),
      ((1 - Number(sample?.zstdSaving)) * sum(sizes)) / twins.get(contentOf(topic))!,
    ].map((ratio) => Math.abs(ratio - 1));
  };

  const rows = [
    [
      'Topics',
      'Partitions',
      'Seconds',
      'Peak MiB',
      'Requests',
      'MiB read',
      'Worst error: stored',
      'a day',
      'with zstd',
    ],
  ];
  const costs: number[][] = [];
  for (const partitions of [1, FACTOR]) {
    await fill(cluster, `p${partitions}`, flags.topics, partitions, {});
    const runs = [];
    while (runs.length < RUNS) runs.push(await cluster.survey(workspace, `p${partitions}-*`));
    const { topics, requests, fetchedBytes } = runs[0]!;
    const seconds = runs.map((run) => run.seconds);
    const peakBytes = Math.max(...runs.map((run) => run.peakBytes));
    const errors = [0, 1, 2].map((i) => Math.max(...topics.map((row) => errorsOf(row)[i]!)));
    if (!(median(seconds) < LIMITS.seconds && peakBytes < LIMITS.peakBytes && Math.max(...errors) < LIMITS.error))
      process.exitCode = 1;
    costs.push([median(seconds), peakBytes, requests, fetchedBytes]);
    rows.push([
      ...[topics.length, topics.length * partitions].map(whole),
      `${whole(median(seconds))} (${whole(Math.min(...seconds))}–${whole(Math.max(...seconds))})`,
      ...[peakBytes / MIB, requests, fetchedBytes / MIB].map(whole),
      ...errors.map((error) => `${(100 * error).toFixed(1)} %`),
    ]);
    say(rows.at(-1)!.join(' | '));
  }
  if (costs[1]!.some((cost, i) => cost > FACTOR * costs[0]![i]!)) process.exitCode = 1;
  process.stdout.write(`${markdownTable(rows, 0)}\n${process.exitCode ? 'FAILED' : 'All limits are kept.'}\n`);
  await cluster.client.close();
});
