import { readFileSync, statSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import fc from 'fast-check';
import { expect, test, vi } from 'vitest';
import { systemEnvironment } from '../../src/system/environment.js';
import { VarveError } from '../../src/errors/errors.js';
import { inspectDirectory } from '../../src/inspect/inspect-directory.js';
import { decodeCheckpoint, encodeCheckpoint, Format } from '../../src/journal/checkpoint.js';
import { type LogState, logKey, newLogState } from '../../src/journal/log-state.js';
import { CheckpointFiles } from '../../src/store/checkpoint-files.js';
import { openStore } from '../../src/store/store.js';
import { TimeSlice } from '../../src/store/time-slice.js';
import { TwinDisk } from '../../torture/twin/twin-disk.js';
import { TwinFileSystem } from '../../torture/twin/twin-file-system.js';
import { PromptScheduler } from '../../torture/twin/twin-schedulers.js';
import { crashImage, temporaryDirectory } from '../log/crash-image.js';

const FILES = ['checkpoint', 'checkpoint.previous'] as const;
const HEAD = { directoryId: 'cd'.repeat(16), bootId: '', journalFile: 1, journalLsn: 0, journalChecksum: 0 };
const FULL = new VarveError('DISK_FULL', 'made to fail');

const byKey = (logs: readonly LogState[]) => new Map(logs.map((log) => [logKey(log.topicId, log.partition), log]));

function row(partition: number, first: number, count: number): LogState {
  const segments = Array.from({ length: count }, (_, i) => ({ base: first + i, tag: 0, length: 100 }));
  return { ...newLogState('t', partition, 'ab'.repeat(16)), segments, end: first + count };
}

async function filesOf(logs: readonly LogState[]) {
  const disk = new TwinDisk(new TwinFileSystem(), { scheduler: new PromptScheduler() });
  let sequence = 1;
  const snapshot = encodeCheckpoint({ ...HEAD, sequence, logs }, Format.Open);
  for (const file of FILES) await disk.replaceFile(file, snapshot);
  const files = new CheckpointFiles(disk, sequence, byKey(logs), [snapshot.length, snapshot.length]);
  const read = async (file: string = FILES[0]): Promise<Buffer> => (await disk.readFile(file))!;
  /** Writes a checkpoint, and checks both copies. @returns the length of the first copy */
  const write = async (next: readonly LogState[]): Promise<number> => {
    await files.write({ ...HEAD, sequence: ++sequence }, byKey(next), new TimeSlice(systemEnvironment));
    for (const file of FILES) expect(byKey(decodeCheckpoint(await read(file), file).logs)).toEqual(byKey(next));
    return (await read()).length;
  };
  return { disk, read, write, snapshotBytes: snapshot.length };
}

test('both checkpoint files hold the latest state of every log after any changes', async () => {
  const numbers = fc.subarray([1, 2, 3, 4, 5, 6, 7, 8]);
  const state = fc.tuple(fc.nat(2), numbers, numbers, fc.nat(3)).map(
    ([partition, bases, offsets, n]): LogState => ({
      ...row(partition, 0, 0),
      segments: bases.map((base) => ({ base, tag: base === n ? 1 : 0, length: 1 })),
      epochs: offsets.map((offset) => [offset, offset]),
      ...(n > 0 && { forgot: n, hidden: [n, ...offsets] }),
    }),
  );
  const property = fc.asyncProperty(fc.array(fc.array(state, { maxLength: 3 })), async (history) => {
    const { write } = await filesOf([row(0, 0, 20)]);
    for (const logs of history) await write(logs);
  });
  await fc.assert(property, { seed: 1, numRuns: 40 });
});

test('a delta leaves out idle logs and unchanged segments', async () => {
  const idle = Array.from({ length: 50 }, (_, i) => row(1 + i, 0, 4));
  const { write, snapshotBytes } = await filesOf([row(0, 0, 2000), ...idle]);
  expect((await write([row(0, 1, 2000), ...idle])) - snapshotBytes).toBeLessThan(400);
});

test('a checkpoint file is rewritten when its size has tripled, unless only the delta fits on the disk', async () => {
  const { disk, write, snapshotBytes } = await filesOf([row(0, 100, 20)]);
  for (let i = 101; i < 120; i++) expect(await write([row(0, i, 20)])).toBeLessThan(3.1 * snapshotBytes);
  vi.spyOn(disk, 'replaceFile').mockRejectedValue(FULL);
  for (let i = 120; i < 130; i++) await write([row(0, i, 20)]);
});

test('a checkpoint that was written to only one of its two files does not corrupt the next checkpoint', async () => {
  const { disk, write } = await filesOf([row(0, 0, 50)]);
  const writeFile = disk.writeFile.bind(disk);
  vi.spyOn(disk, 'writeFile').mockImplementationOnce(writeFile).mockRejectedValueOnce(FULL);
  await expect(write([row(0, 1, 50)])).rejects.toBe(FULL);
  await write([row(0, 2, 50)]);
});

test.each(FILES)('%s is replaced, not appended to, if it has become shorter while the store is open', async (file) => {
  const { disk, read, write } = await filesOf([row(0, 0, 50)]);
  await disk.replaceFile(file, (await read(file)).subarray(0, 100));
  await write([row(0, 1, 50)]);
});

test('a torn last delta is ignored, and a corrupted earlier one is reported', async () => {
  const { read, write, snapshotBytes } = await filesOf([row(0, 0, 20)]);
  const last = await write([row(0, 1, 20)]);
  await write([row(0, 2, 20)]);
  const bytes = await read();
  for (let at = last; at < bytes.length; at++) {
    expect(decodeCheckpoint(bytes.subarray(0, at), '').sequence).toBe(2);
    expect(decodeCheckpoint(Buffer.from(bytes).fill(0, at), '').sequence).toBe(2);
  }
  for (let at = snapshotBytes; at < last; at++) {
    const corrupted = Buffer.from(bytes).fill(bytes[at]! ^ 1, at, at + 1);
    expect(() => decodeCheckpoint(corrupted, '')).toThrow(`the delta at position ${snapshotBytes} is corrupted`);
  }
});

test('the second checkpoint file is used when the first has lost a delta, and a clean close writes format version 1 again', async () => {
  const options = { create: true, journalFileBytes: 64 * 1024, checkpointIntervalMs: 3_600_000 };
  const path = temporaryDirectory();
  const versionOf = (): number => readFileSync(join(path, FILES[0])).readUInt32LE(8);
  const store = await openStore(path, options);
  const log = await store.openLog('t', 0);
  await store.checkpoint();
  await log.append([{ value: 'kept' }]);
  await store.checkpoint();
  const image = crashImage(path);
  expect(versionOf()).toBe(2);
  await store.close();
  expect(versionOf()).toBe(1);

  const file = join(image, FILES[0]);
  const { sequence } = decodeCheckpoint(readFileSync(file), file);
  truncateSync(file, statSync(file).size - 1);
  expect(decodeCheckpoint(readFileSync(file), file).sequence).toBe(sequence - 1);
  expect((await inspectDirectory(image)).findings).toMatchObject([{ severity: 'damage', where: FILES[0] }]);
  const again = await openStore(image, options);
  const { end, recovery } = await again.openLog('t', 0);
  expect({ end, recovery }).toMatchObject({ end: 1, recovery: { checkpoint: sequence } });
  await again.close();
});
