/** Every public handle closes within the time that docs/reference/host-process.md states, whatever has become of the cluster. */
import { expect, test } from 'vitest';
import { Prng } from '../harness/prng.js';
import { activeMqMachines, listenOpenWire, listenStomp } from '../src/exports/activemq.js';
import { amqpMachines, listenAmqp } from '../src/exports/amqp.js';
import { kafkaMachines, listenKafka } from '../src/exports/kafka.js';
import { listenMqtt, mqttMachines } from '../src/exports/mqtt.js';
import { listenRocketmq, rocketmqMachines } from '../src/exports/rocketmq.js';
import { Admin, Consumer, Producer } from '../src/main.js';
import { queueMachines } from '../src/queue/main.js';
import { Store } from '../src/store/store.js';
import { Table } from '../src/table/main.js';
import { TwinDisk } from '../torture/twin/twin-disk.js';
import { SimulatedCluster } from './cluster/simulated-cluster.js';
import { seedsOf, sized } from './size.js';

const TIMEOUT_MS = 8000;
/** For the round trips and the last retry around a limit. */
const SLACK_MS = 500;
const CLIENT = { requestTimeoutMs: TIMEOUT_MS };
const body = Buffer.alloc(1000);
const counter = () => ({ apply: () => 0, snapshot: () => 0, restore() {} });

async function heldDelivery({ engine, cluster }, name: string) {
  const { queue } = await engine.declare(name);
  await engine.publish([queue], { body });
  const got = [];
  const consumer = await engine.consume(queue, { onDelivery: (delivery) => got.push(delivery) });
  await cluster.until(() => got.length > 0);
  return { consumer, use: () => got[0].ack() };
}

async function tableOf(table: Table) {
  await table.put('a', 'b');
  const iterator = table.iterator();
  await iterator.next();
  const use = () => Promise.all([table.put('c', 'd'), table.get('a'), table.keys().all()]);
  return { use, close: () => table.close() };
}

/** A store of its own on a spare machine, whose disk has the same faults as those of the nodes. */
async function embedded(sim) {
  const { scheduler, environment } = sim.machine.startProcess();
  const disk = new TwinDisk(sim.machine.fileSystem, { scheduler, faults: (call) => sim.faults?.(call) });
  const options = { create: true, journalFileBytes: 1 << 20, journalMaxBytes: 8 << 20, reserveBytes: 64 << 10 };
  const store = await Store.open({ disk, path: '/embedded', bootId: 'boot', environment }, options);
  const log = await store.openLog('events', 0);
  const use = () => Promise.all(Array.from({ length: 20 }, () => log.append([{ value: Buffer.alloc(100_000) }])));
  return { store, log, use };
}

const listenerOf = (listen, port: number) => ({
  limitMs: 3000,
  async open({ node }) {
    const listener = await listen(node, { listen: { host: 'n1', port }, allowAnonymous: true });
    return { close: () => listener.close() };
  },
});

