/** Measures a consumer's lag from inside a node. */
import { VarveError } from '../../errors/errors.js';
import { LAG_READ_BYTES, lagFrom } from '../../record/consumer-lag.js';
import type { Cluster } from './cluster.js';

/** The lag of an offset; undefined if the partition has no leader, or the offset is beyond its end. */
export async function lagOf(
  cluster: Cluster,
  topic: string,
  index: number,
  committed: number,
): Promise<number | undefined> {
  try {
    const partition = cluster.forwardedPartition(cluster.localPartition(topic, index));
    const { offset: start } = await partition.offsetFor('start');
    const { lag } = await lagFrom(Math.max(start, committed), async (offset) => {
      const read = await partition.read(offset, { maxBytes: LAG_READ_BYTES });
      return { ...read, body: Buffer.concat(read.views) };
    });
    return lag;
  } catch (error) {
    if (error instanceof VarveError) return undefined;
    throw error;
  }
}
