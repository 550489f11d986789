/** The types of a JSON API route and of its calls. */
import type { HttpBindings } from '@hono/node-server';
import type { Context } from 'hono';
import type { Caller } from './caller.js';
import type { ClusterData } from './cluster-data.js';
import type { RequestOf, ResponseOf, RouteName } from './contract.js';
import { HttpError } from './failures.js';
import type { Fields } from './parsers.js';

export interface HttpEnv {
  Bindings: HttpBindings;
  Variables: {
    caller: Caller;
    body: Buffer;
    idle: Call['idle'];
    /** Details of a change for the audit log, besides its path: never a password or a message. False if the request changes nothing. */
    audit: object | false | undefined;
  };
}

export interface Call {
  readonly caller: Caller;
  readonly data: ClusterData;
  /** Aborted when the client has gone. */
  readonly signal: AbortSignal;
  /** Lets other requests use the memory that is reserved for the response until `wait` ends. Undefined if none is reserved. */
  readonly idle?: ((wait: Promise<unknown>) => Promise<void>) | undefined;
}

export interface Handler<Name extends RouteName> {
  readonly fields: Fields<RequestOf<Name>>;
  /** Whether a POST with this request changes nothing. */
  isReadOnly?(request: RequestOf<Name>): boolean;
  /** Handles the request. A download is returned as a `Response`. */
  handle(request: RequestOf<Name>, call: Call): ResponseOf<Name> | Promise<ResponseOf<Name>>;
}

export type Handlers = { readonly [Name in RouteName]: Handler<Name> };

/** Parses a JSON body. Requiring this content type prevents cross-site form posts. @throws HttpError 400, 415 */
export function jsonOf(c: Context<HttpEnv>, body: Buffer): unknown {
  if (!/^application\/json\s*(?:;|$)/i.test(c.req.header('content-type') ?? '')) {
    throw new HttpError(415, 'INVALID_ARGUMENT', 'expected the header "Content-Type: application/json"');
  }
  try {
    return JSON.parse(new TextDecoder('utf-8', { fatal: true }).decode(body));
  } catch (error) {
    throw new HttpError(400, 'INVALID_ARGUMENT', `the body is not JSON: ${(error as Error).message}`);
  }
}
