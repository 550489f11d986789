// Release 0.5.0 grows a topic while hosts are still coming, which crowds it. Opt-in, as rolling-upgrade.test.ts.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { freePorts } from '../../harness/free-ports.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { buildRelease, CROWDING_RELEASE, loadPackage, ROOT } from './release.mjs';
import { onRequest } from '../requirements.js';

const PARTITIONS = 6;
/** The host of each node, in the order in which they join. */
const HOSTS = ['a', 'a', 'b', 'b', 'c'];

test('partitions that 0.5.0 has crowded are spread after a rolling upgrade', {
  ...onRequest('UPGRADE'),
  timeout: 900_000,
}, async () => {
  const [release, folder] = [buildRelease(CROWDING_RELEASE), temporaryDirectory()];
  const ports = await freePorts(HOSTS.length);
  const running = new Map();
  onTestFinished(() => running.forEach((child) => void child.kill('SIGKILL')));
  const start = (root: string, id: number) => {
    const peers = ports.slice(0, id).map((port, i) => `${i + 1}@127.0.0.1:${port}`);
    const flags = `--id ${id} --cluster-id c --format-if-missing --listen 127.0.0.1:${ports[id - 1]} --peers ${peers} --rack ${HOSTS[id - 1]} --heal-after-ms 15m --journal-file-bytes 4MiB`;
    const args = [join(root, 'scripts/varve.mjs'), 'node', '--data', join(folder, `${id}`), ...flags.split(' ')];
    running.set(id, spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'ignore'] }));
    return once(running.get(id).stdout, 'data');
  };
  const { Admin, Consumer, Producer } = loadPackage(release);
  const brokers = ports.map((port) => `127.0.0.1:${port}`);
  const [admin, producer] = [new Admin({ brokers }), new Producer({ brokers })];
  onTestFinished(() => Promise.all([admin.close(), producer.close()]).then(() => {}));
  const add = async (id: number) => {
    await start(release, id);
    await admin.addNode(id, { host: '127.0.0.1', port: ports[id - 1] });
  };
  const hostsOf = async (topic: string, partition = 0) => {
    const { replicas } = await admin.describePartition(topic, partition);
    return replicas
      .flatMap(({ node, role }) => (role === 'voter' ? HOSTS[node - 1] : []))
      .sort()
      .join('');
  };
  const partitions = Array.from({ length: PARTITIONS }, (_, partition) => partition);
  const layout = () => Promise.all(partitions.map((partition) => hostsOf('t', partition)));
  const slowly = { timeout: 240_000, interval: 1000 };

  await start(release, 1);
  await admin.createTopic('t', { partitions: PARTITIONS, targetReplicas: 3 });
  for (const partition of partitions) await producer.send({ topic: 't', partition, value: 'before' });
  for (const id of [2, 3]) await add(id);
  await expect.poll(layout, slowly).toEqual(partitions.map(() => 'aab'));
  for (const id of [4, 5]) await add(id);
  // The new nodes get their share, which spreads only some partitions.
  await expect.poll(async () => (await layout()).includes('abc'), slowly).toBe(true);
  await expect.poll(() => admin.describeHealing(), slowly).toMatchObject({ running: [], planned: [] });
  expect((await layout()).filter((hosts) => hosts !== 'abc')).not.toEqual([]);

  for (const id of [5, 4, 3, 2, 1]) {
    running.get(id).kill('SIGTERM');
    await once(running.get(id), 'close');
    await start(ROOT, id);
  }
  await expect.poll(layout, slowly).toEqual(partitions.map(() => 'abc'));
  await expect
    .poll(() => Promise.all([hostsOf('__controller'), hostsOf('__positions')]), slowly)
    .toEqual(['aabbc', 'aabbc']);
  for (const partition of partitions) {
    const consumer = new Consumer({ brokers, topic: 't', partition, from: 'earliest' });
    expect((await consumer.poll()).map(({ value }) => `${value}`)).toEqual(['before']);
    await consumer.close();
  }
});
