/**
 * An existing, external cluster. The benchmark only touches topics that it created under a random name, caps the
 * bytes that it sends, and deletes its topics however the run ends. It cannot inject faults.
 */
import { randomBytes } from 'node:crypto';
import { Failure, inTime } from '../../harness/failure.js';
import { VarveError } from '../../src/errors.js';
import { printable } from '../../src/input/terminal-text.js';
import type { TopicReader, TopicShape } from '../cluster/cluster.js';
import type { TargetProducer } from '../load/target.js';
import { say } from '../machine/workspace.js';
import type { CellSettings } from '../plan/plan.js';

/** If the benchmark is killed, its records expire after this time. */
export const RETENTION_MS = 6 * 3_600_000;
const DELETE_MS = 20_000;

export interface RemoteClient extends TopicReader {
  readonly nodes: number;
  createTopic(topic: string, shape: Required<TopicShape>): Promise<void>;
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
  readonly prefix = `varve-bench-${randomBytes(6).toString('hex')}`;
  /** Signals a failure once nothing more may be sent to the cluster. */
  readonly stopped = new Failure();
  readonly #maxBytes: number;
  readonly #topics = new Map<string, Promise<void>>();
  #closed: Promise<void> | undefined;
  sentBytes = 0;

  constructor(client: RemoteClient, maxBytes: number) {
    this.client = client;
    this.#maxBytes = maxBytes;
  }

  async topicFor({ flush, partitions = 1, replicas = Math.min(3, this.client.nodes) }: TopicShape): Promise<string> {
    if (this.#closed !== undefined) throw new VarveError('CLOSED', 'the run has ended');
    const topic = `${this.prefix}-${flush}-${partitions}x${replicas}`;
    if (!this.#topics.has(topic))
      this.#topics.set(topic, this.client.createTopic(topic, { flush, partitions, replicas }));
    await this.#topics.get(topic);
    return topic;
  }

  async producer(cell: CellSettings, topic: string, bufferBytes: number): Promise<TargetProducer> {
    const producer = await this.client.producer(cell, topic, bufferBytes);
    return {
      acks: cell.acks,
      send: (value, done) => {
        if (this.#closed !== undefined) return;
        if (this.sentBytes + value.length > this.#maxBytes) return this.stopped.fail(new ByteCapReached());
        this.sentBytes += value.length;
        producer.send(value, done);
      },
      close: () => producer.close(),
    };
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
