/**
 * The buffers that the public API hands out are the application's. Each is overwritten here, and the stored data is then read again. A
 * write to mapped memory would kill this process, and one to a shared copy would change the second read.
 */
import { describe, expect, onTestFinished, test } from 'vitest';
import { appenderOf } from '../src/exports/broker.js';
import { Consumer, decodePage, decodeRead } from '../src/main.js';
import { isMapped } from '../src/disk/mapped-buffers.js';
import { type Delivery, openQueues, queueMachines } from '../src/queue/main.js';
import { startCluster, until } from './cluster/harness.js';
import { requireAddon } from './requirements.js';
import { openStore } from './store/small-store.js';
import { clientTable, localTable, tableOf } from './table/tables.js';
import { temporaryDirectory } from './temporary-directory.js';

const SMALL = Buffer.from('small');
const TOPIC = { maxBatchBytes: 4 * 2 ** 20 };

/** Checks that each read gives the expected buffers, also after those of all earlier reads were overwritten. */
async function overwrite(expected: Buffer[], reads: Record<string, () => Promise<Buffer[]>>) {
  for (const [name, read] of [...Object.entries(reads), ...Object.entries(reads)]) {
    const buffers = await read();
    expect(
      buffers.map((each, i) => each.equals(expected[i])),
      name,
    ).toEqual(expected.map(() => true));
    for (const each of buffers) each.fill(0);
  }
}

async function firstOf<T>(items: AsyncIterable<T>): Promise<T> {
  for await (const item of items) return item;
}

describe.each([100, 2000, 10_000, 2 ** 20])('a payload of %i bytes can be overwritten', (bytes) => {
  const payload = Buffer.alloc(bytes, 'payload');

  test('in the messages of a queue', async () => {
    const cluster = await startCluster(1, { topics: [], machines: queueMachines(), queueShards: 1 });
    const engine = await openQueues(cluster.node(1));
    const { queue } = await engine.declare('jobs', { tickets: true });
    const ticket = await engine.deposit(queue, { body: payload, header: SMALL });
    const buffersOf = ({ message }) => [message.body, message.header];
    const putBack = async (delivery) => {
      expect(delivery.message).toBe(delivery.message);
      await delivery.requeue();
      return buffersOf(delivery);
    };
    const filter = ({ body, header }) => body.equals(payload) && !!body.fill(0) && !!header.fill(0);
    const consume = async (options) => {
      let delivery: Delivery | undefined;
      const consumer = await engine.consume(queue, { ...options, onDelivery: (each) => (delivery = each) });
      await until('it is delivered', () => delivery !== undefined);
      await consumer.cancel();
      return putBack(delivery);
    };
    await overwrite([payload, SMALL], {
      get: async () => putBack((await engine.get(queue)).delivery),
      'get with a filter': async () => putBack((await engine.get(queue, { filter })).delivery),
      consume: () => consume({}),
      'consume with a filter': () => consume({ filter }),
      peek: async () => buffersOf((await engine.peek(queue, 1))[0]),
      browse: async () => buffersOf(await firstOf(engine.browse(queue))),
      find: async () => buffersOf(await engine.find(queue, ticket)),
    });
  });

  test('in records', async () => {
    const cluster = await startCluster(1, { topics: [{ name: 'events', ...TOPIC }] });
    const node = cluster.node(1);
    const store = await openStore(temporaryDirectory(), { create: true });
    onTestFinished(() => store.close());
    const log = await store.openLog('events', 0, TOPIC);
    const record = { key: SMALL, value: payload, headers: [{ key: 'name', value: SMALL }] };
    const [{ baseOffset }] = await Promise.all([appenderOf(node, 'events', 0).append([record]), log.append([record])]);
    const buffersOf = ({ key, value, headers }) => [key, value, headers[0].value];
    const read = () => node.partition('events', 0).read(baseOffset);
    const poll = async (where) => {
      const consumer = new Consumer({ ...where, topic: 'events', from: 'earliest' });
      return buffersOf(await firstOf(consumer).finally(() => consumer.close()));
    };
    await overwrite([SMALL, payload, SMALL], {
      'log.read': async () => buffersOf((await log.read(0)).records[0]),
      'node.records': async () => buffersOf(await firstOf(node.records('events', 0))),
      decodeRead: async () => buffersOf((await decodeRead(await read()))[0]),
      decodePage: async () => buffersOf(decodePage(await read(), 1).records[0]),
      'a consumer in the process': () => poll({ node }),
      'a remote consumer': () => poll({ brokers: cluster.brokers }),
    });
  });

  test("in a state machine's arguments", async () => {
    const seen: boolean[] = [];
    const take = (buffer: Buffer) => {
      seen.push(buffer.equals(payload));
      buffer.fill(0);
    };
    const machine = () => ({
      apply(command, { body, offset }) {
        for (const each of [command, body]) take(each);
        return offset;
      },
      answer: take,
      releaseTo: () => 0,
      snapshot: () => payload,
      restore: take,
    });
    const topics = [{ name: 'state', machine: 'any', ...TOPIC }];
    const cluster = await startCluster(1, { topics, machines: { any: machine } });
    const handle = () => cluster.node(1).machine('state', 0);
    const offset = await handle().submit(payload, payload);
    await handle().ask(payload);
    await overwrite([payload], {
      read: async () => [await handle().local.read(offset)],
      readBodies: () => handle().local.readBodies([offset]),
    });
    await handle().local.snapshot();
    await handle().submit(payload, payload);
    await cluster.stopNode(1);
    await cluster.startNode(1);
    await handle().ask(payload);
    expect(seen).toEqual(Array(9).fill(true));
  });

  test('in the values of a table', async () => {
    const cluster = await startCluster(1, { topics: [] });
    const encodings = { keyEncoding: 'buffer', valueEncoding: 'buffer' };
    const onNode = tableOf({ node: cluster.node(1), name: 'own', ...encodings });
    for (const table of [localTable(encodings), onNode, clientTable(cluster, encodings)]) {
      const after = await table.revision();
      await table.put(SMALL, payload);
      const key = () => Buffer.from(SMALL);
      await overwrite([SMALL, payload], {
        get: async () => [key(), await table.get(SMALL)],
        getMany: async () => [key(), ...(await table.getMany([SMALL]))],
        getEntry: async () => [key(), (await table.getEntry(SMALL)).value],
        iterator: async () => (await table.iterator().all())[0],
        watch: () => firstOf(table.watch({ after })).then(({ changes: [change] }) => [change.key, change.value]),
      });
    }
  });
});

test('a reader that asks for zeroCopy gets views of the log', async () => {
  requireAddon();
  const cluster = await startCluster(1, { machines: queueMachines(), queueShards: 1 });
  const node = cluster.node(1);
  const engine = await openQueues(node);
  const { queue } = await engine.declare('jobs');
  const body = Buffer.alloc(10_000);
  await engine.publish([queue], { body });
  const { baseOffset } = await appenderOf(node, 'events', 0).append([{ value: body }]);
  const zeroCopy = { zeroCopy: true };
  const views = [
    (await firstOf(engine.browse(queue, zeroCopy))).message.body,
    (await engine.get(queue, zeroCopy)).delivery.message.body,
    decodePage(await node.partition('events', 0).read(baseOffset), 1, zeroCopy).records[0].value,
  ];
  expect(views.map(isMapped)).toEqual([true, true, true]);
});
