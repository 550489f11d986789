// An erasure replaces the journal's files, on real disks and beside the appends of other logs.
import { expect, test } from 'vitest';
import { filesWith } from '../files-with.js';
import { copyFiles } from '../log/crash-image.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { openStore } from './small-store.js';

const FILLER = 'x'.repeat(64 * 1024);

test.each([
  ['through the journal', 0],
  ['that are flushed directly', 1],
])('deleted records leave reused journal files, beside appends %s', async (_, directFlushBytes) => {
  const folder = temporaryDirectory();
  await using store = await openStore(folder, { create: true, directFlushBytes });
  const [log, other] = await Promise.all(['people', 'other'].map((topic) => store.openOwnLog(topic, 0, {})));
  for (let round = 0; round < 3; round++) {
    for (let i = 0; i < 40; i++) await log.append([{ value: `SECRET${FILLER}` }]);
    await store.checkpoint();
  }
  const { end } = log;
  expect(await store.erase(log.topicId, 0, end), 'while a segment has the records').toBe(false);
  log.roll();
  await log.append([{ value: 'kept' }]);
  await log.deleteBefore(end);
  expect(filesWith(folder, 'SECRET')).not.toEqual([]);

  let isErasing = true;
  const write = async () => {
    while (isErasing) await other.append([{ value: 'other' }]);
  };
  const writers = [write(), write(), write()];
  expect(await store.erase(log.topicId, 0, end)).toBe(true);
  isErasing = false;
  await Promise.all(writers);
  expect(filesWith(folder, 'SECRET')).toEqual([]);

  // A copy of the open directory is what a crash would leave.
  await using recovered = await openStore(copyFiles(folder));
  expect((await recovered.openLog('other', 0)).end).toBe(other.end);
  expect((await (await recovered.openLog('people', 0)).read(end)).records.map(({ value }) => `${value}`)).toEqual([
    'kept',
  ]);
});

test('closing the store fails an erasure that is under way', async () => {
  const store = await openStore(temporaryDirectory(), { create: true });
  const log = await store.openOwnLog('people', 0, {});
  const erased = store.erase(log.topicId, 0, 0).catch(({ code }) => code);
  await log.append([{ value: '' }]);
  await store.close();
  expect(await erased).toBe('CLOSED');
});
