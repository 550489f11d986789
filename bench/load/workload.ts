/**
 * The load that advice is for: a trace of records with their arrival times. It is generated from a description, or sampled from a
 * topic. A trace stays in memory, and only its `WorkloadFacts` may enter a result.
 */
import { Prng } from '../../harness/prng.js';
import { bytes, whole } from '../../harness/report/format.js';
import { partitionOfKey } from '../../src/client/producer/partitioner.js';
import { invariant } from '../../src/errors/errors.js';
import type { Header } from '../../src/record/types.js';
import { type Arrivals, gapsOf } from './arrivals.js';

/** A record at the moment when the application hands it to a producer. */
export interface Arrival {
  /** Milliseconds since the start of the trace. */
  readonly atMs: number;
  /** The producer's index, from 0. */
  readonly producer: number;
  /** Undefined where the client's sticky partitioner chooses. */
  readonly partition: number | undefined;
  readonly key: Uint8Array | null;
  readonly value: Uint8Array | null;
  readonly headers?: readonly Header[];
}

export interface Workload {
  /** At least one record, in order of time. */
  readonly trace: readonly Arrival[];
  /** The time that the trace covers. A longer replay repeats it with this period. */
  readonly durationMs: number;
  readonly producers: number;
  readonly partitions: number;
  /** The number of brokers that lead the partitions. Default: 3. */
  readonly brokers?: number;
  /** The longest acceptable p99 from handing a record over until its acknowledgement. */
  readonly p99BudgetMs: number;
}

export interface StatedWorkload extends Pick<Workload, 'producers' | 'partitions' | 'p99BudgetMs'> {
  /** Records per second over all producers. */
  readonly ratePerSecond: number;
  /** The number of distinct keys, which are equally frequent; 0 for records without a key. */
  readonly keys: number;
  /** The share of the records that have one hot key instead. Default: 0. */
  readonly hotKeyShare?: number;
  readonly arrivals: Arrivals;
}

export interface WorkloadFacts extends Omit<StatedWorkload, 'keys' | 'hotKeyShare' | 'arrivals'> {
  readonly isKeyed: boolean;
  /** The mean size of a value. */
  readonly valueBytes: number;
  /** The size of the largest record, with its key and headers. */
  readonly maxRecordBytes: number;
}

export const ORDINARY_WORKLOAD: StatedWorkload = {
  ratePerSecond: 1000,
  producers: 3,
  partitions: 24,
  keys: 10_000,
  arrivals: 'poisson',
  p99BudgetMs: 250,
};

const TRACE_SECONDS = 10;
const TRACE_RECORDS_MIN = 2000;
const TRACE_RECORDS_MAX = 200_000;

/** The usual size of a record's lengths, deltas and attributes. */
const RECORD_OVERHEAD_BYTES = 9;

export function recordBytes({ key, value, headers = [] }: Arrival): number {
  const headerBytes = headers.reduce((sum, header) => sum + 2 + header.key.length + (header.value?.length ?? 0), 0);
  return RECORD_OVERHEAD_BYTES + (key?.length ?? 0) + (value?.length ?? 0) + headerBytes;
}

/** Generates a trace. The same arguments give the same trace. */
export function statedWorkload(stated: StatedWorkload, values: readonly Uint8Array[]): Workload {
  invariant(values.length > 0, 'a workload has values');
  const { ratePerSecond, producers, partitions, keys, hotKeyShare = 0, p99BudgetMs } = stated;
  const random = new Prng(1);
  const length = Math.min(TRACE_RECORDS_MAX, Math.max(TRACE_RECORDS_MIN, Math.round(TRACE_SECONDS * ratePerSecond)));
  const nextGap = gapsOf(stated.arrivals, 1000 / ratePerSecond, () => random.next());
  const gaps = Array.from({ length }, nextGap);
  const durationMs = (1000 * length) / ratePerSecond;
  const scale = durationMs / (gaps.reduce((sum, gap) => sum + gap) || 1);
  // Records that can share a batch take consecutive values. A value that came twice in a batch would compress to nothing.
  const cursors = new Map<number, number>();
  let nowMs = 0;
  const trace = gaps.map((gap, i): Arrival => {
    const atMs = nowMs;
    nowMs += gap * scale;
    const producer = stated.arrivals === 'poisson' ? random.below(producers) : i % producers;
    const key = keys === 0 ? null : Buffer.from(`key-${random.next() < hotKeyShare ? 0 : random.below(keys)}`);
    const partition = key === null ? undefined : partitionOfKey(key, partitions);
    const queue = producer * partitions + (partition ?? 0);
    const cursor = cursors.get(queue) ?? random.below(values.length);
    cursors.set(queue, cursor + 1);
    return { atMs, producer, partition, key, value: values[cursor % values.length]! };
  });
  return { trace, durationMs, producers, partitions, p99BudgetMs };
}

/** The `n`th record of the trace, repeated without end. Each repetition shifts the values, so that a batch does not get the same ones again. */
export function arrivalAt({ trace, durationMs }: Workload, n: number): Arrival {
  const pass = Math.floor(n / trace.length);
  const arrival = trace[n % trace.length]!;
  if (pass === 0) return arrival;
  return { ...arrival, atMs: arrival.atMs + pass * durationMs, value: trace[(n + pass) % trace.length]!.value };
}

/** The first `ms` of the repeated trace, counted from its first record, and shortened if that would be too many records. */
export function firstPart(workload: Workload, ms: number): Workload {
  const trace: Arrival[] = [];
  for (;;) {
    const arrival = arrivalAt(workload, trace.length);
    const atMs = arrival.atMs - workload.trace[0]!.atMs;
    if (atMs >= ms || trace.length === TRACE_RECORDS_MAX)
      return { ...workload, trace, durationMs: Math.min(ms, atMs || ms) };
    trace.push({ ...arrival, atMs });
  }
}

export function factsOf({ trace, durationMs, producers, partitions, p99BudgetMs }: Workload): WorkloadFacts {
  return {
    ratePerSecond: (1000 * trace.length) / durationMs,
    producers,
    partitions,
    isKeyed: trace.some(({ key }) => key !== null),
    valueBytes: Math.round(trace.reduce((sum, { value }) => sum + (value?.length ?? 0), 0) / trace.length),
    maxRecordBytes: trace.reduce((most, arrival) => Math.max(most, recordBytes(arrival)), 0),
    p99BudgetMs,
  };
}

export function workloadText(facts: WorkloadFacts): string {
  const counted = (count: number, what: string): string => `${count} ${what}${count === 1 ? '' : 's'}`;
  const rate = facts.ratePerSecond < 10 ? Number(facts.ratePerSecond.toPrecision(2)) : whole(facts.ratePerSecond);
  return (
    `${rate} records/s of ${bytes(facts.valueBytes)} ${facts.isKeyed ? 'with' : 'without'} keys, ` +
    `${counted(facts.producers, 'producer')}, ${counted(facts.partitions, 'partition')}, p99 within ${facts.p99BudgetMs} ms`
  );
}
