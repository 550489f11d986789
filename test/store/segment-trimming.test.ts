// What Kafka's DumpLogSegments demands of a cleanly closed directory.
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { inspectDirectory } from '../../src/inspect/inspect-directory.js';
import { type Log, openStore } from '../../src/main.js';
import { baseOffsetAt, batchSizeAt, lastOffsetAt } from '../../src/record/record-batch.js';
import { temporaryDirectory } from '../temporary-directory.js';

async function withLog(path: string, use: (log: Log) => Promise<void>): Promise<void> {
  const store = await openStore(path, { create: true, journalFileBytes: 2 ** 22, reserveBytes: 0 });
  try {
    await use(await store.openLog('t', 0, { segmentBytes: 2 ** 20, indexIntervalBytes: 4096 }));
  } finally {
    await store.close();
  }
}

/** 90 records in batches of three, which fill more than one segment. */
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

test('an index of base offsets, as 0.1.0 wrote it, finds every record without being rebuilt', async () => {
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
