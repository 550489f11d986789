/** Queues. Those of JMS clients appear in the virtual host `/`, where AMQP clients can use them too. */
import { decodeTable, Field, type Table } from '../../exchange/format/field-table.js';
import { plainTable } from '../../exchange/routing/descriptions.js';
import { impliedArguments } from '../../exchange/routing/implied-arguments.js';
import { qualify } from '../../exchange/routing/names.js';
import { policyOf } from '../../exchange/routing/policies.js';
import { declarationOf, queueTypeOf } from '../../exchange/routing/queue-declaration.js';
import { declareQueue, deleteQueue, purgeQueue } from '../../exchange/declarations.js';
import { amqpName } from '../../declarations/amqp-rules.js';
import { Given } from '../../declarations/given.js';
import { VarveError } from '../../errors/errors.js';
import type { Queue } from '../../queue/main.js';
import type { QueueCounts } from '../api/contract.js';
import { flag } from '../api/parsers.js';
import type { KnownQueue } from '../api/queue-catalog.js';
import { consumersOf } from './client-routes.js';
import {
  currentQueues,
  fieldsOf,
  found,
  hasVhost,
  inVhost,
  isInScope,
  onQueue,
  type Request,
  type Routes,
  stored,
} from './request.js';
import { argumentTable, DECLARATION, maySee, requireSight } from './resources.js';

/** A queue's message counts, and its traffic totals under its current leader. */
export interface Figures extends QueueCounts {
  readonly published: number;
  readonly delivered: number;
  readonly acknowledged: number;
}

export interface SeenQueue extends KnownQueue {
  /** The queue's figures; undefined while it has no leader. */
  readonly figures: Figures | undefined;
}

async function list(request: Request): Promise<object[]> {
  const queues = await queuesOf(request);
  if (queues.length === 0 && !request.caller.isMonitor) await refuseEmptyPermissions(request);
  return request.data.paced().map(queues, (queue) => describe(queue, request));
}

/**
 * Refuses a user whose permissions match nothing. RabbitMQ would list all queues, and an autoscaler would mistake an
 * empty list for no work.
 */
async function refuseEmptyPermissions(request: Request): Promise<void> {
  const { caller, data } = request;
  const { permissions, rules } = await data.node.access.describe();
  const patterns = permissions
    .filter((each) => each.user === caller.name && isInScope(request, each))
    .flatMap(({ configure, write, read }) => [configure, write, read]);
  if (patterns.length === 0 || patterns.some((pattern) => pattern !== '' && pattern !== '^$')) return;
  if (rules.some(({ who, on }) => (on === 'queue' || on === 'all') && ['*', ...caller.access.names].includes(who)))
    return;
  throw new VarveError(
    'NOT_AUTHORIZED',
    `${caller.name} may see no queue: give the user a right, or the tag "monitoring"`,
  );
}

export const queueRoutes: Routes = {
  'GET /queues': list,
  'GET /queues/detailed': list,
  'GET /queues/:vhost': list,

  async 'GET /queues/:vhost/:name'(request) {
    const { vhost, name } = request.path;
    requireSight(request.caller, { type: 'queue', name: qualify(vhost, name) });
    const queue = found((await queuesOf(request, name))[0]);
    return { ...describe(queue, request), consumer_details: await consumersOf(request, queue.name) };
  },

  'PUT /queues/:vhost/:name': inVhost(async (host, { path, body }) => {
    const fields = fieldsOf(body, 'durable', 'auto_delete', 'exclusive', 'type', 'queue_type', 'arguments');
    if (fields.exclusive?.boolean()) throw fields.exclusive.invalid('an exclusive queue needs an AMQP connection');
    const queue = amqpName(new Given(path.name, 'path'));
    const args = new Map(argumentTable(fields.arguments));
    const type = (fields.type ?? fields.queue_type)?.text();
    if (type && !args.has('x-queue-type')) args.set('x-queue-type', Field.text(type));
    const isNew = host.engine.topology.queue(qualify(host.name, queue)) === undefined;
    const [durable, autoDelete] = [fields.durable?.boolean() ?? false, fields.auto_delete?.boolean() ?? false];
    await declareQueue(host, { ...DECLARATION, queue, durable, autoDelete, exclusive: false, arguments: args });
    return stored(isNew);
  }),

  'DELETE /queues/:vhost/:name': onQueue(async (host, { path: { name }, query, caller }) => {
    host.authorize('configure', 'queue', name);
    host.queue(amqpName(new Given(name, 'path')));
    const [ifUnused, ifEmpty] = ['if-unused', 'if-empty'].map((key) => flag(query[key] ?? false, key));
    await deleteQueue(host, name, { ifUnused: ifUnused!, ifEmpty: ifEmpty! }, caller.origin);
    return undefined;
  }),

  'DELETE /queues/:vhost/:name/contents': onQueue(async (host, { path, caller }) => {
    await purgeQueue(host, path.name, caller.origin);
    return undefined;
  }),
};

