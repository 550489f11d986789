/** The exit codes, JSON and text output of `varve inspect`. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { inspectCommand } from '../../src/cli/inspect-command.js';
import { openStore } from '../../src/store/store.js';
import { crashImage, temporaryDirectory } from '../log/crash-image.js';
import { varve } from './varve.js';

const inspect = (...args: string[]) => varve('inspect', ...args);

async function store(): Promise<string> {
  const path = temporaryDirectory();
  const opened = await openStore(path, { create: true, journalFileBytes: 1024 * 1024 });
  const log = await opened.openLog('events', 0);
  await log.append([{ key: 'k', value: 'first' }]);
  await log.append([{ key: null, value: Buffer.from([0xff]) }], { compression: 'lz4' });
  await opened.close();
  return path;
}

test('exits with 0 if the directory is intact, 1 if it is corrupted, and 2 if it cannot be read', async () => {
  const path = await store();
  const sound = await inspect(path);
  expect(sound).toMatchObject({ code: 0, stderr: '' });
  expect(sound.stdout).toContain('No corruption found.');

  const partition = join(path, readdirSync(path).find((name) => name.startsWith('events-0.'))!);
  const file = join(partition, '00000000000000000000.log');
  const bytes = readFileSync(file);
  bytes[65]! ^= 1;
  writeFileSync(file, bytes);
  const rotten = await inspect(path);
  expect(rotten.code).toBe(1);
  expect(rotten.stdout).toMatch(/CORRUPT .*00000000000000000000\.log, position 0: a batch's CRC32C does not match/);

  for (const args of [
    [join(path, 'nothing')],
    [partition],
    [path, '--partition', 'x-1'],
    [path, '--offset', '1'],
    [path, '--partition', 'events-0', '--offset', '9999'],
    [path, '--offset', 'x', '--partition', 'events-0'],
    [],
  ]) {
    const refused = await inspect(...args);
    expect(refused.code, args.join(' ')).toBe(2);
    expect(refused.stderr, args.join(' ')).toMatch(/^varve: [A-Z_]+: .+\n$/);
    expect(refused.stdout).toBe('');
  }
});

test('--json prints one object, or with --records one per line with the directory last', async () => {
  const path = await store();
  const whole = JSON.parse((await inspect(path, '--json')).stdout) as { partitions: { name: string; end: number }[] };
  expect(whole.partitions).toMatchObject([{ name: 'events-0', end: 2 }]);

  const lines = (await inspect(path, '--json', '--records')).stdout
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line) as Record<string, unknown>);
  expect(lines.map((line) => Object.keys(line)[0])).toEqual(['batch', 'record', 'batch', 'record', 'directory']);
  expect(lines[1]!.record).toMatchObject({ offset: 0, key: 'k', value: 'first' });
  expect(lines[3]!.record).toMatchObject({ offset: 1, key: null, value: { base64: '/w==' } });
});

test('after kill -9, no record that was acknowledged from memory is reported as missing', async () => {
  const path = temporaryDirectory();
  const opened = await openStore(path, { create: true, journalFileBytes: 1024 * 1024 });
  const log = await opened.openLog('events', 0, { flush: 'async' });
  await log.append([{ value: 'in memory' }]);
  const killed = crashImage(path);
  await opened.close();
  const { code, stdout } = await inspect(killed);
  expect(code).toBe(0);
  expect(stdout).toContain('none are lost');
  expect(stdout).not.toContain('may be lost');
});

test('the text output shows batches, records and the journal', async () => {
  const path = await store();
  const { stdout } = await inspect(path, '--records', '--journal');
  expect(stdout).toMatch(/^journal file \d+ position 4096, LSN 0: 1 record$/m);
  expect(stdout).toMatch(/^events-0 0{20}\.log position 0: offsets 0 to 0, 1 record, \d+ bytes, epoch 0, /m);
  expect(stdout).toMatch(/^ {2}0 \S+ "k" = "first"$/m);
  expect((await inspect(path, '--partition', 'events-0', '--offset', '1')).stdout).toMatch(/offsets 1 to 1/);
});

test('varve inspect reads no faster than its output is consumed', async () => {
  const path = await store();
  const written: string[] = [];
  const write = vi.spyOn(process.stdout, 'write').mockImplementation((text) => {
    written.push(String(text));
    return false;
  });
  onTestFinished(() => write.mockRestore());
  let isDone = false;
  const done = inspectCommand()
    .parseAsync([path, '--records'], { from: 'user' })
    .finally(() => {
      isDone = true;
    });
  while (written.length === 0) await new Promise((resolve) => setTimeout(resolve, 5));
  await new Promise((resolve) => setTimeout(resolve, 100));
  expect(written).toHaveLength(1);
  while (!isDone) {
    process.stdout.emit('drain');
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
  await done;
  expect(written.join('')).toContain('No corruption found.');
});
