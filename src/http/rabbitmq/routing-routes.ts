/** Exchanges and bindings. */
import { createHash } from 'node:crypto';
import { decodeTable } from '../../exchange/format/field-table.js';
import { textOf } from '../../exchange/format/bytes.js';
import { plainTable } from '../../exchange/routing/descriptions.js';
import type { ExchangeDefinition } from '../../exchange/routing/exchanges.js';
import { qualify } from '../../exchange/routing/names.js';
import { type BindingRequest, bind, declareExchange, deleteExchange, unbind } from '../../exchange/declarations.js';
import type { Resource } from '../../access/access-rules.js';
import { amqpName, shortText } from '../../declarations/amqp-rules.js';
import { Given } from '../../declarations/given.js';
import { flag } from '../api/parsers.js';
import { exchangeResource } from '../../exchange/routing/queue-rights.js';
import { knownQueues } from './queue-routes.js';
import {
  currentQueues,
  fieldsOf,
  found,
  type Handler,
  hasVhost,
  inVhost,
  isInScope,
  type Request,
  type Routes,
  stored,
} from './request.js';
import { argumentTable, DECLARATION, exchangeName, maySee, requireSight } from './resources.js';
import { vhostsOf } from './vhost-routes.js';

const BETWEEN = '/bindings/:vhost/e/:source/:kind/:destination';

export interface Binding {
  readonly source: string;
  readonly vhost: string;
  readonly destination: string;
  readonly destination_type: BindingRequest['kind'];
  readonly routing_key: string;
  readonly arguments: Readonly<Record<string, unknown>>;
}

type Ends = Pick<BindingRequest, 'source' | 'kind' | 'destination'>;

const listExchanges: Handler = async (request) =>
  request.data.paced().map(await exchangesOf(request), (each) => describe(each, request));
const listBindings: Handler = async (request) => request.data.paced().map(await bindingsOf(request), withKey);

export const routingRoutes: Routes = {
  'GET /exchanges': listExchanges,
  'GET /exchanges/:vhost': listExchanges,
  'GET /exchanges/:vhost/:name': async (request) => describe(await exchangeOf(request), request),

  'PUT /exchanges/:vhost/:name': inVhost(async (host, { path, body }) => {
    const fields = fieldsOf(body, 'type', 'durable', 'auto_delete', 'internal', 'arguments');
    const exchange = exchangeName(amqpName(new Given(path.name, 'path')));
    const isNew = host.findExchange(exchange) === undefined;
    await declareExchange(host, {
      ...DECLARATION,
      exchange,
      type: fields.type?.text() ?? 'direct',
      durable: fields.durable?.boolean() ?? false,
      autoDelete: fields.auto_delete?.boolean() ?? false,
      internal: fields.internal?.boolean() ?? false,
      arguments: argumentTable(fields.arguments),
    });
    return stored(isNew);
  }),

  'DELETE /exchanges/:vhost/:name': inVhost(async (host, { path, query, caller }) => {
    const exchange = exchangeName(path.name);
    host.authorize('configure', 'exchange', exchange);
    host.exchange(exchange);
    await deleteExchange(
      host,
      { ...DECLARATION, exchange, ifUnused: flag(query['if-unused'] ?? false, 'if-unused') },
      caller.origin,
    );
    return undefined;
  }),

  'GET /bindings': listBindings,
  'GET /bindings/:vhost': listBindings,

  async 'GET /exchanges/:vhost/:name/bindings/source'(request) {
    const { name } = await exchangeOf(request);
    return (await bindingsOf(request)).filter(({ source }) => source === name).map(withKey);
  },

  async 'GET /exchanges/:vhost/:name/bindings/destination'(request) {
    return bindingsTo(request, 'exchange', (await exchangeOf(request)).name);
  },

  async 'GET /queues/:vhost/:name/bindings'(request) {
    const { vhost, name } = request.path;
    requireSight(request.caller, resourceOf(vhost, 'queue', name));
    found((await knownQueues(request, name))[0]);
    return bindingsTo(request, 'queue', name);
  },

  [`GET ${BETWEEN}`]: bindingsBetween,
  [`GET ${BETWEEN}/:key`]: bindingOf,

  [`POST ${BETWEEN}`]: inVhost(async (host, request) => {
    const fields = fieldsOf(request.body, 'routing_key', 'arguments', 'properties_key');
    const routingKey = fields.routing_key === undefined ? '' : shortText(fields.routing_key);
    const args = argumentTable(fields.arguments);
    await bind(host, { ...endsOf(request), routingKey, arguments: args });
    const parts = [request.path.destination, propertiesKey(routingKey, plainTable(args))];
    return new Response(null, { status: 201, headers: { location: parts.map(encodeURIComponent).join('/') } });
  }),

  [`DELETE ${BETWEEN}/:key`]: inVhost(async (host, request) => {
    const ends = endsOf(request);
    const { routing_key: routingKey, properties_key: key } = await bindingOf(request);
    // Look up the stored binding, since JSON loses the arguments' AMQP types, which are part of its identity.
    const source = host.exchange(ends.source);
    const destination = ends.kind === 'queue' ? host.queue(ends.destination) : host.exchange(ends.destination);
    const args = [...host.router.exchanges.bindings()]
      .filter((each) => each.source === source && each.destination === destination && textOf(each.key) === routingKey)
      .map((each) => decodeTable(each.arguments))
      .find((table) => propertiesKey(routingKey, plainTable(table)) === key);
    await unbind(host, { ...ends, routingKey, arguments: args ?? new Map() }, request.caller.origin);
    return undefined;
  }),
};

