/**
 * Dense offsets hide control batches. These tests cover states of that mapping that the cluster simulation seldom
 * reaches.
 */
import { readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { VarveError } from '../../../src/errors/errors.js';
import { ControlKind, type Log } from '../../../src/log/log.js';
import { BatchBuilder } from '../../../src/record/batch-builder.js';
import { openStore } from '../../../src/store/store.js';
import { crashImage, journalRecords, temporaryDirectory } from '../crash-image.js';

const MIB = 1024 * 1024;
const STORE = { create: true, journalFileBytes: MIB / 4, reserveBytes: 0, checkpointIntervalMs: 3_600_000 };

async function open(path = temporaryDirectory(), more = {}) {
  const store = await openStore(path, { ...STORE, ...more });
  onTestFinished(() => store.close());
  const log = await store.openLog('t', 0, { segmentBytes: MIB, replicated: true, topicId: '0'.repeat(32) });
  return { path, store, log };
}

/** Appends and commits a layout: "h" is a hidden batch, and "r" a record of 400 KB, two of which fill a segment. */
async function write(log: Log, layout: string) {
  for (const kind of layout) {
    if (kind === 'h') log.appendControl(ControlKind.LeaderChange, Buffer.alloc(0), 1, true);
    else {
      const builder = new BatchBuilder();
      builder.append(1, null, 'x'.repeat(400_000));
      const batch = builder.finish();
      log.appendProduced(batch, 0, batch.length, 1);
    }
  }
  await log.flush();
  log.advanceHighWatermark(log.end);
}

/** Reopens a closed store whose first segment file is lost. */
async function withoutFirstSegment(path: string): Promise<Log> {
  const directory = join(path, readdirSync(path).find((name) => name.startsWith('t-0.'))!);
  rmSync(join(directory, `${'0'.repeat(20)}.log`));
  const { log } = await open(path);
  await log.verify();
  expect(log.health).toBe('damaged');
  return log;
}

test('hidden batches are journalled beside direct flushes, and count after a crash although their segment is deleted', async () => {
  const { path, log } = await open(undefined, { directFlushBytes: 4096 });
  await write(log, 'hr');
  await write(log, 'rhrrrr');
  await log.deleteBefore(7);
  expect(journalRecords(path).some(({ type }) => type === 6)).toBe(true);
  const recovered = (await open(crashImage(path))).log;
  expect(recovered.physicalStart).toBeGreaterThan(3);
  expect(recovered.hidden.toDense(7)).toBe(5);
});

test('a truncated hidden batch no longer counts, also after a crash', async () => {
  const { path, log } = await open();
  await write(log, 'hr');
  log.appendControl(ControlKind.LeaderChange, Buffer.alloc(0), 1, true);
  await log.flush();
  log.truncate(2);
  await write(log, 'rr');
  expect(log.hidden.toDense(4)).toBe(3);
  expect((await open(crashImage(path))).log.hidden.toDense(4)).toBe(3);
});

test('the hidden-batch count of a reset survives a crash, also if the first batch begins below the log start', async () => {
  const { path, log } = await open();
  log.reset(50, 1, undefined, 7);
  await log.flush();
  expect((await open(crashImage(path))).log.hidden.toDense(50)).toBe(43);
  const builder = new BatchBuilder();
  for (const value of 'abc') builder.append(1, null, value);
  const batch = builder.finish();
  batch.writeBigInt64BE(49n);
  batch.writeInt32BE(1, 12);
  log.appendReplicated(batch, 0, batch.length, 1);
  await log.flush();
  expect((await open(crashImage(path))).log.hidden.toDense(49)).toBe(42);
});

test('a repair rewrites the hidden batches of a deleted range, so that a follower can count them', async () => {
  const { path, store, log: written } = await open();
  await write(written, 'hrhrrhr');
  const [first] = written.viewsFrom(3, 1, 'end').views;
  await store.close();
  const log = await withoutFirstSegment(path);
  await log.deleteBefore(3);
  await log.repair({
    batches: async ({ form }) => {
      if (form === 'original') throw new VarveError('CORRUPT_LOG', 'nobody has them');
      return { bytes: first, compactedTo: 0, tombstonesRemovedTo: 0 };
    },
  });
  const follower = (await open()).log;
  const all = Buffer.concat(log.viewsFrom(0, 8 * MIB, 'end').views);
  follower.appendReplicated(all, 0, all.length, 1);
  expect([3, 4, 7].map((raw) => follower.hidden.toDense(raw))).toEqual([1, 2, 4]);
});
