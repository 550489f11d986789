/**
 * Decides where a message is stored: when it is sent, when it is dead-lettered, and when the delay of a topic's message ends.
 *
 * A subscription is a queue whose settings name its topics and selector, so every node's index follows from the topology. A
 * scheduled message for a topic waits in a hidden queue with a TTL of 0, and goes to the subscriptions that exist when it is due.
 *
 * A producer does not pay for its subscribers' selectors beyond a small allowance. A subscription whose selector would cost more gets
 * the message *unfiltered*, and its consumer drops what the selector rejects.
 */
import { invariant, type MemoryAccount, type Node, Pacer } from '../../../main.js';
import { onBehalfOf } from '../../../queue/duties/declarers.js';
import {
  type DeadLetterReason,
  type Message,
  openQueues,
  type Queue,
  type QueueEngine,
  type QueueSettings,
} from '../../../queue/main.js';
import type { Requester } from '../../../queue/contract/rights.js';
import { admittedOf, authorizeNamed } from '../../../exchange/routing/queue-rights.js';
import { Budget } from '../../../listener/budget.js';
import {
  DEAD_LETTER_QUEUE,
  type Destination,
  destinationOf,
  isPattern,
  isTopic,
  matches,
  queueNameOf,
  uriOf,
  virtualTopicOf,
} from './destinations.js';
import { JmsError } from './errors.js';
import { Ids } from './ids.js';
import {
  fromStored,
  isJms,
  type JmsMessage,
  longOf,
  MAX_PRIORITY,
  type Origin,
  sizeOf,
  stepsOf,
  toStored,
} from './message.js';
import { filterOf, type MessageFilter, SELECTOR_STEPS, selectorBytes } from './selector.js';

const DEAD_LETTER_ROUTER = 'jms';
const SCHEDULE_ROUTER = 'jms-scheduled';
export const SCHEDULE_QUEUE = '@jms:scheduled';
/** The budgets for evaluating selectors, in steps: for all selectors of one message, and for a single selector. */
const ALLOWANCE = { message: 2_000_000, selector: 200_000 };
/** The memory of a subscription in the index. */
const SUBSCRIPTION_BYTES = 500;
/** Memory for the parsed selectors that are kept, unless an eighth of the node's memory limit is less. */
const MAX_SELECTOR_BYTES = 48 * 2 ** 20;
const LETTER_BYTES = 24 * 2 ** 20;

/** What a subscription receives. It is stored with its queue. */
export interface SubscriptionInfo {
  readonly topics: readonly Destination[];
  readonly selector: string;
  /** The id of a client whose own messages the subscription does not receive, or ''. */
  readonly except: string;
}

export interface Publication {
  readonly queues: readonly Queue[];
  readonly message: Message;
}

/** A message for one destination. */
export interface Send {
  readonly message: JmsMessage;
  readonly delayMs: number | undefined;
  /** The client that sends the message; undefined if the message has the cluster's rights. */
  readonly requester: Requester | undefined;
  /** The message's approximate size in memory, from `sizeOf`. */
  readonly bytes: number;
}

/** A message with its target queues. `steps` is the CPU cost of routing and storing it, which is charged to the request's budget. */
type Route = Publication & { readonly steps: number };

interface Subscription extends SubscriptionInfo {
  readonly queue: Queue;
  /** The memory of the subscription's filter; 0 without a selector. */
  readonly bytes: number;
  /** The selector, parsed when the first message arrives. */
  filter?: MessageFilter;
}

const routers = new WeakMap<QueueEngine, Router>();

/** An engine has one router, however many listeners its node has. Waits until the cluster has a quorum. */
export async function routerOf(node: Node): Promise<Router> {
  const onError = ({ message }: Error): void =>
    node.options.onEvent({ level: 'warn', event: 'queue-work-failed', details: { message } });
  const engine = await openQueues(node, { onError });
  if (!routers.has(engine)) routers.set(engine, new Router(node, engine));
  return routers.get(engine)!;
}

