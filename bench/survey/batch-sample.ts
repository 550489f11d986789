/**
 * Estimates what a topic's batches are like from a few short reads, whose number does not depend on its partitions or its size.
 * Batches are decompressed, compressed and counted. Their records are never parsed or kept.
 */
import { sum } from '../../harness/statistics.js';
import { VarveError } from '../../src/errors/errors.js';
import { codecFor } from '../../src/record/codecs.js';
import { DEFAULT_DECOMPRESSION_LIMITS } from '../../src/record/limits.js';
import { BATCH_HEADER_BYTES, compressionOf } from '../../src/record/record-batch.js';
import type { Compression } from '../../src/record/types.js';
import { type ClusterReader, FORBIDDEN, type Partition, type Refusal } from '../../src/kafka-client/cluster-reader.js';
import { BatchSampler, hasLostRecords, RECORDS_MIN, type StoredBatch } from '../remote/batch-sampler.js';

/** Offsets to sample from. */
export interface Range {
  readonly partition: Partition;
  readonly from: number;
  readonly end: number;
  /** Its share of the reads. A weight in bytes finds the partition that has few but large records. */
  readonly weight: number;
}

export interface BatchSample {
  readonly batches: number;
  /** Transaction markers have offsets too. */
  readonly bytesPerOffset: number;
  readonly recordsPerBatch: number;
  /** Each codec's share of the bytes. */
  readonly codecs: { readonly [name in Compression]?: number };
  /** The share of the bytes that zstd would save on the same batches. Negative if they would grow. */
  readonly zstdSaving: number;
  /** Whether offsets without a record were met, as compaction leaves them. */
  readonly hasGaps: boolean;
}

/** Each read takes one of these equal parts of the ranges, in an order that is spread evenly wherever it stops. */
const STRATA = [15, 7, 11, 3, 13, 5, 9, 1, 14, 6, 10, 2, 12, 4, 8, 0];
/** No further read starts after this many bytes, or after `PLAIN_BYTES_PER_TOPIC` of decompressed ones. */
const BYTES_PER_TOPIC = 2 ** 20;
const PLAIN_BYTES_PER_TOPIC = 16 * 2 ** 20;
const BATCHES_PER_READ = 32;
/** The end of a compacted log that is sampled. The cleaner leaves the active segment alone. */
const NEWEST_OFFSETS = 1000;
/** Its multiples place each read within its part, so that the reads fall in step with no number of partitions. */
const GOLDEN_RATIO = (Math.sqrt(5) - 1) / 2;

interface CountedBatch {
  readonly baseOffset: number;
  /** Undefined for a transaction marker. */
  readonly codec: Compression | undefined;
  readonly records: number;
  readonly bytes: number;
  readonly plainBytes: number;
  readonly zstdBytes: number;
}

interface Read {
  readonly partition: Partition;
  readonly offset: number;
  /** Empty if compaction has been here. */
  readonly batches: readonly CountedBatch[];
  readonly isCompacted: boolean;
  /** A read counts in inverse proportion to its offset's chance of being chosen (the Hansen-Hurwitz estimator). */
  readonly weight: number;
}

/** @param ranges at least one, and none empty @returns the sample, if any read succeeded, and why a read failed */
export async function sampleBatches(
  reader: Pick<ClusterReader, 'fetch'>,
  ranges: readonly Range[],
  isCompacted: boolean,
): Promise<{ sample: BatchSample | undefined; refusal: Refusal | undefined }> {
  const topic = new TopicReads(reader, isCompacted);
  try {
    const reads = (await topic.ofAll(ranges)) ?? (await topic.afterCompaction(ranges));
    const { hasGaps, refusal } = topic;
    if (reads.some(({ batches }) => batches.some(({ codec }) => codec)))
      return { sample: { ...summary(reads), hasGaps }, refusal };
    const why = hasGaps ? 'compacted: too few batches are left as they were sent' : 'no records at the sampled offsets';
    return { sample: undefined, refusal: refusal ?? why };
  } catch (error) {
    if (error instanceof VarveError) return { sample: undefined, refusal: `unreadable: ${error.message}` };
    throw error;
  }
}

/** The reads of one topic, which share its budget. */
class TopicReads {
  readonly #reader: Pick<ClusterReader, 'fetch'>;
  readonly #isCompacted: boolean;
  #bytesLeft = BYTES_PER_TOPIC;
  #plainBytesLeft = PLAIN_BYTES_PER_TOPIC;
  hasGaps = false;
  refusal: Refusal | undefined;

  constructor(reader: Pick<ClusterReader, 'fetch'>, isCompacted: boolean) {
    this.#reader = reader;
    this.#isCompacted = isCompacted;
  }

  /** @returns undefined at the first trace of compaction */
  async ofAll(ranges: readonly Range[]): Promise<Read[] | undefined> {
    const reads: Read[] = [];
    for await (const read of this.#spreadOver(ranges)) {
      if (read.isCompacted) return undefined;
      reads.push(read);
    }
    return reads;
  }

