/**
 * The kafkajs producers. Each sends one batch to one partition at a time, since kafkajs otherwise gets its sequence
 * numbers wrong. It also reuses them after a failure, so a failed producer is replaced.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { Transaction } from 'kafkajs';
import { identifiedValue } from '../../../harness/identified-value.js';
import { connected, nameOf, type Place, REQUEST_TIMEOUT_MS, RETRY, type Run, Sessions } from './clients.js';

const TURN_MS = 50;
/** Transaction timeouts. `long` suffices on a slow machine; `short` is for a transaction that is left to time out. */
const TRANSACTION_TIMEOUT_MS = { long: 60_000, short: 1500 };
const ABORTED_SHARE = 0.25;
const ABANDONED_SHARE = 0.05;

const createPartitioner = () => (given: { message: { partition?: number } }) => given.message.partition!;
export const PRODUCER = { allowAutoTopicCreation: false, createPartitioner };
export const IDEMPOTENT = { ...PRODUCER, idempotent: true, retry: RETRY };

abstract class Writer {
  readonly sessions: Sessions;
  /** The last acknowledged offset of each partition. */
  readonly reached = new Map<string, number>();
  protected readonly run: Run;
  readonly #perBatch: number;
  #sequence = 0;

  constructor(run: Run, name: string, recordsPerSecond: number) {
    this.run = run;
    this.#perBatch = Math.ceil((recordsPerSecond * TURN_MS) / 1000);
    this.sessions = new Sessions(run, name, (session) => this.session(session));
  }

  protected abstract session(name: string): Promise<void>;

