// A log, a local table and an adapter on a real full disk, with and without another program that takes whatever is free.
import { appendFileSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { createPersistence } from '../../src/exports/aedes.js';
import { openStore } from '../../src/store/store.js';
import { Table } from '../../src/table/main.js';
import { startCluster } from '../cluster/harness.js';
import { noSmallDisk, smallDisk } from '../disk/small-disk.js';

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
};

function fill(root) {
  for (const bytes of [MIB, 4096]) {
    try {
      for (;;) appendFileSync(join(root, 'other'), Buffer.alloc(bytes));
    } catch (error) {
      expect(error.code).toBe('ENOSPC');
    }
  }
}

const codeOf = (call) =>
  call.then(
    () => 'ok',
    ({ code }) => code,
  );

test.skipIf(noSmallDisk).each(Object.keys(SUBJECTS).flatMap((name) => [false, true].map((insists) => [name, insists])))(
  '%s takes writes again (the other program insists: %s)',
  async (name, insists) => {
    const root = await smallDisk(48 * MIB);
    const { write, free } = await SUBJECTS[name](join(root, 'store'));
    let count = 0;
    while (count < 128) await write(count++);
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

test.skipIf(noSmallDisk)("a table's history gives way, so that overwrites never fill a small disk", async () => {
  const directory = await smallDisk(48 * MIB);
  const table = new Table({ directory, valueEncoding: 'buffer' });
  onTestFinished(() => table.close());
  for (let i = 0; i < 600; i++) await expect.poll(() => codeOf(table.put(`${i % 16}`, value))).toBe('ok');
  await expect(table.watch({ after: 1 }).next()).rejects.toMatchObject({ code: 'OFFSET_OUT_OF_RANGE' });
  expect(readdirSync(directory)).toContain('headroom');
});
