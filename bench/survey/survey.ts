/**
 * Surveys the topics of a cluster that speaks Kafka's protocol. It takes them in groups, each with fresh metadata, so that memory is
 * bounded and leaders may move. Every topic gets a row, whatever goes wrong with it.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { inParallel } from '../../src/concurrency/in-parallel.js';
import { DAY_MS } from '../remote/batch-sampler.js';
import type { ClusterLayout, TopicLayout } from '../remote/cluster-layout.js';
import { EARLIEST, LATEST } from '../../src/kafka-client/kafka-cluster.js';
import type { KafkaClient } from '../remote/kafka-client.js';
import { type BatchSample, sampleBatches } from './batch-sample.js';
import {
  ClusterReader,
  FORBIDDEN,
  groupedBy,
  PARTITIONS_PER_REQUEST,
  type Partition,
  type Refusal,
} from '../../src/kafka-client/cluster-reader.js';
import type { Login } from './fix-commands.js';
import { riskNotes } from './risk-text.js';
import { type Durability, durabilityOf, quorumOf } from './risks.js';
import {
  type Amount,
  dailyBytes,
  hasSendTimes,
  isCompacted,
  type PartitionLog,
  sampledRanges,
  storedBytes,
} from './topic-volume.js';

/** A figure that cannot be known is absent, and a remark says why. */
export interface TopicRow extends Durability {
  readonly topic: string;
  readonly partitions: number;
  readonly perDay?: Amount | undefined;
  readonly stored?: Amount | undefined;
  readonly sample?: BatchSample | undefined;
  readonly savedBytesPerDay?: number | undefined;
  readonly remarks: readonly string[];
}

/** Holds no key and no value. */
export interface Survey {
  readonly cluster: string;
  readonly startedAt: string;
  readonly seconds: number;
  /** Requests for offsets, sizes and records. */
  readonly requests: number;
  readonly fetchedBytes: number;
  readonly notes: readonly string[];
  /** The largest saving comes first. */
  readonly topics: readonly TopicRow[];
}

/** A broker that is down is reported, and not waited for. */
const RECONNECTS = 2;

export type SurveyedClient = Pick<KafkaClient, 'layout' | 'broker'>;

const TOPICS_PER_GROUP = 100;
const PARALLEL_TOPICS = 4;
/** How long each group's end offsets are watched. */
const WATCH_MS = 500;

/** @param topics the number of partitions of each topic */
export async function survey(
  client: SurveyedClient,
  topics: ReadonlyMap<string, number>,
  login: Login,
  onProgress: (done: number, fetchedBytes: number) => void,
): Promise<Survey> {
  const [startedAt, beganMs] = [new Date().toISOString(), performance.now()];
  const reader = new ClusterReader(client, RECONNECTS);
  const rows = new Map<string, TopicRow>();
  const notes = new Set<string>();
  const unfinished = new Map(topics);
  let failure = 'no answer';
  // The second pass takes the topics whose leader moved or failed during the first.
  for (let pass = 0; pass < 2; pass += 1) {
    for (const names of groupsOf(unfinished)) {
      const layout = await client.layout(names).catch((error: Error) => error);
      if (layout instanceof Error) {
        failure = layout.message;
        break;
      }
      for (const note of riskNotes(layout, login)) notes.add(note);
      const logs = await readLogs(reader, layout);
      await inParallel(layout.topics, PARALLEL_TOPICS, async (topic) => {
        const { refusals, ...figures } = await figuresOf(reader, topic, logs.get(topic.name) ?? []);
        const { name, partitions } = topic;
        const remarks = [...refusals, ...figures.remarks, ...remarksOn(topic, layout)];
        rows.set(name, {
          topic: name,
          partitions: partitions.length,
          ...figures,
          remarks,
          ...durabilityOf(topic, layout, login),
        });
        if (refusals.every((refusal) => refusal === FORBIDDEN)) unfinished.delete(name);
        onProgress(rows.size, reader.fetchedBytes);
      });
    }
  }
  const missed = { remarks: [`unreachable: ${failure}`], risks: [], unknown: 'the cluster stopped answering' };
  return {
    cluster: login.kafka!,
    startedAt,
    seconds: (performance.now() - beganMs) / 1000,
    requests: reader.requests,
    fetchedBytes: reader.fetchedBytes,
    notes: [...notes],
    topics: Array.from(topics, ([topic, partitions]) => rows.get(topic) ?? { topic, partitions, ...missed }).sort(
      byRank,
    ),
  };
}

function byRank(a: TopicRow, b: TopicRow): number {
  const most = (of: (row: TopicRow) => number | undefined): number => (of(b) ?? 0) - (of(a) ?? 0);
  return (
    most((row) => row.savedBytesPerDay) ||
    most((row) => row.perDay?.bytes) ||
    most((row) => row.stored?.bytes) ||
    (a.topic < b.topic ? -1 : 1)
  );
}

