/** Applies a plan to a running cluster. A broker's code is loaded only if the plan needs it. */
import { NO_CLIENT } from '../concurrency/change-origin.js';
import { DEFAULT_VHOST } from '../exchange/routing/names.js';
import { whenLeadersKnown } from '../topic-access/view-waits.js';
import type { Node } from '../cluster/node/node.js';
import type { TopicOptions } from '../cluster/node-options.js';
import type { CreateTopicOptions } from '../cluster/topic-commands.js';
import { VarveError } from '../errors/errors.js';
import type { Login } from './client-urls.js';
import type { Plan, PlannedQueue } from './declarations.js';

const LEADERS_MS = 30_000;
const AT_ONCE = 64;
/** The order of applying changes: each kind may refer to earlier ones. */
const ACCESS_ORDER = ['set-vhost', 'set-user', 'set-permission', 'set-policy'];

/** Runs `action` for all items, and reports each failure with the item's source location. */
export type ApplyEach = <Item extends { readonly where: string }>(
  items: readonly Item[],
  action: (item: Item) => Promise<unknown>,
) => Promise<void>;

/** The users and virtual hosts of the plan, as options for the named listener. */
export function listenerOptionsFor(
  plan: Plan,
  listener: string,
): { users?: Record<string, string>; vhosts?: string[] } {
  return {
    ...(plan.users.length > 0 && {
      users: Object.fromEntries(plan.users.map(({ name, password }) => [name, password])),
    }),
    ...(listener === 'amqp' && { vhosts: plan.vhosts }),
  };
}

/** The login to put in client URLs: the plan's first user. */
export function loginOf({ users: [first] }: Plan): Login | undefined {
  return first && { user: first.name, password: first.password };
}

/** The first user in RabbitMQ's definitions with a plain-text password and a permission, preferably on vhost `/`. */
export function definedLoginOf({ access }: Plan): Login | undefined {
  const passwords = new Map<string, string>();
  for (const { change } of access)
    if (change.type === 'set-user' && change.password) passwords.set(change.name, change.password);
  const logins = access.flatMap(({ change }) => {
    if (change.type !== 'set-permission') return [];
    const { user, vhost } = change.permission;
    return passwords.has(user) ? [{ user, password: passwords.get(user)!, vhost }] : [];
  });
  return logins.find(({ vhost }) => vhost === DEFAULT_VHOST) ?? logins[0];
}

/**
 * @param listeners the names of the cluster's listeners
 * @throws VarveError INVALID_CONFIG if the plan needs a protocol that none of the listeners serves
 */
export function checkListeners(plan: Plan, listeners: readonly string[]): void {
  if (listeners.includes('amqp')) return;
  const refuse = (where: string, what: string, needed = 'the amqp listener'): never => {
    throw new VarveError('INVALID_CONFIG', `${where}: ${what} ${needed}: turn it on, or remove the declaration`);
  };
  for (const { where } of [...plan.exchanges, ...plan.bindings]) refuse(where, 'exchanges and bindings need');
  for (const { where, change } of plan.access) if (change.type === 'set-policy') refuse(where, 'policies need');
  if (plan.vhosts.some((vhost) => vhost !== DEFAULT_VHOST)) refuse('vhosts', 'virtual hosts need');
  const hasJms = listeners.includes('openwire') || listeners.includes('stomp');
  for (const { where } of hasJms ? [] : plan.subscriptions)
    refuse(where, 'a subscription needs', 'the openwire or stomp listener');
  for (const queue of plan.queues) {
    if (!isPlain(queue) && queue.settings === undefined) refuse(queue.where, 'a queue with settings needs');
    if (!hasJms) refuse(queue.where, 'a queue needs', 'the amqp, openwire or stomp listener');
  }
}

function isPlain({ durable, autoDelete, arguments: args }: PlannedQueue): boolean {
  return durable && !autoDelete && Object.keys(args).length === 0;
}

/**
 * Creates what is missing, through any one node, and resolves when the topics have leaders. It deletes nothing. An existing topic gets
 * the declared settings; an existing queue or exchange must match its declaration, as in AMQP.
 * @param listeners the names of the cluster's listeners
 * @param onRefused called for each item that cannot be applied, after which the rest are still applied. Default: the first refusal is
 * thrown
 * @param origin the client whose leaving ends the changes of users, rules and policies
 * @throws VarveError INVALID_CONFIG with the place of the declaration; TIMEOUT
 */
export async function applyDeclarations(
  node: Node,
  plan: Plan,
  listeners: readonly string[],
  onRefused: (error: VarveError) => void = (error) => {
    throw error;
  },
  origin = NO_CLIENT,
): Promise<void> {
  checkListeners(plan, listeners);
  const apply: ApplyEach = async (items, action) => {
    for (let start = 0; start < items.length; start += AT_ONCE) {
      const some = items.slice(start, start + AT_ONCE);
      for (const [i, result] of (await Promise.allSettled(some.map(action))).entries()) {
        if (result.status === 'fulfilled') continue;
        const cause: unknown = result.reason;
        if (!(cause instanceof VarveError)) throw cause;
        onRefused(new VarveError(cause.code, `${some[i]!.where}: ${cause.message}`, { cause }));
      }
    }
  };
  for (const type of ACCESS_ORDER) {
    const changes = plan.access.filter(({ change }) => change.type === type);
    await apply(changes, ({ change }) => node.access.change([change], { origin }));
  }
  if (plan.topics.length > 0) {
    const defaults = listeners.includes('kafka')
      ? (await import('../brokers/kafka/configs/topic-configs.js')).topicOptionsFor()
      : {};
    await apply(plan.topics, ({ options }) => ensureTopic(node, options, defaults));
  }
  if (plan.queues.length + plan.exchanges.length + plan.bindings.length + plan.subscriptions.length === 0) return;
  const { declareForAmqp, declareForJms, declareSubscriptions } = await import('./apply-queues.js');
  await (listeners.includes('amqp') ? declareForAmqp : declareForJms)(node, plan, apply);
  if (plan.subscriptions.length > 0) await declareSubscriptions(node, plan, apply);
}

async function ensureTopic(
  node: Node,
  { name, ...options }: TopicOptions,
  defaults: CreateTopicOptions,
): Promise<void> {
  const { cluster } = node;
  try {
    await cluster.createTopic(name, { ...defaults, ...cluster.view.topicDefaults, ...options });
  } catch (error) {
    if (!(error instanceof VarveError && error.code === 'TOPIC_EXISTS')) throw error;
    await cluster.sync();
    const topic = cluster.view.topic(name)!;
    const { partitions = topic.partitions.length, ...settings } = options;
    if (partitions < topic.partitions.length) {
      const message = `topic "${name}" already has ${topic.partitions.length} partitions, and cannot lose any: delete it first`;
      throw new VarveError('INVALID_CONFIG', message);
    }
    const changes = Object.entries(settings).filter(
      ([key, value]) => topic.settings[key as keyof typeof settings] !== value,
    );
    if (changes.length > 0) await cluster.alterTopic(name, Object.fromEntries(changes));
    if (partitions > topic.partitions.length) await cluster.addPartitions(name, partitions);
  }
  await whenLeadersKnown(node, name, LEADERS_MS);
}
