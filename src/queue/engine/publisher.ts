/** Publishes a node's messages to their shards, and counts those that are unconfirmed. */
import { hash } from 'node:crypto';
import { NO_CLIENT, type Origin } from '../../concurrency/change-origin.js';
import { copyOfData } from '../../concurrency/data-copy.js';
import { callSafely } from '../../diagnostics/callback-errors.js';
import { check, integer, isObject } from '../../errors/arguments.js';
import { type AbortOptions, type Node, VarveError } from '../../main.js';
import { accepted } from './accepted.js';
import type { CallOrder } from './call-order.js';
import { checkMessage, checkPublishOptions, DELETED, NAME, withBytes } from '../contract/arguments.js';
import { mayHoldJobs } from '../contract/job-queues.js';
import { BODY_BYTES_CEILING, LIMITS } from '../contract/message-format.js';
import type { Message, Queue, QueueStats } from '../contract/types.js';
import { type Lifetime, Signal } from '../contract/waiting.js';
import type { JobPublishOptions, NewMessage } from '../contract/worker-types.js';
import type { DiskAlarm } from '../sessions/disk-alarm.js';
import { type CommandOf, type PublishAnswer, worstOf } from '../shard/shard-commands.js';
import { type Encoded, encode } from '../sessions/shard-session.js';
import type { Shard, Shards } from '../sessions/shards.js';

/** Publishers are throttled above this many unconfirmed bytes. */
const UNCONFIRMED_BYTES = 16 * 1024 * 1024;
/** Memory that an unconfirmed message takes besides its bytes. */
const PUBLISH_BYTES = 512;
/** Memory counted per target queue of an unconfirmed message. It limits how far such messages can push shards past the memory alarm. */
const COPY_BYTES = 64;
const ROOM_BYTES = 64 * 1024;
const RECHECK_MS = 2000;

/**
 * A broker's 'message' marks no queue as a job queue, and is not found by its id. A 'client-job' is a 'job' that always fails with
 * DUPLICATE_ID if another one has its id, since only the client knows whether its caller has given `onDuplicate`.
 */
export type PublishKind = 'message' | 'job' | 'client-job';

interface PublishCall {
  readonly kind: PublishKind;
  readonly skipDeleted: boolean;
  readonly onDuplicate: (() => void) | undefined;
  readonly origin: Origin;
}

/** The call of a broker that routes by the topology. */
const ROUTED: PublishCall = { kind: 'message', skipDeleted: true, onDuplicate: undefined, origin: NO_CLIENT };

export class Publisher {
  readonly #node: Node;
  readonly #shards: Shards;
  readonly #order: CallOrder;
  readonly #alarm: DiskAlarm;
  readonly #lifetime: Lifetime;
  readonly #onError: (error: Error) => void;
  readonly #drained = new Signal();
  readonly #maxUnconfirmedBytes: number;
  #unconfirmedBytes = 0;
  limits = LIMITS;
  /** A scratch buffer for encoding a message, which its session copies at once. Undefined while in use. */
  #room: Buffer | undefined = Buffer.allocUnsafeSlow(ROOM_BYTES);

  constructor(
    node: Node,
    shards: Shards,
    order: CallOrder,
    alarm: DiskAlarm,
    lifetime: Lifetime,
    onError: (error: Error) => void,
  ) {
    this.#node = node;
    this.#shards = shards;
    this.#order = order;
    this.#alarm = alarm;
    this.#lifetime = lifetime;
    this.#onError = onError;
    this.#maxUnconfirmedBytes = Math.min(UNCONFIRMED_BYTES, node.memory.limitBytes / 4);
  }

