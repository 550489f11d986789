/** Sends a trace to a cluster through real producers, on its schedule or at full speed. */
import { setImmediate as nextTurn, setTimeout as delay } from 'node:timers/promises';
import { sum } from '../../harness/statistics.js';
import type { ClientOptions } from '../../src/client/options.js';
import { Producer } from '../../src/client/producer/producer.js';
import type { FlushMode } from '../../src/disk/disk.js';
import { VarveError } from '../../src/errors/errors.js';
import type { BenchCluster, TopicReader } from '../cluster/cluster.js';
import type { Batching } from '../clients/client-settings.js';
import type { Client } from './batching.js';
import { type Arrival, arrivalAt, firstPart, recordBytes, type Workload } from '../load/workload.js';

export interface ReplayProducer {
  /** Sends with acks=all, and calls `done` once. It must be able to buffer `IN_FLIGHT_BYTES`. */
  send(record: Arrival, done: (error: Error | null) => void): void;
  close(): Promise<void>;
}

/** A topic with the workload's number of partitions, to which nobody else writes. */
export interface ReplayTarget {
  readonly topic: string;
  readonly reader: TopicReader;
  /** The client that its producers batch like. */
  readonly client: Client;
  producer(settings: Batching): Promise<ReplayProducer>;
  /** The most that producers with these settings may hold unacknowledged. Default: `IN_FLIGHT_BYTES`. */
  inFlightBytes?(settings: Batching): Promise<number>;
  /** The CPU time that the nodes have used so far. */
  nodesCpuMs?(): Promise<number>;
}

export interface Replayed {
  readonly records: number;
  /** From the first record until the last acknowledgement. */
  readonly seconds: number;
  /** Each record's time from when it was due until its acknowledgement. Empty at full speed. */
  readonly latenciesMs: readonly number[];
}

/** The most that all producers together hold unacknowledged. */
export const IN_FLIGHT_BYTES = 48 * 2 ** 20;
const IN_FLIGHT_RECORDS = 200_000;
const RECORDS_PER_TURN = 500;
/** A replay that is this far behind its schedule gives up. */
const BEHIND_MS_MAX = 2000;

export function varveProducer(options: ClientOptions, topic: string, settings: Batching): ReplayProducer {
  const producer = new Producer({ ...options, ...settings, bufferBytes: 2 * IN_FLIGHT_BYTES });
  return {
    send({ partition, key, value, headers }, done) {
      const record = { topic, key, value, ...(partition !== undefined && { partition }), ...(headers && { headers }) };
      if (!producer.enqueue(record, done)) done(new VarveError('OVERLOADED', "the producer's buffer is full"));
    },
    close: () => producer.close(),
  };
}

export async function localTarget(
  cluster: BenchCluster,
  partitions: number,
  flush: FlushMode = 'sync',
): Promise<ReplayTarget> {
  const topic = await cluster.topicFor({ flush, partitions });
  return {
    topic,
    reader: cluster,
    client: 'varve',
    producer: async (settings) => varveProducer({ brokers: cluster.brokers }, topic, settings),
    nodesCpuMs: async () => sum((await cluster.counters(topic)).nodes.map(({ cpu }) => cpu.userMs + cpu.systemMs)),
  };
}

/**
 * Sends the trace once on its schedule, or repeats it for `fullSpeedMs` as fast as the cluster takes it.
 * @throws the error of the first send that failed
 */
export async function replay(
  producers: readonly ReplayProducer[],
  workload: Workload,
  fullSpeedMs?: number,
  inFlightBytesMax = IN_FLIGHT_BYTES,
): Promise<Replayed> {
  const isPaced = fullSpeedMs === undefined;
  const latenciesMs: number[] = [];
  const beganMs = performance.now();
  const elapsedMs = (): number => performance.now() - beganMs;
  let [records, inFlight, inFlightBytes] = [0, 0, 0];
  let failure: Error | null = null;
  while (failure === null && (isPaced ? records < workload.trace.length : records === 0 || elapsedMs() < fullSpeedMs)) {
    const arrival = arrivalAt(workload, records);
    const earlyMs = isPaced ? arrival.atMs - elapsedMs() : 0;
    if (earlyMs < -BEHIND_MS_MAX && records > 0) break;
    if (earlyMs > 0 || inFlightBytes >= inFlightBytesMax || inFlight >= IN_FLIGHT_RECORDS) {
      await delay(Math.max(1, earlyMs));
      continue;
    }
    const bytes = recordBytes(arrival);
    inFlight += 1;
    inFlightBytes += bytes;
    producers[arrival.producer]!.send(arrival, (error) => {
      failure ??= error;
      inFlight -= 1;
      inFlightBytes -= bytes;
      if (isPaced) latenciesMs.push(elapsedMs() - arrival.atMs);
    });
    if (++records % RECORDS_PER_TURN === 0) await nextTurn();
  }
  while (failure === null && inFlight > 0) await delay(2);
  if (failure !== null) throw failure;
  return { records, seconds: elapsedMs() / 1000, latenciesMs };
}

/** Loads new nodes until the JIT has compiled their hot code. Before that, their p99 can miss a budget that they later keep. */
export async function warmUp(target: ReplayTarget, workload: Workload, settings: Batching, ms: number): Promise<void> {
  const producers = await Promise.all(Array.from({ length: workload.producers }, () => target.producer(settings)));
  try {
    await replay(producers, firstPart(workload, ms));
  } finally {
    await Promise.all(producers.map((producer) => producer.close()));
  }
}
