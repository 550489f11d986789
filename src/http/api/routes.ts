/** Mounts the routes of contract.ts that need a login. */
import { Hono } from 'hono';
import { callOf, kindOf } from './route-kinds.js';
import { accessRoutes } from './access-routes.js';
import { clientRoutes } from './client-routes.js';
import type { ClusterData } from './cluster-data.js';
import { clusterRoutes } from './cluster-routes.js';
import type { RouteName } from './contract.js';
import { groupRoutes } from './group-routes.js';
import { type Handler, type Handlers, type HttpEnv, jsonOf } from './handler.js';
import { object } from './parsers.js';
import { queueRoutes } from './queue-routes.js';
import { routingRoutes } from './routing-routes.js';
import { topicRoutes } from './topic-routes.js';

const HANDLERS: Omit<Handlers, 'GET /v1/session' | 'POST /v1/login' | 'POST /v1/logout'> = {
  ...clusterRoutes,
  ...topicRoutes,
  ...groupRoutes,
  ...queueRoutes,
  ...routingRoutes,
  ...clientRoutes,
  ...accessRoutes,
};
/** The fields that hold a message or a password, which are not for the log. */
const CONTENT = ['key', 'value', 'body', 'headers', 'password'];

export function apiRoutes(data: ClusterData): Hono<HttpEnv> {
  const app = new Hono<HttpEnv>();
  for (const [name, handler] of Object.entries(HANDLERS) as [string, Handler<RouteName>][]) {
    const [method, path] = name.split(' ') as [string, string];
    const parse = object<never>(handler.fields as never);
    const kind = kindOf(method, path);
    app.on(method, path, async (c) => {
      const call = await callOf(c, data, kind);
      const request = parse(method === 'GET' ? c.req.query() : jsonOf(c, c.var.body), 'request');
      const logged = Object.entries(request).filter(([field]) => !CONTENT.includes(field));
      c.set('audit', !handler.isReadOnly?.(request) && Object.fromEntries(logged));
      const response = await handler.handle(request, call);
      return response instanceof Response ? response : c.json(response as object);
    });
  }
  return app;
}
