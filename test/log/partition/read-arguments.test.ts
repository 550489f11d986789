// Invalid read arguments from untyped callers. The error names the argument, its value and what is allowed.
import { beforeAll, expect, test } from 'vitest';
import type { Log, ReadOptions } from '../../../src/main.js';
import { sharedStore } from '../shared-store.js';

const openLog = sharedStore();
let log: Log;

beforeAll(async () => {
  log = await openLog();
  await log.append([{ value: 'a', timestamp: 5 }]);
});

const invalid = (message: RegExp) => ({ code: 'INVALID_ARGUMENT', message: expect.stringMatching(message) });

test.each<[unknown, RegExp]>([
  [null, /options: give an object, with any of maxBytes/],
  [1024, /options: give an object/],
  [{ maxBytse: 5 }, /no option "maxBytse"; did you mean "maxBytes"/],
  [{ maxBytes: 0 }, /maxBytes 0: expected an integer of at least 1 bytes/],
  [{ maxBytes: Number.NaN }, /maxBytes NaN/],
  [{ maxBytes: '1000' }, /maxBytes '1000'/],
  [{ minBytes: -1 }, /minBytes -1: expected an integer of at least 0 bytes/],
  [{ minBytes: 1.5 }, /minBytes 1\.5/],
  [{ maxWaitMs: -1 }, /maxWaitMs -1: expected a non-negative number/],
  [{ maxWaitMs: Number.NaN }, /maxWaitMs NaN/],
  [{ maxWaitMs: '100' }, /maxWaitMs '100'/],
  [{ isolation: 'committed' }, /isolation 'committed': expected 'read_uncommitted' or 'read_committed'/],
])('the read options %j are refused', async (options, message) => {
  await expect(log.read(0, options as ReadOptions)).rejects.toMatchObject(invalid(message));
  await expect(log.readViews(0, options as ReadOptions)).rejects.toMatchObject(invalid(message));
});

test.each<[unknown, RegExp]>([
  ['0', /events-0: invalid offset '0': expected a number, not string/],
  [undefined, /offset undefined/],
  [0n, /offset 0n: expected a number, not bigint/],
])('the offset %s is refused (%#)', async (given, message) => {
  const offset = given as number;
  await expect(log.read(offset)).rejects.toMatchObject(invalid(message));
  await expect(log.readViews(offset)).rejects.toMatchObject(invalid(message));
  await expect(log.deleteBefore(offset)).rejects.toMatchObject(invalid(message));
  expect(() => log.viewsFrom(offset, 100)).toThrow(expect.objectContaining(invalid(message)));
});

test.each([[undefined], [Number.NaN], [Number.POSITIVE_INFINITY], ['5'], [null]])(
  'the timestamp %s is refused',
  async (timestamp) => {
    await expect(log.offsetForTimestamp(timestamp as number)).rejects.toMatchObject(
      invalid(/timestamp .* finite number/),
    );
    expect(await log.offsetForTimestamp(5)).toEqual({ offset: 0, timestamp: 5 });
  },
);

test('a read with maxWaitMs waits for a record', async () => {
  const read = log.read(1, { maxWaitMs: 600_000 });
  await log.append([{ value: 'b' }]);
  expect((await read).records.map(({ value }) => String(value))).toEqual(['b']);
});

test('a read with minBytes 0 returns at once, whatever its maxWaitMs', async () => {
  expect((await log.read(log.end, { minBytes: 0, maxWaitMs: 600_000 })).records).toEqual([]);
});

test('options that are undefined take their defaults', async () => {
  const options = { maxBytes: undefined, minBytes: undefined, maxWaitMs: undefined, isolation: undefined };
  expect((await log.read(0, options as object)).records[0]).toMatchObject({ offset: 0 });
});

test.each<[unknown]>([[null], [5], [[]]])('openLog refuses the options %j', async (options) => {
  await expect(openLog(options as object)).rejects.toMatchObject(invalid(/options: give an object/));
});
