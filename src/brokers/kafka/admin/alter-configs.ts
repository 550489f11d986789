/**
 * AlterConfigs, versions 0 to 2, which replaces all configs of a resource, and IncrementalAlterConfigs, versions 0 and 1
 * (KIP-339). The changes to one resource are validated together. They are also applied together, except that the defaults for new
 * topics go before the other broker configs.
 */
import type { RetryOptions, TopicChanges } from '../../../main.js';
import {
  BROKER_CONFIGS,
  CONFIG_STORE,
  GROUP_CONFIGS,
  propertyOf,
  type StoredKind,
  storedConfigs,
} from '../configs/broker-configs.js';
import { type ConfigTable, type ConfigValues, excerpt, itemsOf, parseConfig } from '../configs/definition.js';
import {
  checkTopicConfigs,
  configsOf,
  DEFAULTABLE,
  defaultChangesFor,
  defaultConfigsOf,
  ownConfigsOf,
  TOPIC_CONFIGS,
  topicChangesFor,
} from '../configs/topic-configs.js';
import { CoordinatorTopic, GROUP_TOPIC } from '../coordinator/coordinator-topic.js';
import { checkTopicName, topicNamed } from '../data/topics.js';
import { AlterConfigs, IncrementalAlterConfigs } from '../protocol/apis/admin.js';
import { KafkaError } from '../protocol/errors.js';
import type { ResponseOf } from '../protocol/schema.js';
import type { Broker, RequestContext } from '../server/contract.js';
import { type ConfigResource, checkResource, keyOf, RESOURCES } from './config-resources.js';
import { warnOfIgnored } from './ignored-configs.js';
import { deadlineOf, outcomeOf, refuseInternal, repeated } from './requests.js';

const SET = 0;
const DELETE = 1;
const APPEND = 2;
const SUBTRACT = 3;
const RESOURCE_STEPS = 50;

interface Change {
  readonly name: string;
  readonly value: string | null;
  /** The operation on the config; absent in AlterConfigs requests. */
  readonly configOperation?: number;
}

interface Alteration extends ConfigResource {
  readonly configs: readonly Change[];
}

interface Request {
  readonly resources: readonly Alteration[];
  readonly validateOnly: boolean;
}

type Response = ResponseOf<typeof AlterConfigs>;

export function serveAlterConfigs(broker: Broker): void {
  const failed = ({ resources }: Request, errorCode: number, errorMessage: string | null): Response => ({
    responses: resources.map(({ resourceType, resourceName }) => ({
      resourceType,
      resourceName,
      errorCode,
      errorMessage,
    })),
  });
  broker.handle(AlterConfigs, AlterConfigs.versions, alterConfigs, { failed });
  broker.handle(IncrementalAlterConfigs, IncrementalAlterConfigs.versions, alterConfigs, { failed });
}

async function alterConfigs({ resources, validateOnly }: Request, context: RequestContext): Promise<Response> {
  const timeLeft = deadlineOf(context);
  const refuseReplaced = await context.node.cluster.syncFor(
    resources.map(({ resourceName }) => resourceName),
    timeLeft(),
  );
  const duplicates = repeated(resources.map(keyOf));
  const alter = async (alteration: Alteration): Promise<void> => {
    if (duplicates.has(keyOf(alteration)))
      throw new KafkaError('INVALID_REQUEST', 'Each resource must appear at most once.');
    // Charge the request's budget for the values' length, since lists are parsed item by item.
    await context.budget.pace(
      alteration.configs.reduce((steps, { value }) => steps + (value?.length ?? 0) / 8, RESOURCE_STEPS),
    );
    checkChanges(alteration.configs);
    checkResource(alteration, 'alterConfigs', context);
    const isForAll = alteration.resourceType === RESOURCES.broker && alteration.resourceName === '';
    const others = alteration.configs.filter(({ name }) => !(isForAll && DEFAULTABLE.has(name)));
    const defaults = isForAll ? planDefaults(alteration.configs, context) : {};
    const [topic, changes] = plan({ ...alteration, configs: others }, context);
    if (validateOnly) return;
    refuseReplaced(topic);
    if (Object.keys(defaults).length > 0) await context.node.cluster.alterTopicDefaults(defaults, timeLeft());
    await apply(topic, changes, context, timeLeft());
    if (alteration.resourceType === RESOURCES.topic)
      context.connection.transport.access.changed('altered', { type: 'topic', name: topic }, changes);
    warnOfIgnored(context, alteration.resourceName, alteration.configs);
  };
  return {
    responses: await context.map(resources, async (alteration) => {
      const { resourceType, resourceName } = alteration;
      return { resourceType, resourceName, ...(await outcomeOf(() => alter(alteration))) };
    }),
  };
}

