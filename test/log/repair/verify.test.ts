// Log.verify finds and remembers any damage in a rolled segment, and never truncates it.
import assert from 'node:assert/strict';
import { closeSync, existsSync, openSync, readdirSync, readFileSync, rmSync, writeFileSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import type { Log } from '../../../src/log/log.js';
import { BatchBuilder } from '../../../src/record/batch-builder.js';
import { batchSizeAt } from '../../../src/record/record-batch.js';
import { decodeSeal, encodeSeal } from '../../../src/segment/seal.js';
import { openStore, type Store } from '../../../src/store/store.js';
import { crashImage, temporaryDirectory } from '../crash-image.js';
import { storeTemplate } from '../store-template.js';

const MIB = 1024 * 1024;
const OPTIONS = { create: true, journalFileBytes: MIB / 4, reserveBytes: 0, checkpointIntervalMs: 3_600_000 };
const LOG_OPTIONS = { segmentBytes: MIB };
const RECORD_BYTES = 20_000;

async function append(log: Log, count: number): Promise<void> {
  const all = [];
  const { end } = log;
  for (let i = 0; i < count; i++) all.push(log.append([{ value: `${end + i}`.padEnd(RECORD_BYTES, '.') }]));
  await Promise.all(all);
}

/** A closed store whose log t-0 has three sealed segments and an active one. */
const closedStore = storeTemplate(async (path) => {
  const { store, log } = await open(path);
  await append(log, 160);
  await store.close();
});

function files(path: string, ending: string): string[] {
  const directory = join(path, readdirSync(path).find((name) => name.startsWith('t-0.'))!);
  return readdirSync(directory)
    .filter((name) => name.endsWith(ending))
    .map((name) => join(directory, name));
}

function change(file: string, position: number, bit = 1): void {
  const bytes = readFileSync(file);
  bytes[position] = bytes[position]! ^ bit;
  writeFileSync(file, bytes);
}

/** Returns the offsets that can be read. Reading any other offset must fail with CORRUPT_LOG. */
async function readable(log: Log): Promise<number[]> {
  const offsets: number[] = [];
  for (let offset = log.start; offset < log.end; offset++) {
    try {
      const { records } = await log.read(offset, { maxBytes: 1 });
      assert.equal(Number.parseInt(records[0]!.value!.toString('latin1', 0, 10), 10), offset);
      offsets.push(offset);
    } catch (error) {
      expect(error).toMatchObject({ code: 'CORRUPT_LOG' });
    }
  }
  return offsets;
}

function without(log: Log, ...missing: number[]): number[] {
  return Array.from({ length: log.end }, (_, i) => i).filter((offset) => !missing.includes(offset));
}

async function open(path: string): Promise<{ store: Store; log: Log }> {
  const store = await openStore(path, OPTIONS);
  return { store, log: await store.openLog('t', 0, LOG_OPTIONS) };
}

test('every rolled segment has a seal, and passes verification', async () => {
  const path = closedStore();
  const seals = files(path, '.seal');
  expect(seals.length).toBe(files(path, '.log').length - 1);
  let end = 0;
  for (const file of seals) {
    const seal = decodeSeal(readFileSync(file))!;
    expect(Number.parseInt(file.split('/').at(-1)!, 10)).toBe(end);
    expect(seal.batches).toBe(seal.end - end);
    end = seal.end;
  }
  const { store, log } = await open(path);
  const report = await log.verify();
  expect(report).toEqual({
    segments: seals.length,
    batches: end,
    bytes: expect.any(Number),
    damaged: [],
    resealed: [],
  });
  expect(await log.verify()).toEqual(report);
  await store.close();
});

test.each([
  ['in a record', 1000, 'CRC32C'],
  ['in the CRC', 17, 'CRC32C'],
  ['in the base offset', 7, 'does not follow'],
  ['in the magic', 16, 'header is invalid'],
  ['in the length', 11, ''],
  ['in the epoch', 15, 'epoch'],
  ['in the record count', 60, ''],
])('one flipped bit %s is detected, that batch is refused, and the others are read', async (_where, at, reason) => {
  const path = closedStore();
  const file = files(path, '.log')[1]!;
  const size = batchSizeAt(readFileSync(file), 0);
  const base = Number.parseInt(file.split('/').at(-1)!, 10);
  change(file, 20 * size + at);
  const { store, log } = await open(path);
  const { damaged } = await log.verify();
  expect(damaged).toEqual([
    {
      segmentBaseOffset: base,
      position: 20 * size,
      endPosition: expect.any(Number),
      baseOffset: base + 20,
      lastOffset: base + 20,
      reason: expect.stringContaining(reason),
    },
  ]);
  const lost = (damaged[0]!.endPosition - 20 * size) / size;
  // If the length or the whole header is corrupted, reading resumes at the next index entry.
  expect(lost).toBe(1);
  expect(await readable(log)).toEqual(without(log, base + 20));
  // Known damage is not reported again.
  expect((await log.verify()).damaged).toEqual([]);
  await store.close();
});

test('one verification finds damage in several places, which stays known after a close or a crash', async () => {
  const path = closedStore();
  const logs = files(path, '.log');
  const size = batchSizeAt(readFileSync(logs[0]!), 0);
  const base = Number.parseInt(logs[2]!.split('/').at(-1)!, 10);
  change(logs[0]!, 70);
  change(logs[0]!, 3 * size + 70);
  change(logs[0]!, 4 * size + 70);
  // No CRC covers the epoch.
  change(logs[2]!, 30 * size + 15);
  const before = readFileSync(logs[0]!);
  let { store, log } = await open(path);
  const { damaged } = await log.verify();
  expect(damaged.map(({ position }) => position / size)).toEqual([0, 3, 4, 30]);
  expect(await readable(log)).toEqual(without(log, 0, 3, 4, base + 30));
  const { views, nextOffset } = log.viewsFrom(1, MIB);
  expect([views.length, nextOffset]).toEqual([1, 3]);
  await append(log, 10);
  await store.checkpoint();
  const image = crashImage(path);
  await store.close();
  expect(readFileSync(logs[0]!).equals(before)).toBe(true);

  for (const again of [path, image]) {
    ({ store, log } = await open(again));
    expect(log.recovery.damaged).toEqual(damaged);
    expect(await readable(log)).toEqual(without(log, 0, 3, 4, base + 30));
    expect((await log.verify()).damaged).toEqual([]);
    await store.close();
  }
});

test('the seal reveals a segment whose bytes were replaced by those of another log', async () => {
  const path = closedStore();
  const store = await openStore(path, OPTIONS);
  const other = await store.openLog('u', 0, LOG_OPTIONS);
  const log = await store.openLog('t', 0, LOG_OPTIONS);
  const file = files(path, '.log')[1]!;
  const bytes = readFileSync(file);
  const builder = new BatchBuilder();
  builder.append(1, null, 'another'.padEnd(RECORD_BYTES, '.'));
  const batch = builder.finish();
  // The substitute batch has the same offset, epoch and size, and a valid CRC.
  const size = batchSizeAt(bytes, 0);
  const foreign = Buffer.from(bytes.subarray(5 * size, 6 * size));
  batch.copy(foreign, 16, 16, Math.min(batch.length, size));
  expect(batch.length).toBe(size);
  foreign.copy(bytes, 5 * size);
  writeFileSync(file, bytes);
  const { damaged } = await log.verify();
  expect(damaged).toMatchObject([{ position: 0, reason: expect.stringContaining('do not match the seal') }]);
  await expect(log.read(Number.parseInt(file.split('/').at(-1)!, 10))).rejects.toMatchObject({ code: 'CORRUPT_LOG' });
  expect((await other.verify()).segments).toBe(0);
  await store.close();
});

test('a seal is computed from the appended bytes, not from what the file holds at the next checkpoint', async () => {
  const path = temporaryDirectory();
  const { store, log } = await open(path);
  await append(log, 75);
  expect(files(path, '.seal')).toEqual([]);
  const [first] = files(path, '.log');
  const builder = new BatchBuilder();
  builder.append(1, null, 'another'.padEnd(RECORD_BYTES, '.'));
  const foreign = builder.finish();
  // Overwrite the sixth batch except for its offset, size and epoch. The CRC stays valid.
  const file = openSync(first!, 'r+');
  writeSync(file, foreign, 16, foreign.length - 16, 5 * foreign.length + 16);
  closeSync(file);
  await store.checkpoint();
  const { damaged } = await log.verify();
  expect(damaged).toMatchObject([{ position: 0, reason: expect.stringContaining('do not match the seal') }]);
  await store.close();
});

test('a missing or unreadable seal is rewritten once every batch is verified', async () => {
  const path = closedStore();
  const seals = files(path, '.seal');
  const right = seals.map((file) => readFileSync(file));
  rmSync(seals[0]!);
  change(seals[1]!, 20);
  // A stale seal, for a shorter segment.
  writeFileSync(seals[2]!, encodeSeal({ ...decodeSeal(right[2]!)!, length: 5 }));
  const { store, log } = await open(path);
  const { damaged, resealed } = await log.verify();
  expect(damaged).toEqual([]);
  expect(resealed).toEqual(seals.slice(0, 3).map((file) => Number.parseInt(file.split('/').at(-1)!, 10)));
  expect(seals.map((file) => readFileSync(file))).toEqual(right);
  await store.close();
});

test('a truncated segment is sealed again', async () => {
  const path = temporaryDirectory();
  const store = await openStore(path, OPTIONS);
  const log = await store.openLog('t', 0, { ...LOG_OPTIONS, replicated: true });
  for (let i = 0; i < 110; i++) {
    const builder = new BatchBuilder();
    builder.append(i, null, `${i}`.padEnd(RECORD_BYTES, '.'));
    const batch = builder.finish();
    log.appendProduced(batch, 0, batch.length, 0);
  }
  await store.checkpoint();
  const [first] = files(path, '.seal');
  expect(decodeSeal(readFileSync(first!))!.end).toBeGreaterThan(25);
  log.truncate(25);
  await store.checkpoint();
  expect(decodeSeal(readFileSync(first!))).toMatchObject({ end: 25, batches: 25, maxTimestamp: 24 });
  expect(files(path, '.seal').length).toBe(1);
  expect(await log.verify()).toMatchObject({ segments: 1, batches: 25, damaged: [] });
  await store.close();
});

test('a missing or shortened segment file is reported as damage from its first lost offset on', async () => {
  const path = closedStore();
  const [first, second] = files(path, '.log');
  const size = batchSizeAt(readFileSync(first!), 0);
  rmSync(first!);
  writeFileSync(second!, readFileSync(second!).subarray(0, 3 * size + 10));
  const { store, log } = await open(path);
  const { damaged } = await log.verify();
  expect(damaged.map(({ position }) => position)).toEqual([0, 3 * size]);
  expect(existsSync(first!)).toBe(false);
  await store.checkpoint();
  expect(store.failed).toBeUndefined();
  await store.close();
});

test('verify skips segments deleted meanwhile, and fails with CLOSED if the log is closed meanwhile', async () => {
  const path = closedStore();
  const { store, log } = await open(path);
  const verifying = log.verify();
  await log.deleteBefore(log.end);
  expect((await verifying).damaged).toEqual([]);
  await append(log, 110);
  const closing = expect(log.verify()).rejects.toMatchObject({ code: 'CLOSED' });
  await log.close();
  await closing;
  await store.close();
});

test('verify can be throttled and aborted, and refuses invalid options', async () => {
  const path = closedStore();
  const { store, log } = await open(path);
  const stop = new AbortController();
  const verifying = log.verify({ signal: stop.signal, bytesPerSecond: 1 });
  stop.abort(new Error('enough'));
  await expect(verifying).rejects.toThrow(/enough|abort/);
  await expect(log.verify({ bytesPerSecond: 0 })).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
  await expect(log.verify({ speed: 1 } as object)).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
  await store.close();
});
