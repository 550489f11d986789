import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { UnsyncedWrites } from '../../harness/power/unsynced-writes.js';
import { Trace, type TraceEvent } from '../../src/disk/trace.js';
import { openStore } from '../../src/store/store.js';
import { crashImage, temporaryDirectory } from '../log/crash-image.js';

test('a write survives a power cut only if a later fsync covered it and succeeded', () => {
  const root = temporaryDirectory();
  writeFileSync(join(root, 'renamed'), 'abcd');
  const unsynced = new UnsyncedWrites();
  const write = (position: number) => ({ kind: 'write', position, length: 1, bytes: Buffer.alloc(1, 1) });
  const events = [
    ...[write(0), { kind: 'sync-begin', sync: 1 }, write(1), { kind: 'sync-end', sync: 1 }],
    ...[write(2), { kind: 'sync-begin', sync: 2 }, { kind: 'sync-end', sync: 2, error: 'EIO' }],
    ...[
      { kind: 'sync-begin', sync: 4, length: 1 },
      { kind: 'sync-end', sync: 4, length: 1 },
      { kind: 'sync-begin', sync: 5, position: 3, length: 1 },
      { kind: 'sync-end', sync: 5, position: 3, length: 1 },
    ],
    ...[{ kind: 'sync-begin', sync: 3 }, write(9), { kind: 'rename', text: 'renamed' }],
  ];
  for (const event of events) unsynced.apply({ file: 1, path: 'file', position: 0, ...event } as TraceEvent);
  unsynced.erase(root);
  expect(readFileSync(join(root, 'renamed'), 'latin1')).toBe('a\0\0d');
});

test('a store recovers exactly its durable records after the unsynced writes are erased', async () => {
  const path = temporaryDirectory();
  const trace = new Trace();
  const options = { journalFileBytes: 2 ** 20, checkpointIntervalMs: 3_600_000 };
  const store = await openStore(path, { ...options, create: true, trace });
  const log = await store.openLog('t', 0, { flush: 'none' });
  const append = async (count: number) => {
    for (let i = 0; i < count; i++) await log.append([{ value: 'x'.repeat(1000) }]);
  };
  await append(10);
  await store.checkpoint();
  await append(20);
  await log.flush();
  await append(40);
  const [killed, cut] = [crashImage(path), crashImage(path)];
  const unsynced = new UnsyncedWrites();
  for (const event of trace.take()) unsynced.apply(event);
  unsynced.erase(cut);
  await store.close();
  const ends = [];
  for (const image of [killed, cut]) {
    const again = await openStore(image, options);
    const found = await again.openLog('t', 0, { flush: 'none' });
    expect(found.recovery.damaged).toEqual([]);
    ends.push(found.end);
    await again.close();
  }
  expect(ends).toEqual([70, 30]);
});
