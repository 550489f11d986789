/**
 * A client's writes for one queue name, in call order. One request is in flight at a time: a batch of messages, or a change such as a purge.
 * Each message has a sequence number, by which the queue stores it once however often it is sent. A batch is repeated whole: a queue takes
 * a number that was skipped for one that it has stored.
 */
import { laterQueue } from '../contract/refusals.js';
import { within } from '../../concurrency/closing.js';
import { AttemptLimit } from '../../concurrency/backoff.js';
import { invariant, VarveError } from '../../main.js';
import {
  CLIENT_BATCH_MESSAGES,
  CLIENT_MESSAGE_BYTES,
  type PublishResult,
  type QueueTarget,
  type SentMessage,
} from '../contract/client-calls.js';
import { shardOf } from '../shard/shard-commands.js';
import type { Declaration, Queue, QueueSettings } from '../contract/types.js';
import { ATTEMPT_MS, type QueueLink } from './queue-link.js';

/** Above this count, a publisher forgets which producers have had no failure. That costs each one more entry in the log. */
const MAX_PRODUCERS = 1024;

/**
 * A purge, deletion or redrive that finds its queue within this time has not waited. The time is shorter if the client knows a queue of that
 * name, since it then matters only if the name has come to mean another one.
 */
const PROMPT_MS = { withKnownQueue: 250, withoutOne: 2000 };

interface WaitingMessage {
  readonly target: QueueTarget;
  readonly message: SentMessage;
  resolve(result: PublishResult): void;
  reject(error: unknown): void;
}

interface WaitingChange {
  /** Makes the change, and resolves its caller's promise. */
  run(): Promise<void>;
  reject(error: unknown): void;
}

export class QueueWriter {
  readonly #link: QueueLink;
  readonly #name: string;
  readonly #limit: AttemptLimit;
  readonly #waiting: (WaitingMessage | WaitingChange)[] = [];
  /** The queue that had the name when a node last told it. The leader of its shard stores messages without a further hop. */
  #knownId: number | undefined;
  /** The queue that this client's last declaration has resolved to. */
  #declaredId: number | undefined;
  #sending: Promise<void> | undefined;
  /** The producers that have sent a message since the last failure. Any other may have failed here, or in an earlier process. */
  readonly #unbroken = new Set<string>();
  /** Resolves when the writes so far have their results. Never rejects. */
  lastResult: Promise<unknown> | undefined;

  constructor(link: QueueLink, name: string) {
    this.#link = link;
    this.#name = name;
    this.#limit = new AttemptLimit(link.lifetime.environment, ATTEMPT_MS);
  }

  /** Undefined if every write has its result. Never rejects. */
  get sending(): Promise<void> | undefined {
    return this.#sending;
  }

  publish(target: QueueTarget, message: SentMessage): Promise<PublishResult> {
    return this.#add((resolve, reject) => ({ target, message, resolve, reject }));
  }

