// One table is restored from a backup into a running cluster.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { backedUpTopics } from '../../../src/backup/backed-up-topics.js';
import { fileOf } from '../../../src/backup/manifest.js';
import { openBackup } from '../../../src/backup/verify-backup.js';
import { Admin, createBackup } from '../../../src/main.js';
import { EntryWriter } from '../../../src/table/transfer/entries.js';
import { restoreTable } from '../../../src/table/transfer/restore-table.js';
import { smallCluster } from '../../backup/small-cluster.js';
import { varve } from '../../cli/varve.js';
import { temporaryDirectory } from '../../temporary-directory.js';
import { clientTable, codeOf, keysOf, MIB, put, tableOf } from '../tables.js';
import { contentOf, newPath } from './folders.js';

async function backedUp(size: number, directory: string, fill) {
  const cluster = await smallCluster(size, { topics: [] });
  const table = clientTable(cluster, { replicas: size });
  await fill(table, cluster);
  const { logs } = await createBackup({ brokers: cluster.brokers, directory });
  const restore = (...flags) => varve('backup', 'restore-topics', directory, '--broker', cluster.brokers[0], ...flags);
  return { cluster, table, restore, log: logs.find(({ topic }) => topic === 'kv') };
}

test('a trimmed table comes back from an object store beside the original, with its replicas and expiry times', async () => {
  const { cluster, table, restore, log } = await backedUp(
    3,
    `file://${temporaryDirectory()}`,
    async (table, cluster) => {
      await table.put('lease', 'held', { ttlMs: 3_600_000 });
      const isTrimmed = (node) => node.replicas.some(({ log }) => log.topic === 'kv' && log.start > 10);
      for (let round = 0; !cluster.nodes.every(isTrimmed); round++)
        await table.batch(keysOf(100).map((key) => put(key, `${round} ${key}`.padEnd(3000))));
      await table.put('large', 'abcdefg'.repeat(MIB));
      await table.del('k000007');
    },
  );
  expect(log.start).toBeGreaterThan(0);
  const content = await contentOf(table);
  const { expiresAt } = await table.getEntry('lease');
  await table.clear();

  expect(await restore('--topic', 'kv')).toMatchObject({ code: 1, stderr: expect.stringContaining('TOPIC_EXISTS') });
  expect(await contentOf(table)).toEqual({});
  expect(await restore('--topic', 'kv=monday')).toMatchObject({ code: 0, stdout: 'restored table monday: 101 keys\n' });
  const restored = clientTable(cluster, { name: 'monday' });
  expect(await contentOf(restored)).toEqual(content);
  expect((await restored.getEntry('lease')).expiresAt).toBeCloseTo(expiresAt, -5);
  expect((await cluster.admin().describeTopics(['monday']))[0].partitions[0].replicas).toHaveLength(3);

  await restored.del('lease');
  expect((await restore('--topic', 'kv=monday')).stdout).toBe('monday was restored already\n');
  expect(await restored.has('lease')).toBe(false);
});

test('a table that exists fails the restore after all else is restored, with a command that restores it under another name', async () => {
  const { cluster, table, restore } = await backedUp(1, `file://${temporaryDirectory()}`, async (table, cluster) => {
    await table.put('ada', '100');
    await clientTable(cluster, { name: 'later' }).put('bob', '5');
  });
  await table.clear();
  const { code, stdout, stderr } = await restore('--topic', 'kv', 'later=copy');
  expect({ code, stdout }).toEqual({ code: 1, stdout: 'restored table copy: 1 key\n' });
  const command = /run: varve (.* --backup .*)/.exec(stderr)[1];
  expect(await varve(...command.split(' '))).toMatchObject({ code: 0 });
  expect(await clientTable(cluster, { name: 'kv-restored' }).get('ada')).toBe('100');
  expect(await restore()).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('kv=kv-restored later=later-restored'),
  });
  expect(await contentOf(table)).toEqual({});
});

test('nobody can open a table until its interrupted restore is finished, and a corrupted backup creates none', async () => {
  const directory = newPath('backup');
  const fill = (table) => Promise.all(keysOf(50).map((key) => table.put(key, key.padEnd(100_000))));
  const { cluster, table, restore, log } = await backedUp(1, directory, fill);
  const source = (await backedUpTopics(await openBackup(directory))).get('kv');
  const interrupt = (keys) => {
    throw new Error(`after ${keys} keys`);
  };
  await expect(restoreTable('copy', source, { brokers: cluster.brokers }, interrupt)).rejects.toThrow('after 41 keys');
  for (const handle of [
    () => clientTable(cluster, { name: 'copy' }),
    () => tableOf({ node: cluster.node(1), name: 'copy' }),
  ])
    await expect(handle().open()).rejects.toMatchObject({
      cause: { message: expect.stringContaining('being restored') },
    });
  expect(await restore('--topic', 'kv=copy')).toMatchObject({ code: 0 });
  expect(await contentOf(clientTable(cluster, { name: 'copy' }))).toEqual(await contentOf(table));

  const path = join(directory, fileOf(log));
  writeFileSync(path, readFileSync(path).fill(0, 4.5 * MIB, 4.5 * MIB + 10));
  expect((await restore('--topic', 'kv=other')).stderr).toContain('INVALID_BACKUP');
  expect(await codeOf(clientTable(cluster, { name: 'other', createIfMissing: false }).open())).toBe('UNKNOWN_TOPIC');
});

async function smallBackup() {
  const directory = newPath('backup');
  const { cluster } = await backedUp(1, directory, (table) => table.batch([put('a', 'old'), put('b', 'old')]));
  const source = (await backedUpTopics(await openBackup(directory))).get('kv');
  const backup = { readBatches: (_, each) => source.backup.readBatches(source.log, each) };
  const restore = (bytes = source.log.bytes) =>
    restoreTable('copy', { ...source, backup, log: { ...source.log, bytes } }, { brokers: cluster.brokers }, () => {});
  return { restore, open: () => clientTable(cluster, { name: 'copy' }) };
}

test.each([
  ['before its fence', Admin, 'describeTopics', undefined, 'restored already'],
  ['before a write', EntryWriter, 'flush', undefined, 'taken over'],
  ['and finds no room', Admin, 'describeTopics', 2 ** 52, 'another cluster'],
])('a restore that is overtaken %s keeps what users wrote', async (_, { prototype }, method, bytes, outcome) => {
  const { restore, open } = await smallBackup();
  const spy = vi.spyOn(prototype, method).mockImplementationOnce(async function (...args) {
    await restore();
    await open().batch([put('a', 'new'), { type: 'del', key: 'b' }]);
    return this[method](...args);
  });
  onTestFinished(() => spy.mockRestore());
  const result = await restore(bytes).then(({ keys }) => keys ?? 'restored already', String);
  expect(await open().iterator().all()).toEqual([['a', 'new']]);
  expect(result).toContain(outcome);
});

test('a resumed restore checks for room again', async () => {
  const { restore } = await smallBackup();
  const spy = vi.spyOn(EntryWriter.prototype, 'flush').mockRejectedValueOnce(new Error('interrupted'));
  onTestFinished(() => spy.mockRestore());
  await expect(restore()).rejects.toThrow('interrupted');
  await expect(restore(2 ** 52)).rejects.toThrow('another cluster');
  expect(await restore()).toMatchObject({ keys: 2 });
});
