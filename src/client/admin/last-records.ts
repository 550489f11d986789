/** Finds a partition's last records by reading them. Subtracting offsets would miscount control batches and compaction gaps. */
import { type BatchesRead, dataBatches } from '../../record/consumer-lag.js';
import { decodeBatchAsync } from '../../record/decode.js';
import { baseOffsetAt, batchSizeAt, recordCountAt } from '../../record/record-batch.js';
import { type FetchHeader, type FetchReplyHeader, FrameType } from '../../rpc/protocol.js';
import type { ClusterClient } from '../cluster-client.js';
import { EARLIEST, LATEST, listOffset } from '../list-offset.js';
import type { TopicPartition } from '../options.js';

const READ_BYTES = 1024 * 1024;

/** The offset of the `count`th record from the end, or the log start if there are fewer. */
export async function offsetOfLast(cluster: ClusterClient, place: TopicPartition, count: number): Promise<number> {
  const { offset: start } = await listOffset(cluster, place.topic, place.partition, EARLIEST);
  let { offset: end } = await listOffset(cluster, place.topic, place.partition, LATEST);
  // Search backwards, doubling the window, so that a long offset gap takes few requests.
  for (let missing = count, window = count; missing > 0; window *= 2) {
    if (end - start <= missing) return start;
    const from = Math.max(start, end - window);
    const { offsets, searchedFrom } = await recordOffsets(cluster, place, from, end);
    if (offsets.length >= missing) return offsets.at(-missing)!;
    missing -= offsets.length;
    end = Math.max(start, searchedFrom);
  }
  return end;
}

/** `searchedFrom` is below `from` if that lies in an empty batch. Else a long gap would widen the window to the whole log. */
async function recordOffsets(
  cluster: ClusterClient,
  place: TopicPartition,
  from: number,
  to: number,
): Promise<{ readonly offsets: number[]; readonly searchedFrom: number }> {
  let searchedFrom = from;
  const offsets: number[] = [];
  for (let next = from; next < to; ) {
    const { body, nextOffset } = await readBatches(cluster, place, next, READ_BYTES);
    for (const at of dataBatches(body)) {
      if (recordCountAt(body, at) === 0) searchedFrom = Math.min(searchedFrom, baseOffsetAt(body, at));
      for (const { offset } of await decodeBatchAsync(body, at, at + batchSizeAt(body, at))) {
        if (offset >= next && offset < to) offsets.push(offset);
      }
    }
    if (nextOffset <= next) break;
    next = nextOffset;
  }
  return { offsets, searchedFrom };
}

/** One fetch that does not wait for records. */
export async function readBatches(
  cluster: ClusterClient,
  { topic, partition }: TopicPartition,
  offset: number,
  maxBytes: number,
): Promise<BatchesRead> {
  const request = (topicId: string): FetchHeader => [topic, partition, offset, maxBytes, 0, 0, topicId];
  const { header, body } = await cluster.requestLeader(topic, partition, FrameType.Fetch, request);
  const [highWatermark, _logStart, nextOffset] = header as FetchReplyHeader;
  return { body, nextOffset, highWatermark };
}
