/**
 * Derives a workload from a topic's sample. A batch names its producer and a record has its send time, unless the application or the
 * broker chose otherwise. What the topic cannot tell must be given by a flag.
 */
import { Prng } from '../../harness/prng.js';
import { whole } from '../../harness/report/format.js';
import { sum } from '../../harness/statistics.js';
import { VarveError } from '../../src/errors/errors.js';
import type { Arrival, Workload } from '../load/workload.js';
import { type LastDay, type SampledBatch, type SampledClient, TopicSampler } from './sample.js';
import { RECORDS_MIN } from '../remote/batch-sampler.js';

export interface TopicQuestion extends Pick<Workload, 'partitions' | 'brokers' | 'p99BudgetMs'> {
  readonly topic: string;
  readonly rate?: number | undefined;
  readonly producers?: number | undefined;
  /** How long the topic's growth is watched. */
  readonly watchMs: number;
  /** Set for Varve's producer. It changes partition with each batch, which a sample cannot tell from round-robin. */
  readonly isSticky?: boolean;
}

export interface TopicWorkload {
  readonly workload: Workload;
  /** The stored batches of the workload's records. */
  readonly batches: readonly SampledBatch[];
  /** Undefined if the timestamps do not tell when the records came. */
  readonly lastDay: LastDay | undefined;
  /** What was assumed. */
  readonly notes: readonly string[];
}

interface Timing {
  readonly batches: readonly SampledBatch[];
  /** If set, the timestamps are not send times, and the records arrive at random with this rate. */
  readonly rate?: number;
  readonly lastDay?: LastDay;
  readonly notes: readonly string[];
}

/** Fewer new offsets than this give no reliable rate. */
const WATCHED_OFFSETS_MIN = 100;
/** Threads that share a producer can swap their send times by this much. */
const DISORDER_MS = 1000;
/** No producer keeps a batch open for this long. */
const BATCH_SPAN_MS = 10_000;
const CLOCK_SKEW_MS = 60_000;
/** The share of odd batches, such as those of a stall, that is tolerated. */
const ODD_SHARE = 0.05;
/** Two rates disagree if they differ by this factor. */
const RATES_APART = 3;

/** @throws VarveError INVALID_CONFIG, which names the flag to pass */
export async function topicWorkload(client: SampledClient, question: TopicQuestion): Promise<TopicWorkload> {
  const { batches, rate, lastDay, notes: timingNotes } = await timingOf(client, question);
  const notes = [...timingNotes];
  const random = new Prng(1);
  const owners = ownersOf(batches, question, random);
  const { firstMs, spanMs } = spanOf(batches);
  const durationMs = rate === undefined ? spanMs : (1000 * recordsIn(batches)) / rate;
  const stored = batches.flatMap(({ partition, records }, i) =>
    records.map(
      ({ timestamp, key, value, headers }): Arrival => ({
        atMs: timestamp - firstMs,
        producer: owners[i]!,
        partition,
        key,
        value,
        headers,
      }),
    ),
  );
  const { partitions, brokers = 3, p99BudgetMs } = question;
  const keyless = stored.filter(({ key }) => key === null);
  const isSticky = question.isSticky || staysOnPartitions(keyless, partitions);
  const trace = stored.map((one) => (isSticky && one.key === null ? { ...one, partition: undefined } : one));
  if (!isSticky && partitions > 1 && 2 * keyless.length > stored.length)
    notes.push(
      'Records without a key keep changing partition, and the figures keep that spread. A sticky partitioner would make a linger save more.',
    );
  const workload = {
    trace: (rate === undefined ? trace : atRandomTimes(trace, durationMs, random)).sort((a, b) => a.atMs - b.atMs),
    producers: 1 + trace.reduce((most, { producer }) => Math.max(most, producer), 0),
    durationMs,
    partitions,
    brokers,
    p99BudgetMs,
  };
  return { workload, batches, lastDay, notes };
}

