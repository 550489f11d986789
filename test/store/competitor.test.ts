// A log, a local table, a listener and the adapters on a real full disk, with and without another program that takes whatever is free.
// EXHAUSTION=all adds the slow cases.
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import amqp from 'amqplib';
import { expect, onTestFinished, test } from 'vitest';
import { createPersistence } from '../../src/exports/aedes.js';
import { amqpMachines, listenAmqp } from '../../src/exports/amqp.js';
import { openQueues } from '../../src/queue/main.js';
import { openStore } from '../../src/store/store.js';
import { Table } from '../../src/table/main.js';
import { startServer } from '../adapters/applications.js';
import { startCluster, until } from '../cluster/harness.js';
import { fill, noSmallDisk, RECOMMENDED, smallDisk } from '../disk/small-disk.js';

const MIB = 2 ** 20;
const value = Buffer.alloc(MIB / 8, 'v');

async function openLog(directory, remedy) {
  const store = await openStore(directory, { create: true, checkpointIntervalMs: 50 });
  onTestFinished(() => store.close());
  let log = await store.openLog('t', 0, { segmentBytes: MIB });
  return {
    write: async () => {
      if (log.isClosed) log = await store.openLog('next', 0);
      await log.append([{ value }]);
    },
    free: () => remedy(log),
  };
}

/** The operator connects and logs in only when the resource is exhausted. */
async function openAmqpQueue(options) {
  const node = (await startCluster(1, { topics: [], machines: amqpMachines, queueShards: 1, ...options })).node(1);
  const listener = await listenAmqp(node, { requireLogin: true });
  onTestFinished(() => listener.close());
  await node.access.change([
    { type: 'set-user', name: 'ada', password: 'secret' },
    { type: 'set-permission', permission: { user: 'ada', vhost: '/', configure: '.*', write: '.*', read: '.*' } },
  ]);
  const logIn = async () => {
    const connection = await amqp.connect(`amqp://ada:secret@127.0.0.1:${listener.port}`);
    connection.on('error', () => {});
    onTestFinished(() => void connection.connection.stream.destroy());
    return connection.createConfirmChannel();
  };
  const publisher = await logIn();
  await publisher.assertQueue('q');
  const engine = await openQueues(node);
  const write = async (count, body) => {
    // The listener would hold the publisher back.
    if (engine.blocked !== undefined) throw Object.assign(new Error(engine.blocked), { code: 'DISK_FULL' });
    for (let i = 0; i < count; i++) publisher.sendToQueue('q', body);
    const isBlocked = new Promise((resolve) => publisher.connection.once('blocked', resolve));
    await Promise.race([publisher.waitForConfirms().catch(() => {}), isBlocked]);
    publisher.connection.removeAllListeners('blocked');
  };
  return { write, free: async () => (await logIn()).purgeQueue('q') };
}

const SUBJECTS = {
  'a log whose records are deleted': (directory) => openLog(directory, (log) => log.deleteBefore(log.end)),
  'a log that is deleted': (directory) => openLog(directory, (log) => log.delete()),
  'a table that is cleared': async (directory) => {
    const table = new Table({ directory, valueEncoding: 'buffer', store: { checkpointIntervalMs: 50 } });
    onTestFinished(() => table.close());
    return { write: (i) => table.put(`${i}`, value), free: () => table.clear() };
  },
  "Aedes' persistence whose retained messages are cleared": async (dataDirectory) => {
    const cluster = await startCluster(1, { dataDirectory, topics: [], store: {} });
    const persistence = createPersistence({ node: cluster.node(1) });
    onTestFinished(() => persistence.destroy());
    await persistence.setup({ id: 'broker' });
    const retain = (topic, payload) => persistence.storeRetained({ cmd: 'publish', topic, payload, retain: true });
    const free = async () => {
      const retained = await persistence.createRetainedStream('#').toArray();
      await Promise.all(retained.map(({ topic }) => retain(topic, Buffer.alloc(0))));
    };
    return { write: (i) => retain(`${i}`, value), free };
  },
  "Socket.IO's topic whose records are deleted": async (dataDirectory) => {
    const cluster = await startCluster(1, { dataDirectory, topics: [], store: {} });
    const node = cluster.node(1);
    const { server, errors, knows } = await startServer({ node });
    await knows(1);
    const { log } = node.replica('socket.io', 0);
    const write = async () => {
      const { end } = log;
      server.emit('m', value);
      await until('it is stored or refused', () => log.end > end || errors.length > 0 || node.status().full);
      if (errors.splice(0).length > 0 || log.end === end)
        throw Object.assign(new Error('not stored'), { code: 'DISK_FULL' });
    };
    const admin = cluster.admin();
    const free = async () =>
      admin.deleteRecords('socket.io', 0, (await admin.listOffsets('socket.io', 0, 'latest')).offset);
    return { write, free };
  },
  'a queue that an AMQP client logs in to purge': async (dataDirectory) => {
    const { write, free } = await openAmqpQueue({ dataDirectory, store: {} });
    return { write: () => write(1, value), free };
  },
};

