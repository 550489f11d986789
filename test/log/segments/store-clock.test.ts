// An embedded log under a wall clock that is months off. Its records take their timestamps from that clock.
import { expect, onTestFinished, test } from 'vitest';
import { systemEnvironment } from '../../../src/system/environment.js';
import { HOLD_MS } from '../../../src/log/segments/store-clock.js';
import type { Log, Store } from '../../../src/main.js';
import { openNodeStore } from '../../../src/store/store.js';
import { SMALL_STORE } from '../../store/small-store.js';
import { temporaryDirectory } from '../crash-image.js';

const DAY = 86_400_000;

/** A log with a retention of a week, in a store that has seen the right time. */
async function embedded(firstOffDays = 0, options = {}) {
  const directory = temporaryDirectory();
  let [elapsed, off] = [0, 0];
  let store: Store;
  let log: Log;
  const environment = { ...systemEnvironment, now: () => 1.7e12 + elapsed + off, monotonic: () => elapsed };
  const program = {
    setClock(offDays: number) {
      off = offDays * DAY;
    },
    async restart(offDays: number, downMs = 0) {
      await store?.close();
      elapsed += downMs;
      program.setClock(offDays);
      store = await openNodeStore(directory, { ...SMALL_STORE, create: true }, environment);
      log = await store.openLog('events', 0, { retentionMs: 7 * DAY, ...options });
    },
    append: () => log.append([{ value: 'record' }]),
    doubt: () => store.clock.read().doubt,
    records: () => log.end - log.start,
    async recordsAfter(ms: number) {
      elapsed += ms;
      await store.checkpoint();
      return log.end - log.start;
    },
  };
  onTestFinished(() => store.close());
  await program.restart(firstOffDays);
  return program;
}

test.each([
  ['restart', 'setClock'],
  ['restart', 'restart'],
  ['setClock', 'setClock'],
  ['setClock', 'restart'],
])('a record written while the clock is behind (%s) gets its week after the correction (%s)', async (wrong, right) => {
  const program = await embedded();
  await program[wrong](-90);
  await program.append();
  await program[right](0);
  expect(await program.recordsAfter(0)).toBe(1);
  await program.restart(0);
  expect(await program.recordsAfter(7 * DAY)).toBe(1);
  expect(await program.recordsAfter(1)).toBe(0);
});

test('a store remembers the right time through several starts with a clock that is behind', async () => {
  const program = await embedded();
  for (let start = 0; start < 3; start++) {
    await program.restart(-90);
    await program.append();
  }
  await program.restart(0);
  expect(await program.recordsAfter(DAY)).toBe(3);
});

test('retention goes on while the clock stays behind, also across restarts', async () => {
  const program = await embedded();
  await program.restart(-90);
  await program.append();
  await program.restart(-90, 4 * DAY);
  expect(await program.recordsAfter(3 * DAY)).toBe(1);
  expect(await program.recordsAfter(1)).toBe(0);
});

test('a store that was created with a clock that is behind keeps its records when the clock is corrected', async () => {
  const program = await embedded(-90);
  await program.append();
  program.setClock(0);
  expect(await program.recordsAfter(0)).toBe(1);
  expect(await program.recordsAfter(7 * DAY)).toBe(1);
  expect(await program.recordsAfter(1)).toBe(0);
});

test.each(['restart', 'setClock'])(
  'a clock that is briefly ahead (%s) deletes nothing, and pins nothing',
  async (how) => {
    const program = await embedded();
    await program.append();
    await program[how](90);
    await program.append();
    expect(await program.recordsAfter(HOLD_MS - 1)).toBe(2);
    await program[how](0);
    expect(await program.recordsAfter(6 * DAY)).toBe(2);
    expect(await program.recordsAfter(DAY + 1)).toBe(0);
  },
);

test('after months of downtime, retention resumes when the hold ends', async () => {
  const program = await embedded();
  await program.append();
  await program.restart(0, 90 * DAY);
  expect(await program.recordsAfter(HOLD_MS - 1)).toBe(1);
  expect(await program.recordsAfter(1)).toBe(0);
});

test('a program that runs briefly once a month still frees space', async () => {
  const program = await embedded();
  const kept = [];
  for (let month = 0; month < 5; month++) {
    await program.append();
    kept.push(await program.recordsAfter(0));
    await program.restart(0, 30 * DAY);
  }
  expect(kept).toEqual([1, 2, 2, 2, 2]);
});

test('retention runs when a log is opened, since a brief program never sees the timer', async () => {
  const program = await embedded();
  await program.append();
  await program.restart(0, 7 * DAY);
  expect(program.records()).toBe(1);
  await program.restart(0, 1);
  expect(program.records()).toBe(0);
});

test.each([
  [60_000, 0],
  [60_001, 1],
])('after a step of %i ms past its retention, %i records wait', async (stepMs, records) => {
  const program = await embedded();
  await program.append();
  await program.recordsAfter(7 * DAY);
  program.setClock(stepMs / DAY);
  expect(await program.recordsAfter(0)).toBe(records);
});

test('a step that has stood counts as age, but not for the records that were written after it', async () => {
  const program = await embedded(0, { segmentMs: DAY });
  await program.append();
  program.setClock(8);
  await program.append();
  expect(await program.recordsAfter(HOLD_MS - 1)).toBe(2);
  expect(await program.recordsAfter(1)).toBe(1);
  expect(await program.recordsAfter(7 * DAY - HOLD_MS)).toBe(1);
  expect(await program.recordsAfter(1)).toBe(0);
});

test('a second step gets a whole hold of its own', async () => {
  const program = await embedded();
  await program.append();
  program.setClock(1);
  await program.recordsAfter(0);
  await program.recordsAfter(HOLD_MS - 1);
  program.setClock(10);
  expect(await program.recordsAfter(0)).toBe(1);
  expect(await program.recordsAfter(HOLD_MS - 1)).toBe(1);
  expect(await program.recordsAfter(1)).toBe(0);
});

test('a step is held while the clock is behind a stored time', async () => {
  const program = await embedded();
  await program.append();
  await program.restart(-5);
  program.setClock(-0.5);
  await program.recordsAfter(0);
  expect(program.doubt()).toBe('leapt');
  await program.recordsAfter(HOLD_MS);
  expect(program.doubt()).toBe('behind');
});

test('retention by size goes on during a hold', async () => {
  const program = await embedded(0, { retentionBytes: 1, segmentMs: DAY });
  await program.append();
  program.setClock(2);
  await program.append();
  expect(await program.recordsAfter(0)).toBe(1);
  expect(program.doubt()).toBe('leapt');
});
