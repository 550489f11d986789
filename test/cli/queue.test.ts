// `varve queue` and the queue metrics, on one node.
import { expect, test, vi } from 'vitest';
import { QueueClient } from '../../src/cli/queue/queue-client.js';
import { openQueues, queueMachines } from '../../src/queue/main.js';
import { serveClients } from '../../src/queue/service/serve-clients.js';
import { freePorts, startCluster, until } from '../cluster/harness.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { varve as run, startVarve } from './varve.js';

test('an operator lists, inspects, redrives and purges queues, and sees their metrics', async () => {
  const cluster = await startCluster(1, { machines: queueMachines() });
  vi.stubEnv('VARVE_BROKERS', `127.0.0.1:${cluster.peers[0]!.port}`);
  const varve = async (...args: string[]) => {
    const { code, stdout, stderr } = await run('queue', ...args);
    return code === 0 ? stdout : `${stdout}exit ${code}: ${stderr}`;
  };
  expect(await varve('list')).toMatch(/exit 1: .*this cluster has no queues/);

  const engine = await openQueues(cluster.node(1), { shards: 2 });
  const name = 'jobs\u001b[2J';
  const { queue } = await engine.declare(name, { deadLetter: { queue: 'failed' }, deduplicationMs: 3_600_000 });
  for (const body of [Buffer.from('first'), Buffer.of(0xff)]) {
    await engine.publish([queue], { body, id: `${body}`, properties: { long: 1n } });
    await (await engine.get(queue))!.delivery.reject();
  }
  const failed = () => engine.topology.queue('failed')!;
  await until('both are dead', async () => failed() !== undefined && (await engine.stats(failed())).ready === 2);
  await engine.publish([failed()], { body: Buffer.from('stray') });

  const list = await varve('list');
  const described = await varve('describe', name, '--json');
  const peeked = await varve('peek', 'failed', '--json', '--count', '2');
  expect(list).toMatch(/failed\W+3\W+0\W+0\W+0\W+\d+ s[\s\S]*jobs\\u001b\[2J\W+0/);
  expect(JSON.parse(described)).toMatchObject({ name, ready: 0, oldestAt: null, settings: queue.settings });
  expect(JSON.parse(peeked)).toMatchObject([
    { body: 'first', deadLetterQueue: name, deadLetterReason: 'rejected', properties: { long: '1' } },
    { body: '/w==', bodyEncoding: 'base64', bodyBytes: 1 },
  ]);
  expect(await varve('peek', 'nothing')).toMatch(/exit 1: .*queue "nothing" does not exist/);

  expect(await varve('redrive', 'failed')).toMatch(
    /^moved 2 messages from "failed"\nexit 1: .*is not a dead letter.*--to/,
  );
  expect(await engine.peek(failed(), 9)).toMatchObject([{ redeliveries: 0 }]);
  await engine.get(queue);
  const metrics = await cluster.node(1).addedMetrics();
  const value = (metric: string) =>
    metrics
      .find((each) => each.name === `varve_queue_${metric}`)!
      .samples.find(([, labels]) => labels!['queue'] === name)![0];
  expect([value('ready_messages'), value('unacknowledged_messages')]).toEqual([1, 1]);
  expect(value('oldest_age_seconds')).toBeGreaterThan(0);
  expect(await varve('purge', 'failed')).toBe('purged 1 message from "failed"\n');
});

test("an operator can neither create a queue with a reserved name nor change a broker's own queue", async () => {
  const cluster = await startCluster(1, { machines: queueMachines(), topics: [] });
  const [engine, admin] = [await openQueues(cluster.node(1), { shards: 1 }), cluster.admin()];
  for (const name of ['amq.a', '@shop/amq.a', '@jms:durable/a', '@%2F/a', '@shop/', 'é'.repeat(128)])
    await expect(admin.createQueue(name), name).rejects.toThrow('expected NAME or @VHOST/NAME, of up to 255 bytes');
  for (const name of ['a'.repeat(255), '@shop/a', '@%2F/@a']) expect(await admin.createQueue(name)).toBe(true);
  for (const name of ['@jms:scheduled', '@%2F:delayed', '@jms:durable/a']) await engine.declare(name);
  for (const name of ['@jms:scheduled', '@%2F:delayed'])
    await expect(admin.deleteQueue(name), name).rejects.toThrow('is internal');
  await admin.deleteQueue('@jms:durable/a');
});

test("a node without a broker's listener creates its first queue on request, and an operator changes its retries", async () => {
  const broker = `127.0.0.1:${(await freePorts(1))[0]}`;
  await startVarve(
    'node',
    '--id',
    '1',
    '--cluster-id',
    'a',
    '--data',
    temporaryDirectory(),
    '--format-if-missing',
    '--listen',
    broker,
  );
  const varve = (...args: string[]) => run('queue', ...args, '--broker', broker);
  const queues = await openQueues({ brokers: [broker] });
  await expect(queues.publish('mail', { body: 'a' })).rejects.toMatchObject({ code: 'UNKNOWN_QUEUE' });
  expect(await varve('list')).toMatchObject({ code: 1, stderr: expect.stringContaining('this cluster has no queues') });

  expect(await varve('create', 'mail', '--max-deliveries', '2', '--ack-timeout-ms', '500')).toMatchObject({ code: 0 });
  await queues.publish('mail', { body: 'kept' });
  const changes = ['--backoff-ms', '10, 20', '--ack-timeout-ms', 'none', '--dead-letter-queue', 'failed'];
  expect((await varve('alter', 'mail', ...changes)).stdout).toMatch(
    /revision: 1\nmaxDeliveries: 2\nbackoffMs: \[10,20\]\ndeadLetter/,
  );
  const { ready, settings } = JSON.parse((await varve('describe', 'mail', '--json')).stdout);
  expect([ready, settings]).toEqual([
    1,
    { revision: 1, maxDeliveries: 2, backoffMs: [10, 20], deadLetter: { queue: 'failed' } },
  ]);
  expect(await varve('alter', 'mail')).toMatchObject({ code: 2, stderr: expect.stringContaining('give a setting') });
  await queues.close();
});

test.for([{ isDeclaredAgain: false }, { isDeclaredAgain: true }])(
  'alter neither creates nor changes another queue if its own is deleted meanwhile (declared again: $isDeclaredAgain)',
  async ({ isDeclaredAgain }) => {
    const cluster = await startCluster(1, { machines: queueMachines(), topics: [] });
    const engine = await openQueues(cluster.node(1), { shards: 1 });
    await engine.declare('mail');
    // The command reads the current settings before it writes the new ones.
    vi.spyOn(engine, 'withRevision').mockImplementationOnce(async (queue) => {
      await engine.delete('mail');
      if (isDeclaredAgain) await engine.declare('mail');
      return queue;
    });
    const broker = `127.0.0.1:${cluster.peers[0].port}`;
    const altered = await run('queue', 'alter', 'mail', '--max-deliveries', '1', '--broker', broker);
    expect(altered).toMatchObject({ code: 1, stderr: expect.stringContaining('has been deleted') });
    const { isNew, queue } = await engine.declare('mail');
    expect([isNew, queue.settings]).toEqual([!isDeclaredAgain, {}]);
  },
);

test('alter does not overwrite a revision that has come in between', async () => {
  const cluster = await startCluster(1, { machines: queueMachines(), topics: [] });
  const engine = await openQueues(cluster.node(1), { shards: 1 });
  await engine.declare('mail');
  vi.spyOn(engine, 'withRevision').mockImplementationOnce(async (queue) => {
    await engine.declare('mail', { revision: 1, maxDeliveries: 9 });
    return queue;
  });
  const broker = `127.0.0.1:${cluster.peers[0].port}`;
  const altered = await run('queue', 'alter', 'mail', '--max-deliveries', '1', '--broker', broker);
  expect(altered).toMatchObject({ code: 1, stderr: expect.stringContaining('changed by another client') });
  expect((await engine.declare('mail')).queue.settings).toMatchObject({ revision: 1, maxDeliveries: 9 });
});

test('redrive does not go on with a new queue of its name', async () => {
  const cluster = await startCluster(1, { machines: queueMachines(), topics: [] });
  const engine = await openQueues(cluster.node(1), { shards: 1 });
  for (const name of ['mail', 'failed']) await engine.declare(name);
  await engine.publish('failed', { body: 'old' });
  const { change } = QueueClient.prototype;
  vi.spyOn(QueueClient.prototype, 'change').mockImplementationOnce(async function (...args) {
    await engine.delete('failed');
    await engine.declare('failed');
    await engine.publish('failed', { body: 'new' });
    return change.apply(this, args);
  });
  const broker = `127.0.0.1:${cluster.peers[0].port}`;
  const redriven = await run('queue', 'redrive', 'failed', '--to', 'mail', '--broker', broker);
  expect(redriven).toMatchObject({ code: 1, stderr: expect.stringContaining('has been deleted') });
  expect([await engine.stats('failed'), await engine.stats('mail')]).toMatchObject([{ ready: 1 }, { ready: 0 }]);
});

test('the first queue is refused while a node could not hold it', async () => {
  const cluster = await startCluster(2, (id) => ({ machines: id === 1 ? queueMachines() : {}, topics: [] }));
  serveClients(cluster.node(1), () => openQueues(cluster.node(1))).openOnDemand();
  const queues = await openQueues({ brokers: [`127.0.0.1:${cluster.peers[0].port}`] });
  await expect(queues.declare('mail')).rejects.toThrow('node 2 cannot hold any');
  await expect(cluster.admin().createQueue('mail')).rejects.toThrow('node 2 cannot hold any');
  expect(cluster.node(1).cluster.view.topic('__queue_shards')).toBeUndefined();
  await queues.close();
});