  /** Only what is newer than every trace of compaction counts, since small batches survive it more often than large ones. */
  async afterCompaction(ranges: readonly Range[]): Promise<Read[]> {
    const newest = ranges.map((range) => ({ ...range, from: Math.max(range.from, range.end - NEWEST_OFFSETS) }));
    const reads: Read[] = [];
    // The ranges have kept the weights of their whole day, so every read stands for as many offsets.
    for await (const read of this.#spreadOver(newest)) reads.push({ ...read, weight: 1 });
    const intact = reads.filter(
      ({ partition, offset }) =>
        !reads.some((other) => other.isCompacted && other.partition === partition && other.offset >= offset),
    );
    const distinct = new Map(
      intact.flatMap(({ partition, batches }) =>
        batches.map((each) => [`${partition.index} ${each.baseOffset}`, each.records]),
      ),
    );
    return sum([...distinct.values()]) < RECORDS_MIN ? [] : intact;
  }

  async *#spreadOver(ranges: readonly Range[]): AsyncGenerator<Read> {
    const weightPerOffset = sum(ranges.map(({ weight }) => weight)) / sum(ranges.map(({ from, end }) => end - from));
    for (const stratum of STRATA) {
      if (this.#bytesLeft <= 0 || this.#plainBytesLeft <= 0 || this.refusal === FORBIDDEN) return;
      const [{ partition, from, end, weight }, offset] = pointAt(
        ranges,
        (stratum + ((stratum * GOLDEN_RATIO) % 1)) / STRATA.length,
      );
      const fetched = await this.#reader.fetch(partition, offset);
      if (typeof fetched === 'string') {
        this.refusal = fetched;
        continue;
      }
      this.#bytesLeft -= sum(fetched.map(({ length }) => length));
      const stored = [...new BatchSampler(offset, end).take(fetched.slice(0, BATCHES_PER_READ))];
      this.hasGaps ||= stored.some(({ isThinned }) => isThinned);
      // Without compaction, a gap between whole batches is only an offset that the broker has used itself.
      const isCompacted = stored.some(({ header, isThinned }) =>
        this.#isCompacted ? isThinned : hasLostRecords(header),
      );
      const batches = isCompacted ? [] : this.#count(stored, (end - from) / STRATA.length);
      if (stored.length > 0)
        yield { partition, offset, batches, isCompacted, weight: (weightPerOffset * (end - from)) / weight };
    }
  }

  /** @param share the records of one stratum. In a short range, reads that overlap would count its last batches most often */
  #count(stored: readonly StoredBatch[], share: number): CountedBatch[] {
    const batches: CountedBatch[] = [];
    for (const each of stored) {
      const batch = counted(each);
      batches.push(batch);
      this.#plainBytesLeft -= batch.plainBytes;
      if (this.#plainBytesLeft <= 0 || (batches.length > 1 && recordsIn(batches) >= share)) break;
    }
    return batches;
  }
}

function recordsIn(batches: readonly CountedBatch[]): number {
  return sum(batches.map(({ records }) => records));
}

function pointAt(ranges: readonly Range[], fraction: number): [Range, offset: number] {
  let rest = fraction * sum(ranges.map(({ weight }) => weight));
  for (const range of ranges) {
    if (rest < range.weight) return [range, range.from + Math.floor(((range.end - range.from) * rest) / range.weight)];
    rest -= range.weight;
  }
  throw new Error('the ranges have no weight');
}

/** @throws VarveError */
function counted({ bytes: batch, header }: StoredBatch): CountedBatch {
  const unchanged = {
    baseOffset: header.baseOffset,
    records: header.recordCount,
    bytes: batch.length,
    plainBytes: 0,
    zstdBytes: batch.length,
  };
  if (header.isControl) return { ...unchanged, codec: undefined };
  const codec = compressionOf(header.codec);
  if (codec === undefined) throw new VarveError('CORRUPT_BATCH', `unknown codec ${header.codec}`);
  if (codec === 'zstd') return { ...unchanged, codec };
  try {
    const plain = codecFor(codec).decompressSync(batch.subarray(BATCH_HEADER_BYTES), DEFAULT_DECOMPRESSION_LIMITS);
    const zstdBytes = BATCH_HEADER_BYTES + codecFor('zstd').compressSync(plain).length;
    return { ...unchanged, codec, plainBytes: plain.length, zstdBytes };
  } catch (error) {
    if (error instanceof VarveError)
      throw new VarveError(error.code, `a ${codec} batch cannot be recompressed (${error.code})`);
    throw error;
  }
}

function summary(reads: readonly Read[]): Omit<BatchSample, 'hasGaps'> {
  const all = reads.flatMap(({ batches, weight }) =>
    batches.map((batch) => [batch, weight / recordsIn(batches)] as const),
  );
  const total = (some: typeof all, of: (batch: CountedBatch) => number): number =>
    sum(some.map(([batch, weight]) => weight * of(batch)));
  const data = all.filter(([{ codec }]) => codec);
  const bytes = total(all, (batch) => batch.bytes);
  const shares = Array.from(new Set(data.map(([{ codec }]) => codec!)), (name): [Compression, number] => [
    name,
    total(data, (batch) => (batch.codec === name ? batch.bytes : 0)) / total(data, (batch) => batch.bytes),
  ]);
  return {
    batches: data.length,
    bytesPerOffset: bytes / reads.length,
    recordsPerBatch: total(data, ({ records }) => records) / total(data, () => 1),
    codecs: Object.fromEntries(shares.sort((a, b) => b[1] - a[1])),
    zstdSaving: 1 - total(all, ({ zstdBytes }) => zstdBytes) / bytes,
  };
}
