/** An embedded log as an event store: conditional appends, and reads that a signal ends. */
import { expect, onTestFinished, test } from 'vitest';
import type { FlushMode } from '../../../src/main.js';
import { openStore } from '../../store/small-store.js';
import { temporaryDirectory } from '../../temporary-directory.js';

async function openLog(flush: FlushMode = 'sync') {
  const store = await openStore(temporaryDirectory(), { create: true });
  onTestFinished(() => store.close());
  return store.openLog('events', 0, { flush });
}

test.each([
  ['sync', 'none'],
  ['sync', 'gzip'],
  ['none', 'none'],
] as const)(
  'the first append at an offset wins, and the losers can read it (flush %s, compression %s)',
  async (flush, compression) => {
    const log = await openLog(flush);
    const results = ['a', 'b', 'c'].map((value) =>
      log.append([{ value }], { compression, expectedOffset: 0 }).then(
        ({ baseOffset }) => baseOffset,
        async ({ code }) => `${code} by ${(await log.read(0)).records[0]?.value}`,
      ),
    );
    expect(await Promise.all(results)).toEqual([0, 'OFFSET_TAKEN by a', 'OFFSET_TAKEN by a']);
    await Promise.all([1, 2].map((expectedOffset) => log.append([{ value: 'd' }], { compression, expectedOffset })));
    expect(log.end).toBe(3);
  },
);

test('an expected offset that is invalid or beyond the end stores nothing', async () => {
  const log = await openLog();
  const codes = [1, -1, 0.5, '0', null].map((expectedOffset: never) =>
    log.append([{ value: 'a' }], { expectedOffset }).catch(({ code }) => code),
  );
  expect(await Promise.all(codes)).toEqual(['OFFSET_OUT_OF_RANGE', ...Array(4).fill('INVALID_ARGUMENT')]);
  expect(log.end).toBe(0);
});

test('an abort signal ends its own read, and no other', async () => {
  const log = await openLog();
  const stop = new AbortController();
  const [aborted, other] = [stop.signal, undefined].map((signal) => log.read(0, { maxWaitMs: Infinity, signal }));
  stop.abort('gone');
  await expect(aborted).rejects.toBe('gone');
  await log.append([{ value: 'a' }]);
  expect((await other).records).toHaveLength(1);
  await expect(log.readViews(0, { signal: stop.signal })).rejects.toBe('gone');
  await expect(log.read(0, { signal: stop as never })).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
});