const codeOf = (call) =>
  call.then(
    () => 'ok',
    ({ code }) => code,
  );

const CASES = Object.keys(SUBJECTS).flatMap((name) => [false, true].map((insists) => [name, insists]));
/** Socket.IO takes long to refuse an event, since its producer retries. */
const isQuick = ([name, insists]) => !name.includes('Socket.IO') && (insists || !name.includes('AMQP'));

const FILE_SYSTEMS = [{ name: 'tmpfs', skip: noSmallDisk, mount: smallDisk }, ...RECOMMENDED];
const isAll = process.env.EXHAUSTION === 'all';
/** Without EXHAUSTION=all, the cases take turns on the file systems. */
const casesOn = (index) => (isAll ? CASES : CASES.filter(isQuick).filter((_, i) => i % FILE_SYSTEMS.length === index));

for (const [index, { name: fileSystem, skip, mount }] of FILE_SYSTEMS.entries())
  test.skipIf(skip).each(casesOn(index))(
    `%s takes writes again on ${fileSystem} (the other program insists: %s)`,
    async (name, insists) => {
      // Writes resume only with a sixth of the disk free, and an XFS has at least 300 MiB.
      const scale = fileSystem === 'XFS' ? 3 : 1;
      const root = await mount(scale * 64 * MIB);
      const { write, free } = await SUBJECTS[name](join(root, 'store'));
      let count = 0;
      while (count < scale * 128) await write(count++);
      fill(root);
      for (let refusals = 0; refusals < 20; ) {
        const code = await codeOf(write(count++));
        expect(['ok', 'DISK_FULL']).toContain(code);
        if (code !== 'ok') refusals++;
        await new Promise((resolve) => setTimeout(resolve, 10));
        if (insists) fill(root);
      }
      expect(statSync(join(root, 'store', 'reserve')).size).toBeGreaterThanOrEqual(MIB / 2);
      await free();
      for (let i = 0; i < 8; i++) await expect.poll(() => codeOf(write(count++))).toBe('ok');
    },
  );

for (const { name, skip, mount } of RECOMMENDED)
  test.skipIf(skip)(
    `a table on a full ${name} keeps its reserve through restarts beside a competitor, and can be cleared`,
    async () => {
      const root = await mount(96 * MIB);
      const directory = join(root, 'table');
      const use = async (action) => {
        const table = new Table({ directory, valueEncoding: 'buffer' });
        await table.open();
        await action(table).finally(() => table.close());
      };
      await use(async (table) => {
        for (let i = 0; i < 64; i++) await table.put(`${i}`, value);
      });
      const held = () => statSync(join(directory, 'reserve')).size + statSync(join(directory, 'headroom')).size;
      fill(root);
      const before = held();
      const competitor = setInterval(fill, 5, root);
      onTestFinished(() => clearInterval(competitor));
      for (let restart = 0; restart < 8; restart++) {
        fill(root);
        await use(async (table) => expect((await table.get('1')).equals(value)).toBe(true));
      }
      clearInterval(competitor);
      expect(held()).toBeGreaterThan(before / 2);
      await use(async (table) => {
        await table.clear();
        await expect.poll(() => codeOf(table.put('again', value.subarray(0, 100)))).toBe('ok');
      });
    },
  );

test('an AMQP client logs in and purges a queue during the memory alarm, and publishing resumes', async () => {
  const { write, free } = await openAmqpQueue({ memoryLimitBytes: MIB / 16 });
  while ((await codeOf(write(500, Buffer.of(1)))) === 'ok');
  await free();
  await expect.poll(() => codeOf(write(1, Buffer.of(1)))).toBe('ok');
});

test.skipIf(noSmallDisk)("a table's history gives way, so that overwrites never fill a small disk", async () => {
  const directory = await smallDisk(48 * MIB);
  const table = new Table({ directory, valueEncoding: 'buffer' });
  onTestFinished(() => table.close());
  for (let i = 0; i < 600; i++) await expect.poll(() => codeOf(table.put(`${i % 16}`, value))).toBe('ok');
  await expect(table.watch({ after: 1 }).next()).rejects.toMatchObject({ code: 'OFFSET_OUT_OF_RANGE' });
  expect(readdirSync(directory)).toContain('headroom');
});
