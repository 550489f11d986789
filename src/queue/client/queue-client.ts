/** The queues of a cluster, from another process: `openQueues({ brokers })`. */
import { copyOfData } from '../../concurrency/data-copy.js';
import { Closing, PendingCalls, within } from '../../concurrency/closing.js';
import type { ClientRuntime } from '../../client/cluster-client.js';
import { asError, callSafely, warnOfCallbackErrors } from '../../diagnostics/callback-errors.js';
import { BOOLEAN, check, checkFields, FUNCTION, integer } from '../../errors/arguments.js';
import { type NodeEvent, VarveError } from '../../main.js';
import {
  checkDeclaration,
  checkMessage,
  checkPeek,
  checkPublishOptions,
  checkRedrive,
  idOf,
  NAME,
  withBytes,
} from '../contract/arguments.js';
import { CLIENT_MESSAGE_BYTES, LEASE_MS, type QueueTarget, type SentListing } from '../contract/client-calls.js';
import { emptyStats } from '../contract/job-queues.js';
import { decodeMessage, encodeMessage } from '../contract/message-format.js';
import { DeclarationCheck } from '../contract/declaration-check.js';
import type { Declaration, Queue, QueueSettings, QueueStats } from '../contract/types.js';
import type { Lifetime } from '../contract/waiting.js';
import type {
  ClientQueueOptions,
  JobHandler,
  JobPublishOptions,
  ListedMessage,
  NewMessage,
  Queues,
  QueueWorker,
  WorkOptions,
} from '../contract/worker-types.js';
import { shardOf } from '../shard/shard-commands.js';
import { type JobListener, type JobSource, type Subscription, Worker } from '../consumers/worker.js';
import { WorkerConnection } from './worker-connection.js';
import { QueueLink } from './queue-link.js';
import { QueueWriter } from './queue-writer.js';

/** How long `close` waits to end the workers' sessions, which would otherwise expire. */
const CLOSE_MS = 2000;
const LIMITS = { bodyBytes: CLIENT_MESSAGE_BYTES, headBytes: 512 * 1024 };
/** Idle writers are dropped above this count, for a program that publishes to ever new queues. */
const MAX_WRITERS = 1000;

/** Resolves once a node has answered, so that a wrong address or an old cluster shows at the start. */
export async function openClient(options: ClientQueueOptions, runtime?: ClientRuntime): Promise<Queues> {
  const { leaseMs = LEASE_MS.default, onEvent = warnOfCallbackErrors, ...clientOptions } = options;
  check('leaseMs', leaseMs, integer(LEASE_MS.min, LEASE_MS.max));
  check('onEvent', onEvent, FUNCTION);
  const link = new QueueLink(clientOptions, runtime);
  try {
    await link.call<'route'>(['route']);
  } catch (error) {
    link.close();
    throw error;
  }
  return new QueueClient(link, leaseMs, (event) => callSafely(() => onEvent(event)));
}

class QueueClient implements Queues {
  readonly #link: QueueLink;
  readonly #jobs: ClientJobs;
  readonly #declarations: DeclarationCheck;
  /** The writers, by the name of their queue. */
  readonly #writers = new Map<string, QueueWriter>();
  #sweepAtSize = MAX_WRITERS;
  readonly #producer: string;
  #sequence = 0;
  readonly #closing = new Closing('the queues are closed');

  constructor(link: QueueLink, leaseMs: number, onEvent: (event: NodeEvent) => void) {
    this.#link = link;
    this.#jobs = new ClientJobs(link, leaseMs, onEvent);
    this.#declarations = new DeclarationCheck(onEvent);
    this.#producer = link.lifetime.environment.randomBytes(12).toString('base64url');
  }

  async declare(name: string, given: QueueSettings = {}): Promise<Declaration> {
    checkDeclaration(name, given);
    const settings = copyOfData(given);
    const declaration = await this.#writerOf(name).declare(settings);
    this.#declarations.compare(settings, declaration.queue);
    return declaration;
  }

