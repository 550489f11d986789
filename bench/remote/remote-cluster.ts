/**
 * An existing, external cluster. The benchmark only touches topics that it created under a random name, caps the
 * bytes that it sends, and deletes its topics however the run ends. It cannot inject faults.
 */
import { randomBytes } from 'node:crypto';
import { Failure, inTime } from '../../harness/failure.js';
import { VarveError } from '../../src/errors/errors.js';
import { printable } from '../../src/input/terminal-text.js';
import type { TopicReader, TopicShape } from '../cluster/cluster.js';
import type { TargetProducer } from '../load/target.js';
import { say } from '../machine/workspace.js';
import type { CellSettings } from '../plan/plan.js';
import { Capacity } from './capacity.js';
import type { ClusterLayout } from './cluster-layout.js';

/** If the benchmark is killed, its records expire after this time. */
export const RETENTION_MS = 6 * 3_600_000;
const DELETE_MS = 20_000;
const BURST_CELL = {
  acks: 'all',
  flush: 'none',
  idempotence: false,
  batch: 256 * 1024,
  compression: 'none',
  recordBytes: 1024,
} as const;

export interface RemoteTopic {
  /** The node id of each partition's leader. */
  readonly leaders: readonly number[];
  readonly replicas: number;
  /** The topic's settings, as far as the user may see them. */
  readonly configs: Readonly<Record<string, string | undefined>>;
}

export type RemoteShape = Required<Pick<TopicShape, 'flush' | 'partitions' | 'replicas'>> &
  Pick<TopicShape, 'retentionMs' | 'minInSyncReplicas'>;

export interface RemoteClient extends TopicReader {
  readonly nodes: number;
  /** One sentence for each way in which the cluster has distorted a measurement, by cause. */
  readonly distortions?: ReadonlyMap<string, string>;
  /** Absent if the cluster always does. */
  allowsIdempotence?(): Promise<boolean>;
  describeTopic(topic: string): Promise<RemoteTopic>;
  layout(topics: readonly string[]): Promise<ClusterLayout>;
  /** The first offset with a timestamp of `at` or later. If there is none, it is −1 or the end offset. */
  offsetAt(topic: string, partition: number, at: 'earliest' | number): Promise<number>;
  createTopic(topic: string, shape: RemoteShape): Promise<void>;
  /** Deletes a topic. Also succeeds if there is no such topic. */
  deleteTopic(topic: string): Promise<void>;
  producer(cell: CellSettings, topic: string, bufferBytes: number): Promise<TargetProducer>;
  close(): Promise<void>;
}

export class ByteCapReached extends VarveError {
  constructor() {
    super('INVALID_CONFIG', '--max-bytes was used up before every setting was measured: raise it, or lower --seconds');
  }
}

export class RemoteCluster {
  readonly client: RemoteClient;
  readonly prefix: string;
  /** Signals a failure once nothing more may be sent to the cluster. */
  readonly stopped = new Failure();
  /** What the cluster has shown that it can take. */
  readonly capacity = new Capacity((topic, bytes) => this.#burst(topic, bytes));
  readonly #maxBytes: number;
  readonly #topics = new Map<string, Promise<void>>();
  #closed: Promise<void> | undefined;
  #failedSends = 0;
  #firstFailure = '';
  sentBytes = 0;

  constructor(client: RemoteClient, maxBytes: number, topicPrefix = '') {
    this.prefix = `${topicPrefix}varve-bench-${randomBytes(6).toString('hex')}`;
    this.client = client;
    this.#maxBytes = maxBytes;
  }

  async topicFor(shape: TopicShape): Promise<string> {
    const { flush, partitions = 1, replicas = Math.min(3, this.client.nodes), minInSyncReplicas, retentionMs } = shape;
    if (this.#closed !== undefined) throw new VarveError('CLOSED', 'the run has ended');
    const suffix = (minInSyncReplicas ? `-min${minInSyncReplicas}` : '') + (retentionMs ? '-retained' : '');
    const topic = `${this.prefix}-${flush}-${partitions}x${replicas}${suffix}`;
    const settings = { flush, partitions, replicas, retentionMs, ...(minInSyncReplicas && { minInSyncReplicas }) };
    if (!this.#topics.has(topic)) this.#topics.set(topic, this.client.createTopic(topic, settings));
    await this.#topics.get(topic)!.catch((cause: VarveError) => {
      if (cause.code !== 'NOT_AUTHORIZED') throw cause;
      this.#topics.delete(topic);
      const advice = 'pass a --topic-prefix that this user may create, or run "varve bench tune", which only reads';
      throw new VarveError(cause.code, `${cause.message}; ${advice}`, { cause });
    });
    return topic;
  }

  /** What has distorted the measurements so far. A run with a distortion gives no advice. */
  distortions(): string[] {
    const failed = this.#failedSends > 0 ? [`${this.#failedSends} sends failed: ${this.#firstFailure}.`] : [];
    return [...(this.client.distortions?.values() ?? []), ...failed].map(printable);
  }

  /** Counts a failed send. A missing right ends the run, since no later send can succeed. */
  sendFailed(error: Error): void {
    this.#failedSends += 1;
    this.#firstFailure ||= error.message;
    if (error instanceof VarveError && error.code === 'NOT_AUTHORIZED') this.stopped.fail(error);
  }

  async producer(cell: CellSettings, topic: string, bufferBytes: number): Promise<TargetProducer> {
    const producer = await this.client.producer(cell, topic, bufferBytes);
    return {
      acks: cell.acks,
      send: (value, done, routing) => {
        if (this.#closed !== undefined) return;
        if (this.sentBytes + value.length > this.#maxBytes) return this.stopped.fail(new ByteCapReached());
        this.sentBytes += value.length;
        producer.send(
          value,
          (error, offset, partition) => {
            if (error) this.sendFailed(error);
            done(error, offset, partition);
          },
          routing,
        );
      },
      close: () => producer.close(),
    };
  }

  /** Sends this many incompressible bytes to a topic's first partition. @returns the time until all are acknowledged */
  async #burst(topic: string, bytes: number): Promise<number> {
    const value = randomBytes(Math.min(bytes, BURST_CELL.recordBytes));
    const producer = await this.producer(BURST_CELL, topic, 2 * Math.max(bytes, BURST_CELL.batch));
    // A failed send is counted as a distortion, and the measurement that follows reports it.
    const send = (): Promise<unknown> => new Promise((done) => producer.send(value, done, { key: null, partition: 0 }));
    try {
      // The first record sets up the connection.
      await this.stopped.or(send());
      const beganMs = performance.now();
      await this.stopped.or(Promise.all(Array.from({ length: Math.ceil(bytes / value.length) }, send)));
      return performance.now() - beganMs;
    } finally {
      await producer.close();
    }
  }

  /** Deletes the benchmark's topics, and reports any that could not be deleted. */
  close(): Promise<void> {
    this.#closed ??= Promise.all([...this.#topics.keys()].map((topic) => this.#delete(topic))).then(() =>
      this.client.close(),
    );
    return this.#closed;
  }

  async #delete(topic: string): Promise<void> {
    // A topic creation that failed or is still in flight may yet take effect, so that topic is deleted too.
    const deleted = Promise.allSettled([this.#topics.get(topic)]).then(() => this.client.deleteTopic(topic));
    await inTime(deleted, DELETE_MS, 'the cluster').catch(({ message }: Error) =>
      say(`warning: if topic ${topic} exists, delete it yourself: ${printable(message)}`),
    );
  }
}
