/** A command delivers all its output, however slow the reader, or reports that it could not. */
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { openStore } from '../../src/store/store.js';
import { batchOf, startCluster } from '../cluster/harness.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { PROGRAM, varve } from './varve.js';

const RECORDS = 2500;

/** @returns standard output and the exit code */
async function shell(script: string, ...args: string[]): Promise<{ readonly stdout: string; readonly code: number }> {
  const command = ['-c', script, process.execPath, PROGRAM, ...args];
  return promisify(execFile)('sh', command, { maxBuffer: 2 ** 26 }).then(
    ({ stdout }) => ({ stdout, code: 0 }),
    ({ stdout, code }: { stdout: string; code: number }) => ({ stdout, code }),
  );
}

test('a slow reader gets the whole output', async () => {
  const directory = await temporaryDirectory();
  const store = await openStore(directory, { create: true, journalFileBytes: 2 ** 20 });
  const log = await store.openLog('events', 0);
  await log.append(Array.from({ length: RECORDS }, (_, i) => ({ value: `value ${i} `.repeat(5) })));
  await store.close();
  const { stdout } = await varve('inspect', directory, '--records');
  expect(stdout.length).toBeGreaterThan(100_000);
  expect(await shell('"$0" "$1" inspect "$2" --records | (sleep 1; cat)', directory)).toEqual({ stdout, code: 0 });
});

test('records that varve consume could not write to a full file are consumed again by the next run', async () => {
  const cluster = await startCluster(1);
  const client = await cluster.client(await cluster.leader());
  const values = Array.from({ length: RECORDS }, (_, i) => `value-${i}`);
  for (let i = 0; i < RECORDS; i += 100) await client.produce(batchOf(...values.slice(i, i + 100)));
  const { host, port } = cluster.peers[0]!;
  const file = join(await temporaryDirectory(), 'out');
  const consume = ['consume', 'events', '--name', 'audit', '--exit-at-end', '--broker', `${host}:${port}`];
  const limited = await shell(`ulimit -f 8; "$0" "$1" ${consume.join(' ')} > "$2"`, file);
  expect(limited.code).not.toBe(0);
  const { stdout, code } = await varve(...consume);
  expect(code).toBe(0);
  const given = new Set([...readFileSync(file, 'utf8').split('\n'), ...stdout.split('\n')]);
  expect(values.filter((value) => !given.has(value))).toEqual([]);
});
