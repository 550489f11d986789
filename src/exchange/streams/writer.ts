/** This node's appends to one stream. Messages keep their order, and each is stored once, also through elections. */
import { type Node, type Partition, partitionOfKey, type TopicView } from '../../main.js';
import type { Queue } from '../../queue/main.js';
import { appenderOf } from '../../topic-access/appender.js';
import { whenInView } from '../../topic-access/view-waits.js';
import { AmqpError, describe } from '../format/errors.js';
import { unqualify } from '../routing/names.js';
import type { StreamRecord } from './records.js';
import { topicNameOf, topicOf } from './topics.js';

/** How long an append waits for a leader: as long as a queue does. */
export const LEADER_WAIT_MS = 30_000;
/** How long to wait for a new stream's topic, which is created a moment after the stream becomes visible. */
const CREATION_MS = 2000;
/** Upper bounds on the encoding overhead of a record with its batch, and of a header. */
const OVERHEAD_BYTES = { record: 96, header: 10 };

export class StreamWriter {
  readonly name: string;
  readonly #node: Node;
  readonly #stream: Queue;
  readonly #topicName: string;
  /** Until this flag is set, the cluster view may show the topic of an earlier stream of the same name. */
  #hasCaughtUp = false;
  #catchingUp: Promise<void> | undefined;
  /** The number of appends that wait for the cluster view to catch up. Later appends queue behind them. */
  #waiting = 0;

  constructor(node: Node, stream: Queue) {
    this.name = unqualify(stream.name).name;
    this.#node = node;
    this.#stream = stream;
    this.#topicName = topicNameOf(stream);
  }

  /** Copies the record, and resolves when it is fsynced on a majority. @param bytes from `sizeOf` */
  append(record: StreamRecord, bytes: number): Promise<unknown> {
    if (this.#waiting === 0 && this.#isReady) return this.#append(record, bytes);
    const copy = {
      key: record.key,
      value: Buffer.from(record.value),
      headers: record.headers.map(({ key, value }) => ({ key, value: value && Buffer.from(value) })),
    };
    this.#waiting++;
    return this.#catchUp().then(
      () => {
        this.#waiting--;
        return this.#append(copy, bytes);
      },
      (error: unknown) => {
        this.#waiting--;
        throw error;
      },
    );
  }

  /** Chooses the partition for a record that the caller appends itself. @throws AmqpError as `append` */
  async partitionFor(record: StreamRecord): Promise<Partition> {
    if (!this.#isReady) await this.#catchUp();
    const topic = this.#topicFor(record, sizeOf(record));
    return this.#node.partition(topic.name, partitionOf(topic, record), FORWARD);
  }

  get #isReady(): boolean {
    return this.#hasCaughtUp && this.#topic !== undefined;
  }

  get #topic(): TopicView | undefined {
    return topicOf(this.#node.cluster.view, this.#stream, this.#topicName);
  }

  #catchUp(): Promise<void> {
    const catchUp = async (): Promise<void> => {
      await this.#node.cluster.sync();
      if (!this.#hasCaughtUp) await whenInView(this.#node, CREATION_MS, () => this.#topic !== undefined);
      this.#hasCaughtUp = true;
    };
    // Share one catch-up. Its promise is cleared only after all its waiters have resumed.
    if (this.#catchingUp === undefined) {
      const done = (): void => queueMicrotask(() => (this.#catchingUp = undefined));
      this.#catchingUp = catchUp();
      this.#catchingUp.then(done, done);
    }
    return this.#catchingUp;
  }

  #append(record: StreamRecord, bytes: number): Promise<unknown> {
    try {
      const topic = this.#topicFor(record, bytes);
      return appenderOf(this.#node, topic.name, partitionOf(topic, record)).append([record]);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /** Returns the stream's topic, after checking that it accepts the record. Otherwise the topic would refuse the record's whole batch. */
  #topicFor({ key }: StreamRecord, bytes: number): TopicView {
    const topic = this.#topic;
    const refuse = (why: string): AmqpError => {
      const where = describe('queue', unqualify(this.#stream.name).vhost, this.name);
      return new AmqpError('PRECONDITION_FAILED', `cannot publish to ${where}: topic '${this.#topicName}' ${why}`);
    };
    if (topic === undefined) throw refuse('has been deleted; declare the stream again');
    const { flush, cleanup, maxBatchBytes } = topic.settings;
    if (flush !== 'sync') throw refuse(`has flush '${flush}', and a confirm needs 'sync'`);
    if (key === null && cleanup.includes('compact')) throw refuse('is compacted, and needs a routing key');
    if (bytes > maxBatchBytes) throw refuse(`takes messages of up to ${maxBatchBytes} bytes`);
    return topic;
  }
}

/** Messages without a key share a partition, which keeps their order. */
function partitionOf({ partitions }: TopicView, { key }: StreamRecord): number {
  return key === null || partitions.length === 1 ? 0 : partitionOfKey(key, partitions.length);
}

export const FORWARD = { forward: true } as const;

/** An upper bound on the record's size as a batch of its own. */
export function sizeOf({ key, value, headers }: StreamRecord): number {
  let bytes = OVERHEAD_BYTES.record + (key?.length ?? 0) + value.length;
  for (const header of headers) bytes += OVERHEAD_BYTES.header + 3 * header.key.length + (header.value?.length ?? 0);
  return bytes;
}
