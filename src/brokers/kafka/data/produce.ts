/**
 * Produce, versions 3 to 13. Only batch headers are read here: the addon validates the records, and the log stores the bytes as
 * they came, unless the topic has a codec of its own.
 *
 *   0-2   older message formats: advertised because librdkafka otherwise does not compress, but they close the connection
 *   7     zstd          8    error messages          10   leader hints          13   topics by id
 */
import {
  type AppendOptions,
  type AppendResult,
  type BatchHeader,
  Pacer,
  type Partition,
  stampLogAppendTime,
  type TopicView,
} from '../../../main.js';
import { produceConfigOf } from '../configs/topic-configs.js';
import { Produce } from '../protocol/apis/data.js';
import { errorFieldsOf, KafkaError } from '../protocol/errors.js';
import type { Item, RequestOf, ResponseOf } from '../protocol/schema.js';
import type { Broker, RequestContext } from '../server/contract.js';
import { LeaderHints } from './leader-hints.js';
import { checkAgainstConfig, headerOf, MAX_RECORD_ERRORS, RecordsError, withKeylessRecords } from './produced-batch.js';
import { checkLeader, isInternal, partitionOf, topicNamed, topicWithId } from './topics.js';

type Request = RequestOf<typeof Produce>;
type Response = ResponseOf<typeof Produce>;
type TopicData = Item<Request['topicData']>;
type Result = Item<Item<Response['responses']>['partitionResponses']>;

const ACKS = new Map<number, 0 | 1 | 'all'>([
  [0, 0],
  [1, 1],
  [-1, 'all'],
]);

const BATCH_STEPS = 10;
const BYTES_PER_STEP = 4096;
const MAX_VERIFYING = 256;

export function serveProduce(broker: Broker): void {
  const options = { pipelined: true, quota: 'produce' } as const;
  broker.handle(Produce, [0, 13], (request, context) => new Production(request, context).run(), options);
}

/** One Produce request in progress. */
class Production {
  readonly #request: Request;
  readonly #context: RequestContext;
  readonly #options: AppendOptions;
  readonly #hints: LeaderHints;
  /** The number of appends that have no result yet, plus one until all have begun. */
  #open = 1;
  #onSettled: (() => void) | undefined;
  #hasFailed = false;
  #recordErrorsLeft = MAX_RECORD_ERRORS;
  /** The pending checks of batches with the transaction coordinator. */
  readonly #verifying: Promise<unknown>[] = [];

  constructor(request: Request, context: RequestContext) {
    this.#request = request;
    this.#context = context;
    this.#options = { acks: ACKS.get(request.acks) ?? 'all', timeoutMs: Math.max(1, request.timeoutMs) };
    this.#hints = new LeaderHints(context);
  }

  run(): Promise<Response | null> {
    if (this.#context.version < 3) throw new KafkaError('UNSUPPORTED_VERSION', 'Produce needs version 3 or later');
    const responses = this.#request.topicData.map(({ name, topicId, partitionData }) => {
      const partitionResponses = partitionData.map(({ index }): Result => {
        return { index, errorCode: 0, baseOffset: -1, logAppendTimeMs: -1, logStartOffset: -1, errorMessage: null };
      });
      return { name, topicId, partitionResponses };
    });
    return new Promise((resolve) => {
      this.#onSettled = () => {
        const isAwaited = this.#request.acks !== 0;
        // With acks=0, closing the connection is the only way to make the producer refresh its metadata.
        if (!isAwaited && this.#hasFailed) this.#context.connection.end();
        resolve(isAwaited ? { responses, nodeEndpoints: this.#hints.endpoints } : null);
      };
      this.#proceed(this.#produceAll(responses));
    });
  }

  /** Runs `work` until it has to wait. The connection's later requests wait too, so batches are appended in order. */
  #proceed(work: Iterator<Promise<unknown>>): void {
    const { done, value: waiting } = work.next();
    if (done) this.#settle();
    else this.#context.holdNext(waiting.then(() => this.#proceed(work)));
  }

  /** Begins every append. The results are filled in later. */
  *#produceAll(responses: readonly { readonly partitionResponses: Result[] }[]): Iterator<Promise<unknown>> {
    for (const [t, data] of this.#request.topicData.entries()) {
      for (const [p, { index, records }] of data.partitionData.entries()) {
        const waiting = this.#context.budget.pace(BATCH_STEPS + (records?.length ?? 0) / BYTES_PER_STEP);
        if (waiting !== undefined) yield waiting;
        if (this.#verifying.length === MAX_VERIFYING) yield Promise.allSettled(this.#verifying.splice(0));
        this.#produce(data, index, records, responses[t]!.partitionResponses[p]!);
      }
    }
  }

