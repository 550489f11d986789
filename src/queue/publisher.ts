/** Publishes a node's messages to their shards, and counts those that are unconfirmed. */
import { NO_CLIENT, type Origin } from '../concurrency/change-origin.js';
import { copyOfData } from '../concurrency/data-copy.js';
import { callSafely } from '../diagnostics/callback-errors.js';
import { check, integer, isObject } from '../errors/arguments.js';
import { type AbortOptions, type Node, VarveError } from '../main.js';
import { accepted } from './accepted.js';
import type { CallOrder } from './call-order.js';
import { checkMessage, checkPublishOptions, DELETED, NAME, withBytes } from './contract/arguments.js';
import { BODY_BYTES_CEILING, LIMITS } from './contract/message-format.js';
import type { Message, Queue, QueueStats } from './contract/types.js';
import { type Lifetime, Signal } from './contract/waiting.js';
import type { JobPublishOptions, NewMessage } from './contract/worker-types.js';
import type { DiskAlarm } from './disk-alarm.js';
import type { AnswerOf } from './shard/shard-commands.js';
import { type Encoded, encode } from './shard-session.js';
import type { Shard, Shards } from './shards.js';

/** Publishers are throttled above this many unconfirmed bytes. */
const UNCONFIRMED_BYTES = 16 * 1024 * 1024;
/** Memory that an unconfirmed message takes besides its bytes. */
const PUBLISH_BYTES = 512;
/** Memory counted per target queue of an unconfirmed message. It limits how far such messages can push shards past the memory alarm. */
const COPY_BYTES = 64;
const ROOM_BYTES = 64 * 1024;
const RECHECK_MS = 2000;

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
  ): Promise<boolean> {
    const message = withBytes(content);
    const queue = Array.isArray(given) ? undefined : this.#order.now(given as string | Queue);
    if (queue !== undefined) return this.#publishNow([queue], message, options);
    if (Array.isArray(given) && !this.#order.holdsBack(given)) return this.#publishNow(given, message, options);
    return this.#publishLater(given, message, options);
  }

  /** Like `publish`, for an administrator's message, which is ordered with that administrator's other changes of the queue. */
  async publishChange(queue: Queue, message: Message, origin: Origin): Promise<boolean> {
    await this.#shards.of(queue).handle.confirm(origin);
    return this.#publishToAll([queue], message, origin);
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

  #publishNow(queues: readonly Queue[], message: Message, options: JobPublishOptions | undefined): Promise<boolean> {
    const onDuplicate = options?.onDuplicate;
    if (options?.skipDeleted === true && onDuplicate === undefined)
      return this.#publish(queues, message, false, NO_CLIENT) as Promise<boolean>;
    if (isObject(options)) checkPublishOptions(options);
    if (onDuplicate !== undefined)
      return this.#publishReporting(queues, message, options!.skipDeleted !== true, onDuplicate);
    return this.#publishToAll(queues, message, NO_CLIENT);
  }

  /** A message that waits for its turn is copied, and counts as unconfirmed. */
  async #publishLater(
    given: string | Queue | readonly Queue[],
    content: Message,
    givenOptions: JobPublishOptions | undefined,
  ): Promise<boolean> {
    checkMessage(content);
    const message = copyOfData(content);
    const options = { ...givenOptions };
    const publish = (queues: readonly Queue[]): Promise<boolean> => this.#publishNow(queues, message, options);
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

  async #publishReporting(
    queues: readonly Queue[],
    message: Message,
    needsQueues: boolean,
    onDuplicate: () => void,
  ): Promise<boolean> {
    const stored = await this.#publish(queues, message, needsQueues, NO_CLIENT, true);
    if (stored === 'UNKNOWN_QUEUE') throw new VarveError(stored, `a queue of the message ${DELETED}`);
    if (stored === 'duplicate') callSafely(onDuplicate, this.#onError);
    return stored !== false;
  }

  /** Publishes, and fails if a queue has been deleted. */
  #publishToAll(queues: readonly Queue[], message: Message, origin: Origin): Promise<boolean> {
    const published = this.#publish(queues, message, true, origin);
    const targets = [...queues];
    const answer = published.then(async (stored) => {
      if (stored !== 'UNKNOWN_QUEUE') return stored === true;
      const deleted = targets.length === 1 ? targets[0] : await this.#findDeleted(targets).catch(() => undefined);
      const which = deleted === undefined ? 'one of its queues' : `queue ${JSON.stringify(deleted.name)}`;
      const outcome = targets.length === 1 ? 'was not stored' : 'is stored only in the other queues that had room';
      throw new VarveError('UNKNOWN_QUEUE', `the message ${outcome}: ${which} ${DELETED}`);
    });
    // A publish that nobody awaits does not end the process with an unhandled rejection.
    answer.catch(() => {});
    return answer;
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

  #publish(
    queues: readonly Queue[],
    message: Message,
    needsQueues: boolean,
    origin: Origin,
    reportsDuplicate = false,
  ): Promise<AnswerOf<'publish'>> {
    checkMessage(message);
    if (this.isFull) {
      this.noteRefusal(queues, message);
      throw this.blockedError();
    }
    if (Array.isArray(queues) && queues.length === 1) {
      const room = this.#room;
      this.#room = undefined;
      try {
        const shard = this.#shards.of(queues[0]);
        const { id, settings }: Queue = queues[0];
        const needsId = settings === undefined || settings.deduplicationMs !== undefined;
        return this.#store(
          shard,
          [id],
          encode(message, this.limits, room, needsId),
          needsQueues,
          origin,
          reportsDuplicate,
        );
      } finally {
        this.#room = room;
      }
    }
    const targets = this.#shards.group(queues);
    const encoded = encode(message, this.limits);
    const answers = targets.map(([shard, ids]) =>
      this.#store(shard, ids, encoded, needsQueues, origin, reportsDuplicate),
    );
    if (answers.length === 1) return answers[0]!;
    const answer = Promise.all(answers).then(
      (all) => (['UNKNOWN_QUEUE', false, 'duplicate'] as const).find((each) => all.includes(each)) ?? true,
    );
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

  #store(
    { session }: Shard,
    ids: number[],
    encoded: Encoded,
    needsQueues: boolean,
    origin: Origin,
    reportsDuplicate: boolean,
  ): Promise<AnswerOf<'publish'>> {
    const { envelope } = encoded;
    const answer = session.submitChange<'publish'>(
      reportsDuplicate
        ? ['publish', ids, envelope, needsQueues, true]
        : needsQueues
          ? ['publish', ids, envelope, true]
          : ['publish', ids, envelope],
      origin,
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
