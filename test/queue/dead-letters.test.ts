/** Dead letters that cannot be delivered at once, and resent messages, through the public API. */
import { expect, test } from 'vitest';
import {
  type DeadLetterRouter,
  openQueues,
  type Queue,
  type QueueEngine,
  type QueueSettings,
  queueMachines,
} from '../../src/queue/main.js';
import { until as poll, simulateCluster, sleep, type TestCluster } from '../cluster/harness.js';

let cluster: TestCluster;
let engine: QueueEngine;
const errors: string[] = [];
const until: typeof poll = (what, condition) => poll(what, () => sleep(100).then(condition));

/** Routes a dead letter to the queue that its body names. */
const byBody: DeadLetterRouter = ({ message }) => ({
  queues: [engine.topology.queue(`${message.body}`) ?? []].flat(),
  message,
  atLeastOnce: true,
});

async function open(): Promise<void> {
  engine = await openQueues(cluster.node(1), { onError: ({ message }) => errors.push(message) });
  engine.route('by body', byBody);
}

async function start(options = {}): Promise<void> {
  const machines = queueMachines({ snapshotBytes: 1024 });
  cluster = await simulateCluster(1, { heartbeatMs: 200, electionMs: 1000, machines, queueShards: 2, ...options });
  await open();
  await until('it is upgraded', () => cluster.node(1).cluster.view.featureLevel >= 6);
}

const declare = async (name: string, settings?: QueueSettings) => (await engine.declare(name, settings)).queue;
const expiring = (name: string, router: string, settings?: QueueSettings) =>
  declare(name, { ttlMs: 0, deadLetter: { router }, ...settings });
const publish = (queue: Queue, ...bodies: string[]) =>
  Promise.all(bodies.map((body) => engine.publish([queue], { body: Buffer.from(body) })));
const reported = (text: string) => until(text, () => errors.some((message) => message.includes(text)));

async function bodiesOf(name: string, count: number): Promise<string[]> {
  const queue = () => engine.topology.queue(name);
  await until(
    `${name} has ${count}`,
    async () => queue() !== undefined && (await engine.stats(queue()!)).ready >= count,
  );
  return (await engine.peek(queue()!, 1000)).map(({ message }) => `${message.body}`);
}

test('at-least-once dead letters wait for their target across a restart, count towards maxLength, and do not block others', async () => {
  await start();
  const source = await expiring('source', 'by body', { maxLength: 3, overflow: 'reject' });
  await declare('present');
  await publish(source, 'absent', 'absent', 'present');
  expect(await bodiesOf('present', 1)).toEqual(['present']);
  await reported('"source" are waiting for a target');
  await publish(source, 'never');
  const waiting = async () =>
    (await cluster.node(1).addedMetrics()).find(({ name }) => name === 'varve_queue_pending_dead_letters')!.samples;
  await until('all three wait', async () => (await waiting()).every(([count]) => count === 0));
  expect(await publish(source, 'present')).toEqual([false]);

  await cluster.stopNode(1);
  await cluster.startNode(1);
  await open();
  await declare('absent');
  expect(await bodiesOf('absent', 2)).toEqual(['absent', 'absent']);
  await expect(engine.delete(source, { ifEmpty: true })).rejects.toMatchObject({ code: 'QUEUE_NOT_EMPTY' });
  expect(await engine.purge(source)).toBe(1);
});

test('a dead letter whose target queue is deleted in transit waits until it is recreated', async () => {
  await start();
  const first = await declare('replaced');
  let deleted: Promise<unknown> | undefined;
  engine.route('deleting', (letter) => {
    deleted ??= engine.delete(first);
    return byBody(letter);
  });
  await publish(await expiring('hasty', 'deleting'), 'replaced');
  await reported('"hasty" are waiting for a target');
  await deleted;
  await declare('replaced');
  expect(await bodiesOf('replaced', 1)).toEqual(['replaced']);
});

test('waiting dead letters are set aside when their queue deletes itself', async () => {
  await start();
  const source = await expiring('passing', 'by body', { autoDelete: true });
  await publish(source, 'nowhere');
  await reported('"passing" are waiting for a target');
  await (await engine.consume(source, { onDelivery() {} })).cancel();
  expect(await bodiesOf('passing/refused', 1)).toEqual(['nowhere']);
});

test('dead letters that a router cannot process are set aside; a single routing failure is retried in order', async () => {
  await start();
  const queues = [await declare('good')];
  let hasFailed = false;
  engine.route('picky', ({ message }) => {
    const text = `${message.body}`;
    if (text === 'throws' || (text === 'flaky' && !hasFailed)) {
      hasFailed = true;
      throw new Error(`cannot route ${text}`);
    }
    if (text === 'nothing') return undefined as never;
    if (text === 'bad record')
      return { partition: cluster.node(1).partition('events', 0), record: { timestamp: Infinity, value: text } };
    return { queues, message: text === 'invalid' ? { ...message, properties: { long: 2n ** 63n } } : message };
  });
  const source = await expiring('odd', 'picky');
  await publish(source, 'flaky', 'a');
  await bodiesOf('good', 2);
  await publish(source, 'throws', 'invalid', 'b', 'nothing', 'bad record', 'c');
  expect(await bodiesOf('good', 4)).toEqual(['flaky', 'a', 'b', 'c']);
  expect(await bodiesOf('odd/refused', 4)).toEqual(['throws', 'invalid', 'nothing', 'bad record']);
  await reported('moved to queue "odd/refused": cannot route throws');
});

test('a queue deduplicates the resends of 1,200 producers, and accepts the resend of a message that it had refused', async () => {
  await start();
  const send = (queue: Queue, producer: string, sequence: number, body = '') =>
    engine.publish([queue], { body: Buffer.from(body), producer, sequence });
  // More than the 1,024 recent producers, so that some move to the archive.
  const busy = await declare('busy');
  for (let round = 0; round < 2; round++)
    await Promise.all(Array.from({ length: 1200 }, (_, i) => send(busy, `${i}`, 1)));
  expect(await engine.stats(busy)).toMatchObject({ ready: 1200 });

  const small = await declare('small', { maxBytes: 4, overflow: 'reject' });
  const sendAll = () => Promise.all(['a', 'long', 'b'].map((body, i) => send(small, 'p', i, body)));
  expect(await sendAll()).toEqual([true, false, true]);
  expect(await sendAll()).toEqual([true, false, true]);
  await engine.purge(small);
  expect([await sendAll(), await sendAll()].flat()).not.toContain(false);
  expect(await bodiesOf('small', 1)).toEqual(['long']);
});
