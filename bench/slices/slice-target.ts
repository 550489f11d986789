/** A load's producers, which stay open through all of its slices, and what a slice needs to know of their cluster. */
import { sum } from '../../harness/statistics.js';
import { bufferBytesFor, CellProducer, producerOptions } from '../clients/cell-producer.js';
import type { BenchCluster, TopicReader } from '../cluster/cluster.js';
import type { TargetProducer } from '../load/target.js';
import type { SlicedLoad } from '../plan/main-table.js';
import type { CellSettings } from '../plan/plan.js';
import type { RemoteCluster } from '../remote/remote-cluster.js';

/** The cluster at one moment. */
export interface Observation {
  /** The sum of the topic's end offsets: on its slowest replicas, or of the committed records on the user's own cluster. */
  readonly stored: number;
  /** Changes with every election that is visible. */
  readonly term: number;
  /** The CPU time of each node so far. Empty for the user's own cluster. */
  readonly nodesCpuMs: readonly number[];
}

export interface SliceTarget {
  readonly settings: CellSettings;
  readonly reader: TopicReader;
  readonly topic: string;
  readonly producers: readonly TargetProducer[];
  readonly window: number;
  /** Set if a slow cluster's sockets would take in minutes of records with acks=0: the records per second that it has shown. */
  readonly slowPerSecond?: number;
  observe(): Promise<Observation>;
  /** Ends the work that a slice has left to the nodes, which would fall into the next one. */
  flush(): Promise<void>;
  /** Rejects once nothing more may be sent. */
  orStopped<T>(work: Promise<T>): Promise<T>;
}

export async function localTarget(
  cluster: BenchCluster,
  { settings, window }: SlicedLoad,
  maxRecordBytes: number,
): Promise<SliceTarget> {
  const topic = await cluster.topicFor(settings);
  const options = producerOptions(settings, cluster.bootstrap, bufferBytesFor(window, maxRecordBytes));
  const open = (): TargetProducer => new CellProducer(options, topic, settings.partitions);
  return {
    settings,
    reader: cluster,
    topic,
    producers: Array.from({ length: settings.producers ?? 1 }, open),
    window,
    async observe() {
      const { term, nodes } = await cluster.counters(topic);
      const ends = new Map<number, number>();
      for (const { topic: name, partition, logEnd } of nodes.flatMap(({ partitions }) => partitions))
        if (name === topic) ends.set(partition, Math.min(logEnd, ends.get(partition) ?? logEnd));
      return { stored: sum([...ends.values()]), term, nodesCpuMs: nodes.map(({ cpu }) => cpu.userMs + cpu.systemMs) };
    },
    flush: () => (settings.flush === 'sync' ? Promise.resolve() : cluster.flush()),
    orStopped: (work) => work,
  };
}

/**
 * The load is sized by what the cluster has shown.
 * @param hasWriters whether the window is a number of writers, which cannot be lowered
 * @returns undefined if the cluster is too slow for that many writers
 */
export async function remoteTarget(
  cluster: RemoteCluster,
  { settings, window: wanted }: SlicedLoad,
  maxRecordBytes: number,
  hasWriters: boolean,
): Promise<SliceTarget | undefined> {
  const { producers = 1, partitions = 1, recordBytes, acks, compression } = settings;
  const topic = await cluster.topicFor(settings);
  const bytes = await cluster.capacity.inFlightBytes(topic, wanted * producers * recordBytes, compression !== 'none');
  const window = Math.max(1, Math.floor(bytes / producers / recordBytes));
  if (hasWriters && window < wanted) return undefined;
  const slowBytesPerSecond = acks === 0 ? await cluster.capacity.slowBytesPerSecond(topic) : undefined;
  const open = (): Promise<TargetProducer> => cluster.producer(settings, topic, bufferBytesFor(window, maxRecordBytes));
  return {
    settings,
    reader: cluster.client,
    topic,
    producers: await Promise.all(Array.from({ length: producers }, open)),
    window,
    ...(slowBytesPerSecond !== undefined && { slowPerSecond: slowBytesPerSecond / recordBytes }),
    observe: async () => ({ stored: sum(await endsOf(cluster.client, topic, partitions)), term: 0, nodesCpuMs: [] }),
    flush: () => Promise.resolve(),
    orStopped: (work) => cluster.stopped.or(work),
  };
}

/** The end of each partition's committed records. */
export function endsOf(reader: TopicReader, topic: string, partitions: number): Promise<number[]> {
  return Promise.all(Array.from({ length: partitions }, (_, partition) => reader.endOffset(topic, partition)));
}