/** Each handle is opened on a healthy cluster. `use` starts work that may still be pending at `close`. */
const HANDLES = {
  store: {
    limitMs: 1000,
    open: ({ spares }) => embedded(spares[0]).then(({ store, use }) => ({ use, close: () => store.close() })),
  },
  log: {
    limitMs: 1000,
    open: ({ spares }) => embedded(spares[1]).then(({ log, use }) => ({ use, close: () => log.close() })),
  },
  producer: {
    limitMs: TIMEOUT_MS,
    async open({ cluster }) {
      const producer = new Producer(...cluster.client(CLIENT));
      const use = () => producer.send({ topic: 'events', value: body });
      await use();
      return { use, close: () => producer.close() };
    },
  },
  consumer: {
    limitMs: 0,
    open({ cluster }) {
      const consumer = new Consumer(...cluster.client({ ...CLIENT, topic: 'events' }));
      return { use: () => consumer.poll(), close: () => consumer.close() };
    },
  },
  admin: {
    limitMs: 0,
    open({ cluster }) {
      const admin = new Admin(...cluster.client(CLIENT));
      return { use: () => admin.createTopic('late'), close: () => admin.close() };
    },
  },
  'table of a client': {
    limitMs: TIMEOUT_MS + 2000,
    open: ({ cluster }) => tableOf(new Table(...cluster.client({ ...CLIENT, name: 'remote' }))),
  },
  'table on a node': {
    limitMs: TIMEOUT_MS + 2000,
    open: ({ node }) => tableOf(new Table({ ...CLIENT, node, name: 'local' })),
  },
  'machine session': {
    limitMs: 30_000,
    async open({ node }) {
      await node.cluster.ensureTopic('counter', { machine: 'counter' });
      const session = node.machine('counter', 0).session();
      await session.submit('add');
      return { use: () => session.submit('add'), close: () => session.close() };
    },
  },
  'queue owner': {
    limitMs: 30_000,
    async open({ engine }) {
      const owner = engine.owner();
      await engine.declare('own', {}, owner);
      return { use: () => engine.declare('own too', {}, owner), close: () => owner.close() };
    },
  },
  cancel: {
    limitMs: 30_000,
    open: (parts) =>
      heldDelivery(parts, 'cancel').then(({ consumer, use }) => ({ use, close: () => consumer.cancel() })),
  },
  drain: {
    limitMs: 5000,
    async open(parts) {
      const { consumer, use } = await heldDelivery(parts, 'drain');
      return { close: () => use() && consumer.drain() };
    },
  },
  'idle worker': {
    limitMs: 1000,
    async open({ engine }) {
      await engine.declare('idle');
      const worker = await engine.work('idle', () => {});
      return { close: () => worker.stop() };
    },
  },
  'hung worker': {
    limitMs: 3000,
    async open({ engine }) {
      await engine.publish([(await engine.declare('hung')).queue], { body });
      const worker = await engine.work('hung', () => new Promise(() => {}));
      return { close: () => worker.stop({ timeoutMs: 2000 }) };
    },
  },
  Kafka: listenerOf(listenKafka, 2001),
  AMQP: listenerOf(listenAmqp, 2002),
  MQTT: listenerOf(listenMqtt, 2003),
  OpenWire: listenerOf(listenOpenWire, 2004),
  STOMP: listenerOf(listenStomp, 2005),
  RocketMQ: listenerOf(listenRocketmq, 2006),
};

const FAULTS = {
  'no majority': (cluster) => cluster.sim(2).kill() ?? cluster.sim(3).kill(),
  'a silent network': (cluster) => [1, 2].map((id) => cluster.isolate(id)),
  'full disks'(cluster, spares) {
    const fill = ({ machine: { fileSystem } }) => (fileSystem.foreignBytes += fileSystem.freeSpace().freeBytes);
    [...cluster.nodes, ...spares].map(fill);
  },
  'failed disks'(cluster, spares) {
    for (const sim of [...cluster.nodes, ...spares])
      sim.faults = ({ operation }) => (operation === 'sync' ? 'EIO' : undefined);
  },
};

const machines = {
  ...{ ...kafkaMachines, ...amqpMachines, ...mqttMachines, ...activeMqMachines, ...rocketmqMachines },
  ...{ ...queueMachines(), counter },
};

test.each(Object.keys(FAULTS).flatMap((fault) => seedsOf(sized(1, 20)).map((seed) => [fault, seed])))(
  'every handle closes in time with %s (seed %i)',
  (fault, seed) =>
    SimulatedCluster.run(
      seed,
      async (cluster) => {
        const random = new Prng(seed);
        const { node } = cluster.sim(1);
        const engine = cluster.engine(1);
        const spares = [1, 2].map((id) => cluster.twinOf(id));
        const late: string[] = [];
        async function close(name: string, limitMs: number, call: () => Promise<unknown>) {
          const closed = call().catch((error) =>
            expect(error, name).toMatchObject({
              code: name === 'log' && fault === 'full disks' ? 'DISK_FULL' : 'DISK_FAILED',
            }),
          );
          if ((await Promise.race([closed, cluster.sleep(limitMs + SLACK_MS).then(() => 'late')])) === 'late')
            late.push(name);
        }
        const opened = await Promise.all(
          Object.entries(HANDLES).map(async ([name, { limitMs, open }]) => ({
            name,
            limitMs,
            handle: await open({ cluster, node, engine, spares }),
          })),
        );
        await cluster.sleep(1000);
        FAULTS[fault](cluster, spares);
        await Promise.all(
          opened.map(async ({ name, limitMs, handle }, i) => {
            // From one fault or seed to the next, each handle alternates between busy and idle.
            if ((seed + i + Object.keys(FAULTS).indexOf(fault)) % 2 === 0) handle.use?.().catch(() => {});
            await cluster.sleep(random.below(2) * random.below(3000));
            await close(name, limitMs, handle.close);
          }),
        );
        await close('queue engine', 32_000, () => engine.close());
        await close('hand-over', node.options.electionMs, () => node.handOver());
        await close('node', 1000, () => node.close());
        expect(late).toEqual([]);
      },
      { machines, queueShards: 1, heartbeatMs: 500, electionMs: 2500 },
    ),
);
