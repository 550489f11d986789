// Every command that uses an object store runs under each condition of s3-conditions.ts.
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { expect, test, vi } from 'vitest';
import { adminOf, produce } from '../backup/clients.js';
import { smallCluster } from '../backup/small-cluster.js';
import { varve } from '../cli/varve.js';
import { sized } from '../size.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { MockS3 } from './mock-s3.js';
import { BARE_404, PASSING_CONDITIONS, transition } from './s3-conditions.js';

const PATIENCE = { timeout: sized(100_000, 600_000) };

async function succeed(...words: string[]) {
  const { code, stdout, stderr } = await varve(...words, '--json');
  expect(code, `${words.join(' ')}: ${stderr}`).toBe(0);
  return JSON.parse(stdout);
}

const newDirectory = () => join(temporaryDirectory(), 'data');
const chunksOf = (mock: MockS3) => [...mock.objects.keys()].filter((key) => key.includes('/chunks/'));

async function startNode(options = {}) {
  const cluster = await smallCluster(1, options);
  vi.stubEnv('VARVE_BROKERS', cluster.brokers[0]);
  return cluster.node(1);
}

/** Starts a node whose topic `clicks` has all but its last record in the store alone. */
async function startTiered(mock: MockS3, count = 2) {
  const node = await startNode({ objectStore: mock.url });
  await adminOf(node).createTopic('clicks', { offsets: 'dense', segmentBytes: 2 ** 20, localRetentionBytes: 0 });
  const written = Array.from({ length: count }, () => randomBytes(300_000).toString('hex'));
  await produce(
    node,
    written.map((value) => ({ topic: 'clicks', value })),
  );
  await expect.poll(() => node.partition('clicks', 0).tier?.local.offset, PATIENCE).toBe(count - 1);
  return written;
}

// At full size each condition has a run of its own.
const RUNS = sized(3, PASSING_CONDITIONS.length);
const MIXES = Array.from({ length: RUNS }, (_, run) => PASSING_CONDITIONS.filter((_, i) => i % RUNS === run));

test.each(MIXES.map((mix) => [mix.map(({ name }) => name).join('; '), mix] as const))(
  'all commands work with an S3 that %s',
  { timeout: 3 * PATIENCE.timeout },
  async (_, mix) => {
    const mock = await MockS3.start();
    const { url } = mock;
    for (const { apply } of mix) apply(mock);
    const written = await startTiered(mock, sized(2, 20));
    await succeed('partition', 'verify-objects');
    expect(await succeed('backup', 'recover-topics', url)).toMatchObject([
      { partitions: [{ ranges: [[0, written.length - 1]] }] },
    ]);

    const [first, second] = [await succeed('backup', 'create', url), await succeed('backup', 'create', url)];
    expect(await succeed('backup', 'prune', url, '--keep', '1')).toMatchObject({ deleted: [first.id] });
    expect(await succeed('backup', 'list', url)).toMatchObject([{ id: second.id, state: 'complete' }]);
    await succeed('backup', 'verify', url);
    await succeed('backup', 'restore', url, '--data', newDirectory(), '--cluster-id', 'restored');
    await succeed('backup', 'restore-topics', url, '--topic', 'clicks=copy');
    const { stdout } = await varve('consume', 'copy', '--exit-at-end');
    expect(stdout.trimEnd().split('\n')).toEqual(written);
  },
);

test(`with an S3 that ${BARE_404.name}, no command takes an object for missing`, async () => {
  const mock = await MockS3.start();
  const { url } = mock;
  await startTiered(mock);
  await succeed('backup', 'create', url);
  const before = [...mock.objects.keys()];
  BARE_404.apply(mock);
  const restore = ['restore', '--data', newDirectory(), '--cluster-id', 'restored'];
  for (const [command, ...flags] of [
    ['prune', '--keep', '1'],
    ['create'],
    ['list'],
    ['verify'],
    restore,
    ['restore-topics'],
    ['recover-topics'],
  ])
    expect(await varve('backup', command, url, ...flags), command).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('HTTP 404'),
    });
  expect([...mock.objects.keys()]).toEqual(expect.arrayContaining(before));
});

test.each(['GLACIER', 'DEEP_ARCHIVE'])(
  'a backup does not build on chunks in %s, and pruning deletes them',
  async (storageClass) => {
    const mock = await MockS3.start();
    await produce(await startNode(), [{ topic: 'events', value: 'old' }]);
    const first = await succeed('backup', 'create', mock.url);
    transition(mock, '/chunks/', storageClass);
    expect((await varve('backup', 'verify', mock.url)).stderr).toContain('is archived');
    await succeed('backup', 'create', mock.url);
    await succeed('backup', 'verify', mock.url);
    expect(await succeed('backup', 'prune', mock.url, '--keep', '1')).toMatchObject({ deleted: [first.id] });
    expect(chunksOf(mock).filter((key) => mock.classes.has(key))).toEqual([]);
  },
);

test('chunks in GLACIER_IR are reused', async () => {
  const mock = await MockS3.start();
  await produce(await startNode(), [{ topic: 'events', value: 'x'.repeat(100_000) }]);
  await succeed('backup', 'create', mock.url);
  transition(mock, '/chunks/', 'GLACIER_IR');
  expect((await succeed('backup', 'create', mock.url)).uploadedBytes).toBeLessThan(100_000);
});

test('a backup with an archived chunk does not replace one that can be read', async () => {
  const mock = await MockS3.start();
  const node = await startNode();
  await succeed('backup', 'create', mock.url);
  await produce(node, [{ topic: 'events', value: 'new' }]);
  transition(mock, `/chunks/${(await succeed('backup', 'create', mock.url)).id}/`, 'GLACIER');
  expect(await succeed('backup', 'prune', mock.url, '--keep', '1')).toMatchObject({ deleted: [] });
});

test('an archived manifest stops neither new backups nor their restore, and its chunks stay', async () => {
  const mock = await MockS3.start();
  await startNode();
  await succeed('backup', 'create', mock.url);
  transition(mock, '/backups/', 'GLACIER');
  await succeed('backup', 'create', mock.url);
  await succeed('backup', 'restore', mock.url, '--data', newDirectory(), '--cluster-id', 'restored');
  expect(await succeed('backup', 'list', mock.url)).toMatchObject([{ state: 'unreadable' }, { state: 'complete' }]);
  const before = chunksOf(mock);
  expect(await varve('backup', 'prune', mock.url, '--keep', '1')).toMatchObject({ code: 1 });
  expect(chunksOf(mock)).toEqual(before);
});
