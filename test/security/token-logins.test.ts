/** Logins by token on every listener. test/clients/kafka/tokens runs Kafka's own clients against a real issuer. */
import amqp from 'amqplib';
import mqtt from 'mqtt';
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { Metadata } from '../../src/brokers/kafka/protocol/apis/cluster.js';
import { SaslAuthenticate, SaslHandshake } from '../../src/brokers/kafka/protocol/apis/security.js';
import { Produce } from '../../src/brokers/kafka/protocol/apis/data.js';
import { Errors } from '../../src/brokers/kafka/protocol/errors.js';
import { Code } from '../../src/brokers/rocketmq/grpc/status.js';
import { systemEnvironment } from '../../src/system/environment.js';
import { listenOpenWire, listenStomp } from '../../src/exports/activemq.js';
import { amqpMachines, listenAmqp } from '../../src/exports/amqp.js';
import { kafkaMachines, listenKafka } from '../../src/exports/kafka.js';
import { listenMqtt, mqttMachines } from '../../src/exports/mqtt.js';
import { listenRocketmq, rocketmqMachines } from '../../src/exports/rocketmq.js';
import { listenHttp } from '../../src/http/main.js';
import type { Node } from '../../src/main.js';
import { OpenWireClient } from '../brokers/activemq/openwire-client.js';
import { RawClient } from '../brokers/kafka/support/client.js';
import { batchOf } from '../brokers/kafka/support/records.js';
import { TestClient as RocketmqClient } from '../brokers/rocketmq/client.js';
import { GrpcClient } from '../brokers/rocketmq/grpc-client.js';
import { RawStomp } from '../clients/activemq/raw-stomp.mjs';
import { freePorts, TestCluster, until } from '../cluster/harness.js';
import { Issuer, newKey } from './issuer.js';

const LISTENERS = {
  kafka: listenKafka,
  amqp: listenAmqp,
  mqtt: listenMqtt,
  openwire: listenOpenWire,
  stomp: listenStomp,
  rocketmq: listenRocketmq,
  http: listenHttp,
};
const ports = {} as Record<keyof typeof LISTENERS, number>;
const passwordPorts = { ...ports };
const ops = { groups: ['ops'] };
let issuer: Issuer;
let cluster: TestCluster;
let node: Node;
/** The node's monotonic clock is behind the real one by `lostMs`, and stands still while `stoppedAt` is set. */
const clock = { lostMs: 0, stoppedAt: undefined as number | undefined };
const environment = { ...systemEnvironment, monotonic: () => clock.stoppedAt ?? performance.now() - clock.lostMs };

beforeAll(async () => {
  issuer = await Issuer.start();
  const machines = { ...amqpMachines, ...kafkaMachines, ...mqttMachines, ...rocketmqMachines };
  // With enforcement off, only the token limits its user.
  const tokens = { issuer: issuer.url, audience: 'varve' };
  cluster = await TestCluster.start(1, { machines, queueShards: 1, enforceAcls: 'off', tokens }, () => ({
    environment,
  }));
  node = cluster.node(1);
  for (const [name, listen] of Object.entries(LISTENERS)) {
    const second = { listen: { host: '127.0.0.1', port: (await freePorts(1))[0]! }, requireLogin: 'password' } as const;
    if (name === 'http') await listen(node, second);
    const named = name === 'http' ? {} : { listeners: [{ name: 'passwords', ...second }] };
    ports[name as keyof typeof ports] = (await listen(node, { authenticationTimeoutMs: 120_000, ...named })).port;
    passwordPorts[name as keyof typeof ports] = second.listen.port;
  }
  const rule = { who: 'Group:ops', may: 'all', on: 'all', name: '', isPrefix: false } as const;
  await node.access.change([
    { type: 'add-rule', rule },
    { type: 'add-rule', rule: { ...rule, who: 'Group:suspended', isDeny: true } },
    { type: 'set-user', name: 'root', password: 'eyJa.looks.like-a-token', tags: ['administrator'] },
  ]);
});
afterAll(async () => {
  await cluster.close();
  issuer.close();
  const log = JSON.stringify(cluster.events);
  expect(issuer.tokens.flatMap((token) => token.split('.')).filter((part) => log.includes(part))).toEqual([]);
  expect(log).not.toContain('"stack"');
});