/** Whether a producer's next record goes to the same partition far more often than by chance. Ties in time show no order. */
function staysOnPartitions(arrivals: readonly Arrival[], partitions: number): boolean {
  const ordered = arrivals.toSorted((a, b) => a.producer - b.producer || a.atMs - b.atMs);
  let [pairs, stays] = [0, 0];
  for (const [i, { producer, atMs, partition }] of ordered.entries()) {
    const next = ordered[i + 1];
    if (next?.producer !== producer || next.atMs === atMs) continue;
    pairs += 1;
    if (next.partition === partition) stays += 1;
  }
  return stays > (pairs * (1 + 1 / partitions)) / 2;
}

async function timingOf(client: SampledClient, { topic, partitions, rate, watchMs }: TopicQuestion): Promise<Timing> {
  const sampler = new TopicSampler(client, topic, partitions);
  const watched = await sampler.watch(rate === undefined ? watchMs : 0);
  const watchedAtMs = Date.now();
  const growth = watched.offsets >= WATCHED_OFFSETS_MIN ? (1000 * watched.offsets) / watched.ms : undefined;
  let doubt: string | undefined;
  if (rate === undefined) {
    const sampled = await sampler.byTime();
    const batches = afterCompaction(sampled);
    const isGone = batches.length < sampled.length && recordsIn(batches) < RECORDS_MIN;
    doubt = isGone
      ? 'compaction has removed some of its newest records'
      : doubtAboutTimes(batches, watched.offsets > 0, watchedAtMs);
    if (doubt === undefined)
      return { ...byTimestamps(batches, growth), lastDay: await sampler.lastDay(watchedAtMs, batches) };
  }
  const batches = await sampler.byOffset();
  if (recordsIn(batches) < RECORDS_MIN) {
    const state = batches.length === 0 ? 'is empty' : `gave only ${recordsIn(batches)} records, too few to tune`;
    throw invalid(
      `topic ${topic} ${state}; describe its workload instead: varve bench --preset start --rate <n> --partitions ${partitions} --payload <file>`,
    );
  }
  // Transaction markers take offsets too.
  const known = rate ?? (batches.some(({ header }) => header.isTransactional) ? undefined : growth);
  if (known === undefined)
    throw invalid(`cannot tell the rate of topic ${topic}: ${doubt}; pass --rate <records per second>`);
  const source = rate === undefined ? `the topic's growth while it was watched, because ${doubt}` : 'that of --rate';
  const notes = [`The rate is ${source}. Records are assumed to arrive at random times.`];
  if (batches.some(({ isThinned }) => isThinned))
    notes.push('Compaction has thinned the stored batches, so they are smaller than those that were sent.');
  return { batches, rate: known, notes };
}

function byTimestamps(batches: readonly SampledBatch[], growth: number | undefined): Timing {
  const { firstMs, spanMs } = spanOf(batches);
  const rate = (1000 * recordsIn(batches)) / spanMs;
  const notes: string[] = [];
  if (growth !== undefined && Math.max(growth / rate, rate / growth) > RATES_APART)
    notes.push(`The load is uneven: while it was watched, the topic grew by ${whole(growth)} records/s.`);
  if (batches.some(({ header }) => header.isLogAppendTime))
    return {
      batches,
      rate,
      notes: [...notes, 'The broker sets the timestamps, so records are assumed to arrive at random times.'],
    };
  const until = new Date(firstMs + spanMs).toISOString().replace(/\.\d+/, '');
  return {
    batches,
    notes: [
      ...notes,
      `The sample ends at ${until}. Its timestamps are taken as send times; if the application sets them, pass --rate.`,
    ],
  };
}

