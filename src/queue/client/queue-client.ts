/** The queues of a cluster, from another process: `openQueues({ brokers })`. */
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
import { CLIENT_MESSAGE_BYTES, LEASE_MS, type QueueTarget } from '../contract/client-calls.js';
import { decodeMessage, encodeMessage } from '../contract/message-format.js';
import { DeclarationWarnings } from '../contract/revisions.js';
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
import { type JobListener, type JobSource, type Subscription, Worker } from '../worker.js';
import { ClientSession } from './client-session.js';
import { QueueLink } from './queue-link.js';
import { QueuePublisher } from './queue-publisher.js';

/** How long `close` waits for the answers to messages and results that are on their way. */
const CLOSE_MS = 2000;
const LIMITS = { bodyBytes: CLIENT_MESSAGE_BYTES, headBytes: 512 * 1024 };
/** Idle publishers are dropped above this count, for a program that publishes to ever new queues. */
const MAX_PUBLISHERS = 1000;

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
  readonly #warnings: DeclarationWarnings;
  /** The publishers, by the name of their queue. */
  readonly #publishers = new Map<string, QueuePublisher>();
  readonly #producer: string;
  #sequence = 0;
  #closing: Promise<void> | undefined;

  constructor(link: QueueLink, leaseMs: number, onEvent: (event: NodeEvent) => void) {
    this.#link = link;
    this.#jobs = new ClientJobs(link, leaseMs, onEvent);
    this.#warnings = new DeclarationWarnings(onEvent);
    this.#producer = link.lifetime.environment.randomBytes(12).toString('base64url');
  }

  async declare(name: string, settings: QueueSettings = {}): Promise<Declaration> {
    checkDeclaration(name, settings);
    const declaration = await this.#link.call<'declare'>(['declare', name, settings]);
    this.#warnings.compare(settings, declaration.queue);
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
    if (this.#closing !== undefined) throw new VarveError('CLOSED', 'the queues are closed');
    const { producer, sequence, isProducerUnique } = message;
    const bytes = encodeMessage(message, LIMITS);
    const sent =
      producer === undefined
        ? ([bytes, this.#producer, this.#sequence++, true] as const)
        : ([bytes, producer, sequence!, isProducerUnique === true] as const);
    const publishTo = async (target: QueueTarget): Promise<boolean | 'duplicate'> => {
      try {
        const result = await this.#publisherOf(target[0]).publish(target, sent);
        if (typeof result === 'object') throw new VarveError(...result);
        return result;
      } catch (error) {
        if (options.skipDeleted && (error as VarveError).code === 'UNKNOWN_QUEUE') return true;
        throw error;
      }
    };
    const targets = (Array.isArray(queue) ? queue : [queue]).map(targetOf);
    const results = await Promise.all(targets.map(publishTo));
    if (results.includes('duplicate') && options.onDuplicate) callSafely(options.onDuplicate, this.#jobs.onError);
    return !results.includes(false);
  }

  async work(name: string, handler: JobHandler, options: WorkOptions = {}): Promise<QueueWorker> {
    const worker = new Worker(this.#jobs, name, handler, options);
    await worker.start();
    return worker;
  }

  async stats(queue: string | Queue): Promise<QueueStats> {
    return this.#link.call<'stats'>(['stats', await this.#afterPublishes(queue)]);
  }

  async peek(
    queue: string | Queue,
    count: number,
    options: Parameters<Queues['peek']>[2] = {},
  ): Promise<ListedMessage[]> {
    checkPeek(count, options);
    const listed = await this.#link.call<'peek'>([
      'peek',
      await this.#afterPublishes(queue),
      count,
      options.state ?? 'ready',
    ]);
    return listed.map(([fields, bytes]) => ({ ...fields, message: decodeMessage(Buffer.from(bytes)) }));
  }

  async redrive(queue: string | Queue, options: Parameters<Queues['redrive']>[1] = {}): Promise<number> {
    checkRedrive(options);
    // Every round names the queue by its id, so that none goes on with a new queue of that name.
    const source = typeof queue === 'string' ? await this.#link.call<'find'>(['find', targetOf(queue)[0]]) : queue;
    // Only the messages that are ready now are moved: any that fail again return to the tail, which could go on for ever.
    const limit = Math.min(options.limit ?? Infinity, (await this.stats(source)).ready);
    let moved = 0;
    for (let count = 1; count > 0 && moved < limit; moved += count)
      count = await this.#link.change<'redrive'>(['redrive', targetOf(source), options.to ?? null, limit - moved]);
    return moved;
  }

  async purge(queue: string | Queue): Promise<number> {
    return this.#link.change<'purge'>(['purge', await this.#afterPublishes(queue)]);
  }

  async delete(queue: string | Queue, options: Parameters<Queues['delete']>[1] = {}): Promise<number> {
    checkFields('delete options', options, { ifUnused: BOOLEAN, ifEmpty: BOOLEAN });
    const target = await this.#afterPublishes(queue);
    return this.#link.change<'delete'>(['delete', target, options.ifUnused === true, options.ifEmpty === true]);
  }

  close(): Promise<void> {
    const unanswered = (): Promise<unknown> =>
      Promise.all([this.#jobs.close(), ...Array.from(this.#publishers.values(), ({ sending }) => sending)]);
    this.#closing ??= this.#link.lifetime.within(CLOSE_MS, unanswered()).then(() => this.#link.close());
    return this.#closing;
  }

  /** Lets a call see the messages that were published to its queue before it, also those that nobody has awaited. */
  async #afterPublishes(queue: string | Queue): Promise<QueueTarget> {
    const target = targetOf(queue);
    await this.#publishers.get(target[0])?.lastResult;
    return target;
  }

  #publisherOf(name: string): QueuePublisher {
    let publisher = this.#publishers.get(name);
    if (publisher !== undefined) return publisher;
    if (this.#publishers.size >= MAX_PUBLISHERS)
      for (const [each, { sending }] of this.#publishers) if (sending === undefined) this.#publishers.delete(each);
    publisher = new QueuePublisher(this.#link);
    this.#publishers.set(name, publisher);
    return publisher;
  }
}

/** The jobs of a client's workers: one session for each shard. */
class ClientJobs implements JobSource {
  readonly lifetime: Lifetime;
  readonly onEvent: (event: NodeEvent) => void;
  readonly #link: QueueLink;
  readonly #leaseMs: number;
  readonly #sessions = new Map<number, ClientSession>();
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
      this.#sessions.set(shard, new ClientSession(this.#link, queue, this.#leaseMs, this.onError));
    return this.#sessions.get(shard)!.subscribe(queue, listener);
  }

  /** A client's deliveries carry the settings in force. */
  settingsInForce({ settings }: Queue): QueueSettings {
    return settings;
  }

  close(): Promise<unknown> {
    this.isClosed = true;
    return Promise.all(Array.from(this.#sessions.values(), (session) => session.close()));
  }
}

function targetOf(queue: string | Queue): QueueTarget {
  if (typeof queue === 'string') return [check('queue name', queue, NAME)];
  const id = idOf(queue);
  return [check('queue name', queue.name, NAME), id];
}
