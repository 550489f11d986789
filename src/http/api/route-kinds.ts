/** What becomes of an HTTP request whose client has closed or half-closed its connection: see `RequestKind`. */
import type { Context } from 'hono';
import { hasEnded, type RequestKind, requireAwaited } from '../../concurrency/change-origin.js';
import type { ClusterData } from './cluster-data.js';
import type { Call, HttpEnv } from './handler.js';

/** The routes other than GET, by kind. Those of RabbitMQ's management API are under /api. */
const ROUTES = {
  adds: [
    'POST /v1/topic/publish',
    'POST /v1/queue/create',
    'POST /v1/queue/publish',
    'POST /v1/exchange/route',
    'PUT /api/queues/:vhost/:name',
    'PUT /api/exchanges/:vhost/:name',
    'POST /api/bindings/:vhost/e/:source/:kind/:destination',
    'POST /api/exchanges/:vhost/:name/publish',
    'POST /api/exchanges/:vhost//publish',
  ],
  undoes: [
    ...['create', 'alter', 'partitions', 'delete'].map((verb) => `POST /v1/topic/${verb}`),
    ...['delete', 'purge', 'redrive', 'resend'].map((verb) => `POST /v1/queue/${verb}`),
    'POST /v1/topic-defaults',
    'POST /v1/partition/leader',
    'POST /v1/node/fault',
    'POST /v1/group/reset',
    'POST /v1/connection/close',
    'POST /v1/user/set',
    'POST /v1/rule/add',
    'POST /v1/rule/remove',
    'POST /v1/quota/set',
    'POST /api/definitions',
    'POST /api/definitions/:vhost',
    'POST /api/queues/:vhost/:name/get',
    'POST /api/users/bulk-delete',
    'PUT /api/users/:user',
    'PUT /api/permissions/:vhost/:user',
    'PUT /api/policies/:vhost/:name',
    'PUT /api/vhosts/:name',
  ],
};

/** @throws TypeError for a route that states no kind, so that the listener does not start with it */
export function kindOf(method: string, path: string): RequestKind {
  const route = `${method} ${path}`;
  if (method === 'GET' || ROUTES.adds.includes(route)) return 'adds';
  if (method === 'DELETE' || ROUTES.undoes.includes(route)) return 'undoes';
  throw new TypeError(`${route} has no kind: add it to http/api/route-kinds.ts`);
}

/**
 * Begins a request of this kind.
 * @throws VarveError CHANGE_FAILED if it can undo something and its client has left, for example while this process was frozen
 */
export async function callOf(c: Context<HttpEnv>, data: ClusterData, kind: RequestKind): Promise<Call> {
  const { caller, idle } = c.var;
  const { socket } = c.env.incoming;
  const left = new AbortController();
  const onLeft = (): void => left.abort();
  // The server keeps a half-closed connection for the response, so only the socket tells that the client may have gone.
  if (hasEnded(socket)) onLeft();
  socket.once('end', onLeft);
  c.env.outgoing.once('close', () => {
    socket.off('end', onLeft);
    if (!c.env.outgoing.writableFinished) onLeft();
  });
  if (kind !== 'adds') {
    caller.origin = {
      get isAbandoned(): boolean {
        return hasEnded(socket);
      },
    };
  }
  await requireAwaited(data.node.environment, caller.origin);
  return { caller, idle, data, signal: left.signal };
}
