/**
 * A Kafka broker that is healthy, and does what its documents allow. It stands in front of a Varve listener, logs clients in with the
 * tokens of its own endpoint, and serves each connection's requests one at a time, as Kafka does.
 */
import { once, setMaxListeners } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer as createHttpServer } from 'node:http';
import { createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { setTimeout as delay, setImmediate as turn } from 'node:timers/promises';
import { onTestFinished } from 'vitest';
import * as admin from '../../src/brokers/kafka/protocol/apis/admin.js';
import * as cluster from '../../src/brokers/kafka/protocol/apis/cluster.js';
import * as data from '../../src/brokers/kafka/protocol/apis/data.js';
import * as groups from '../../src/brokers/kafka/protocol/apis/groups.js';
import * as security from '../../src/brokers/kafka/protocol/apis/security.js';
import * as share from '../../src/brokers/kafka/protocol/apis/share.js';
import * as transactions from '../../src/brokers/kafka/protocol/apis/transactions.js';
import { Errors } from '../../src/brokers/kafka/protocol/errors.js';
import { encodeResponse, readRequest, readRequestHeader } from '../../src/brokers/kafka/protocol/frames.js';
import { wholeBatches } from '../../src/kafka-client/kafka-cluster.js';
import { KafkaConnection } from '../../src/kafka-client/kafka-connection.js';
import { baseOffsetAt } from '../../src/record/record-batch.js';
import { temporaryDirectory } from '../temporary-directory.js';

const HOST = '127.0.0.1';
const APIS = [admin, cluster, data, groups, security, share, transactions].flatMap(Object.values);
/** Clients take a broker that lists AlterReplicaLogDirs for Apache Kafka. */
const ALTER_REPLICA_LOG_DIRS = { apiKey: 34, minVersion: 1, maxVersion: 2 };
const SESSION_MS = 1000;
const LOGIN = ['SaslHandshake', 'SaslAuthenticate'];

/** A condition throws this to close the connection in place of a response. */
const CLOSE = new Error('the broker closes the connection');

/**
 * `request` and `response` see each exchange: `{ api, request, response, session }`. `request` may set the response, and the request then
 * has no effect. `token` may answer a request for a token, and says whether it has.
 */
export type Condition = { request?(exchange): unknown; response?(exchange): unknown; token?(response): boolean };

const partitionsOf = ({ responses, topics }) =>
  (responses ?? topics).flatMap((topic) => topic.partitions ?? topic.partitionResponses);

/** Returns a function that is true the first `count` times for each key. */
function firstTimes(count: number) {
  const seen = new Map();
  return (key = '') => seen.set(key, (seen.get(key) ?? 0) + 1).get(key) <= count;
}

/**
 * KIP-368: with `connections.max.reauth.ms`, a request after the end of a session closes the connection, unless it begins a new login.
 * The sessions end while the first request for records waits, so that no client is late merely because the machine is busy.
 */
export function expiringSessions(): Condition {
  const isFirst = firstTimes(1);
  const logins = new Set<{ hasEnded: boolean }>();
  const settle = () => turn().then(turn);
  return {
    async request({ api, session }) {
      if (LOGIN.includes(api)) return;
      if (session.login?.hasEnded) throw session.violate(`${api} after the end of its session`);
      if ((api !== 'Fetch' && api !== 'Produce') || !isFirst()) return;
      const ending = [...logins];
      await settle();
      await delay(SESSION_MS + 50);
      await settle();
      for (const login of ending) login.hasEnded = true;
    },
    response({ api, response, session }) {
      if (api !== 'SaslAuthenticate') return;
      if (session.login?.isRenewal && performance.now() - session.login.atMs < 1000)
        throw session.violate('two re-authentications within a second');
      session.login = { hasEnded: false, isRenewal: session.login !== undefined, atMs: performance.now() };
      logins.add(session.login);
      response.sessionLifetimeMs = SESSION_MS;
    },
  };
}

/**
 * KIP-768 (`sasl.login.retry.backoff.ms`) and RFC 9110 §15.6.4: a token endpoint is unavailable at times, and clients ask again.
 * @param answers a status for each of the first requests, or "reset"
 */
export function busyTokenEndpoint(answers: (number | 'reset')[] = [503]): Condition {
  const left = [...answers];
  return {
    token(response) {
      const answer = left.shift();
      if (answer === 'reset') response.socket.resetAndDestroy();
      else if (answer !== undefined) response.writeHead(answer).end('busy');
      return answer !== undefined;
    },
  };
}

/**
 * The Javadoc of `Admin.createTopics`: brokers may learn of a topic seconds after its creation. Until then, the metadata lacks it, and its
 * leader answers NOT_LEADER_OR_FOLLOWER.
 */
export function slowNewTopics(): Condition {
  const created = new Set();
  const [isUnknown, isClosed] = [firstTimes(1), firstTimes(3)];
  return {
    request(exchange) {
      const { name, partitionData } = exchange.request.topicData?.[0] ?? {};
      if (!created.has(name) || !isClosed(name)) return;
      const partitionResponses = partitionData.map(({ index }) => ({
        index,
        errorCode: Errors.NOT_LEADER_OR_FOLLOWER,
      }));
      exchange.response = { responses: [{ name, partitionResponses }] };
    },
    response({ api, response }) {
      for (const topic of response.topics ?? []) {
        if (api === 'CreateTopics') created.add(topic.name);
        if (!created.has(topic.name)) continue;
        if (api === 'Metadata' && isUnknown(topic.name))
          Object.assign(topic, { errorCode: Errors.UNKNOWN_TOPIC_OR_PARTITION, partitions: [] });
        if (api === 'ListOffsets' && isClosed(topic.name))
          for (const partition of topic.partitions) partition.errorCode = Errors.NOT_LEADER_OR_FOLLOWER;
      }
    },
  };
}

/**
 * KIP-1018: a read from remote storage that exceeds `remote.fetch.max.wait.ms` returns no records and no error.
 * @param count how many reads time out
 * @param from the first offset that is remote
 */
export function slowRemoteReads(count = 4, from = 0): Condition {
  const timesOut = firstTimes(count);
  return {
    response({ api, response }) {
      for (const partition of api === 'Fetch' ? partitionsOf(response) : []) {
        const batches = wholeBatches(partition.records ?? Buffer.alloc(0));
        const local = batches.filter((batch) => baseOffsetAt(batch, 0) < from);
        if (local.length > 0 || (batches.length > 0 && timesOut())) partition.records = Buffer.concat(local);
      }
    },
  };
}

/** KIP-405: a topic's config says that it is tiered. */
export function tiered(config = 'remote.storage.enable'): Condition {
  return {
    response({ api, response }) {
      for (const result of api === 'DescribeConfigs' ? response.results : [])
        result.configs = [
          ...result.configs.filter(({ name }) => name !== config),
          { name: config, value: 'true', configSource: 1 },
        ];
    },
  };
}

/** KAFKA-17076: the cleaner has removed the batches from this offset on, and the log still ends where it did. */
export function cleanedEnd(from: number): Condition {
  const fetches = slowRemoteReads(Number.POSITIVE_INFINITY, from);
  return {
    response(exchange) {
      const { api, request, response } = exchange;
      fetches.response!(exchange);
      if (api !== 'ListOffsets' || [-1, -2].includes(partitionsOf(request)[0].timestamp)) return;
      for (const partition of partitionsOf(response)) if (partition.offset >= from) partition.offset = -1;
    },
  };
}

/** KIP-219: a fetch beyond a quota is answered at once, with a time to wait and without any partition. */
export function fetchQuota(): Condition {
  let fetches = 0;
  return {
    request(exchange) {
      if (exchange.api === 'Fetch' && ++fetches === 2) exchange.response = { throttleTimeMs: 20, responses: [] };
    },
  };
}

/** The protocol guide's error codes: a coordinator that is loading its state answers COORDINATOR_LOAD_IN_PROGRESS, which is retriable. */
export function loadingCoordinators(): Condition {
  const isLoading = firstTimes(1);
  return {
    response({ api, response }) {
      if (['ListGroups', 'OffsetFetch', 'InitProducerId'].includes(api) && isLoading(api))
        response.errorCode = Errors.COORDINATOR_LOAD_IN_PROGRESS;
    },
  };
}

/**
 * The broker config `connections.max.idle.ms`, and "Rolling restart" in Kafka's operations guide: a connection can end under any request.
 * Here that happens once for each API, after the request has taken effect. It spares a command's first contact, whose failure means a wrong
 * address, and the sends that a benchmark measures.
 */
export function lostResponses(): Condition {
  const [isFirst, isFirstContact] = [firstTimes(1), firstTimes(1)];
  return {
    response({ api }) {
      if (['ApiVersions', 'Produce', ...LOGIN].includes(api) || (api === 'Metadata' && isFirstContact())) return;
      if (isFirst(api)) throw CLOSE;
    },
  };
}

/** The conditions under which every command must succeed. */
export const PASSING_CONDITIONS = {
  expiringSessions,
  busyTokenEndpoint,
  slowNewTopics,
  slowRemoteReads,
  fetchQuota,
  loadingCoordinators,
  lostResponses,
};

async function* framesOf(socket: Socket) {
  let rest = Buffer.alloc(0);
  for await (const chunk of socket) {
    rest = Buffer.concat([rest, chunk]);
    while (rest.length >= 4 && rest.length >= 4 + rest.readInt32BE(0)) {
      const frame = rest.subarray(0, 4 + rest.readInt32BE(0));
      rest = rest.subarray(frame.length);
      yield frame;
    }
  }
}

/** Runs until the test ends. @param port that of a cluster with one node */
export async function difficultKafka(port: number, ...conditions: Condition[]) {
  /** What clients have done that Kafka answers by closing the connection. */
  const violations: string[] = [];
  /** The API of each request. */
  const requests: string[] = [];
  const closing = new AbortController();

  async function answer(exchange, forward) {
    const { api, session } = exchange;
    if (session.isLoggingIn && api !== 'SaslAuthenticate') throw session.violate(`${api} during a login`);
    session.isLoggingIn = api === 'SaslHandshake';
    for (const condition of conditions) if (!exchange.response) await condition.request?.(exchange);
    exchange.response ??= LOGIN.includes(api)
      ? { mechanisms: ['OAUTHBEARER'], errorMessage: null, authBytes: Buffer.alloc(0) }
      : await forward();
    const { response } = exchange;
    if (api === 'ApiVersions') response.apiKeys.push(ALTER_REPLICA_LOG_DIRS);
    if (api === 'Metadata') for (const each of response.brokers) each.port = broker.address().port;
    for (const condition of conditions) await condition.response?.(exchange);
    return response;
  }

  async function serve(socket: Socket) {
    const upstream = await KafkaConnection.open({ host: HOST, port }, {});
    const session = { violate: (what: string) => violations.push(what) && CLOSE };
    closing.signal.addEventListener('abort', () => socket.destroy());
    try {
      for await (const frame of framesOf(socket)) {
        const { header, reader } = readRequestHeader(frame);
        const api = APIS.find(({ key }) => key === header.key);
        const request = readRequest(api, header.version, reader);
        requests.push(api.name);
        const forward = () => upstream.request(api, header.version, request);
        const response = await answer({ api: api.name, request, session }, forward);
        socket.write(Buffer.concat(encodeResponse(api, header.version, header.correlationId, response)));
      }
    } catch (error) {
      if (error !== CLOSE && !('code' in error)) throw error;
    } finally {
      socket.destroy();
      upstream.close();
    }
  }

  const broker = createServer({ noDelay: true }, (socket) => void serve(socket.on('error', () => {})));
  const issuer = createHttpServer((_, response) => {
    requests.push('token');
    if (!conditions.some((condition) => condition.token?.(response)))
      response.end(JSON.stringify({ access_token: 'a.b.c', expires_in: 3600 }));
  });
  setMaxListeners(0, closing.signal);
  for (const server of [broker, issuer]) await once(server.listen(0, HOST), 'listening');
  onTestFinished(() => {
    closing.abort();
    for (const server of [broker, issuer]) server.close();
  });
  const config = join(temporaryDirectory(), 'kafka.properties');
  const settings = [
    'security.protocol=SASL_PLAINTEXT',
    'sasl.mechanism=OAUTHBEARER',
    'sasl.oauthbearer.client.id=mover',
    'sasl.oauthbearer.client.secret=secret',
    `sasl.oauthbearer.token.endpoint.url=http://${HOST}:${issuer.address().port}/token`,
  ];
  writeFileSync(config, settings.join('\n'));
  return { address: `${HOST}:${broker.address().port}`, config, violations, requests };
}