function checkChanges(changes: readonly Change[]): void {
  const [twice] = repeated(changes.map(({ name }) => name));
  if (twice !== undefined) throw new KafkaError('INVALID_REQUEST', `Duplicate config key ${twice}`);
  for (const { name, value, configOperation = SET } of changes) {
    if (configOperation < SET || configOperation > SUBTRACT)
      throw new KafkaError('INVALID_REQUEST', `Unknown config operation ${configOperation}`);
    if (value === null && configOperation !== DELETE)
      throw new KafkaError('INVALID_REQUEST', `Null value not supported for ${name}`);
  }
}

/** Validates an alteration. @returns the topic that stores the resource's configs, and its changes */
function plan(alteration: Alteration, context: RequestContext): readonly [topic: string, changes: TopicChanges] {
  const { resourceType, resourceName, configs } = alteration;
  if (resourceType === RESOURCES.broker)
    return [CONFIG_STORE, planStored('broker', BROKER_CONFIGS, alteration, context)];
  if (resourceType === RESOURCES.group) return [CONFIG_STORE, planStored('group', GROUP_CONFIGS, alteration, context)];
  if (resourceType !== RESOURCES.topic)
    throw new KafkaError('INVALID_REQUEST', 'Varve has no broker loggers or client metrics to configure.');
  checkTopicName(resourceName);
  const topic = topicNamed(context, 'alterConfigs', resourceName);
  refuseInternal(topic);
  const { view } = context.node.cluster;
  const defaults = defaultConfigsOf(view);
  const wanted = changed(ownConfigsOf(topic, defaults), configs, TOPIC_CONFIGS, context, configsOf(topic));
  return [resourceName, topicChangesFor(topic, checkTopicConfigs(wanted), view.maxBatchBytes, defaults)];
}

/** Picks the defaults for new topics out of the changes to cluster-wide broker configs, and validates them. */
function planDefaults(changes: readonly Change[], context: RequestContext): TopicChanges {
  const { view } = context.node.cluster;
  const renamed = changes.flatMap((change) => {
    const name = DEFAULTABLE.get(change.name);
    return name === undefined ? [] : [{ ...change, name }];
  });
  return defaultChangesFor(view, checkTopicConfigs(changed(defaultConfigsOf(view), renamed, TOPIC_CONFIGS, context)));
}

function planStored(
  kind: StoredKind,
  table: ConfigTable,
  alteration: Alteration,
  context: RequestContext,
): TopicChanges {
  const { resourceName, configs } = alteration;
  const current = storedConfigs(context.node.cluster.view, kind, resourceName);
  const wanted = changed(current, configs, table, context);
  const properties: Record<string, string | null> = {};
  for (const name of current.keys()) if (!wanted.has(name)) properties[propertyOf(kind, resourceName, name)] = null;
  for (const [name, text] of wanted) {
    const definition = table.get(name);
    if (definition === undefined) throw unalterable(kind, excerpt(name));
    const value = parseConfig(name, definition, text);
    if (value !== current.get(name)) properties[propertyOf(kind, resourceName, name)] = value;
  }
  return { properties };
}

function unalterable(kind: StoredKind, name: string): KafkaError {
  if (kind === 'group') return new KafkaError('INVALID_CONFIG', `Unknown group config name: ${name}`);
  if (DEFAULTABLE.has(name))
    return new KafkaError('INVALID_REQUEST', `Cannot update ${name} for one broker: use --entity-default.`);
  const [topicConfig] = [...TOPIC_CONFIGS].find(([, { synonym }]) => synonym === name) ?? [];
  const advice = topicConfig === undefined ? "see the node's configuration" : `set ${topicConfig} on each topic`;
  return new KafkaError('INVALID_REQUEST', `Cannot update ${name} dynamically: ${advice}.`);
}

/** Applies changes to configs, without validation. @param inherited the lists to append to if `current` has none */
function changed(
  current: ConfigValues,
  changes: readonly Change[],
  table: ConfigTable,
  { api }: RequestContext,
  inherited: ConfigValues = current,
): ConfigValues {
  const configs = new Map(api === AlterConfigs ? [] : current);
  for (const { name, value, configOperation = SET } of changes) {
    if (configOperation === SET) configs.set(name, value!);
    else if (configOperation === DELETE) configs.delete(name);
    else {
      const definition = table.get(name);
      if (definition?.type !== 'list')
        throw new KafkaError(
          'INVALID_CONFIG',
          `Cannot append to or subtract from ${excerpt(name)}, which is not a list.`,
        );
      const items = new Set(itemsOf(configs.get(name) ?? inherited.get(name) ?? definition.default));
      for (const item of itemsOf(value!)) items[configOperation === APPEND ? 'add' : 'delete'](item);
      configs.set(name, [...items].join(','));
    }
  }
  return configs;
}

async function apply(
  topic: string,
  changes: TopicChanges,
  { node }: RequestContext,
  whileAwaited: RetryOptions,
): Promise<void> {
  const { properties = {}, ...settings } = changes;
  if (Object.keys(properties).length + Object.keys(settings).length === 0) return;
  if (topic === CONFIG_STORE) await new CoordinatorTopic(node, GROUP_TOPIC).ensure();
  await node.cluster.alterTopic(topic, changes, whileAwaited);
}