  declare(settings: QueueSettings): Promise<Declaration> {
    return this.#change(async () => {
      const declaration = await this.#link.call<'declare'>(['declare', this.#name, settings]);
      this.#declaredId = declaration.queue.id;
      this.#knownId = declaration.queue.id;
      return declaration;
    });
  }

  /**
   * Makes a purge, deletion or redrive in its turn. Given only a name, it means the queue that has the name now, or gets it by an earlier
   * declaration of this client. If no node tells promptly which one that is, it means the queue that this client has seen last.
   * @param change calls `pin` with the queue that has the name by then, and gets the target for its requests
   */
  remove<T>([name, id]: QueueTarget, change: (pin: (found: Queue) => QueueTarget) => Promise<T>): Promise<T> {
    if (id !== undefined) return this.#change(() => change(() => [name, id]));
    const { environment } = this.#link.lifetime;
    const knownId = this.#knownId;
    const sighting = this.#link.call<'find'>(['find', name]).catch(() => undefined);
    const seen = within(environment, knownId === undefined ? PROMPT_MS.withoutOne : PROMPT_MS.withKnownQueue, sighting);
    return this.#change(async () => {
      const meantId = (await seen)?.id ?? knownId;
      return change((found) => {
        this.#knownId = found.id;
        if (found.id !== meantId && found.id !== this.#declaredId) throw laterQueue(name);
        return [name, found.id];
      });
    });
  }

  /** Resolves when the writes so far have their results. @throws VarveError TIMEOUT if one of them has had no answer */
  whenAnswered(): Promise<void> {
    return this.#change(async () => {});
  }

  #change<T>(change: () => Promise<T>): Promise<T> {
    return this.#add((resolve, reject) => ({ run: () => change().then(resolve), reject }));
  }

  #add<T>(
    waiting: (resolve: (result: T) => void, reject: (error: unknown) => void) => WaitingMessage | WaitingChange,
  ): Promise<T> {
    const result = new Promise<T>((resolve, reject) => this.#waiting.push(waiting(resolve, reject)));
    this.#sending ??= this.#sendAll();
    this.lastResult = result.catch(() => {});
    return result;
  }

  async #sendAll(): Promise<void> {
    // The messages that the caller publishes without awaiting share the first batch.
    await undefined;
    while (this.#waiting.length > 0) {
      const first = this.#waiting[0]!;
      const writes = this.#waiting.splice(0, 'run' in first ? 1 : this.#batchLength(first.target));
      try {
        await ('run' in first ? first.run() : this.#send(writes as WaitingMessage[]));
      } catch (error) {
        for (const { reject } of writes) reject(error);
        // The writes behind one that has timed out have waited as long, and would otherwise each wait for a time-out of their own. A
        // change with an unknown outcome may yet take effect, and would then overtake them.
        const { code, cause } = error as VarveError;
        const hasTimedOut = code === 'TIMEOUT' || (cause as VarveError | undefined)?.code === 'TIMEOUT';
        if (hasTimedOut || ('run' in first && code === 'OUTCOME_UNKNOWN')) this.#failWaiting(error as VarveError);
      }
    }
    this.#sending = undefined;
  }

  #failWaiting(cause: VarveError): void {
    const problem = `this call for queue ${JSON.stringify(this.#name)} was not sent, since an earlier one has had no answer`;
    const unsent = new VarveError('TIMEOUT', `${problem}: ${cause.message}`, { cause });
    for (const { reject } of this.#waiting.splice(0)) reject(unsent);
  }

  /** How many of the first messages go into one request. */
  #batchLength([, id]: QueueTarget): number {
    let count = 0;
    for (let bytes = 0; count < Math.min(this.#waiting.length, CLIENT_BATCH_MESSAGES); count++) {
      const next = this.#waiting[count]!;
      if ('run' in next) break;
      bytes += next.message[0].length + 3 * next.message[1].length;
      if (count > 0 && (bytes > CLIENT_MESSAGE_BYTES || next.target[1] !== id)) break;
    }
    return count;
  }

  #marked(message: SentMessage): SentMessage {
    const [bytes, producer, sequence, isProducerUnique = false] = message;
    if (this.#unbroken.has(producer)) return message;
    if (this.#unbroken.size === MAX_PRODUCERS) this.#unbroken.clear();
    this.#unbroken.add(producer);
    return [bytes, producer, sequence, isProducerUnique, true];
  }

  async #send(batch: readonly WaitingMessage[]): Promise<void> {
    const messages = batch.map(({ message }) => this.#marked(message));
    const shard = this.#knownId === undefined ? undefined : shardOf(this.#knownId);
    try {
      const [id, results] = await this.#link.call<'publish'>(['publish', batch[0]!.target, messages, true], {
        shard,
        limit: this.#limit,
      });
      invariant(results.length === batch.length, 'a node answers for each message of a batch');
      this.#knownId = id;
      for (const [i, { resolve }] of batch.entries()) resolve(results[i]!);
    } catch (error) {
      this.#unbroken.clear();
      throw error;
    }
  }
}
