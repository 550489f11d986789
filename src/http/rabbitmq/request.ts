/** The types of a route of RabbitMQ's management API and of its requests. */

import { pinQueue } from '../../queue/operators/administration.js';
import { DEFAULT_VHOST, qualify } from '../../exchange/routing/names.js';
import { Owners } from '../../exchange/owners.js';
import { VirtualHost } from '../../exchange/virtual-host.js';
import { TOPOLOGY_TOPIC } from '../../queue/sessions/disk-alarm.js';
import type { Given } from '../../declarations/given.js';
import type { ClusterData, OpenQueues } from '../api/cluster-data.js';
import { HttpError } from '../api/failures.js';
import type { Call } from '../api/handler.js';
import { within } from '../api/survey.js';

const CURRENT_WAIT_MS = 5000;
/** Fields that tools repeat in the body although they are in the path. The path takes precedence. */
const PATH_KEYS = ['name', 'vhost', 'user', 'queue', 'exchange', 'source', 'destination', 'destination_type'] as const;

type Parameter = 'vhost' | 'name' | 'user' | 'source' | 'kind' | 'destination' | 'key';

export interface Request extends Call {
  /** The decoded path parameters. A parameter that the route lacks is empty. */
  readonly path: Readonly<Record<Parameter, string>>;
  readonly query: Readonly<Record<string, string>>;
  readonly body: Given;
}

/** A route handler. An array result is sorted and paged as the query says; undefined gives status 204. */
export type Handler = (request: Request) => object | undefined | Promise<object | undefined>;

/** Handlers by method and path under /api. */
export type Routes = Readonly<Record<`${'GET' | 'PUT' | 'POST' | 'DELETE'} /${string}`, Handler>>;

/** The response to a PUT: 201 if the resource is new, and otherwise the default 204. */
export function stored(isNew: boolean): Response | undefined {
  return isNew ? new Response(null, { status: 201 }) : undefined;
}

/** @throws HttpError 404 */
export function found<T>(value: T | undefined): T {
  if (value === undefined) throw new HttpError(404, 'NOT_FOUND', 'Not Found');
  return value;
}

/** @throws VarveError INVALID_CONFIG if the body has a key that is not in `keys` */
export function fieldsOf<const Key extends string>(body: Given, ...keys: Key[]): Partial<Record<Key, Given>> {
  return body.fields([...keys, ...PATH_KEYS]);
}

/** Whether a resource belongs to the virtual host that the path names. True if the path names none. */
export function isInScope({ path }: Request, { vhost }: { readonly vhost: string }): boolean {
  return path.vhost === '' || path.vhost === vhost;
}

export function hasVhost({ node }: ClusterData, name: string): boolean {
  return name === DEFAULT_VHOST || node.access.virtualHost(name) !== undefined;
}

export function nodeName(id: number): string {
  return `varve@node-${id}`;
}

/** Opens the queues, caught up with every declaration confirmed on any node. @throws VarveError TIMEOUT */
export async function currentQueues(data: ClusterData): Promise<OpenQueues> {
  const opened = await data.openQueues();
  const current = opened.engine.topology.whenCurrent({}, CURRENT_WAIT_MS);
  await within(data.node, CURRENT_WAIT_MS, 'a majority of the nodes', current);
  return opened;
}

/**
 * Like `currentQueues`, but for a change it also waits for an answer of the topology's leader, and checks that the client still waits.
 * `currentQueues` alone is not enough, since a node that has just been cut off counts as current until its lease ends.
 * @throws VarveError TIMEOUT, CHANGE_FAILED
 */
export async function queuesToChange({ data, caller }: Call): Promise<OpenQueues> {
  const opened = await currentQueues(data);
  await data.node.machine(TOPOLOGY_TOPIC, 0).confirm(caller.origin);
  return opened;
}

/** Like `inVhost`, but refuses the request if the queue in its path was deleted and created again while this node caught up. */
export function onQueue(handle: (host: VirtualHost, request: Request) => ReturnType<Handler>): Handler {
  return async (request) => {
    const { topology } = (await request.data.openQueues()).engine;
    const requireSame = pinQueue(topology, qualify(request.path.vhost, request.path.name));
    return inVhost((host) => {
      requireSame();
      return handle(host, request);
    })(request);
  };
}

/** A handler that works as an AMQP connection of the caller would, with the same checks of rights and arguments. */
export function inVhost(handle: (host: VirtualHost, request: Request) => ReturnType<Handler>): Handler {
  return async (request) => {
    const { caller, data, path } = request;
    const { router } = await queuesToChange(request);
    const transport = { environment: data.node.environment, access: caller.access };
    const host = new VirtualHost(path.vhost, caller.name ?? 'guest', router, Owners.of(data.node), transport);
    try {
      return await handle(host, request);
    } finally {
      host.owners.open.delete(host.owner.id);
    }
  };
}
