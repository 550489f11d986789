/** Queues, their messages and their consumers. */
import { within } from './survey.js';
import { decodeTable } from '../../exchange/format/field-table.js';
import { plainTable } from '../../exchange/routing/descriptions.js';
import { isStream } from '../../exchange/routing/queue-declaration.js';
import { Streams } from '../../exchange/streams/streams.js';
import { VarveError } from '../../errors/errors.js';
import { createQueue, publishTo } from '../../queue/operators/administration.js';
import { addDeclarer, declarerFor, rightsToForward } from '../../queue/duties/declarers.js';
import type { ConsumerRow, ConsumerSort, QueueRow, QueueSort } from './contract.js';
import type { Handlers } from './handler.js';
import { Listing } from './lists.js';
import {
  flag,
  headersOf,
  headerValue,
  integer,
  listOf,
  nullable,
  oneOf,
  optional,
  payload,
  resourceName,
  text,
} from './parsers.js';
import { bytesOf, SEARCH_FIELDS, STEP } from './payloads.js';
import { queueFilterOf, queueFor, requireOnQueue } from './queue-access.js';
import { browse, messageAt } from './queue-messages.js';
import { redrive, resend } from './redrive.js';

const count = (name: Exclude<QueueSort, 'name'>) => (row: QueueRow) => row.counts?.[name] ?? null;

const QUEUES = new Listing<QueueRow, QueueSort>((row) => row.name, {
  name: (row) => row.name,
  ready: count('ready'),
  unacknowledged: count('unacknowledged'),
  delayed: count('delayed'),
  consumers: count('consumers'),
  publishRate: count('publishRate'),
  deliverRate: count('deliverRate'),
});

const CONSUMERS = new Listing<ConsumerRow, ConsumerSort>(
  (row) => `${row.queue}\n${row.tag}\n${row.connection?.name ?? ''}`,
  {
    queue: (row) => row.queue,
    unacknowledged: (row) => row.unacknowledged,
    heldSince: (row) => row.heldSince,
  },
);

const ref = text(100);

const REVISION_WAIT_MS = 1000;

