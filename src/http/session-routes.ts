/** The routes that need no login. */
import { Hono } from 'hono';
import { VERSION } from '../cluster/version.js';
import type { Caller } from './api/caller.js';
import type { ClusterData } from './api/cluster-data.js';
import type { Session } from './api/contract.js';
import { type HttpEnv, jsonOf } from './api/handler.js';
import { object, text } from './api/parsers.js';
import { Bodies } from './bodies.js';
import type { Logins } from './logins.js';

/** Size limits of login request bodies. The total is separate, so that unauthenticated clients cannot starve authenticated ones. */
const LOGIN_BYTES = { each: 8192, all: 32 * 2 ** 20 };
const LOGIN = object<{ user: string; password: string }>({ user: text(1024), password: text(4096) });

export function sessionRoutes(data: ClusterData, logins: Logins): Hono<HttpEnv> {
  const { clusterId, nodeId } = data.node.options;
  const bodies = new Bodies(LOGIN_BYTES.all);
  const sessionOf = (caller: Caller | undefined): Session => ({
    isAuthenticated: caller !== undefined,
    user: caller?.name ?? null,
    canLogIn: logins.hasUsers,
    isAdmin: caller?.isAdmin ?? false,
    isMonitor: caller?.isMonitor ?? false,
    isRestricted: caller?.access.isBound ?? true,
    cluster: caller === undefined ? null : { id: clusterId, node: nodeId, version: VERSION },
    features: { queues: data.hasQueues, faults: data.processes !== undefined },
  });
  return new Hono<HttpEnv>()
    .get('/v1/session', async (c) => c.json(sessionOf(await logins.callerOf(c))))
    .post('/v1/login', (c) =>
      bodies.hold(c.env.incoming, LOGIN_BYTES.each, async (body) => {
        const { user, password } = LOGIN(jsonOf(c, body), 'request');
        return c.json(sessionOf(await logins.logIn(c, user, password)));
      }),
    )
    .post('/v1/logout', (c) => {
      logins.logOut(c);
      return c.json({});
    });
}
