/**
 * Decides where a message is stored: when it is sent, when it is dead-lettered, and when the delay of a topic's message ends.
 *
 * A subscription is a queue whose settings name its topics and selector, so every node's index follows from the topology. A
 * scheduled message for a topic waits in a hidden queue with a TTL of 0, and goes to the subscriptions that exist when it is due.
 */
import type { Node } from '../../../main.js';
import {
  type DeadLetterReason,
  type Message,
  openQueues,
  type Queue,
  type QueueEngine,
  type QueueSettings,
} from '../../../queue/main.js';
import { DEAD_LETTER_QUEUE, type Destination, isPattern, matches, uriOf } from './destinations.js';
import { filterOf, fromStored, isJms, type JmsMessage, MAX_PRIORITY, type MessageFilter, toStored } from './message.js';

const DEAD_LETTER_ROUTER = 'jms';
const SCHEDULE_ROUTER = 'jms-scheduled';
export const SCHEDULE_QUEUE = '@jms:scheduled';
/** Such a queue gets the messages of that topic. */
const VIRTUAL_TOPIC = /^Consumer\.[^.]+\.(VirtualTopic\..+)$/s;

/** What a subscription receives. It is stored with its queue. */
export interface Interest {
  readonly topics: readonly Destination[];
  readonly selector: string;
  /** The id of a client whose own messages it does not get, or ''. */
  readonly except: string;
}

export interface Publication {
  readonly queues: readonly Queue[];
  readonly message: Message;
}

interface Subscription extends Interest {
  readonly queue: Queue;
  readonly filter: MessageFilter | undefined;
}

const routers = new WeakMap<QueueEngine, Router>();

/** An engine has one router, however many listeners its node has. Waits until the cluster has a quorum. */
export async function routerOf(node: Node): Promise<Router> {
  const onError = ({ message }: Error): void =>
    node.options.onEvent({ level: 'warn', event: 'queue-work-failed', details: { message } });
  const engine = await openQueues(node, { onError });
  if (!routers.has(engine)) routers.set(engine, new Router(engine));
  return routers.get(engine)!;
}

/** The settings of a queue that is created because a client uses it. */
export function settingsOf(queueName: string): QueueSettings {
  if (queueName === SCHEDULE_QUEUE) return { ttlMs: 0, deadLetter: { router: SCHEDULE_ROUTER } };
  const deadLetter = queueName === DEAD_LETTER_QUEUE ? undefined : { router: DEAD_LETTER_ROUTER };
  return { maxPriority: MAX_PRIORITY, stickyGroups: true, deadLetter };
}

export function interestOf({ settings }: Queue): Interest | undefined {
  return (settings.metadata as { subscription?: Interest } | null | undefined)?.subscription;
}

export class Router {
  readonly engine: QueueEngine;
  /** By the URI of their topic, and then by queue id. */
  readonly #exact = new Map<string, Map<number, Subscription>>();
  /** By pattern, and then by queue id. */
  readonly #patterns = new Map<string, Map<number, Subscription>>();

  constructor(engine: QueueEngine) {
    this.engine = engine;
    for (const queue of engine.topology.queues()) this.#index(queue, true);
    engine.topology.watch((change) => {
      if ('queue' in change) this.#index(change.queue, change.type === 'queue-added');
    });
    engine.route(DEAD_LETTER_ROUTER, ({ queue, reason, message }) => this.deadLetter(queue, message, reason));
    engine.route(SCHEDULE_ROUTER, ({ message }) => {
      const due = { ...fromStored(message, undefined), originalDestination: undefined };
      return { queues: this.subscribers(due, undefined), message: toStored(due) };
    });
  }

  /** The queues that get a message for a topic. @param sender the id of the client that sent it */
  subscribers(message: JmsMessage, sender: string | undefined): Queue[] {
    const { destination } = message;
    const queues = new Set<Queue>();
    const add = (subscriptions: Map<number, Subscription> | undefined): void => {
      for (const { queue, except, filter } of subscriptions?.values() ?? []) {
        if (except !== sender && (filter === undefined || filter(message))) queues.add(queue);
      }
    };
    add(this.#exact.get(uriOf(destination)));
    for (const [pattern, subscriptions] of destination.type === 'topic' ? this.#patterns : []) {
      if (matches(pattern, destination.name)) add(subscriptions);
    }
    return [...queues];
  }

  /** Whether `deadLetter` decides for this queue, and not the settings that another protocol gave it. */
  decidesFor({ settings: { deadLetter } }: Queue): boolean {
    return deadLetter === undefined || ('router' in deadLetter && deadLetter.router === DEAD_LETTER_ROUTER);
  }

  /** As in ActiveMQ, non-persistent messages are dropped, and so are those of subscriptions that are not durable. */
  async deadLetter(from: Queue, stored: Message, reason: DeadLetterReason, why?: string): Promise<Publication> {
    const dead = fromStored(stored, undefined);
    const isPassing = from.owner !== undefined && interestOf(from) !== undefined;
    if (!dead.isPersistent || isPassing || from.name === DEAD_LETTER_QUEUE) return { queues: [], message: stored };
    const cause = reason === 'expired' ? `Message Expired. Expiration:${dead.expiration}` : `Message ${reason}`;
    const properties = {
      ...dead.properties,
      ...(dead.expiration > 0 && { originalExpiration: BigInt(dead.expiration) }),
      dlqDeliveryFailureCause: why ?? `java.lang.Throwable: ${cause}`,
    };
    const { ttlMs, delayMs, producer, sequence, ...message } = isJms(stored)
      ? toStored({ ...dead, expiration: 0 })
      : stored;
    const queue =
      this.engine.topology.queue(DEAD_LETTER_QUEUE) ??
      (await this.engine.declare(DEAD_LETTER_QUEUE, settingsOf(DEAD_LETTER_QUEUE))).queue;
    return {
      queues: [queue],
      message: { ...message, properties, deadLetterQueue: from.name, deadLetterReason: reason },
    };
  }

  #index(queue: Queue, exists: boolean): void {
    const name = queue.owner === undefined ? VIRTUAL_TOPIC.exec(queue.name)?.[1] : undefined;
    const interest: Interest | undefined =
      name === undefined ? interestOf(queue) : { topics: [{ type: 'topic', name }], selector: '', except: '' };
    if (interest === undefined) return;
    const subscription = exists ? { ...interest, queue, filter: filterOf(interest.selector) } : undefined;
    for (const topic of interest.topics) {
      const [index, key] = isPattern(topic) ? [this.#patterns, topic.name] : [this.#exact, uriOf(topic)];
      const subscriptions = index.get(key) ?? new Map<number, Subscription>();
      if (subscription === undefined) subscriptions.delete(queue.id);
      else subscriptions.set(queue.id, subscription);
      if (subscriptions.size === 0) index.delete(key);
      else index.set(key, subscriptions);
    }
  }
}
