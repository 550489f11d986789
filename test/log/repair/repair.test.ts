// Log.repair restores a damaged replica from another one, byte for byte.
import {
  closeSync,
  existsSync,
  openSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { VarveError } from '../../../src/errors/errors.js';
import { type BatchSource, ControlKind, type Log } from '../../../src/log/log.js';
import { BatchBuilder } from '../../../src/record/batch-builder.js';
import { batchSizeAt, stampBatch } from '../../../src/record/record-batch.js';
import { encodeMarker } from '../../../src/record/transaction-marker.js';
import { openStore, type Store } from '../../../src/store/store.js';
import { sharedDirectory } from '../../temporary-directory.js';
import { crashImage, editSealMarks, temporaryDirectory } from '../crash-image.js';
import { Faults, openFailing } from '../failing-disk.js';
import { storeTemplate } from '../store-template.js';

const MIB = 1024 * 1024;
const OPTIONS = { create: true, journalFileBytes: MIB / 4, reserveBytes: 0, checkpointIntervalMs: 3_600_000 };
const LOG_OPTIONS = { segmentBytes: MIB, replicated: true, topicId: '00112233445566778899aabbccddeeff' };
const RECORDS = 700;
const PRODUCER = 7;

interface Replica {
  readonly path: string;
  store: Store;
  log: Log;
}

async function open(path: string): Promise<Replica> {
  const store = await openStore(path, OPTIONS);
  return { path, store, log: await store.openLog('t', 0, LOG_OPTIONS) };
}

/** Batches of equal size, in epochs 1 and 2. */
function batches(): Buffer {
  const all: Buffer[] = [];
  for (let i = 0; i < RECORDS; i++) {
    const builder = new BatchBuilder();
    builder.append(i, null, Buffer.from(`${i}`.padEnd(4000, '.')));
    const bytes = Buffer.from(builder.finish({ producerId: PRODUCER, producerEpoch: 0, baseSequence: i }));
    stampBatch(bytes, 0, i, i < 100 ? 1 : 2);
    all.push(bytes);
  }
  return Buffer.concat(all);
}

const BATCHES = batches();

async function filled(path: string): Promise<Replica> {
  const replica = await open(path);
  const step = 20 * batchSizeAt(BATCHES, 0);
  for (let at = 0; at < BATCHES.length; at += step) {
    replica.log.appendReplicated(BATCHES, at, Math.min(at + step, BATCHES.length), 2);
  }
  await replica.log.flush();
  replica.log.advanceHighWatermark(600);
  return replica;
}

const closedReplica = storeTemplate(async (path) => (await filled(path)).store.close());

/** The peer that repairs read from. No test changes it. */
let peer: Replica;
const peerPath = sharedDirectory();
beforeAll(async () => {
  peer = await filled(peerPath);
});
afterAll(() => peer.store.close());

/** The segment files in order, as a checkpoint leaves them. */
function logFiles(path: string): string[] {
  const directory = join(path, readdirSync(path).find((name) => name.startsWith('t-0.'))!);
  const names = readdirSync(directory).filter((name) => name.endsWith('.log'));
  // A clean close links a tagged segment file under its untagged name too, so count each inode once.
  const inodes = names.sort().map((name) => statSync(join(directory, name)).ino);
  return names.filter((_, i) => inodes.indexOf(inodes[i]!) === i).map((name) => join(directory, name));
}

/** Returns the contents of all segment files, without preallocated space. */
function stored(path: string): Buffer {
  const all = logFiles(path).map((file) => {
    const bytes = readFileSync(file);
    let end = 0;
    while (end + 61 < bytes.length && bytes[end + 16] === 2) end += batchSizeAt(bytes, end);
    return bytes.subarray(0, end);
  });
  return Buffer.concat(all);
}

/** Flips one bit of the batch at this index. */
function flip(file: string, batch: number, at: number): void {
  const bytes = readFileSync(file);
  bytes[batch * batchSizeAt(bytes, 0) + at]! ^= 4;
  writeFileSync(file, bytes);
}

/** Serves a log's batches as a peer does: whole, and a few at a time. */
function sourceOf(log: Log, maxBytes = 30_000): BatchSource {
  return {
    batches: async ({ offset, end }, refuse) => {
      const { views } = log.viewsFrom(offset, maxBytes, 'end');
      let bytes = Buffer.concat(views);
      // Drop the batches beyond the requested range.
      const size = batchSizeAt(bytes, 0);
      bytes = bytes.subarray(0, Math.min(bytes.length, (end - offset) * size));
      const { compactedTo, tombstonesRemovedTo } = log.compaction;
      const offered = { bytes, compactedTo, tombstonesRemovedTo };
      expect(refuse(offered)).toBeUndefined();
      return offered;
    },
  };
}

test.each([
  ['one batch in the middle', ([, second]: string[]) => flip(second!, 30, 900), 1],
  ['the first and the last batch', ([first]: string[]) => [0, 250].map((batch) => flip(first!, batch, 70)), 1],
  ['a file that is gone', ([first]: string[]) => rmSync(first!), 1],
  [
    'a file that is cut short',
    ([, second]: string[]) => writeFileSync(second!, readFileSync(second!).subarray(0, 9000)),
    1,
  ],
  ['the last file, which is written to', (files: string[]) => flip(files.at(-1)!, 1, 1000), 1],
  ['the last file, gone', (files: string[]) => rmSync(files.at(-1)!), 1],
  ['a bit in every file', (files: string[]) => files.map((file) => flip(file, 3, 15)), 3],
])('%s: repaired from a peer, byte for byte', async (_what, damage, segments) => {
  const rotten = closedReplica();
  damage(logFiles(rotten));
  let { store, log } = await open(rotten);
  await log.verify({ active: true });
  expect(log.damaged.length).toBeGreaterThan(0);
  expect(await log.repair(sourceOf(peer.log))).toMatchObject({ segments });
  expect(log.damaged).toEqual([]);
  expect((await log.verify({ active: true })).damaged).toEqual([]);
  expect(Buffer.concat(log.viewsFrom(0, 64 * MIB, 'end').views).equals(BATCHES)).toBe(true);

  // The repaired log accepts appends, and keeps its contents after a crash or a close.
  log.appendControl(ControlKind.LeaderChange, Buffer.alloc(0), 3);
  const expected = Buffer.concat([BATCHES, ...log.viewsFrom(RECORDS, MIB, 'end').views]);
  await log.flush();
  const image = crashImage(rotten);
  await store.close();
  for (const path of [image, rotten]) {
    ({ store, log } = await open(path));
    expect(log.recovery.damaged).toEqual([]);
    expect((await log.verify({ active: true })).damaged).toEqual([]);
    expect(log.end).toBe(RECORDS + 1);
    await store.close();
    expect(stored(path).equals(expected)).toBe(true);
  }
});

test.for(['as it was appended', 'by a walk'])(
  'a header that is corrupted before its segment is sealed %s can be repaired',
  async (how) => {
    let rotten: Replica;
    if (how === 'by a walk') {
      // Simulate a segment that an earlier release began.
      const cut = 50 * batchSizeAt(BATCHES, 0);
      const begun = await open(temporaryDirectory());
      begun.log.appendReplicated(BATCHES, 0, cut, 2);
      await begun.store.close();
      editSealMarks(begun.path, () => undefined);
      rotten = await open(begun.path);
      for (let at = cut; at < BATCHES.length; at += cut) rotten.log.appendReplicated(BATCHES, at, at + cut, 2);
      await rotten.log.flush();
      rotten.log.advanceHighWatermark(600);
    } else {
      rotten = await filled(temporaryDirectory());
    }
    const [first] = logFiles(rotten.path);
    const position = 30 * batchSizeAt(readFileSync(first!), 0);
    const file = openSync(first!, 'r+');
    // Corrupt the CRC field itself.
    writeSync(file, Buffer.of(0x5a), 0, 1, position + 18);
    closeSync(file);
    await rotten.store.checkpoint();
    // Sealing by reading the segment must not seal corrupted data.
    expect(existsSync(first!.replace(/log$/, 'seal'))).toBe(how !== 'by a walk');
    await rotten.log.verify();
    expect(rotten.log.damaged).toHaveLength(1);
    await rotten.log.repair(sourceOf(peer.log));
    expect(rotten.log.damaged).toEqual([]);
    await rotten.store.close();
  },
);

test('damage that reaches below the log start is repaired although no replica has that part', async () => {
  const rotten = closedReplica();
  const [, second] = logFiles(rotten);
  const base = Number.parseInt(second!.split('/').at(-1)!, 10);
  const start = base + 20;
  rmSync(second!);
  const { store, log } = await open(rotten);
  await log.verify();
  await log.deleteBefore(start);
  expect(log.health).toBe('damaged');
  // A source that answers like a replica that was reset to the log start.
  const all = sourceOf(peer.log);
  const source: BatchSource = {
    batches: async (wanted, refuse) => {
      if (wanted.offset < start) throw new VarveError('CORRUPT_LOG', 'nobody has it');
      return all.batches(wanted, refuse);
    },
  };
  await log.repair(source);
  expect(log.health).toBe('sound');
  const kept = async (of: Log) => (await of.read(start, { maxBytes: 64 * MIB })).records.map(({ value }) => `${value}`);
  expect(await kept(log)).toEqual(await kept(peer.log));
  const image = crashImage(rotten);
  await store.close();
  for (const path of [image, rotten]) {
    const again = await open(path);
    expect((await again.log.verify({ active: true })).damaged).toEqual([]);
    expect(await kept(again.log)).toEqual(await kept(peer.log));
    await again.store.close();
  }
});

test('a batch whose offset rotted right after an unreadable batch is counted as damaged, and is repaired too', async () => {
  const rotten = closedReplica();
  const [first] = logFiles(rotten);
  flip(first!, 32, 900);
  // The flip changes base offset 33 to 37.
  flip(first!, 33, 7);
  const { store, log } = await open(rotten);
  await log.verify();
  expect(log.damaged).toMatchObject([{ baseOffset: 32 }]);
  await log.repair(sourceOf(peer.log));
  expect(Buffer.concat(log.viewsFrom(0, 64 * MIB, 'end').views).equals(BATCHES)).toBe(true);
  await store.close();
});

test('a truncation inside a corrupted range keeps the repairable part, and drops the rest', async () => {
  const sound = await open(closedReplica());
  const rotten = closedReplica();
  // Records 640 to 660 are not committed.
  const last = logFiles(rotten).at(-1)!;
  const base = Number.parseInt(last.split('/').at(-1)!, 10);
  for (let offset = 640; offset < 660; offset++) flip(last, offset - base, 70);
  const { store, log } = await open(rotten);
  await log.verify({ active: true });
  expect(log.damaged).toMatchObject([{ baseOffset: 640 }]);
  for (const replica of [log, sound.log]) replica.truncate(650);
  sound.log.appendControl(ControlKind.LeaderChange, Buffer.alloc(0), 3);
  const next = Buffer.concat(sound.log.viewsFrom(650, MIB, 'end').views);
  log.appendReplicated(next, 0, next.length, 3);
  await log.flush();
  const image = crashImage(rotten);
  await log.repair(sourceOf(sound.log));
  expect(log).toMatchObject({ health: 'sound', end: 651 });
  const expected = Buffer.concat(sound.log.viewsFrom(0, 64 * MIB, 'end').views);
  expect(Buffer.concat(log.viewsFrom(0, 64 * MIB, 'end').views).equals(expected)).toBe(true);
  await store.close();

  const again = await open(image);
  await again.log.verify({ active: true });
  await again.log.repair(sourceOf(sound.log));
  expect(Buffer.concat(again.log.viewsFrom(0, 64 * MIB, 'end').views).equals(expected)).toBe(true);
  await again.store.close();
  await sound.store.close();
});

test('repaired records above the high watermark can be truncated, also across a crash', async () => {
  const rotten = closedReplica();
  flip(logFiles(rotten).at(-1)!, 0, 70);
  const { store, log } = await open(rotten);
  await log.verify({ active: true });
  await log.repair(sourceOf(peer.log));
  log.truncate(620);
  log.appendControl(ControlKind.LeaderChange, Buffer.alloc(0), 3);
  await log.flush();
  const image = crashImage(rotten);
  await store.close();
  for (const path of [image, rotten]) {
    const again = await open(path);
    expect(again.log).toMatchObject({ end: 621, health: 'sound' });
    expect((await again.log.verify({ active: true })).damaged).toEqual([]);
    await again.store.close();
  }
});

test('a repair restores the state of producers whose batches were damaged', async () => {
  const rotten = closedReplica();
  const files = logFiles(rotten);
  const producerFiles = readdirSync(join(files[0]!, '..')).filter((name) => name.endsWith('.snapshot'));
  for (const name of producerFiles) rmSync(join(files[0]!, '..', name));
  flip(files.at(-1)!, RECORDS - 1 - Number.parseInt(files.at(-1)!.split('/').at(-1)!, 10), 500);
  const { store, log } = await open(rotten);
  // The damage is found without `verify`, because rebuilding the producer state reads the batches.
  expect(log.health).toBe('damaged');
  await log.repair(sourceOf(peer.log));
  expect(log.health).toBe('sound');
  const builder = new BatchBuilder();
  builder.append(1, null, Buffer.from('again'));
  const again = Buffer.from(builder.finish({ producerId: PRODUCER, producerEpoch: 0, baseSequence: RECORDS - 1 }));
  expect(log.appendProduced(again, 0, again.length, 2)).toMatchObject({ baseOffset: RECORDS - 1, duplicate: true });
  await store.close();
});

test('a waiting read_committed read returns once the marker of its transaction is repaired', async () => {
  const builder = new BatchBuilder();
  builder.append(1, null, Buffer.from('a'));
  const batch = Buffer.from(
    builder.finish({ producerId: PRODUCER, producerEpoch: 0, baseSequence: 0, transactional: true }),
  );
  stampBatch(batch, 0, 0, 1);
  const bytes = Buffer.concat([batch, encodeMarker(PRODUCER, 0, { result: 'commit', coordinatorEpoch: 0 }, 1, 1, 1)]);
  const [sound, rotten] = [await open(temporaryDirectory()), await open(temporaryDirectory())];
  for (const { log } of [sound, rotten]) {
    log.appendReplicated(bytes, 0, bytes.length, 1);
    await log.flush();
    log.advanceHighWatermark(2);
  }
  await rotten.store.close();
  const [file] = logFiles(rotten.path) as [string];
  for (const name of readdirSync(join(file, '..')).filter((each) => each.endsWith('.snapshot')))
    rmSync(join(file, '..', name));
  flip(file, 1, 65);
  const { store, log } = await open(rotten.path);
  log.advanceHighWatermark(2);
  expect([log.health, log.lastStableOffset]).toEqual(['damaged', 0]);
  const reading = log.read(0, { isolation: 'read_committed', maxWaitMs: 3_600_000 });
  await log.repair(sourceOf(sound.log));
  expect((await reading).records).toMatchObject([{ offset: 0 }]);
  await store.close();
  await sound.store.close();
});

test('a repair finishes although appends overflow its buffer while it rebuilds the producer state', async () => {
  const rotten = closedReplica();
  const files = logFiles(rotten);
  for (const name of readdirSync(join(files[0]!, '..')).filter((each) => each.endsWith('.snapshot')))
    rmSync(join(files[0]!, '..', name));
  flip(files.at(-1)!, 0, 500);
  const faults = new Faults();
  const store = await openFailing(rotten, faults, OPTIONS);
  const log = await store.openLog('t', 0, LOG_OPTIONS);
  const builder = new BatchBuilder();
  builder.append(1, null, Buffer.alloc(3 * MIB));
  const bytes = Buffer.from(builder.finish({ producerId: PRODUCER, producerEpoch: 0, baseSequence: RECORDS }));
  let readings = 0;
  // This runs whenever the log is read from its first segment.
  faults.onCall = (method, path) => {
    if (method !== 'readFile' || !files[0]!.endsWith(String(path))) return;
    readings++;
    for (let i = 0; i < 3; i++) {
      stampBatch(bytes, 0, log.end, 2);
      log.appendReplicated(bytes, 0, bytes.length, 2);
    }
  };
  await log.repair(sourceOf(peer.log));
  expect([log.health, readings]).toEqual(['sound', 1]);
  await store.close();
});

test.each([true, false])(
  'deleting a log during its repair ends the repair without failing the store; peers still have it: %s',
  async (isThere) => {
    const rotten = closedReplica();
    flip(logFiles(rotten)[0]!, 30, 900);
    const { store, log } = await open(rotten);
    await log.verify();
    const source: BatchSource = {
      batches: async (wanted, refuse) => {
        await log.delete();
        if (isThere) return sourceOf(peer.log).batches(wanted, refuse);
        throw new VarveError('CORRUPT_LOG', 'it was deleted there, too');
      },
    };
    await expect(log.repair(source)).rejects.toMatchObject({ code: 'CLOSED' });
    expect(store.failed).toBeUndefined();
    await store.close();
  },
);
