/** Iterating over a partition, aborting calls that wait, and `await using`. */
import { getEventListeners } from 'node:events';
import { expect, test } from 'vitest';
import { appenderOf } from '../../../src/topic-access/appender.js';
import { Admin, Consumer, Producer } from '../../../src/main.js';
import { batchOf, eventually, simulateCluster, sleep, until } from '../harness.js';
import { startMachines } from '../machine/machine-cluster.js';

const topic = 'events';
const topics = [{ name: topic }];

async function valuesOf(records: AsyncIterable<{ value: Buffer | null }>, values: string[] = []): Promise<string[]> {
  for await (const { value } of records) values.push(String(value));
  return values;
}

test('a follower iterates over each record once through the loss of the leader, until it stops', async () => {
  const cluster = await simulateCluster(3, { topics });
  const node = cluster.node(2);
  await eventually(() => node.cluster.transferLeadership(topic, 0, 1));
  const seen: string[] = [];
  const ended = valuesOf(node.records(topic, 0), seen).catch((error) => error);
  await using producer = new Producer({ node }, cluster.runtime);
  const [a, b] = await Promise.all(['a', 'b'].map((value) => producer.send({ topic, value })));
  await cluster.stopNode(1);
  expect(await valuesOf(node.records(topic, 0, { from: b!.offset, to: 'end' }))).toEqual(['b']);
  expect(await valuesOf(node.records(topic, 0, { to: b!.offset }))).toEqual(['a']);
  const c = await producer.send({ topic, value: 'c' });
  await until('all have arrived', () => seen.includes('c'));
  await eventually(() => node.partition(topic, 0, { forward: true }).deleteBefore(c.offset));
  await expect(node.records(topic, 0, { from: a!.offset }).next()).rejects.toMatchObject({
    code: 'OFFSET_OUT_OF_RANGE',
  });
  await cluster.stopNode(2);
  expect(await ended).toMatchObject({ code: 'CLOSED' });
  expect(seen).toEqual(['a', 'b', 'c']);
});

test('a signal ends the calls that wait for a lost majority, and an aborted poll skips nothing', async () => {
  const code = () => ({ apply: (_: null) => 0, answer: (_: null) => 0, snapshot: () => 0, restore() {} });
  const { cluster, on } = await startMachines(2, () => code, { topics });
  const node = cluster.node(1);
  await eventually(() => node.cluster.transferLeadership(topic, 0, 1));
  await using producer = new Producer({ node }, cluster.runtime);
  await using consumer = new Consumer({ node, topic }, cluster.runtime);
  node.channel('mute').serve(() => new Promise(() => {}));
  await cluster.stopNode(2);
  const aborter = new AbortController();
  const options = { signal: aborter.signal };
  const calls = [
    node.partition(topic, 0).append(batchOf('a'), options),
    producer.send({ topic, value: 'a' }, options),
    appenderOf(node, topic, 0).append([{ value: Buffer.from('a') }], options),
    node.partition(topic, 0).offsetFor('end', undefined, options),
    node.partition(topic, 0, { forward: true }).offsetFor('end', undefined, options),
    producer.flush(options),
    consumer.poll(options),
    node.records(topic, 0, options).next(),
    node.cluster.ensureTopic('other', {}, options),
    node.channel('mute').request(1, null, options),
    on(1).submit(null, undefined, options),
    on(1).ask(null, options),
    on(1).session().ask(null, options),
    on(1).local!.applied(1000, options),
  ].map((call) => call.catch((reason) => reason));
  await sleep(20);
  aborter.abort('enough');
  expect(await Promise.all(calls)).toEqual(calls.map(() => 'enough'));
  await expect(producer.send({ topic, value: 'never' }, options)).rejects.toBe('enough');
  await expect(appenderOf(node, topic, 0).append([{ value: Buffer.from('never') }], options)).rejects.toBe('enough');
  await cluster.startNode(2);
  await appenderOf(node, topic, 0).append([{ value: Buffer.from('a') }]);
  await producer.send({ topic, value: 'last' });
  const polled: string[] = [];
  while (!polled.includes('last')) polled.push(...(await consumer.poll()).map(({ value }) => String(value)));
  expect(polled).toEqual(['a', 'a', 'a', 'a', 'last']);
});

test('leaving an `await using` block closes the clients and the node', async () => {
  const cluster = await simulateCluster(1, { topics });
  let calls: (() => Promise<unknown>)[];
  {
    await using node = cluster.node(1);
    await using admin = new Admin({ node }, cluster.runtime);
    await using producer = new Producer({ node }, cluster.runtime);
    await using consumer = new Consumer({ node, topic }, cluster.runtime);
    calls = [
      () => node.cluster.sync(),
      () => admin.metadata(),
      () => producer.send({ topic, value: '' }),
      () => consumer.poll(),
    ];
  }
  for (const call of calls) await expect(call()).rejects.toMatchObject({ code: 'CLOSED' });
});

test("an Admin's signal ends its calls, and they are not sent again", async () => {
  const cluster = await simulateCluster(2, { topics });
  const aborter = new AbortController();
  const options = { node: cluster.node(1), signal: aborter.signal };
  await new Admin(options, cluster.runtime).close();
  expect(getEventListeners(aborter.signal, 'abort')).toEqual([]);
  const admin = new Admin(options, cluster.runtime);
  const rates = admin.measureRates(1e9);
  await sleep(1000);
  await cluster.stopNode(2);
  await sleep(5000);
  const calls = [
    rates,
    admin.deleteTopic(topic),
    admin.waitForLeader(topic, 0),
    admin.describeGroups(),
    admin.status(2),
  ];
  const codes: string[] = [];
  for (const call of calls) call.catch(({ code }) => codes.push(code));
  await sleep(20);
  aborter.abort(new Error('enough'));
  await sleep(1);
  expect(codes).toEqual(calls.map(() => 'CLOSED'));
  expect(() => new Admin(options, cluster.runtime)).toThrow('enough');
  await cluster.startNode(2);
  await sleep(5000);
  await using other = new Admin({ node: options.node }, cluster.runtime);
  expect(await other.listTopics()).toMatchObject(topics);
});

test("leaving a `using` block ends a machine's session after its commands, and a fetch session's wait", async () => {
  const seen: string[] = [];
  const code = () => ({
    apply: (text: string) => seen.push(text),
    sessionEnded: () => seen.push('ended'),
    snapshot: () => 0,
    restore() {},
  });
  const { cluster, on } = await startMachines(1, () => code);
  {
    await using session = on(1).session();
    using fetches = cluster.node(1).cluster.fetchSession();
    void session.submit('applied');
    void fetches.wait({ maxWaitMs: 30_000 }).then(() => seen.push('woken'));
  }
  expect(seen).toEqual(['woken', 'applied', 'ended']);
});
