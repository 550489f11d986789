/**
 * Decides where a message is stored: when it is published, when it is dead-lettered, and when its delay ends.
 *
 * A delayed message waits in a hidden queue with a TTL of 0, so it is dead-lettered the moment it becomes ready, and is routed
 * by the bindings of that moment.
 */
import type { DeadLetter, Message, Queue, QueueEngine } from '../../../queue/main.js';
import { AmqpError } from '../protocol/errors.js';
import { Field, NO_FIELDS } from '../protocol/field-table.js';
import { keyOf } from '../protocol/methods.js';
import { decodeProperties, encodeProperties, type Properties } from '../protocol/properties.js';
import { queuesInCycle, recordDeath } from './deaths.js';
import { changed, type Envelope, routingKeysOf, TTL_MS_MAX, toEnvelope, toMessage } from './envelope.js';
import { type Exchange, Exchanges } from './exchanges.js';
import { delayQueueName, qualify, unqualify } from './names.js';
import { DEAD_LETTER_ROUTER, declarationOf } from './queue-declaration.js';

const DELAY_ROUTER = 'amqp-delayed';

export interface Publication {
  readonly queues: readonly Queue[];
  readonly message: Message;
}

export class Router {
  readonly exchanges: Exchanges;
  readonly engine: QueueEngine;

  constructor(engine: QueueEngine) {
    this.engine = engine;
    this.exchanges = new Exchanges(engine.topology);
    engine.route(DEAD_LETTER_ROUTER, (letter) => this.#routeDeadLetter(letter));
    engine.route(DELAY_ROUTER, (letter) => this.#routeDue(letter));
  }

  /** Call it before a delayed-message exchange is declared. */
  async prepareDelays(vhost: string): Promise<void> {
    await this.engine.declare(delayQueueName(vhost), { ttlMs: 0, deadLetter: { router: DELAY_ROUTER } });
  }

  /** What to store now, and then what to store with a delay. Neither, if the message is unroutable. */
  route(from: readonly Exchange[], envelope: Envelope, properties: Properties): Publication[] {
    const headers = properties.headers ?? NO_FIELDS;
    const delay = headers.get('x-delay');
    const delayMs = delay === undefined ? 0 : Math.trunc(delay.integer ?? delay.float ?? Number(delay.text));
    const { queues, delayedBy } = this.exchanges.route(from, routingKeysOf(envelope), headers, delayMs > 0);
    const publications = queues.length === 0 ? [] : [{ queues, message: toMessage(envelope, properties) }];
    if (delayedBy.length === 0) return publications;
    const name = delayQueueName(delayedBy[0]!.vhost);
    const queue = this.engine.topology.queue(name);
    if (queue === undefined)
      throw new AmqpError('INTERNAL_ERROR', `queue '${name}' was deleted: declare the exchange again`);
    // As with RabbitMQ's plugin, consumers see the delay negated. That also keeps it from being applied twice.
    const waitMs = Math.min(delayMs, TTL_MS_MAX);
    const later = { ...properties, headers: changed(headers, { 'x-delay': Field.long(-waitMs) }) };
    const annotations = changed(envelope.annotations, {
      'delayed-by': Field.array(delayedBy.map((exchange) => Field.text(exchange.name))),
    });
    const message = toMessage({ ...envelope, annotations, properties: encodeProperties(later) }, later, waitMs);
    return [...publications, { queues: [queue], message }];
  }

  #routeDue({ queue, message }: DeadLetter): Publication {
    const { vhost } = unqualify(queue.name);
    const envelope = toEnvelope(message, queue.name);
    const names = envelope.annotations.get('delayed-by')?.items ?? [];
    const from = names.flatMap(({ text }) => this.exchanges.get(vhost, text!) ?? []);
    return this.route(from, envelope, decodeProperties(envelope.properties))[0] ?? { queues: [], message };
  }

  #routeDeadLetter({ queue, reason, message }: DeadLetter): Publication {
    const { vhost, name } = unqualify(queue.name);
    const args = declarationOf(queue).arguments;
    const exchange = this.exchanges.get(vhost, args.get('x-dead-letter-exchange')!.text!);
    if (exchange === undefined) return { queues: [], message };
    const dead = toEnvelope(message, queue.name);
    const properties = recordDeath(dead, name, reason, Date.now());
    const key = args.get('x-dead-letter-routing-key')?.text;
    const envelope: Envelope = {
      exchange: exchange.name,
      routingKey: key === undefined ? dead.routingKey : keyOf(key),
      annotations: changed(key === undefined ? dead.annotations : undefined, { died: Field.boolean(true) }),
      properties: encodeProperties(properties),
      body: dead.body,
    };
    // The engine takes one message, so if one path delays it, it is delayed on all.
    const publications = this.route([exchange], envelope, properties);
    const queues = publications.flatMap((publication) => publication.queues);
    const cycle = new Set(queuesInCycle(properties).map((each) => qualify(vhost, each)));
    return {
      queues: queues.filter((target) => !cycle.has(target.name)),
      message: { ...(publications.at(-1)?.message ?? message), deadLetterQueue: queue.name, deadLetterReason: reason },
    };
  }
}
