// A table's snapshots hold the whole state, and are taken when they spare a restart much work.
import { expect, test, vi } from 'vitest';
import { pack, unpack } from '../../src/machine/values.js';
import { type Change, ChangeHistory } from '../../src/table-state/change-history.js';
import { eventually, sleep } from '../cluster/harness.js';
import { del, keysOf, machineOf, MIB, put, simulateTable } from './tables.js';

test('a replica starts from a snapshot of packed pages', async () => {
  const { cluster, table } = await simulateTable(3);
  const leader = await cluster.leader('kv');
  const away = (leader % 3) + 1;
  await cluster.stopNode(away);
  for (let i = 0; i < 16; i++) await table.put('filler', 'x'.repeat(MIB / 2));
  const keys = keysOf(1000);
  await table.batch(keys.map((key) => put(key)));
  const after = await table.revision();
  await table.batch([del('filler'), put('last')]);
  await cluster.node(leader).machine('kv', 0).local.snapshot();
  await eventually(() => expect(cluster.node(leader).replica('kv', 0).log.start).toBeGreaterThan(0));
  const parts = Array.from(machineOf(cluster, leader).snapshotParts(), ([kind]) => kind);
  expect([...new Set(parts)]).toEqual(['head', 'pages', 'changes']);

  await cluster.startNode(away);
  await sleep(2000);
  await cluster.admin().transferLeadership('kv', 0, away);
  expect(await table.values().all()).toEqual([...keys, 'last']);
  expect((await table.watch({ after }).next()).value.changes).toEqual([del('filler'), put('last')]);
});

test('a table whose writes pause takes one snapshot, unless a restart would replay little', async () => {
  const { cluster, table } = await simulateTable(1);
  const { local } = cluster.node(1).machine('kv', 0);
  const snapshot = vi.spyOn(local, 'snapshot');
  await table.batch(keysOf(16_000).map((key) => put(key, 'x'.repeat(100))));
  const counts = [];
  for (const bytes of [0, MIB / 2, 2 * MIB]) {
    await table.put(`${bytes}`, 'x'.repeat(bytes));
    for (const ms of [2000, 12_000]) counts.push(await sleep(ms).then(() => snapshot.mock.calls.length));
  }
  expect(counts).toEqual([0, 1, 1, 1, 1, 2]);
});

test("a table's snapshot is encoded only just ahead of its writing", async () => {
  const { cluster, table } = await simulateTable(1);
  await table.batch(keysOf(1000).map((key) => put(key.padEnd(1000, 'x'), '')));
  await sleep(1000);
  const { local } = cluster.node(1).machine('kv', 0);
  const { log } = cluster.node(1).replica('kv', 0);
  const parts = [...local.machine.snapshotParts()].map((part) => unpack(pack(part)));
  const written: number[] = [];
  vi.spyOn(local.machine, 'snapshotParts').mockImplementationOnce(function* () {
    for (const part of parts) {
      written.push(log.end);
      yield part;
    }
  });
  await local.snapshot();
  expect(new Set(written).size).toBeGreaterThan(4);
});

test.each(['packed', 'flat'])('the history keeps each kind of change through a %s snapshot', (form) => {
  const changes: Change[] = [
    { key: '', revision: 2 ** 40, value: [9, 0, 0] },
    { key: 'gone\xff', revision: 2 ** 40, value: null },
    { key: 's'.repeat(65_536), revision: 2 ** 40 + 1, value: [2 ** 47, 1, 2] },
    { key: 'large', revision: 2 ** 40 + 1, value: { pieces: [10, 11].map((at) => [at, 3, 4, 2 ** 32 - 1]) } },
  ];
  const [history, copy] = [new ChangeHistory(), new ChangeHistory()];
  history.add({ offset: 9, time: 1, input: 2, changes });
  const [empty, gone, long, large] = changes.map(({ key, revision }) => [Buffer.from(key, 'latin1'), revision]);
  const flat = [
    [...empty, 0, 0],
    [...gone, 0, -1],
    [...long, 0, 0, changes[2].value],
    [...large, 0, 0, changes[3].value],
  ];
  for (const part of form === 'packed' ? history.parts() : [['step', [9, 1, 2, flat]]])
    copy.restore(unpack(pack(part)));
  const { items } = copy.read([0, 0], () => true);
  expect(items.map(([key, value, revision]) => ({ key: key.toString('latin1'), revision, value }))).toEqual(changes);
  copy.trim(1, 2, history.memoryBytes);
  expect([copy.floor, copy.memoryBytes]).toEqual([0, history.memoryBytes]);
  copy.trim(1, 3, Infinity);
  expect([copy.floor, copy.memoryBytes]).toEqual([2 ** 40 + 1, 0]);
});
