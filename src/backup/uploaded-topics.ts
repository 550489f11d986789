/**
 * The tiered topics in an object store, as sources for a restore when their cluster is lost. It only lists and reads.
 *
 * The remote logs were lost with the disks, so the keys and the objects' indexes take their place. A leader uploads only committed
 * records of decided transactions, so an object that was never recorded is as good as any other. A transaction's marker may not have been
 * uploaded, so each batch is settled here by its block's list of aborted transactions.
 */
import { crc32c } from '../disk/addon.js';
import { VarveError } from '../errors/errors.js';
import { batchesOf } from '../journal/configuration-history.js';
import { LOG_RANGES } from '../log/resolved-options.js';
import type { ObjectStore } from '../objects/object-store.js';
import { withNewCrc } from '../record/batch-header.js';
import { stampAt } from '../record/control-batch.js';
import { encodeEmptyBatch } from '../record/empty-batch.js';
import {
  ATTRIBUTES_AT,
  attributesAt,
  baseOffsetAt,
  batchSizeAt,
  epochAt,
  isControlAt,
  isTransactionalAt,
  lastOffsetAt,
  producerIdAt,
  TRANSACTIONAL_BIT,
} from '../record/record-batch.js';
import { notedStartOf } from '../tier/collection.js';
import { type ObjectName, parseKey } from '../tier/remote-log.js';
import { type BlockData, decodeBlock, decodeIndex, type SegmentIndex } from '../tier/segment-object.js';
import { patiently } from './stored-backups.js';
import type { PartitionSource, TopicSource } from './topic-source.js';

/** How the index at the end of a segment object begins. */
const INDEX_OPENING = '{"version":1,"blocks":';
const TAIL_BYTES = 64 * 1024;
const MAX_PARTITIONS = 1_000_000;

interface Segment extends ObjectName {
  readonly key: string;
  readonly size: number;
}

export interface UploadedPartition extends PartitionSource {
  /** The offset ranges [from, to) that the store has. There are several if objects were lost. */
  ranges(): Promise<[from: number, to: number][]>;
}

export interface UploadedTopic extends TopicSource {
  readonly partitions: readonly UploadedPartition[];
  /** When the newest object was written, by the store's clock. */
  readonly modifiedMs: number;
}

/** The topics by their folders in `tiered/`. The store has neither their names nor their settings. */
export async function uploadedTopics(store: ObjectStore): Promise<Map<string, UploadedTopic>> {
  const folders = new Map<string, { partitions: Map<number, Found>; modifiedMs: number; largest: number }>();
  for await (const object of store.list('tiered/')) {
    const [, id, number] = /^tiered\/([0-9a-f]{32}\.\w+)\/(\d+)\/[^/]+$/.exec(object.key) ?? [];
    if (id === undefined || Number(number) >= MAX_PARTITIONS) continue;
    const folder = folders.get(id) ?? { partitions: new Map<number, Found>(), modifiedMs: 0, largest: 0 };
    const found = folder.partitions.get(Number(number)) ?? { segments: [], start: 0 };
    folders.set(id, folder);
    folder.partitions.set(Number(number), found);
    const name = parseKey(object.key);
    if (name?.level === 0) found.segments.push({ ...name, key: object.key, size: object.size });
    found.start = Math.max(found.start, notedStartOf(object));
    folder.modifiedMs = Math.max(folder.modifiedMs, object.modifiedMs);
    folder.largest = Math.max(folder.largest, object.size);
  }
  const topics = new Map<string, UploadedTopic>();
  for (const [id, { partitions, modifiedMs, largest }] of [...folders].sort(([a], [b]) => (a < b ? -1 : 1))) {
    const [least, most] = LOG_RANGES.segmentBytes;
    const length = [...partitions.keys()].reduce((count, partition) => Math.max(count, partition + 1), 0);
    topics.set(id, {
      origin: `the objects in tiered/${id}`,
      settings: { localRetentionBytes: 0, segmentBytes: Math.min(most, Math.ceil(largest / least) * least || least) },
      partitions: Array.from({ length }, (_, i) => sourceOf(store, partitions.get(i) ?? { segments: [], start: 0 })),
      modifiedMs,
    });
  }
  return topics;
}

interface Found {
  readonly segments: Segment[];
  /** The raw offset below which the records were deleted on purpose. */
  start: number;
}

