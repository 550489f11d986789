// `varve backup` and `varve cluster recover|replicate`, against nodes in this process.
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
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
