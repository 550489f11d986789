/** A model of Kafka's clients: routing and retries, read-committed fetches, and a producer with sequences and transactions. */
import assert from 'node:assert/strict';
import { Metadata } from '../../src/brokers/kafka/protocol/apis/cluster.js';
import { Fetch, Produce } from '../../src/brokers/kafka/protocol/apis/data.js';
import { FindCoordinator } from '../../src/brokers/kafka/protocol/apis/groups.js';
import * as apis from '../../src/brokers/kafka/protocol/apis/transactions.js';
import { type ErrorName, Errors } from '../../src/brokers/kafka/protocol/errors.js';
import { decodeResponse, encodeRequest } from '../../src/brokers/kafka/protocol/frames.js';
import type { Api, Decoded, Encodable } from '../../src/brokers/kafka/protocol/schema.js';
import { BatchBuilder, decodeBatch, readBatchHeader } from '../../src/main.js';
import { type ModelClient, type ModelConnection, Outage } from './model-client.js';

const REQUEST_MS = 1500;
/** Records are backdated by this much, since a node whose clock jumped back would reject current timestamps. */
const RECORD_AGE_MS = 12 * 3_600_000;
const NAMES = new Map(Object.entries(Errors).map(([name, code]) => [code as number, name as ErrorName]));
const RETRIABLE: readonly ErrorName[] = [
  ...(['LEADER_NOT_AVAILABLE', 'NOT_LEADER_OR_FOLLOWER', 'UNKNOWN_TOPIC_OR_PARTITION', 'REQUEST_TIMED_OUT'] as const),
  ...(['NOT_ENOUGH_REPLICAS', 'KAFKA_STORAGE_ERROR', 'CONCURRENT_TRANSACTIONS', 'UNSTABLE_OFFSET_COMMIT'] as const),
  ...(['COORDINATOR_LOAD_IN_PROGRESS', 'COORDINATOR_NOT_AVAILABLE', 'NOT_COORDINATOR'] as const),
];

export type TopicPartition = readonly [topic: string, partition: number];
/** Where to send a request: to a partition's leader, or to the coordinator of a group or transactional id. */
type Route = TopicPartition | { readonly keyType: 0 | 1; readonly key: string };

export interface Message {
  readonly key: string;
  readonly value: string;
}

/** An error that clients do not retry. */
export class Refused extends Error {
  readonly error: ErrorName;
  readonly response: object;

  constructor(api: Api, error: ErrorName, response: object) {
    super(`${api.name} was refused with ${error}: ${JSON.stringify(response)}`);
    this.error = error;
    this.response = response;
  }
}

/** Returns a `catch` handler for these errors. Any other fails the run. */
export function expecting(...names: readonly ErrorName[]): (error: unknown) => Refused {
  return (error) => {
    if (error instanceof Refused && names.includes(error.error)) return error;
    throw error;
  };
}

export class KafkaClient {
  readonly process: ModelClient;
  nodeIds: readonly number[];
  /** The number of abandoned requests, which may still take effect. */
  unanswered = 0;
  readonly #routes = new Map<string, number>();
  #idle: ModelConnection[] = [];

  constructor(process: ModelClient, nodeIds: readonly number[]) {
    this.process = process;
    this.nodeIds = nodeIds;
  }

  /** Retries until the answer is final. @param waitMs for how long the broker may hold the request @throws Refused */
  call<A extends Api>(
    route: Route,
    api: A,
    version: number,
    body: Encodable<A['request']>,
    waitMs = 0,
  ): Promise<Decoded<A['response']>> {
    const key = JSON.stringify(route);
    return this.process.retry(async () => {
      const nodeId = this.#routes.get(key) ?? (await this.find(route));
      this.#routes.delete(key);
      if (!this.nodeIds.includes(nodeId)) throw new Outage(`${key} is on node ${nodeId}`);
      const response = await this.#send(nodeId, api, version, body, waitMs);
      this.#routes.set(key, nodeId);
      return response;
    });
  }