export const queueRoutes = {
  'GET /v1/queues': {
    fields: { ...QUEUES.fields, vhost: optional(resourceName), deadLetters: optional(flag), internal: optional(flag) },
    async handle({ vhost, deadLetters, internal, ...request }, { caller, data }) {
      const table = await data.queues.get();
      const mayKnow = queueFilterOf(caller);
      const rows = await data
        .paced()
        .filter(
          table.rows,
          (row) =>
            row.vhost === (vhost ?? row.vhost) &&
            (internal || row.kind !== 'internal') &&
            (!deadLetters || row.isDeadLetterTarget) &&
            mayKnow(row.name),
        );
      return QUEUES.page(rows, request, table, data.paced());
    },
  },

  'GET /v1/queue': {
    fields: { queue: resourceName },
    async handle({ queue: name }, call) {
      const { caller, data } = call;
      const queue = await queueFor(call, 'any', name);
      const { engine } = await data.openQueues();
      // Without the shard's leader, the settings are shown as they were first declared.
      const revised = await within(data.node, REVISION_WAIT_MS, 'the shard', engine.withRevision(queue)).catch(
        () => queue,
      );
      const { metadata, ...settings } = engine.settingsInForce(revised);
      const { rows, at, unreachable } = await data.queues.get();
      const row = rows.find((each) => each.name === name);
      if (row === undefined) throw new VarveError('UNKNOWN_QUEUE', `queue ${JSON.stringify(name)} has been deleted`);
      const declared = (metadata as { amqp?: { arguments: Uint8Array } } | undefined)?.amqp?.arguments;
      const rights = caller.rightsOn({ type: 'queue', name });
      if (row.isExclusive && !caller.isAdmin) Object.assign(rights, { consume: false, admin: false });
      if (row.kind === 'internal') Object.assign(rights, { produce: false, admin: false });
      return {
        ...row,
        at,
        unreachable,
        settings,
        arguments: declared ? plainTable(decodeTable(declared)) : {},
        rights,
      };
    },
  },

  'POST /v1/queue/create': {
    fields: {
      queue: resourceName,
      ttlMs: optional(integer(0)),
      maxLength: optional(integer(0)),
      maxBytes: optional(integer(0)),
      overflow: optional(oneOf('drop-head', 'reject', 'reject-dead-letter')),
      maxPriority: optional(integer(0, 255)),
      maxDeliveries: optional(integer(1)),
      deadLetterQueue: optional(resourceName),
    },
    async handle({ queue, ...settings }, call) {
      const { caller, data } = call;
      const { deadLetterQueue } = settings;
      requireOnQueue(caller, 'admin', queue);
      const { engine } = await data.openQueues();
      if (deadLetterQueue === undefined) return { isNew: await createQueue(engine, caller, queue, settings) };
      // Require consume, because dead-lettering exposes this queue's messages to readers of the dead-letter queue.
      requireOnQueue(caller, 'consume', queue);
      await queueFor(call, 'produce', deadLetterQueue);
      const isNew = await createQueue(engine, caller, queue, settings, declarerFor(caller.access));
      const created = await queueFor(call, 'admin', queue);
      await addDeclarer(data.node, engine.topology, created, caller.access, rightsToForward(queue, deadLetterQueue));
      return { isNew };
    },
  },

  'POST /v1/queue/delete': {
    fields: { queue: resourceName, ifUnused: optional(flag), ifEmpty: optional(flag) },
    async handle({ queue: name, ...conditions }, call) {
      const queue = await queueFor(call, 'admin', name);
      return {
        deleted: await Streams.of((await call.data.openQueues()).router).delete(
          queue,
          conditions,
          call.caller,
          call.caller.origin,
        ),
      };
    },
  },

  'POST /v1/queue/purge': {
    fields: { queue: resourceName },
    async handle({ queue: name }, call) {
      const queue = await queueFor(call, 'consume', name);
      if (isStream(queue))
        throw new VarveError('INVALID_ARGUMENT', 'a stream cannot be purged: delete records of its topic');
      const purged = await (await call.data.openQueues()).engine.purge(queue, call.caller.origin);
      call.caller.access.changed('purged', { type: 'queue', name });
      return { purged };
    },
  },

  'POST /v1/queue/publish': {
    fields: {
      queue: resourceName,
      body: payload,
      headers: optional(headersOf(headerValue)),
      contentType: optional(text(255)),
      id: optional(text(255)),
      priority: optional(integer(0, 255)),
      ttlMs: optional(integer(0)),
      delayMs: optional(integer(0)),
    },
    async handle({ queue: name, body, ...fields }, call) {
      const queue = await queueFor(call, 'produce', name);
      await publishTo(
        (await call.data.openQueues()).engine,
        queue,
        { ...fields, body: bytesOf(body) },
        call.caller.origin,
      );
      return {};
    },
  },

  'GET /v1/queue/messages': {
    fields: {
      ...SEARCH_FIELDS,
      queue: resourceName,
      state: optional(oneOf('ready', 'delayed', 'held')),
      cursor: optional(ref),
      limit: optional(integer(1, STEP.maxLimit)),
    },
    handle: async (request, call) => browse(await queueFor(call, 'consume', request.queue), request, call),
  },

  'GET /v1/queue/message': {
    fields: { queue: resourceName, ref },
    handle: async (request, call) => messageAt(await queueFor(call, 'consume', request.queue), request.ref, call),
  },

  'POST /v1/queue/redrive': {
    fields: {
      queue: resourceName,
      refs: optional(listOf(ref, STEP.maxLimit)),
      cursor: optional(ref),
      to: optional(resourceName),
    },
    handle: async (request, call) => redrive(await queueFor(call, 'consume', request.queue), request, call),
  },

  'POST /v1/queue/resend': {
    fields: {
      queue: resourceName,
      ref,
      to: optional(resourceName),
      body: optional(payload),
      headers: optional(headersOf(nullable(headerValue))),
    },
    handle: async (request, call) => ({
      to: await resend(await queueFor(call, 'consume', request.queue), request, call),
    }),
  },

  'GET /v1/consumers': {
    fields: { ...CONSUMERS.fields, queue: optional(resourceName), connection: optional(text(1024)) },
    async handle({ queue, connection, ...request }, { caller, data }) {
      const table = await data.consumers.get();
      const mayKnow = queueFilterOf(caller);
      const rows = await data
        .paced()
        .filter(
          [...table.byId.values()],
          (row) =>
            row.queue === (queue ?? row.queue) &&
            (connection === undefined || row.connection?.id === connection) &&
            mayKnow(row.queue),
        );
      return CONSUMERS.page(rows, request, table, data.paced());
    },
  },
} satisfies Partial<Handlers>;