async function bearer(client: RawClient, token: string, actAs = '') {
  await client.send(SaslHandshake, 1, { mechanism: 'OAUTHBEARER' });
  const authBytes = Buffer.from(`n,${actAs},\x01host=h\x01auth=Bearer ${token}\x01\x01`);
  return client.send(SaslAuthenticate, 2, { authBytes });
}

async function connectKafka(): Promise<RawClient> {
  const client = await RawClient.connect(ports.kafka);
  onTestFinished(() => client.close());
  return client;
}

async function connectAmqp(password: string, username = 'ignored') {
  const connection = await amqp.connect({ hostname: '127.0.0.1', port: ports.amqp, username, password });
  onTestFinished(() => connection.close().catch(() => {}));
  return connection.on('error', () => {});
}

const http = (path: string, init: RequestInit) => fetch(`http://127.0.0.1:${ports.http}${path}`, init);
const withBearer = (token: string) => ({ headers: { authorization: `Bearer ${token}` } });
const succeeds = (attempt: Promise<unknown>, refusal: RegExp) =>
  attempt.then(
    () => true,
    (error: Error) => (refusal.test(error.message) ? false : Promise.reject(error)),
  );

/** Logins by protocol. Each resolves with whether the token was accepted, and leaves its connection open. */
const LOGINS: Record<string, (token: string) => Promise<boolean>> = {
  'kafka OAUTHBEARER': async (token) => (await bearer(await connectKafka(), token)).errorCode === Errors.NONE,
  async 'kafka PLAIN'(token) {
    const client = await connectKafka();
    await client.send(SaslHandshake, 1, { mechanism: 'PLAIN' });
    return (
      (await client.send(SaslAuthenticate, 2, { authBytes: Buffer.from(`\0x\0${token}`) })).errorCode === Errors.NONE
    );
  },
  amqp: (token) => succeeds(connectAmqp(token), /ACCESS.REFUSED/),
  mqtt(password) {
    const options = { username: '', password, reconnectPeriod: 0 };
    // Unless retries are off, the promise never settles if the connection closes before CONNACK.
    const connecting = mqtt.connectAsync(`mqtt://127.0.0.1:${ports.mqtt}`, options, false);
    onTestFinished(async () => void (await connecting.catch(() => {}))?.end(true));
    return succeeds(connecting, /Bad username or password/);
  },
  openwire: (password) => succeeds(OpenWireClient.connect(ports.openwire, { password }), /SecurityException/),
  async stomp(passcode) {
    const client = await RawStomp.open(`127.0.0.1:${ports.stomp}`, { login: 'x', passcode });
    onTestFinished(() => void client.socket.destroy());
    return client.connected.command === 'CONNECTED';
  },
  rocketmq: async (token) => (await new RocketmqClient(ports.rocketmq).call(206, { SecurityToken: token })).code === 0,
  async 'rocketmq gRPC'(token) {
    const client = new GrpcClient(ports.rocketmq);
    client.headers = { 'x-mq-session-token': token };
    return (await client.code('NotifyClientTermination', {})) === Code.Ok;
  },
  'http Bearer': async (token) => (await http('/v1/topics', withBearer(token))).ok,
  'http Basic': async (token) =>
    (await http('/api/whoami', { headers: { authorization: `Basic ${btoa(`x:${token}`)}` } })).ok,
};
const CONNECTIONS = Object.entries(LOGINS).filter(([name]) => !name.startsWith('http'));

/** Points this test's clients of a protocol at its second listener, which refuses tokens. */
function requirePassword(name: keyof typeof ports): void {
  const usual = ports[name];
  ports[name] = passwordPorts[name];
  onTestFinished(() => {
    ports[name] = usual;
  });
}

/** With the wall clock stopped, a short-lived token is valid whenever it is checked, and its login ends soon after. */
function shortLived(claims: object = ops): Promise<string> {
  vi.useFakeTimers({ toFake: ['Date'] });
  onTestFinished(() => void vi.useRealTimers());
  return issuer.token({ ...claims, exp: Date.now() / 1000 + 0.1 });
}

/** Stops the node's monotonic clock for the rest of the test, so that no login expires while a slow machine works. */
function stopClock(): void {
  clock.stoppedAt = environment.monotonic();
  onTestFinished(
    () => void Object.assign(clock, { lostMs: performance.now() - clock.stoppedAt!, stoppedAt: undefined }),
  );
}

