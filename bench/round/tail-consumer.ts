/** A consumer that reads a load's records as they arrive. It verifies and times each, so retention may delete them afterwards. */
import { setTimeout as delay } from 'node:timers/promises';
import { Failure, inTime } from '../../harness/failure.js';
import type { TopicReader } from '../cluster/cluster.js';
import type { Deliveries } from '../load/deliveries.js';
import { DRAIN_MS } from '../load/load.js';
import { type SentRun, Verifier } from '../load/verify.js';

/** The longest wait for the first record. If the sends fail, none comes, and the measurement reports their error. */
const FIRST_RECORD_MS = 5000;

export class TailConsumer {
  readonly verifier: Verifier;
  readonly #starts: readonly number[];
  readonly #positions: number[];
  readonly #closing = new AbortController();
  readonly #failure = new Failure();
  #onFetched: (() => void) | undefined;

  /** @param starts the offset of the load's first record in each partition */
  constructor(reader: TopicReader, topic: string, starts: readonly number[], run: SentRun, deliveries: Deliveries) {
    this.#starts = starts;
    this.#positions = [...starts];
    let fetchedAtMs = 0;
    this.verifier = new Verifier([{ ...run, onRecord: (one) => deliveries.delivered(one, fetchedAtMs) }], starts[0]!);
    for (const [partition, start] of starts.entries()) this.verifier.beginLog(partition, start);
    const take = (partition: number, batches: readonly Buffer[], nextOffset: number): void => {
      fetchedAtMs = performance.now();
      this.verifier.addBatches(batches, partition);
      this.#positions[partition] = nextOffset;
      this.#onFetched?.();
    };
    reader.follow(topic, starts, take, this.#closing.signal).catch((error: Error) => this.#failure.fail(error));
  }

  /** Resolves once records arrive, so that no connection is still being set up during a measurement. */
  async started(): Promise<void> {
    const hasRecords = (): boolean => this.#positions.some((position, i) => position > this.#starts[i]!);
    await Promise.race([this.#until(hasRecords), delay(FIRST_RECORD_MS, undefined, { ref: false })]);
  }

  /** @throws VarveError OFFSET_OUT_OF_RANGE if retention has overtaken the consumer, or another error of its fetches */
  reached(ends: readonly number[]): Promise<void> {
    const isAtEnd = (): boolean => ends.every((end, partition) => this.#positions[partition]! >= end);
    return inTime(this.#until(isAtEnd), DRAIN_MS, 'the consumer to reach the end of the topic');
  }

  close(): void {
    this.#closing.abort();
  }

  #until(isDone: () => boolean): Promise<void> {
    return this.#failure.or(
      new Promise((resolve) => {
        this.#onFetched = () => isDone() && resolve();
        this.#onFetched();
      }),
    );
  }
}
