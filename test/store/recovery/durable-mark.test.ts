// Recovery continues from the checkpoint's durable mark, index mark and seal, on the simulated disk.
import { expect, onTestFinished, test, vi } from 'vitest';
import type { PartitionLog } from '../../../src/log/partition/partition-log.js';
import { BatchBuilder } from '../../../src/record/batch-builder.js';
import { Store } from '../../../src/store/partition-store.js';
import { seeded } from '../../../torture/images/random.js';
import { TwinDisk } from '../../../torture/twin/twin-disk.js';
import { TwinFileSystem } from '../../../torture/twin/twin-file-system.js';
import { PromptScheduler } from '../../../torture/twin/twin-schedulers.js';
import { seedsOf, sized } from '../../size.js';

const KIB = 1024;
const MIB = 1024 * KIB;
const OPTIONS = { create: true, checkpointIntervalMs: 3_600_000, journalFileBytes: MIB };
const LOG = { replicated: true, segmentBytes: 6 * MIB, retentionMs: -1 };
const SEEDS = seedsOf(process.env['MARK_SEEDS'] ?? sized(2, 4));

/** A log of one-record batches, and their timestamps as its model. */
class Subject {
  disk!: TwinDisk;
  store!: Store;
  log!: PartitionLog;
  readonly timestamps: number[] = [];
  #fileSystem = new TwinFileSystem();
  #boot = 0;
  /** I/O counts since the last opening. */
  readonly io = { segmentBytesRead: 0, indexReads: 0 };