function sourceOf(store: ObjectStore, { segments, start }: Found): UploadedPartition {
  const cover: Segment[] = [];
  for (const segment of segments.toSorted((a, b) => a.base - b.base || b.term - a.term))
    if (segment.end > (cover.at(-1)?.end ?? start)) cover.push(segment);
  const offsetIn = async (segment: Segment, raw: number): Promise<number> =>
    (await indexOf(store, segment)).hidden.toDense(Math.max(raw, start));
  return {
    bytes: cover.reduce((sum, { size }) => sum + size, 0),
    async ranges() {
      const ranges: [number, number][] = [];
      for (const [i, segment] of cover.entries()) {
        if (segment.base > (cover[i - 1]?.end ?? -1)) ranges.push([await offsetIn(segment, segment.base), 0]);
        if (segment.end < (cover[i + 1]?.base ?? Number.POSITIVE_INFINITY))
          ranges.at(-1)![1] = await offsetIn(segment, segment.end);
      }
      return ranges;
    },
    async read(take) {
      let [next, lastEpoch] = [start, -1];
      for (const segment of cover) {
        const { blocks, hidden, epochs } = await indexOf(store, segment);
        const epoch = segment.base <= next ? epochs.epochAt(next - 1) : -1;
        if (lastEpoch >= 0 && epoch >= 0 && epoch !== lastEpoch)
          throw unusable(store, segment, 'it is of another history than the object before it');
        for (const block of blocks.filter(({ end }) => end > next)) {
          const bytes = await patiently(() =>
            store.get(segment.key, { position: block.position, length: block.bytes }),
          );
          if (bytes.length !== block.bytes || crc32c(bytes, 0, bytes.length) !== block.crc)
            throw unusable(store, segment, `the block at byte ${block.position} is corrupted`);
          const { batches, aborted } = decodeBlock(bytes, block);
          for (const at of batchesOf(batches, 0, batches.length)) {
            const batch = batches.subarray(at, at + batchSizeAt(batches, at));
            if (lastOffsetAt(batch, 0) < next) continue;
            [next, lastEpoch] = [lastOffsetAt(batch, 0) + 1, epochAt(batch, 0)];
            if (stampAt(batch, 0) === undefined)
              await take(settled(batch, aborted), hidden.toDense(baseOffsetAt(batch, 0)));
          }
        }
      }
      return cover[0] === undefined ? 0 : offsetIn(cover[0], cover[0].base);
    },
  };
}

/** A batch outside any transaction. Markers and aborted batches keep only their offsets. */
function settled(batch: Buffer, aborted: BlockData['aborted']): Buffer {
  if (!isTransactionalAt(batch, 0)) return batch;
  const [id, base] = [producerIdAt(batch, 0), baseOffsetAt(batch, 0)];
  const isAborted = aborted.some(
    (each) => each.producerId === id && each.firstOffset <= base && base <= each.lastOffset,
  );
  if (isAborted || isControlAt(batch, 0)) return encodeEmptyBatch(base, lastOffsetAt(batch, 0), 0);
  batch.writeInt16BE(attributesAt(batch, 0) & ~TRANSACTIONAL_BIT, ATTRIBUTES_AT);
  return withNewCrc(batch);
}

async function indexOf(store: ObjectStore, segment: Segment): Promise<SegmentIndex> {
  const { key, size, base, end } = segment;
  for (let length = TAIL_BYTES; ; length *= 16) {
    const position = Math.max(0, size - length);
    const tail = await patiently(() => store.get(key, { position, length }));
    const at = tail.lastIndexOf(INDEX_OPENING);
    if (at < 0 && position > 0) continue;
    try {
      const index = decodeIndex(tail.subarray(at));
      const [first, last] = [index.blocks[0]!, index.blocks.at(-1)!];
      if (first.base === base && last.end === end && last.position + last.bytes === position + at) return index;
    } catch {
      // The error below reports an index that cannot be decoded.
    }
    throw unusable(store, segment, 'its index is corrupted');
  }
}

function unusable({ location }: ObjectStore, { key }: Segment, why: string): VarveError {
  const advice = 'To recover the rest, move the object away and repeat the command';
  return new VarveError('CORRUPT_LOG', `cannot use ${key} in ${location}: ${why}. ${advice}`);
}