/** The settings of a queue that is created because a client uses it. */
export function settingsOf(queueName: string): QueueSettings {
  if (queueName === SCHEDULE_QUEUE) return { ttlMs: 0, deadLetter: { router: SCHEDULE_ROUTER } };
  const deadLetter = queueName === DEAD_LETTER_QUEUE ? undefined : { router: DEAD_LETTER_ROUTER };
  return { maxPriority: MAX_PRIORITY, stickyGroups: true, deadLetter };
}

export function subscriptionInfoOf({ settings }: Queue): SubscriptionInfo | undefined {
  return (settings.metadata as { subscription?: SubscriptionInfo } | null | undefined)?.subscription;
}

/** A subscription's topics, without the STOMP options that earlier releases stored as part of their names. */
export function topicsOf({ topics }: SubscriptionInfo): Destination[] {
  return topics.map(({ type, name }) => ({ type, name: name.split('?', 1)[0]! }));
}

export class Router {
  readonly engine: QueueEngine;
  readonly ids: Ids;
  readonly memory: MemoryAccount;
  /** The memory budget for the dead letters that consumers are moving. */
  readonly deadLetterBudget = new Budget(LETTER_BYTES);
  /** Bytes of all connections' sends that wait for disk space. */
  heldBytes = 0;
  /** By queue id: resolves when the dead letters that this node's consumers are moving have left that queue. */
  readonly #leaving = new Map<number, Promise<void>>();
  readonly #node: Node;
  /** Spreads the routing of scheduled messages, and the selector checks of dead letters, over event-loop turns. */
  readonly #pacer: Pacer;
  /** Subscriptions by queue id. */
  readonly #subscriptions = new Map<number, Subscription>();
  /** Subscriptions by the URI of their topic. */
  readonly #exact = new Map<string, Set<Subscription>>();
  readonly #patterns = new Map<string, Set<Subscription>>();
  #selectorBytes = 0;

