// Which pages direct flushes ask the kernel to evict: those of a follower's copy, except for its end, unless something reads it.
import { execFileSync } from 'node:child_process';
import { beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import { NativeSegment } from '../../src/disk/native-segment.js';
import { Trace } from '../../src/disk/trace.js';
import { BatchBuilder } from '../../src/record/batch-builder.js';
import { openStore } from '../../src/store/store.js';
import { temporaryDirectory } from '../disk/temporary-disk.js';
import { requireAddon } from '../requirements.js';

const MIB = 2 ** 20;
const BATCHES = 48;
const value = (offset: number) => Buffer.alloc(MIB / 2, offset);

const hasSmallPages = () => Number(execFileSync('getconf', ['PAGESIZE'])) === 4096;

beforeEach(requireAddon);

/** Stores 24 MiB, by direct flushes except for the first `journalled` batches. `evicted` lists the evicted ranges in MiB. */
async function filled({
  role = 'follower',
  cleanup = 'delete',
  isRead = false,
  segmentBytes = 64 * MIB,
  journalled = 1,
}) {
  const trace = new Trace();
  const options = {
    create: true,
    directFlushBytes: 1024,
    checkpointIntervalMs: 3_600_000,
    journalFileBytes: 32 * MIB,
    trace,
  };
  const store = await openStore(await temporaryDirectory(), options);
  onTestFinished(() => store.close());
  const log = await store.openLog('t', 0, { replicated: true, segmentBytes, cleanup: cleanup as never });
  for (let offset = 0; offset < BATCHES; offset++) {
    const builder = new BatchBuilder();
    builder.append(1, Buffer.of(offset), value(offset));
    const batch = builder.finish();
    batch.writeBigInt64BE(BigInt(offset), 0);
    // The first batch of each epoch is journalled.
    const epoch = Math.min(offset + 1, journalled);
    batch.writeInt32BE(epoch, 12);
    if (role === 'follower') log.appendReplicated(batch, 0, batch.length, epoch);
    else log.appendProduced(batch, 0, batch.length, epoch);
    await log.flush();
    if (isRead && offset % 8 === 0) log.viewsFrom(0, 1, 'end');
  }
  const events = trace.take().filter(({ kind }) => kind === 'evict');
  return { log, evicted: events.map(({ position, length }) => [position / MIB, (position + length) / MIB]) };
}

test('a follower evicts all but the end of a segment, and can still read it', async ({ skip }) => {
  if (!hasSmallPages()) skip('needs pages of 4 KiB');
  const { log, evicted } = await filled({});
  expect(evicted).toEqual(Array.from({ length: 10 }, (_, i) => [2 * i, 2 * i + 2]));
  for (let offset = 0; offset < BATCHES; offset++) {
    await log.warm(offset, MIB / 2);
    expect(log.viewsFrom(offset, 1, 'end').views[0]!.includes(value(offset))).toBe(true);
  }
});

test('a follower does not evict journalled pages, which the kernel would have to write first', async ({ skip }) => {
  if (!hasSmallPages()) skip('needs pages of 4 KiB');
  expect((await filled({ journalled: 15 })).evicted.at(0)).toEqual([8, 10]);
});

test.each([
  ['a leader', { role: 'leader' }],
  ['a follower with a reader', { isRead: true }],
  ['a follower of a compacted log', { cleanup: 'compact' }],
])('%s keeps the segment cached', async (_, options) => {
  expect((await filled(options)).evicted).toEqual([]);
});

test('a reader in an earlier segment keeps the later ones cached', async () => {
  const marks = vi.spyOn(NativeSegment.prototype, 'markStandby');
  onTestFinished(() => marks.mockRestore());
  await filled({ isRead: true, segmentBytes: 8 * MIB });
  // Only the append before the first read marks its segment.
  expect(marks).toHaveBeenCalledOnce();
});
