/** A newcomer's first steps: start a cluster, produce and consume records, and kill a node. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { expect, onTestFinished, test } from 'vitest';
import { freePorts } from '../cluster/harness.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { PROGRAM, startDev, startVarve, stop, varve, varveWithInput } from './varve.js';

test('a command reports that no node answers while it keeps retrying', async () => {
  const [port] = await freePorts(1);
  const args = ['consume', 'lines', '--broker', `127.0.0.1:${port}`];
  const child = spawn(process.execPath, [PROGRAM, ...args], { stdio: ['ignore', 'ignore', 'pipe'] });
  onTestFinished(() => void child.kill('SIGKILL'));
  const [line] = await once(createInterface({ input: child.stderr }), 'line');
  expect(line).toMatch(/^varve: CONNECTION_LOST: .* Is the node running, .* Retrying …$/);
});

test('a folder that cannot be created gives a one-line error and exit code 2', async () => {
  expect(await varve('dev', '--data', PROGRAM)).toMatchObject({
    code: 2,
    stderr: expect.stringMatching(/^varve: INVALID_CONFIG: .* cannot be used: EEXIST.* Choose another --data\n$/),
  });
});

test('records are produced and consumed, also after a node was killed and the cluster was stopped, and the nodes end when varve dev is killed', async () => {
  const [port] = await freePorts(1);
  const data = temporaryDirectory();
  const args = ['--nodes', '1', '--port', String(port), '--data', data, '--topic', 'lines:partitions=2', '--no-http'];
  const dev = await startDev(...args, '--json');
  const { brokers, pids } = JSON.parse(dev.stdout);
  const broker = ['--broker', brokers.join()];

  const produced = await varveWithInput('a:1\r\nb:2\n3', 'produce', 'lines', '--key-separator', ':', ...broker);
  expect(produced).toEqual({
    code: 0,
    stdout: '',
    stderr: expect.stringMatching(/not found in 1 line .*\n3 records written to lines\n$/),
  });
  const whole = await varve('consume', 'lines', '--exit-at-end', '--key-separator', ':', ...broker);
  expect(whole.stdout.split('\n').sort()).toEqual(['', '3', 'a:1', 'b:2']);

  const [unused] = await freePorts(1);
  const status = await varve('status', '--json', '--broker', `127.0.0.1:${unused}, ${brokers[0]}`);
  expect(JSON.parse(status.stdout)).toMatchObject({ nodeId: 1 });

  process.kill(pids[0]!, 'SIGKILL');
  const first = await varve('consume', 'lines', '--name', 'me', '--count', '1', ...broker);
  const rest = await varve('consume', 'lines', '--name', 'me', '--exit-at-end', ...broker);
  expect(`${first.stdout}${rest.stdout}`.split('\n').sort()).toEqual(['', '1', '2', '3']);
  expect(first.stdout.split('\n')).toHaveLength(2);

  const json = await varve('consume', 'lines', '--exit-at-end', '--json', ...broker);
  const bad = await varveWithInput(`${json.stdout}{"value":7}\n`, 'produce', 'lines', '--from-json', ...broker);
  expect(bad).toMatchObject({
    code: 2,
    stderr: expect.stringMatching(/INVALID_ARGUMENT: line 4: .* 3 records written: lines 1-3/),
  });
  expect(await varveWithInput('x', 'produce', 'liens', ...broker)).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(
      `UNKNOWN_TOPIC: line 1: .* create it with "varve topic create liens ${broker.join(' ')}"`,
    ),
  });

  expect(await varve('dev', ...args)).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(
      /^varve: CLOSED: node 1 exited unexpectedly \(code 1\): varve: DIRECTORY_LOCKED: .*\n$/,
    ),
  });

  expect((await dev.interrupt()).code).toBe(0);
  expect(await varve('dev', '--nodes', '3', '--data', data)).toMatchObject({ code: 2 });
  const again = await startVarve('dev', ...args);
  expect(again.line).toMatch(/^Started 1 node/);
  const kept = await varve('consume', 'lines', '--exit-at-end', ...broker);
  expect(kept.stdout.split('\n').sort()).toEqual(['', '1', '1', '2', '2', '3', '3']);

  const { pid } = JSON.parse((await varve('status', '--json', ...broker)).stdout);
  expect(runs(pid)).toBe(true);
  await stop(again.child, 'SIGKILL');
  await expect.poll(() => runs(pid)).toBe(false);
});

/** A zombie counts as ended, since an orphan stays one where no init process reaps it. */
function runs(pid: number): boolean {
  try {
    return !/^State:\s+Z/m.test(readFileSync(`/proc/${pid}/status`, 'utf8'));
  } catch {
    return false;
  }
}
