// What a table does by itself: snapshots and reclaiming.
import { once } from 'node:events';
import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { TableState } from '../../src/table-state/table-state.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { del, keysOf, localTable, MIB, put } from './tables.js';

const segmentsIn = (directory: string) =>
  readdirSync(directory, { recursive: true })
    .filter((name) => name.endsWith('.log'))
    .map((name) => join(directory, name));

function flipBitOf(text: string, directory: string) {
  const file = segmentsIn(directory).find((each) => readFileSync(each).includes(text));
  const bytes = readFileSync(file);
  bytes[bytes.indexOf(text)] ^= 1;
  writeFileSync(file, bytes);
}

function spyOn(method: 'apply' | 'snapshotParts') {
  const spy = vi.spyOn(TableState.prototype, method);
  onTestFinished(() => spy.mockRestore());
  return spy;
}

test('calls are answered while a snapshot is encoded, and it has none of their writes', async () => {
  const table = localTable();
  const { snapshotParts } = TableState.prototype;
  let answered = false;
  const encoding = new Promise((resolve) => {
    spyOn('snapshotParts').mockImplementationOnce(function* () {
      const parts = snapshotParts.call(this);
      yield parts.next().value;
      resolve();
      while (!answered) yield ['keys', Buffer.alloc(0)];
      yield* parts;
    });
  });
  await table.batch([...keysOf(1000).map((key) => put(key)), put('large', 'x'.repeat(MIB))]);
  await encoding;
  await table.batchIf([{ key: 'new', revision: 0 }], [put('new'), del('k000000')]);
  answered = true;
  await table.close();
  const apply = spyOn('apply');
  await table.open();
  expect([apply.mock.calls.length, await table.revision(), await table.hasMany(['new', 'k000000'])]).toEqual([
    1,
    2,
    [true, false],
  ]);
});

test('a clean close leaves no command to replay, and its snapshots do not pile up', async () => {
  const directory = temporaryDirectory();
  const table = localTable({ directory });
  await table.batch(keysOf(2000, 'k'.repeat(100)).map((key) => put(key, '')));
  const apply = spyOn('apply');
  // The history would keep the log.
  vi.useFakeTimers({ toFake: ['Date'] });
  onTestFinished(() => vi.useRealTimers());
  for (let run = 0; run < 40; run++) {
    vi.setSystemTime(Date.now() + 10 * 60_000);
    await table.put('run', 'x'.repeat(20_000));
    await table.close();
    apply.mockClear();
    await table.open();
    expect(apply).not.toHaveBeenCalled();
  }
  await table.close();
  expect(segmentsIn(directory).reduce((sum, file) => sum + statSync(file).size, 0)).toBeLessThan(6 * MIB);
});

test('a corrupted value that was deleted does not fail the reads of its neighbours', async () => {
  const directory = temporaryDirectory();
  const table = localTable({ directory });
  for (const key of keysOf(100)) await table.put(key, `<${key}>`.padEnd(15_000));
  await table.close();
  flipBitOf('<k000010>', directory);
  await table.open();
  await table.del('k000010');
  expect(await table.values({ gte: 'k000009' }).all()).toHaveLength(90);
});

test('a local table warns of a value that keeps it from reclaiming', async () => {
  const directory = temporaryDirectory();
  const table = localTable({ directory });
  await table.put('old', 'a unique value');
  for (const key of keysOf(100)) await table.put(key, 'x'.repeat(30_000));
  await table.close();
  flipBitOf('a unique value', directory);
  await table.open();
  const [[warning]] = await Promise.all([once(table, 'warning'), table.clear({ lt: 'l' })]);
  expect([warning.code, warning.message]).toEqual(['CORRUPT_LOG', expect.stringMatching(/cannot reclaim.*'old'/)]);
});
