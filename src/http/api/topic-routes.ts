/** Topics and their records. */
import type { RetryOptions } from '../../cluster/partition/cluster.js';
import { partitionOfKey } from '../../client/producer/partitioner.js';
import { unknownTopic } from '../../client/admin/topics.js';
import type { Operation } from '../../access/access-rules.js';
import type { TopicView } from '../../cluster/partition/cluster-view.js';
import type { TopicChanges } from '../../cluster/topic-commands.js';
import { TOPIC_SETTING_NAMES, topicSetting } from '../../declarations/topic-settings.js';
import { didYouMean } from '../../errors/suggestion.js';
import { isReservedTopicName } from '../../controller/internal-topics.js';
import { VarveError } from '../../errors/errors.js';
import { BatchBuilder } from '../../record/batch-builder.js';
import { retry } from '../../concurrency/retry.js';
import type { RecordSelection, SettingChanges, TopicRecord, TopicRow, TopicSort } from './contract.js';
import type { Call, Handlers } from './handler.js';
import { Listing } from './lists.js';
import {
  type Fields,
  flag,
  headersOf,
  integer,
  invalid,
  nullable,
  oneOf,
  optional,
  payload,
  plainObject,
  resourceName,
  text,
} from './parsers.js';
import { bytesOf, SEARCH_FIELDS, STEP } from './payloads.js';
import { RecordScan } from './record-scan.js';
import { topicRow } from './topic-table.js';

const TIMEOUT = { timeoutMs: 10_000 };

const TOPICS = new Listing<TopicRow, TopicSort>(
  (row) => row.name,
  {
    name: (row) => row.name,
    partitions: (row) => row.partitions,
    records: (row) => row.records,
    sizeBytes: (row) => row.sizeBytes,
    rate: (row) => row.rate,
  },
  (row) => row.isInternal,
);

const SELECTION: Fields<RecordSelection> = {
  ...SEARCH_FIELDS,
  topic: resourceName,
  partition: optional(integer(0)),
  from: optional(oneOf('earliest', 'latest')),
  offset: optional(integer(0)),
  time: optional(integer(0)),
};

export const topicRoutes = {
  'GET /v1/topics': {
    fields: { ...TOPICS.fields, internal: optional(flag) },
    async handle({ internal, ...request }, { caller, data }) {
      const table = await data.topics.get();
      const showsInternal = internal && caller.isAdmin;
      const rows = await data
        .paced()
        .filter(
          table.rows,
          ({ name, isInternal }) => (showsInternal || !isInternal) && caller.may('any', { type: 'topic', name }),
        );
      return TOPICS.page(rows, request, table, data.paced());
    },
  },

  'GET /v1/topic': {
    fields: { topic: resourceName },
    async handle({ topic: name }, call) {
      const topic = await topicFor(call, 'any', name);
      const { rows, ranges, at, unreachable } = await call.data.topics.get();
      return {
        ...(rows.find((row) => row.name === name) ?? topicRow(topic)),
        at,
        unreachable,
        settings: topic.settings,
        ranges: topic.partitions.map(({ leader }, partition) => {
          const { start = null, end = null, sizeBytes = null } = ranges.get(name)?.[partition] ?? {};
          return { partition, leader, start, end, sizeBytes };
        }),
        rights: call.caller.rightsOn({ type: 'topic', name }),
      };
    },
  },

  'POST /v1/topic/create': {
    fields: { topic: resourceName, partitions: optional(integer(1)), replicas: optional(integer(1)) },
    async handle({ topic, ...options }, { caller, data }) {
      caller.require('admin', { type: 'topic', name: topic });
      await data.node.cluster.createTopic(notReserved(topic), options, whileAwaited(caller));
      caller.access.changed('created', { type: 'topic', name: topic });
      return {};
    },
  },

  'POST /v1/topic/alter': {
    fields: { topic: resourceName, settings: settingChanges },
    isReadOnly: ({ settings }) => Object.keys(settings).length === 0,
    async handle({ topic, settings }, call) {
      const { name } = notInternal(await topicFor(call, 'admin', topic));
      // Skip an empty change: even that would detach a statically configured topic from its configuration.
      if (Object.keys(settings).length === 0) return {};
      await call.data.node.cluster.alterTopic(name, settings as TopicChanges, whileAwaited(call.caller));
      call.caller.access.changed('altered', { type: 'topic', name }, settings);
      return {};
    },
  },

  'POST /v1/topic/partitions': {
    fields: { topic: resourceName, partitions: integer(1) },
    async handle({ topic, partitions }, call) {
      const { name } = notInternal(await topicFor(call, 'admin', topic));
      await call.data.node.cluster.addPartitions(name, partitions, whileAwaited(call.caller));
      call.caller.access.changed('altered', { type: 'topic', name }, { partitions });
      return {};
    },
  },

  'GET /v1/topic-defaults': {
    fields: {},
    handle(_, { caller, data }) {
      caller.require('admin');
      return { settings: { ...data.node.cluster.view.topicDefaults } };
    },
  },

  'POST /v1/topic-defaults': {
    fields: { settings: settingChanges },
    async handle({ settings }, { caller, data }) {
      caller.require('admin');
      await data.node.cluster.alterTopicDefaults(settings as TopicChanges, whileAwaited(caller));
      return {};
    },
  },

  'POST /v1/topic/delete': {
    fields: { topic: resourceName },
    async handle({ topic }, call) {
      await call.data.node.cluster.deleteTopic(
        notInternal(await topicFor(call, 'admin', topic)).name,
        whileAwaited(call.caller),
      );
      call.caller.access.changed('deleted', { type: 'topic', name: topic });
      return {};
    },
  },

  'GET /v1/topic/records': {
    fields: {
      ...SELECTION,
      cursor: optional(text()),
      limit: optional(integer(1, STEP.maxLimit)),
      waitMs: optional(integer(0, 30_000)),
    },
    async handle(request, call) {
      const page = await new RecordScan(await topicFor(call, 'consume', request.topic), request, call).page(request);
      // The right may have been withdrawn while a tail waited.
      call.caller.require('consume', { type: 'topic', name: request.topic });
      return page;
    },
  },

  'GET /v1/topic/record': {
    fields: { topic: resourceName, partition: integer(0), offset: integer(0) },
    handle: async (request, call) =>
      new RecordScan(await topicFor(call, 'consume', request.topic), request, call).record(),
  },

  'GET /v1/topic/export': {
    fields: { ...SELECTION, limit: optional(integer(1)) },
    async handle({ limit = Infinity, ...selection }, call) {
      const topic = await topicFor(call, 'consume', selection.topic);
      const batches = await new RecordScan(topic, selection, call).all(limit);
      const headers = {
        'content-type': 'application/x-ndjson',
        'content-disposition': `attachment; filename="${topic.name}.ndjson"`,
        'cache-control': 'no-store',
      };
      const mayRead = (): void => call.caller.require('consume', { type: 'topic', name: topic.name });
      return new Response(linesOf(batches, mayRead), { headers });
    },
  },

  'POST /v1/topic/publish': {
    fields: {
      topic: resourceName,
      partition: optional(integer(0)),
      key: optional(nullable(payload)),
      value: nullable(payload),
      headers: optional(headersOf(text())),
    },
    async handle({ topic: name, headers = {}, ...request }, call) {
      const { node, closing } = call.data;
      const { length } = notInternal(await topicFor(call, 'produce', name)).partitions;
      const key = request.key ? bytesOf(request.key) : null;
      const index =
        request.partition ?? (key ? partitionOfKey(key, length) : Math.floor(node.environment.random() * length));
      const builder = new BatchBuilder();
      const encoded = Object.entries(headers).map(([header, value]) => ({ key: header, value: Buffer.from(value) }));
      builder.append(node.environment.now(), key, request.value && bytesOf(request.value), encoded);
      const batch = builder.finish();
      const partition = node.partition(name, index, { forward: true });
      const { baseOffset } = await retry(node.environment, { ...TIMEOUT, signal: closing }, () =>
        partition.append(batch, TIMEOUT),
      );
      return { partition: index, offset: baseOffset };
    },
  },
} satisfies Partial<Handlers>;

