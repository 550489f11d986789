// A read of old batches finds its end through the index, and verifies the batches between in one scan.
import { closeSync, openSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { addon } from '../../../src/disk/addon.js';
import { scanStep } from '../../../src/machine/committed-records.js';
import { BatchBuilder, openStore } from '../../../src/main.js';
import { Segment } from '../../../src/segment/segment.js';
import { requireAddon } from '../../requirements.js';
import { temporaryDirectory } from '../crash-image.js';

const OPTIONS = { replicated: true, segmentBytes: 2 ** 20 };

/** A reopened log of batches with one record each, in several segments and leader epochs. */
async function oldLog() {
  const directory = temporaryDirectory();
  const store = await openStore(directory, { create: true });
  onTestFinished(() => store.close());
  const written = await store.openLog('t', 0, OPTIONS);
  const sizes = Array.from({ length: 3000 }, (_, i) => {
    const builder = new BatchBuilder();
    builder.append(0, null, Buffer.alloc(i % 97 === 0 ? 20_000 : (i * 37) % 1500));
    const batch = builder.finish();
    written.appendProduced(batch, 0, batch.length, 2 + Math.floor(i / 700));
    return batch.length;
  });
  await written.flush();
  await written.close();
  const log = await store.openLog('t', 0, OPTIONS);
  return { log, sizes, file: join(directory, log.segments.list.all[0].path) };
}

const sum = (numbers) => numbers.reduce((total, each) => total + each, 0);

test('a read returns exactly the batches that fit, and looks at few of their headers', async () => {
  const { log, sizes } = await oldLog();
  for (let from = 0; from < sizes.length; from += 61) {
    for (const count of [1, 2, 9, 98, 1200].filter((each) => from + each < sizes.length)) {
      const bytes = sum(sizes.slice(from, from + count));
      for (const maxBytes of [bytes, bytes + sizes[from + count] - 1]) {
        const { views, nextOffset } = log.viewsFrom(from, maxBytes, 'end');
        expect([nextOffset, sum(views.map(({ length }) => length))]).toEqual([from + count, bytes]);
      }
    }
  }
  const headers = vi.spyOn(Segment.prototype, 'faultAt');
  onTestFinished(() => headers.mockRestore());
  expect(log.viewsFrom(10, 2 ** 20, 'end').nextOffset).toBeGreaterThan(900);
  expect(headers.mock.calls.length).toBeLessThan(60);
});

test.for([
  ['base offset', 7, 0xff],
  ['length', 10, 0x7f],
  ['lowered leader epoch', 15, 1],
  ['raised leader epoch', 15, 3],
  ['magic', 16, 0],
])('a read ends before a corrupted %s in its middle', async ([, at, value]) => {
  const { log, sizes, file } = await oldLog();
  const descriptor = openSync(file, 'r+');
  writeSync(descriptor, Buffer.of(value), 0, 1, sum(sizes.slice(0, 200)) + at);
  closeSync(descriptor);
  expect(log.viewsFrom(10, 400_000, 'end').nextOffset).toBe(200);
  expect(() => log.viewsFrom(200, 400_000, 'end')).toThrow(expect.objectContaining({ code: 'CORRUPT_LOG' }));
});

test('a read across a change of epoch ends before a batch that has the later epoch too early', async () => {
  const { log, sizes, file } = await oldLog();
  const descriptor = openSync(file, 'r+');
  writeSync(descriptor, Buffer.of(3), 0, 1, sum(sizes.slice(0, 699)) + 15);
  closeSync(descriptor);
  expect(log.viewsFrom(600, 200_000, 'end').nextOffset).toBe(699);
});

test.for([
  ['before', 699],
  ['at', 700],
  ['after', 701],
])('a read across a change of epoch ends at a batch with a wrong CRC %s the change', async ([, offset]) => {
  const { log, sizes, file } = await oldLog();
  const descriptor = openSync(file, 'r+');
  writeSync(descriptor, Buffer.of(0xff), 0, 1, sum(sizes.slice(0, offset + 1)) - 2);
  closeSync(descriptor);
  expect(log.viewsFrom(600, 200_000, 'end').nextOffset).toBe(offset);
  expect(() => log.viewsFrom(offset, 200_000, 'end')).toThrow(expect.objectContaining({ code: 'CORRUPT_LOG' }));
});

test.for([
  ['within an epoch', 10, 600],
  ['across a change of epoch', 600, 800],
  ['across several epochs and segments', 600, 2200],
])('a read %s checks the CRC of each batch once', async ([, from, to]) => {
  requireAddon();
  const { log, sizes } = await oldLog();
  const scans = vi.spyOn(addon(), 'scanBatches');
  onTestFinished(() => scans.mockRestore());
  const bytes = sum(sizes.slice(from, to));
  expect(log.viewsFrom(from, bytes, 'end').nextOffset).toBe(to);
  expect(sum(scans.mock.calls.map(([, start, limit]) => limit - start))).toBe(bytes);
});

test.each([
  { age: 'old', isVerifiedByLog: true },
  { age: 'new', isVerifiedByLog: false },
])('a state machine refuses a corrupted batch that is $age', async ({ age, isVerifiedByLog }) => {
  const { log, sizes, file } = await oldLog();
  vi.spyOn(performance, 'now').mockReturnValue(performance.now());
  onTestFinished(() => vi.restoreAllMocks());
  const builder = new BatchBuilder();
  builder.append(0, null, Buffer.alloc(1000));
  const batch = builder.finish();
  log.appendProduced(batch, 0, batch.length, 9);
  await log.flush();
  const { active } = log.segments.list;
  const [offset, path, position] =
    age === 'old' ? [0, file, 500] : [sizes.length, join(file, '../..', active.path), active.length - 500];
  const descriptor = openSync(path, 'r+');
  writeSync(descriptor, Buffer.of(1), 0, 1, position);
  closeSync(descriptor);

  expect(log.verifiesFrom(offset)).toBe(isVerifiedByLog);
  const committed = {
    viewsFrom: (from, maxBytes) => log.viewsFrom(from, maxBytes, 'end'),
    verifiesFrom: (from) => log.verifiesFrom(from),
    suspect: (from) => log.suspect(from),
    fileOf: (from) => log.fileOf(from),
  };
  expect(() => scanStep(committed, offset, 1, () => {})).toThrow(expect.objectContaining({ code: 'CORRUPT_LOG' }));
});
