/** A client's node fails, and the client is back on another before that node's session has ended. Time is simulated. */
import { expect, test } from 'vitest';
import { ANONYMOUS_CLIENT } from '../../src/queue/contract/remote-client.js';
import { queueMachines } from '../../src/queue/main.js';
import { SimulatedCluster } from '../cluster/simulated-cluster.js';

const TEN = Array.from({ length: 10 }, (_, i) => i);
const NEVER_ENDING = { machines: queueMachines({ sessionTimeoutMs: 3_600_000 }) };

function simulate(scenario: (cluster: SimulatedCluster) => Promise<unknown>, options = {}, size = 3) {
  const upgraded = async (cluster: SimulatedCluster) => {
    await cluster.until(() => cluster.nodes.every(({ node }) => node.cluster.view.featureLevel >= 10));
    await scenario(cluster);
  };
  return SimulatedCluster.run(1, upgraded, { queueShards: 1, topics: [], ...options }, { size });
}

/** Fills a queue with ten messages, of which a consumer on node 1 holds three. */
async function holdThree(cluster: SimulatedCluster, settings = {}, options = {}) {
  const engine = cluster.engine(1);
  const { queue } = await engine.declare('jobs', settings);
  const held = [];
  await engine.consume(queue, { prefetch: 3, onDelivery: (delivery) => held.push(delivery), ...options });
  const publish = (number: number) => engine.publish([queue], { body: Buffer.from(`${number}`) });
  await Promise.all(TEN.slice(0, 3).map(publish));
  await cluster.until(() => held.length === 3);
  await Promise.all(TEN.slice(3).map(publish));
  return queue;
}

async function drain(cluster: SimulatedCluster, node: number, queue, options = {}, count = 10) {
  const seen = [];
  const onDelivery = (delivery) => seen.push(delivery) && delivery.ack();
  await cluster.engine(node).consume(queue, { onDelivery, ...options });
  await cluster.until(() => seen.length === count);
  return seen;
}

const numbersOf = (deliveries) => deliveries.map(({ message }) => Number(message.body));
const anonymous = { client: ANONYMOUS_CLIENT };

test.each([
  ['an ordinary queue', {}, {}],
  ['an auto-delete queue', { autoDelete: true }, {}],
  ['a queue with an exclusive consumer', {}, { exclusive: true }],
  ['an auto-delete queue with an exclusive consumer', { autoDelete: true }, { exclusive: true }],
  ['a full queue with an exclusive consumer', { maxLength: 7 }, { exclusive: true }],
  ['a full queue with a filter', { maxBytes: 7 }, { filter: () => true }],
  ['a queue that allows one delivery', { maxDeliveries: 1, backoffMs: [60_000] }, {}],
])('an anonymous client gets the messages of %s in order after a kill, marked and not failed', (_, settings, options) =>
  simulate(async (cluster) => {
    const queue = await holdThree(cluster, settings, { ...anonymous, ...options });
    cluster.sim(1).kill();
    await cluster.sleep(20);
    const seen = await drain(cluster, 2, queue, { ...anonymous, ...options });
    expect(numbersOf(seen)).toEqual(TEN);
    expect(seen.map(({ redeliveries, failures }) => [redeliveries, failures])).toEqual(
      TEN.map((i) => [i < 3 ? 1 : 0, 0]),
    );
  }),
);

test.each([{ autoDelete: true }, { maxLength: 7 }, { maxBytes: 7 }])(
  'a consumer that its broker interrupts leaves every message in a queue with %j, whether it has seen it or not',
  (settings) =>
    simulate(
      async (cluster) => {
        const engine = cluster.engine(1);
        const { queue } = await engine.declare('jobs', settings);
        const seen = [];
        const onDelivery = (delivery) => seen.push(delivery) && consumer.pause();
        const consumer = await engine.consume(queue, { ...anonymous, prefetch: 3, onDelivery, reconnect: false });
        await Promise.all(TEN.map((number) => engine.publish([queue], { body: Buffer.from(`${number}`) })));
        await cluster.until(() => seen.length === 1);
        await Promise.all([consumer.interrupt(), seen[0].interrupt()]);
        await cluster.sleep(9000);
        const again = await drain(cluster, 1, queue, anonymous);
        expect(numbersOf(again)).toEqual(TEN);
        expect(again.map(({ redeliveries }) => redeliveries)).toEqual(TEN.map((i) => (i === 0 ? 1 : 0)));
      },
      {},
      1,
    ),
);

test('returned messages that exceed the length limit go to the waiting consumer, and are not dropped', () =>
  simulate(async (cluster) => {
    const queue = await holdThree(cluster, { maxLength: 7 }, anonymous);
    cluster.sim(1).kill();
    await cluster.sleep(20);
    expect(numbersOf(await drain(cluster, 2, queue, anonymous))).toEqual(TEN);
  }));

test('a waiting consumer that yields as soon as the lost session ends holds nothing, and gets every message later', () =>
  simulate(async (cluster) => {
    const queue = await holdThree(cluster, {}, anonymous);
    cluster.sim(1).kill();
    await cluster.sleep(20);
    const seen = [];
    const consumer = await cluster.engine(2).consume(queue, { ...anonymous, onDelivery: (each) => seen.push(each) });
    let reclaim: (() => Promise<void>) | undefined;
    consumer.pause((given) => (reclaim = given));
    await cluster.until(() => reclaim !== undefined);
    await cluster.sleep(2000);
    expect(await cluster.engine(2).stats(queue)).toMatchObject({ ready: 10, unacknowledged: 0 });
    consumer.resume();
    await reclaim();
    await cluster.until(() => seen.length === 10);
    expect(numbersOf(seen)).toEqual(TEN);
  }));

