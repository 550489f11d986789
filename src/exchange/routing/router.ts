/**
 * Decides where a message is stored: when it is published, when it is dead-lettered, and when its delay ends.
 *
 * Every route is limited by its sender's rights (queue-rights.ts).
 *
 * A delayed message is a timer in a hidden queue, and is routed by the bindings and rights of the moment at which it is due.
 */
import { type ClusterAccess, type Node, Pacer } from '../../main.js';
import { declarersOf, onBehalfOf } from '../../queue/duties/declarers.js';
import {
  type DeadLetter,
  type DeadLetterRoute,
  type Message,
  type Queue,
  type QueueEngine,
  timerQueue,
} from '../../queue/main.js';
import { deniedTargetsOf, type Requester, type Right, requireRights } from '../../queue/contract/rights.js';
import { AmqpError } from '../format/errors.js';
import { Field, NO_FIELDS } from '../format/field-table.js';
import { keyOf } from '../format/bytes.js';
import { decodeProperties, encodeProperties, type Properties } from '../format/properties.js';
import { admittedOf, authorizeNamed, authorizeReader, exchangeResource } from './queue-rights.js';
import { isRepeatedMqttRejection, queuesInCycle, recordDeath } from './deaths.js';
import { changed, delayOf, type Envelope, routingKeysOf, TTL_MS_MAX, toEnvelope, toMessage } from './envelope.js';
import { type Exchange, Exchanges, type Route } from './exchanges.js';
import { delayQueueName, qualify, unqualify } from './names.js';
import type { Pace } from './pacing.js';
import { adjustmentOf } from './policies.js';
import { DEAD_LETTER_ROUTER, declarationOf, hasMark, isAdopted, queueTypeOf } from './queue-declaration.js';

const DELAY_ROUTER = 'amqp-delayed';
/**
 * Limits the copies that dead-lettering makes of one message. Twelve queues that dead-letter to each other through a fanout exchange
 * would otherwise make a billion.
 */
const COPIES_MAX = 10_000;

export interface Publication {
  readonly queues: readonly Queue[];
  readonly message: Message;
}

export class Router {
  readonly node: Node;
  readonly exchanges: Exchanges;
  readonly engine: QueueEngine;
  readonly access: ClusterAccess;
  readonly #now: () => number;
  /** Paces dead letters and delayed messages, which have no connection. */
  readonly #pacer: Pacer;
  readonly #pace: Pace = (steps) => this.#pacer.pace(steps);

