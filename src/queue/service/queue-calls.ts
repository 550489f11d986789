/** Serves a client's calls other than those of its workers, with the client's rights. Any node does. */
import { unknownQueue } from '../contract/refusals.js';
import { NO_CLIENT, requireAwaited } from '../../concurrency/change-origin.js';
import { check, integer, invalid, oneOf } from '../../errors/arguments.js';
import { type Node, VarveError } from '../../main.js';
import { checkDeclaration, DELETED, NAME } from '../contract/arguments.js';
import {
  CLIENT_BATCH_MESSAGES,
  CLIENT_MESSAGE_BYTES,
  type PublishResult,
  type QueueCalls,
  type QueueTarget,
  type SentListing,
  type SentMessage,
  type Served,
} from '../contract/client-calls.js';
import { decodeMessage, encodeMessage, MAX_DEAD_LETTER_HEAD_BYTES } from '../contract/message-format.js';
import type { Declaration, Message, Queue, QueueSettings, QueueStats } from '../contract/types.js';
import { isRecoverableElsewhere } from '../contract/waiting.js';
import type { ListedMessage } from '../contract/worker-types.js';
import { addDeclarer, declarerFor, replaceDeclarers, rightsToForward, withDeclarer } from '../duties/declarers.js';
import type { Engine } from '../engine/engine.js';
import type { PublishKind } from '../engine/publisher.js';
import { redriveHead } from '../engine/redrive.js';
import type { QueueCaller } from './queue-caller.js';

/** The settings that only a broker can serve. */
const BROKERS_SETTINGS = ['metadata', 'tickets'] as const;
/** The memory of a message in flight, besides its bytes. */
const MESSAGE_BYTES = 512;
const ANY_SIZE = { headBytes: MAX_DEAD_LETTER_HEAD_BYTES, bodyBytes: Infinity };

export class QueueService implements Served<Omit<QueueCalls, 'route' | 'start'>> {
  readonly #node: Node;
  readonly #engine: Engine;
  readonly #caller: QueueCaller;

  constructor(node: Node, engine: Engine, caller: QueueCaller) {
    this.#node = node;
    this.#engine = engine;
    this.#caller = caller;
  }

