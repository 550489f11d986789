// Producer snapshots and aborted-transaction indexes on disk: when they are written, and how opening uses them. Damage
// to them may slow an opening down, but never causes a wrong answer.
import { copyFileSync, existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { decodeTxnIndex, encodeTxnIndex } from '../../../src/index/txn-index.js';
import type { Log } from '../../../src/log/log.js';
import type { LogOptions } from '../../../src/log/options.js';
import { decodeSnapshot, encodeSnapshot } from '../../../src/log/producers/producer-snapshot.js';
import { ProducerState } from '../../../src/log/producers/producer-state.js';
import { openStore, type Store } from '../../../src/store/store.js';
import { type Produced, producedBatch } from '../../../torture/images/produced-batch.js';
import { sized } from '../../size.js';
import { crashImage, temporaryDirectory } from '../crash-image.js';
import { Faults, openFailing } from '../failing-disk.js';
import { storeTemplate } from '../store-template.js';

const MIB = 1024 * 1024;
const STORE = { create: true, journalFileBytes: MIB / 4, reserveBytes: 0, checkpointIntervalMs: 3_600_000 };
const FILLER = 400_000;

interface Opened {
  readonly store: Store;
  readonly log: Log;
  readonly path: string;
}

interface How extends Partial<LogOptions> {
  readonly replicated?: boolean;
}

const stores: Store[] = [];
afterEach(async () => {
  vi.useRealTimers();
  for (const store of stores.splice(0)) await store.close();
});

async function open(path: string, how: How = {}): Promise<Opened> {
  const store = await openStore(path, STORE);
  stores.push(store);
  return { store, log: await store.openLog('t', 0, { segmentBytes: MIB, ...how }), path };
}

const openEmpty = (how: How = {}): Promise<Opened> => open(temporaryDirectory(), how);

function produce(log: Log, producerId: number, sequence: number, more: Partial<Produced> = {}) {
  const bytes = producedBatch({ producerId, epoch: 0, sequence, count: 1, ...more });
  return log.appendProduced(bytes, 0, bytes.length, Math.max(0, log.lastEpoch));
}

/** Flushes the log, which also commits it if it is not replicated. */
const settle = (log: Log): Promise<void> => log.flush();

function filesOf(path: string, extension: string): string[] {
  const directory = join(path, readdirSync(path).find((name) => name.startsWith('t-0.'))!);
  return readdirSync(directory)
    .filter((name) => name.endsWith(extension))
    .map((name) => join(directory, name));
}

/** A closed store whose log was rolled twice, with two snapshots, and producers 1 (five batches) and 2. */
const closedStore = storeTemplate(async (path) => {
  const { store, log } = await open(path);
  for (let i = 0; i < 3; i++) produce(log, 1, i, { bytes: FILLER });
  produce(log, 2, 7);
  await settle(log);
  await store.checkpoint();
  for (let i = 3; i < 6; i++) produce(log, 1, i, { bytes: FILLER });
  await store.close();
  expect(filesOf(path, '.snapshot')).toHaveLength(2);
});

/** Checks the answers that the store from `closedStore` must give, whatever happened to its snapshots. */
async function expectAnswers(path: string): Promise<void> {
  const { store, log } = await open(path);
  expect(log.end).toBe(7);
  for (const [sequence, offset] of [
    [1, 1],
    [2, 2],
    [3, 4],
    [4, 5],
    [5, 6],
  ] as const) {
    expect(produce(log, 1, sequence)).toEqual({ baseOffset: offset, lastOffset: offset, duplicate: true });
  }
  expect(produce(log, 2, 7)).toMatchObject({ baseOffset: 3, duplicate: true });
  expect(() => produce(log, 1, 0)).toThrow(expect.objectContaining({ code: 'OUT_OF_ORDER_SEQUENCE' }));
  expect(() => produce(log, 2, 9)).toThrow(expect.objectContaining({ code: 'OUT_OF_ORDER_SEQUENCE' }));
  await store.close();
}

describe('a start after a crash', () => {
  test.each([
    { producers: 2, files: 0 },
    { producers: 100, files: 1 },
  ])(
    'replays only what follows the checkpoint: $producers producers, $files snapshot files',
    async ({ producers, files }) => {
      const { store, log, path } = await openEmpty();
      for (let id = 0; id < producers; id++)
        produce(log, id, 0, { bytes: FILLER / producers, transactional: id === 1 });
      await settle(log);
      await store.checkpoint();
      produce(log, 0, 1);
      await settle(log);
      expect(filesOf(path, '.snapshot')).toHaveLength(files);

      const apply = vi.spyOn(ProducerState.prototype, 'apply');
      onTestFinished(() => apply.mockRestore());
      const first = await open(crashImage(path));
      await first.store.checkpoint();
      const second = await open(crashImage(first.path));
      expect(apply).toHaveBeenCalledTimes(2);
      expect(second.log.producerState.describe()).toEqual(log.producerState.describe());
      expect(produce(second.log, 0, 0)).toMatchObject({ baseOffset: 0, duplicate: true });
      expect(second.log.lastStableOffset).toBe(1);
    },
  );

  test("does not use the checkpoint's producers for a log that was discarded since", async () => {
    const { store, log, path } = await openEmpty({ replicated: true });
    produce(log, 1, 0, { bytes: FILLER });
    await settle(log);
    log.advanceHighWatermark(1);
    await store.checkpoint();
    await log.giveUp();
    produce(log, 2, 0);
    await settle(log);
    const reopened = await open(crashImage(path), { replicated: true });
    expect(reopened.log.producerState.describe()).toMatchObject([{ producerId: 2 }]);
  });
});

describe('a snapshot', () => {
  test.each([0, 40])('survives a round trip after %i hidden batches', (hiddenBelow) => {
    const identity = { topicId: '0123456789abcdef0123456789abcdef', partition: 3, offset: 1000 };
    const batch = (lastSequence: number, lastOffset: number) => ({
      firstSequence: lastSequence,
      lastSequence,
      baseOffset: lastOffset,
      lastOffset,
      timestamp: 2 ** 41,
      hiddenBelow,
    });
    const wrapped = { ...batch(2, 600), firstSequence: 2 ** 31 - 3, baseOffset: 595 };
    const entries = [
      { producerId: 5, epoch: 1, coordinatorEpoch: -1, timestamp: 2 ** 41, txnFirstOffset: 500, seenAt: 2 ** 42 },
      { producerId: 2 ** 52, epoch: 0, coordinatorEpoch: 9, timestamp: -1, txnFirstOffset: -1, seenAt: 0 },
    ].map((entry, i) => ({
      ...entry,
      txnHiddenBelow: i === 0 ? hiddenBelow / 2 : 0,
      batches: i === 0 ? [batch(3, 500), batch(4, 501), wrapped] : [],
    }));
    const snapshot = { ...identity, entries, txnFiles: [{ base: 40, count: 2, crc: 0xffff_ffff }] };
    const bytes = encodeSnapshot(snapshot);
    expect(decodeSnapshot(bytes, identity)).toEqual(snapshot);
    expect(decodeSnapshot(bytes, { ...identity, partition: 4 })).toBeUndefined();
    expect(decodeSnapshot(bytes, { ...identity, offset: 1001 })).toBeUndefined();
    for (let at = 0; at < bytes.length; at++) {
      const damaged = Buffer.from(bytes);
      damaged[at]! ^= 0x10;
      expect(decodeSnapshot(damaged, identity), `byte ${at}`).toBeUndefined();
      expect(decodeSnapshot(bytes.subarray(0, at), identity), `cut at ${at}`).toBeUndefined();
    }
  });

  const DAMAGES = [
    ['is gone', (file) => rmSync(file)],
    ['has a byte too many', (file) => writeFileSync(file, Buffer.concat([readFileSync(file), Buffer.from('x')]))],
    ['names another sequence', (file) => flip(file, 22)],
    ['is that of another offset', (file) => copyFileSync(filesBeside(file)[0]!, file)],
    // The round trip above shows that these fail to decode too.
    ['is empty', (file) => writeFileSync(file, '')],
    ['is cut short', (file) => writeFileSync(file, readFileSync(file).subarray(0, 60))],
    ['has another version', (file) => flip(file, 1)],
    ['has another checksum', (file) => flip(file, 3)],
    ['names another producer', (file) => flip(file, 17)],
    ['has another trailer', (file) => flip(file, readFileSync(file).length - 30)],
  ];
  const chosen = sized(DAMAGES.slice(0, 4), DAMAGES);

  test.each(chosen)('that %s makes opening go further back, to the same state', async (_, damage) => {
    const newest = closedStore();
    damage(filesOf(newest, '.snapshot')[1]!);
    await expectAnswers(newest);
    const both = closedStore();
    for (const file of filesOf(both, '.snapshot').reverse()) damage(file);
    // Copying the older snapshot onto itself leaves it valid.
    await expectAnswers(both);
  });

  test('beyond the log end is removed', async () => {
    const { store, log, path } = await openEmpty();
    produce(log, 1, 0);
    await store.close();
    const [file] = filesOf(path, '.snapshot');
    const stray = file!.replace(/\d{20}\.snapshot/, '00000000000000000777.snapshot');
    copyFileSync(file!, stray);
    await open(path);
    expect([existsSync(file!), existsSync(stray)]).toEqual([true, false]);
  });

  test('beyond the log end is ignored, even with a valid checksum', async () => {
    const { store, log, path } = await openEmpty();
    produce(log, 1, 0);
    const { topicId } = log;
    await store.close();
    const [file] = filesOf(path, '.snapshot');
    const stray = file!.replace(/\d{20}\.snapshot/, '00000000000000000777.snapshot');
    writeFileSync(stray, encodeSnapshot({ topicId, partition: 0, offset: 777, entries: [], txnFiles: [] }));
    const again = await open(path);
    expect(produce(again.log, 1, 0)).toMatchObject({ baseOffset: 0, duplicate: true });
  });

  test('that is older than the first segment is ignored, and producers continue their sequences', async () => {
    const faults = new Faults();
    const path = temporaryDirectory();
    const store = await openFailing(path, faults, STORE);
    stores.push(store);
    const log = await store.openLog('t', 0, { segmentBytes: MIB });
    for (let i = 0; i < 3; i++) produce(log, 1, i, { bytes: FILLER });
    await settle(log);
    await store.checkpoint();
    expect(filesOf(path, '.snapshot')).toHaveLength(1);
    for (let i = 3; i < 6; i++) produce(log, 1, i);
    for (let i = 0; i < 6; i++) produce(log, 2, i, { bytes: FILLER });
    await settle(log);
    // The snapshot that precedes the deletion fails for lack of space.
    faults.fail('replaceFile', '.snapshot', 'DISK_FULL');
    await log.deleteBefore(11);
    const image = crashImage(path);
    faults.heal();
    const { log: after } = await open(image);
    expect(after.end).toBe(12);
    expect(produce(after, 1, 6)).toEqual({ baseOffset: 12, lastOffset: 12 });
  });

  test('is written at the high watermark, so that later records can still be truncated after reopening', async () => {
    const { store, log, path } = await openEmpty({ replicated: true });
    produce(log, 1, 0);
    produce(log, 1, 1);
    log.advanceHighWatermark(1);
    produce(log, 1, 2);
    await store.close();
    expect(filesOf(path, '.snapshot').map((file) => file.slice(-12))).toEqual(['001.snapshot']);
    const again = await open(path, { replicated: true });
    expect(produce(again.log, 1, 2)).toMatchObject({ baseOffset: 2, duplicate: true });
    again.log.truncate(1);
    expect(() => produce(again.log, 1, 2)).toThrow(expect.objectContaining({ code: 'OUT_OF_ORDER_SEQUENCE' }));
    expect(produce(again.log, 1, 1)).toEqual({ baseOffset: 1, lastOffset: 1 });
  });

  test('makes opening after a clean close read no batch at all', async () => {
    const path = closedStore();
    const faults = new Faults();
    const reads: string[] = [];
    faults.onCall = (method, file) => {
      if (method === 'readFile' && String(file).endsWith('.log')) reads.push(String(file));
    };
    const store = await openFailing(path, faults, STORE);
    const log = await store.openLog('t', 0, { segmentBytes: MIB });
    expect(produce(log, 1, 5, { bytes: FILLER })).toMatchObject({ duplicate: true });
    expect(reads).toEqual([]);
    await store.close();
  });

  test('is never written for a log without producer ids, and opening does not scan such a log', async () => {
    const { store, log, path } = await openEmpty();
    for (let i = 0; i < 6; i++) await log.append([{ value: Buffer.alloc(FILLER) }]);
    await store.checkpoint();
    expect(filesOf(path, '.snapshot')).toEqual([]);
    await store.close();
    expect(filesOf(path, '.snapshot')).toEqual([]);
    const faults = new Faults();
    faults.fail('readFile', '.log', 'DISK_FAILED');
    const again = await openFailing(path, faults, STORE);
    await again.openLog('t', 0);
    await again.close();
  });

  test('is skipped on a full disk, and written by the next checkpoint', async () => {
    const faults = new Faults();
    const path = temporaryDirectory();
    const store = await openFailing(path, faults, STORE);
    stores.push(store);
    const log = await store.openLog('t', 0, { segmentBytes: MIB });
    for (let i = 0; i < 6; i++) produce(log, 1, i, { bytes: FILLER });
    await settle(log);
    faults.fail('replaceFile', '.snapshot', 'DISK_FULL');
    await store.checkpoint();
    // A deletion frees space, so it must not need any.
    await log.deleteBefore(3);
    faults.heal();
    await store.checkpoint();
    expect(filesOf(path, '.snapshot')).toHaveLength(1);
    expect(produce(log, 1, 4, { bytes: FILLER })).toMatchObject({ baseOffset: 4, duplicate: true });
  });
});

describe('dedupe', () => {
  test('works after kill -9, with or without a checkpoint', async () => {
    const { store, log, path } = await openEmpty();
    for (let i = 0; i < 3; i++) produce(log, 1, i, { bytes: FILLER });
    await settle(log);
    const first = await open(crashImage(path));
    expect(produce(first.log, 1, 0, { bytes: FILLER })).toMatchObject({ baseOffset: 0, duplicate: true });
    await store.checkpoint();
    produce(log, 1, 3);
    await settle(log);
    const second = await open(crashImage(path));
    for (const i of [0, 1, 2]) expect(produce(second.log, 1, i, { bytes: FILLER }).duplicate).toBe(true);
    expect(produce(second.log, 1, 3)).toMatchObject({ baseOffset: 3, duplicate: true });
    expect(produce(second.log, 1, 4)).toEqual({ baseOffset: 4, lastOffset: 4 });
  });

  test.each([true, false])(
    'outlives the batches that retention deletes, also over a crash (replicated: %s)',
    async (replicated) => {
      const { log, path } = await openEmpty({ replicated });
      for (let i = 0; i < 3; i++) produce(log, 1, i);
      for (let i = 0; i < 6; i++) produce(log, 2, i, { bytes: FILLER });
      await settle(log);
      log.advanceHighWatermark(log.durable);
      await log.deleteBefore(8);
      expect(log.start).toBe(8);
      const { log: after } = await open(crashImage(path), { replicated });
      expect(after.end).toBe(9);
      expect(produce(after, 1, 1)).toEqual({ baseOffset: 1, lastOffset: 1, duplicate: true });
      expect(() => produce(after, 1, 5)).toThrow(expect.objectContaining({ code: 'OUT_OF_ORDER_SEQUENCE' }));
    },
  );

  test('forgets a producer that was idle for longer than producerIdExpirationMs, and not before', async () => {
    vi.useFakeTimers({ toFake: ['Date', 'performance'], now: 1_700_000_000_000 });
    const { store, log } = await openEmpty({ producerIdExpirationMs: 60_000 });
    // A record timestamp in 1970 must not make the producer expire.
    produce(log, 1, 0, { timestamp: 1_000_000 });
    await settle(log);
    await store.checkpoint();
    expect(() => produce(log, 1, 5)).toThrow(expect.objectContaining({ code: 'OUT_OF_ORDER_SEQUENCE' }));
    // Both clocks move. A step of the wall clock alone would be doubted, and nothing would expire.
    vi.advanceTimersByTime(60_001);
    produce(log, 2, 0);
    await settle(log);
    await store.checkpoint();
    expect(produce(log, 1, 5)).toEqual({ baseOffset: 2, lastOffset: 2 });
    expect(() => produce(log, 2, 5)).toThrow(expect.objectContaining({ code: 'OUT_OF_ORDER_SEQUENCE' }));
  });
});

/** Ten aborted transactions over several segments, interleaved with committed records; a snapshot covers them. */
const withAborts = storeTemplate(async (path) => {
  const { store, log } = await open(path);
  for (let i = 0; i < 10; i++) {
    produce(log, 1, i, { transactional: true, bytes: FILLER });
    produce(log, 2, i);
    log.appendMarker(1, 0, 'abort', 0);
  }
  await store.close();
  expect(filesOf(path, '.txnindex').length).toBeGreaterThan(2);
});

describe('an index of aborted transactions', () => {
  const committed = Array.from({ length: 10 }, (_, i) => 3 * i + 1);

  async function committedOffsets(log: Log): Promise<number[]> {
    const { records } = await log.read(0, { maxBytes: 64 * MIB, isolation: 'read_committed' });
    return records.map((record) => record.offset);
  }

  test('decodes only if it is valid', () => {
    const entries = [
      { producerId: 1, firstOffset: 3, lastOffset: 9, lastStableOffset: 5 },
      { producerId: 2, firstOffset: 5, lastOffset: 10, lastStableOffset: 11 },
    ];
    const bytes = encodeTxnIndex(entries);
    expect(bytes.length).toBe(68);
    expect(decodeTxnIndex(bytes)).toEqual(entries);
    expect(decodeTxnIndex(bytes.subarray(1))).toBeUndefined();
    for (const [at, value] of [
      [1, 9],
      [2, 0xff],
      [17, 50],
      [25, 200],
      [33, 200],
    ] as const) {
      const damaged = Buffer.from(bytes);
      damaged[at] = value;
      expect(decodeTxnIndex(damaged), `byte ${at}`).toBeUndefined();
    }
  });

  test.each([
    ['whole', () => {}],
    ['gone', (file: string) => rmSync(file)],
    ['cut short', (file: string) => writeFileSync(file, readFileSync(file).subarray(0, 20))],
    ['wrong', (file: string) => flip(file, 9)],
    [
      'longer than it was',
      (file: string) => writeFileSync(file, Buffer.concat([readFileSync(file), Buffer.alloc(34)])),
    ],
  ])('that is %s gives the same records, and is whole after the next snapshot', async (_, damage) => {
    const path = withAborts();
    const before = filesOf(path, '.txnindex').map((file) => readFileSync(file));
    for (const file of filesOf(path, '.txnindex')) damage(file);
    const { store, log } = await open(path);
    expect(await committedOffsets(log)).toEqual(committed);
    const { abortedTransactions } = await log.readViews(6, { maxBytes: 1, isolation: 'read_committed' });
    expect(abortedTransactions).toEqual([{ producerId: 1, firstOffset: 6 }]);
    await store.close();
    const after = filesOf(path, '.txnindex').map((file) => readFileSync(file));
    expect(after.map((bytes, i) => bytes.subarray(0, before[i]!.length))).toEqual(before);
  });

  test('is deleted with its segment', async () => {
    const path = withAborts();
    const { log } = await open(path);
    await log.deleteBefore(29);
    expect(filesOf(path, '.txnindex').length).toBeLessThanOrEqual(1);
    const { records } = await log.read(29, { isolation: 'read_committed' });
    expect(records).toEqual([]);
  });

  test('is correct when an abort marker is truncated and the transaction then commits', async () => {
    const { log } = await openEmpty({ replicated: true });
    produce(log, 1, 0, { transactional: true });
    log.advanceHighWatermark(1);
    log.appendMarker(1, 0, 'abort', 0);
    log.truncate(1);
    expect(log.lastStableOffset).toBe(0);
    log.appendMarker(1, 0, 'commit', 0);
    log.advanceHighWatermark(2);
    expect(log.lastStableOffset).toBe(2);
    expect(await committedOffsets(log)).toEqual([0]);
  });
});

describe('read_committed', () => {
  test('waits for the last stable offset, not for the high watermark', async () => {
    const { log } = await openEmpty({ replicated: true });
    produce(log, 1, 0, { transactional: true });
    produce(log, 2, 0);
    log.advanceHighWatermark(2);
    expect((await log.read(0)).records).toHaveLength(2);
    let answered = false;
    const read = log.read(0, { minBytes: 1, maxWaitMs: 60_000, isolation: 'read_committed' }).then((result) => {
      answered = true;
      return result;
    });
    produce(log, 2, 1);
    log.advanceHighWatermark(3);
    await log.flush();
    expect([answered, log.lastStableOffset]).toEqual([false, 0]);
    log.appendMarker(1, 0, 'commit', 0);
    log.advanceHighWatermark(4);
    const { records, nextOffset } = await read;
    expect([records.map((record) => record.offset), nextOffset]).toEqual([[0, 1, 2], 4]);
  });

  test('skips aborted records and returns what the same producer committed later, in one read', async () => {
    const { log } = await openEmpty();
    for (const [sequence, result] of [
      [0, 'abort'],
      [1, 'commit'],
      [2, 'abort'],
      [3, 'commit'],
    ] as const) {
      produce(log, 1, sequence, { transactional: true });
      log.appendMarker(1, 0, result, 0);
    }
    produce(log, 1, 4);
    await settle(log);
    const { records } = await log.read(0, { isolation: 'read_committed' });
    expect(records.map((record) => record.offset)).toEqual([2, 6, 8]);
  });

  test('skips records whose transaction was aborted long after the offsets that are read', async () => {
    const { store, log, path } = await openEmpty();
    produce(log, 1, 0, { transactional: true });
    produce(log, 2, 0, { transactional: true });
    log.appendMarker(2, 0, 'abort', 0);
    for (let i = 0; i < 6; i++) produce(log, 3, i, { bytes: FILLER });
    log.appendMarker(1, 0, 'abort', 0);
    await store.close();
    const { log: again } = await open(path);
    const { abortedTransactions } = await again.readViews(0, { maxBytes: 1, isolation: 'read_committed' });
    expect(abortedTransactions).toEqual([{ producerId: 1, firstOffset: 0 }]);
    expect((await again.read(1, { maxBytes: 200, isolation: 'read_committed' })).records).toEqual([]);
  });

  test('is one of two isolation levels; other values are refused', async () => {
    const { log } = await openEmpty();
    await expect(log.read(0, { isolation: 'serializable' as never })).rejects.toMatchObject({
      code: 'INVALID_ARGUMENT',
    });
  });
});

test('a marker is checked before it is written', async () => {
  const { log } = await openEmpty();
  produce(log, 1, 0, { epoch: 2, transactional: true });
  for (const [id, epoch, result, coordinator, code] of [
    [1, 1, 'commit', 0, 'PRODUCER_FENCED'],
    [-1, 0, 'commit', 0, 'INVALID_ARGUMENT'],
    [1, 40_000, 'commit', 0, 'INVALID_ARGUMENT'],
    [1, 2, 'perhaps', 0, 'INVALID_ARGUMENT'],
    [1, 2, 'commit', -1, 'INVALID_ARGUMENT'],
  ] as const) {
    expect(() => log.appendMarker(id, epoch, result as never, coordinator)).toThrow(expect.objectContaining({ code }));
  }
  expect(log.end).toBe(1);
  log.appendMarker(1, 2, 'commit', 4);
  expect(() => log.appendMarker(1, 2, 'commit', 3)).toThrow(expect.objectContaining({ code: 'COORDINATOR_FENCED' }));
});

function flip(file: string, at: number): void {
  const bytes = readFileSync(file);
  bytes[at]! ^= 0x20;
  writeFileSync(file, bytes);
}

function filesBeside(file: string): string[] {
  const directory = join(file, '..');
  return readdirSync(directory)
    .filter((name) => name.endsWith('.snapshot'))
    .map((name) => join(directory, name));
}
