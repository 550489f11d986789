/** Virtual hosts. */
import { NO_CLIENT } from '../../concurrency/change-origin.js';
import { decodeTable } from '../../exchange/format/field-table.js';
import { textOf } from '../../exchange/format/bytes.js';
import { DEFAULT_VHOST, delayQueueName } from '../../exchange/routing/names.js';
import { hasCode } from '../../exchange/virtual-host.js';
import { rightsOnTopic } from '../../exchange/routing/queue-rights.js';
import { requireRights } from '../../queue/contract/rights.js';
import { Streams } from '../../exchange/streams/streams.js';
import { deleteMqttState } from '../../brokers/mqtt/machine-topic.js';
import type { AccessChange } from '../../access/access-changes.js';
import { placeOf } from '../../access/queue-names.js';
import type { VirtualHostSettings } from '../../access/access-model.js';
import { amqpName } from '../../declarations/amqp-rules.js';
import { Given } from '../../declarations/given.js';
import { tagsOf } from '../../declarations/rabbitmq-access.js';
import type { ClusterData } from '../api/cluster-data.js';
import { HttpError } from '../api/failures.js';
import { oneOf } from '../api/parsers.js';
import { queuesOf, type SeenQueue, totalsOf } from './queue-routes.js';
import { currentQueues, fieldsOf, found, hasVhost, isInScope, type Request, type Routes, stored } from './request.js';

export const vhostRoutes: Routes = {
  'GET /vhosts': list,
  'GET /vhosts/:vhost': async (request) => found((await list(request))[0]),
};

export const vhostChanges: Routes = {
  async 'PUT /vhosts/:name'({ path, body, data, caller }) {
    const name = amqpName(new Given(path.name, 'path'));
    const fields = fieldsOf(body, 'description', 'tags', 'default_queue_type', 'tracing', 'protected_from_deletion');
    for (const field of [fields.tracing, fields.protected_from_deletion]) {
      if (field?.boolean()) throw field.invalid('not supported');
    }
    const { access } = data.node;
    const { users } = await access.describe();
    const type = fields.default_queue_type?.text() || 'undefined';
    const vhost: VirtualHostSettings = {
      ...access.virtualHost(name),
      name,
      ...(fields.description && { description: fields.description.text() }),
      ...(fields.tags && { tags: tagsOf(fields.tags) }),
      ...(type !== 'undefined' && { defaultQueueType: oneOf('classic', 'quorum')(type, 'default_queue_type') }),
    };
    const isNew = !hasVhost(data, name);
    const changes: AccessChange[] = [{ type: 'set-vhost', vhost }];
    // As in RabbitMQ, whoever creates a virtual host may use it. Only stored users have permissions.
    const creator = users.find((user) => user.name === caller.name && user.source === 'cluster');
    if (isNew && creator !== undefined) {
      const permission = { user: creator.name, vhost: name, configure: '.*', write: '.*', read: '.*' };
      changes.push({ type: 'set-permission', permission });
    }
    await access.change(changes, { by: caller.access, origin: caller.origin });
    return stored(isNew);
  },

  async 'DELETE /vhosts/:vhost'({ path: { vhost }, data, caller }) {
    if (vhost === DEFAULT_VHOST) {
      throw new HttpError(
        400,
        'INVALID_ARGUMENT',
        'the virtual host "/" cannot be deleted: other protocols use it too',
      );
    }
    for (const queue of data.hasQueues ? (await currentQueues(data)).engine.topology.queues() : []) {
      if (placeOf(queue.name)?.vhost !== vhost) continue;
      requireRights(caller, [['admin', { type: 'queue', name: queue.name }, true], ...rightsOnTopic('admin', queue)]);
    }
    // Remove the virtual host first: that may be refused, and it closes the connections that could declare more.
    await data.node.access.change([{ type: 'remove-vhost', name: vhost }], {
      by: caller.access,
      origin: caller.origin,
    });
    await deleteMqttState(data.node, vhost);
    if (data.hasQueues) await deleteContents(data, vhost);
    return undefined;
  },
};

/** The virtual hosts in the request's scope that the caller may open. */
export async function vhostsOf(request: Request): Promise<VirtualHostSettings[]> {
  const { caller, data } = request;
  const { vhosts } = await data.node.access.describe();
  const all = vhosts.some(({ name }) => name === DEFAULT_VHOST) ? vhosts : [{ name: DEFAULT_VHOST }, ...vhosts];
  return all.filter(
    ({ name }) => isInScope(request, { vhost: name }) && (caller.isMonitor || caller.access.mayOpen(name)),
  );
}

/** A virtual host's entry in exported definitions. */
export function vhostDefinition(vhost: VirtualHostSettings): object {
  const { name, description = '', tags = [], defaultQueueType = 'classic' } = vhost;
  const metadata = { description, tags, default_queue_type: defaultQueueType };
  return { name, ...metadata, metadata };
}

async function list(request: Request): Promise<object[]> {
  const vhosts = await vhostsOf(request);
  const queues = new Map<string, SeenQueue[]>(vhosts.map(({ name }) => [name, []]));
  for (const queue of await queuesOf(request)) queues.get(queue.vhost)?.push(queue);
  return vhosts.map((vhost) => ({ ...vhostDefinition(vhost), tracing: false, ...totalsOf(queues.get(vhost.name)!) }));
}

async function deleteContents(data: ClusterData, vhost: string): Promise<void> {
  const { engine, router } = await currentQueues(data);
  const { exchanges } = router;
  const queues = [...engine.topology.queues()].filter(
    ({ name }) => placeOf(name)?.vhost === vhost || name === delayQueueName(vhost),
  );
  const unlessGone = (error: unknown): void => {
    if (!hasCode(error, 'UNKNOWN_QUEUE')) throw error;
  };
  await Promise.all(
    queues.map((queue) => Streams.of(router).delete(queue, {}, undefined, NO_CLIENT).catch(unlessGone)),
  );
  const own = exchanges.all([]).filter((exchange) => exchange.vhost === vhost);
  await Promise.all(own.map((exchange) => exchanges.delete(exchange, false, NO_CLIENT)));
  // Predeclared exchanges cannot be deleted, so remove the bindings between them explicitly.
  const bindings = [...exchanges.bindings()].filter(({ source }) => source.vhost === vhost);
  await Promise.all(
    bindings.map((each) =>
      exchanges.unbind(
        { ...each, routingKey: textOf(each.key), arguments: decodeTable(each.arguments) },
        { origin: NO_CLIENT },
      ),
    ),
  );
}
