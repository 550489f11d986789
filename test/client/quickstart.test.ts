// The quick start compiles against the published types and runs.
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, it } from 'vitest';
import { startCluster } from '../cluster/harness.js';
import { compileExample } from '../example-project.js';

it('the quickstart writes to a topic and reads it back, and exits with 1 when there is no such topic', async () => {
  const cwd = await compileExample('quickstart');
  const { host, port } = (await startCluster(1, { heartbeatMs: 200, electionMs: 1000 })).peers[0]!;
  const run = (...args: string[]) =>
    promisify(execFile)(process.execPath, ['quickstart.js', `${host}:${port}`, ...args], { cwd });
  const [{ stdout }, failure] = await Promise.all([run(), run('nowhere').catch((error) => error)]);
  const [leader, written, ...records] = stdout.trim().split('\n');
  expect(leader).toBe('node 1 leads events-0');
  expect(written).toBe('wrote 10 records');
  expect(records).toEqual(Array.from({ length: 10 }, (_, n) => `+${n} sensor-1 ${(20 + n / 2).toFixed(1)} °C`));
  expect(failure).toMatchObject({ code: 1, stderr: expect.stringMatching(/^UNKNOWN_TOPIC: .*nowhere/) });
});
