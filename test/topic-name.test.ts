// Topic names of up to 249 characters, which do not fit into a directory name.
import { mkdirSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { inspectDirectory } from '../src/inspect/inspect-directory.js';
import { createBackup, openStore, restoreBackup, verifyBackup } from '../src/main.js';
import { adminOf, brokersOf, consume, produce, values } from './backup/clients.js';
import { startCluster, until } from './cluster/harness.js';
import { crashImage } from './log/crash-image.js';
import { temporaryDirectory } from './temporary-directory.js';

const SHORT = 'x'.repeat(200);
const [FIRST, SECOND] = [`${SHORT}${'a'.repeat(49)}`, `${SHORT}b`];
const STORE = { create: true, journalFileBytes: 2 ** 20, reserveBytes: 0, checkpointIntervalMs: 3_600_000 };

const shortenedIn = (path: string) => readdirSync(path).filter((name) => name.startsWith(`${SHORT}~-`));

test('a store recovers long topic names that no checkpoint lists, and shortens no other names', async () => {
  const path = temporaryDirectory();
  const store = await openStore(path, STORE);
  const partition = 2 ** 31 - 1;
  for (const topic of [SHORT, FIRST, SECOND]) await (await store.openLog(topic, partition)).append([{ value: topic }]);
  const [image, withoutName] = [crashImage(path), crashImage(path)];
  await store.close();
  expect(shortenedIn(path)).toHaveLength(2);

  // Simulate a crash between the creation of a directory and that of its name file.
  mkdirSync(join(image, `${SHORT}~-0.${'0'.repeat(32)}`));
  expect((await inspectDirectory(image)).partitions.map(({ name }) => name)).toContain(`${FIRST}-${partition}`);
  // Remove a name file: the checkpoint has the topic's name too.
  rmSync(join(path, shortenedIn(path)[0]!, 'topic-name'));
  for (const directory of [image, path]) {
    const again = await openStore(directory, STORE);
    expect(again.listLogs()).toHaveLength(3);
    for (const topic of [SHORT, FIRST, SECOND]) {
      const log = await again.openLog(topic, partition);
      expect((await log.read(0)).records.map(({ value }) => String(value))).toEqual([topic]);
      await log.close();
      await again.deleteLog(log.topicId, partition);
    }
    await again.close();
  }

  rmSync(join(withoutName, shortenedIn(withoutName)[0]!, 'topic-name'));
  await expect(openStore(withoutName, STORE)).rejects.toMatchObject({
    code: 'CORRUPT_LOG',
    message: expect.stringContaining('topic-name is missing'),
  });
});

test('a long name survives create, produce, commit, restart, inspect, backup, restore and delete', async () => {
  const topics = [{ name: SECOND }];
  const cluster = await startCluster(1, { topics });
  await adminOf(cluster.node(1)).createTopic(FIRST);
  await produce(cluster.node(1), [
    { topic: FIRST, value: 'read' },
    { topic: SECOND, value: 'static' },
  ]);
  expect(values(await consume(cluster.node(1), FIRST, 'group'))).toEqual(['read']);
  await cluster.stopNode(1);
  const inspection = await inspectDirectory(cluster.directoryOf(1), { partition: `${FIRST}-0` });
  expect(inspection).toMatchObject({ partitions: [{ name: `${FIRST}-0` }], findings: [] });

  const node = await cluster.startNode(1);
  await produce(node, [{ topic: FIRST, value: 'unread' }]);
  const [directory, dataDirectory] = [join(temporaryDirectory(), 'backup'), join(temporaryDirectory(), 'data')];
  const manifest = await createBackup({ brokers: brokersOf(node), directory });
  expect(await verifyBackup(directory)).toEqual(manifest);
  await restoreBackup({ directory, dataDirectory, clusterId: 'restored' });
  const restored = (await startCluster(1, { clusterId: 'restored', topics, dataDirectory })).node(1);
  expect(values(await consume(restored, FIRST, 'group'))).toEqual(['unread']);
  expect(values(await consume(restored, SECOND))).toEqual(['static']);

  await adminOf(node).deleteTopic(FIRST);
  const directories = () => shortenedIn(cluster.directoryOf(1));
  await until('its log is deleted', () => directories().filter((name) => !name.endsWith('.deleted')).length === 1);
  await cluster.stopNode(1);
  await cluster.startNode(1);
  await until('its directory is gone', () => directories().length === 1);
});
