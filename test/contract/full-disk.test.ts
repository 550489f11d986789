/** A log's calls that wait for its throttled appends do not wait for a full disk. */
import { join } from 'node:path';
import { expect, test, vi } from 'vitest';
import { CommitQueue } from '../../src/log/partition/commit-queue.js';
import { leave, noSmallDisk, smallDisk } from '../disk/small-disk.js';
import { openStore } from '../store/small-store.js';

const MIB = 1024 * 1024;

test.skipIf(noSmallDisk)('flush fails, and close rejects the appends that wait for room in the journal', async () => {
  const root = await smallDisk(32 * MIB);
  const store = await openStore(join(root, 'store'), { create: true });
  const log = await store.openLog('events', 0);
  await leave(root, 0);
  const fillUp = async () => {
    for (;;) await log.append([{ value: Buffer.alloc(128 * 1024) }]);
  };
  await expect(fillUp()).rejects.toMatchObject({ code: 'DISK_FULL' });
  // A journal at its limit throttles appends until a checkpoint succeeds, which takes space.
  using _ = vi.spyOn(CommitQueue.prototype, 'throttledFor').mockReturnValue(true);
  const appended = log.append([{ value: 'waiting' }]).catch(({ code }) => code);

  await expect(log.flush()).rejects.toMatchObject({ code: 'DISK_FULL' });
  await store.close().catch(({ code }) => expect(code).toBe('DISK_FULL'));
  expect(await appended).toBe('CLOSED');
});
