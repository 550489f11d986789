/**
 * The load of `varve torture kafka`: unmodified kafkajs clients on the nodes' Kafka listeners. Idempotent and transactional
 * producers write, a consumer group reads, and an admin client watches committed offsets.
 *
 * In the end a record is written after everything else in each partition. A read-committed consumer reaches it only if no
 * transaction hangs.
 */
import type { KafkaConfig } from 'kafkajs';
import { BrokerLoad, type Load, type LoadOptions } from '../load/load.js';
import { nameOf, REQUEST_TIMEOUT_MS, RETRY, type Run, type Sessions } from './clients.js';
import { KafkaProbes } from './kafka-probes.js';
import { Ledger } from './ledger.js';
import { ReadingGroup, watchOffsets } from './readers.js';
import { IdempotentWriter, TransactionalWriter } from './writers.js';

type Kafkajs = typeof import('kafkajs');

export class KafkaWorkload extends BrokerLoad implements Load {
  readonly probes: KafkaProbes;
  readonly #run: Run;
  readonly #idempotent: readonly IdempotentWriter[];
  readonly #transactional: readonly TransactionalWriter[];
  readonly #group: ReadingGroup;
  readonly #watcher: Sessions;
  /** The last acknowledged offset of each partition, once the writers have stopped. */
  readonly #ends = new Map<string, number>();

  constructor({ Kafka, logLevel }: Kafkajs, options: LoadOptions) {
    super(options);
    const { cluster, recordsPerSecond } = options;
    const clientOf = (config: KafkaConfig): Run['kafka'] => new Kafka({ logLevel: logLevel.NOTHING, ...config });
    const kafka = clientOf({
      brokers: [...cluster.listeners],
      connectionTimeout: REQUEST_TIMEOUT_MS,
      requestTimeout: REQUEST_TIMEOUT_MS,
      retry: RETRY,
    });
    const run: Run = { ...this.run, kafka, ledger: new Ledger() };
    const rate = recordsPerSecond / (2 + cluster.topics.length);
    const group = new ReadingGroup(run, 'readers', false);
    this.#run = run;
    this.#group = group;
    this.#idempotent = [1, 2].map((i) => new IdempotentWriter(run, `idempotent-${i}`, rate));
    this.#transactional = cluster.topics.map(
      (topic) => new TransactionalWriter(run, topic, rate, (...place) => group.hasPassed(...place)),
    );
    const transactionalIds = this.#transactional.map(({ id }) => id);
    this.#watcher = watchOffsets(run, [group.id, ...transactionalIds]);
    this.probes = new KafkaProbes(run, clientOf, transactionalIds);
  }

  /** The first call also waits until every kind of client works, so that the first fault hits a live workload. */
  override async more(records: number): Promise<void> {
    if (this.tally.read === 0) {
      await this.until('a first commit of every producer, and a first read', () => {
        return this.tally.read > 0 && this.#writers.every(({ reached }) => reached.size > 0);
      });
    }
    await super.more(records);
  }

  async reachesAll(): Promise<void> {
    const { partitions } = this.#run.cluster;
    for (const { reached } of this.#writers) reached.clear();
    await this.until('every producer to commit', () => {
      const isDone = this.#idempotent.every(({ reached }) => reached.size === partitions.length);
      return isDone && this.#transactional.every(({ reached }) => reached.size > 0);
    });
  }

  async stop(): Promise<void> {
    for (const writer of this.#transactional) writer.finish();
    await this.until('the last transactions', () => this.#transactional.every(({ sessions }) => sessions.isStopping));
    await Promise.all(this.#transactional.map(({ sessions }) => sessions.stop()));
    // Wait twice, since the first acknowledgement may be for a batch that was appended earlier.
    for (let round = 0; round < 2; round++) {
      for (const { reached } of this.#idempotent) reached.clear();
      await this.until('a last record in every partition', () => {
        return this.#run.cluster.partitions.every((place) =>
          this.#idempotent.some(({ reached }) => reached.has(nameOf(place))),
        );
      });
    }
    await Promise.all(this.#idempotent.map(({ sessions }) => sessions.stop()));
    for (const [partition, offset] of this.#idempotent.flatMap(({ reached }) => [...reached])) {
      this.#ends.set(partition, Math.max(offset, this.#ends.get(partition) ?? 0));
    }
  }

  async readAll(): Promise<void> {
    const last = new ReadingGroup(this.#run, 'last-reader', true);
    try {
      await Promise.all([this.#arrival(this.#group), this.#arrival(last)]);
    } finally {
      await last.stop();
    }
  }

  async close(): Promise<void> {
    await Promise.all([
      ...this.#writers.map(({ sessions }) => sessions.stop()),
      this.#group.stop(),
      this.#watcher.stop(),
    ]);
  }

  get #writers(): readonly (IdempotentWriter | TransactionalWriter)[] {
    return [...this.#idempotent, ...this.#transactional];
  }

  #arrival(group: ReadingGroup): Promise<void> {
    const behind = (): string[] =>
      [...this.#ends].filter((end) => !group.hasPassed(...end)).map(([partition]) => partition);
    const errors = (): string => group.members.map(({ lastError }) => lastError).join('');
    return this.#run.cluster.until(
      () =>
        `group ${group.id} to reach the end of ${behind().join(', ')}: a transaction hangs, or the group is stuck${errors()}`,
      async () => behind().length === 0,
    );
  }

  protected lastErrors(): string {
    const sessions = [...this.#writers.map((writer) => writer.sessions), ...this.#group.members];
    return sessions.map(({ lastError }) => lastError).join('');
  }
}
