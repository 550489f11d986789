// A log is reset when the other replicas have deleted the records that it lacks. It continues at their log start, also after any
// kind of stop. The batch that contains the log start may begin below it.
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { ControlKind, type Log } from '../../../src/log/log.js';
import type { Store } from '../../../src/store/store.js';
import { BatchBuilder } from '../../../src/record/batch-builder.js';
import { stampBatch } from '../../../src/record/record-batch.js';
import { crashImage, powerCutImage, temporaryDirectory } from '../crash-image.js';
import { openStore } from '../../store/small-store.js';

const MIB = 1024 * 1024;
const CONFIGURATION = { offset: 98, value: Buffer.from('1,2,3') };

async function openAt(path: string): Promise<{ store: Store; log: Log }> {
  const store = await openStore(path, {
    create: true,
    journalFileBytes: MIB,
    journalMaxBytes: 8 * MIB,
    checkpointIntervalMs: 3_600_000,
  });
  return { store, log: await store.openLog('t', 0, { segmentBytes: MIB, replicated: true }) };
}

function batch(base: number, epoch: number, records: number): Buffer {
  const builder = new BatchBuilder();
  for (let i = 0; i < records; i++) builder.append(1, null, Buffer.from(`${base + i}`));
  const bytes = Buffer.from(builder.finish());
  stampBatch(bytes, 0, base, epoch);
  return bytes;
}

function replicate(log: Log, ...batches: Buffer[]): void {
  const bytes = Buffer.concat(batches);
  log.appendReplicated(bytes, 0, bytes.length, 9);
}

/** A log with records 0 to 6, of which 0 to 2 are committed; all of it durable. */
async function oldLog(path: string): Promise<{ store: Store; log: Log }> {
  const opened = await openAt(path);
  const { log } = opened;
  log.appendControl(ControlKind.Configuration, Buffer.from('1,2'), 1);
  replicate(log, batch(1, 1, 2), batch(3, 2, 4));
  await log.flush();
  log.advanceHighWatermark(3);
  return opened;
}

async function values(log: Log): Promise<string[]> {
  const { records } = await log.read(log.start);
  return records.map(({ value }) => String(value));
}

const EMPTIED = { start: 100, end: 100, highWatermark: 100, lastEpoch: 5, physicalStart: 100 };

test('a reset log starts and ends at the new log start, and has only the history passed to the reset', async () => {
  const { store, log } = await oldLog(temporaryDirectory());
  const { generation } = log;
  log.reset(100, 5, CONFIGURATION);
  expect(log).toMatchObject({ ...EMPTIED, generation: generation + 1 });
  // The reset is not durable yet, so the durable offset is still that of the old log.
  expect(log.durable).toBe(7);
  await log.flush();
  expect(log).toMatchObject({ durable: 100, written: 100 });
  expect(log.configurations).toEqual([CONFIGURATION]);
  expect([log.epochAt(99), log.endForEpoch(4)]).toEqual([5, { epoch: -1, end: 100 }]);
  expect(() => log.reset(99, 5, undefined)).toThrow(/below the high watermark 100/);
  replicate(log, batch(100, 5, 2), batch(102, 6, 1));
  log.advanceHighWatermark(103);
  expect(await values(log)).toEqual(['100', '101', '102']);
  await store.close();
});

test('the batch that holds the log start is replicated whole, and readers see it from the log start on', async () => {
  const path = temporaryDirectory();
  const { store, log } = await oldLog(path);
  log.reset(100, 5, CONFIGURATION);
  replicate(log, batch(97, 5, 6), batch(103, 6, 1));
  expect(log).toMatchObject({ start: 100, end: 104, physicalStart: 97 });
  // The batches were appended before the reset was durable.
  await log.flush();
  expect(log).toMatchObject({ written: 104, durable: 104 });
  log.advanceHighWatermark(104);
  expect(await values(log)).toEqual(['100', '101', '102', '103']);
  // Replication gets the whole batch, although the epoch before it is unknown.
  expect(log.viewsFrom(97, MIB, 'end').nextOffset).toBe(104);
  expect(() => log.viewsFrom(97, MIB)).toThrow(/97/);
  expect([log.epochAt(96), log.epochAt(97), log.baseOf(101)]).toEqual([-1, 5, 97]);
  await store.checkpoint();
  await store.close();
  const again = await openAt(path);
  expect(again.log).toMatchObject({ start: 100, end: 104, physicalStart: 97, highWatermark: 104 });
  expect([again.log.epochAt(96), again.log.epochAt(97)]).toEqual([-1, 5]);
  expect(await values(again.log)).toEqual(['100', '101', '102', '103']);
  await again.store.close();
});

