// examples/event-store.ts and examples/erasure.ts.
import { expect, test } from 'vitest';
import { openKeys } from '../../examples/erasure.js';
import { openBank } from '../../examples/event-store.js';
import { Prng } from '../../harness/prng.js';
import { Table } from '../../src/table/main.js';
import { NO_QUEUES, SimulatedCluster } from '../cluster/simulated-cluster.js';
import { read } from '../docs/pages.js';
import { compileExample } from '../example-project.js';
import { filesWith } from '../files-with.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { keysOf, localTable } from './tables.js';

test('the examples compile, and the event store has under 80 lines', async () => {
  await Promise.all(['event-store', 'erasure'].map(compileExample));
  expect(read('examples/event-store.ts').split('\n').length).toBeLessThan(80);
});

test('of two withdrawals that decide on the same balance, only one is booked', async () => {
  const bank = openBank(localTable({ valueEncoding: 'json' }));
  await bank.deposit('ada', 'first', 100);
  const outcomes = await Promise.allSettled(['second', 'third'].map((id) => bank.withdraw('ada', id, 70)));
  expect(outcomes.map(({ status }) => status)).toEqual(['fulfilled', 'rejected']);
});

test('commands that are repeated after time-outs, and rival projectors, count each event once', () => {
  const run = async (cluster: SimulatedCluster) => {
    const random = new Prng(1);
    const open = (requestTimeoutMs: number) =>
      new Table(...cluster.client({ name: 'bank', valueEncoding: 'json', requestTimeoutMs }));
    const checker = open(30_000);
    await checker.open();
    const tables = [open(300), open(300), open(300)];
    await Promise.all(tables.map((table) => table.open()));
    const banks = tables.map(openBank);
    const stop = new AbortController();
    const projectors = banks.map(async (bank) => {
      while (!stop.signal.aborted) await bank.project(stop.signal).catch(() => cluster.sleep(10));
    });
    const failures = new Set<string>();
    const deposits = keysOf(6).map(async (writer, w) => {
      for (const step of keysOf(30)) {
        const attempt = () => random.pick(banks).deposit(`account ${w % 2}`, writer + step, 1);
        while (await attempt().catch(({ code }) => failures.add(code))) await cluster.sleep(10);
      }
    });
    // Slow disks make appends commit after their callers have given up. An attempt gets at least a second.
    for (let i = 0; i < 5; i++) {
      await cluster.sleep(100);
      const speeds = cluster.nodes.map(({ machine }) => machine.disk);
      for (const { machine } of cluster.nodes) machine.disk = { ...machine.disk, syncMinMs: 1500 };
      await cluster.sleep(1500);
      for (const [n, { machine }] of cluster.nodes.entries()) machine.disk = speeds[n];
      await cluster.sleep(700);
    }
    await Promise.all(deposits);
    while ((await checker.get('checkpoint'))?.after !== 180) await cluster.sleep(100);
    stop.abort();
    await Promise.all(projectors);
    expect(failures).toContain('OUTCOME_UNKNOWN');
    expect(await checker.get('total')).toBe(180);
    expect(await checker.streams('accounts', { ordered: true }).readAll()).toHaveLength(180);
  };
  return SimulatedCluster.run(1, run, { ...NO_QUEUES, topics: [] });
});

test("erasing a person leaves their key in no file, and other people's data readable", async () => {
  const directory = temporaryDirectory();
  const table = localTable({ directory, valueEncoding: 'buffer' });
  const keys = openKeys(table);
  const [ada, bob] = [await keys.encrypt('7', 'ada@example.org'), await keys.encrypt('8', 'bob@example.org')];
  const key = await table.get('7');
  expect([await keys.decrypt('7', ada), filesWith(directory, key).length > 0]).toEqual(['ada@example.org', true]);
  await keys.erase('7');
  expect([await keys.decrypt('7', ada), filesWith(directory, key)]).toEqual([undefined, []]);
  expect(await keys.decrypt('8', bob)).toBe('bob@example.org');
});