  /**
   * One read-committed fetch. @param rackId the rack of all nodes; if set, any node is asked first, and the leader only if that
   * returns nothing
   */
  async read(route: TopicPartition, fetchOffset: number, maxWaitMs: number, rackId?: string) {
    const topics = [{ topic: route[0], partitions: [{ partition: route[1], fetchOffset, partitionMaxBytes: 2000 }] }];
    const request = { maxWaitMs, minBytes: 1, isolationLevel: 1, topics };
    const nearby = rackId === undefined ? undefined : await this.#fetchAnywhere({ ...request, maxWaitMs: 0, rackId });
    const result = (nearby ?? (await this.call(route, Fetch, 12, request, maxWaitMs))).responses[0]!.partitions[0]!;
    const aborted = [...result.abortedTransactions!];
    const messages: (Message & { readonly offset: number })[] = [];
    let next = fetchOffset;
    for (let rest = result.records!; rest.length > 0; ) {
      const { size, lastOffset, isControl, isTransactional, producerId } = readBatchHeader(rest, 0);
      const records = decodeBatch(rest.subarray(0, size));
      const at = aborted.findIndex((each) => each.producerId === producerId && each.firstOffset <= lastOffset);
      if (isControl && records.length > 0) {
        const type = Buffer.from(records[0]!.key!).readInt16BE(2);
        assert(type <= 1 && producerId >= 0, `${route} shows a control batch of type ${type} at ${lastOffset}`);
        if (type === 0 && at >= 0) aborted.splice(at, 1);
      } else if (!isTransactional || at < 0) {
        for (const { offset, key, value } of records)
          if (offset >= fetchOffset) messages.push({ offset, key: `${key}`, value: `${value}` });
      }
      [next, rest] = [lastOffset + 1, rest.subarray(size)];
    }
    return { messages, next, isAtEnd: nearby === undefined && next >= result.highWatermark };
  }

  async #fetchAnywhere(
    request: Encodable<(typeof Fetch)['request']>,
  ): Promise<Decoded<(typeof Fetch)['response']> | undefined> {
    try {
      const response = await this.#send(this.process.random.pick(this.nodeIds), Fetch, 12, request);
      return response.responses[0]!.partitions[0]!.records!.length > 0 ? response : undefined;
    } catch (error) {
      if (error instanceof Outage) return undefined;
      throw error;
    }
  }

  async find(route: Route): Promise<number> {
    const any = this.process.random.pick(this.nodeIds);
    if ('key' in route) return (await this.#send(any, FindCoordinator, 3, route)).nodeId;
    const { topics } = await this.#send(any, Metadata, 12, { topics: [{ name: route[0] }] });
    return topics[0]!.partitions[route[1]]!.leaderId;
  }

  async #send<A extends Api>(nodeId: number, api: A, version: number, body: Encodable<A['request']>, waitMs = 0) {
    this.#idle = this.#idle.filter(({ ended }) => ended === undefined);
    const at = this.#idle.findIndex((each) => each.nodeId === nodeId);
    const connection = at < 0 ? await this.process.connect(nodeId, frameLength) : this.#idle.splice(at, 1)[0]!;
    const header = { version, correlationId: 0, clientId: this.process.name };
    connection.write(Buffer.concat(encodeRequest(api, header, body)));
    const frame = await connection.next(REQUEST_MS + waitMs).catch((outage: Outage) => {
      this.unanswered++;
      throw new Outage(`${api.name}: ${outage.message}`);
    });
    this.#idle.push(connection);
    const response = decodeResponse(api, version, frame);
    // For Metadata, ignore partition-level errors: a leaderless partition does not invalidate the rest.
    const error = NAMES.get(api.key === Metadata.key ? errorOf(response, 2) : errorOf(response))!;
    if (error === 'NONE') return response;
    if (RETRIABLE.includes(error)) throw new Outage(`${api.name}: node ${nodeId}: ${error}`);
    throw new Refused(api, error, response);
  }
}