/** Why the timestamps cannot be the times at which the records were sent. */
function doubtAboutTimes(batches: readonly SampledBatch[], isLive: boolean, nowMs: number): string | undefined {
  const { firstMs, spanMs } = spanOf(batches);
  if (recordsIn(batches) < RECORDS_MIN || firstMs <= 0 || spanMs <= 1)
    return 'its timestamps are missing, alike or out of order';
  const aheadMs = firstMs + spanMs - nowMs;
  if (aheadMs > CLOCK_SKEW_MS || (isLive && aheadMs < -CLOCK_SKEW_MS))
    return 'its timestamps are event times, far from the present';
  if (batches.every(({ records }) => records.every(({ timestamp }) => timestamp % 1000 === 0)))
    return 'its timestamps are event times, in whole seconds';
  const latest = new Map<string, number>();
  const odd = batches.filter((batch) => {
    const queue = `${batch.partition} ${batch.header.producerId}`;
    let isOdd = spanOf([batch]).spanMs > BATCH_SPAN_MS;
    for (const { timestamp } of batch.records) {
      isOdd ||= timestamp < (latest.get(queue) ?? 0) - DISORDER_MS;
      latest.set(queue, timestamp);
    }
    return isOdd;
  });
  return odd.length > ODD_SHARE * batches.length
    ? 'its timestamps are event times, which jump within a batch or run backwards'
    : undefined;
}

/** The batches that are newer than every trace of compaction. */
function afterCompaction(batches: readonly SampledBatch[]): readonly SampledBatch[] {
  const cutMs = batches.reduce(
    (ms, { header, isThinned }) => (isThinned ? Math.max(ms, header.maxTimestamp) : ms),
    -Infinity,
  );
  return batches.filter(({ records }) => records[0]!.timestamp > cutMs);
}

/** The index of each batch's producer. */
function ownersOf(batches: readonly SampledBatch[], { topic, producers }: TopicQuestion, random: Prng): number[] {
  if (producers === undefined) {
    if (batches.filter(({ header }) => header.producerId < 0).length > ODD_SHARE * batches.length)
      throw invalid(
        `cannot count the producers of topic ${topic}: they are not idempotent, so their batches have no ids; pass --producers <n>`,
      );
    const ids = [...new Set(batches.map(({ header }) => header.producerId))];
    const indexes = new Map(ids.map((id, index) => [id, index]));
    return batches.map(({ header }) => indexes.get(header.producerId)!);
  }
  // A producer fills one batch of a partition at a time, so batches that overlap in time have different producers.
  const busyUntilMs = new Map<number, number>();
  return batches.map(({ partition, header }) => {
    const isBusy = (owner: number): boolean =>
      (busyUntilMs.get(partition * producers + owner) ?? 0) > header.baseTimestamp;
    let owner = random.below(producers);
    for (let tries = 1; tries < producers && isBusy(owner); tries += 1) owner = (owner + 1) % producers;
    busyUntilMs.set(partition * producers + owner, header.maxTimestamp);
    return owner;
  });
}

/** Spreads the records over the duration, and keeps the order of those that can share a batch. */
function atRandomTimes(trace: readonly Arrival[], durationMs: number, random: Prng): Arrival[] {
  const queues = new Map<string, Arrival[]>();
  for (const arrival of trace) {
    const name = `${arrival.partition} ${arrival.producer}`;
    if (!queues.has(name)) queues.set(name, []);
    queues.get(name)!.push(arrival);
  }
  return [...queues.values()].flatMap((queue) => {
    const times = Float64Array.from(queue, () => random.next() * durationMs).sort();
    return queue.map((arrival, i) => ({ ...arrival, atMs: times[i]! }));
  });
}

function spanOf(batches: readonly SampledBatch[]): { firstMs: number; spanMs: number } {
  let [firstMs, lastMs] = [Infinity, -Infinity];
  for (const { records } of batches) {
    for (const { timestamp } of records)
      [firstMs, lastMs] = [Math.min(firstMs, timestamp), Math.max(lastMs, timestamp)];
  }
  return { firstMs, spanMs: lastMs - firstMs + 1 };
}

function recordsIn(batches: readonly SampledBatch[]): number {
  return sum(batches.map(({ records }) => records.length));
}

function invalid(message: string): VarveError {
  return new VarveError('INVALID_CONFIG', message);
}
