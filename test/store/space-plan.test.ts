// The journal, the reserve and the headroom follow a store's use, unless options fix them.
import { readdirSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { openNodeStore } from '../../src/store/store.js';
import { IdleClock } from '../../torture/images/idle-clock.js';
import { leave, noSmallDisk, smallDisk } from '../disk/small-disk.js';
import { crashImage, temporaryDirectory } from '../log/crash-image.js';
import { requireAddon } from '../requirements.js';
import { keepPreallocation } from './kept-preallocation.js';

const KIB = 1024;
const MIB = 1024 * KIB;
const value = Buffer.alloc(128 * KIB, 'v');

const sizeOf = (path) => statSync(path, { throwIfNoEntry: false })?.size ?? 0;
const journalSizes = (path) => readdirSync(join(path, 'journal')).map((name) => sizeOf(join(path, 'journal', name)));
const sum = (sizes) => sizes.reduce((a, b) => a + b, 0);

describe.each(['native', 'portable'])('on the %s backend', (disk) => {
  async function open(options = {}, path = temporaryDirectory({ onDisk: false })) {
    if (disk === 'native') requireAddon();
    const clock = new IdleClock();
    const store = await openNodeStore(path, { create: true, disk, directFlushBytes: 0, ...options }, clock.environment);
    onTestFinished(() => store.close());
    const log = await store.openLog('t', 0);
    const write = async (bytes) => {
      for (let i = 0; i < bytes / value.length; i++) await log.append([{ value }]);
    };
    const expectShrunk = () =>
      expect
        .poll(() => {
          clock.pass();
          return { journal: journalSizes(path), reserve: sizeOf(join(path, 'reserve')) };
        })
        .toEqual({ journal: [256 * KIB, 256 * KIB], reserve: MIB });
    return { path, store, log, clock, write, expectShrunk };
  }

  test('a store with one record takes less than 4 MiB, with its headroom', async () => {
    const { path, store, log } = await open();
    await log.append([{ value: 'x' }]);
    await store.keepHeadroom(['t']);
    const files = readdirSync(path, { recursive: true }).map((name) => sizeOf(join(path, name)));
    expect(sum(files)).toBeLessThan(4 * MIB);
  });

  test('the journal grows under load, in proportion to the data, and shrinks with the reserve when idle', async () => {
    const { path, store, log, write, expectShrunk } = await open();
    await Promise.all(Array.from({ length: 32 }, () => log.append([{ value }])));
    await write(20 * MIB);
    expect(Math.max(...journalSizes(path))).toBe(2 * MIB);
    expect(store.stats().journal.fileRolls).toBeLessThan(24);
    await expect.poll(() => store.stats().uncoveredJournalBytes).toBeLessThan(8 * MIB);
    await expectShrunk();

    await write(MIB);
    const recovered = await open({}, crashImage(path));
    expect([recovered.log.end, recovered.log.recovery.damaged]).toEqual([log.end, []]);
  });

  test('a store goes on when its backlog of direct flushes falls from one window to the next', async () => {
    const { store, log, clock, write } = await open({ directFlushBytes: 64 * KIB });
    await write(MIB);
    for (const count of [64, 32]) {
      const appends = Array.from({ length: count }, () => log.append([{ value }]));
      clock.pass();
      await Promise.all(appends);
    }
    clock.pass(1000);
    expect(store.stats().journal.directBytes).toBeGreaterThan(10 * MIB);
    expect(store.failed).toBeUndefined();
  });

  test('the reserve holds every append that is pending, from the moment that it is accepted', async () => {
    const { path, store, log } = await open();
    const appends = Array.from({ length: 80 }, () => log.append([{ value }]));
    expect(store.stats().pendingBytes).toBeGreaterThan(8 * MIB);
    expect(sizeOf(join(path, 'reserve'))).toBeGreaterThan(store.stats().pendingBytes);
    await Promise.all(appends);
  });

  test('sizes that are given stay as they are, and a store that had them shrinks without them', async () => {
    const fixed = await open({ journalFileBytes: 4 * MIB });
    await fixed.write(14 * MIB);
    await fixed.store.checkpoint();
    for (let i = 0; i < 4; i++) fixed.clock.pass();
    await expect.poll(() => new Set(journalSizes(fixed.path))).toEqual(new Set([4 * MIB]));
    expect(journalSizes(fixed.path).length).toBeGreaterThan(3);
    expect(sizeOf(join(fixed.path, 'reserve'))).toBe(6 * MIB);
    const { end } = fixed.log;
    await fixed.store.close();

    const { path, log } = await open({}, fixed.path);
    await expect.poll(() => journalSizes(path)).toEqual([256 * KIB, 256 * KIB]);
    expect([sizeOf(join(path, 'reserve')), log.end]).toEqual([MIB, end]);
  });

  test('a reserve that is given keeps its size while the journal follows the load', async () => {
    const { path, write } = await open({ reserveBytes: 300 * KIB });
    await write(4 * MIB);
    expect(Math.max(...journalSizes(path))).toBeGreaterThan(256 * KIB);
    expect(sizeOf(join(path, 'reserve'))).toBe(300 * KIB);
  });

  test.skipIf(noSmallDisk).each([
    [{}, true],
    [{ pendingMaxBytes: 8 * MIB }, false],
  ])('with %o, 4 MiB of pending appends on a small disk throttle: %s', async (options, throttled) => {
    const { log } = await open(options, join(await smallDisk(64 * MIB), 'store'));
    const appends = Array.from({ length: 32 }, () => log.append([{ value }]));
    expect(log.throttled).toBe(throttled);
    await Promise.all(appends);
  });

  test.skipIf(noSmallDisk).each([[{}], [{ journalFileBytes: MIB }]])(
    'with %o, no append is refused while spare or old journal files or the tails of rolled segments take its space',
    async (options) => {
      const root = await smallDisk(48 * MIB);
      // The clock stands still, so no checkpoint comes from the timer.
      const { path, store, log, write } = await open(options, join(root, 'store'));
      await write(4 * MIB);
      await store.checkpoint();
      await log.delete();
      const rolling = await store.openLog('rolling', 0, { segmentBytes: MIB });
      const fillUp = async () => {
        for (;;) await rolling.append([{ value }]);
      };
      await expect(fillUp()).rejects.toMatchObject({ code: 'DISK_FULL' });
      // Appends wait at 2 MiB of journal, which touch up to four files. The fifth is the next one.
      expect(sum(journalSizes(path))).toBeLessThanOrEqual(5 * MIB);
      expect(rolling.sizeBytes + sum(journalSizes(path)) + sizeOf(join(path, 'reserve'))).toBeGreaterThan(45 * MIB);
    },
  );

  test.skipIf(noSmallDisk)(
    'an append takes what the store does not need when another program has filled the disk',
    async () => {
      const root = await smallDisk(256 * MIB);
      const { path, store, log, write } = await open({ journalFileBytes: MIB }, join(root, 'store'));
      await write(8 * MIB);
      await store.checkpoint();
      const other = await store.openLog('other', 0);
      await leave(root, 0);
      for (let i = 0; i < 8; i++) await other.append([{ value }]);
      expect([log.durable, store.stats().full, sizeOf(join(path, 'reserve'))]).toEqual([64, false, 3 * MIB]);
    },
  );

  test.skipIf(noSmallDisk)('a store without a reserve keeps its spare journal files on a full disk', async () => {
    keepPreallocation();
    const root = await smallDisk(256 * MIB);
    const { path, store, write } = await open({ journalFileBytes: MIB, reserveBytes: 0 }, join(root, 'store'));
    await write(8 * MIB);
    await store.checkpoint();
    const other = await store.openLog('other', 0);
    const files = journalSizes(path).length;
    expect(files).toBeGreaterThan(2);
    await leave(root, 0);
    await expect(other.append([{ value }])).rejects.toMatchObject({ code: 'DISK_FULL' });
    const kept = journalSizes(path).length;
    rmSync(join(root, 'ballast'));
    expect(kept).toBe(files);
  });

  test.skipIf(noSmallDisk)('a roll on a low disk frees the preallocated tail at once', async () => {
    const root = await smallDisk(128 * MIB);
    const { path, store, log, write } = await open({ journalFileBytes: 16 * MIB }, join(root, 'store'));
    await write(4.5 * MIB);
    await store.keepHeadroom(['t']);
    await leave(root, 8 * MIB);
    // Preallocation in the background may still take a part of what was left. The log rolls at every level but 'ample'.
    expect((await store.keepHeadroom(['t'])).level).not.toBe('ample');
    const { path: segment, length } = log.segments.list.active;
    const appending = log.append([{ value: 'x' }]);
    expect(512 * statSync(join(path, segment)).blocks).toBeLessThan(length + 64 * KIB);
    await appending;
  });

  test.skipIf(noSmallDisk)('a burst that fills the disk is stored or refused, and never left waiting', async () => {
    const root = await smallDisk(64 * MIB);
    await leave(root, 12 * MIB);
    const { store, log } = await open({}, join(root, 'store'));
    const results = await Promise.allSettled(Array.from({ length: 200 }, () => log.append([{ value }])));
    const refusals = results.filter(({ status }) => status === 'rejected').map(({ reason }) => reason.code);
    expect(new Set(refusals)).toEqual(new Set(['DISK_FULL']));
    expect([log.durable, store.failed]).toEqual([200 - refusals.length, undefined]);
    expect(log.durable * value.length).toBeGreaterThan(3 * MIB);
  });
});
