/**
 * The order in which a request is handled. Whatever is mounted after `authenticated` cannot be reached without a login, has its body
 * in `c.var.body`, and is logged if it changes something. It must still check the caller's rights, begin with `callOf`, and pass
 * `caller.origin` to each change.
 */
import type { Socket } from 'node:net';
import { Hono, type MiddlewareHandler } from 'hono';
import { NodeMetrics } from '../metrics/node-metrics.js';
import { readinessOf } from '../metrics/readiness.js';
import type { ClusterData } from './api/cluster-data.js';
import { failureOf, HttpError, notLoggedIn } from './api/failures.js';
import type { HttpEnv } from './api/handler.js';
import { apiRoutes } from './api/routes.js';
import { Bodies } from './bodies.js';
import { browserHeaders, knownHost, sameOrigin } from './browser-guards.js';
import type { Logins } from './logins.js';
import { managementFailureOf } from './rabbitmq/failures.js';
import { managementRoutes } from './rabbitmq/routes.js';
import { boundedResponses } from './responses.js';
import { sessionRoutes } from './session-routes.js';
import { staticFiles } from './static-files.js';

const MIB = 2 ** 20;
/** Request body limits. Parsing JSON blocks the node, so only administrators may send large bodies. */
const BODY_BYTES = { admin: 24 * MIB, other: 2 * MIB };

export interface AppParts {
  readonly data: ClusterData;
  readonly logins: Logins;
  /** Accepted host names. Undefined with TLS, where the browser checks the name against the certificate. */
  readonly hosts: readonly string[] | undefined;
  readonly maxTotalBytes: number;
  onAuthenticated(socket: Socket): void;
}

export function createApp(parts: AppParts): Hono<HttpEnv> {
  const { data, logins, hosts } = parts;
  const bodies = new Bodies(parts.maxTotalBytes);
  const app = new Hono<HttpEnv>();
  app.use(browserHeaders);
  // Health probes are accepted under any host name.
  app.get('/healthz', (c) => c.json({ healthy: true }));
  app.get('/readyz', (c) => {
    const readiness = readinessOf(data.node.figures());
    return c.json(readiness, readiness.ready ? 200 : 503);
  });
  if (hosts !== undefined) app.use(knownHost(hosts));
  app.use(staticFiles());
  app.use(sameOrigin);
  app.use((_, next) => {
    const { refusal } = data.node;
    if (refusal !== undefined) throw new HttpError(503, refusal.code, refusal.message);
    return next();
  });
  app.route('/', sessionRoutes(data, logins));

  app.use(authenticated(parts, bodies));
  app.use(boundedResponses(data.node.environment, parts.maxTotalBytes));
  app.use(audited(data));
  app.route('/', apiRoutes(data));
  app.route('/', managementRoutes(data));
  app.route('/', metricsRoute(data));

  app.notFound((c) => {
    throw new HttpError(
      404,
      'NOT_FOUND',
      `there is no route ${c.req.method} ${c.req.path}: see docs/reference/http.md`,
    );
  });
  app.onError((error, c) => {
    const { status, ...failure } = (c.req.path.startsWith('/api/') ? managementFailureOf : failureOf)(error);
    if (status === 500) {
      const details = { listener: 'http', path: c.req.path, stack: error.stack };
      data.node.options.onEvent({ level: 'error', event: 'request-failed', details });
    }
    // Send no WWW-Authenticate header to the console: the browser would show its own password dialog.
    const isConsole = c.req.path.startsWith('/v1/') || c.req.header('x-requested-with') !== undefined;
    if (status === 401 && !isConsole) c.header('www-authenticate', 'Basic realm="Varve"');
    if (status === 429) c.header('retry-after', '60');
    return c.json(failure, status);
  });
  return app;
}

function authenticated({ logins, onAuthenticated }: AppParts, bodies: Bodies): MiddlewareHandler<HttpEnv> {
  return async (c, next) => {
    const caller = await logins.callerOf(c);
    if (caller === undefined) throw notLoggedIn('log in, or send a user and password with HTTP Basic');
    onAuthenticated(c.env.incoming.socket);
    c.set('caller', caller);
    await bodies.hold(c.env.incoming, caller.isAdmin ? BODY_BYTES.admin : BODY_BYTES.other, (body) => {
      c.set('body', body);
      return next();
    });
  };
}

/** Logs who changed what. A 5xx failure counts, since the change may have happened. */
function audited(data: ClusterData): MiddlewareHandler<HttpEnv> {
  return async (c, next) => {
    await next();
    const { method, path } = c.req;
    const { caller, audit } = c.var;
    const { status } = c.res;
    // A partial import answers 400, but has still applied the rest of its changes.
    const isRefused = status === 501 || (status >= 400 && status < 500 && c.error !== undefined);
    if (method === 'GET' || method === 'HEAD' || audit === false || isRefused) return;
    data.invalidate();
    const client = c.env.incoming.socket.remoteAddress;
    const details = { user: caller.name ?? 'anonymous', client, method, path, status, request: audit };
    data.node.options.onEvent({ level: 'info', event: 'http-change', details });
  };
}

function metricsRoute({ node, closing }: ClusterData): Hono<HttpEnv> {
  let metrics: NodeMetrics | undefined;
  closing.addEventListener('abort', () => metrics?.close());
  return new Hono<HttpEnv>().get('/metrics', async (c) => {
    c.var.caller.requireMonitor();
    closing.throwIfAborted();
    metrics ??= new NodeMetrics(node);
    return c.body(await metrics.text(), 200, { 'content-type': metrics.contentType });
  });
}
