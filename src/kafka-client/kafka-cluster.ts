/** The brokers of any cluster that speaks Kafka's protocol, with one connection to each. */
import { setMaxListeners } from 'node:events';
import { Metadata } from '../brokers/kafka/protocol/apis/cluster.js';
import type { Decoded } from '../brokers/kafka/protocol/schema.js';
import { VarveError } from '../errors/errors.js';
import { formatAddress, type HostAndPort } from '../input/address.js';
import { BATCH_HEADER_BYTES, batchSizeAt } from '../record/record-batch.js';
import { KafkaConnection, type KafkaSecurity } from './kafka-connection.js';

export const TOPIC_RESOURCE = 2;
export const LATEST = -1;
export const EARLIEST = -2;
const SPARE_BROKERS = 3;
const OPTIONAL_MS = 5000;

export class KafkaCluster {
  protected readonly security: KafkaSecurity;
  readonly #bootstrap: readonly HostAndPort[];
  readonly #connections = new Map<string, Promise<KafkaConnection>>();
  readonly #brokers = new Map<number, HostAndPort>();
  readonly #closing = new AbortController();

  constructor(bootstrap: readonly HostAndPort[], security: KafkaSecurity) {
    this.#bootstrap = bootstrap;
    this.security = security;
    setMaxListeners(0, this.#closing.signal);
  }

  protected get closed(): AbortSignal {
    return this.#closing.signal;
  }

  async close(): Promise<void> {
    this.#closing.abort();
  }

  /**
   * Asks what the caller can do without. A broker answers a connection's requests in order, and may never answer one that it fails on,
   * so these get connections of their own, and little time.
   * @returns undefined if there is no answer
   */
  async optional<T>(ask: (cluster: KafkaCluster) => Promise<T>): Promise<T | undefined> {
    const cluster = new KafkaCluster(this.#bootstrap, this.security);
    const timer = setTimeout(() => void cluster.close(), OPTIONAL_MS);
    try {
      return await ask(cluster);
    } catch (error) {
      if (error instanceof VarveError && error.code !== 'INVARIANT_BROKEN') return undefined;
      throw error;
    } finally {
      clearTimeout(timer);
      await cluster.close();
    }
  }

  /** @param names null for all topics */
  async metadata(names: readonly string[] | null = []): Promise<Decoded<(typeof Metadata)['response']>> {
    const topics = names?.map((name) => ({ name })) ?? null;
    const broker = await this.anyBroker();
    const version = broker.versionOf(Metadata, 5, 12);
    const response = await broker.request(Metadata, version, { topics, allowAutoTopicCreation: false });
    for (const each of response.brokers) this.#brokers.set(each.nodeId, each);
    return response;
  }

  /** The connection to a broker that the metadata has named. */
  broker(id: number): Promise<KafkaConnection> {
    return this.connection(this.#brokers.get(id)!);
  }

  /** The bootstrap server that answers first. Once the cluster is known, a few of its brokers are tried too. */
  anyBroker(): Promise<KafkaConnection> {
    const addresses = [...this.#bootstrap, ...[...this.#brokers.values()].slice(0, SPARE_BROKERS)];
    return Promise.any(addresses.map((address) => this.connection(address))).catch(({ errors }: AggregateError) =>
      Promise.reject(errors[0]),
    );
  }

  protected connection(address: HostAndPort): Promise<KafkaConnection> {
    const open = (): Promise<KafkaConnection> => KafkaConnection.open(address, this.security, this.#closing.signal);
    const key = formatAddress(address);
    const connection = this.#connections.get(key)?.then((last) => (last.failure ? open() : last)) ?? open();
    this.#connections.set(key, connection);
    // Callers that wait for the same attempt fail with it, so a frozen broker costs them one timeout in all.
    connection.catch(() => this.#connections.get(key) === connection && this.#connections.delete(key));
    return connection;
  }
}

/** Splits fetched bytes into complete batches, since a fetch may end in the middle of one. */
export function wholeBatches(records: Buffer): Buffer[] {
  const batches: Buffer[] = [];
  for (let at = 0; at + BATCH_HEADER_BYTES <= records.length; ) {
    const size = batchSizeAt(records, at);
    if (size < BATCH_HEADER_BYTES || at + size > records.length) break;
    batches.push(records.subarray(at, at + size));
    at += size;
  }
  return batches;
}