  /** @returns the offset of the batch's last record */
  protected async send(
    sender: Pick<Transaction, 'send'>,
    producer: string,
    place: Place,
    transaction?: string,
  ): Promise<number> {
    const { history, ledger, random, tally } = this.run;
    const sequences = Array.from({ length: 1 + random.below(2 * this.#perBatch - 1) }, () => this.#sequence++);
    const { topic, partition } = place;
    const line = {
      op: 'send',
      partition: nameOf(place),
      producer,
      values: sequences.map((sequence) => `${producer}-${sequence}`),
      begin: history.now,
      ...(transaction !== undefined && { transaction }),
    } as const;
    if (transaction !== undefined) ledger.sending(line.values, transaction);
    try {
      const messages = sequences.map((sequence) => ({ partition, value: identifiedValue(producer, sequence) }));
      const [answer] = await sender.send({ topic, messages, acks: -1, timeout: REQUEST_TIMEOUT_MS });
      const offset = Number(answer!.baseOffset);
      history.add({ ...line, offset });
      if (transaction === undefined) ledger.confirmed(line.values);
      tally.acknowledged += sequences.length;
      return offset + sequences.length - 1;
    } catch (error) {
      history.add({ ...line, outcome: 'unknown' });
      tally.unknown += sequences.length;
      throw error;
    }
  }
}

/** An idempotent producer that writes to all partitions. Its retries must not be stored twice. */
export class IdempotentWriter extends Writer {
  protected session(name: string): Promise<void> {
    const { kafka, cluster, random } = this.run;
    const producer = kafka.producer(IDEMPOTENT);
    return connected(producer, async () => {
      while (!this.sessions.isStopping) {
        const place = random.pick(cluster.partitions);
        const [offset] = await Promise.all([this.send(producer, name, place), delay(TURN_MS)]);
        this.reached.set(nameOf(place), offset);
      }
    });
  }
}

/**
 * Commits, aborts and abandons transactions over the partitions of one topic, each with an offset of a group. No two transactions
 * overlap in a partition, because kafkajs then returns aborted records from any broker.
 */
export class TransactionalWriter extends Writer {
  readonly #places: readonly Place[];
  /** The transactional id, and the name of the writer's group. */
  readonly id: string;
  readonly #hasPassed: (partition: string, offset: number) => boolean;
  #transactions = 0;
  /** The next session leaves its first transaction to time out. */
  #timesOutNext = false;
  #isFinishing = false;

  /** @param hasPassed whether a read-committed consumer has got past an offset */
  constructor(
    run: Run,
    topic: string,
    recordsPerSecond: number,
    hasPassed: (partition: string, offset: number) => boolean,
  ) {
    super(run, `transactions-of-${topic}`, recordsPerSecond);
    this.id = `transactions-of-${topic}`;
    this.#places = run.cluster.partitions.filter((place) => place.topic === topic);
    this.#hasPassed = hasPassed;
  }

  /** Makes the writer end with a transaction left to time out. `sessions.isStopping` is set once that has begun. */
  finish(): void {
    this.#isFinishing = true;
  }

  protected session(name: string): Promise<void> {
    const { kafka, history, ledger, random, count } = this.run;
    const timesOut = this.#timesOutNext || this.#isFinishing;
    const transactionTimeout = TRANSACTION_TIMEOUT_MS[timesOut ? 'short' : 'long'];
    this.#timesOutNext = false;
    const settings = { transactionalId: this.id, transactionTimeout, maxInFlightRequests: 1 };
    const producer = kafka.producer({ ...IDEMPOTENT, ...settings });
    const [{ topic, partition }] = this.#places as [Place];
    const commitLine = { op: 'commit-offset', group: this.id, partition: `${topic}-${partition}` } as const;
    return connected(producer, async () => {
      let committed: { offset: number; begin: number } | undefined;
      for (;;) {
        const transaction = await producer.transaction();
        if (timesOut && this.#isFinishing) void this.sessions.stop();
        const number = ++this.#transactions;
        const id = `${this.id}#${number}`;
        const written = new Map<string, number>();
        for (let batches = 1 + random.below(4); batches > 0; batches--) {
          const place = random.pick(this.#places);
          const [offset] = await Promise.all([this.send(transaction, name, place, id), delay(TURN_MS)]);
          written.set(nameOf(place), offset);
        }
        // Record the previous offset commit only now: its markers are surely written once the next transaction begins.
        if (committed !== undefined) history.add({ ...commitLine, ...committed });
        committed = undefined;

        const isAbandoned = timesOut || this.#isFinishing || this.sessions.isStopping || random.chance(ABANDONED_SHARE);
        const commits = !isAbandoned && !random.chance(ABORTED_SHARE);
        // Aborted transactions use offset 0, so that one that wrongly takes effect shows up as an offset regression.
        const offsets = [{ topic, partitions: [{ partition, offset: `${commits ? number : 0}` }] }];
        await transaction.sendOffsets({ consumerGroupId: this.id, topics: offsets });
        if (isAbandoned) return this.#abandon(written, timesOut);

        const begin = history.now;
        const end = { op: 'end-transaction', transaction: id, decision: commits ? 'commit' : 'abort', begin } as const;
        if (commits) history.add({ ...commitLine, offset: number, outcome: 'unknown' });
        if (commits) ledger.committing(id);
        await (commits ? transaction.commit() : transaction.abort()).catch((error: unknown) => {
          history.add({ ...end, outcome: 'unknown' });
          throw error;
        });
        history.add(end);
        count(commits ? 'transactions committed' : 'transactions aborted');
        if (!commits) continue;
        ledger.committed(id);
        committed = { offset: number, begin };
        for (const [place, offset] of written) this.reached.set(place, offset);
      }
    });
  }

  /** Abandons a transaction: either the next session fences it, or this session waits until it times out. */
  async #abandon(written: ReadonlyMap<string, number>, timesOut: boolean): Promise<void> {
    this.run.count(timesOut ? 'transactions left to time out' : 'transactions fenced');
    if (!timesOut) {
      this.#timesOutNext = this.run.random.chance(0.3);
      return;
    }
    const isOver = (): boolean => [...written].every(([partition, offset]) => this.#hasPassed(partition, offset));
    while (!this.sessions.isStopping && !this.#isFinishing && !isOver()) await delay(TURN_MS);
  }
}
