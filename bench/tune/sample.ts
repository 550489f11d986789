/**
 * Reads a bounded sample of a topic's newest batches into memory. It only lists offsets and fetches, and its cost does not depend on
 * how much the topic holds.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { sum } from '../../harness/statistics.js';
import { VarveError } from '../../src/errors/errors.js';
import { decodeBatch } from '../../src/record/decode.js';
import type { Record } from '../../src/record/types.js';
import { BatchSampler, DAY_MS, RECORDS_MIN, type StoredBatch } from '../remote/batch-sampler.js';
import type { RemoteClient } from '../remote/remote-cluster.js';

export type SampledClient = Pick<RemoteClient, 'offsetAt' | 'endOffset' | 'readBatches'>;

export interface SampledBatch extends Omit<StoredBatch, 'bytes'> {
  readonly partition: number;
  /** At least one. A partition's first batch may have earlier records, which are not in the sample. */
  readonly records: readonly Record[];
  /** The transaction markers that follow the batch. They are stored too, and no setting shrinks them. */
  markerBytes: number;
}

/** What a topic got in the last 24 hours. */
export interface LastDay {
  readonly records: number;
  /** False if the topic is younger, or if retention may have removed some of these records. */
  readonly isWhole: boolean;
}

const SAMPLE_RECORDS = 30_000;
/** Bytes before compression. Reading starts over with fewer records if it meets twice as many. */
const SAMPLE_BYTES = 16 * 2 ** 20;
/** The number of records to read if fewer fill `SAMPLE_BYTES`. */
const LARGE_RECORDS = 28;
/** The sample covers this time, or more if that has fewer than `ENOUGH_RECORDS`. */
const WINDOW_MS = 30_000;
const ENOUGH_RECORDS = 1000;
const SEARCH_STEPS = 24;
const PROBED_PARTITIONS = 16;
/** The last offsets of a partition may be transaction markers. */
const PROBED_OFFSETS = 8;
const PARALLEL_READS = 4;

class SampleTooLarge extends Error {}

export class TopicSampler {
  readonly #client: SampledClient;
  readonly #topic: string;
  readonly #partitions: readonly number[];
  #starts: number[] = [];
  #ends: number[] = [];
  #grown: number[] = [];
  #budgetRecords = SAMPLE_RECORDS;
  #newestMs = 0;

  constructor(client: SampledClient, topic: string, partitions: number) {
    this.#client = client;
    this.#topic = topic;
    this.#partitions = Array.from({ length: partitions }, (_, partition) => partition);
  }

