/** AMQP's exchanges and bindings. */
import { AmqpError } from '../../exchange/format/errors.js';
import { keyOf } from '../../exchange/format/bytes.js';
import { fieldOf } from '../../exchange/routing/envelope.js';
import { DEFAULT_VHOST } from '../../exchange/routing/names.js';
import { exchangeResource } from '../../exchange/routing/queue-rights.js';
import { VarveError } from '../../errors/errors.js';
import { Pacer } from '../../concurrency/scheduler.js';
import type { BindingRow, ExchangeRow, Sampled } from './contract.js';
import { HttpError } from './failures.js';
import type { Call, Handlers } from './handler.js';
import { Listing } from './lists.js';
import { headersOf, headerValue, invalid, optional, resourceName, text } from './parsers.js';
import { queueFilterOf } from './queue-access.js';
import { namesOf, type QueueCatalog } from './queue-catalog.js';

const ROUTING_KEY_BYTES = 255;

const EXCHANGES = new Listing<ExchangeRow, 'name' | 'type' | 'bindings'>((row) => row.name, {
  name: (row) => row.name,
  type: (row) => row.type,
  bindings: (row) => row.bindings,
});

const BINDINGS = new Listing<BindingRow, 'source' | 'destination' | 'routingKey'>(
  ({ source, destination, routingKey }) => `${source}\n${destination}\n${routingKey}`,
  { source: (row) => row.source, destination: (row) => row.destination, routingKey: (row) => row.routingKey },
);

export const routingRoutes = {
  'GET /v1/vhosts': {
    fields: {},
    async handle(_, call) {
      const { exchanges } = await catalogOf(call);
      const vhosts = [...new Set(exchanges.map(({ vhost }) => vhost))].filter((vhost) =>
        call.caller.access.mayOpen(vhost),
      );
      return { vhosts: [...new Set([DEFAULT_VHOST, ...vhosts])].sort() };
    },
  },

  'GET /v1/exchanges': {
    fields: { ...EXCHANGES.fields, vhost: optional(resourceName) },
    async handle({ vhost, ...request }, call) {
      const rows = await call.data
        .paced()
        .filter(
          (await catalogOf(call)).exchanges,
          (row) => row.vhost === (vhost ?? row.vhost) && call.caller.may('any', exchangeResource(row.vhost, row.name)),
        );
      return EXCHANGES.page(rows, request, now(call), call.data.paced());
    },
  },

  'GET /v1/bindings': {
    fields: {
      ...BINDINGS.fields,
      vhost: optional(resourceName),
      source: optional(resourceName),
      queue: optional(resourceName),
    },
    async handle({ vhost, source, queue, ...request }, call) {
      const knowsQueue = queueFilterOf(call.caller);
      const knowsExchange = (row: BindingRow, name: string): boolean =>
        call.caller.may('any', exchangeResource(row.vhost, name));
      const rows = await call.data
        .paced()
        .filter(
          (await catalogOf(call)).bindings,
          (row) =>
            row.vhost === (vhost ?? row.vhost) &&
            row.source === (source ?? row.source) &&
            row.queue === (queue ?? row.queue) &&
            knowsExchange(row, row.source) &&
            (row.queue === null ? knowsExchange(row, row.destination) : knowsQueue(row.queue)),
        );
      return BINDINGS.page(rows, request, now(call), call.data.paced());
    },
  },

  'POST /v1/exchange/route': {
    fields: {
      vhost: optional(resourceName),
      exchange: resourceName,
      routingKey: text(),
      headers: optional(headersOf(headerValue)),
    },
    isReadOnly: () => true,
    async handle({ vhost = DEFAULT_VHOST, exchange: name, routingKey, headers = {} }, { caller, data }) {
      caller.require('any', exchangeResource(vhost, name));
      if (Buffer.byteLength(routingKey) > ROUTING_KEY_BYTES)
        throw invalid('routingKey', routingKey, `at most ${ROUTING_KEY_BYTES} bytes`);
      const { router, catalog } = await data.openQueues();
      // Check first: looking up a predeclared exchange would make the router cache one for any made-up virtual host.
      if (!catalog.exchanges.some((row) => row.vhost === vhost && row.name === name)) {
        throw new HttpError(
          404,
          'NOT_FOUND',
          `virtual host ${JSON.stringify(vhost)} has no exchange ${JSON.stringify(name)}`,
        );
      }
      const table = new Map(Object.entries(headers).map(([header, value]) => [keyOf(header), fieldOf(value)]));
      const pacer = new Pacer(data.node.environment);
      try {
        const from = [router.exchanges.get(vhost, name)!];
        const route = await router.exchanges.route(from, [keyOf(routingKey)], { headers: table }, false, (steps) =>
          pacer.pace(steps),
        );
        const names = route.queues
          .map((queue) => queue.name)
          .filter(queueFilterOf(caller))
          .sort();
        return {
          queues: names.map((each) => ({ name: each, label: namesOf(each).label })),
          hidden: route.queues.length - names.length,
        };
      } catch (error) {
        throw error instanceof AmqpError ? new VarveError('INVALID_ARGUMENT', error.message) : error;
      }
    },
  },
} satisfies Partial<Handlers>;

async function catalogOf({ data }: Call): Promise<Pick<QueueCatalog, 'exchanges' | 'bindings'>> {
  return data.hasQueues ? (await data.openQueues()).catalog : { exchanges: [], bindings: [] };
}

function now({ data }: Call): Sampled {
  return { at: data.node.environment.now(), unreachable: [] };
}