function groupsOf(topics: ReadonlyMap<string, number>): string[][] {
  const groups: string[][] = [];
  let room = 0;
  for (const [name, partitions] of topics) {
    if (room <= 0 || groups.at(-1)!.length === TOPICS_PER_GROUP) {
      groups.push([]);
      room = 5 * PARTITIONS_PER_REQUEST;
    }
    groups.at(-1)!.push(name);
    room -= partitions;
  }
  return groups;
}

type Reading = PartitionLog | { readonly partition: Partition; readonly refusal: Refusal };

/** What the leaders say of their logs, by topic. */
async function readLogs(reader: ClusterReader, { topics }: ClusterLayout): Promise<Map<string, Reading[]>> {
  const partitions = topics.flatMap(({ name: topic, isInternal, partitions }) =>
    partitions.flatMap(({ leader }, index) => (leader === undefined || isInternal ? [] : { topic, index, leader })),
  );
  const earlierEnds = await reader.offsets(partitions, LATEST);
  await delay(WATCH_MS);
  const starts = await reader.offsets(partitions, EARLIEST);
  const ends = await reader.offsets(partitions, LATEST);
  const sizes = await reader.sizes(partitions);
  // This comes after the ends, so that it finds every new record that has its send time.
  const nowMs = Date.now();
  const days = await reader.offsets(partitions, nowMs - DAY_MS);
  const readings = partitions.map((partition, i): Reading => {
    const [earlier, start, end, day, size] = [earlierEnds[i]!, starts[i]!, ends[i]!, days[i]!, sizes[i]!];
    if (typeof start === 'string') return { partition, refusal: start };
    if (typeof end === 'string') return { partition, refusal: end };
    if (typeof day === 'string') return { partition, refusal: day };
    return {
      partition,
      start: Math.min(start.offset, end.offset),
      end: end.offset,
      firstOfDay: day.offset < 0 ? undefined : { offset: day.offset, ageMs: nowMs - day.timestamp },
      hasGrown: typeof earlier !== 'string' && end.offset > earlier.offset,
      bytes: typeof size === 'string' ? undefined : size,
    };
  });
  return groupedBy(readings, ({ partition }) => partition.topic);
}

async function figuresOf(
  reader: ClusterReader,
  { partitions, configs, refusal: undescribed }: TopicLayout,
  readings: readonly Reading[],
): Promise<Pick<TopicRow, 'perDay' | 'stored' | 'sample' | 'savedBytesPerDay' | 'remarks'> & { refusals: Refusal[] }> {
  const logs = readings.filter((reading) => 'end' in reading);
  const refusals = new Set(readings.flatMap((reading) => ('refusal' in reading ? reading.refusal : [])));
  const offline = partitions.filter(({ leader }) => leader === undefined).length;
  if (offline > 0) refusals.add(`offline: no leader for ${offline} of ${partitions.length} partitions`);
  if (partitions.length === 0) refusals.add(`unreadable: ${undescribed ?? 'no partitions'}`);
  if (logs.length === 0) return { refusals: [...refusals], remarks: [] };

  const ranges = sampledRanges(logs, configs);
  const { sample, refusal } = ranges.length > 0 ? await sampleBatches(reader, ranges, isCompacted(configs)) : {};
  if (refusal !== undefined) refusals.add(refusal);
  const isWhole = logs.length === partitions.length;
  const [perDay, stored] = [dailyBytes(logs, configs, sample), storedBytes(logs, configs, sample)].map(
    (amount): Amount | undefined => (isWhole ? amount : amount && { ...amount, basis: 'at-least' }),
  );
  const remarks = [
    ranges.length === 0 && isWhole && 'empty',
    ranges.length > 0 && isWhole && perDay?.bytes === 0 && 'no timestamp in the last 24 hours',
    !hasSendTimes(logs) && 'its timestamps are not send times',
    sample && !stored && 'compacted: its size needs Describe on the cluster',
  ].filter((remark) => typeof remark === 'string');
  const savedBytesPerDay = sample && perDay && Math.round(Math.max(0, sample.zstdSaving) * perDay.bytes);
  return { perDay, stored, sample, savedBytesPerDay, remarks, refusals: [...refusals] };
}

function remarksOn(topic: TopicLayout, layout: ClusterLayout): string[] {
  const codec = topic.configs['compression.type'] ?? 'producer';
  const isBlocked = topic.partitions.some(
    ({ leader, replicas, inSync }) => leader !== undefined && inSync.length < quorumOf(replicas.length, topic, layout),
  );
  const isAlwaysBlocked = topic.partitions.some(
    ({ replicas }) => replicas.length < quorumOf(replicas.length, topic, layout),
  );
  return [
    topic.isInternal && 'internal: not read',
    isAlwaysBlocked && 'refuses acks=all: min.insync.replicas exceeds its replicas',
    isBlocked && !isAlwaysBlocked && 'refuses acks=all now: too few replicas in sync',
    codec !== 'producer' && `the brokers enforce compression.type=${codec}`,
  ].filter((remark) => typeof remark === 'string');
}