  /** Watches the end offsets, and fixes where the samples end. @returns how many offsets were added, and in what time */
  async watch(ms: number): Promise<{ offsets: number; ms: number }> {
    const ends = (): Promise<number[]> =>
      Promise.all(this.#partitions.map((partition) => this.#client.endOffset(this.#topic, partition)));
    const before = await ends();
    const beganMs = performance.now();
    await delay(ms);
    this.#ends = await ends();
    const watchedMs = performance.now() - beganMs;
    this.#grown = this.#countsFrom(before);
    this.#starts = await this.#offsetsAt('earliest');
    await this.#probe();
    return { offsets: sum(this.#grown), ms: watchedMs };
  }

  /** The records of one span of time in all partitions. Empty if the timestamps select no span of a usable size. */
  byTime(): Promise<SampledBatch[]> {
    return this.#bounded(async () => {
      const half = Math.max(RECORDS_MIN, this.#budgetRecords / 2);
      const enough = Math.min(ENOUGH_RECORDS, half, sum(this.#countsFrom(this.#starts)));
      let [shortMs, longMs, windowMs, best] = [0, Number.POSITIVE_INFINITY, WINDOW_MS, this.#ends];
      for (let step = 0; step < SEARCH_STEPS; step += 1) {
        const from = await this.#offsetsAt(Math.max(0, Math.round(this.#newestMs - windowMs)));
        const records = sum(this.#countsFrom(from));
        if (records > this.#budgetRecords) longMs = windowMs;
        else if (records >= (longMs > WINDOW_MS ? enough : half)) return from;
        else [shortMs, best] = [windowMs, from];
        windowMs = Math.min(4 * windowMs, (shortMs + longMs) / 2);
      }
      return best;
    });
  }

  /** The last records of each partition, in proportion to its growth, or to its size if the topic is idle. */
  byOffset(): Promise<SampledBatch[]> {
    const weights = sum(this.#grown) >= ENOUGH_RECORDS ? this.#grown : this.#countsFrom(this.#starts);
    const total = sum(weights) || 1;
    return this.#bounded(async () =>
      this.#ends.map((end, i) => end - Math.round((this.#budgetRecords * weights[i]!) / total)),
    );
  }

  /** @param sample shows how many offsets are transaction markers */
  async lastDay(nowMs: number, sample: readonly SampledBatch[]): Promise<LastDay> {
    const from = await this.#offsetsAt(nowMs - DAY_MS);
    const sampledFrom = [...this.#ends];
    for (const { partition, records } of sample)
      sampledFrom[partition] = Math.min(sampledFrom[partition]!, records[0]!.offset);
    const recordsPerOffset = sum(sample.map(({ records }) => records.length)) / sum(this.#countsFrom(sampledFrom));
    const haveOlder = from.map((offset, partition) => offset > this.#starts[partition]!);
    return {
      records: Math.round(recordsPerOffset * sum(this.#countsFrom(from))),
      isWhole: haveOlder.includes(true) && haveOlder.every((has, partition) => has || this.#starts[partition] === 0),
    };
  }

  /** Finds the size of a record and the newest timestamp in the busiest partitions. */
  async #probe(): Promise<void> {
    const sizes = this.#countsFrom(this.#starts);
    const busiest = this.#partitions.toSorted((a, b) => this.#grown[b]! - this.#grown[a]! || sizes[b]! - sizes[a]!);
    let [records, bytes] = [0, 0];
    for (const partition of busiest.slice(0, PROBED_PARTITIONS)) {
      await this.#read(partition, this.#ends[partition]! - PROBED_OFFSETS, (batch) => {
        this.#newestMs = Math.max(this.#newestMs, batch.header.maxTimestamp);
        records += batch.records.length;
        bytes += bytesOf(batch);
      });
    }
    if (bytes > 0)
      this.#budgetRecords = Math.min(
        SAMPLE_RECORDS,
        Math.max(LARGE_RECORDS, Math.ceil((SAMPLE_BYTES * records) / bytes)),
      );
  }

  async #bounded(choose: () => Promise<readonly number[]>): Promise<SampledBatch[]> {
    for (; this.#budgetRecords >= 1; this.#budgetRecords /= 4) {
      const unread = (await choose()).entries();
      const batches: SampledBatch[] = [];
      let bytes = 0;
      const take = (batch: SampledBatch): void => {
        bytes += bytesOf(batch);
        if (bytes > 2 * SAMPLE_BYTES) throw new SampleTooLarge();
        batches.push(batch);
      };
      const read = async (): Promise<void> => {
        for (const [partition, from] of unread) await this.#read(partition, from, take);
      };
      try {
        await Promise.all(Array.from({ length: PARALLEL_READS }, read));
        return batches.sort((a, b) => a.partition - b.partition);
      } catch (error) {
        if (!(error instanceof SampleTooLarge)) throw error;
      }
    }
    throw new VarveError('BATCH_TOO_LARGE', `the records of topic ${this.#topic} are too large to sample, or to batch`);
  }

  #read(partition: number, wanted: number, take: (batch: SampledBatch) => void): Promise<void> {
    const [from, end] = [Math.max(wanted, this.#starts[partition]!), this.#ends[partition]!];
    const sampler = new BatchSampler(from, end);
    let last: SampledBatch | undefined;
    const decode = (buffers: readonly Buffer[]): void => {
      for (const { bytes, header, isThinned } of sampler.take(buffers)) {
        if (header.isControl) {
          if (last?.header.isTransactional) last.markerBytes += header.size;
          continue;
        }
        const records = decodeBatch(bytes)
          .filter(({ offset }) => offset >= from && offset < end)
          .map(copied);
        if (records.length === 0) continue;
        last = { partition, header, records, isThinned, markerBytes: 0 };
        take(last);
      }
    };
    return this.#client.readBatches(this.#topic, from, end, decode, partition);
  }

  #offsetsAt(at: 'earliest' | number): Promise<number[]> {
    return Promise.all(
      this.#ends.map(async (end, partition) => {
        const offset = await this.#client.offsetAt(this.#topic, partition, at);
        return offset < 0 ? end : offset;
      }),
    );
  }

  #countsFrom(from: readonly number[]): number[] {
    return this.#ends.map((end, partition) => Math.max(0, end - from[partition]!));
  }
}

/** A decoded record is a view, which would keep its whole response in memory. */
function copied({ offset, timestamp, key, value, headers }: Record): Record {
  const copy = (bytes: Uint8Array | null): Buffer | null => bytes && Buffer.from(bytes);
  const copies = headers.length === 0 ? headers : headers.map((header) => ({ ...header, value: copy(header.value) }));
  return { offset, timestamp, key: copy(key), value: copy(value), headers: copies };
}

function bytesOf({ records }: SampledBatch): number {
  const pairs = records.flatMap((record) => [record, ...record.headers]);
  return sum(pairs.map(({ key, value }) => (key?.length ?? 0) + (value?.length ?? 0)));
}
