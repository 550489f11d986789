/** Validates declarations without a cluster. Unknown keys are refused, and every error gives its source location. */
import { dirname, isAbsolute, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { DEFAULT_VHOST, qualify } from '../exchange/routing/names.js';
import type { AccessChange } from '../access/access-changes.js';
import type { TopicOptions } from '../cluster/node-options.js';
import { isUserName } from '../access/users.js';
import { isReservedTopicName } from '../controller/internal-topics.js';
import { VarveError } from '../errors/errors.js';
import { quoted } from '../input/terminal-text.js';
import { parsePath } from '../input/values.js';
import { didYouMean } from '../errors/suggestion.js';
import {
  amqpName,
  argumentsOf,
  BUILT_IN_EXCHANGES,
  exchangeRefusal,
  queueRefusal,
  refuseQuotedArguments,
  shortText,
  unknownArguments,
} from './amqp-rules.js';
import {
  type Declarations,
  emptyPlan,
  type Plan,
  type PlannedBinding,
  type PlannedExchange,
  type PlannedQueue,
  type PlannedTopic,
  type PlannedUser,
} from './declarations.js';
import { Given } from './given.js';
import { readDefinitions, readDefinitionsFile } from './rabbitmq-definitions.js';
import { TOPIC_SETTING_NAMES, topicName, topicSetting, topicSpec } from './topic-settings.js';

export const DECLARATION_KEYS = [
  'topics',
  'queues',
  'exchanges',
  'bindings',
  'vhosts',
  'users',
  'definitions',
] as const satisfies readonly (keyof Declarations)[];

type Sections = Partial<Record<keyof Declarations, Given>>;

const QUEUE_KEYS = ['name', 'vhost', 'durable', 'autoDelete', 'arguments'] as const;
const SUGGESTIONS_MAX = 20;

/** @throws VarveError INVALID_CONFIG, INVALID_TOPIC */
export function checkDeclarations(declarations: Declarations): Plan {
  return planOf(new Given(declarations).fields(DECLARATION_KEYS));
}

/** @param file the file that the sections are from; a relative path to definitions starts at its folder */
export function planOf(sections: Sections, file = ''): Plan {
  const { topics, queues, exchanges, bindings, vhosts, users, definitions } = sections;
  const plan = definitions === undefined ? emptyPlan() : definitionsOf(definitions, dirname(file));
  // The commas of "events:partitions=3,flush=sync" do not separate topics.
  const isOneSpec = typeof topics?.value === 'string' && topics.value.includes(':');
  const own = users?.entries().map(([name, password]) => userOf(name, password)) ?? [];
  return checkedWhole({
    ...plan,
    topics: (isOneSpec ? [topics] : (topics?.names() ?? [])).map(topicOf),
    vhosts: [...plan.vhosts, ...(vhosts?.names().map(amqpName) ?? [])],
    exchanges: [...plan.exchanges, ...(exchanges?.names().map(exchangeOf) ?? [])],
    queues: [...plan.queues, ...(queues?.names().map(queueOf) ?? [])],
    bindings: [...plan.bindings, ...(bindings?.items().map(bindingOf) ?? [])],
    users: own,
    access: plan.access.map(({ where, change }) => ({ where, change: withPassword(change, own) })),
  });
}

function userOf(name: string, password: Given): PlannedUser {
  if (!isUserName(name)) throw password.invalid('a user name has 1 to 255 characters, without control characters');
  if (password.text() === '') throw password.invalid('the password is empty');
  return { where: password.where, name, password: password.text() };
}

/** A declared password replaces the one in the exported definitions, which a developer may not know. */
function withPassword(change: AccessChange, users: readonly PlannedUser[]): AccessChange {
  if (change.type !== 'set-user') return change;
  const { passwordHash, ...rest } = change;
  const user = users.find(({ name }) => name === change.name);
  return user === undefined ? change : { ...rest, password: user.password };
}

function definitionsOf(given: Given, folder: string): Plan {
  if (given.isMapping) return readDefinitions(given.value, { name: given.where });
  const path = given.value instanceof URL ? fileURLToPath(given.value) : parsePath(given.text());
  return readDefinitionsFile(isAbsolute(path) ? path : join(folder, path));
}

function topicOf(given: Given): PlannedTopic {
  const options = given.isMapping ? topicOptionsOf(given) : given.parse(topicSpec);
  if (isReservedTopicName(options.name))
    throw given.invalid(`${quoted(options.name)} is reserved for an internal topic`);
  return { where: given.where, options };
}

function topicOptionsOf(given: Given): TopicOptions {
  const { name, ...fields } = given.fields(['name', ...TOPIC_SETTING_NAMES]);
  const settings = Object.entries(fields).map(([key, field]) => {
    // `cleanup` may be given as a list: `[compact, delete]`.
    const text = key === 'cleanup' && Array.isArray(field!.value) ? field!.value.join() : field!.text();
    return [key, field!.parse(() => topicSetting(key, text))];
  });
  return { name: given.required('name', name).parse(topicName), ...Object.fromEntries(settings) };
}

function queueOf(given: Given): PlannedQueue {
  const queue = commonOf(given, given.isMapping ? given.fields(QUEUE_KEYS) : { name: given });
  refuseQuotedArguments(given, queue);
  const refusal = unknownArguments('queue', queue.arguments)[0] ?? queueRefusal(queue);
  if (refusal !== undefined) throw given.invalid(refusal);
  return queue;
}

function exchangeOf(given: Given): PlannedExchange {
  const fields = given.isMapping ? given.fields([...QUEUE_KEYS, 'type', 'internal']) : { name: given };
  const exchange = {
    ...commonOf(given, fields),
    type: (fields.type?.text() ?? 'direct') as PlannedExchange['type'],
    internal: fields.internal?.boolean() ?? false,
  };
  const refusal = unknownArguments('exchange', exchange.arguments)[0] ?? exchangeRefusal(exchange);
  if (refusal !== undefined) throw given.invalid(refusal);
  return exchange;
}

function commonOf(given: Given, fields: Partial<Record<(typeof QUEUE_KEYS)[number], Given>>): PlannedQueue {
  return {
    where: given.where,
    name: amqpName(given.required('name', fields.name)),
    vhost: fields.vhost === undefined ? DEFAULT_VHOST : amqpName(fields.vhost),
    durable: fields.durable?.boolean() ?? true,
    autoDelete: fields.autoDelete?.boolean() ?? false,
    arguments: argumentsOf(fields.arguments),
  };
}

function bindingOf(given: Given): PlannedBinding {
  const fields = given.fields(['exchange', 'queue', 'toExchange', 'vhost', 'routingKey', 'arguments']);
  const { exchange, queue, toExchange, vhost, routingKey } = fields;
  if ((queue === undefined) === (toExchange === undefined))
    throw given.invalid('a binding needs either the key "queue" or the key "toExchange"');
  // YAML reads the # in "routingKey: #" as a comment, which leaves the key without a value.
  if (given.entries().some(([key, { value }]) => key === 'routingKey' && value === null))
    throw given.invalid('routingKey has no value; put a key that begins with # in quotes');
  return {
    where: given.where,
    vhost: vhost === undefined ? DEFAULT_VHOST : amqpName(vhost),
    source: amqpName(given.required('exchange', exchange)),
    kind: queue === undefined ? 'exchange' : 'queue',
    destination: amqpName((queue ?? toExchange)!),
    routingKey: routingKey === undefined ? '' : shortText(routingKey),
    arguments: argumentsOf(fields.arguments),
  };
}

/** Checks that a standalone plan declares everything that it refers to. @throws VarveError INVALID_CONFIG */
export function checkedWhole(plan: Plan): Plan {
  const vhosts = [...new Set([DEFAULT_VHOST, ...plan.vhosts])];
  const invalid = (where: string, message: string): VarveError =>
    new VarveError('INVALID_CONFIG', `${where}: ${message}`);
  const missing = (where: string, kind: string, name: string, known: readonly string[]): VarveError => {
    const hint = known.length > 0 && known.length <= SUGGESTIONS_MAX ? didYouMean(name, known) : '';
    return invalid(where, `${kind} ${quoted(name)} is not declared under "${kind}s"${hint}`);
  };
  for (const { where, vhost } of [...plan.exchanges, ...plan.queues, ...plan.bindings]) {
    if (!vhosts.includes(vhost)) throw missing(where, 'vhost', vhost, vhosts);
  }
  const places = new Map<string, string>();
  const declare = (
    kind: string,
    { where, name, vhost = DEFAULT_VHOST }: { where: string; name: string; vhost?: string },
  ): void => {
    const key = `${kind} ${qualify(vhost, name)}`;
    if (places.has(key)) throw invalid(where, `${kind} ${quoted(name)} is already declared at ${places.get(key)}`);
    places.set(key, where);
  };
  for (const { where, options } of plan.topics) declare('topic', { where, name: options.name });
  for (const exchange of plan.exchanges) declare('exchange', exchange);
  for (const queue of plan.queues) declare('queue', queue);
  for (const { where, vhost, source, kind, destination } of plan.bindings) {
    for (const [end, name] of [['exchange', source] as const, [kind, destination] as const]) {
      if (places.has(`${end} ${qualify(vhost, name)}`) || (end === 'exchange' && BUILT_IN_EXCHANGES.includes(name)))
        continue;
      const known = plan[`${end}s`].filter((each) => each.vhost === vhost).map((each) => each.name);
      throw missing(where, end, name, known);
    }
  }
  return { ...plan, vhosts };
}
