/** The probes and meters of `measure lone-record`, on programs that do a known amount of work, and its table. */
import { mkdirSync, readdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import type { Counts } from '../../bench/measure/lone-record/counts.js';
import { type Probe, preloading, probeMeter, systemCallsOf } from '../../bench/measure/lone-record/meters.js';
import { countCells } from '../../bench/measure/lone-record/report.js';
import { compiled } from '../../harness/package-root.js';
import { ServerProcess } from '../../harness/server-process.js';
import { workspace } from './support.js';

/** Runs `work` once between two readings of the probe, in a program that takes the place of src/cli/main.js. */
async function probed(probe: Probe, work: string): Promise<Counts> {
  const { cleanup, folder } = workspace();
  for (const name of readdirSync(compiled('src')).filter((one) => one !== 'cli'))
    symlinkSync(compiled(`src/${name}`), join(folder, name));
  mkdirSync(join(folder, 'cli'));
  const program = join(folder, 'cli', 'main.mjs');
  writeFileSync(
    program,
    `import { crc32c } from '../disk/addon.js';
     process.on('SIGHUP', () => { ${work}; console.log('worked'); });
     setInterval(() => {}, 2 ** 30);
     setImmediate(() => console.log('ready'));`,
  );
  const options = { name: 'probed', command: process.execPath, args: [program], folder };
  const server = new ServerProcess({ ...options, machines: [preloading(probe)] }, cleanup).start();
  await server.logged('ready');
  const stop = await probeMeter(server);
  process.kill(server.pid!, 'SIGHUP');
  await server.logged('worked');
  return stop();
}

test('the call probe counts each promise, and each call into the addon by name', async () => {
  const work = `for (let i = 0; i < 7; i++) new Promise(() => {});
    for (let i = 0; i < 5; i++) crc32c(Buffer.alloc(8), 0, 8)`;
  expect(await probed('call-probe', work)).toEqual({ promises: 7, 'addon calls: crc32c': 5 });
});

test('the heap probe counts allocated bytes, also those that were collected since', async () => {
  // An array of 1,000 elements takes 8,000 bytes and a header of 48. Together they fill the young generation several times.
  const counts = await probed('heap-probe', 'for (let i = 0; i < 20_000; i++) globalThis.kept = new Array(1000)');
  expect(counts['heap bytes']! / (20_000 * 8048)).toBeCloseTo(1, 1);
});

test("strace's summary gives the calls by name, with or without errors, and without the total", () => {
  const summary = `% time     seconds  usecs/call     calls    errors syscall
------ ----------- ----------- --------- --------- ----------------
 61.20    0.012000          12      1000        17 futex
 38.80    0.007608          19       400           pwrite64
------ ----------- ----------- --------- --------- ----------------
100.00    0.019608          14      1400        17 total
`;
  expect(systemCallsOf(summary)).toEqual({ 'system calls: futex': 1000, 'system calls: pwrite64': 400 });
});

test('the table deducts idle work, averages the followers, and keeps rare parts in the total', () => {
  const [read, write, rare] = ['calls: read', 'calls: write', 'calls: rare'];
  const loaded = [{ [read]: 250, [write]: 900, [rare]: 4 }, { [read]: 120 }, { [read]: 330 }];
  const idle = [{ [read]: 50 }, { [read]: 20 }, { [read]: 30 }];
  expect(countCells([{ loaded, idle, recordsPerSecond: 100 }]).slice(1)).toEqual([
    ['calls', '11.04', '2.00', '15.04', '100'],
    ['  write', '9.00', '0.00', '9.00', '0'],
    ['  read', '2.00', '2.00', '6.00', '100'],
  ]);
});