/** The exchanges in the request's scope that the caller may see. */
export async function exchangesOf(request: Request): Promise<ExchangeDefinition[]> {
  const { data, caller } = request;
  if (!data.hasQueues) return [];
  const vhosts = new Set((await vhostsOf(request)).map(({ name }) => name));
  const { exchanges } = (await currentQueues(data)).router;
  const seen = await data
    .paced()
    .filter(
      exchanges.all(vhosts),
      ({ vhost, name }) => vhosts.has(vhost) && maySee(caller, exchangeResource(vhost, name)),
    );
  return data.paced().map(seen, (exchange) => ({ ...exchange, arguments: exchanges.declaredArguments(exchange) }));
}

/** An exchange's entry in exported definitions. */
export function exchangeDefinition(exchange: ExchangeDefinition): Record<string, unknown> {
  const { name, vhost, type, durable, autoDelete, internal, arguments: args } = exchange;
  return { name, vhost, type, durable, auto_delete: autoDelete, internal, arguments: plainTable(args) };
}

/** The bindings in the request's scope whose ends the caller may both see, including the default exchange's implicit ones. */
async function bindingsOf(request: Request): Promise<Binding[]> {
  const { data, caller } = request;
  if (!data.hasQueues) return [];
  const implicit = (await knownQueues(request)).map(({ vhost, label }): Binding => {
    return { source: '', vhost, destination: label, destination_type: 'queue', routing_key: label, arguments: {} };
  });
  const inScope = (await currentQueues(data)).catalog.bindings
    .filter((row) => isInScope(request, row) && hasVhost(data, row.vhost))
    .map(({ source, vhost, destination, queue, routingKey, arguments: args }): Binding => {
      const kind = queue === null ? 'exchange' : 'queue';
      return { source, vhost, destination, destination_type: kind, routing_key: routingKey, arguments: args };
    });
  const declared = await data
    .paced()
    .filter(
      inScope,
      ({ vhost, source, destination_type: kind, destination }) =>
        maySee(caller, exchangeResource(vhost, source)) && maySee(caller, resourceOf(vhost, kind, destination)),
    );
  return [...implicit, ...declared];
}

async function exchangeOf({ caller, data, path }: Request): Promise<ExchangeDefinition> {
  requireSight(caller, exchangeResource(path.vhost, path.name));
  const { exchanges } = (await currentQueues(data)).router;
  const exchange = found(exchanges.get(path.vhost, exchangeName(path.name)));
  return { ...exchange, arguments: exchanges.declaredArguments(exchange) };
}

function describe(exchange: ExchangeDefinition, { data }: Request): object {
  const policy = data.node.access.policyFor(exchange.vhost, exchange.name, 'exchange');
  return { ...exchangeDefinition(exchange), ...(policy && { policy: policy.name }) };
}

async function bindingsTo(request: Request, kind: Ends['kind'], name: string) {
  const all = await bindingsOf(request);
  return all.filter((each) => each.destination_type === kind && each.destination === name).map(withKey);
}

async function bindingsBetween(request: Request) {
  const { source, kind, destination } = endsOf(request);
  requireSight(request.caller, resourceOf(request.path.vhost, kind, destination));
  return (await bindingsTo(request, kind, destination)).filter((each) => each.source === source);
}

async function bindingOf(request: Request) {
  const { key } = request.path;
  // Match the properties key both as is and decoded, since only some clients escape it again for the path.
  const all = await bindingsBetween(request);
  return found(
    all.find((each) => each.properties_key === key) ??
      all.find((each) => decodeURIComponent(each.properties_key) === key),
  );
}

function endsOf({ path: { source, kind, destination } }: Request): Ends {
  if (kind === 'q') return { source: exchangeName(source), kind: 'queue', destination };
  found(kind === 'e' || undefined);
  return { source: exchangeName(source), kind: 'exchange', destination: exchangeName(destination) };
}

function resourceOf(vhost: string, kind: Ends['kind'], name: string): Resource {
  return kind === 'queue' ? { type: 'queue', name: qualify(vhost, name) } : exchangeResource(vhost, name);
}

function withKey(binding: Binding): Binding & { properties_key: string } {
  return { ...binding, properties_key: propertiesKey(binding.routing_key, binding.arguments) };
}

/** A binding's key among those between two ends: the escaped routing key, then `~` and a hash of any arguments. */
function propertiesKey(routingKey: string, args: Binding['arguments']): string {
  const escaped = (character: string): string => `%${character.charCodeAt(0).toString(16).toUpperCase()}`;
  const key = encodeURIComponent(Buffer.from(routingKey).toString())
    .replace(/[~*!'()]/g, escaped)
    .replaceAll('%20', '+');
  const names = Object.keys(args).sort();
  if (names.length === 0) return key || '~';
  const hash = createHash('sha256').update(JSON.stringify(names.map((name) => [name, args[name]])));
  return `${key}~${hash.digest('base64url').slice(0, 12)}`;
}
