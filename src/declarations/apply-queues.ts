/** Declares queues, exchanges and bindings through the code that a listener runs for its clients. */
import { isDeepStrictEqual } from 'node:util';
import { AmqpError, InequivalentError } from '../exchange/format/errors.js';
import { routerOf } from '../exchange/open.js';
import { currentDeclaration, impliedArguments, impliedSettings } from '../exchange/routing/implied-arguments.js';
import { qualify } from '../exchange/routing/names.js';
import { assertEquivalent, queueTypeOf, settingsOf } from '../exchange/routing/queue-declaration.js';
import { bind, declareExchange, declareQueue, excessOf } from '../exchange/declarations.js';
import { Owners } from '../exchange/owners.js';
import { type Caller, VirtualHost } from '../exchange/virtual-host.js';
import type { Node } from '../cluster/node/node.js';
import { VarveError } from '../errors/errors.js';
import { quoted } from '../input/terminal-text.js';
import { checkDeclaration } from '../queue/contract/arguments.js';
import { openQueues, type QueueEngine, type QueueSettings } from '../queue/main.js';
import { detailOf, isDeclarable, plannedTable } from './amqp-rules.js';
import { Field, type Table } from '../exchange/format/field-table.js';
import type { ApplyEach } from './apply.js';
import type { Plan, PlannedQueue } from './declarations.js';

const EVERY_RIGHT: Caller['access'] = {
  principal: '',
  allows: () => true,
  mayKnow: () => true,
  isDenied: () => false,
  hasTag: () => false,
  denialsOf: () => undefined,
  denied: () => {},
  changed: () => {},
};
const REQUEST = { passive: false, exclusive: false };

export async function declareForAmqp(node: Node, plan: Plan, applyEach: ApplyEach): Promise<void> {
  const router = await routerOf(node);
  const caller = { environment: node.environment, access: EVERY_RIGHT };
  const within = async (
    item: Pick<PlannedQueue, 'vhost' | 'arguments' | 'encodedArguments'>,
    declare: (host: VirtualHost, args: Table) => Promise<unknown>,
  ): Promise<void> => {
    const args = plannedTable(item);
    const excess = excessOf(args);
    if (excess !== undefined) throw new VarveError('INVALID_CONFIG', excess);
    const host = new VirtualHost(item.vhost, '', router, Owners.of(node), caller);
    try {
      await declare(host, args);
    } catch (error) {
      if (!(error instanceof AmqpError)) throw error;
      const advice = error instanceof InequivalentError ? '. Delete it, or declare it as it is' : '';
      throw new VarveError('INVALID_CONFIG', detailOf(error) + advice, { cause: error });
    } finally {
      host.owners.open.delete(host.owner.id);
    }
  };
  await applyEach(plan.exchanges, (item) =>
    within(item, (host, args) => declareExchange(host, { ...REQUEST, ...item, exchange: item.name, arguments: args })),
  );
  await applyEach(plan.queues, (item) =>
    item.settings === undefined
      ? within(item, (host, args) => declareAmqpQueue(host, item, args))
      : declareWithSettings(router.engine, item),
  );
  await applyEach(plan.bindings, (item) =>
    within(item, (host, args) => bind(host, { ...item, arguments: args, hasExactDestination: true })),
  );
}

async function declareAmqpQueue(host: VirtualHost, item: PlannedQueue, given: Table): Promise<unknown> {
  // An exported queue keeps its type, whatever the default of its virtual host is.
  const args =
    item.encodedArguments === undefined ? given : new Map(given).set('x-queue-type', Field.text(queueTypeOf(given)));
  const request = { ...REQUEST, ...item, queue: item.name, arguments: args };
  if (isDeclarable(item.name) || queueTypeOf(args) === 'stream') return declareQueue(host, request);
  const where = `queue ${quoted(item.name)}`;
  const { queue } = await host.engine.declare(
    qualify(item.vhost, item.name),
    settingsOf(request, where, host.owners.nodeId),
  );
  return assertEquivalent(request, currentDeclaration(queue, request), where);
}

async function declareWithSettings(engine: QueueEngine, item: PlannedQueue): Promise<void> {
  const [name, args] = [qualify(item.vhost, item.name), plannedTable(item)];
  const settings = {
    ...impliedSettings(item.vhost, args),
    ...item.settings,
    ...(item.autoDelete && { autoDelete: true }),
  };
  checkDeclaration(name, settings);
  const honoured = impliedArguments({ name, settings }).set('x-queue-type', Field.text('classic'));
  const [lost] = [...args].find(([key, field]) => honoured.get(key)?.identity !== field.identity) ?? [];
  if (lost !== undefined)
    throw new VarveError(
      'INVALID_CONFIG',
      `this ${quoted(lost)} needs a queue that is declared over AMQP: remove "varve_settings"`,
    );
  await declareExactly(engine, name, settings);
}

async function declareExactly(engine: QueueEngine, name: string, settings: QueueSettings): Promise<void> {
  const { queue } = await engine.declareUnchecked(name, settings);
  for (const [key, value] of Object.entries(settings)) {
    if (isDeepStrictEqual(queue.settings[key as keyof QueueSettings], value)) continue;
    throw new VarveError(
      'INVALID_CONFIG',
      `queue ${quoted(name)} exists with other settings (${key}). Delete it, or declare it as it is`,
    );
  }
}

/** Declares queues with the priorities and the dead-letter queue that a JMS client's first use would give them. */
export async function declareForJms(node: Node, plan: Plan, applyEach: ApplyEach): Promise<void> {
  const { queueNameOf } = await import('../brokers/activemq/jms/destinations.js');
  const jms = await import('../brokers/activemq/jms/router.js');
  const engine = await openQueues(node);
  await applyEach(plan.queues, (item) => {
    if (item.settings !== undefined) return declareWithSettings(engine, item);
    const queueName = queueNameOf({ type: 'queue', name: item.name });
    return engine.declareUnchecked(queueName, jms.settingsOf(queueName));
  });
}

export async function declareSubscriptions(node: Node, plan: Plan, applyEach: ApplyEach): Promise<void> {
  const { internalName } = await import('../brokers/activemq/jms/destinations.js');
  const { checkedFilterOf } = await import('../brokers/activemq/jms/selector.js');
  const jms = await import('../brokers/activemq/jms/router.js');
  const engine = await openQueues(node);
  await applyEach(plan.subscriptions, async ({ name, topics, selector, except }) => {
    try {
      checkedFilterOf(selector);
    } catch (cause) {
      throw new VarveError('INVALID_CONFIG', (cause as Error).message, { cause });
    }
    const subscription = {
      topics: topics.map((topic) => ({ type: 'topic', name: topic })),
      selector: selector.trim() && selector,
      except,
    };
    const queueName = internalName('durable', name);
    await declareExactly(engine, queueName, { ...jms.settingsOf(queueName), metadata: { subscription } });
  });
}
