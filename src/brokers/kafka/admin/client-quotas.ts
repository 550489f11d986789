/** DescribeClientQuotas and AlterClientQuotas (KIP-546). Quota keys that Varve does not enforce are refused. */
import type { Quota, QuotaChange, QuotaLimits } from '../../../main.js';
import { AlterClientQuotas, DescribeClientQuotas } from '../protocol/apis/security.js';
import { KafkaError } from '../protocol/errors.js';
import type { Item, RequestOf } from '../protocol/schema.js';
import type { Broker, Handler } from '../server/contract.js';
import { outcomeOf, repeated, requireOnCluster } from './requests.js';

type Filter = RequestOf<typeof DescribeClientQuotas>;
type Entry = Item<RequestOf<typeof AlterClientQuotas>['entries']>;

const FIELDS = new Map<string, 'user' | 'clientId'>([
  ['user', 'user'],
  ['client-id', 'clientId'],
]);
const LIMITS = new Map<string, keyof QuotaLimits>([
  ['producer_byte_rate', 'produceBytesPerSecond'],
  ['consumer_byte_rate', 'consumeBytesPerSecond'],
  // `max_connections` is Varve's own quota key, which Kafka lacks.
  ['max_connections', 'maxConnections'],
]);
const Match = { Exact: 0, Default: 1, Any: 2 };
/** The cost of listing one quota, in microseconds. */
const QUOTA_STEPS = 5;

export function serveClientQuotas(broker: Broker): void {
  broker.handle(DescribeClientQuotas, [0, 1], describe, {
    failed: (_request, errorCode, errorMessage) => ({ errorCode, errorMessage, entries: null }),
  });
  broker.handle(AlterClientQuotas, [0, 1], alter, {
    failed: ({ entries }, errorCode, errorMessage) => ({
      entries: entries.map(({ entity }) => ({ entity, errorCode, errorMessage })),
    }),
  });
}

const describe: Handler<typeof DescribeClientQuotas> = async (filter, context) => {
  requireOnCluster(context, 'describeConfigs');
  checkFilter(filter);
  const quotas = await context.node.quotas.list();
  await context.budget.pace(QUOTA_STEPS * quotas.length);
  const entries = quotas.map((quota) => ({ entity: entityOf(quota), values: valuesOf(quota) }));
  return { errorMessage: null, entries: entries.filter(({ entity }) => matches(filter, entity)) };
};

const alter: Handler<typeof AlterClientQuotas> = async ({ entries, validateOnly }, context) => {
  requireOnCluster(context, 'alterConfigs');
  const { quotas } = context.node;
  const checked = await context.map(entries, (entry) =>
    outcomeOf(async () => {
      const change = changeOf(entry);
      quotas.check(change);
      return { change, key: JSON.stringify([{ name: change.user }, { name: change.clientId }]) };
    }),
  );
  const twice = repeated(checked.flatMap(({ key }) => key ?? []));
  const changes = checked.flatMap(({ change, key }) => (change === undefined || twice.has(key!) ? [] : change));
  const by = context.connection.transport.access;
  const stored = await outcomeOf(() => quotas.change(validateOnly ? [] : changes, { by, origin: context.origin }));
  const duplicate = await outcomeOf(() => Promise.reject(invalid('The request names this entity more than once.')));
  return {
    entries: checked.map(({ key, errorCode, errorMessage }, i) => ({
      entity: entries[i]!.entity,
      ...(key === undefined ? { errorCode, errorMessage } : twice.has(key) ? duplicate : stored),
    })),
  };
};

function entityOf(quota: Quota): Entry['entity'] {
  return [...FIELDS].flatMap(([entityType, field]) => {
    const entityName = quota[field];
    return entityName === undefined ? [] : { entityType, entityName };
  });
}

function valuesOf(quota: Quota): { key: string; value: number }[] {
  return [...LIMITS].flatMap(([key, limit]) => (quota[limit] === undefined ? [] : { key, value: quota[limit] }));
}

/** @throws KafkaError */
function checkFilter({ components }: Filter): void {
  const types = components.map(({ entityType }) => entityType);
  if (repeated(types).size > 0) throw invalid('The filter names an entity type more than once.');
  for (const { entityType, matchType, match } of components) {
    if (entityType === '') throw invalid('The filter has an empty entity type.');
    if (entityType !== 'ip' && !FIELDS.has(entityType))
      throw new KafkaError('UNSUPPORTED_VERSION', `Unsupported entity type ${entityType}: use user or client-id.`);
    if (!Object.values(Match).includes(matchType)) throw invalid(`Unknown match type ${matchType}.`);
    if ((matchType === Match.Exact) !== (match !== null))
      throw invalid('An exact match needs a name, and the other match types take none.');
  }
  if (types.includes('ip') && types.length > 1) throw invalid('A filter for ip cannot name a user or client-id too.');
}

function matches({ components, strict }: Filter, entity: Entry['entity']): boolean {
  if (strict && entity.length !== components.length) return false;
  return components.every(({ entityType, matchType, match }) =>
    entity.some((part) => part.entityType === entityType && (matchType === Match.Any || part.entityName === match)),
  );
}

/** @throws KafkaError INVALID_REQUEST */
function changeOf({ entity, ops }: Entry): QuotaChange {
  const change: { -readonly [Field in keyof QuotaChange]: QuotaChange[Field] } = {};
  for (const { entityType, entityName } of entity) {
    const field = FIELDS.get(entityType);
    if (field === undefined) throw invalid(`Quotas by ${entityType} are not supported: use user or client-id.`);
    if (field in change) throw invalid(`The entity has more than one ${entityType}.`);
    change[field] = entityName;
  }
  for (const { key, value, remove } of ops) {
    const limit = LIMITS.get(key);
    // Operators such as Strimzi remove every key that they do not set.
    if (limit === undefined && remove) continue;
    if (limit === undefined) throw invalid(`The quota ${key} is not supported: use ${[...LIMITS.keys()].join(', ')}.`);
    if (limit in change) throw invalid(`Duplicate quota key ${key}.`);
    const least = limit === 'maxConnections' ? 0 : 1;
    if (!remove && !(Number.isInteger(value) && value >= least))
      throw invalid(`The quota ${key} is ${value}: it must be an integer of at least ${least}.`);
    // Cap the value: Kafka's users set Long.MAX_VALUE to exempt a client from a default quota.
    change[limit] = remove ? null : Math.min(value, Number.MAX_SAFE_INTEGER);
  }
  return change;
}

function invalid(message: string): KafkaError {
  return new KafkaError('INVALID_REQUEST', message);
}
