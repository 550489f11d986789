// What a table adds to the level interface, and its limits.
import { setTimeout as realSleep } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { Table } from '../../src/table/main.js';
import { startBroker } from '../../src/testing/main.js';
import { sleep } from '../cluster/harness.js';
import { openStore } from '../store/small-store.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { codeOf, del, keysOf, localTable, MIB, put, simulateTable, tableOf } from './tables.js';

test('calls that are not awaited take effect in order, also when they need several requests', async () => {
  const table = localTable();
  const keys = keysOf(10_000);
  const large = 'x'.repeat(MIB);
  const results = await Promise.all([
    table.batch(keys.map((key) => put(key))),
    table.get('k000001'),
    table.clear({ limit: 9000 }),
    table.put('k000001', 'again'),
    table.hasMany(keys).then((found) => found.filter(Boolean).length),
    table.batch(['a', 'b', 'c'].map((key) => put(key, large))),
    table.getMany(['a', 'b', 'none', 'c']).then((values) => values.map((value) => value?.length)),
    table.del('c'),
  ]);
  expect(results.filter(Boolean)).toEqual(['k000001', 1001, [MIB, MIB, undefined, MIB]]);
  const left = ['a', 'b', 'k000001', ...keys.slice(9000)];
  expect((await table.iterator().all()).map(([key]) => key)).toEqual(left);
  expect(await table.keys({ reverse: true }).all()).toEqual(left.reverse());
});

test('later pages of a scan decode as the first does, and their bytes belong to the caller', async () => {
  const table = localTable();
  const bytes = Buffer.concat([Buffer.from('"ü€'), Buffer.of(0xff), Buffer.from('"')]);
  await table.batch(
    keysOf(100).map((key) => put(key, bytes)),
    { valueEncoding: 'buffer' },
  );
  for await (const entry of table.iterator({ keyEncoding: 'buffer', valueEncoding: 'buffer' }))
    for (const each of entry) each.fill(0);
  const decoded = { utf8: `${bytes}`, json: JSON.parse(`${bytes}`), hex: bytes.toString('hex'), buffer: bytes };
  for (const [valueEncoding, value] of Object.entries(decoded)) {
    const entries = [];
    for await (const entry of table.iterator({ valueEncoding })) entries.push(entry);
    expect(entries).toEqual(keysOf(100).map((key) => [key, value]));
  }
});

test("the steps of an iteration may overlap, as a generator's may", async () => {
  const table = localTable();
  await table.batch(['a', 'b', 'c'].map((key) => put(key)));
  const iterator = table.iterator();
  const steps = iterator[Symbol.asyncIterator]();
  const results = await Promise.all([steps.next(), steps.next(), steps.return(), steps.next()]);
  expect(results.map(({ done, value }) => done || value[0])).toEqual(['a', 'b', true, true]);
  expect(await codeOf(iterator.next())).toBe('LEVEL_ITERATOR_NOT_OPEN');
});

test('a chained batch copies its buffers, and keeps expiries', async () => {
  const table = localTable({ keyEncoding: 'buffer', valueEncoding: 'buffer' });
  await table.open();
  const batch = table.batch();
  const reused = Buffer.alloc(1);
  for (const letter of 'ab') batch.put(reused.fill(letter), reused, { ttlMs: 3_600_000 });
  await batch.write();
  expect([`${await table.iterator().all()}`, (await table.getEntry('a')).expiresAt > 0]).toEqual(['a,a,b,b', true]);
});

test('a chained batch of a text table copies the buffers that a caller, an encoding or a hook reuses', async () => {
  const table = localTable();
  await table.open();
  const reused = Buffer.alloc(1);
  const valueEncoding = { name: 'reusing', format: 'buffer', encode: (text) => reused.fill(text), decode: String };
  const batch = table.batch().put('a', '1').put('b', reused.fill('2')).put('c', '3', { valueEncoding });
  table.hooks.prewrite.add((operation) => (operation.valueEncoding = valueEncoding));
  const hooked = table.batch().put('d', '4');
  reused.fill('x');
  await Promise.all([batch.write(), hooked.write()]);
  expect(await table.values().all()).toEqual(['1', '2', '3', '4']);
});

test('a batch is applied only if all its conditions hold', async () => {
  const table = localTable();
  let writes = 0;
  table.on('write', () => writes++);
  const take = (owner: string) => table.batchIf([{ key: 'lock', revision: 0 }], [put('lock', owner)]);
  expect(await Promise.all([take('a'), take('b')])).toEqual([1, false]);
  expect(await table.getEntry('lock')).toEqual({ value: 'a', revision: 1, expiresAt: undefined });
  const held = { key: 'lock', revision: 1 };
  expect(await table.batchIf([held, { key: 'other', revision: 1 }], [del('lock')])).toBe(false);
  expect(await table.batchIf([held], [])).toBe(2);
  expect(await table.batchIf([held], [del('lock'), put('done')])).toBe(3);
  expect([await table.keys().all(), writes]).toEqual([['done'], 2]);
});

