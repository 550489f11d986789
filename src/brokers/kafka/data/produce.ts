/**
 * Produce, versions 3 to 13. Only batch headers are read here: the addon validates the records, and the log stores the bytes as
 * they came, unless the topic has a codec of its own.
 *
 *   0-2   older message formats: advertised because librdkafka otherwise does not compress, but they close the connection
 *   7     zstd          8    error messages          10   leader hints          13   topics by id
 */
import {
  type BatchHeader,
  type Cluster,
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

const isAcks = (acks: number): acks is 0 | 1 | -1 => acks >= -1 && acks <= 1;

const BATCH_STEPS = 10;
const BYTES_PER_STEP = 4096;
const MAX_VERIFYING = 256;

export function serveProduce(broker: Broker): void {
  const options = { pipelined: true, quota: 'produce' } as const;
  broker.handle(Produce, [0, 13], (request, context) => new Production(request, context).response, options);
}

/** One partition's batch of a request. */
interface Part {
  readonly data: TopicData;
  readonly records: Buffer | null;
  readonly result: Result & { readonly index: number };
  /** Set as far as they have been found. */
  topic: TopicView | undefined;
  partition: Partition | undefined;
}

/** One Produce request in progress. */
class Production {
  readonly #request: Request;
  readonly #context: RequestContext;
  readonly #parts: Part[] = [];
  readonly #appends: ReturnType<Cluster['appendGroup']>;
  readonly response: Promise<Response | null>;
  /** Created for the first error. */
  #hints: LeaderHints | undefined;
  #recordErrorsLeft = MAX_RECORD_ERRORS;
  /** The pending checks of batches with the transaction coordinator. */
  readonly #verifying: Promise<unknown>[] = [];

  constructor(request: Request, context: RequestContext) {
    if (context.version < 3) throw new KafkaError('UNSUPPORTED_VERSION', 'Produce needs version 3 or later');
    this.#request = request;
    this.#context = context;
    const responses = request.topicData.map((data) => {
      const partitionResponses = data.partitionData.map(({ index, records }) => {
        const result = {
          index,
          errorCode: 0,
          baseOffset: -1,
          logAppendTimeMs: -1,
          logStartOffset: -1,
          errorMessage: null,
        };
        this.#parts.push({ data, records, result, topic: undefined, partition: undefined });
        return result;
      });
      return { name: data.name, topicId: data.topicId, partitionResponses };
    });
    const acks = isAcks(request.acks) ? request.acks : -1;
    this.#appends = context.node.cluster.appendGroup(acks, this.#parts.length, Math.max(1, request.timeoutMs));
    const turn = this.#parts.length > 0 ? context.budget.giveWay() : undefined;
    if (turn === undefined) this.#proceed(0);
    else context.holdNext(turn.then(() => this.#proceed(0, true)));
    this.response = this.#respond(responses);
  }

  /** Begins the appends from this part on, until it has to wait. The connection's later requests wait too, so batches are appended in order. */
  #proceed(from: number, isPaced = false): void {
    let last: Part | undefined;
    if (isPaced) this.#restartTimeout();
    for (let index = from; index < this.#parts.length; index++) {
      const part = this.#parts[index]!;
      const waiting = isPaced && index === from ? undefined : this.#turnOf(part);
      if (waiting !== undefined) {
        this.#context.holdNext(waiting.then(() => this.#proceed(index, true)));
        return;
      }
      if (part.data === last?.data) part.topic = last.topic;
      this.#produce(index, part);
      last = part;
    }
  }

  /** As in Kafka, the request's timeout limits the wait for replicas, and not the waits before an append. */
  #restartTimeout(): void {
    this.#appends.extend(this.#context.node.environment.monotonic() + this.#request.timeoutMs);
  }

  /** Counts a part's work. @returns a promise if it has to wait */
  #turnOf({ records }: Part): Promise<unknown> | undefined {
    const paced = this.#context.budget.pace(BATCH_STEPS + (records?.length ?? 0) / BYTES_PER_STEP);
    return this.#verifying.length < MAX_VERIFYING ? paced : Promise.allSettled([paced, ...this.#verifying.splice(0)]);
  }

  #topicOf({ name, topicId }: TopicData): TopicView {
    const context = this.#context;
    const topic = context.version < 13 ? topicNamed(context, 'write', name) : topicWithId(context, 'write', topicId);
    if (!isAcks(this.#request.acks)) throw new KafkaError('INVALID_REQUIRED_ACKS');
    if (!isInternal(topic)) return topic;
    throw new KafkaError('INVALID_TOPIC_EXCEPTION', `"${topic.name}" is an internal topic: clients cannot write to it`);
  }

  #produce(index: number, part: Part): void {
    const context = this.#context;
    let inflatingSince: number | undefined;
    try {
      part.topic ??= this.#topicOf(part.data);
      part.partition = partitionOf(context.node, part.topic, part.result.index);
      const header = headerOf(part.records, context.version);
      if (header.codec !== 0) inflatingSince = context.node.environment.monotonic();
      checkLeader(context.node, part.partition);
      checkAgainstConfig(part.records!, header, produceConfigOf(part.topic), context);
      this.#verifyAndAppend(index, part, header);
    } catch (error) {
      this.#refuse(index, error);
    }
    if (inflatingSince !== undefined) this.#countTimeSince(inflatingSince);
  }

  /** Charges the elapsed time as work, since a compressed batch does not reveal its cost in advance. */
  #countTimeSince(start: number): void {
    const { connection, node } = this.#context;
    void connection.transport.pace(Math.min(Pacer.SLICE_STEPS, 1000 * (node.environment.monotonic() - start)));
  }

  #verifyAndAppend(index: number, part: Part, header: BatchHeader): void {
    const context = this.#context;
    const { transactionalId } = this.#request;
    if (
      header.isTransactional &&
      (transactionalId === null || !context.allowed('write', 'transactionalId', transactionalId))
    ) {
      throw new KafkaError('TRANSACTIONAL_ID_AUTHORIZATION_FAILED');
    }
    const verifying =
      header.producerId < 0
        ? undefined
        : context.broker.hooks.verifyBatch(context, transactionalId, part.partition!, header);
    if (verifying === undefined) {
      this.#append(index, part);
      return;
    }
    const begun = verifying
      .then(async (checkAgain) => {
        // Pace compressed batches, since one coordinator response may unblock many at once.
        let waiting = header.codec === 0 ? undefined : context.budget.pace(0);
        for (; waiting !== undefined; waiting = context.budget.pace(0)) await waiting;
        checkAgain();
        this.#restartTimeout();
        const start = context.node.environment.monotonic();
        this.#append(index, part);
        if (header.codec !== 0) this.#countTimeSince(start);
      })
      .catch((error: unknown) => this.#refuse(index, error));
    // The next batch is checked against the transaction that this batch opens. If the topic recompresses batches, the transaction opens
    // only after the compression, so wait for the whole request.
    context.holdNext(part.topic!.settings.compression === 'producer' ? begun : this.#appends.settled);
    this.#verifying.push(begun);
  }

  #append(index: number, { topic, partition, records, result }: Part): void {
    if (produceConfigOf(topic!).timestampType === 'LogAppendTime') {
      result.logAppendTimeMs = this.#context.node.environment.now();
      stampLogAppendTime(records!, result.logAppendTimeMs);
    }
    this.#appends.append(index, partition!, records!);
    if (partition!.throttled) this.#context.holdNext(partition!.whenWritable());
  }

  #refuse(index: number, error: unknown): void {
    this.#fail(this.#parts[index]!, error);
    this.#appends.skip(index);
  }

  async #respond(responses: NonNullable<Response['responses']>): Promise<Response | null> {
    await this.#appends.settled;
    for (let index = 0; index < this.#parts.length; index++) {
      const part = this.#parts[index]!;
      const outcome = this.#appends.outcomeOf(index);
      if (outcome instanceof Error) {
        const needsKeys = part.topic!.settings.cleanup !== 'delete';
        this.#fail(part, needsKeys ? withKeylessRecords(outcome, part.records!, this.#context) : outcome);
        await this.#context.budget.pace(BATCH_STEPS);
      } else if (outcome !== undefined) {
        part.result.baseOffset = outcome.baseOffset;
        part.result.logStartOffset = outcome.logStart;
      }
    }
    if (this.#request.acks !== 0) return { responses, nodeEndpoints: this.#hints?.endpoints };
    // With acks=0, closing the connection is the only way to make the producer refresh its metadata.
    if (this.#hints !== undefined) this.#context.connection.end();
    return null;
  }

  #fail({ result, partition }: Part, error: unknown): void {
    const { errorCode, errorMessage } = this.#explain(error);
    result.errorCode = errorCode;
    result.errorMessage = errorMessage;
    if (error instanceof RecordsError) {
      result.recordErrors = error.recordErrors.slice(0, Math.max(1, this.#recordErrorsLeft));
      this.#recordErrorsLeft -= result.recordErrors.length;
    }
    result.logAppendTimeMs = -1;
    result.logStartOffset = partition?.start ?? -1;
    this.#hints ??= new LeaderHints(this.#context);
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
}
