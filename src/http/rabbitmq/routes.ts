/**
 * Mounts RabbitMQ's management API under /api. Each route is in one of two tables, which decides the right that it needs before anything
 * is looked up. The routes for ordinary users also check the right on each queue and exchange.
 */
import { type Context, Hono } from 'hono';
import { callOf, kindOf } from '../api/route-kinds.js';
import { DEFAULT_VHOST, qualify } from '../../exchange/routing/names.js';
import { OPERATIONS } from '../../access/access-rules.js';
import { Given } from '../../declarations/given.js';
import { parseDefinitions } from '../../declarations/rabbitmq-definitions.js';
import { VarveError } from '../../errors/errors.js';
import type { Caller } from '../api/caller.js';
import type { ClusterData } from '../api/cluster-data.js';
import { HttpError } from '../api/failures.js';
import { type HttpEnv, jsonOf } from '../api/handler.js';
import { accessRoutes } from './access-routes.js';
import { connectionRoutes, consumerRoutes } from './client-routes.js';
import { definitionRoutes } from './definition-routes.js';
import { listed, projection } from './lists.js';
import { messageRoutes } from './message-routes.js';
import { queueRoutes } from './queue-routes.js';
import { hasVhost, type Request, type Routes } from './request.js';
import { routingRoutes } from './routing-routes.js';
import { nodeRoutes, statusRoutes } from './status-routes.js';
import { vhostChanges, vhostRoutes } from './vhost-routes.js';

const FOR_ADMINS: Routes = {
  ...accessRoutes,
  ...connectionRoutes,
  ...definitionRoutes,
  ...nodeRoutes,
  ...vhostChanges,
};
const FOR_USERS: Routes = {
  ...statusRoutes,
  ...vhostRoutes,
  ...queueRoutes,
  ...routingRoutes,
  ...messageRoutes,
  ...consumerRoutes,
};
/** Routes on which the tag `monitoring` allows GET. */
const FOR_MONITORS: Routes = { ...FOR_USERS, ...connectionRoutes, ...nodeRoutes };
const NO_PATH: Request['path'] = { vhost: '', name: '', user: '', source: '', kind: '', destination: '', key: '' };

export function managementRoutes(data: ClusterData): Hono<HttpEnv> {
  const app = new Hono<HttpEnv>();
  for (const [name, handle] of Object.entries({ ...FOR_ADMINS, ...FOR_USERS })) {
    const [method, pattern] = name.split(' ') as [string, string];
    const kind = kindOf(method, `/api${pattern}`);
    app.on(method, [`/api${pattern}`, `/api${pattern}/`], async (c) => {
      const { caller, signal } = await callOf(c, data, kind);
      const [path, query] = [{ ...NO_PATH, ...c.req.param() }, c.req.query()];
      authorize(caller, name, path.vhost);
      if (path.vhost !== '' && !hasVhost(data, path.vhost)) throw new HttpError(404, 'NOT_FOUND', 'vhost_not_found');
      const history = Object.keys(query).find((key) => /_(?:age|incr)$/.test(key));
      if (history !== undefined) throw notImplemented(`${history}: a node keeps no history of its figures`);
      const result = await handle({ caller, data, signal, path, query, body: bodyOf(c) });
      if (result === undefined) return c.body(null, 204);
      if (result instanceof Response) return result;
      if (method !== 'GET') return c.json(result);
      return c.json(Array.isArray(result) ? await listed(result, query, data.paced()) : projection(query)(result));
    });
  }
  // Answer an unknown route with 501, because clients take a 404 for a successful DELETE.
  return app.all('/api/*', (c) => {
    throw notImplemented(`${c.req.method} ${c.req.path}`);
  });
}

/** @throws VarveError NOT_AUTHORIZED */
function authorize(caller: Caller, route: string, vhost: string): void {
  if (route.startsWith('GET ') && route in FOR_MONITORS && caller.isMonitor) return;
  if (route in FOR_ADMINS) caller.require('admin');
  else requireVhost(caller, vhost);
}

/** @param vhost the virtual host, or empty for any @throws VarveError NOT_AUTHORIZED */
function requireVhost({ access, isAdmin, name }: Caller, vhost: string): void {
  if (isAdmin || access.mayOpen(vhost || DEFAULT_VHOST)) return;
  const hasAny = OPERATIONS.some((each) => access.allowsSome(each, 'queue') || access.allowsSome(each, 'exchange'));
  if (vhost === '' && hasAny) return;
  access.denied('any', { type: 'queue', name: qualify(vhost || DEFAULT_VHOST, '*') });
  const what = vhost === '' ? 'any virtual host' : `virtual host ${JSON.stringify(vhost)}`;
  throw new VarveError('NOT_AUTHORIZED', `access to ${what} is denied to ${name ?? 'anonymous clients'}`);
}

/** Parses the JSON body. Only POST needs the content type check, since cross-site forms cannot use other methods. */
function bodyOf(c: Context<HttpEnv>): Given {
  const { body } = c.var;
  if (c.req.method === 'POST') return new Given(jsonOf(c, body), 'body');
  return new Given(body.length === 0 ? {} : parseDefinitions(body.toString(), 'body'), 'body');
}

function notImplemented(what: string): HttpError {
  return new HttpError(501, 'INVALID_ARGUMENT', `not implemented: ${what}. See docs/reference/http.md`);
}
