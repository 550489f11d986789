// What many watches cost, and that none waits for another.
import { expect, test, vi } from 'vitest';
import { Prng } from '../../harness/prng.js';
import { PrefixMap } from '../../src/table-leader/prefix-map.js';
import { eventually, sleep } from '../cluster/harness.js';
import { codeOf, keysOf, localTable, MIB, machineOf, put, simulateTable } from './tables.js';

test('idle watches cost a write nothing, and any of them gets its change at once', async () => {
  const { cluster, table } = await simulateTable(1);
  const watches = keysOf(3000).map((prefix) => table.watch({ prefix }).next());
  await sleep(500);
  const machine = machineOf(cluster);
  const reads = vi.spyOn(machine.history, 'read');
  const requests = vi.spyOn(machine, 'serve');
  for (let i = 0; i < 20; i++) await table.put('other', '');
  expect(reads).not.toHaveBeenCalled();
  const late = table.watch({ prefix: 'k002' }).next();
  await table.put('k002999', 'k002999');
  const update = { done: false, value: { revision: 21, changes: [put('k002999')] } };
  expect(await Promise.race([Promise.all([watches[2999], late]), sleep(100)])).toEqual([update, update]);
  expect(Buffer.concat(requests.mock.calls.map(([bytes]) => bytes)).length).toBeLessThan(2000);

  reads.mockClear();
  await table.batch(keysOf(2999).map((key) => put(key)));
  expect((await Promise.all(watches)).map(({ value }) => value.changes)).toEqual(keysOf(3000).map((key) => [put(key)]));
  expect(reads).toHaveBeenCalledTimes(1);
});

test('each of nested and equal prefixes gets exactly its keys', async () => {
  const table = localTable();
  const prefixes = ['', 'a', 'a', 'aa', 'ab', 'abc', 'b', 'ba'];
  const keys = ['', 'a', 'aab', 'abb', 'abcd', 'ac', 'ba', 'bb', 'c'];
  const watches = prefixes.map((prefix) => table.watch({ prefix }).next());
  await table.batch(keys.map((key) => put(key)));
  expect((await Promise.all(watches)).map(({ value }) => value.changes.map(({ key }) => key))).toEqual(
    prefixes.map((prefix) => keys.filter((key) => key.startsWith(prefix))),
  );
});

test('the map of prefixes agrees with a search through all of them', () => {
  const random = new Prng(1);
  const anyKey = () => Array.from({ length: random.below(5) }, () => random.pick(['a', 'b', 'abb'])).join('');
  const map = new PrefixMap<string>();
  const model = new Set<string>();
  for (let i = 0; i < 5000; i++) {
    const [prefix, key] = [anyKey(), anyKey()];
    if (random.chance(0.3)) {
      map.ensure(prefix, () => prefix);
      model.add(prefix);
    } else {
      map.delete(prefix, prefix);
      model.delete(prefix);
    }
    expect(map.matching(key)).toEqual([...model].filter((each) => key.startsWith(each)).sort());
  }
});

test('an idle watch that is older than the history continues on the next leader', async () => {
  const { cluster, table } = await simulateTable(3);
  const quiet = table.watch({ prefix: 'quiet' }).next();
  for (let i = 0; i < 4; i++) await table.put('a', 'x'.repeat(MIB));
  await sleep(2500);
  await cluster.stopNode(await cluster.leader('kv'));
  await table.put('quiet', 'quiet');
  expect((await quiet).value).toEqual({ revision: 5, changes: [put('quiet')] });
});

test('an idle watch continues on the next leader right after a value that is larger than the history', async () => {
  const { cluster, table } = await simulateTable(3);
  const quiet = table.watch({ prefix: 'quiet' }).next();
  await sleep(100);
  await table.put('a', 'a');
  await table.put('large', 'x'.repeat(4 * MIB));
  await cluster.stopNode(await cluster.leader('kv'));
  await table.put('quiet', 'quiet');
  expect((await quiet).value).toEqual({ revision: 3, changes: [put('quiet')] });
});

test("watches past the leader's memory fail alone, and all give it back", async () => {
  const { cluster, table } = await simulateTable(1, { memoryLimitBytes: MIB });
  const watches = keysOf(300).map((prefix) => codeOf(table.watch({ prefix }).next()));
  expect(await watches[299]).toBe('OVERLOADED');
  await table.put('k000000', '');
  expect(await watches[0]).toBe('ok');
  await table.close();
  await sleep(15_000);
  const machine = machineOf(cluster);
  await eventually(() => expect(machine.memoryBytes()).toBe(machine.stateBytes));
});
