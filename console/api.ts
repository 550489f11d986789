/** Calls the node's JSON API, and its copy of RabbitMQ's. */
import type { ApiFailure, RequestOf, ResponseOf, RouteName } from '../src/http/api/contract.js';
import { withQuery } from './location.js';

export type * from '../src/http/api/contract.js';

/** The request timeout, which is longer than the node's wait for a leader or for a tail's next record. */
const TIMEOUT_MS = 30_000;

/** 'changed': figures on the page are out of date. 'session': a login session has begun or ended. */
export const events = new EventTarget();

export function urlOf<Name extends RouteName>(route: Name, request: RequestOf<Name>): string {
  return withQuery(route.split(' ')[1]!, request);
}

/** @throws Error with a message for a person */
export async function call<Name extends RouteName>(
  route: Name,
  request: RequestOf<Name>,
  signal?: AbortSignal,
): Promise<ResponseOf<Name>> {
  const [method] = route.split(' ') as [string];
  const isRead = method === 'GET';
  return (await send(method, urlOf(route, isRead ? request : {}), isRead ? undefined : request, signal)).json();
}

/** Calls RabbitMQ's API. @param path the path segments under /api @param fields the body, or the query of a GET @throws Error with a message for a person */
export async function manage(method: string, path: string[], fields?: object): Promise<Response> {
  const url = `/api/${path.map((part) => encodeURIComponent(addressable(part))).join('/')}`;
  return method === 'GET' ? send(method, withQuery(url, fields ?? {})) : send(method, url, fields);
}

/** Browsers resolve "." and ".." segments, even escaped ones, so a request would go to another route. */
function addressable(name: string): string {
  if (/^\.{0,2}$/.test(name)) throw new Error(`the console cannot use the name "${name}"`);
  return name;
}

/** The name that a form gives to something new. @throws Error if the console could not show or remove it */
export function newName(typed = ''): string {
  const name = typed.trim();
  if (/^[\s\p{Default_Ignorable_Code_Point}]*$/u.test(name)) throw new Error('give a name with a visible character');
  return addressable(name);
}

async function send(method: string, url: string, body?: object, signal?: AbortSignal): Promise<Response> {
  const response = await fetch(url, {
    method,
    headers: { 'x-requested-with': 'console', ...(body && { 'content-type': 'application/json' }) },
    body: body && JSON.stringify(body),
    signal: AbortSignal.any([AbortSignal.timeout(TIMEOUT_MS), ...(signal ? [signal] : [])]),
  }).catch(() => {
    const advice =
      method === 'GET' ? 'check that it runs, or open the console of another node' : 'the change may have been made';
    throw new Error(`the node at ${location.host} does not answer: ${advice}`);
  });
  if (response.ok) return response;
  if (response.status === 401 && url !== '/v1/login' && url !== '/v1/session')
    events.dispatchEvent(new Event('session'));
  const failure: Partial<ApiFailure> & { reason?: string } = await response.json().catch(() => ({}));
  throw new Error(failure.message ?? failure.reason ?? `the node answered with status ${response.status}`);
}