  constructor(node: Node, engine: QueueEngine) {
    this.#node = node;
    this.engine = engine;
    this.ids = new Ids(node.environment);
    this.memory = node.memory;
    node.memory.track('jms-subscriptions', () => this.#subscriptions.size * SUBSCRIPTION_BYTES + this.#selectorBytes);
    this.#pacer = new Pacer(node.environment);
    for (const queue of engine.topology.queues()) this.#index(queue, true);
    engine.topology.watch((change) => {
      if ('queue' in change) this.#index(change.queue, change.type === 'queue-added');
    });
    engine.route(DEAD_LETTER_ROUTER, ({ queue, reason, message }) => this.deadLetter(queue, message, reason));
    engine.route(SCHEDULE_ROUTER, async ({ message: stored }) => {
      while (this.#pacer.isSpent) await this.#pacer.nextSlice();
      const { sender, ...message } = { ...fromStored(stored, undefined), originalDestination: undefined };
      const { steps, ...due } = await onBehalfOf(
        node,
        sender === undefined ? [] : [sender],
        [['produce', { type: 'exchange', name: message.destination.name }]],
        (requester) =>
          this.route({ message, delayMs: undefined, bytes: sizeOf(message), requester }, undefined, undefined),
      );
      this.#pacer.add(steps);
      return due;
    });
  }

  get shardCount(): number {
    return this.#node.cluster.view.topic('__queue_shards')?.partitions.length ?? 1;
  }

  /** The cluster's clock, to compare with the times that clients send. Client clocks do not follow a test's `advanceTime`. */
  now(): number {
    const { environment } = this.#node;
    return environment.now() - (environment.testClock?.advancedMs ?? 0);
  }

  /** @param sender the id of the client that sent the message @throws JmsError InvalidDestination; the requester's refusal */
  route({ message, delayMs, bytes, requester }: Send, sender: string | undefined, origin: Origin | undefined): Route {
    const { destination } = message;
    const steps = stepsOf(message, bytes);
    if (!isTopic(destination) || delayMs !== undefined) {
      const queue = this.engine.topology.queue(isTopic(destination) ? SCHEDULE_QUEUE : queueNameOf(destination));
      if (queue === undefined) throw new JmsError('InvalidDestination', `${uriOf(destination)} has been deleted`);
      if (requester !== undefined && destination.type === 'queue') authorizeNamed(requester, [queue]);
      const principal = requester?.access.principal;
      const stored = destination.type === 'topic' ? { ...message, sender: principal } : message;
      return { queues: [queue], message: toStored(stored, this.now(), delayMs, origin), steps };
    }
    const queues: Queue[] = [];
    const allowance = { steps: ALLOWANCE.message };
    const { subscriptions, steps: searchSteps } = this.subscriptionsOf(destination);
    let isUnfiltered = false;
    for (const subscription of subscriptions) {
      if (subscription.except === sender) continue;
      const isSelected = subscription.bytes === 0 || this.#selects(subscription, message, allowance);
      if (isSelected !== false) queues.push(subscription.queue);
      isUnfiltered ||= isSelected === undefined;
    }
    return {
      queues: requester === undefined ? queues : admittedOf(requester, queues),
      message: toStored(isUnfiltered ? { ...message, isUnfiltered } : message, this.now(), undefined, origin),
      steps: steps + searchSteps + queues.length + (ALLOWANCE.message - allowance.steps) / SELECTOR_STEPS,
    };
  }

  /** A topic's subscriptions, whatever their selectors are, and the work that it took to find them. */
  subscriptionsOf(topic: Destination): { readonly subscriptions: ReadonlySet<Subscription>; readonly steps: number } {
    const subscriptions = new Set(this.#exact.get(uriOf(topic)));
    let steps = subscriptions.size / 8;
    for (const [pattern, more] of topic.type === 'topic' ? this.#patterns : []) {
      steps += (16 + Math.min(pattern.length, topic.name.length)) / 128;
      if (!matches(pattern, topic.name)) continue;
      for (const subscription of more) subscriptions.add(subscription);
      steps += more.size / 8;
    }
    return { subscriptions, steps };
  }

  /** Whether a subscription names exactly this topic, without wildcards. */
  isSubscribed(topic: Destination): boolean {
    return [...(this.#exact.get(uriOf(topic)) ?? [])].some(({ queue }) => subscriptionInfoOf(queue) !== undefined);
  }

  /** Whether `deadLetter` routes this queue's dead letters. It does not if another protocol gave the queue its own dead-letter settings. */
  decidesFor({ settings: { deadLetter } }: Queue): boolean {
    return deadLetter === undefined || ('router' in deadLetter && deadLetter.router === DEAD_LETTER_ROUTER);
  }

  trackDeadLetter({ id }: Queue, moved: Promise<unknown>): void {
    const all: Promise<void> = Promise.allSettled([this.#leaving.get(id), moved]).then(() => {
      if (this.#leaving.get(id) === all) this.#leaving.delete(id);
    });
    this.#leaving.set(id, all);
  }

  /** A dead letter takes several steps to move, and a browser that starts meanwhile would still show it in its queue. Never rejects. */
  whenDeadLettered({ id }: Queue): Promise<void> | undefined {
    return this.#leaving.get(id);
  }

  /** Routes a dead letter. As in ActiveMQ, it is dropped if it is non-persistent or from a non-durable subscription. */
  async deadLetter(from: Queue, stored: Message, reason: DeadLetterReason, why?: string): Promise<Publication> {
    // A virtual topic's message names the consumer's queue from here on, so that sending it back reaches no other consumer.
    const isVirtual = from.owner === undefined && virtualTopicOf(from.name) !== undefined;
    const sent = fromStored(stored, undefined);
    const dead = isVirtual ? { ...sent, destination: destinationOf(from.name) ?? sent.destination } : sent;
    const isNonDurable = from.owner !== undefined && subscriptionInfoOf(from) !== undefined;
    if (!dead.isPersistent || isNonDurable || from.name === DEAD_LETTER_QUEUE) return { queues: [], message: stored };
    if (dead.isUnfiltered && !(await this.#isWanted(from, dead))) return { queues: [], message: stored };
    const cause = reason === 'expired' ? `Message Expired. Expiration:${longOf(dead.expiration)}` : `Message ${reason}`;
    const properties = {
      ...dead.properties,
      ...(dead.expiration > 0 && { originalExpiration: longOf(dead.expiration) }),
      dlqDeliveryFailureCause: why ?? `java.lang.Throwable: ${cause}`,
    };
    const { ttlMs, delayMs, producer, sequence, ...message } = isJms(stored)
      ? toStored({ ...dead, expiration: 0, isUnfiltered: false })
      : stored;
    const queue =
      this.engine.topology.queue(DEAD_LETTER_QUEUE) ??
      (await this.engine.declareUnchecked(DEAD_LETTER_QUEUE, settingsOf(DEAD_LETTER_QUEUE))).queue;
    return {
      queues: [queue],
      message: { ...message, properties, deadLetterQueue: from.name, deadLetterReason: reason },
    };
  }

  /** @returns undefined if the consumer must evaluate the selector */
  #selects(subscription: Subscription, message: JmsMessage, allowance: { steps: number }): boolean | undefined {
    const isKept =
      subscription.filter !== undefined ||
      this.#selectorBytes + subscription.bytes <= Math.min(MAX_SELECTOR_BYTES, this.memory.limitBytes / 8);
    if (allowance.steps <= 0 || !isKept) return undefined;
    const work = { steps: ALLOWANCE.selector };
    const isSelected = this.#filterOf(subscription, allowance)(message, work);
    allowance.steps -= ALLOWANCE.selector - work.steps;
    return work.steps < 0 ? undefined : isSelected;
  }

  async #isWanted(queue: Queue, message: JmsMessage): Promise<boolean> {
    while (this.#pacer.isSpent) await this.#pacer.nextSlice();
    const { selector = '' } = subscriptionInfoOf(queue) ?? {};
    const work = { steps: Number.MAX_SAFE_INTEGER };
    const isWanted = (this.#subscriptions.get(queue.id)?.filter ?? filterOf(selector))(message, work);
    this.#pacer.add(selector.length + (Number.MAX_SAFE_INTEGER - work.steps) / SELECTOR_STEPS);
    return isWanted;
  }

  #filterOf(subscription: Subscription, allowance: { steps: number }): MessageFilter {
    if (subscription.filter !== undefined) return subscription.filter;
    allowance.steps -= (subscription.bytes / 64) * SELECTOR_STEPS;
    subscription.filter = filterOf(subscription.selector);
    this.#selectorBytes += subscription.bytes;
    return subscription.filter;
  }

  #index(queue: Queue, exists: boolean): void {
    const subscription = exists ? subscriptionOf(queue) : this.#subscriptions.get(queue.id);
    if (subscription === undefined) return;
    if (exists) this.#subscriptions.set(queue.id, subscription);
    else this.#subscriptions.delete(queue.id);
    if (subscription.filter !== undefined) this.#selectorBytes -= subscription.bytes;
    invariant(this.#selectorBytes >= 0, 'the memory of a selector was released twice');
    for (const topic of topicsOf(subscription)) {
      const [index, key] = isPattern(topic) ? [this.#patterns, topic.name] : [this.#exact, uriOf(topic)];
      const subscriptions = index.get(key) ?? new Set<Subscription>();
      if (exists) subscriptions.add(subscription);
      else subscriptions.delete(subscription);
      if (subscriptions.size === 0) index.delete(key);
      else index.set(key, subscriptions);
    }
  }
}

function subscriptionOf(queue: Queue): Subscription | undefined {
  const name = queue.owner === undefined ? virtualTopicOf(queue.name) : undefined;
  if (name !== undefined) return { topics: [{ type: 'topic', name }], selector: '', except: '', queue, bytes: 0 };
  const info = queue.name.startsWith('@jms:') ? subscriptionInfoOf(queue) : undefined;
  return info && { ...info, queue, bytes: selectorBytes(info.selector) };
}
