// The soak, images 5 and 10: while only the journal's next file lacked space, no timer ran, and the journal's threads keep no process
// alive. A program that waited for space, and for nothing else, ended with exit code 0.
import { expect, test, vi } from 'vitest';
import { DiskReserve, type DiskReserveParts } from '../../src/log/disk-reserve.js';

test("who waits for space keeps the process alive, also while only the journal's next file lacks it", async () => {
  const timer = { ref: vi.fn(), unref: vi.fn() };
  const after = vi.fn(() => timer);
  const disk = { freeSpace: async () => ({ freeBytes: 1 }) };
  const parts = { environment: { after }, disk, path: 'store', bytes: 0, onLack: () => {} };
  const reserve = new DiskReserve(parts as unknown as DiskReserveParts);
  await reserve.restore();
  reserve.journalSpace = 'lacking';
  const space = reserve.whenSpace();
  expect(after).toHaveBeenCalledOnce();
  expect(timer.unref).not.toHaveBeenCalled();
  reserve.journalSpace = 'enough';
  await space;
});
