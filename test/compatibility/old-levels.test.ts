// A cluster below the minimum feature level is upgraded by stopping all its nodes. The fixtures stand for such clusters.
import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { expect, onTestFinished, test } from 'vitest';
import { freePorts } from '../../harness/free-ports.js';
import { MINIMUM_LEVEL } from '../../src/conventions/features.js';
import * as varve from '../../src/main.js';
import { varve as run } from '../cli/varve.js';
import { eventually, until } from '../cluster/harness.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { produce, readPartition } from './cluster-data.mjs';
import { unpackFixture } from './release.mjs';
import { readTiered, startTiered, TOPIC } from './tiered-data.mjs';

const LEVEL_11 = 'af88ea51';

async function unpack(release: string) {
  const folder = temporaryDirectory();
  const expected = unpackFixture(release, 'cluster-killed', folder);
  const peers = (await freePorts(3)).map((port, i) => ({ id: i + 1, host: '127.0.0.1', port }));
  const directoryOf = (id: number) => join(folder, `node-${id}`);
  async function start(id: number, options = {}) {
    const node = await varve.Node.start({
      nodeId: id,
      clusterId: 'compatibility',
      dataDirectory: directoryOf(id),
      listen: { host: '127.0.0.1', port: peers[id - 1].port },
      peers,
      rack: `rack-${id}`,
      heartbeatMs: 100,
      electionMs: 1000,
      onEvent() {},
      ...options,
    });
    onTestFinished(() => node.close());
    return node;
  }
  const brokers = peers.map(({ port }) => `127.0.0.1:${port}`);
  const admin = new varve.Admin({ brokers });
  onTestFinished(() => admin.close());
  return { varve, expected, peers, directoryOf, start, brokers, admin };
}

const filesOf = (directory: string) =>
  readdirSync(directory, { recursive: true }).map((name) => {
    const path = join(directory, name);
    return [name, statSync(path).mtimeMs, statSync(path).isFile() && readFileSync(path).toString('base64')].join();
  });

async function expectToServe(cluster, node, replicas: number) {
  await until('the minimum level has begun', () => node.cluster.begunLevel >= MINIMUM_LEVEL);
  const { start, records } = cluster.expected.topics.codecs.partitions[0];
  expect(await readPartition(cluster, 'codecs', 0)).toEqual({ start, records });
  await node.cluster.createTopic('new', { replicas });
  expect(await produce(cluster, 'new', [{ value: 'new' }])).toHaveLength(1);
}

test('a node that is held below the minimum level refuses to start, and changes no file', async () => {
  const { directoryOf, start } = await unpack(LEVEL_11);
  const before = filesOf(directoryOf(1));
  await expect(start(1, { featureLevel: 11 })).rejects.toMatchObject({
    code: 'UNSUPPORTED_VERSION',
    message: expect.stringMatching(/cannot hold feature level 11.*cluster upgrade.*stop all nodes/),
  });
  expect(filesOf(directoryOf(1))).toEqual(before);
});

test('a node that has released the minimum level is held there by its old option', async () => {
  const cluster = await unpack(LEVEL_11);
  writeFileSync(join(cluster.directoryOf(1), 'level.json'), `{"released":${MINIMUM_LEVEL}}\n`);
  const [node] = await Promise.all([cluster.start(1, { featureLevel: 11 }), cluster.start(2), cluster.start(3)]);
  await expectToServe(cluster, node, 3);
  expect(node.cluster.view.featureLevel).toBe(MINIMUM_LEVEL);
});

test.each(['606fd5a', LEVEL_11])(
  'a cluster of %s reaches the minimum level without a node that is gone',
  async (release) => {
    const cluster = await unpack(release);
    const [node] = await Promise.all([cluster.start(1), cluster.start(2)]);
    await expectToServe(cluster, node, 2);
  },
);

test.each(['606fd5a', LEVEL_11])(
  'one node of %s is recovered offline, and then reaches the minimum level',
  async (release) => {
    const cluster = await unpack(release);
    expect(await run('cluster', 'recover', '--data', cluster.directoryOf(1), '--accept-data-loss')).toMatchObject({
      code: 0,
    });
    const node = await cluster.start(1, { peers: cluster.peers.slice(0, 1) });
    await expectToServe(cluster, node, 1);
  },
);

test('a store that lacks the objects of a release without markers is not recorded', async () => {
  const folder = temporaryDirectory();
  const expected = unpackFixture('bd50aefe', 'tiered-killed', folder);
  const [port] = await freePorts(1);
  const wrong = await startTiered(varve, folder, port, { objectStore: pathToFileURL(temporaryDirectory()).href });
  await eventually(() =>
    expect(wrong.node.status().tier.error).toMatch(/the recorded objects in .* are missing/),
  ).finally(wrong.close);
  const right = await startTiered(varve, folder, port);
  onTestFinished(() => right.close());
  await right.admin.waitForLeader(TOPIC, 0);
  expect(await readTiered(right)).toEqual(expected);
});
