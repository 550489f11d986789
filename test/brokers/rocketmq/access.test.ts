/** Signatures and ACLs. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { formatCredential } from '../../../src/access/users.js';
import { deriveCredential } from '../../../src/listener/scram.js';
import { listenRocketmq, type RocketmqListener, rocketmqMachines } from '../../../src/exports/rocketmq.js';
import { TestCluster } from '../../cluster/harness.js';
import { sharedDirectory } from '../../temporary-directory.js';
import { sendFields, TestClient } from './client.js';

const folder = sharedDirectory();
const [accessFile, usersFile] = [join(folder, 'access.yaml'), join(folder, 'users.yaml')];
let cluster: TestCluster;
let listener: RocketmqListener;

beforeAll(async () => {
  const scram = formatCredential('SCRAM-SHA-256', await deriveCredential('SCRAM-SHA-256', 'secret'));
  const users = {
    app: { scram, signingSecret: 'secret' },
    hashed: { scram },
    'no-topic': { password: 'secret' },
    'no-group': { password: 'secret' },
  };
  const rules = [
    { who: 'User:app', may: ['produce', 'consume'], topics: ['orders', 'new'], groups: 'g', transactionalIds: 'g' },
    { who: 'User:no-topic', may: ['produce', 'consume', 'admin'], groups: '*', transactionalIds: '*' },
    { who: 'User:no-group', may: ['produce', 'consume', 'admin'], topics: 'orders' },
  ];
  writeFileSync(usersFile, JSON.stringify({ users }), { mode: 0o600 });
  writeFileSync(accessFile, JSON.stringify({ rules }));
  cluster = await TestCluster.start(1, {
    topics: [],
    queueShards: 1,
    machines: rocketmqMachines,
    accessFile,
    usersFile,
  });
  listener = await listenRocketmq(cluster.nodes[0]!, { autoCreateTopics: true, authenticationTimeoutMs: 120_000 });
  await listener.ready;
  await cluster.nodes[0]!.cluster.createTopic('orders');
});

afterAll(async () => {
  await listener.close();
  await cluster.close();
});

const as = (user: string): TestClient => new TestClient(listener.port, [user, 'secret']);

test.each([
  ['no signature', undefined],
  ['a wrong secret', ['app', 'guess']],
  ['an unknown user', ['nobody', '']],
  ['a user who has only a hash', ['hashed', 'secret']],
  ['that user with an empty secret', ['hashed', '']],
] as const)('%s is refused and disconnected, also after a valid request', async (_, credentials) => {
  const known = as('app');
  expect((await known.call(105, { topic: 'orders' })).code).toBe(0);
  known.credentials = credentials;
  for (const client of [known, new TestClient(listener.port, credentials)]) {
    expect((await client.request(105, { topic: 'orders' })).code).toBe(16);
    await client.closed;
  }
});

test("a connection's first request may be large", async () => {
  expect((await as('app').send('orders', 'x'.repeat(200_000))).code).toBe(0);
});

test('each request needs the rights for its topic and its group', async () => {
  const app = as('app');
  await app.send('orders', 'x');
  const offset = `${(await app.pull('orders', 0, { consumerGroup: 'g' })).body.readBigInt64BE(28)}`;
  const half = await app.prepare('orders', 'half', 'g');
  const queue = { topic: 'orders', queueId: 0, consumerGroup: 'g' };
  const pull = { ...queue, queueOffset: 0, maxMsgNums: 1, sysFlag: 4 };
  const locks = { consumerGroup: 'g', clientId: 'c', mqSet: [{ topic: 'orders', brokerName: 'varve', queueId: 0 }] };
  const rows: [needs: string, ...request: Parameters<TestClient['call']>][] = [
    ['topic', 105, queue],
    ['topic', 310, sendFields('orders')],
    ['topic group', 310, sendFields('orders', { TRAN_MSG: true, PGROUP: 'g' })],
    ['group', 310, sendFields('%RETRY%g')],
    ['group', 37, { ...half, commitOrRollback: 0 }],
    ['topic group', 11, pull],
    ['group', 11, { ...pull, topic: '%RETRY%g' }],
    ['topic group', 14, queue],
    ['topic group', 15, { ...queue, commitOffset: 0 }],
    ...[29, 30, 31, 32].map((code): (typeof rows)[number] => ['topic', code, { ...queue, timestamp: 0 }]),
    ['topic', 33, { offset }],
    ['topic group', 36, { offset, group: 'g', delayLevel: -1 }],
    ['group', 34, {}, { clientID: 'c', consumerDataSet: [{ groupName: 'g' }] }],
    ['group', 38, queue],
    ['group', 35, { ...queue, clientID: 'c' }],
    ['topic group', 41, {}, locks],
    ['topic group', 42, {}, locks],
  ];
  const clients = { nothing: app, topic: as('no-topic'), group: as('no-group') };
  for (const [needs, ...request] of rows) {
    for (const [lacks, client] of Object.entries(clients)) {
      const isRefused = (await client.call(...request)).code === 16;
      expect(isRefused, `request ${request[0]} without ${lacks}`).toBe(needs.includes(lacks));
    }
  }
});

test('creating and deleting a topic needs admin, also through a send', async () => {
  const app = as('app');
  expect((await app.send('new', 'x')).code).toBe(16);
  expect((await app.call(17, { topic: 'new', readQueueNums: 1, writeQueueNums: 1, perm: 6 })).code).toBe(16);
  for (const topic of ['orders', '%RETRY%g']) expect((await app.call(215, { topic })).code).toBe(16);
});
