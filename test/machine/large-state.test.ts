/** State machines on an embedded log: command batching, bodies, reading commands back, and multi-part snapshots. */
import assert from 'node:assert/strict';
import { setImmediate as turn } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { type Entry, type PartedStateMachine, runMachine } from '../../src/main.js';
import { baseOffsetAt } from '../../src/record/record-batch.js';
import { sized } from '../size.js';
import { openStore } from '../store/small-store.js';
import { temporaryDirectory } from '../temporary-directory.js';

class Table implements PartedStateMachine<unknown, number, unknown[]> {
  rows: unknown[] = [];
  onPart = () => {};

  apply(row: unknown, { offset }: Entry): number {
    this.rows.push(row);
    return offset;
  }

  *snapshotParts() {
    for (let at = 0; at < this.rows.length; at += 100) {
      this.onPart();
      yield this.rows.slice(at, at + 100);
    }
  }

  async restoreParts(parts: AsyncIterable<unknown[]>) {
    this.rows = [];
    for await (const part of parts) this.rows.push(...part);
  }

  restore(rows: unknown[]) {
    this.rows = rows;
  }
}

async function start<Machine extends Table>(machine: Machine) {
  const store = await openStore(temporaryDirectory(), { create: true });
  onTestFinished(() => store.close());
  const log = await store.openLog('table', 0);
  const running = runMachine(log, machine);
  await running.whenLeading();
  return { log, running };
}

const rows = (count: number) => Array.from({ length: count }, (_, i) => ({ i, text: 'x'.repeat(100) }));

test('commands of one event loop turn share a batch, are copied at submit, and fail independently', async () => {
  const { log, running } = await start(new Table());
  const command = { n: 1 };
  const answers = [running.submit(command), running.submit(new Map()), running.submit(Buffer.alloc(5 << 20))];
  command.n = 2;
  answers.push(running.submit(command));
  const settled = await Promise.allSettled(answers);
  expect(settled.map((each) => (each.status === 'fulfilled' ? each.value : each.reason.code))).toEqual([
    0,
    'INVALID_ARGUMENT',
    'BATCH_TOO_LARGE',
    1,
  ]);
  expect(running.machine.rows).toEqual([{ n: 1 }, { n: 2 }]);
  await Promise.all(rows(100).map((row) => running.submit(row)));
  expect(log.viewsFrom(2, 1).nextOffset).toBe(102);
});

test('commands and bodies are read back in any order', async () => {
  const { running } = await start(Object.assign(new Table(), { releaseTo: () => 0 }));
  const commands = rows(3000);
  const offsets = await Promise.all(commands.map((row) => running.submit(row, Buffer.from(`body ${row.i}`))));
  const bare = await running.submit('no body');
  await running.snapshot();
  expect(await running.readMany(offsets)).toEqual(commands);
  expect(await running.readMany([offsets[2999]!, offsets[0]!])).toEqual([commands[2999], commands[0]]);
  expect((await running.readBodies([offsets[2500]!, bare])).map(String)).toEqual(['body 2500', '']);
  await expect(running.read(bare + 1)).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
  await expect(running.read(0.5)).rejects.toMatchObject({ code: 'OFFSET_OUT_OF_RANGE' });
  await expect(running.read(1e9)).rejects.toMatchObject({ code: 'OFFSET_OUT_OF_RANGE' });
});

test('a scattered read checks one batch for each command, and reads in order check each batch about once', async () => {
  const { log, running } = await start(Object.assign(new Table(), { releaseTo: () => 0 }));
  const offsets: number[] = [];
  for (let batch = 0; batch < sized(70, 200); batch++) {
    const bodies = Array.from({ length: 100 }, (_, i) => Buffer.from(`${100 * batch + i}`.padEnd(50)));
    offsets.push(...(await Promise.all(bodies.map((body) => running.submit(0, body)))));
  }
  const reads = vi.spyOn(log, 'viewsFrom');
  const recordsChecked = () =>
    reads.mock.results.reduce((sum, { value }) => sum + value.nextOffset - baseOffsetAt(value.views[0], 0), 0);
  const read = async (numbers: number[]) =>
    (await running.readBodies(numbers.map((number) => offsets[number]!))).map(Number);

  const scattered = Array.from({ length: 500 }, (_, i) => (i * 7919) % offsets.length);
  expect(await read(scattered)).toEqual(scattered);
  expect(recordsChecked()).toBe(500 * 100);

  reads.mockClear();
  const inOrder = sized(2000, 20_000);
  for (let number = 0; number < inOrder; number++) assert.deepEqual(await read([number]), [number]);
  expect(recordsChecked()).toBeLessThan(2 * inOrder);
});

test('a multi-part snapshot spans many event loop turns, and excludes commands that arrive meanwhile', async () => {
  const { log, running } = await start(new Table());
  await Promise.all(rows(5000).map((row) => running.submit(row)));
  const late: Promise<unknown>[] = [];
  const turnsOfParts = new Set<number>();
  running.machine.onPart = () => turnsOfParts.add(late.length);
  let isDone = false;
  const snapshot = running.snapshot().finally(() => (isDone = true));
  while (!isDone) {
    late.push(running.submit(late.length));
    await turn();
  }
  await Promise.all([snapshot, ...late]);
  expect(turnsOfParts.size).toBeGreaterThan(10);
  await expect.poll(() => log.start, { timeout: 30_000 }).toBe(5000);
  running.close();
  const restarted = runMachine(log, new Table());
  await restarted.whenLeading();
  expect(restarted.machine.rows).toEqual([...rows(5000), ...late.keys()]);
});

test('a machine that switches to multi-part snapshots can restore its earlier single-part snapshot', async () => {
  const { log, running } = await start(
    Object.assign(new Table(), { snapshotParts: undefined as never, snapshot: () => ['old'] }),
  );
  await running.submit('old');
  await running.snapshot();
  running.close();
  const parted = runMachine(log, new Table());
  await parted.whenLeading();
  expect(parted.machine.rows).toEqual(['old']);
});

test('a state that cannot be encoded is refused with its path; the machine goes on and keeps its log', async () => {
  const { log, running } = await start(new Table());
  await running.submit(1);
  running.machine.rows.push(new Map());
  await expect(running.snapshot()).rejects.toThrow('parts[0][1]: an instance of Map');
  expect(running.snapshotError?.code).toBe('INVALID_ARGUMENT');
  await running.submit(2);
  expect(log.start).toBe(0);
  running.machine.rows.splice(1, 1);
  await running.snapshot();
  expect(running.snapshotError).toBeUndefined();
});

test('the follow() hook runs once when a leading state machine is closed, even if it is closed twice', async () => {
  const calls: string[] = [];
  const hooks = { lead: () => calls.push('lead'), follow: () => calls.push('follow') };
  const { running } = await start(Object.assign(new Table(), hooks));
  running.close();
  running.close();
  await turn();
  expect(calls).toEqual(['lead', 'follow']);
});