  /** Any right on a queue is enough to declare it as it is, so that every part of an application can begin with its declarations. */
  async declare(name: string, settings: QueueSettings): Promise<Declaration> {
    const [engine, caller] = [this.#engine, this.#caller];
    checkClientsDeclaration(name, settings);
    caller.require('any', name);
    const known = engine.topology.queue(name);
    if (known !== undefined) {
      caller.requireOnQueue(engine, 'any', known);
      const queue = await engine.withRevision(known);
      // A worker without the right to revise may be deployed before the program that has it.
      if ((settings.revision ?? 0) <= (queue.settings.revision ?? 0) || !caller.may('admin', name))
        return { queue: shown(queue), isNew: false, stats: await engine.touch(known) };
    }
    if (known === undefined) caller.requireByName('admin', name);
    else caller.requireOnQueue(engine, 'admin', known);
    const target = (settings.deadLetter as { readonly queue: string } | undefined)?.queue;
    if (target !== undefined) {
      // Dead-lettering shows this queue's messages to the readers of its target.
      caller.requireByName('consume', name);
      caller.requireByName('produce', target);
      const existing = engine.topology.queue(target);
      if (existing !== undefined) engine.topicQueues?.authorize?.(caller, 'produce', existing);
    }
    const declarer = declarerFor(caller.access);
    const { queue, isNew, stats } = await engine.declareFor(NO_CLIENT, name, withDeclarer(settings, declarer));
    if (isNew || known !== undefined) caller.access.changed(isNew ? 'created' : 'altered', { type: 'queue', name });
    if (target !== undefined && known !== undefined && queue.settings.revision === settings.revision)
      await replaceDeclarers(engine.topology, queue, caller.access);
    else if (target !== undefined)
      await addDeclarer(this.#node, engine.topology, queue, caller.access, rightsToForward(name, target));
    return { queue: shown(queue), isNew, stats };
  }

  find(name: string): Queue {
    return shown(this.#queue([name], 'any'));
  }

  async publish(
    target: QueueTarget,
    messages: readonly SentMessage[],
    areJobs?: true,
  ): Promise<[number, PublishResult[]]> {
    const engine = this.#engine;
    const queue = this.#queue(target, 'produce');
    const isValid =
      Array.isArray(messages) &&
      messages.length <= CLIENT_BATCH_MESSAGES &&
      messages.every((each) => Array.isArray(each) && Buffer.isBuffer(each[0]));
    if (!isValid) throw invalid('messages', typeof messages, `up to ${CLIENT_BATCH_MESSAGES} encoded messages`);
    if (engine.blocked !== undefined) throw engine.publisher.blockedError();
    const bytes = messages.reduce((sum, [{ length }]) => sum + length + MESSAGE_BYTES, 0);
    return this.#caller.holding(bytes, async () => {
      // A client closes the connection of an attempt that it gives up. Its sequence numbers stop a repeat for only ten minutes.
      await requireAwaited(this.#node.environment, this.#caller.origin);
      const results = await Promise.allSettled(
        messages.map((message) => this.#publishOne(queue, message, areJobs === true ? 'client-job' : 'message')),
      );
      // The client sends the whole batch again, since a message that it skipped would later count as stored.
      const failures = results.flatMap((each) => (each.status === 'rejected' ? [each.reason as VarveError] : []));
      if (failures.length > 0) throw errorOfBatch(failures, results.length);
      return [queue.id, results.map((each) => (each as PromiseFulfilledResult<PublishResult>).value)];
    });
  }

  stats(target: QueueTarget): Promise<QueueStats> {
    return this.#engine.stats(this.#queue(target, 'any'));
  }

  peek(target: QueueTarget, count: number, state: 'ready' | 'delayed'): Promise<ReturnType<QueueCalls['peek']>> {
    check('count', count, integer(0, 1000));
    check('state', state, oneOf(['ready', 'delayed']));
    const queue = this.#queue(target, 'consume');
    return this.#caller.holding(CLIENT_MESSAGE_BYTES, async () => {
      const listed = await this.#engine.reader.list(queue, state, { messages: count, bytes: CLIENT_MESSAGE_BYTES });
      return listed.map((each) => sentOf(each, queue));
    });
  }

  findJob(target: QueueTarget, id: string): Promise<SentListing | null> {
    const queue = this.#queue(target, 'consume');
    return this.#caller.holding(CLIENT_MESSAGE_BYTES, async () => {
      const found = await this.#engine.findJob(queue, id);
      return found === undefined ? null : sentOf(found, queue);
    });
  }

  removeJob(target: QueueTarget, id: string): Promise<boolean> {
    return this.#engine.removeJobFor(this.#caller.origin, this.#queue(target, 'consume'), id);
  }

  isTarget(name: string): Promise<boolean> {
    this.#caller.require('any', name);
    return this.#engine.shards.isTarget(name);
  }

  async purge(target: QueueTarget): Promise<number> {
    const queue = this.#queue(target, 'consume');
    const count = await this.#engine.purge(queue, this.#caller.origin);
    this.#caller.access.changed('purged', { type: 'queue', name: queue.name });
    return count;
  }

  async delete(target: QueueTarget, ifUnused: boolean, ifEmpty: boolean): Promise<number> {
    const queue = this.#queue(target, 'admin');
    const conditions = { ifUnused: ifUnused === true, ifEmpty: ifEmpty === true };
    const count = await this.#engine.delete(queue, conditions, this.#caller.origin);
    this.#caller.access.changed('deleted', { type: 'queue', name: queue.name });
    return count;
  }

  redrive(target: QueueTarget, to: string | null, limit: number): Promise<number> {
    return this.#redrive(target, to, limit, undefined);
  }

  redriveJob(target: QueueTarget, to: string | null, limit: number, id: string): Promise<number> {
    return this.#redrive(target, to, limit, check('id', id, NAME));
  }

  #redrive(target: QueueTarget, to: string | null, limit: number, id: string | undefined): Promise<number> {
    const source = this.#queue(target, 'consume');
    const targetOf = (name: string): Queue => this.#queue([name], 'produce');
    return this.#caller.holding(CLIENT_MESSAGE_BYTES, () =>
      redriveHead(this.#engine, source, to ?? undefined, limit, targetOf, this.#caller.origin, id),
    );
  }

  /** @throws only errors after which the batch must be sent again */
  async #publishOne(queue: Queue, sent: SentMessage, kind: PublishKind): Promise<PublishResult> {
    const [bytes, producer, sequence, isProducerUnique, mayFollowFailure] = sent;
    try {
      let result: PublishResult | undefined;
      const message = { ...decoded(bytes), producer, sequence, isProducerUnique };
      // A redrive would take the message to that queue. Without the field, deduplication would drop a job that is retried by hand.
      if (message.deadLetterQueue !== undefined && !this.#caller.mayByName('produce', message.deadLetterQueue))
        message.deadLetterQueue = queue.name;
      if (mayFollowFailure && sequence > 0)
        this.#engine.publisher.noteRefusal([queue], { producer, sequence: sequence - 1 });
      const isStored = await this.#engine.publishAs(kind, [queue], message, {
        onDuplicate: () => (result = 'duplicate'),
      });
      return result ?? isStored;
    } catch (error) {
      const refusal = error instanceof VarveError ? ([error.code, error.message] as const) : undefined;
      if (refusal === undefined || isRecoverableElsewhere(error)) throw error;
      return refusal;
    }
  }

  #queue(target: QueueTarget, operation: Parameters<QueueCaller['require']>[0]): Queue {
    const [name = '', id] = Array.isArray(target) ? target : [];
    this.#caller.require(operation, name);
    const queue = this.#engine.topology.queue(name);
    if (id !== undefined && queue?.id !== id)
      throw new VarveError('UNKNOWN_QUEUE', `queue ${JSON.stringify(name)} ${DELETED}`);
    if (queue === undefined) throw unknownQueue(name);
    this.#caller.requireOnQueue(this.#engine, operation, queue);
    return queue;
  }
}