/** One instance of a producer. Without a transactional id it is idempotent. */
export class KafkaProducer {
  identity = { producerId: -1, producerEpoch: -1 };
  readonly transactionalId: string | null;
  /** Whether the producer uses transaction version 2 (KIP-890), which bumps the epoch with each transaction. */
  readonly bumpsEpoch: boolean;
  readonly #client: KafkaClient;
  readonly #coordinator: Route;
  readonly #sequences = new Map<string, number>();

  constructor(client: KafkaClient, transactionalId: string | null) {
    this.#client = client;
    this.transactionalId = transactionalId;
    this.bumpsEpoch = client.process.random.chance(0.5);
    this.#coordinator = { keyType: 1, key: transactionalId ?? '' };
  }

  get #fields() {
    return { transactionalId: this.transactionalId!, ...this.identity };
  }

  /** Initializes the producer. A second call aborts the open transaction and takes a new epoch (KIP-360). */
  async init(transactionTimeoutMs: number): Promise<void> {
    const request = { ...this.#fields, transactionTimeoutMs };
    this.#continueAs(await this.#client.call(this.#coordinator, apis.InitProducerId, 5, request));
  }

  /** @returns the offset of the first message */
  async write(route: TopicPartition, messages: readonly Message[]): Promise<number> {
    const [[name, index], { transactionalId, producerId, producerEpoch }] = [route, this.#fields];
    const baseSequence = this.#sequences.get(`${route}`) ?? 0;
    this.#sequences.set(`${route}`, baseSequence + messages.length);
    const transactional = transactionalId !== null;
    if (transactional && !this.bumpsEpoch) {
      await this.#client.call(this.#coordinator, apis.AddPartitionsToTxn, 3, {
        ...{ v3AndBelowTransactionalId: transactionalId, v3AndBelowTopics: [{ name, partitions: [index] }] },
        ...{ v3AndBelowProducerId: producerId, v3AndBelowProducerEpoch: producerEpoch },
      });
    }
    const builder = new BatchBuilder();
    const timestamp = this.#client.process.environment.now() - RECORD_AGE_MS;
    for (const { key, value } of messages) builder.append(timestamp, key, value);
    const records = Buffer.from(builder.finish({ producerId, producerEpoch, baseSequence, transactional }));
    const topicData = [{ name, partitionData: [{ index, records }] }];
    const request = { transactionalId, acks: -1, timeoutMs: REQUEST_MS - 300, topicData };
    const { responses } = await this.#client.call(route, Produce, this.bumpsEpoch ? 12 : 11, request);
    return responses[0]!.partitionResponses[0]!.baseOffset;
  }

  async commitOffsets(offsets: Encodable<typeof apis.TxnOffsetCommit.request> & { groupId: string }): Promise<void> {
    const request = { ...this.#fields, ...offsets };
    if (!this.bumpsEpoch) await this.#client.call(this.#coordinator, apis.AddOffsetsToTxn, 4, request);
    await this.#client.call(
      { keyType: 0, key: offsets.groupId },
      apis.TxnOffsetCommit,
      this.bumpsEpoch ? 5 : 4,
      request,
    );
  }

  async end(committed: boolean): Promise<void> {
    const request = { ...this.#fields, committed };
    const response = await this.#client.call(this.#coordinator, apis.EndTxn, this.bumpsEpoch ? 5 : 4, request);
    if (this.bumpsEpoch) this.#continueAs(response);
  }

  #continueAs({ producerId, producerEpoch }: KafkaProducer['identity']): void {
    this.identity = { producerId, producerEpoch };
    this.#sequences.clear();
  }
}

export function frameLength(bytes: Buffer): number {
  return bytes.length < 4 ? 0 : 4 + bytes.readInt32BE(0);
}

export function errorNameOf(response: unknown): ErrorName {
  return NAMES.get(errorOf(response))!;
}

/** The first error code in a response. */
function errorOf(value: unknown, depth = 9): number {
  if (typeof value !== 'object' || value === null || value instanceof Uint8Array || depth < 0) return Errors.NONE;
  const { errorCode, partitionErrorCode } = value as Record<string, number>;
  return Object.values(value).reduce(
    (code, each) => code || errorOf(each, depth - 1),
    errorCode ?? partitionErrorCode ?? 0,
  );
}