  async open(): Promise<this> {
    const disk = new TwinDisk(this.#fileSystem, { scheduler: new PromptScheduler() });
    Object.assign(this.io, { segmentBytesRead: 0, indexReads: 0 });
    const count = (path: string, bytes: Buffer | undefined): Buffer | undefined => {
      if (path.endsWith('.log')) this.io.segmentBytesRead += bytes?.length ?? 0;
      if (path.endsWith('index')) this.io.indexReads++;
      return bytes;
    };
    const [read, readSync] = [disk.readFile.bind(disk), disk.readFileSync.bind(disk)];
    disk.readFile = async (path, ...range) => count(path, await read(path, ...range));
    disk.readFileSync = (path, ...range) => count(path, readSync(path, ...range));
    this.disk = disk;
    this.store = await Store.open({ disk, path: '/twin', bootId: `boot ${this.#boot}` }, OPTIONS);
    this.log = (await this.store.openLog('t', 0, LOG)) as PartitionLog;
    return this;
  }

  get stem(): string {
    return this.log.segments.list.active.stem;
  }

  append(count: number, bytes = 5000, timestampOf = (offset: number): number => offset): void {
    for (let i = 0; i < count; i++) {
      const builder = new BatchBuilder();
      this.timestamps.push(timestampOf(this.log.end));
      builder.append(this.timestamps.at(-1)!, null, Buffer.alloc(bytes, 1));
      const batch = builder.finish();
      this.log.appendProduced(batch, 0, batch.length, 1);
    }
  }

  truncate(offset: number): void {
    this.log.truncate(offset);
    this.timestamps.length = offset;
  }

  async commit(): Promise<void> {
    await this.log.flush();
    this.log.advanceHighWatermark(this.log.end);
  }

  async restart(how: 'close' | 'process' | 'power'): Promise<void> {
    await this.log.flush();
    if (how === 'close') await this.store.close();
    else this.#fileSystem = this.disk.crash(how === 'power' ? { kind: how, choose: () => 0 } : { kind: how });
    if (how === 'power') this.#boot++;
    await this.open();
  }

  async expectRecord(offset: number): Promise<void> {
    const { records } = await this.log.read(offset, { maxBytes: 1 });
    expect(records).toMatchObject([{ offset, timestamp: this.timestamps[offset] }]);
  }

  async expectLookup(offset: number): Promise<void> {
    const timestamp = this.timestamps[offset]!;
    const found = await this.log.offsetForTimestamp(timestamp);
    expect(found?.offset).toBe(this.timestamps.findIndex((each) => each >= timestamp));
  }

  expectMaxTimestamps(): void {
    for (const { base, end, maxTimestamp } of this.log.segments.list.all) {
      expect(maxTimestamp).toBe(Math.max(-1, ...this.timestamps.slice(base, end)));
    }
  }
}

async function opened(): Promise<Subject> {
  const subject = await new Subject().open();
  onTestFinished(() => subject.store.close());
  return subject;
}

/** 600 records in 3 MB, of which the index files have the first 500. */
async function filled(): Promise<Subject> {
  const subject = await opened();
  for (const count of [250, 250, 100]) {
    subject.append(count);
    await subject.commit();
    await subject.store.checkpoint();
  }
  return subject;
}

test.each(['close', 'process', 'power'] as const)(
  'a start, an append and a read of the tail load neither segment nor indexes: %s',
  async (how) => {
    const subject = await filled();
    subject.append(2);
    await subject.restart(how);
    subject.append(1);
    await subject.commit();
    for (const offset of [450, 599, 602]) await subject.expectRecord(offset);
    await subject.store.checkpoint();
    expect(subject.io.indexReads).toBe(0);
    expect(subject.io.segmentBytesRead).toBeLessThan(64 * KIB);

    await subject.expectRecord(100);
    expect(subject.io.indexReads).toBeGreaterThan(0);
    expect(subject.log.recovery.rebuiltIndexes).toBe(0);
  },
);

test('a checkpoint appends only the new index entries, once they span a megabyte', async () => {
  const subject = await filled();
  const writes = vi.spyOn(subject.disk, 'writeFile');
  for (const count of [10, 140]) {
    subject.append(count);
    await subject.store.checkpoint();
  }
  const appended = writes.mock.calls.filter(([path]) => path.endsWith('.index'));
  expect(appended.map(([, position, bytes]) => [position / 8, bytes.length / 8])).toEqual([[499, 250]]);
});

test('recovery does not scan a segment that was truncated below the durable mark', async () => {
  const subject = await filled();
  subject.append(10);
  await subject.store.checkpoint();
  subject.truncate(605);
  await subject.restart('power');
  subject.expectMaxTimestamps();
  expect(subject.io.segmentBytesRead).toBeLessThan(64 * KIB);
});

test('index files that do not match the mark in the checkpoint are rebuilt, even while records are appended', async () => {
  const subject = await filled();
  // The first timestamp becomes 0, which leaves the file consistent in itself.
  await subject.disk.writeFile(`${subject.stem}.timeindex`, 0, Buffer.alloc(8));
  await subject.restart('process');
  const read = subject.disk.readFile;
  subject.disk.readFile = (path, ...range) => {
    if (path.endsWith('.log')) subject.append(3);
    return read(path, ...range);
  };
  await subject.expectRecord(100);
  expect(subject.log.recovery.rebuiltIndexes).toBe(1);
  expect(subject.log.segments.list.active.indexes).toMatchObject({ maxTimestamp: 602, offsets: { count: 602 } });
});

test('a segment keeps its largest timestamp in a crash, although its indexes were rebuilt from a corrupted header', async () => {
  const subject = await filled();
  // This byte is in the max timestamp of batch 100.
  const [file, position] = [`${subject.stem}.log`, (subject.log.sizeBytes / 600) * 100 + 39];
  await subject.disk.writeFile(file, position, Buffer.of(1));
  await subject.disk.writeFile(`${subject.stem}.timeindex`, 0, Buffer.alloc(8));
  await subject.restart('process');
  await subject.expectRecord(50);
  await subject.store.checkpoint();
  // The fault was transient, as with a bad cable.
  await subject.disk.writeFile(file, position, Buffer.of(0));
  await subject.restart('process');
  subject.expectMaxTimestamps();
});

test('index entries that a crash left after the checkpointed ones are replaced', async () => {
  const subject = await filled();
  await subject.disk.writeFile(`${subject.stem}.index`, 499 * 8, Buffer.alloc(8000, 0xff));
  await subject.restart('process');
  await subject.restart('close');
  const { offsets } = subject.log.segments.list.active.indexes;
  expect(await subject.disk.readFile(`${subject.stem}.index`)).toEqual(offsets.toBytes());
  expect(subject.log.recovery.rebuiltIndexes).toBe(0);
});

test.each(SEEDS)('indexes and seals stay right through crashes, truncations and evictions: seed %i', async (seed) => {
  const random = seeded(seed);
  const subject = await opened();
  const timestampOf = (offset: number): number => offset + random.below(random.below(40) === 0 ? 300 : 5);
  const append = (): void => subject.append(1 + random.below(150), [300, 5000, 20_000][random.below(3)], timestampOf);
  const truncate = (): void => {
    const { end, highWatermark } = subject.log;
    subject.truncate(end - random.below(end - highWatermark + 1));
  };
  const shrink = (): void => {
    for (const segment of subject.log.segments.list.all)
      segment.loadedIndexes?.shrink(random.below(2) ? 'thin' : 'tail');
  };
  const look = async (): Promise<void> => {
    await subject.commit();
    if (subject.log.end === 0) return;
    await subject.expectRecord(random.below(subject.log.end));
    await subject.expectLookup(random.below(subject.log.end));
  };
  const checkpoint = async (): Promise<void> => {
    const running = subject.store.checkpoint();
    for (let turns = random.below(100); turns > 0; turns--) await Promise.resolve();
    [append, shrink, truncate][random.below(6)]?.();
    await running;
  };
  const restart = (): Promise<void> => subject.restart((['close', 'process', 'power'] as const)[random.below(3)]!);
  const steps = [append, append, append, checkpoint, checkpoint, restart, restart, truncate, shrink, look];
  for (let i = 0; i < 40; i++) {
    await subject.log.whenWritable();
    await steps[random.below(steps.length)]!();
    expect(subject.log.end).toBe(subject.timestamps.length);
    subject.expectMaxTimestamps();
  }
  await subject.restart('close');
  for (let i = 0; i < 20; i++) await look();
  expect(await subject.log.verify({ active: true })).toMatchObject({ damaged: [], resealed: [] });
  expect(subject.log.recovery.rebuiltIndexes).toBe(0);
});