/** @throws VarveError INVALID_ARGUMENT */
export function checkClientsDeclaration(name: string, settings: QueueSettings): void {
  checkDeclaration(name, settings);
  const own = BROKERS_SETTINGS.find((each) => settings[each] !== undefined);
  if (own !== undefined || (settings.deadLetter !== undefined && 'router' in settings.deadLetter))
    throw new VarveError(
      'INVALID_ARGUMENT',
      `the setting ${own ?? 'deadLetter.router'} is for a broker in a node's process`,
    );
}

/** Any code but OUTCOME_UNKNOWN tells the client that none of the batch's messages was stored. */
function errorOfBatch(failures: readonly VarveError[], count: number): VarveError {
  const cause = failures.find(({ code }) => code === 'OUTCOME_UNKNOWN') ?? failures[0]!;
  if (failures.length === count) return cause;
  return new VarveError('OUTCOME_UNKNOWN', `only a part of the batch was stored: ${cause.message}`, { cause });
}

/** @throws VarveError BATCH_TOO_LARGE */
function sentOf({ message, ...rest }: ListedMessage, queue: Queue): SentListing {
  const bytes = encodeMessage(message, ANY_SIZE);
  if (bytes.length <= CLIENT_MESSAGE_BYTES + 512 * 1024) return [rest, bytes];
  const problem = `this message of queue ${JSON.stringify(queue.name)} has ${bytes.length} bytes`;
  throw new VarveError('BATCH_TOO_LARGE', `${problem}, which only a worker can get: see "varve queue peek"`);
}

/** A queue without its metadata, which names its declarer. */
function shown({ settings: { metadata, ...settings }, ...queue }: Queue): Queue {
  return { ...queue, settings };
}

function decoded(bytes: Buffer): Message {
  try {
    // A client's message is no broker's, so it cannot carry a header that a listener would trust.
    const { protocol, header, ...message } = decodeMessage(bytes);
    if (protocol === undefined && header === undefined) return message;
  } catch (cause) {
    throw new VarveError('INVALID_ARGUMENT', 'a message is malformed', { cause });
  }
  throw new VarveError(
    'INVALID_ARGUMENT',
    "the fields protocol and header of a message are for a broker in a node's process",
  );
}
