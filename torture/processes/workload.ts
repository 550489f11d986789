/**
 * The load of a torture run: Varve's own clients, over every acks × flush combination and partition. Producers send together
 * every few milliseconds, with a bounded window, so that faults hit batches in flight. All results go into the history.
 */

import { identifiedValue, identityOf } from '../../harness/identified-value.js';
import type { Prng } from '../../harness/prng.js';
import { Consumer } from '../../src/client/consumer/consumer.js';
import type { ConsumerRecord, ProducerOptions } from '../../src/client/options.js';
import { Producer } from '../../src/client/producer/producer.js';
import { VarveError } from '../../src/errors/errors.js';
import { RunError } from '../outcome/outcome.js';
import type { ProcessCluster } from './cluster/process-cluster.js';
import { TOPICS, type TopicName } from './cluster/topics.js';
import type { HistoryRecorder } from './load/history-recorder.js';
import { acknowledged, type Load, Tally } from './load/load.js';
import { PositionKeeper } from './position-keeper.js';

const PRODUCERS: readonly {
  readonly name: string;
  readonly share: number;
  readonly options: Partial<ProducerOptions>;
}[] = [
  { name: 'idempotent-1', share: 3, options: { acks: 'all' } },
  { name: 'idempotent-2', share: 3, options: { acks: 'all', compression: 'lz4' } },
  { name: 'plain', share: 2, options: { acks: 'all', idempotence: false } },
  { name: 'leader-only', share: 1, options: { acks: 1 } },
  { name: 'unanswered', share: 1, options: { acks: 0 } },
];
const SHARES = PRODUCERS.reduce((sum, { share }) => sum + share, 0);
const TURN_MS = 25;
/** Distinct keys in compacted topics. */
const KEYS = 40;
const WINDOW = 500;

export class Workload implements Load {
  readonly #cluster: ProcessCluster;
  readonly #history: HistoryRecorder;
  readonly #random: Prng;
  readonly #producers: readonly LoadProducer[];
  readonly #readers: readonly Reader[];
  readonly #timer: NodeJS.Timeout;
  readonly tally = new Tally();
  /** While set, all records go to this partition, so that its segments fill quickly. */
  focus: Place | undefined;
  /** While set, producers ignore the rate and are limited only by their in-flight windows. */
  isFlooding = false;
  /** Called when a client gets an error that is not expected under faults. */
  onBroken: (error: Error) => void = () => {};

