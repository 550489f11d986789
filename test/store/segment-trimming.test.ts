// A cleanly closed directory meets the requirements of Kafka's DumpLogSegments.
import { existsSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { inspectDirectory } from '../../src/inspect/inspect-directory.js';
import { type Log, openStore } from '../../src/main.js';
import { baseOffsetAt, batchSizeAt, lastOffsetAt } from '../../src/record/record-batch.js';
import { temporaryDirectory } from '../temporary-directory.js';

async function withLog(path: string, use: (log: Log) => Promise<void>): Promise<void> {
  const store = await openStore(path, { create: true, journalFileBytes: 2 ** 20, reserveBytes: 0 });
  try {
    await use(await store.openLog('t', 0, { segmentBytes: 2 ** 20, indexIntervalBytes: 4096 }));
  } finally {
    await store.close();
  }
}

/** Appends 90 records in batches of three, which fill more than one segment. */
async function fill(log: Log): Promise<void> {
  const batch = Array(3).fill({ value: Buffer.alloc(15_000, 1) });
  await Promise.all(Array.from({ length: 30 }, () => log.append(batch)));
}

function segmentsIn(path: string) {
  const directory = join(path, readdirSync(path).find((name) => name.startsWith('t-0.'))!);
  const names = readdirSync(directory).filter((name) => name.endsWith('.log'));
  expect(names.length).toBeGreaterThan(1);
  return names.map((name) => {
    const indexPath = join(directory, name.replace('.log', '.index'));
    const [base, bytes] = [Number.parseInt(name, 10), readFileSync(join(directory, name))];
    return { base, bytes, indexPath, index: readFileSync(indexPath) };
  });
}

test('after a clean close, segments end with their last batch and index entries name last offsets', async () => {
  const path = temporaryDirectory();
  await withLog(path, fill);
  await withLog(path, fill);
  let records = 0;
  for (const { base, bytes, index } of segmentsIn(path)) {
    for (let at = 0; at < bytes.length; at += batchSizeAt(bytes, at), records += 3) {
      expect(baseOffsetAt(bytes, at)).toBe(records);
    }
    for (let at = 0; at < index.length; at += 8) {
      expect(base + index.readUInt32BE(at)).toBe(lastOffsetAt(bytes, index.readUInt32BE(at + 4)));
    }
  }
  expect(records).toBe(180);
});

test('an index of base offsets, as release 0.1.0 wrote it, serves every lookup without a rebuild', async () => {
  const path = temporaryDirectory();
  await withLog(path, fill);
  const { index, indexPath } = segmentsIn(path)[0]!;
  expect(index.length).toBeGreaterThan(0);
  for (let at = 0; at < index.length; at += 8) index.writeUInt32BE(index.readUInt32BE(at) - 2, at);
  writeFileSync(indexPath, index);
  expect((await inspectDirectory(path)).findings).toEqual([]);
  await withLog(path, async (log) => {
    for (let offset = 0; offset < 90; offset++) {
      expect((await log.read(offset, { maxBytes: 1 })).records[0]!.offset).toBe(offset);
    }
  });
  expect(readFileSync(indexPath)).toEqual(index);
});

/** A closed directory with a compacted segment at offset 0. */
async function taggedDirectory() {
  const path = temporaryDirectory();
  const options = { create: true, journalFileBytes: 2 ** 20, reserveBytes: 0 };
  const open = async () => {
    const store = await openStore(path, options);
    return { store, log: await store.openLog('t', 0, { cleanup: 'compact', indexIntervalBytes: 4096 }) };
  };
  const { store, log } = await open();
  for (let i = 0; i < 12; i++) await log.append([{ key: `${i % 4}`, value: Buffer.alloc(5000, i) }]);
  await log.compact();
  await store.close();
  const directory = join(path, readdirSync(path).find((name) => name.startsWith('t-0.'))!);
  const file = (suffix: string): string => join(directory, `${'0'.repeat(20)}.${suffix}`);
  return { path, open, file };
}

test('after a clean close, a segment with a tagged file name is also linked under its untagged name, which inspect accepts', async () => {
  const { path, file } = await taggedDirectory();
  for (const type of ['log', 'index']) {
    expect(statSync(file(type)).ino).toBe(statSync(file(`1000000000001.${type}`)).ino);
  }
  expect((await inspectDirectory(path)).findings).toEqual([]);
});

test.each<[string, (path: string, file: (suffix: string) => string) => void]>([
  ['as they were left', () => {}],
  ['when a power cut took one', (_path, file) => rmSync(file('log'))],
  ['without the clean mark', (path) => rmSync(join(path, 'clean'))],
  ['from the previous checkpoint', (path) => writeFileSync(join(path, 'checkpoint'), 'corrupted')],
])('opening removes the untagged segment names %s', async (_when, change) => {
  const { path, open, file } = await taggedDirectory();
  change(path, file);
  const { store, log } = await open();
  try {
    expect([existsSync(file('log')), existsSync(file('index'))]).toEqual([false, false]);
    const { records } = await log.read(0);
    expect(records.map(({ offset, value }) => [offset, value![0]])).toEqual([8, 9, 10, 11].map((i) => [i, i]));
  } finally {
    await store.close();
  }
});

test("a segment's untagged file name is kept if it is its only name", async () => {
  const { open, file } = await taggedDirectory();
  rmSync(file('1000000000001.log'));
  const { store } = await open();
  const isKept = existsSync(file('log'));
  await store.close();
  expect(isKept).toBe(true);
});
