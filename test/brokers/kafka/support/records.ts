/** Shorthands for writing and reading one partition through a `RawClient`. */
import { Fetch, Produce } from '../../../../src/brokers/kafka/protocol/apis/data.js';
import { BatchBuilder, type BatchProducer, decodeBatch, readBatchHeader } from '../../../../src/main.js';
import type { RawClient } from './client.js';

export function batchOf(values: readonly string[], producer?: BatchProducer, timestamp = Date.now()): Buffer {
  const builder = new BatchBuilder();
  for (const value of values) builder.append(timestamp, value, value);
  return Buffer.from(builder.finish(producer));
}

/** @returns the partition's result */
export async function produce(
  client: RawClient,
  name: string,
  records: Buffer | null,
  { index = 0, version = 9, acks = -1, transactionalId = null as string | null } = {},
) {
  const topicData = [{ name, partitionData: [{ index, records }] }];
  const { responses } = await client.send(Produce, version, { transactionalId, acks, timeoutMs: 60_000, topicData });
  return responses[0]!.partitionResponses[0]!;
}

/** @returns the partition's result, with the values of its records, including those of aborted transactions */
export async function fetchFrom(
  client: RawClient,
  topic: string,
  fetchOffset: number,
  {
    partition = 0,
    version = 12,
    isolationLevel = 0,
    maxWaitMs = 0,
    minBytes = 1,
    currentLeaderEpoch = -1,
    rackId = '',
  } = {},
) {
  const topics = [{ topic, partitions: [{ partition, fetchOffset, currentLeaderEpoch, partitionMaxBytes: 1 << 20 }] }];
  const { responses } = await client.send(Fetch, version, { maxWaitMs, minBytes, isolationLevel, topics, rackId });
  const result = responses[0]!.partitions[0]!;
  return { ...result, values: recordsOf(result.records!).map(({ value }) => String(value)) };
}

/** Decodes the records, skipping control batches. */
export function recordsOf(batches: Buffer) {
  const records = [];
  for (let at = 0; at < batches.length; at += readBatchHeader(batches, at).size) {
    const { isControl, size } = readBatchHeader(batches, at);
    if (!isControl) records.push(...decodeBatch(batches.subarray(at, at + size)));
  }
  return records;
}