// This test comes first: a listener logs each kind of error at most once a second, and refused logins have the same code.
test('a connection is closed when its token expires', async () => {
  const token = await shortLived({ ...ops, sub: 'brief' });
  const dropped = () => {
    const expiries = cluster.events.filter(({ details }) => details['message'] === 'the token has expired');
    return [...new Set(expiries.map(({ details }) => details['listener']))];
  };
  // The token may expire before the client has received its login response.
  await Promise.allSettled(CONNECTIONS.map(([, logIn]) => logIn(token)));
  await until('every listener has closed a connection', () => dropped().length === 6, dropped);
});

test('every protocol accepts a valid token, and no forged, expired or foreign one', async () => {
  const valid = await issuer.token(ops);
  const [header, claims, signature] = valid.split('.');
  const encoded = (value: object) => Buffer.from(JSON.stringify(value)).toString('base64url');
  const tokens = {
    valid,
    otherKey: await issuer.token(ops, await newKey('first')),
    changed: `${header}.${(await issuer.token({ ...ops, sub: 'bob' })).split('.')[1]}.${signature}`,
    unsigned: `${encoded({ alg: 'none' })}.${claims}.`,
    hmac: await issuer.token(ops, {
      jwk: { alg: 'HS256', kid: 'first' },
      privateKey: Buffer.from(issuer.keys[0]!.jwk.x!),
    }),
    expired: await issuer.token({ ...ops, exp: Date.now() / 1000 - 1 }),
    otherIssuer: await issuer.token({ ...ops, iss: `${issuer.url}/other` }),
    otherAudience: await issuer.token({ ...ops, aud: 'other' }),
    storedUser: await issuer.token({ ...ops, sub: 'root' }),
  };
  // The logins run together, since each forged token waits for the next fetch of the keys.
  const logins = Object.entries(LOGINS).flatMap(([name, logIn]) =>
    Object.entries(tokens).map(async ([kind, token]) => ((await logIn(token)) ? `${name} ${kind}` : [])),
  );
  expect((await Promise.all(logins)).flat()).toEqual(Object.keys(LOGINS).map((name) => `${name} valid`));
});

test.each(Object.entries(LOGINS).filter(([name]) => name !== 'kafka OAUTHBEARER'))(
  '%s refuses a valid token on a listener that requires a password',
  async (name, logIn) => {
    requirePassword(name.split(' ')[0] as keyof typeof ports);
    expect(await logIn(await issuer.token(ops))).toBe(false);
  },
);

test('a Kafka listener that requires a password offers no OAUTHBEARER, and admits its users', async () => {
  requirePassword('kafka');
  expect(await (await connectKafka()).send(SaslHandshake, 1, { mechanism: 'OAUTHBEARER' })).toMatchObject({
    errorCode: Errors.UNSUPPORTED_SASL_MECHANISM,
    mechanisms: ['PLAIN', 'SCRAM-SHA-256', 'SCRAM-SHA-512'],
  });
  const client = await connectKafka();
  await client.send(SaslHandshake, 1, { mechanism: 'PLAIN' });
  const authBytes = Buffer.from('\0root\0eyJa.looks.like-a-token');
  expect((await client.send(SaslAuthenticate, 2, { authBytes })).errorCode).toBe(Errors.NONE);
});

test("a token's user has only what rules give it or its groups", async () => {
  const status = async (claims: Record<string, unknown>) =>
    (await http('/metrics', withBearer(await issuer.token(claims)))).status;
  expect([await status({}), await status(ops), await status({ groups: ['ops', 'suspended'] })]).toEqual([
    403, 200, 403,
  ]);
  const { headers } = await http('/v1/topics', withBearer('nonsense'));
  expect(headers.get('www-authenticate')).toContain('error="invalid_token"');
});

test("a quota counts the token's user, whatever name comes with the token", async () => {
  await node.quotas.change([{ user: 'limited', maxConnections: 0 }]);
  onTestFinished(() => node.quotas.change([{ user: 'limited', maxConnections: null }]));
  await connectAmqp(await issuer.token(ops), 'limited');
  const token = await issuer.token({ ...ops, sub: 'limited' });
  await expect(connectAmqp(token)).rejects.toThrow();
  expect(await LOGINS['rocketmq']!(token)).toBe(false);
  const client = await connectKafka();
  expect((await bearer(client, token)).errorCode).toBe(Errors.NONE);
  await expect(client.send(Metadata, 12, { topics: [] })).rejects.toThrow('closed');
});