/** The queues in the request's scope that the caller may see. */
export async function knownQueues(request: Request, only?: string): Promise<KnownQueue[]> {
  const { data, caller } = request;
  if (!data.hasQueues) return [];
  return data
    .paced()
    .filter(
      (await currentQueues(data)).catalog.queues,
      (each) =>
        each.kind === 'queue' &&
        each.label === (only ?? each.label) &&
        isInScope(request, each) &&
        hasVhost(data, each.vhost) &&
        maySee(caller, { type: 'queue', name: each.name }),
    );
}

/** Like `knownQueues`, but with the queues' figures. */
export async function queuesOf(request: Request, only?: string): Promise<SeenQueue[]> {
  const queues = await knownQueues(request, only);
  const table = await request.data.queues.get();
  const countsByName = new Map(table.rows.map(({ name, counts }) => [name, counts]));
  return request.data.paced().map(queues, (each) => {
    const [counts, activity] = [countsByName.get(each.name), table.figures.get(each.queue.id)];
    if (!counts || activity === undefined) return { ...each, figures: undefined };
    const { published, delivered, acknowledged } = activity;
    return { ...each, figures: { ...counts, published, delivered, acknowledged } };
  });
}

/** The message statistics of one queue, or the totals of several. */
export function totalsOf(queues: readonly SeenQueue[]): { message_stats: object } & Record<string, unknown> {
  const sum = (name: keyof Figures): number => queues.reduce((total, { figures }) => total + (figures?.[name] ?? 0), 0);
  return {
    messages: sum('ready') + sum('unacknowledged'),
    messages_ready: sum('ready'),
    messages_unacknowledged: sum('unacknowledged'),
    message_stats: {
      publish: sum('published'),
      publish_details: { rate: sum('publishRate') },
      deliver_get: sum('delivered'),
      deliver_get_details: { rate: sum('deliverRate') },
      ack: sum('acknowledged'),
      ack_details: { rate: sum('ackRate') },
    },
  };
}

export function queueArguments(queue: Queue): Table {
  const declared = (queue.settings.metadata as { amqp?: { arguments: Uint8Array } } | undefined)?.amqp?.arguments;
  return declared === undefined ? impliedArguments(queue) : decodeTable(declared);
}

/** A queue's entry in exported definitions. */
export function queueDefinition({ queue, vhost, label }: KnownQueue): Record<string, unknown> {
  const { durable, autoDelete, arguments: known } = declarationOf(queue);
  const type = queueTypeOf(known);
  const args = { ...plainTable(queueArguments(queue)), 'x-queue-type': type };
  return { name: label, vhost, type, durable, auto_delete: autoDelete, arguments: args };
}

/** Describes a queue. Without a leader its counts are omitted, since an autoscaler would trust zeros. */
function describe(seen: SeenQueue, { data }: Request): object {
  const { figures } = seen;
  const policy = policyOf(seen.queue, data.node.access);
  return {
    ...queueDefinition(seen),
    exclusive: seen.isExclusive,
    state: figures === undefined ? 'down' : 'running',
    policy: policy?.name ?? null,
    effective_policy_definition: policy?.definition ?? {},
    ...(figures && {
      ...totalsOf([seen]),
      consumers: figures.consumers,
      message_bytes_ready: figures.readyBytes,
    }),
  };
}
