/** The rights of queue clients, by the names in their certificates. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { QueueClient } from '../../src/cli/queue/queue-client.js';
import { Admin, VarveError } from '../../src/main.js';
import { QueueLink } from '../../src/queue/client/queue-link.js';
import { openQueues, queueMachines } from '../../src/queue/main.js';
import { eventually, startCluster } from '../cluster/harness.js';
import { sharedDirectory } from '../temporary-directory.js';
import { Authority } from './authority.js';

const authority = new Authority(sharedDirectory());

async function start(rights: Record<string, string[]>) {
  const authorize = ({ names, operation, resource }) =>
    names.includes('CN:operator') ||
    names.some((name) => rights[name.replace('CN:', '')]?.includes(`${operation} ${resource?.name}`));
  const cluster = await startCluster(1, (id) => ({ tls: authority.node(id), machines: queueMachines(), authorize }));
  const engine = await openQueues(cluster.node(1), { shards: 1 });
  async function clientOf(name: string) {
    const queues = await openQueues({
      brokers: [`127.0.0.1:${cluster.peers[0].port}`],
      tls: authority.client(name),
      onEvent() {},
    });
    onTestFinished(() => queues.close());
    return queues;
  }
  function linkOf(name: string) {
    const link = new QueueLink({ brokers: [`127.0.0.1:${cluster.peers[0].port}`], tls: authority.client(name) });
    onTestFinished(() => link.close());
    return link;
  }
  return { engine, clientOf, linkOf, node: cluster.node(1), port: cluster.peers[0].port };
}

test('each call needs its right on its queue, and a refusal does not tell whether a queue exists', async () => {
  const { engine, clientOf } = await start({ web: ['produce mail'], worker: ['consume mail'], owner: ['admin mail'] });
  await engine.declare('mail');
  await engine.declare('secret');
  // Without the right admin, a revision resolves to the queue as it is.
  const revise = async (queues, name, settings) => {
    const { queue } = await queues.declare(name, settings);
    if (queue.settings.revision !== settings.revision) throw new VarveError('NOT_AUTHORIZED', 'not revised');
  };
  const calls = {
    declare: (queues, name) => queues.declare(name),
    stats: (queues, name) => queues.stats(name),
    publish: (queues, name) => queues.publish(name, { body: 'a' }),
    peek: (queues, name) => queues.peek(name, 1),
    work: async (queues, name) => (await queues.work(name, () => {})).stop(),
    purge: (queues, name) => queues.purge(name),
    findJob: (queues, name) => queues.findJob(name, 'a'),
    removeJob: (queues, name) => queues.removeJob(name, 'a'),
    revise: (queues, name) => revise(queues, name, { revision: 1 }),
    forward: (queues, name) => revise(queues, name, { revision: 2, deadLetter: { queue: 'failed' } }),
    delete: (queues, name) => queues.delete(name),
  };
  async function allowed(user: string, queue: string): Promise<string[]> {
    const queues = await clientOf(user);
    const names = [];
    for (const [name, call] of Object.entries(calls)) {
      const code = await call(queues, queue).then(
        () => undefined,
        (error) => error.code,
      );
      if (code === undefined) names.push(name);
      else expect(code, `${user} ${name} ${queue}`).toBe('NOT_AUTHORIZED');
    }
    return names;
  }
  expect(await allowed('web', 'mail')).toEqual(['declare', 'stats', 'publish']);
  expect(await allowed('worker', 'mail')).toEqual([
    'declare',
    'stats',
    'peek',
    'work',
    'purge',
    'findJob',
    'removeJob',
  ]);
  for (const queue of ['secret', 'missing']) expect(await allowed('owner', queue)).toEqual([]);
  expect(await allowed('owner', 'mail')).toEqual(['declare', 'stats', 'revise', 'delete']);
});

test('a redrive needs the right on its target', async () => {
  const { engine, clientOf } = await start({ support: ['consume failed'] });
  for (const name of ['failed', 'secret']) await engine.declare(name);
  await engine.publish('failed', { body: 'a' });
  const queues = await clientOf('support');
  await expect(queues.redrive('failed', { to: 'secret' })).rejects.toMatchObject({ code: 'NOT_AUTHORIZED' });
  expect(await engine.stats('failed')).toMatchObject({ ready: 1 });
});

test("a virtual topic's queue also needs the right on that topic", async () => {
  const [mine, theirs] = ['Consumer.shop.VirtualTopic.orders', 'Consumer.shop.VirtualTopic.salaries'];
  const { engine, clientOf } = await start({
    shop: [mine, theirs, 'VirtualTopic.orders'].map((name) => `consume ${name}`),
  });
  for (const name of [mine, theirs]) await engine.declare(name);
  const queues = await clientOf('shop');
  expect(await queues.peek(mine, 1)).toEqual([]);
  await expect(queues.peek(theirs, 1)).rejects.toMatchObject({ code: 'NOT_AUTHORIZED' });
});

test('a worker whose right is revoked gets no further job', async () => {
  const authorize = ({ names }) => names.includes('CN:worker');
  const cluster = await startCluster(1, (id) => ({ tls: authority.node(id), machines: queueMachines(), authorize }));
  const engine = await openQueues(cluster.node(1), { shards: 1 });
  await engine.declare('mail');
  const queues = await openQueues({
    brokers: [`127.0.0.1:${cluster.peers[0].port}`],
    tls: authority.client('worker'),
    onEvent() {},
  });
  const admin = new Admin({ node: cluster.node(1) });
  onTestFinished(() => Promise.all([queues.close(), admin.close()]));
  const bodies: string[] = [];
  await queues.work('mail', ({ message }) => void bodies.push(`${message.body}`));
  await engine.publish('mail', { body: 'before' });
  await eventually(() => expect(bodies).toEqual(['before']));

  const rule = { who: 'CN:worker', may: 'consume', on: 'queue', name: 'mail', isPrefix: false, isDeny: true };
  await admin.changeAccess([{ type: 'add-rule', rule }]);
  await engine.publish('mail', { body: 'after' });
  await eventually(async () => expect(await engine.stats('mail')).toMatchObject({ ready: 1, consumers: 0 }));
  expect(bodies).toEqual(['before']);
});

const SESSION = [0, 'a'.repeat(24)];

test('a revoked worker is told so, and its job returns, also if the response with that job was lost', async () => {
  const { engine, linkOf, node } = await start({ worker: ['consume mail'] });
  const { queue } = await engine.declare('mail');
  await engine.publish('mail', { body: 'job' });
  const link = linkOf('worker');
  const after = await link.call(['open', SESSION, 30_000, 'mail']);
  await link.call(['consume', SESSION, 1, queue.id, 1]);
  expect((await link.call(['poll', SESSION, after, 1000])).deliveries).toHaveLength(1);

  const admin = new Admin({ node });
  onTestFinished(() => admin.close());
  const rule = { who: 'CN:worker', may: 'consume', on: 'queue', name: 'mail', isPrefix: false, isDeny: true };
  await admin.changeAccess([{ type: 'add-rule', rule }]);
  expect(await link.call(['poll', SESSION, after, 1000])).toMatchObject({ deliveries: [], ended: [[1, 'denied']] });
  expect(await engine.peek('mail', 1)).toMatchObject([{ failures: 0 }]);
});

test.for(['drain', 'cancel'])(
  'a revoked worker that stops with %s returns the jobs that no handler has got, and keeps the others',
  async (call) => {
    const { engine, linkOf, node } = await start({ worker: ['consume mail', 'consume other'] });
    const link = linkOf('worker');
    const first = await link.call(['open', SESSION, 30_000, 'mail']);
    for (const [consumer, name] of ['mail', 'other'].entries()) {
      const { queue } = await engine.declare(name);
      for (const body of ['running', 'waiting']) await engine.publish(name, { body });
      await link.call(['consume', SESSION, consumer, queue.id, 2]);
    }
    const { deliveries, after } = await link.call(['poll', SESSION, first, 1000]);
    expect(deliveries).toHaveLength(4);
    // The consumer of another session has the same number.
    const neighbour = [0, 'b'.repeat(24)];
    await link.call(['open', neighbour, 30_000, 'other']);
    await link.call(['consume', neighbour, 0, (await engine.declare('other')).queue.id, 1]);
    await engine.publish('other', { body: 'running' });
    const [[neighbours]] = (await link.call(['poll', neighbour, after, 10_000])).deliveries;

    const admin = new Admin({ node });
    onTestFinished(() => admin.close());
    const rule = { who: 'CN:worker', may: 'consume', on: 'queue', name: 'mail', isPrefix: false, isDeny: true };
    await admin.changeAccess([{ type: 'add-rule', rule }]);
    await eventually(async () => expect((await link.call(['poll', SESSION, after, 0])).ended).toEqual([[0, 'denied']]));
    await link.call([call, SESSION, 0, deliveries[0][0]]);
    expect(await engine.peek('mail', 9)).toMatchObject([{ message: { body: Buffer.from('waiting') }, failures: 0 }]);
    // A settlement answers with the positions of the deliveries that the session no longer holds.
    expect(await link.call(['settle', SESSION, [['ack', deliveries.map(([number]) => number)]]])).toEqual([1]);
    expect(await link.call(['settle', neighbour, [['ack', [neighbours]]]])).toEqual([]);
  },
);

test('a client without a right cannot take the room of workers', async () => {
  const { engine, linkOf } = await start({});
  await engine.declare('mail');
  await expect(linkOf('stranger').call(['open', SESSION, 30_000, 'mail'])).rejects.toMatchObject({
    code: 'NOT_AUTHORIZED',
  });
});

test('a dead-letter target that keeps its messages in a topic needs the right on that topic', async () => {
  const { engine, clientOf } = await start({ owner: ['admin mail', 'consume mail', 'produce events'] });
  for (const name of ['mail', 'events']) await engine.declare(name);
  engine.topicQueues = {
    topicOf: ({ name }) => (name === 'events' ? 'orders' : undefined),
    authorize(requester, operation) {
      throw requester.refusal(operation, { type: 'topic', name: 'orders' });
    },
  };
  const revised = (await clientOf('owner')).declare('mail', { revision: 1, deadLetter: { queue: 'events' } });
  await expect(revised).rejects.toThrow(/produce on topic "orders" is denied/);
});

test("an operator's dead-letter target gets the letters of a queue whose declarer has no right on it", async () => {
  const { engine, clientOf, port } = await start({ app: ['admin mail', 'consume mail', 'produce failed'] });
  await (await clientOf('app')).declare('mail', { deadLetter: { queue: 'failed' } });
  const operator = new QueueClient({ brokers: [`127.0.0.1:${port}`], tls: authority.client('operator') });
  onTestFinished(() => operator.close());
  await operator.connect(false);
  await operator.change('alter', 'mail', { deadLetter: { queue: 'audit' } });
  await engine.publish('mail', { body: 'job' });
  await engine.work('mail', (job) => job.reject());
  await eventually(async () => expect(await engine.stats('audit')).toMatchObject({ ready: 1 }));
});

test('a client cannot name a queue without its right as the source of a dead letter', async () => {
  const { engine, clientOf } = await start({ mailer: ['produce mail', 'produce failed'] });
  for (const name of ['mail', 'payouts', 'failed']) await engine.declare(name);
  const queues = await clientOf('mailer');
  for (const deadLetterQueue of ['mail', 'payouts']) await queues.publish('failed', { body: 'a', deadLetterQueue });
  await engine.redrive('failed');
  const counts = await Promise.all(['mail', 'payouts', 'failed'].map(async (name) => (await engine.stats(name)).ready));
  expect(counts).toEqual([1, 0, 1]);
});

test("dead letters stop at a revoked right, if a revision has given an administrator's queue its target", async () => {
  const rights = { team: ['admin jobs', 'consume jobs', 'produce payments'] };
  const { engine, clientOf } = await start(rights);
  const { queue } = await engine.declare('jobs');
  await engine.declare('payments');
  await (await clientOf('team')).declare('jobs', { revision: 1, deadLetter: { queue: 'payments' } });
  async function rejectOne(expectedIn: string) {
    await engine.publish(queue, { body: 'a' });
    await (await engine.get(queue)).delivery.reject();
    await eventually(async () => expect(await engine.stats(expectedIn)).toMatchObject({ ready: 1 }));
  }
  await rejectOne('payments');
  rights.team.pop();
  await rejectOne('jobs/refused');
  expect(await engine.stats('payments')).toMatchObject({ ready: 1 });
});

test("a revision whose client cannot be stored does not give a queue the cluster's rights back", async () => {
  const rights = { team: ['admin jobs', 'consume jobs', 'produce audit', 'produce payments'] };
  const { engine, clientOf } = await start(rights);
  const { queue } = await engine.declare('jobs');
  for (const name of ['audit', 'payments']) await engine.declare(name);
  const queues = await clientOf('team');
  await queues.declare('jobs', { revision: 1, deadLetter: { queue: 'audit' } });
  vi.spyOn(engine.topology, 'add').mockRejectedValueOnce(new VarveError('INVALID_ARGUMENT', 'not stored'));
  await expect(queues.declare('jobs', { revision: 2, deadLetter: { queue: 'payments' } })).rejects.toThrow(
    'not stored',
  );
  rights.team.pop();
  await engine.publish(queue, { body: 'a' });
  await (await engine.get(queue)).delivery.reject();
  await eventually(async () => expect(await engine.stats('jobs/refused')).toMatchObject({ ready: 1 }));
  expect(await engine.stats('payments')).toMatchObject({ ready: 0 });
});

test('a worker without the right admin starts with a new revision, and is warned', async () => {
  const { engine, port } = await start({ worker: ['consume mail'] });
  await engine.declare('mail', { maxDeliveries: 5 });
  const onEvent = vi.fn();
  const queues = await openQueues({ brokers: [`127.0.0.1:${port}`], tls: authority.client('worker'), onEvent });
  onTestFinished(() => queues.close());
  const { queue } = await queues.declare('mail', { revision: 1, maxDeliveries: 8 });
  expect(queue.settings).toEqual({ maxDeliveries: 5 });
  expect(onEvent.mock.calls).toMatchObject([[{ details: { message: expect.stringMatching(/5, not 8.*admin/) } }]]);
});

test("the rights on a job queue cover its failed jobs' queue, unless somebody else has created that", async () => {
  const rightsOn = (name: string) => ['admin', 'produce', 'consume'].map((operation) => `${operation} ${name}`);
  const { engine, clientOf } = await start({
    app: [...rightsOn('mail'), ...rightsOn('taken')],
    stranger: ['consume x'],
  });
  await engine.declare('taken/failed');
  const [queues, stranger] = [await clientOf('app'), await clientOf('stranger')];
  const denied = { code: 'NOT_AUTHORIZED' };
  for (const name of ['mail', 'taken']) await queues.declare(name);
  expect(await queues.stats('mail/failed')).toMatchObject({ ready: 0 });
  await expect(queues.declare('mail/failed')).rejects.toMatchObject(denied);
  for (const name of ['mail', 'taken']) {
    const worker = await queues.work(name, (job) => job.reject('no'));
    await queues.publish(name, { body: name });
    await eventually(async () =>
      expect(await engine.stats(name === 'mail' ? 'mail/failed' : 'taken/refused')).toMatchObject({ ready: 1 }),
    );
    await worker.stop();
  }
  expect(await engine.stats('taken/failed')).toMatchObject({ ready: 0 });
  await expect(queues.peek('taken/failed', 1)).rejects.toMatchObject(denied);
  await expect(stranger.peek('mail/failed', 1)).rejects.toMatchObject(denied);
  expect(await queues.redrive('mail/failed')).toBe(1);
});
