/** The persistence under the suite of aedes-persistence, and shared by two brokers. */
import assert from 'node:assert';
import memory from 'aedes-persistence';
import abstractTests from 'aedes-persistence/abstract.js';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { createPersistence } from '../../src/exports/aedes.js';
import { Table } from '../../src/table/main.js';
import { TestCluster } from '../cluster/harness.js';

let cluster: TestCluster;
let table: Table;
beforeAll(async () => {
  cluster = await TestCluster.start(3, { topics: [], heartbeatMs: 200, electionMs: 1000 });
  table = new Table({ node: cluster.node(1), name: 'aedes-state', replicas: 3 });
  await table.open();
});
afterAll(() => table.close().then(() => cluster.close()));

async function emptyPersistence() {
  await table.clear();
  const persistence = createPersistence({ brokers: cluster.brokers });
  onTestFinished(() => persistence.destroy());
  return persistence;
}

async function twoBrokers() {
  const both = [await emptyPersistence(), await emptyPersistence()];
  await Promise.all(both.map((each, i) => each.setup({ id: 'za'[i] })));
  return both;
}

describe("aedes-persistence's suite", () => {
  abstractTests({
    testAsync: true,
    persistence: emptyPersistence,
    // The suite is written for node:test, and counts its assertions.
    test: (name, run) =>
      test(name, async () => {
        let [planned, made] = [0, 0];
        await run({
          get assert() {
            made++;
            return assert;
          },
          plan: (count) => (planned = count),
          diagnostic() {},
        });
        if (planned > 0) expect(made).toBe(planned);
      }),
  });
});

test('a subscription counts on every broker as soon as it is stored, beside one that is too deep to match', async () => {
  const [one, other] = await twoBrokers();
  for (let i = 0; i < 10; i++) {
    await one.addSubscriptions({ id: 'c' }, [
      { topic: `${i}/+`, qos: 1 },
      { topic: 'a/'.repeat(500), qos: 1 },
    ]);
    expect(await other.subscriptionsByTopic(`${i}/x`)).toMatchObject([{ clientId: 'c' }]);
    await one.cleanSubscriptions({ id: 'c' });
    expect(await other.subscriptionsByTopic(`${i}/x`)).toEqual([]);
  }
});

test("a client's queue keeps the order of publishes across brokers, and leaves no key behind", async () => {
  const both = await twoBrokers();
  const client = { id: 'c' };
  for (let i = 8; i < 12; i++) {
    const persistence = both[i % 2];
    await persistence.subscriptionsByTopic('t');
    await persistence.outgoingEnqueue(
      { clientId: 'c' },
      { topic: 't', brokerId: persistence.broker.id, brokerCounter: i },
    );
  }
  const queued = await both[0].outgoingStream(client).toArray();
  expect(queued.map(({ brokerCounter }) => brokerCounter)).toEqual([8, 9, 10, 11]);
  for (const [messageId, packet] of queued.entries()) {
    await both[0].outgoingUpdate(client, { ...packet, messageId });
    await both[1].outgoingClearMessageId(client, { messageId });
    await both[0].outgoingUpdate(client, { ...packet, messageId });
  }
  expect(await table.keys().all()).toEqual([]);
});

test('a publish without stored subscribers does not overtake one that has some', async () => {
  const [persistence] = await twoBrokers();
  const done = [];
  await Promise.all(
    [[{ clientId: 'c' }], []].map((subscribers, i) =>
      persistence.outgoingEnqueueCombi(subscribers, {}).then(() => done.push(i)),
    ),
  );
  expect(done).toEqual([0, 1]);
});

test('a broker that has lost a client leaves its new will alone', async () => {
  const [old, current] = await twoBrokers();
  await current.putWill({ id: 'c' }, { topic: 'gone' });
  await old.delWill({ id: 'c', brokerId: old.broker.id });
  expect(await old.getWill({ id: 'c' })).toMatchObject({ topic: 'gone' });
});

test('retained messages are found by every kind of filter', async () => {
  const [persistence] = await twoBrokers();
  for (const topic of ['a', 'a-b', 'a/', 'a/ü', 'ü/a']) await persistence.storeRetained({ topic, payload: 'x' });
  const find = async (filter) =>
    (await persistence.createRetainedStream(filter).toArray()).map(({ topic }) => topic).join(' ');
  expect(await Promise.all(['a', 'a/#', 'a/+', '+/a', 'ü/#'].map(find))).toEqual([
    'a',
    'a a/ a/ü',
    'a/ a/ü',
    'ü/a',
    'ü/a',
  ]);
});

test.each([5, 300])('%i retained messages come in the same order as from memory', async (count) => {
  const both = await twoBrokers();
  const reference = memory();
  await reference.setup({ id: 'memory' });
  for (const persistence of both) {
    const packets = Array.from({ length: 2 * count }, (_, i) => ({
      topic: `${(i * 7) % count}`,
      payload: i % 11 ? `${i}` : '',
    }));
    if (persistence === both[1]) packets.reverse();
    await Promise.all(
      packets.flatMap((packet) => [persistence.storeRetained(packet), reference.storeRetained(packet)]),
    );
  }
  expect(await both[0].createRetainedStream('#').toArray()).toEqual(
    await reference.createRetainedStream('#').toArray(),
  );
});
