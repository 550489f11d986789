// On a full disk, a journal waits for the space for an append longer than its files, and asks for the store's reserve.
// Regression: the simulated journal treated that as a failed write, so no simulated node ever waited there.
import { expect, test } from 'vitest';
import { TwinDisk } from '../../../torture/twin/twin-disk.js';
import { TwinFileSystem } from '../../../torture/twin/twin-file-system.js';
import { PromptScheduler } from '../../../torture/twin/twin-schedulers.js';
import { JOURNAL } from './twin-pair.js';

/** Resolves when the simulated machine has finished all immediate work. */
const settled = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test('a simulated journal waits for the space that a long append needs, and reports the wait', async () => {
  const fileSystem = new TwinFileSystem();
  const scheduler = new PromptScheduler();
  const disk = new TwinDisk(fileSystem, { scheduler });
  await disk.makeDirectory('journal');
  const said: unknown[] = [];
  const journal = disk.openJournal({
    ...JOURNAL,
    fileBytes: 65_536,
    onDurable: (ticket) => said.push(ticket),
    onFailure: (error) => said.push(error),
    onSpace: (space) => said.push(space),
  });
  await journal.started;
  const log = journal.registerLog({ topicId: Buffer.alloc(16, 1), partition: 0 });

  fileSystem.foreignBytes = fileSystem.freeSpace().freeBytes;
  journal.append(log, 2, 0, 0, Buffer.alloc(200_000, 'x'), 'sync');
  await settled();
  expect(said).toEqual(['waiting']);

  fileSystem.foreignBytes = 0;
  scheduler.advance(100);
  await settled();
  expect(said).toEqual(['waiting', 'enough', 1]);
  await disk.close();
});
