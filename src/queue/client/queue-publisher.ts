/**
 * A client's messages for one queue. Each has a sequence number, by which the queue stores it once however often it is sent. One batch is in
 * flight at a time, and is repeated whole: a queue takes a number that was skipped for one that it has stored.
 */
import { VarveError } from '../../main.js';
import {
  CLIENT_BATCH_MESSAGES,
  CLIENT_MESSAGE_BYTES,
  type PublishResult,
  type QueueTarget,
  type SentMessage,
} from '../contract/client-calls.js';
import { shardOf } from '../shard/shard-commands.js';
import type { QueueLink } from './queue-link.js';

/** After these errors the node has stored nothing of the attempt. */
const REFUSALS: ReadonlySet<string> = new Set([
  'NOT_LEADER',
  'NOT_ENOUGH_NODES',
  'NOT_AUTHORIZED',
  'UNKNOWN_QUEUE',
  'INVALID_ARGUMENT',
  'UNSUPPORTED_VERSION',
  'DISK_FULL',
]);

/** Above this count, a publisher forgets which producers have had no failure. That costs each one more entry in the log. */
const MAX_PRODUCERS = 1024;

interface Waiting {
  readonly target: QueueTarget;
  readonly message: SentMessage;
  resolve(result: PublishResult): void;
  reject(error: unknown): void;
}

export class QueuePublisher {
  readonly #link: QueueLink;
  readonly #waiting: Waiting[] = [];
  /** The queue's shard, once a node has told it. Its leader stores messages without a further hop. */
  #shard: number | undefined;
  #sending: Promise<void> | undefined;
  /** The producers that have sent a message since the last failure. Any other may have failed here, or in an earlier process. */
  readonly #unbroken = new Set<string>();
  /** Resolves when the messages so far have their results. Never rejects. */
  lastResult: Promise<unknown> | undefined;

  constructor(link: QueueLink) {
    this.#link = link;
  }

  /** Undefined if every message has its result. Never rejects. */
  get sending(): Promise<void> | undefined {
    return this.#sending;
  }

  publish(target: QueueTarget, message: SentMessage): Promise<PublishResult> {
    const result = new Promise<PublishResult>((resolve, reject) =>
      this.#waiting.push({ target, message, resolve, reject }),
    );
    this.#sending ??= this.#sendAll();
    this.lastResult = result.catch(() => {});
    return result;
  }

  async #sendAll(): Promise<void> {
    // The messages that the caller publishes without awaiting share the first batch.
    await undefined;
    while (this.#waiting.length > 0) await this.#send(this.#takeBatch());
    this.#sending = undefined;
  }

  #takeBatch(): Waiting[] {
    const waiting = this.#waiting;
    let count = 0;
    for (let bytes = 0; count < Math.min(waiting.length, CLIENT_BATCH_MESSAGES); count++) {
      const { message, target } = waiting[count]!;
      bytes += message[0].length + 3 * message[1].length;
      if (count > 0 && (bytes > CLIENT_MESSAGE_BYTES || target[1] !== waiting[0]!.target[1])) break;
    }
    return waiting.splice(0, count);
  }

  #marked(message: SentMessage): SentMessage {
    const [bytes, producer, sequence, isProducerUnique = false] = message;
    if (this.#unbroken.has(producer)) return message;
    if (this.#unbroken.size === MAX_PRODUCERS) this.#unbroken.clear();
    this.#unbroken.add(producer);
    return [bytes, producer, sequence, isProducerUnique, true];
  }

  async #send(batch: readonly Waiting[]): Promise<void> {
    const { target } = batch[0]!;
    let mayBeStored = false;
    const onFailure = ({ code }: VarveError): void => {
      mayBeStored ||= !REFUSALS.has(code);
    };
    try {
      const messages = batch.map(({ message }) => this.#marked(message));
      const [id, results] = await this.#link.call<'publish'>(['publish', target, messages], {
        shard: this.#shard,
        onFailure,
      });
      this.#shard = shardOf(id);
      for (const [i, { resolve }] of batch.entries()) resolve(results[i]!);
    } catch (cause) {
      this.#unbroken.clear();
      const { code, message } = cause as VarveError;
      const unknown = `queue ${JSON.stringify(target[0])} may have stored the message: ${message}`;
      const error =
        mayBeStored && code !== 'UNKNOWN_QUEUE' ? new VarveError('OUTCOME_UNKNOWN', unknown, { cause }) : cause;
      for (const { reject } of batch) reject(error);
      // The messages behind it have waited as long, and would otherwise each wait for a time-out of their own.
      if (code !== 'TIMEOUT') return;
      const unsent = new VarveError('TIMEOUT', `the message was not sent: ${message}`, { cause });
      for (const { reject } of this.#waiting.splice(0)) reject(unsent);
    }
  }
}