test('the batch that holds the log start may overlap what was deleted', async () => {
  const store = await openStore(temporaryDirectory(), { create: true });
  const log = await store.openLog('t', 0, { replicated: true, cleanup: 'compact' });
  replicate(log, ...[0, 1, 2, 3].map((base) => batch(base, 1, 1)));
  // Rolls the segment, so that all of it can be deleted.
  await log.compact();
  log.advanceHighWatermark(4);
  await log.deleteBefore(4);
  replicate(log, batch(1, 1, 5), batch(6, 1, 1));
  const ends = [1, 2, 3, 4, 5, 6].map((offset) => log.viewsFrom(offset, 1, 'end').nextOffset);
  expect(ends).toEqual([6, 6, 6, 6, 6, 7]);
  await store.close();
});

test('an append that begins below the end of a non-empty log is refused', async () => {
  const { store, log } = await oldLog(temporaryDirectory());
  expect(() => replicate(log, batch(5, 2, 4))).toThrow(/must start at 7/);
  log.reset(100, 5, CONFIGURATION);
  expect(() => replicate(log, batch(90, 5, 5))).toThrow(/must start at 100/);
  await store.close();
});

test.each(['kill', 'power cut'] as const)('a reset that is durable is there after a %s', async (stop) => {
  const path = temporaryDirectory();
  const { store, log } = await oldLog(path);
  log.reset(100, 5, CONFIGURATION);
  await log.flush();
  const image = stop === 'kill' ? crashImage(path) : powerCutImage(path, () => true, log.durable);
  await store.close();
  const { store: again, log: recovered } = await openAt(image);
  expect(recovered).toMatchObject(EMPTIED);
  expect(recovered.configurations).toEqual([CONFIGURATION]);
  replicate(recovered, batch(98, 5, 4));
  await recovered.flush();
  const twice = crashImage(image);
  await again.close();
  const { store: last, log: whole } = await openAt(twice);
  expect(whole).toMatchObject({ start: 100, end: 102, physicalStart: 98 });
  whole.advanceHighWatermark(102);
  expect(await values(whole)).toEqual(['100', '101']);
  await last.close();
});

test.each(['kill', 'power cut'] as const)(
  'a log that was discarded begins at 0 again, also after a %s',
  async (stop) => {
    const path = temporaryDirectory();
    const { store, log } = await oldLog(path);
    // The deletion is still in progress when the log is discarded.
    const deletion = log.deleteBefore(2);
    const givenUp = log.giveUp();
    await Promise.all([deletion, givenUp]);
    expect(log).toMatchObject({ start: 0, end: 0 });
    await log.flush();
    const image = stop === 'kill' ? crashImage(path) : powerCutImage(path, () => true, log.durable);
    await store.close();
    const { store: again, log: recovered } = await openAt(image);
    expect(recovered).toMatchObject({ start: 0, end: 0, highWatermark: 0, lastEpoch: -1 });
    expect(recovered.configurations).toEqual([]);
    replicate(recovered, batch(0, 7, 2));
    recovered.advanceHighWatermark(2);
    expect(await values(recovered)).toEqual(['0', '1']);
    await again.close();
  },
);

test('a reset and the first batch after it survive a crash, whether or not the batch was checkpointed', async () => {
  for (const checkpointed of [false, true]) {
    const path = temporaryDirectory();
    const { store, log } = await oldLog(path);
    log.reset(100, 5, CONFIGURATION);
    replicate(log, batch(97, 5, 6));
    if (checkpointed) await store.checkpoint();
    replicate(log, batch(103, 7, 2));
    log.appendControl(ControlKind.Configuration, Buffer.from('1,3'), 7);
    await log.flush();
    const image = crashImage(path);
    await store.close();
    const { store: again, log: recovered } = await openAt(image);
    expect(recovered).toMatchObject({ start: 100, end: 106, physicalStart: 97, lastEpoch: 7 });
    expect(recovered.configurations.map(({ offset }) => offset)).toEqual([98, 105]);
    recovered.truncate(103);
    expect(recovered.configurations).toEqual([CONFIGURATION]);
    await again.close();
  }
});

test('a reset survives a clean close and reopening', async () => {
  const path = temporaryDirectory();
  const { store, log } = await oldLog(path);
  log.reset(100, 5, CONFIGURATION);
  await store.close();
  const { store: again, log: opened } = await openAt(path);
  expect(opened).toMatchObject(EMPTIED);
  replicate(opened, batch(99, 5, 2));
  expect(opened.end).toBe(101);
  await again.close();
});

test('names of deleted segments are eventually reused: a restarted log gets its first segment name again', async () => {
  const path = temporaryDirectory();
  const { store, log } = await openAt(path);
  const builder = new BatchBuilder();
  for (let i = 0; i < 3; i++) {
    builder.append(1, null, Buffer.alloc(600_000));
    const bytes = builder.finish();
    log.appendProduced(bytes, 0, bytes.length, 1);
  }
  await log.flush();
  log.advanceHighWatermark(3);
  await log.deleteBefore(2);
  await log.giveUp();
  const directory = readdirSync(path).find((name) => name.startsWith('t-0.'))!;
  expect(readdirSync(join(path, directory))).toContain('00000000000000000000.log');
  await store.close();
});
