// The purge of a local table, on real files.
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { filesWith } from '../../files-with.js';
import { SMALL_STORE } from '../../store/small-store.js';
import { temporaryDirectory } from '../../temporary-directory.js';
import { codeOf, keysOf, localTable, MIB, put, tableOf } from '../tables.js';

test.each([
  ['a journal that adapts', {}],
  ['a journal of fixed files', SMALL_STORE],
])('no file has what was deleted, overwritten or expired, with %s', async (_, store) => {
  const directory = temporaryDirectory();
  const table = tableOf({ directory, store });
  const events = table.streams('events', { ordered: true });
  const kept = keysOf(300).map((key) => put(key, key.repeat(1000)));
  const secrets = ['key', 'value', 'old', 'expired', 'large', 'stream', 'record', 'trimmed'].map(
    (is) => `${is}-SECRET`,
  );
  await table.batch([put('key-SECRET', 'value-SECRET'), put('overwritten', 'old-SECRET'), ...kept.slice(0, 150)]);
  await table.put('expired-SECRET', '', { ttlMs: 1 });
  await table.put('large', 'large-SECRET'.repeat(MIB / 2));
  await events.append([
    { stream: 'kept', values: ['trimmed-SECRET', 'second'] },
    { stream: 'stream-SECRET', values: ['record-SECRET'] },
  ]);
  await table.batch(kept.slice(150));
  expect(secrets.filter((secret) => filesWith(directory, secret).length === 0)).toEqual([]);
  const deletions = [
    table.del('key-SECRET'),
    table.put('overwritten', 'new'),
    table.put('large', 'y'.repeat(5 * MIB)),
    events.delete('stream-SECRET'),
    events.deleteBefore('kept', 2),
  ];
  const steps = new Set();
  await table.purge({ onProgress: ({ step }) => steps.add(step) });
  expect(filesWith(directory, 'SECRET')).toEqual([]);
  expect([[...steps].at(0), [...steps].at(-1)]).toEqual(['preparing', 'done']);
  await Promise.all(deletions);

  await table.close();
  await table.open();
  expect(filesWith(directory, 'SECRET')).toEqual([]);
  const entries = await table.iterator({ gte: 'a' }).all();
  const expected = [...kept, put('large', 'y'.repeat(5 * MIB)), put('overwritten', 'new')];
  expect(entries.map(([key, value], i) => [key, value === expected[i].value])).toEqual(
    expected.map(({ key }) => [key, true]),
  );
  await events.append([{ stream: 'kept', values: ['third'] }]);
  expect((await events.readAll()).map(({ position, value }) => [position, value])).toEqual([
    [2, 'second'],
    [4, 'third'],
  ]);
});

test('an empty table can be purged, again and again, and its journal does not grow', async () => {
  const directory = temporaryDirectory();
  const table = tableOf({ directory });
  for (let i = 0; i < 5; i++) await Promise.all([table.purge(), table.purge()]);
  expect(readdirSync(join(directory, 'journal')).length).toBeLessThanOrEqual(2);
  expect(await table.revision()).toBe(0);
});

test('closing the table fails its purge, and loses nothing', async () => {
  const table = localTable();
  await table.batch(keysOf(100).map((key) => put(key)));
  expect(await codeOf(table.purge({ onProgress: () => void table.close() }))).toBe('CLOSED');
  await table.close();
  await table.open();
  expect(await table.values().all()).toEqual(keysOf(100));
});

test('a signal ends the wait, and wrong options are refused', async () => {
  const table = localTable();
  await table.put('a', '');
  const stop = new AbortController();
  await expect(table.purge({ signal: stop.signal, onProgress: () => stop.abort('enough') })).rejects.toBe('enough');
  for (const options of [{ force: true }, { onProgress: 1 }, { signal: 1 }])
    expect(await codeOf(table.purge(options))).toBe('INVALID_ARGUMENT');
});