  /** @param recordsPerSecond the rate of all producers together, while the cluster keeps up */
  constructor(cluster: ProcessCluster, history: HistoryRecorder, random: Prng, recordsPerSecond: number) {
    this.#cluster = cluster;
    this.#history = history;
    this.#random = random;
    const { brokers } = cluster;
    this.#producers = PRODUCERS.map(({ name, share, options }) => {
      const perTurn = (recordsPerSecond * share * TURN_MS) / SHARES / 1000;
      return new LoadProducer(name, perTurn, new Producer({ brokers, ...options }), this);
    });
    this.#readers = cluster.topics.map(
      (topic) => new Reader(`reader-of-${topic}`, topic, brokers, history, this.tally),
    );
    this.#timer = setInterval(() => this.#turn(), TURN_MS);
    for (const reader of this.#readers) reader.start((error) => this.onBroken(error));
  }

  /** Waits for this many more acknowledgements. @throws RunError liveness if they stall */
  more(records: number): Promise<void> {
    return acknowledged(this.#cluster, this.tally, records);
  }

  /** Waits until each producer has written to each partition. @throws RunError liveness */
  async reachesAll(): Promise<void> {
    const answered = this.#producers.filter(({ producer }) => producer.options.acks !== 0);
    const left = new Set(
      answered.flatMap((producer) => this.#cluster.partitions.map((place) => ({ producer, place }))),
    );
    const names = (): string =>
      Array.from(left, ({ producer: { name }, place }) => `${name} in ${place.topic}-${place.partition}`).join(', ');
    await this.#cluster.until(
      () => `an acknowledgement to ${names()}`,
      async () => {
        await Promise.all(
          Array.from(left, async (one) => {
            if (await one.producer.isAnswered(this.#random, one.place)) left.delete(one);
          }),
        );
        return left.size === 0;
      },
    );
  }

  /** Stops the producers and waits for all outcomes. */
  async stop(): Promise<void> {
    clearInterval(this.#timer);
    await Promise.all(this.#producers.map(({ producer }) => producer.close()));
  }

  async close(): Promise<void> {
    await this.stop();
    await Promise.all(this.#readers.map((reader) => reader.stop()));
  }

  /**
   * Waits until the running consumers, and a new one from the beginning, have read all committed records. @throws RunError
   * liveness
   */
  async readAll(): Promise<void> {
    for (const reader of this.#readers) {
      await reader.arrives(this.#cluster);
      await reader.stop();
    }
    for (const topic of this.#cluster.topics) {
      const reader = new Reader('last-reader', topic, this.#cluster.brokers, this.#history, this.tally, true);
      reader.start((error) => this.onBroken(error));
      await reader.arrives(this.#cluster).finally(() => reader.stop());
    }
    for (const { positions } of this.#readers) await positions?.recordKept(this.#cluster);
  }

  /** @internal */
  sent(
    { name: producer, producer: { options } }: LoadProducer,
    sequence: number,
    place: Place,
    key: string | undefined,
  ): SendDone {
    const begin = this.#history.now;
    const { acks, idempotence } = options;
    const passing = idempotence ? PASSING : PASSING_IF_PLAIN;
    return (error, offset) => {
      const outcome = error === null ? 'ok' : outcomeOf(error);
      if (error !== null && !(error instanceof VarveError && passing.has(error.code)))
        this.onBroken(unexplained(producer, error));
      const value = `${producer}-${sequence}`;
      const partition = `${place.topic}-${place.partition}`;
      this.#history.add({
        op: 'send',
        partition,
        producer,
        value,
        acks,
        outcome,
        begin,
        ...(offset >= 0 && { offset }),
        ...(key !== undefined && { key }),
      });
      if (outcome === 'ok' && acks !== 0) this.tally.acknowledged++;
      if (outcome !== 'ok') this.tally[outcome]++;
    };
  }

  #turn(): void {
    const places = this.focus === undefined ? this.#cluster.partitions : [this.focus];
    for (const producer of this.#producers) producer.turn(this.#random, places);
  }
}

type Place = ProcessCluster['partitions'][number];
type SendDone = (error: Error | null, offset: number) => void;

/** Errors expected under faults. */
const PASSING: ReadonlySet<string> = new Set(['OUTCOME_UNKNOWN', 'TIMEOUT', 'DISK_FULL', 'CLOSED']);
/**
 * Errors expected under faults for a non-idempotent producer. There are more, since it does not retry a refused record after a later one
 * was accepted, which would reorder them.
 */
const PASSING_IF_PLAIN: ReadonlySet<string> = new Set([...PASSING, 'NOT_LEADER', 'CONNECTION_LOST', 'OVERLOADED']);

/** A failed send's outcome for the history. Every VarveError but OUTCOME_UNKNOWN guarantees that the record was not appended. */
function outcomeOf(error: Error): 'unknown' | 'failed' {
  return error instanceof VarveError && error.code !== 'OUTCOME_UNKNOWN' ? 'failed' : 'unknown';
}

function unexplained(client: string, error: Error): RunError {
  const code = error instanceof VarveError ? `${error.code}: ` : '';
  return new RunError('correctness', `${client} got an error that no fault explains: ${code}${error.message}`, {
    cause: error,
  });
}

/** Whether a consumer may get this error: unclean recovery can truncate a relaxed topic, and retention deletes its start. */
export function mayBeGone(topic: TopicName, code: string): boolean {
  const { flush, retentionBytes } = TOPICS[topic];
  const isShortened = retentionBytes !== undefined && code === 'OFFSET_OUT_OF_RANGE';
  return isShortened || (flush !== 'sync' && (code === 'LOG_TRUNCATED' || code === 'OFFSET_OUT_OF_RANGE'));
}

class LoadProducer {
  readonly producer: Producer;
  readonly name: string;
  readonly #perTurn: number;
  readonly #workload: Workload;
  #due = 0;
  #sequence = 0;
  #unanswered = 0;

  constructor(name: string, perTurn: number, producer: Producer, workload: Workload) {
    this.name = name;
    this.#perTurn = perTurn;
    this.producer = producer;
    this.#workload = workload;
  }

  turn(random: Prng, places: readonly Place[]): void {
    this.#due = this.#workload.isFlooding ? WINDOW : Math.min(this.#due + this.#perTurn, WINDOW);
    while (this.#due >= 1 && this.#unanswered < WINDOW) {
      if (!this.#send(random, random.pick(places))) return;
      this.#due--;
    }
  }

  /** Sends a record. @returns whether it was acknowledged */
  isAnswered(random: Prng, place: Place): Promise<boolean> {
    return new Promise((resolve) => {
      if (!this.#send(random, place, (error) => resolve(error === null))) resolve(false);
    });
  }

  #send(random: Prng, place: Place, onAnswer: (error: Error | null) => void = () => {}): boolean {
    const value = identifiedValue(this.name, this.#sequence);
    const key = TOPICS[place.topic].compacted ? `key ${random.below(KEYS)}` : undefined;
    const done = this.#workload.sent(this, this.#sequence, place, key);
    const isTaken = this.producer.enqueue({ ...place, value, ...(key && { key }) }, (error, offset) => {
      this.#unanswered--;
      done(error, offset);
      onAnswer(error);
    });
    if (!isTaken) return false;
    this.#sequence++;
    this.#unanswered++;
    return true;
  }
}

/** Reads all partitions of a topic, and records the results in the history. */
class Reader {
  /** Commits the reader's offsets. Set only if the topic never loses records that were read. */
  readonly positions: PositionKeeper | undefined;
  readonly #name: string;
  readonly #topic: TopicName;
  readonly #consumer: Consumer;
  readonly #history: HistoryRecorder;
  readonly #tally: { read: number };
  readonly #isFinal: boolean;
  /** The next offset, by partition. */
  readonly #positions = new Map<number, number>();
  #isStopped = false;
  #running: Promise<void> | undefined;

  constructor(
    name: string,
    topic: TopicName,
    brokers: readonly string[],
    history: HistoryRecorder,
    tally: { read: number },
    isFinal = false,
  ) {
    this.#name = name;
    this.#topic = topic;
    const isKept = TOPICS[topic].flush === 'sync' && !isFinal;
    this.#consumer = new Consumer({ brokers, topic, maxWaitMs: 200, ...(isKept && { name }) });
    if (isKept) this.positions = new PositionKeeper(name, this.#consumer, history);
    this.#history = history;
    this.#tally = tally;
    this.#isFinal = isFinal;
  }

  start(onBroken: (error: Error) => void): void {
    this.#running = this.#run().catch(onBroken);
    this.positions?.start(onBroken);
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.positions?.stop();
    await this.#consumer.close();
    await this.#running;
  }

  /** Waits until the reader reaches the end. @throws RunError liveness if it stalls */
  async arrives(cluster: ProcessCluster): Promise<void> {
    const ends: number[] = [];
    for (let partition = 0; partition < cluster.shape.partitions; partition++) {
      const end = await cluster.retried(`the end offset of ${this.#topic}-${partition}`, () =>
        cluster.admin.listOffsets(this.#topic, partition, 'latest'),
      );
      ends.push(end.offset);
    }
    const left = (): number =>
      ends.reduce((sum, end, partition) => sum + Math.max(0, end - (this.#positions.get(partition) ?? 0)), 0);
    for (let before = left(); before > 0; before = left())
      await cluster.until(`${this.#name} to advance, ${before} offsets before the end`, async () => left() !== before);
  }

  async #run(): Promise<void> {
    while (!this.#isStopped) {
      const begin = performance.now();
      try {
        this.#record(await this.#consumer.poll(), begin);
      } catch (error) {
        if (this.#isStopped) return;
        this.#recover(error);
      }
    }
  }

  #record(records: readonly ConsumerRecord[], begin: number): void {
    this.#tally.read += records.length;
    const given = records[0]?.partition;
    for (const { partition, offset: next } of this.#consumer.positions) {
      const from = this.#positions.get(partition) ?? 0;
      if (next === from) continue;
      this.#positions.set(partition, next);
      this.#history.add({
        op: 'poll',
        partition: `${this.#topic}-${partition}`,
        consumer: this.#name,
        from,
        next,
        records:
          partition === given ? records.map(({ offset, value, epoch }) => [offset, identityOf(value), epoch]) : [],
        begin,
        ...(this.#isFinal && { final: true }),
      });
    }
  }

  /** Ignores timeouts and corrupted objects. After a permitted loss of records, reads again from the start. */
  #recover(error: unknown): void {
    const code = error instanceof VarveError ? error.code : '';
    if (code === 'TIMEOUT' || (code === 'CORRUPT_LOG' && TOPICS[this.#topic].isTiered)) return;
    if (!mayBeGone(this.#topic, code)) throw unexplained(this.#name, error as Error);
    this.#consumer.seek('earliest');
    for (const partition of this.#positions.keys()) {
      this.#history.add({ op: 'seek', partition: `${this.#topic}-${partition}`, consumer: this.#name, offset: 0 });
      this.#positions.set(partition, 0);
    }
  }
}