test('a client that fetches single messages gets the returned ones first, also from a frozen node', () =>
  simulate(async (cluster) => {
    const queue = await holdThree(cluster, {}, anonymous);
    cluster.sim(1).machine.process.pause();
    await cluster.sleep(2500);
    const { delivery } = await cluster.engine(2).get(queue, anonymous);
    expect(numbersOf([delivery])).toEqual([0]);
  }));

test('a client that returns to its restarted node waits for the session of the earlier process', () =>
  simulate(
    async (cluster) => {
      const queue = await holdThree(cluster, {}, anonymous);
      cluster.sim(1).kill();
      cluster.sim(1).start();
      await cluster.until(() => cluster.engine(1));
      expect(numbersOf(await drain(cluster, 1, queue, anonymous))).toEqual(TEN);
    },
    {},
    1,
  ));

test('a lost node holds up no consumer of a queue that it did not use, and a live consumer is still refused at once', () =>
  simulate(async (cluster) => {
    await holdThree(cluster, {}, anonymous);
    const { queue } = await cluster.engine(2).declare('other');
    await cluster.engine(2).publish([queue], { body: Buffer.from('0') });
    cluster.sim(1).kill();
    expect(numbersOf(await drain(cluster, 2, queue, { ...anonymous, exclusive: true }, 1))).toEqual([0]);
    await expect(drain(cluster, 3, queue, anonymous)).rejects.toMatchObject({ code: 'QUEUE_IN_USE' });
  }, NEVER_ENDING));

test('an identified client takes over without waiting for the session, and its earlier connection cannot take back', () =>
  simulate(async (cluster) => {
    const [first, second] = [1, 2].map((connection) => ({ id: 'worker', connection }));
    const queue = await holdThree(cluster, { maxDeliveries: 1, singleActiveConsumer: true }, { client: first });
    cluster.sim(1).kill();
    await cluster.engine(2).takeOver(queue, second);
    expect(numbersOf(await drain(cluster, 2, queue, { client: second }))).toEqual(TEN);
    await cluster.engine(3).takeOver(queue, first);
    await cluster.engine(3).takeOver(queue, { id: 'another', connection: 3 });
    expect(await cluster.engine(3).stats(queue)).toMatchObject({ consumers: 1 });
  }, NEVER_ENDING));

test('a takeover drops nothing from a full queue, whose limit applies again once it has been drained', () =>
  simulate(async (cluster) => {
    const [first, second] = [1, 2].map((connection) => ({ id: 'worker', connection }));
    const queue = await holdThree(cluster, { maxLength: 7 }, { client: first });
    const engine = cluster.engine(2);
    cluster.sim(1).kill();
    await engine.takeOver(queue, second);
    expect(numbersOf(await engine.peek(queue, 20))).toEqual(TEN);
    await engine.publish([queue], { body: Buffer.from('10') });
    expect(await engine.purge(queue)).toBe(10);
    await Promise.all(TEN.map((number) => engine.publish([queue], { body: Buffer.from(`${number}`) })));
    expect(await engine.stats(queue)).toMatchObject({ ready: 7 });
  }, NEVER_ENDING));

test.each([true, false])('an auto-delete queue outlives a takeover only if a consumer follows: %s', (follows) =>
  simulate(async (cluster) => {
    const [first, second] = [1, 2].map((connection) => ({ id: 'worker', connection }));
    const queue = await holdThree(cluster, { autoDelete: true }, { client: first });
    await cluster.engine(2).takeOver(queue, second);
    await cluster.sleep(9000);
    if (follows) await drain(cluster, 2, queue, { client: second });
    await cluster.sleep(2000);
    expect(cluster.engine(3).topology.queue('jobs') !== undefined).toBe(follows);
  }),
);

test("the deliveries to a handler in the node's own process count as failed when the node is lost", () =>
  simulate(async (cluster) => {
    const { queue: failed } = await cluster.engine(2).declare('failed');
    await holdThree(cluster, { maxDeliveries: 1, deadLetter: { queue: 'failed' } });
    cluster.sim(1).kill();
    expect(numbersOf(await drain(cluster, 2, failed, {}, 3))).toEqual([0, 1, 2]);
  }));

test.each(['closes', 'is lost'])(
  'an adopted queue keeps its messages when its first owner %s, and ends with the second',
  (how) =>
    simulate(async (cluster) => {
      const [first, second] = [cluster.engine(1).owner(), cluster.engine(2).owner()];
      const { queue } = await cluster.engine(1).declare('replies', {}, first);
      await cluster.engine(3).publish([queue], { body: Buffer.from('7') });
      expect(await second.adopt(queue, 2)).toBe(true);
      await expect(first.adopt(queue, 1)).rejects.toMatchObject({ code: 'QUEUE_IN_USE' });
      if (how === 'closes') await first.close();
      else cluster.sim(1).kill();
      await cluster.sleep(10_000);
      expect(await cluster.engine(3).stats(queue)).toMatchObject({ ready: 1 });
      await second.close();
      expect(cluster.engine(3).topology.queue('replies')).toBeUndefined();
    }),
);

test('a queue does not expire while a delivery is unsettled, and its idle time starts when that ends', () =>
  simulate(
    async (cluster) => {
      const engine = cluster.engine(1);
      const { queue } = await engine.declare('jobs', { expiresMs: 1000 });
      await engine.publish([queue], { body: Buffer.from('0') });
      const { delivery } = await engine.get(queue);
      await cluster.sleep(5000);
      await delivery.release();
      await cluster.sleep(800);
      expect(await engine.stats(queue)).toMatchObject({ ready: 1 });
      await cluster.until(() => engine.topology.queue('jobs') === undefined);
    },
    {},
    1,
  ));