test('a password that looks like a token still works', async () => {
  const headers = { authorization: `Basic ${btoa('root:eyJa.looks.like-a-token')}` };
  expect(await (await http('/api/whoami', { headers })).json()).toMatchObject({ name: 'root' });
  const client = await connectKafka();
  await client.send(SaslHandshake, 1, { mechanism: 'PLAIN' });
  const authBytes = Buffer.from('\0root\0eyJa.looks.like-a-token');
  expect(await client.send(SaslAuthenticate, 2, { authBytes })).toMatchObject({ errorCode: 0, sessionLifetimeMs: 0 });
});

test("creating a stored user with a token's user name closes that token's connections and denies its deferred writes", async () => {
  const token = await issuer.token({ ...ops, sub: 'carol' });
  const connection = await connectAmqp(token);
  const closed = new Promise((resolve) => connection.once('close', resolve));
  const { principal } = (await node.security.tokens!.verify(token)).accessAt('mqtt', '127.0.0.1');
  const mayProduce = () => node.security.accessOfPrincipal(principal).allows('produce', { type: 'queue', name: 'q' });
  expect(mayProduce()).toBe(true);
  await node.access.change([{ type: 'set-user', name: 'carol', tags: ['administrator'] }]);
  expect(mayProduce()).toBe(false);
  await closed;
});

test('Kafka re-authentication takes the lifetime and groups of the new token, and keeps the user', async () => {
  const client = await connectKafka();
  const topics = async () => (await client.send(Metadata, 12, { topics: null })).topics.length;
  const first = await bearer(client, await issuer.token(), 'a=alice');
  expect([Math.ceil(first.sessionLifetimeMs / 600_000), await topics()]).toEqual([6, 0]);
  const second = await bearer(client, await issuer.token({ ...ops, exp: Date.now() / 1000 + 7200 }));
  expect(Math.ceil(second.sessionLifetimeMs / 600_000)).toBe(12);
  expect(await topics()).toBeGreaterThan(0);
  expect((await bearer(client, await issuer.token({ sub: 'bob' }))).errorMessage).toContain('for the same user');
  await client.closed;
  expect((await bearer(await connectKafka(), await issuer.token(), 'a=root')).errorMessage).toContain(
    'authorization id',
  );
});

test('a busy Kafka connection is not served after its token has expired', async () => {
  const client = await connectKafka();
  await bearer(client, await shortLived());
  await until('it is closed', async () => !(await succeeds(client.send(Metadata, 12, { topics: [] }), /closed/)));
});

test('update-secret renews an AMQP login, with a token for the same user', async () => {
  const connection = await connectAmqp(await issuer.token(ops));
  const closed = new Promise((resolve) => connection.once('close', resolve));
  void connection.updateSecret(Buffer.from(await issuer.token({ ...ops, sub: 'bob' })), 'other').catch(() => {});
  expect(`${await closed}`).toContain('for the same user');
  const renewed = await connectAmqp(await issuer.token(ops));
  await renewed.updateSecret(Buffer.from(await issuer.token(ops)), 'renewal');
  await (await renewed.createChannel()).assertQueue('jobs');
  const ended = new Promise((resolve) => renewed.once('close', resolve));
  void renewed.updateSecret(Buffer.from(await shortLived()), 'renewal').catch(() => {});
  expect(`${await ended}`).toMatch(/CONNECTION.FORCED.*the token has expired/);
});

test('each protocol tells its client why a token was refused, and the first answer of OAUTHBEARER does', async () => {
  const password = await issuer.token({ aud: 'account' });
  const reason = 'invalid token: it is for another audience';
  const failures = async () => {
    const text = await (await http('/metrics', withBearer(await issuer.token(ops)))).text();
    return Number(/failed_logins_total\{[^}]*listener="kafka"[^}]*\} (\d+)/.exec(text)![1]);
  };
  const before = await failures();
  expect(await bearer(await connectKafka(), password)).toMatchObject({
    errorCode: Errors.SASL_AUTHENTICATION_FAILED,
    errorMessage: reason,
  });
  expect(await failures()).toBe(before + 1);
  await expect(connectAmqp(password)).rejects.toThrow(reason);
  const options = { protocolVersion: 5, username: 'any', password, reconnectPeriod: 0 } as const;
  const device = mqtt.connect(`mqtt://127.0.0.1:${ports.mqtt}`, options).on('error', () => {});
  onTestFinished(() => void device.end(true));
  const connack = await new Promise((resolve) => device.once('packetreceive', resolve));
  expect(connack).toMatchObject({ reasonCode: 0x86, properties: { reasonString: reason } });
  await expect(OpenWireClient.connect(ports.openwire, { password })).rejects.toThrow(reason);
});