  async publish(
    queue: string | Queue | readonly Queue[],
    given: NewMessage,
    options: JobPublishOptions = {},
  ): Promise<boolean> {
    const message = withBytes(given);
    checkMessage(message);
    checkPublishOptions(options);
    const { skipDeleted, onDuplicate } = options;
    const { producer, sequence, isProducerUnique } = message;
    const bytes = encodeMessage(message, LIMITS);
    const sent =
      producer === undefined
        ? ([bytes, this.#producer, this.#sequence++, true] as const)
        : ([bytes, producer, sequence!, isProducerUnique === true] as const);
    const publishTo = async (target: QueueTarget): Promise<boolean | 'duplicate'> => {
      try {
        const result = await this.#writerOf(target[0]).publish(target, sent);
        if (typeof result === 'object') throw new VarveError(...result);
        return result;
      } catch (error) {
        const { code } = error as VarveError;
        if (skipDeleted && code === 'UNKNOWN_QUEUE') return true;
        if (onDuplicate !== undefined && code === 'DUPLICATE_ID') return 'duplicate';
        throw error;
      }
    };
    const targets = (Array.isArray(queue) ? queue : [queue]).map(targetOf);
    const results = await Promise.all(targets.map(publishTo));
    if (results.includes('duplicate') && onDuplicate) callSafely(onDuplicate, this.#jobs.onError);
    return !results.includes(false);
  }

  async work(name: string, handler: JobHandler, options: WorkOptions = {}): Promise<QueueWorker> {
    const worker = new Worker(this.#jobs, name, handler, options);
    await worker.start();
    return worker;
  }

  async stats(queue: string | Queue): Promise<QueueStats> {
    return this.#link
      .call<'stats'>(['stats', await this.#afterWrites(queue)])
      .catch(this.#ifTarget(queue, emptyStats()));
  }

  async peek(
    queue: string | Queue,
    count: number,
    options: Parameters<Queues['peek']>[2] = {},
  ): Promise<ListedMessage[]> {
    checkPeek(count, options);
    const { state = 'ready' } = options;
    const listed = await this.#link
      .call<'peek'>(['peek', await this.#afterWrites(queue), count, state])
      .catch(this.#ifTarget(queue, []));
    return listed.map(listedOf);
  }

  async findJob(queue: string | Queue, id: string): Promise<ListedMessage | undefined> {
    check('id', id, NAME);
    const found = await this.#link.call<'findJob'>(['findJob', await this.#afterWrites(queue), id]);
    return found === null ? undefined : listedOf(found);
  }

  async removeJob(queue: string | Queue, id: string): Promise<boolean> {
    check('id', id, NAME);
    const target = targetOf(queue);
    return this.#writerOf(target[0]).remove(target, (pin) =>
      this.#link.change<'removeJob'>(target[0], (found) => ['removeJob', pin(found), id]),
    );
  }

  async redrive(queue: string | Queue, options: Parameters<Queues['redrive']>[1] = {}): Promise<number> {
    checkRedrive(options);
    const { to = null, limit: maxCount = Infinity, id } = options;
    const link = this.#link;
    const target = targetOf(queue);
    const writer = this.#writerOf(target[0]);
    // Any queue may be a target, and an earlier purge or deletion of it must not meet the moved messages.
    const others = [...this.#writers.values()].filter((each) => each !== writer && each.sending !== undefined);
    const earlier = Promise.all(others.map((each) => each.whenAnswered()));
    earlier.catch(() => {});
    return writer.remove(target, async (pin) => {
      await earlier;
      // Every round names the queue by its id, so that none goes on with a new queue of that name.
      const found = await link.call<'find'>(['find', target[0]]).catch(this.#ifTarget(queue, undefined));
      if (found === undefined) return 0;
      const source = pin(found);
      // Only the messages that are ready now are moved: any that fail again return to the tail, which could go on for ever.
      const limit = Math.min(maxCount, (await link.call<'stats'>(['stats', source])).ready);
      if (id !== undefined && limit > 0)
        return link.change<'redriveJob'>(target[0], () => ['redriveJob', source, to, limit, id]);
      let moved = 0;
      for (let count = 1; count > 0 && moved < limit; moved += count)
        count = await link.change<'redrive'>(target[0], () => ['redrive', source, to, limit - moved]);
      return moved;
    });
  }

  async purge(queue: string | Queue): Promise<number> {
    const target = targetOf(queue);
    return this.#writerOf(target[0]).remove(target, (pin) =>
      this.#link.change<'purge'>(target[0], (found) => ['purge', pin(found)]).catch(this.#ifTarget(queue, 0)),
    );
  }

  async delete(queue: string | Queue, options: Parameters<Queues['delete']>[1] = {}): Promise<number> {
    checkFields('delete options', options, { ifUnused: BOOLEAN, ifEmpty: BOOLEAN });
    const { ifUnused = false, ifEmpty = false } = options;
    const target = targetOf(queue);
    return this.#writerOf(target[0]).remove(target, (pin) =>
      this.#link.change<'delete'>(target[0], (found) => ['delete', pin(found), ifUnused, ifEmpty]),
    );
  }

  close(): Promise<void> {
    return this.#closing.close(
      () => Promise.all([this.#jobs.close(), ...Array.from(this.#writers.values(), ({ sending }) => sending)]),
      () => this.#link.close(),
    );
  }

  /** Gives the result for a missing queue that the first failure would create, and passes on any other error. */
  #ifTarget<T>(queue: string | Queue, empty: T): (error: VarveError) => Promise<T> {
    return async (error) => {
      if (error.code !== 'UNKNOWN_QUEUE' || typeof queue !== 'string') throw error;
      if (await this.#link.call<'isTarget'>(['isTarget', queue]).catch(() => false)) return empty;
      throw error;
    };
  }

  /** Lets a read see the writes that were made for its queue before it, also those that nobody has awaited. */
  async #afterWrites(queue: string | Queue): Promise<QueueTarget> {
    const target = targetOf(queue);
    await this.#writers.get(target[0])?.lastResult;
    return target;
  }

  /** @throws VarveError CLOSED */
  #writerOf(name: string): QueueWriter {
    this.#closing.check();
    let writer = this.#writers.get(name);
    if (writer !== undefined) return writer;
    if (this.#writers.size >= this.#sweepAtSize) {
      for (const [each, { sending }] of this.#writers) if (sending === undefined) this.#writers.delete(each);
      this.#sweepAtSize = Math.max(MAX_WRITERS, 2 * this.#writers.size);
    }
    writer = new QueueWriter(this.#link, name);
    this.#writers.set(name, writer);
    return writer;
  }
}

/** The jobs of a client's workers: one session for each shard. */
class ClientJobs implements JobSource {
  readonly lifetime: Lifetime;
  readonly onEvent: (event: NodeEvent) => void;
  readonly #link: QueueLink;
  readonly #leaseMs: number;
  readonly #sessions = new Map<number, WorkerConnection>();
  /** The results of jobs that no shard has answered yet. */
  readonly #results = new PendingCalls();
  isClosed = false;

  constructor(link: QueueLink, leaseMs: number, onEvent: (event: NodeEvent) => void) {
    this.lifetime = link.lifetime;
    this.onEvent = onEvent;
    this.#link = link;
    this.#leaseMs = leaseMs;
  }

  readonly onError = (thrown: unknown): void => {
    const { message, stack } = asError(thrown);
    this.onEvent({ level: 'warn', event: 'queue-work-failed', details: { message, stack } });
  };

  async subscribe(name: string, listener: JobListener): Promise<Subscription> {
    const queue = await this.#link.call<'find'>(['find', name]);
    if (this.isClosed) throw new VarveError('CLOSED', 'the queues are closed');
    const shard = shardOf(queue.id);
    if (this.#sessions.get(shard)?.isEnded !== false)
      this.#sessions.set(shard, new WorkerConnection(this.#link, queue, this.#leaseMs, this.#results, this.onError));
    return this.#sessions.get(shard)!.subscribe(queue, listener);
  }

  /** A client's deliveries carry the settings in force. */
  settingsInForce({ settings }: Queue): QueueSettings {
    return settings;
  }

  /** A result is sent again for as long as it can count, so it has no time-out of its own, and gets that of a call. */
  async close(): Promise<void> {
    this.isClosed = true;
    const { environment } = this.lifetime;
    const ended = Promise.all(Array.from(this.#sessions.values(), (session) => session.close()));
    await within(environment, this.#link.timeoutMs, this.#results.settled());
    await within(environment, CLOSE_MS, ended);
  }
}

function listedOf([fields, bytes]: SentListing): ListedMessage {
  return { ...fields, message: decodeMessage(Buffer.from(bytes)) };
}

function targetOf(queue: string | Queue): QueueTarget {
  if (typeof queue === 'string') return [check('queue name', queue, NAME)];
  const id = idOf(queue);
  return [check('queue name', queue.name, NAME), id];
}
