// Reads of one revision over several requests, and the bounds of what they keep.
import { expect, test } from 'vitest';
import { eventually, sleep } from '../cluster/harness.js';
import { clientTable, codeOf, del, keysOf, localTable, MIB, machineOf, put, simulateTable } from './tables.js';

const LARGE = 'x'.repeat(MIB / 2);

test('an iterator sees the unawaited writes before its creation, and none after it, also when it seeks back', async () => {
  const table = localTable();
  await table.open();
  const keys = keysOf(100);
  void table.batch(keys.map((key) => put(key)));
  const iterator = table.keys();
  void table.del('k000099');
  const seen = [];
  for (let key = await iterator.next(); key !== undefined; key = await iterator.next()) {
    seen.push(key);
    await table.batch([del(key), put(`v2/${key}`)]);
  }
  iterator.seek('');
  expect([seen, await iterator.all()]).toEqual([keys, keys]);
});

test.each([
  ['many keys', keysOf(9000), 1],
  ['long keys', keysOf(70, 'k'.repeat(65_000)), 1],
  ['long values', keysOf(5), MIB / 2],
])('getMany reads %s at one revision', async (_, keys, valueBytes) => {
  const { cluster, table } = await simulateTable(1);
  const other = clientTable(cluster);
  const write = (some: string[], digit: number) =>
    other.batch(some.map((key) => put(key, `${digit}`.repeat(valueBytes))));
  await write(keys, 0);
  const writing = (async () => {
    for (let digit = 1; digit < 6; digit++) await write([keys[0], keys.at(-1)], digit);
  })();
  const [values] = await Promise.all([table.getMany(keys), table.del(keys.at(-2)), writing]);
  expect([values.length, values.at(-2)[0], values.at(-1)[0]]).toEqual([keys.length, '0', values[0][0]]);
  await eventually(() => expect(machineOf(cluster).pins.views).toEqual([]));
});

test('iterators between writes share their request', async () => {
  const { cluster, table } = await simulateTable(1);
  await table.put('n', '');
  const { log } = cluster.node(1).replica('kv', 0);
  const { end } = log;
  const reads = keysOf(50).map((value) => Promise.all([table.put('n', value), table.values().all()]));
  expect((await Promise.all(reads)).flatMap(([, values]) => values)).toEqual(keysOf(50));
  expect(log.end - end).toBe(2);
});

test('a snapshot has revisions, belongs to its handle, and clears its own keys in order', async () => {
  const table = localTable();
  await table.batch(keysOf(5000).map((key) => put(key)));
  const snapshot = table.snapshot();
  await Promise.all([table.put('new', ''), table.clear({ snapshot, limit: 4999 }), table.put('k004500', 'again')]);
  expect(await table.keys().all()).toEqual(['k004500', 'k004999', 'new']);
  expect([await table.revision({ snapshot }), (await table.getEntry('k004500', { snapshot })).revision]).toEqual([
    1, 1,
  ]);
  expect(await codeOf(localTable().get('new', { snapshot }))).toBe('INVALID_ARGUMENT');
});

test('an election fails an open iterator', async () => {
  const { cluster, table } = await simulateTable(3);
  await table.batch(keysOf(100).map((key) => put(key)));
  const iterator = table.keys();
  await iterator.next();
  await cluster.stopNode(await cluster.leader('kv'));
  await expect(iterator.all()).rejects.toMatchObject({
    code: 'SESSION_EXPIRED',
    message: expect.stringMatching(/revision 1 is no longer pinned/),
  });
  expect(await table.keys().all()).toHaveLength(100);
});

test('a pin lasts while it is read, and expires when it is not', async () => {
  const { table } = await simulateTable(1, { heartbeatMs: 1000, electionMs: 5000 });
  await table.put('a', '1');
  const [used, idle] = [table.snapshot(), table.snapshot()];
  for (let minute = 0; minute < 6; minute += 3) {
    await sleep(3 * 60_000);
    expect(await table.get('a', { snapshot: used })).toBe('1');
  }
  expect(await codeOf(table.get('a', { snapshot: idle }))).toBe('SESSION_EXPIRED');
});

test.each([
  ['next', (iterator) => iterator.next()],
  ['nextv', (iterator) => iterator.nextv(1)],
])('an iterator keeps its pin while %s takes longer for a page than an idle pin lasts', async (_, takeOne) => {
  const { table } = await simulateTable(1, { heartbeatMs: 1000, electionMs: 5000 });
  await table.batch(keysOf(100).map((key) => put(key)));
  const iterator = table.keys();
  for (let i = 0; i < 3; i++) {
    await takeOne(iterator);
    await sleep(2 * 60_000);
  }
  expect(await iterator.all()).toEqual(keysOf(100).slice(3));
});

test.each(['closed', 'too costly'])('a snapshot keeps the log until it is %s', async (end) => {
  const { cluster, table } = await simulateTable(1);
  const { log } = cluster.node(1).replica('kv', 0);
  await table.put('a', 'old');
  const snapshot = table.snapshot();
  for (let i = 0; i < 20; i++) await table.put('a', LARGE);
  await sleep(5000);
  expect(await table.get('a', { snapshot })).toBe('old');
  if (end === 'closed') await snapshot.close();
  else for (let i = 0; i < 50; i++) await table.put('a', LARGE);
  await eventually(() => expect(log.sizeBytes).toBeLessThan(5 * MIB));
  expect(await codeOf(table.get('a', { snapshot }))).toBe(
    end === 'closed' ? 'LEVEL_SNAPSHOT_NOT_OPEN' : 'SESSION_EXPIRED',
  );
});

test('leaked iterators lose their pins before one that is being read', async () => {
  const table = localTable({ memoryLimitBytes: MIB });
  await table.batch(keysOf(1000).map((key) => put(key)));
  const snapshot = table.snapshot();
  const leaked = [];
  for (const key of keysOf(100)) {
    leaked.push(table.keys());
    await table.del(key);
    expect(await table.get(key, { snapshot })).toBe(key);
  }
  expect([await codeOf(leaked[0].next()), await leaked[99].next()]).toEqual(['SESSION_EXPIRED', 'k000099']);
});
