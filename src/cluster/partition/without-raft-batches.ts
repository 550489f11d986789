/**
 * Presents a partition without Raft's control batches, for protocols whose clients cannot handle them.
 *
 * With sparse offsets those batches take offsets, and records keep theirs. So reads skip them, leaving gaps as
 * compaction does, and the end stays just after the last produced batch until the next one is committed (R is a control
 * batch):
 *
 *   offset   0   1   2   3   4   5
 *   batch    R   R   a   b   R   R      the end is 4, and a read at 4, 5 or 6 is empty
 *
 * The end never goes backwards, since the log records how many control batches it has deleted (trailing-gap.ts).
 */
import { type AbortOptions, unlessAborted } from '../../concurrency/abort.js';
import { VarveError } from '../../errors/errors.js';
import type { Isolation, Log } from '../../log/log.js';
import { raftBatchesBefore } from '../replica/trailing-gap.js';
import { LocalPartition } from './local-partition.js';
import { limitOf, type ReadRequest, type Writable } from './replica-reads.js';
import type { Partition, PartitionOffset, PartitionRead } from './types.js';

const handles = new WeakMap<Partition, Partition>();

/**
 * The same partition without Raft's control batches: docs/reference/broker-api.md, "Dense offsets". The handle is cached.
 * @param partition a handle without the `forward` option
 * @throws VarveError INVALID_ARGUMENT
 */
export function withoutRaftBatches(partition: Partition): Partition {
  let handle = handles.get(partition);
  if (handle !== undefined) return handle;
  if (!(partition instanceof LocalPartition))
    throw new VarveError('INVALID_ARGUMENT', 'expected a partition from node.partition(), without forward');
  handle = new PartitionWithoutRaftBatches(partition.host, partition.topic, partition.topicId, partition.index);
  handles.set(partition, handle);
  return handle;
}

class PartitionWithoutRaftBatches extends LocalPartition {
  override get start(): number {
    return Math.min(super.start, this.lastStableOffset);
  }

  override get highWatermark(): number {
    const log = this.found?.log;
    return log === undefined ? -1 : endBelow(log, log.highWatermark);
  }

  override get lastStableOffset(): number {
    const log = this.found?.log;
    return log === undefined ? -1 : endBelow(log, log.lastStableOffset);
  }

  override available(request: ReadRequest, enough: number): number {
    try {
      return super.available(this.#translated(request), enough);
    } catch {
      // End the wait, so that the read reports this error.
      return Number.POSITIVE_INFINITY;
    }
  }

  override readNow(request: ReadRequest): PartitionRead | Promise<PartitionRead> {
    const shown = (read: Writable<PartitionRead>): PartitionRead => {
      // Clamp the position: an offset from a native client or an older release may lie among the trailing control
      // batches.
      const position = Math.min(request.offset, read.lastStableOffset);
      read.offset = request.offset;
      if (read.bytes === 0) read.nextOffset = request.offset;
      read.highWatermark = Math.max(this.highWatermark, Math.min(request.offset, read.highWatermark));
      read.lastStableOffset = Math.max(this.lastStableOffset, position);
      read.logStart = this.start;
      return read;
    };
    const reading = super.readNow(this.#translated(request));
    return reading instanceof Promise ? reading.then(shown) : shown(reading);
  }

  override offsetFor(at: 'start' | 'end', isolation?: Isolation, options?: AbortOptions): Promise<PartitionOffset>;
  override offsetFor(
    at: 'start' | 'end' | number,
    isolation?: Isolation,
    options?: AbortOptions,
  ): Promise<PartitionOffset | undefined>;
  override async offsetFor(
    at: 'start' | 'end' | number,
    isolation?: Isolation,
    options?: AbortOptions,
  ): Promise<PartitionOffset | undefined> {
    if (options !== undefined) return unlessAborted(options, () => this.offsetFor(at, isolation));
    const found = await super.offsetFor(at, isolation);
    if (at !== 'end') return found;
    const { log } = this.replica;
    return {
      ...found!,
      offset: endBelow(log, isolation === 'read_committed' ? log.lastStableOffset : log.highWatermark),
    };
  }

  /** Advances the read offset past control batches that were deleted at the log start, or that trail the last record. */
  #translated(request: ReadRequest): ReadRequest {
    const { replica } = this;
    const { log } = replica;
    const { maxBytes, isolation, fromFollower = false } = request;
    const start = replica.firstOffset;
    const limit = limitOf(replica, isolation);
    let { offset } = request;
    if (offset < start && offset >= endBelow(log, replica.start)) offset = start;
    if (offset >= endBelow(log, limit)) offset = Math.max(offset, log.hidden.toDense(limit));
    return { offset, maxBytes, isolation, fromFollower, skipsGaps: true };
  }
}

/** Caches `endBelow` by raw offset. Data below the high watermark changes only with the log's truncation generation. */
const known = new WeakMap<Log, { readonly generation: number; readonly ends: Map<number, number> }>();
const KNOWN_ENDS = 8;

/** The offset after the last batch below a committed raw offset, ignoring Raft's control batches. */
function endBelow(log: Log, raw: number): number {
  if (raw > log.controlEnd && raw > log.start) return log.hidden.toDense(raw);
  let cache = known.get(log);
  if (cache?.generation !== log.generation) {
    cache = { generation: log.generation, ends: new Map() };
    known.set(log, cache);
  }
  const { ends } = cache;
  let end = ends.get(raw);
  if (end === undefined) {
    end = log.hidden.toDense(raw) - raftBatchesBefore(log, raw);
    if (ends.size === KNOWN_ENDS) ends.clear();
    if (log.health === 'sound') ends.set(raw, end);
  }
  return end;
}