/** Checks the settings' names, types and ranges, so that errors can show units. The controller checks the rest. */
function settingChanges(value: unknown, field: string): SettingChanges {
  const names = TOPIC_SETTING_NAMES.filter((name) => name !== 'partitions');
  for (const [name, setting] of Object.entries(plainObject(value, field))) {
    if (!names.includes(name)) throw invalid(`name in ${field}`, name, `a topic setting${didYouMean(name, names)}`);
    if (setting !== null && typeof setting !== 'string' && typeof setting !== 'number')
      throw invalid(`${field}.${name}`, setting, 'a string, a number or null');
    try {
      if (typeof setting === 'number') topicSetting(name, String(setting));
    } catch (error) {
      throw new VarveError('INVALID_ARGUMENT', (error as Error).message);
    }
  }
  return value as SettingChanges;
}

/** @throws VarveError NOT_AUTHORIZED, UNKNOWN_TOPIC */
async function topicFor({ caller, data }: Call, operation: Operation | 'any', name: string): Promise<TopicView> {
  const { cluster } = data.node;
  caller.require(operation, { type: 'topic', name });
  if (cluster.view.topic(name) === undefined) await cluster.sync(TIMEOUT);
  const topic = cluster.view.topic(name);
  if (topic === undefined) throw unknownTopic(name);
  if (topic.isInternal) caller.require('admin');
  return topic;
}

function whileAwaited({ origin }: Call['caller']): RetryOptions {
  return { ...TIMEOUT, origin };
}

/** These routes act with the node's own rights, so internal topics must be refused explicitly. */
function notInternal(topic: TopicView): TopicView {
  if (!topic.isInternal) return topic;
  throw new VarveError('INVALID_ARGUMENT', `topic "${topic.name}" is internal: only the cluster changes it`);
}

function notReserved(name: string): string {
  if (!isReservedTopicName(name)) return name;
  throw new VarveError(
    'INVALID_TOPIC',
    `the name ${JSON.stringify(name)} is reserved for an internal topic: choose another`,
  );
}

/** Streams records as fast as the client reads. A failure aborts the connection, to mark the download incomplete. */
function linesOf(batches: AsyncIterable<TopicRecord[]>, check: () => void): ReadableStream<Uint8Array> {
  const iterator = batches[Symbol.asyncIterator]();
  return new ReadableStream({
    async pull(stream) {
      let next = await iterator.next();
      while (!next.done && next.value.length === 0) next = await iterator.next();
      check();
      if (next.done) stream.close();
      else stream.enqueue(Buffer.from(next.value.map((record) => `${JSON.stringify(record)}\n`).join('')));
    },
  });
}
