/** Flips one stored byte in the leader's segment file, and counts the records that a consumer can no longer read. */
import { closeSync, openSync, readdirSync, readSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { VarveError } from '../../src/errors/errors.js';
import { BATCH_HEADER_BYTES, baseOffsetAt, recordCountAt } from '../../src/record/record-batch.js';
import { replay, varveProducer } from '../advice/replay.js';
import type { Batching } from '../clients/client-settings.js';
import type { BenchCluster } from '../cluster/cluster.js';
import type { Workload } from '../load/workload.js';
import type { FlipLoss } from '../result/result.js';

/** A node does not verify a batch that it appended within the last 200 ms. */
const UNVERIFIED_MS = 300;
/** The part of a segment that is searched for the batch. */
const SEARCHED_BYTES = 16 * 2 ** 20;

/**
 * Writes the workload, which has one producer, with each setting to a partition of its own, and damages a batch of median size there.
 * @returns the loss of each setting
 * @throws VarveError if a byte could not be flipped
 */
export async function flipBytes(
  cluster: BenchCluster,
  settings: readonly Batching[],
  workload: Workload,
  replicas: number,
): Promise<FlipLoss[]> {
  const topic = await cluster.topicFor({ flush: 'sync', partitions: settings.length, replicas });
  const strike = async (one: Batching, partition: number): Promise<FlipLoss> => {
    const start = await cluster.endOffset(topic, partition);
    const producer = varveProducer({ brokers: cluster.brokers }, topic, one);
    const trace = workload.trace.map((arrival) => ({ ...arrival, partition }));
    await replay([producer], { ...workload, trace }).finally(() => producer.close());
    const end = await cluster.endOffset(topic, partition);
    const read = (from: number, into: Buffer[]): Promise<void> =>
      cluster.readBatches(
        topic,
        from,
        end,
        (batches) => into.push(...batches.map((batch) => Buffer.from(batch))),
        partition,
      );
    const written: Buffer[] = [];
    await read(start, written);
    const hit = written.toSorted((a, b) => recordCountAt(a, 0) - recordCountAt(b, 0))[written.length >> 1]!;
    await delay(UNVERIFIED_MS);
    flip(cluster.dataFolder(await cluster.leader(topic, partition)), `${topic}-${partition}`, hit);

    const found: Buffer[] = [];
    let unreadable = 0;
    for (const batch of written) {
      const isFound = (): boolean => found.some((other) => other.equals(batch));
      if (isFound()) continue;
      await read(baseOffsetAt(batch, 0), found).catch((error: VarveError) => {
        if (!['CORRUPT_LOG', 'CORRUPT_BATCH', 'TIMEOUT'].includes(error.code)) throw error;
      });
      if (!isFound()) unreadable += recordCountAt(batch, 0);
    }
    return { replicas, batchRecords: recordCountAt(hit, 0), unreadable };
  };
  return Promise.all(settings.map(strike));
}

function flip(dataFolder: string, logName: string, batch: Buffer): void {
  const segments = readdirSync(dataFolder)
    .filter((name) => name === logName || name.startsWith(`${logName}.`))
    .flatMap((log) => readdirSync(join(dataFolder, log)).map((name) => join(dataFolder, log, name)))
    .filter((path) => path.endsWith('.log'));
  const content = Buffer.alloc(SEARCHED_BYTES);
  const within = (BATCH_HEADER_BYTES + batch.length) >> 1;
  for (const path of segments) {
    const fd = openSync(path, 'r+');
    try {
      const at = content.subarray(0, readSync(fd, content)).indexOf(batch);
      if (at < 0) continue;
      writeSync(fd, Buffer.of(batch[within]! ^ 0xff), 0, 1, at + within);
      return;
    } finally {
      closeSync(fd);
    }
  }
  throw new VarveError(
    'INVALID_ARGUMENT',
    `no segment file of ${logName} holds the batch at offset ${baseOffsetAt(batch, 0)}`,
  );
}
