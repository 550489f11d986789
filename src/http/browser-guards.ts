/**
 * Blocks requests that other sites trigger in the operator's browser. A browser adds cookies, Basic credentials and client certificates
 * to such requests, and on loopback there may be no login at all.
 */
import { isIP } from 'node:net';
import type { MiddlewareHandler } from 'hono';
import { secureHeaders } from 'hono/secure-headers';
import { HttpError } from './api/failures.js';

const SELF = ["'self'"];
const NONE = ["'none'"];

/** Security headers that forbid inline scripts and styles, other origins, framing, and turning strings into HTML. */
export const browserHeaders = secureHeaders({
  contentSecurityPolicy: {
    defaultSrc: NONE,
    scriptSrc: SELF,
    styleSrc: SELF,
    imgSrc: [...SELF, 'data:'],
    fontSrc: SELF,
    connectSrc: SELF,
    baseUri: NONE,
    formAction: SELF,
    frameAncestors: NONE,
    requireTrustedTypesFor: ["'script'"],
  },
  xFrameOptions: 'DENY',
  referrerPolicy: 'same-origin',
  // Disable HSTS, which would apply to every other port of the host too.
  strictTransportSecurity: false,
});

/** Refuses unknown host names, to prevent DNS rebinding: a site that points its own name at this address still sends that name. */
export function knownHost(names: readonly string[]): MiddlewareHandler {
  const known = new Set(['localhost', ...names].map((name) => name.toLowerCase()));
  return (c, next) => {
    const host = (c.req.header('host') ?? '').replace(/:\d*$/, '').toLowerCase();
    if (known.has(host) || isIP(host.replace(/^\[(.*)\]$/, '$1')) !== 0) return next();
    const advice = 'use an IP address, or add the name to --http-allowed-hosts';
    throw new HttpError(421, 'NOT_AUTHORIZED', `this node is not known as ${JSON.stringify(host)}: ${advice}`);
  };
}

/** Refuses cross-origin requests, to prevent CSRF. Browsers state a request's origin in headers; other clients send no such header. */
export const sameOrigin: MiddlewareHandler = (c, next) => {
  const [site, origin, host] = ['sec-fetch-site', 'origin', 'host'].map((name) => c.req.header(name));
  const isOwn =
    site === undefined
      ? origin === undefined || origin.replace(/^https?:\/\//, '') === host
      : site === 'same-origin' || site === 'none';
  if (!isOwn) throw new HttpError(403, 'NOT_AUTHORIZED', 'requests from other sites are refused');
  c.header('cache-control', 'no-store');
  return next();
};
