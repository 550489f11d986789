// `varve backup` and `varve cluster recover|replicate`, against nodes in this process.
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { decodeManifest, encodeSealed, versioned } from '../../src/backup/manifest.js';
import { adminOf, brokersOf, consume, produce, values } from '../backup/clients.js';
import { startCluster } from '../cluster/harness.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { varve as run } from './varve.js';

/** Runs the command, and returns its exit code followed by its output. */
async function varve(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await run(...args);
  return `${code} ${stdout}${stderr}`;
}

test('the commands to replicate, back up, verify, restore and recover work in sequence', async () => {
  const cluster = await startCluster(1);
  await produce(cluster.node(1), [{ topic: 'events', value: 'a' }]);
  const broker = ['--broker', `${brokersOf(cluster.node(1))}`];
  const [backup, data] = [temporaryDirectory(), temporaryDirectory()];

  expect(await varve('cluster', 'replicate', ...broker)).toBe('0 growing to 3 replicas: events\n');
  expect(await varve('backup', 'create', backup, ...broker)).toMatch(
    /^0 created backup of cluster "test" .* 1 topic, 1 partition/,
  );
  expect(await varve('backup', 'restore', backup, '--data', data, '--cluster-id', 'copy')).toMatch(
    /^0 restored .*\n.*--cluster-id copy/,
  );
  rmSync(join(backup, 'manifest.json'));
  expect(await varve('backup', 'verify', backup)).toMatch(/^1 varve: INVALID_BACKUP: .* incomplete backup/);
  expect(await varve('cluster', 'recover', '--data', data)).toMatch(/^0 .*events-0 .* nothing .*Dry run/s);

  const copy = (await startCluster(1, { clusterId: 'copy', dataDirectory: data })).node(1);
  expect(values(await consume(copy, 'events'))).toEqual(['a']);
  expect((await adminOf(copy).listTopics())[0]!.settings.targetReplicas).toBe(3);
});

test('a restore of a partition that the backup lacks keeps the rest, and exits with 1', async () => {
  const node = (await startCluster(1)).node(1);
  await produce(node, [{ topic: 'events', value: 'a' }]);
  await adminOf(node).createTopic('lost');
  const broker = ['--broker', `${brokersOf(node)}`];
  const [backup, data] = [temporaryDirectory(), temporaryDirectory()];
  await varve('backup', 'create', backup, ...broker);
  const path = join(backup, 'manifest.json');
  const manifest = decodeManifest(readFileSync(path, 'utf8'), path);
  const { topic, partition, topicId } = manifest.logs.find((log) => log.topic === 'lost')!;
  const unreadable = [{ topic, partition, topicId, problem: 'no leader' }];
  writeFileSync(path, encodeSealed(versioned({ ...manifest, unreadable })));

  const failure = /^1 restored .*INVALID_BACKUP: .* lacks the records of lost-0 \(no leader\)/s;
  const restoreTopics = (...topics: string[]) =>
    varve('backup', 'restore-topics', backup, ...broker, '--topic', ...topics);
  expect(await restoreTopics('events=whole')).toMatch(/^0 restored whole-0/);
  expect(await restoreTopics('events=rest', 'lost=empty')).toMatch(failure);
  expect(values(await consume(node, 'rest'))).toEqual(['a']);

  expect(await varve('backup', 'restore', backup, '--data', data, '--cluster-id', 'copy')).toMatch(failure);
  const copy = (await startCluster(1, { clusterId: 'copy', dataDirectory: data })).node(1);
  expect(values(await consume(copy, 'events'))).toEqual(['a']);
});