test('a watch yields whole revisions of its prefix, and ends with its signal or its table', async () => {
  const table = localTable();
  void table.put('a/before', '0');
  const abort = new AbortController();
  const watch = table.watch({ prefix: 'a/', signal: abort.signal });
  await Promise.all([table.batch([put('a/1'), put('b/1'), del('a/before'), del('a/none')]), table.put('b/2', '')]);
  expect((await watch.next()).value).toEqual({ revision: 2, changes: [put('a/1'), del('a/before')] });
  const next = watch.next();
  await table.clear({ lt: 'b' });
  expect((await next).value).toEqual({ revision: 4, changes: [del('a/1')] });
  expect((await table.watch({ after: 2 }).next()).value).toEqual({ revision: 3, changes: [put('b/2', '')] });
  const [aborted, ended] = [watch.next(), table.watch().next()];
  abort.abort(new Error('enough'));
  await expect(aborted).rejects.toThrow('enough');
  await table.close();
  expect((await ended).done).toBe(true);
});

test('a watch fails rather than skip changes, and a quiet one outlasts the history', async () => {
  const { table } = await simulateTable(1);
  const quiet = table.watch({ prefix: 'quiet' }).next();
  await table.put('a', '1');
  expect(await codeOf(table.watch({ after: 2 }).next())).toBe('OFFSET_OUT_OF_RANGE');
  for (let i = 0; i < 4; i++) await table.put('a', 'x'.repeat(MIB));
  await expect(table.watch({ after: 0 }).next()).rejects.toThrow(/after revisions 2 to 5, not after 0/);
  await table.put('quiet', 'quiet');
  expect((await quiet).value).toEqual({ revision: 6, changes: [put('quiet')] });
});

test('keys expire, many of them over several revisions, unless they are written again', async () => {
  const { table } = await simulateTable(1);
  await table.batch(
    keysOf(5000).map((key) => put(key)),
    { ttlMs: 5000 },
  );
  await table.put('k000007', 'kept');
  await table.sublevel('sub').put('later', '', { ttlMs: 8000 });
  const watch = table.watch();
  await sleep(4000);
  expect(await table.has('k000000')).toBe(true);
  expect([(await watch.next()).value.changes.length, (await watch.next()).value.changes.length]).toEqual([4096, 903]);
  expect((await watch.next()).value.changes).toEqual([del('!sub!later')]);
  expect(await table.values().all()).toEqual(['kept']);
});

test('a reopened table has its keys and history, but none that expired meanwhile', async () => {
  const table = localTable();
  for (const key of keysOf(6)) await table.put(key, key.repeat(40_000));
  await table.put('brief', '', { ttlMs: 50 });
  await table.close();
  await realSleep(60);
  await table.open();
  expect(await table.keys().all()).toEqual(keysOf(6));
  expect((await table.watch({ after: 0 }).next()).value.changes).toEqual([put('k000000', 'k000000'.repeat(40_000))]);
});

test('at its memory limit a table refuses new keys, and takes them again after deletions', async () => {
  const table = localTable({ memoryLimitBytes: 100_000 });
  const codes = await Promise.all(keysOf(2000).map((key) => codeOf(table.put(key, ''))));
  expect(codes.lastIndexOf('ok') + 1).toBe(Math.floor(100_000 / 75));
  await expect(table.put('another', '')).rejects.toThrow(/takes no new keys.*100000 bytes.*delete keys/);
  await table.batch([put('k000000', 'longer'), del('k000001'), put('instead')]);
  await table.clear({ limit: 500 });
  await table.put('another', '');
});

test('a call past a limit fails alone', async () => {
  const table = localTable();
  const calls = [
    table.put('k'.repeat(65_537), ''),
    table.put('k', '', { ttlMs: 0.5 }),
    table.batchIf([{ key: 'k', value: '' }], []),
    table.put('k', Buffer.alloc(256 * MIB), { valueEncoding: 'buffer' }),
    table.batchIf(Array(65_537).fill({ key: 'k', revision: 0 }), []),
    table.put('k'.repeat(65_536), 'x'.repeat(4 * MIB - 65_600)),
  ];
  expect(await Promise.all(calls.map(codeOf))).toEqual([
    ...Array(3).fill('INVALID_ARGUMENT'),
    'BATCH_TOO_LARGE',
    'BATCH_TOO_LARGE',
    'ok',
  ]);
  expect(() => new Table('./folder')).toThrow(/needs { directory }/);
  expect(() => new Table({ brokers: ['127.0.0.1:1'] })).toThrow(/invalid table name/);
});

test("the fixture's purge empties a table, and its reset deletes it", async () => {
  const broker = await startBroker({});
  onTestFinished(() => broker.close());
  const table = tableOf({ brokers: broker.varve.brokers, name: 'kv' });
  await table.put('a', '');
  await broker.purge();
  expect(await table.has('a')).toBe(false);
  await broker.reset();
  expect(await codeOf(table.has('a'))).toBe('UNKNOWN_TOPIC');
});

test('a folder with other logs is refused', async () => {
  const directory = temporaryDirectory();
  const store = await openStore(directory, { create: true });
  await store.openLog('orders', 0);
  await store.close();
  expect(await codeOf(localTable({ directory }).open())).toBe('DIRECTORY_MISMATCH');
});
