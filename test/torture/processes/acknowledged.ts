/** Puts load on a real cluster, and records the offset of every acknowledged record for comparison with later reads. */
import { type BenchCluster, topicOf } from '../../../bench/cluster/cluster.js';
import { Producer } from '../../../src/client/producer/producer.js';
import type { FlushMode } from '../../../src/disk/disk.js';
import { decodeBatch } from '../../../src/record/decode.js';
import { isControlAt } from '../../../src/record/record-batch.js';
import { until } from '../../cluster/harness.js';

const WINDOW = 200;

export class AcknowledgedLoad {
  /** Offsets by value; each value is sent once. */
  readonly acknowledged = new Map<string, number>();
  readonly #cluster: BenchCluster;
  readonly #topic: string;
  readonly #producer: Producer;
  #sent = 0;
  #isRunning = true;

  constructor(cluster: BenchCluster, flush: FlushMode) {
    this.#cluster = cluster;
    this.#topic = topicOf(flush);
    this.#producer = new Producer({ brokers: cluster.brokers, acks: 'all' });
    for (let i = 0; i < WINDOW; i++) this.#send();
  }

  /** Waits until `count` more records are acknowledged. */
  async more(count: number): Promise<void> {
    const goal = this.acknowledged.size + count;
    await until(`${goal} records are acknowledged`, () => this.acknowledged.size >= goal);
  }

  /** Stops sending new records. */
  pause(): void {
    this.#isRunning = false;
  }

  /** Resolves when every send has been answered, so the cluster must be available. */
  async stop(): Promise<void> {
    this.pause();
    await this.#producer.close();
  }

  /** Returns the acknowledged records that are not at their offsets. */
  async missing(
    acknowledged: ReadonlyMap<string, number> = this.acknowledged,
  ): Promise<[value: string, offset: number][]> {
    const found = new Map<number, string>();
    const end = await this.#cluster.endOffset(this.#topic);
    await this.#cluster.readBatches(this.#topic, 0, end, async (batches) => {
      for (const batch of batches) {
        if (isControlAt(batch, 0)) continue;
        for (const { offset, value } of decodeBatch(batch)) found.set(offset, value!.toString());
      }
    });
    return [...acknowledged].filter(([value, offset]) => found.get(offset) !== value);
  }

  #send(): void {
    if (!this.#isRunning) return;
    const value = `record ${this.#sent++}`;
    this.#producer.enqueue({ topic: this.#topic, partition: 0, value }, (error, offset) => {
      if (error === null) this.acknowledged.set(value, offset);
      // Send in a new turn, so that a producer that fails at once does not cause a busy loop.
      setImmediate(() => this.#send());
    });
  }
}