  constructor(engine: QueueEngine, node: Node) {
    const { environment, access } = node;
    this.node = node;
    this.access = access;
    this.engine = engine;
    this.#now = environment.now;
    this.#pacer = new Pacer(environment);
    this.exchanges = new Exchanges(engine.topology, access);
    node.memory.track('amqp-bindings', () => this.exchanges.memoryBytes);
    engine.adjust((queue) => adjustmentOf(queue, access));
    engine.route(DEAD_LETTER_ROUTER, (letter) => this.#routeDeadLetter(letter));
    engine.route(DELAY_ROUTER, (letter) => this.#routeDue(letter));
  }

  /** Prepares a virtual host for delayed messages. Call this before a delayed-message exchange is declared. */
  async prepareDelays(vhost: string): Promise<void> {
    await this.engine.declare(delayQueueName(vhost), timerQueue(DELAY_ROUTER));
  }

  /**
   * Routes a message, and returns the publications to store now, followed by those to store with a delay; none if it is unroutable.
   * @param sender undefined for a message that has the cluster's rights
   * @returns a promise only if the search is long @throws the sender's refusal
   */
  route(
    from: readonly Exchange[],
    envelope: Envelope,
    properties: Properties,
    pace: Pace,
    sender: Requester | undefined,
  ): Publication[] | Promise<Publication[]> {
    const route = this.find(from, routingKeysOf(envelope), properties, pace, sender, from[0]?.name === '');
    if (route instanceof Promise) return route.then((found) => this.publications(found, envelope, properties, sender));
    return this.publications(route, envelope, properties, sender);
  }

  /** The first half of `route`, which needs no encoded message. @param isNamed whether the sender has chosen the queues by name */
  find(
    from: readonly Exchange[],
    routingKeys: readonly string[],
    properties: Properties,
    pace: Pace,
    sender: Requester | undefined,
    isNamed: boolean,
  ): Route | Promise<Route> {
    const isDenied = sender && deniedTargetsOf(sender.access);
    const isBarred = isDenied && (({ vhost, name }: Exchange): boolean => isDenied(exchangeResource(vhost, name)));
    const isDelayed = delayOf(properties.headers) > 0;
    const route = this.exchanges.route(from, routingKeys, properties, isDelayed, pace, isBarred);
    if (sender === undefined || (!isNamed && isDenied === undefined)) return route;
    return route instanceof Promise
      ? route.then((found) => authorized(found, sender, isNamed))
      : authorized(route, sender, isNamed);
  }

  /** The second half of `route`. */
  publications(
    { queues, delayedBy }: Pick<Route, 'queues' | 'delayedBy'>,
    envelope: Envelope,
    properties: Properties,
    sender: Requester | undefined,
  ): Publication[] {
    const { headers } = properties;
    const publications = queues.length === 0 ? [] : [{ queues, message: toMessage(envelope, properties) }];
    if (delayedBy.length === 0) return publications;
    const name = delayQueueName(delayedBy[0]!.vhost);
    const queue = this.engine.topology.queue(name);
    if (queue === undefined)
      throw new AmqpError('INTERNAL_ERROR', `queue '${name}' was deleted: declare the exchange again`);
    // As with RabbitMQ's plugin, consumers see the delay negated. That also keeps it from being applied twice.
    const waitMs = Math.min(delayOf(headers), TTL_MS_MAX);
    const later = { ...properties, headers: changed(headers, { 'x-delay': Field.long(-waitMs) }) };
    const principal = sender?.access.principal;
    const annotations = changed(envelope.annotations, {
      sender: principal === undefined ? undefined : Field.text(principal),
      'delayed-by': Field.array(delayedBy.map((exchange) => Field.text(exchange.name))),
    });
    const message = toMessage({ ...envelope, annotations, properties: encodeProperties(later) }, later, waitMs);
    return [...publications, { queues: [queue], message }];
  }

  async #routeDue({ queue, message }: DeadLetter): Promise<Publication> {
    await this.#pace(stepsOf(message));
    const { vhost } = unqualify(queue.name);
    const envelope = toEnvelope(message, queue.name);
    const principal = envelope.annotations.get('sender')?.text;
    const names = envelope.annotations.get('delayed-by')?.items ?? [];
    const from = names.flatMap(({ text }) => this.exchanges.get(vhost, text!) ?? []);
    const [publication] = await onBehalfOf(
      this.node,
      principal === undefined ? [] : [principal],
      [rightToPublish(vhost, envelope.exchange)],
      (sender) => this.route(from, envelope, decodeProperties(envelope.properties), this.#pace, sender),
    );
    await this.#pace(publication?.queues.length ?? 0);
    return publication ?? { queues: [], message };
  }

  /** Routes a dead letter. If this throws, the engine moves the message to a queue for unroutable dead letters. */
  async #routeDeadLetter({ queue, reason, message }: DeadLetter): Promise<DeadLetterRoute> {
    await this.#pace(stepsOf(message));
    const { vhost, name } = unqualify(queue.name);
    const args = declarationOf(queue).arguments;
    const atLeastOnce = args.get('x-dead-letter-strategy')?.text === 'at-least-once';
    const exchange = this.exchanges.get(vhost, args.get('x-dead-letter-exchange')!.text!);
    if (exchange === undefined) return { queues: [], message, atLeastOnce };
    const dead = toEnvelope(message, queue.name);
    const properties = recordDeath(dead, name, reason, this.#now());
    if (isRepeatedMqttRejection(properties)) return { queues: [], message };
    const key = args.get('x-dead-letter-routing-key')?.text;
    const envelope: Envelope = {
      exchange: exchange.name,
      routingKey: key === undefined ? dead.routingKey : keyOf(key),
      annotations: key === undefined ? dead.annotations : NO_FIELDS,
      properties: encodeProperties(properties),
      body: dead.body,
    };
    const { topology } = this.engine;
    const isChosen = !hasMark(queue, 'hasTargetOfPolicy');
    const isNamed = isChosen && exchange.name === '' && !this.#hasKeyOfPolicy(queue);
    const [{ queues: reached, delayedBy }, sender] = await onBehalfOf(
      this.node,
      declarersOf(topology, queue),
      rightsToDeadLetter(queue, exchange.name, isChosen),
      async (each) => {
        if (each !== undefined && isChosen) authorizeReader(each, topology, queue);
        const keys = routingKeysOf(envelope);
        return [await this.find([exchange], keys, properties, this.#pace, each, isNamed), each] as const;
      },
    );
    await this.#pace(reached.length);
    const cycle = new Set(queuesInCycle(properties).map((each) => qualify(vhost, each)));
    const queues = reached.filter((target) => !cycle.has(target.name));
    if (exchange.name === '' && queues.some(isAdopted) && (key === undefined || !this.#mayNameTopic(queue))) {
      const advice = 'bind the stream to a dead-letter exchange, or declare the queue with the right to produce there';
      throw new AmqpError('ACCESS_REFUSED', `their target is a stream on an existing topic: ${advice}`);
    }
    const before = reason === 'rejected' ? 1 : (dead.annotations.get('copies')?.integer ?? 1);
    const copies = before * Math.max(1, queues.length);
    if (before > 1 && queues.length > 1 && copies > COPIES_MAX) {
      throw new AmqpError('RESOURCE_ERROR', `dead-lettering has multiplied a message more than ${COPIES_MAX} times`);
    }
    const isCounted = reason === 'rejected' && queueTypeOf(args) === 'quorum';
    const rejections = (dead.annotations.get('rejections')?.integer ?? 0) + Number(isCounted);
    const annotations = changed(envelope.annotations, {
      rejections: rejections > 0 ? Field.long(rejections) : undefined,
      died: Field.boolean(true),
      copies: copies > 1 ? Field.long(copies) : undefined,
    });
    // The engine accepts only one message per dead letter, so if one route delays the message, all routes do.
    const publications = this.publications({ queues, delayedBy }, { ...envelope, annotations }, properties, sender);
    return {
      queues: publications.flatMap((publication) => publication.queues),
      message: { ...(publications.at(-1)?.message ?? message), deadLetterQueue: queue.name, deadLetterReason: reason },
      atLeastOnce,
      withinLimits: true,
    };
  }

  /** Whether the queue may dead-letter to the topic that its routing key names: a policy set the key, or a client with write access did. */
  #mayNameTopic(queue: Queue): boolean {
    const declared = this.engine.topology.queueById(queue.id) ?? queue;
    return this.#hasKeyOfPolicy(queue) || hasMark(declared, 'mayDeadLetterToTopic');
  }

  #hasKeyOfPolicy(queue: Queue): boolean {
    return !declarationOf(this.engine.topology.queueById(queue.id) ?? queue).arguments.has('x-dead-letter-routing-key');
  }
}

/**
 * The rights that RabbitMQ requires of a client that declares a queue with a dead-letter exchange.
 * @param isChosen false if a policy has chosen the exchange, which only a deny rule overrides
 */
export function rightsToDeadLetter({ name }: Queue, exchange: string, isChosen: boolean): Right[] {
  if (!isChosen) return [['produce', exchangeResource(unqualify(name).vhost, exchange), true]];
  return [['consume', { type: 'queue', name }], rightToPublish(unqualify(name).vhost, exchange)];
}

function rightToPublish(vhost: string, exchange: string): Right {
  return ['produce', exchangeResource(vhost, exchange)];
}

/** Limits a route to what its sender may reach. @throws the sender's refusal if that leaves the message without a destination */
function authorized(route: Route, sender: Requester, isNamed: boolean): Route {
  const { queues, delayedBy, through } = route;
  if (isNamed) {
    authorizeNamed(sender, queues);
    return route;
  }
  if (queues.length + delayedBy.length > 0) return { ...route, queues: admittedOf(sender, queues) };
  requireRights(
    sender,
    through.map(({ vhost, name }) => ['produce', exchangeResource(vhost, name), true]),
  );
  return route;
}

/** The cost of decoding and re-encoding a message's header. */
function stepsOf({ header, properties }: Message): number {
  return 8 + (header === undefined ? Object.keys(properties ?? {}).length : header.length >> 3);
}