  /** It may throw at once. */
  publish(
    given: string | Queue | readonly Queue[],
    content: NewMessage,
    options: JobPublishOptions | undefined,
    kind: PublishKind,
  ): Promise<boolean> {
    const message = withBytes(content);
    const queue = Array.isArray(given) ? undefined : this.#order.now(given as string | Queue);
    if (queue !== undefined) return this.#publishNow([queue], message, options, kind);
    if (Array.isArray(given) && !this.#order.holdsBack(given)) return this.#publishNow(given, message, options, kind);
    return this.#publishLater(given, message, options, kind);
  }

  /** Like `publish`, for an administrator's message, which is ordered with that administrator's other changes of the queue. */
  async publishChange(queue: Queue, message: Message, origin: Origin): Promise<boolean> {
    await this.#shards.of(queue).handle.confirm(origin);
    return this.#publishChecked([queue], message, { ...ROUTED, skipDeleted: false, origin });
  }

  async deposit({ session }: Shard, queue: Queue, message: Message): Promise<number> {
    if (this.isFull) throw this.blockedError();
    const encoded = encode(message, this.limits);
    const answer = session.submit<'deposit'>(['deposit', queue.id, encoded.envelope], session.sendChunks(encoded));
    const ticket = accepted(queue, await this.#confirm(encoded.bytes.length + PUBLISH_BYTES, answer));
    if (ticket > 0) return ticket;
    throw new VarveError('OVERLOADED', `queue ${JSON.stringify(queue.name)} could not store the message: try again`);
  }

  allowBodyBytes(bytes: number): void {
    check('bytes', bytes, integer(0, BODY_BYTES_CEILING));
    this.limits = { ...LIMITS, bodyBytes: Math.max(bytes, this.limits.bodyBytes) };
  }

  get throttled(): boolean {
    return this.#unconfirmedBytes > this.#maxUnconfirmedBytes;
  }

  whenWritable(options: AbortOptions | undefined): Promise<void> {
    return this.#lifetime.until(() => !this.throttled, RECHECK_MS, this.#drained, options);
  }

  /** The error for a message refused while publishers are blocked. */
  blockedError(): VarveError {
    const code = this.#alarm.reaches('low') ? 'DISK_FULL' : 'OVERLOADED';
    return new VarveError(code, `the message was not stored, because ${this.#alarm.reason}`);
  }

  #publishNow(
    queues: readonly Queue[],
    message: Message,
    options: JobPublishOptions | undefined,
    kind: PublishKind,
  ): Promise<boolean> {
    const skipDeleted = options?.skipDeleted === true;
    const onDuplicate = options?.onDuplicate;
    if (skipDeleted && onDuplicate === undefined && kind === 'message')
      return this.#publish(queues, message, ROUTED) as Promise<boolean>;
    if (isObject(options)) checkPublishOptions(options);
    return this.#publishChecked(queues, message, { kind, skipDeleted, onDuplicate, origin: NO_CLIENT });
  }

  /** A message that waits for its turn is copied, and counts as unconfirmed. */
  async #publishLater(
    given: string | Queue | readonly Queue[],
    content: Message,
    givenOptions: JobPublishOptions | undefined,
    kind: PublishKind,
  ): Promise<boolean> {
    checkMessage(content);
    const message = copyOfData(content);
    const options = { ...givenOptions };
    const publish = (queues: readonly Queue[]): Promise<boolean> => this.#publishNow(queues, message, options, kind);
    const queues: Queue[] | undefined = Array.isArray(given) ? [...given] : undefined;
    const published =
      queues === undefined
        ? this.#order.run(given as string | Queue, 'adds', (queue) => publish([queue]))
        : this.#order.after(
            queues.map((queue) => queue?.name),
            () => publish(queues),
          );
    return this.#confirm(message.body.length + PUBLISH_BYTES, published).catch((error: VarveError) => {
      if (options.skipDeleted && error.code === 'UNKNOWN_QUEUE') return true;
      throw error;
    });
  }

  /** Publishes, and turns the shards' answer into the result of the call. */
  #publishChecked(queues: readonly Queue[], message: Message, call: PublishCall): Promise<boolean> {
    const published = this.#publish(queues, message, call);
    const targets = [...queues];
    const { id } = message;
    const result = published.then((answer) =>
      typeof answer === 'boolean' ? answer : this.#resultOf(answer, targets, id, call),
    );
    // A publish that nobody awaits does not end the process with an unhandled rejection.
    result.catch(() => {});
    return result;
  }

  async #resultOf(
    answer: Exclude<PublishAnswer, boolean>,
    targets: readonly Queue[],
    id: string | undefined,
    { kind, onDuplicate }: PublishCall,
  ): Promise<boolean> {
    if (answer === 'duplicate' || (answer === 'DUPLICATE_ID' && onDuplicate !== undefined && kind !== 'client-job')) {
      if (onDuplicate !== undefined) callSafely(onDuplicate, this.#onError);
      return true;
    }
    const isKnown = targets.length === 1;
    const found =
      isKnown || answer !== 'UNKNOWN_QUEUE' ? undefined : await this.#findDeleted(targets).catch(() => undefined);
    const queue = isKnown ? targets[0] : found;
    const which = queue === undefined ? 'one of its queues' : `queue ${JSON.stringify(queue.name)}`;
    const outcome = isKnown ? 'was not stored' : 'is stored only in the other queues that had room';
    const reasons = {
      UNKNOWN_QUEUE: DELETED,
      QUEUE_FULL: 'is full. Publish it later, raise the limit, or declare an overflow',
      DUPLICATE_ID: `has another waiting job with the id ${JSON.stringify(id)}. Remove that with removeJob(), choose another id, or give onDuplicate to keep it`,
    };
    throw new VarveError(answer, `the message ${outcome}: ${which} ${reasons[answer]}`);
  }

  /** Asks the shards for the first of these queues that no longer exists. */
  async #findDeleted(queues: readonly Queue[]): Promise<Queue | undefined> {
    for (const [{ handle }, ids] of this.#shards.group(queues)) {
      const ask = (): Promise<unknown> => handle.ask(['stats', ids]);
      const stats = (await this.#lifetime.retry('looking for deleted queues', ask)) as (QueueStats | undefined)[];
      const deleted = ids.find((_, i) => !stats[i]);
      if (deleted !== undefined) return queues.find(({ id }) => id === deleted);
    }
    return undefined;
  }

  #publish(queues: readonly Queue[], message: Message, call: PublishCall): Promise<PublishAnswer> {
    checkMessage(message);
    if (this.isFull) {
      this.noteRefusal(queues, message);
      throw this.blockedError();
    }
    if (Array.isArray(queues) && queues.length === 1) {
      const room = this.#room;
      this.#room = undefined;
      try {
        const queue: Queue = queues[0];
        const shard = this.#shards.of(queue);
        // A revision may have given deduplication to a queue that may hold jobs, and only its shard knows.
        const needsId =
          queue.settings === undefined || queue.settings.deduplicationMs !== undefined || mayHoldJobs(queue);
        return this.#store(shard, [queue.id], encode(message, this.limits, room, needsId), call);
      } finally {
        this.#room = room;
      }
    }
    const targets = this.#shards.group(queues);
    const encoded = encode(message, this.limits);
    const answers = targets.map(([shard, ids]) => this.#store(shard, ids, encoded, call));
    if (answers.length === 1) return answers[0]!;
    const answer = Promise.all(answers).then(worstOf);
    answer.catch(() => {});
    return answer;
  }

  /** Whether memory or disk space is so short that publishing is refused, for publishers that have ignored `blocked`. */
  get isFull(): boolean {
    return this.#node.memory.isFull || this.#alarm.reaches('short');
  }

  /** Records a refused sequence number, or the producer's later messages would make the retry look like a duplicate. */
  noteRefusal(queues: readonly Queue[], { producer, sequence }: Pick<Message, 'producer' | 'sequence'>): void {
    if (producer === undefined) return;
    check('producer', producer, NAME);
    check('sequence', sequence, integer(0));
    for (const [{ session }, ids] of this.#shards.group(queues))
      session.send<'refuse'>(['refuse', ids, producer, sequence!]);
  }

  #store({ session }: Shard, ids: number[], encoded: Encoded, call: PublishCall): Promise<PublishAnswer> {
    const answer = session.submitChange<'publish'>(
      commandOf(ids, encoded, call),
      call.origin,
      session.sendChunks(encoded),
    );
    return this.#confirm(encoded.bytes.length + PUBLISH_BYTES + ids.length * COPY_BYTES, answer);
  }

  /** Counts the published bytes as unconfirmed until `answer` settles. */
  #confirm<T>(bytes: number, answer: Promise<T>): Promise<T> {
    this.#unconfirmedBytes += bytes;
    const onAnswer = (): void => {
      this.#unconfirmedBytes -= bytes;
      if (!this.throttled) this.#drained.fire();
    };
    answer.then(onAnswer, onAnswer);
    return answer;
  }
}

/** The shortest form of the command, since the log has one for each message. */
function commandOf(ids: number[], { bytes, envelope }: Encoded, call: PublishCall): CommandOf<'publish'> {
  const needsQueues = !call.skipDeleted;
  const reportsDuplicate = call.onDuplicate !== undefined;
  if (call.kind !== 'message') {
    const [_chunks, _bodySize, _priority, _ttlMs, _delayMs, _group, id] = envelope;
    const digest = id ? hash('sha256', bytes, 'buffer').readUIntBE(0, 6) : 0;
    return ['publish', ids, envelope, needsQueues, reportsDuplicate, digest];
  }
  if (reportsDuplicate) return ['publish', ids, envelope, needsQueues, true];
  return needsQueues ? ['publish', ids, envelope, true] : ['publish', ids, envelope];
}
