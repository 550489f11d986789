/** The partitions that one measurement writes to, with their offset ranges and contents. */
import { sum } from '../../harness/statistics.js';
import type { Clients } from '../clients/clients.js';
import { type TopicReader, NODES } from '../cluster/cluster.js';
import type { RecordSource } from '../payload/record-source.js';
import type { CellSettings } from '../plan/plan.js';
import { settledEnd } from '../cluster/settle.js';
import type { Deliveries } from '../load/deliveries.js';
import { type SentRun, type Verification, Verifier } from '../load/verify.js';
import { TailConsumer } from './tail-consumer.js';

const PARALLEL_READS = 12;

export interface Settled {
  readonly records: number;
  readonly atMs: number;
}

export class CellLogs {
  readonly topic: string;
  readonly #cluster: TopicReader;
  readonly #cell: CellSettings;
  readonly #starts: readonly number[];
  #ends: readonly number[] = [];
  #tail: TailConsumer | undefined;

  private constructor(cluster: TopicReader, cell: CellSettings, topic: string, starts: readonly number[]) {
    this.#cluster = cluster;
    this.#cell = cell;
    this.topic = topic;
    this.#starts = starts;
  }

  static async of(cluster: TopicReader, cell: CellSettings, topic: string): Promise<CellLogs> {
    const partitions = Array.from({ length: cell.partitions ?? 1 }, (_, partition) => partition);
    const starts = await Promise.all(partitions.map((partition) => cluster.endOffset(topic, partition)));
    return new CellLogs(cluster, cell, topic, starts);
  }

  /** Starts a consumer of the load's records, and resolves once they arrive. */
  consume(source: RecordSource, { ledger }: Pick<Clients, 'ledger'>, deliveries: Deliveries): Promise<void> {
    this.#tail = new TailConsumer(this.#cluster, this.topic, this.#starts, { ledger, source }, deliveries);
    return this.#tail.started();
  }

  /** The records that have been deleted from the topic so far. */
  async deletedRecords(): Promise<number> {
    const earliest = this.#starts.map((_, partition) => this.#cluster.offsetAt(this.topic, partition, 'earliest'));
    return sum(await Promise.all(earliest));
  }

  /** After the load is drained, waits until its records are readable and fully replicated, and until the consumer has them. */
  async settle(load: Pick<Clients, 'ledger' | 'errors'>): Promise<Settled> {
    const hasUnacknowledged = this.#cell.acks === 0;
    const least = this.#leastEnds(load);
    this.#ends = await Promise.all(
      this.#starts.map((_, partition) =>
        settledEnd(
          this.#cluster,
          this.topic,
          { least: least[partition] as number, isExact: load.errors === 0, hasUnacknowledged },
          partition,
        ),
      ),
    );
    await this.#cluster.replicated?.(this.topic, this.#ends, this.#cell.replicas ?? NODES);
    await this.#tail?.reached(this.#ends);
    return { records: sum([...this.#ends]) - sum([...this.#starts]), atMs: performance.now() };
  }

  /** Compares every stored record with what was sent, unless the consumer has done so. */
  async readBack(
    source: RecordSource,
    load: Pick<Clients, 'ledger' | 'errors'>,
  ): Promise<{
    readonly verification: Verification;
    readonly compressionRatio: number;
    readonly recordsPerBatch: number;
  }> {
    this.close();
    const verifier = this.#tail?.verifier ?? (await this.#readAll({ ledger: load.ledger, source }));
    const { batches, storedBytes, plainBytes } = verifier.sizesOf(0);
    const compressionRatio = storedBytes === 0 ? 1 : plainBytes / storedBytes;
    const [verification] = verifier.finish();
    const recordsPerBatch = (sum([...this.#ends]) - sum([...this.#starts])) / Math.max(1, batches);
    return { verification: verification as Verification, compressionRatio, recordsPerBatch };
  }

  async clear(): Promise<void> {
    await Promise.all(this.#ends.map((end, partition) => this.#cluster.deleteRecords(this.topic, end, partition)));
  }

  close(): void {
    this.#tail?.close();
  }

  async #readAll(run: SentRun): Promise<Verifier> {
    const verifier = new Verifier([run], this.#starts[0] as number);
    const unread = this.#starts.entries();
    const read = async (): Promise<void> => {
      for (const [partition, start] of unread) {
        verifier.beginLog(partition, start);
        const take = (batches: readonly Buffer[]): void => verifier.addBatches(batches, partition);
        await this.#cluster.readBatches(this.topic, start, this.#ends[partition] as number, take, partition);
      }
    };
    await Promise.all(Array.from({ length: PARALLEL_READS }, read));
    return verifier;
  }

  /** Producers send to the partitions in turn, beginning with the first (cell-producer.ts). */
  #leastEnds({ ledger }: Pick<Clients, 'ledger'>): number[] {
    const ends = [...this.#starts];
    const count = ends.length;
    for (let producer = 0; producer < ledger.producers; producer += 1) {
      const sent = ledger.sentBy(producer);
      for (let sequence = 0; sequence < sent; sequence += 1) {
        const partition = sequence % count;
        if (this.#cell.acks === 0) ends[partition]! += 1;
        else ends[partition] = Math.max(ends[partition]!, (ledger.offsetOf(producer, sequence) ?? -1) + 1);
      }
    }
    return ends;
  }
}