test('a throttled AMQP publisher renews its token with an update-secret that is behind its messages', async () => {
  await node.quotas.change([{ user: 'throttled', produceBytesPerSecond: 1 }]);
  const claims = { ...ops, sub: 'throttled' };
  const connection = await connectAmqp(await issuer.token(claims));
  const channel = await connection.createConfirmChannel();
  await channel.assertQueue('throttled');
  const lasting = Buffer.from(await issuer.token(claims));
  const brief = await issuer.token({ ...claims, exp: Date.now() / 1000 + 60 });
  stopClock();
  vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + 57_100 });
  onTestFinished(() => void vi.useRealTimers());
  await connection.updateSecret(Buffer.from(brief), 'brief');
  vi.useRealTimers();
  for (let i = 0; i < 20; i++) channel.sendToQueue('throttled', Buffer.alloc(20_000, i));
  // The library writes the frames of its channels in turns, so the renewal would overtake most messages.
  await until('the messages are written', () => connection.connection.stream.bytesWritten > 400_000);
  const closed = new Promise((resolve) => connection.once('close', resolve));
  expect(await Promise.race([connection.updateSecret(lasting, 'lasting').then(() => 'renewed'), closed])).toBe(
    'renewed',
  );
  const other = await (await connectAmqp(await issuer.token(ops))).createChannel();
  expect((await other.checkQueue('throttled')).messageCount).toBeLessThanOrEqual(1);
  await node.quotas.change([{ user: 'throttled', produceBytesPerSecond: null }]);
  await channel.waitForConfirms();
  for (let i = 0; i < 20; i++)
    expect((await other.get('throttled')).content.equals(Buffer.alloc(20_000, i))).toBe(true);
  await channel.checkQueue('throttled');
});

test("a Kafka request that a quota has held back beyond the token's expiry does not prevent the renewal", async () => {
  await node.cluster.createTopic('held');
  await node.quotas.change([{ user: 'held', produceBytesPerSecond: 1000 }]);
  onTestFinished(() => node.quotas.change([{ user: 'held', produceBytesPerSecond: null }]));
  const client = await connectKafka();
  const claims = { ...ops, sub: 'held' };
  const produce = (bytes: number) => {
    const topicData = [{ name: 'held', partitionData: [{ records: batchOf(['x'.repeat(bytes)]) }] }];
    return client.send(Produce, 9, { acks: -1, timeoutMs: 30_000, topicData });
  };
  await bearer(client, await issuer.token(claims));
  stopClock();
  const { throttleTimeMs } = await produce(1100);
  expect(throttleTimeMs).toBeGreaterThan((await bearer(client, await shortLived(claims))).sessionLifetimeMs);
  const held = produce(1);
  clock.stoppedAt! += throttleTimeMs;
  expect((await held).responses[0]!.partitionResponses[0]!.errorCode).toBe(Errors.NONE);
  expect((await bearer(client, await issuer.token(claims))).errorCode).toBe(Errors.NONE);
});

test("the console's session ends when its token does", async () => {
  const logIn = async (password: string) => {
    const headers = { 'content-type': 'application/json' };
    const response = await http('/v1/login', {
      method: 'POST',
      headers,
      body: JSON.stringify({ user: 'x', password }),
    });
    expect(await response.json()).toMatchObject({ user: 'alice', isAdmin: true });
    return { headers: { cookie: response.headers.get('set-cookie')!.split(';')[0]! } };
  };
  const [long, short] = [await logIn(await issuer.token(ops)), await logIn(await shortLived())];
  await until('the session has ended', async () => (await http('/v1/topics', short)).status === 401);
  expect((await http('/v1/topics', long)).status).toBe(200);
});
