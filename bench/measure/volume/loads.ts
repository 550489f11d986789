/** The load of `npm run measure -- volume`: records of 1 KiB with acks=all and flush=sync, on a warm cluster. */
import { CellProducer } from '../../clients/cell-producer.js';
import type { BenchCluster } from '../../cluster/cluster.js';
import { drained, Load } from '../../load/load.js';
import type { TargetProducer } from '../../load/target.js';
import { syncFileSystem } from '../../machine/yardstick.js';
import { RecordSource, runIdentity } from '../../payload/record-source.js';
import { templatesOf } from '../../payload/templates.js';
import { planFrom } from '../../plan/options.js';

export const RECORD_BYTES = 1024;
export const WINDOW = 8192;
const FIRST_LOAD_MS = 5000;
const templates = await templatesOf(planFrom({ preset: 'headline', size: '1k' }), RECORD_BYTES);

export const recordSource = (): RecordSource => new RecordSource(templates, runIdentity(1, 1));

export async function drive<T>(producer: TargetProducer, during: (load: Load) => Promise<T>): Promise<T> {
  const load = new Load([producer], recordSource(), WINDOW);
  const result = await during(load);
  await drained(load);
  await load.close();
  if (load.firstError !== undefined) throw load.firstError;
  return result;
}

export async function producerOf(cluster: BenchCluster, partitions: number): Promise<TargetProducer> {
  const topic = await cluster.topicFor({ flush: 'sync', partitions });
  return new CellProducer({ brokers: cluster.brokers, bufferBytes: 64 * 2 ** 20 }, topic, partitions);
}

/** Loads a new cluster for a while. The records of that load are deleted. */
export async function warmed(cluster: BenchCluster): Promise<BenchCluster> {
  const partitions = 12;
  await syncFileSystem(cluster.dataFolder(1));
  await drive(await producerOf(cluster, partitions), (load) => load.measure(FIRST_LOAD_MS));
  const topic = await cluster.topicFor({ flush: 'sync', partitions });
  const clear = async (_: unknown, i: number) => cluster.deleteRecords(topic, await cluster.endOffset(topic, i), i);
  await Promise.all(Array.from({ length: partitions }, clear));
  return cluster;
}