  #topicOf({ name, topicId }: TopicData): TopicView {
    const context = this.#context;
    const topic = context.version < 13 ? topicNamed(context, 'write', name) : topicWithId(context, 'write', topicId);
    if (!ACKS.has(this.#request.acks)) throw new KafkaError('INVALID_REQUIRED_ACKS');
    if (!isInternal(topic)) return topic;
    throw new KafkaError('INVALID_TOPIC_EXCEPTION', `"${topic.name}" is an internal topic: clients cannot write to it`);
  }

  #produce(data: TopicData, index: number, records: Buffer | null, result: Result): void {
    const context = this.#context;
    let partition: Partition | undefined;
    let inflatingSince: number | undefined;
    try {
      const topic = this.#topicOf(data);
      partition = partitionOf(context.node, topic, index);
      const header = headerOf(records, context.version);
      if (header.codec !== 0) inflatingSince = context.node.environment.monotonic();
      checkLeader(context.node, partition);
      checkAgainstConfig(records!, header, produceConfigOf(topic), context);
      const appending = this.#verifyAndAppend(topic, partition, records!, header, result);
      this.#open++;
      appending.then(
        ({ baseOffset, logStart }) => {
          result.baseOffset = baseOffset;
          result.logStartOffset = logStart;
          this.#settle();
        },
        (error: unknown) => {
          const needsKeys = topic.settings.cleanup !== 'delete';
          this.#fail(result, needsKeys ? withKeylessRecords(error, records!, context) : error, partition);
          this.#settle();
        },
      );
    } catch (error) {
      this.#fail(result, error, partition);
    }
    if (inflatingSince !== undefined) this.#countTimeSince(inflatingSince);
  }

  /** Charges the elapsed time as work, since a compressed batch does not reveal its cost in advance. */
  #countTimeSince(start: number): void {
    const { connection, node } = this.#context;
    void connection.transport.pace(Math.min(Pacer.SLICE_STEPS, 1000 * (node.environment.monotonic() - start)));
  }

  #verifyAndAppend(
    topic: TopicView,
    partition: Partition,
    batch: Buffer,
    header: BatchHeader,
    result: Result,
  ): Promise<AppendResult> {
    const context = this.#context;
    const { transactionalId } = this.#request;
    if (
      header.isTransactional &&
      (transactionalId === null || !context.allowed('write', 'transactionalId', transactionalId))
    ) {
      throw new KafkaError('TRANSACTIONAL_ID_AUTHORIZATION_FAILED');
    }
    const verifying =
      header.producerId < 0 ? undefined : context.broker.hooks.verifyBatch(context, transactionalId, partition, header);
    if (verifying === undefined) return this.#append(topic, partition, batch, result);
    // The append's promise is wrapped in an object, so that later requests wait for the append to begin, not for its acknowledgement.
    const begun = verifying.then(async (checkAgain) => {
      // Pace compressed batches, since one coordinator response may unblock many at once.
      let waiting = header.codec === 0 ? undefined : context.budget.pace(0);
      for (; waiting !== undefined; waiting = context.budget.pace(0)) await waiting;
      checkAgain();
      const start = context.node.environment.monotonic();
      const appending = this.#append(topic, partition, batch, result);
      if (header.codec !== 0) this.#countTimeSince(start);
      return { appending };
    });
    const appended = begun.then(({ appending }) => appending);
    // The next batch is checked against the transaction that this batch opens. If the topic recompresses batches, the transaction opens
    // only after the compression, so wait for the whole append.
    context.holdNext(topic.settings.compression === 'producer' ? begun : appended);
    this.#verifying.push(begun);
    return appended;
  }

  #append(topic: TopicView, partition: Partition, batch: Buffer, result: Result): Promise<AppendResult> {
    if (produceConfigOf(topic).timestampType === 'LogAppendTime') {
      result.logAppendTimeMs = this.#context.node.environment.now();
      stampLogAppendTime(batch, result.logAppendTimeMs);
    }
    const appending = partition.append(batch, this.#options);
    if (partition.throttled) this.#context.holdNext(partition.whenWritable());
    return appending;
  }

  #fail(result: Result, error: unknown, partition?: Partition): void {
    const { errorCode, errorMessage } = this.#explain(error);
    this.#hasFailed = true;
    result.errorCode = errorCode;
    result.errorMessage = errorMessage;
    if (error instanceof RecordsError) {
      result.recordErrors = error.recordErrors.slice(0, Math.max(1, this.#recordErrorsLeft));
      this.#recordErrorsLeft -= result.recordErrors.length;
    }
    result.logAppendTimeMs = -1;
    result.logStartOffset = partition?.start ?? -1;
    result.currentLeader = this.#hints.leaderOf(partition, errorCode);
  }

  /** Converts an error to a partition's error fields. It never throws, since the other partitions of the request have their own outcomes. */
  #explain(error: unknown): { errorCode: number; errorMessage: string } {
    try {
      return errorFieldsOf(error);
    } catch {
      const { message, stack } = error as Error;
      this.#context.broker.event('error', 'kafka-request-failed', { message, stack });
      return errorFieldsOf(new KafkaError('UNKNOWN_SERVER_ERROR'));
    }
  }

  #settle(): void {
    if (--this.#open === 0) this.#onSettled!();
  }
}
