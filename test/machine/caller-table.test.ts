import fc from 'fast-check';
import { expect, test } from 'vitest';
import { ChangeNumbers } from '../../src/concurrency/change-numbers.js';
import { CHANGE_WINDOW, readChangeId } from '../../src/concurrency/change-origin.js';
import { VarveError } from '../../src/errors/errors.js';
import { CallerTable } from '../../src/machine/caller-table.js';
import { pack, unpack } from '../../src/machine/values.js';
import { systemEnvironment } from '../../src/system/environment.js';

const DAY_MS = 86_400_000;

const restored = (table: CallerTable) => new CallerTable(unpack(pack(table.snapshot())));
const callerOf = (number: number) => `${number}`.padStart(24, '0');
const at = (submittedAt: number, logTime = submittedAt) => ({ submittedAt, logTime });
const never = () => expect.unreachable('the command was applied');

/** Begins a change that the test ends. */
function begin(numbers: ChangeNumbers) {
  const change = { id: undefined, succeed: undefined, fail: undefined, ended: undefined };
  change.ended = numbers
    .run((idAt) => {
      change.id = idAt(1000);
      return new Promise((resolve, reject) => Object.assign(change, { succeed: resolve, fail: reject }));
    })
    .catch(() => {});
  return change;
}

test('a repeat gets the first answer or refusal, also from a snapshot', () => {
  const table = new CallerTable();
  expect(table.snapshot()).toBeUndefined();
  const [first, second] = [0, 1].map((sequence) => [callerOf(1), 1000, sequence, 0, []]);
  expect(table.once(first, at(1000), () => ({ ready: 3 }))).toEqual(['applied', { ready: 3 }]);
  table.once(second, at(1000), () => new VarveError('TOPIC_EXISTS', 'taken'));
  expect(restored(table).once(first, at(1000), never)).toEqual(['applied', { ready: 3 }]);
  expect(restored(table).once(second, at(1000), never)).toEqual(['refused', 'TOPIC_EXISTS', 'taken']);
});

test('in any order of copies, a change is applied once, and never after one that was begun when it had ended', async () => {
  const step = fc.tuple(fc.constantFrom('begin', 'deliver', 'give up', 'acknowledge', 'snapshot'), fc.nat());
  await fc.assert(
    fc.asyncProperty(fc.array(step, { maxLength: 80, size: 'max' }), async (steps) => {
      const numbers = new ChangeNumbers(systemEnvironment);
      const changes = [];
      let table = new CallerTable();
      for (const [what, choice] of steps) {
        const change = changes[choice % changes.length];
        if (what === 'begin') {
          changes.push({ ...begin(numbers), follows: changes.filter(({ isOver }) => isOver), applied: 0 });
        } else if (what === 'snapshot') {
          table = restored(table);
        } else if (change !== undefined && what === 'deliver') {
          const isOutdated = changes.some(({ applied, follows }) => applied > 0 && follows.includes(change));
          const expected = isOutdated ? change.applied : 1;
          table.once(readChangeId(change.id, 1000), at(1000), () => change.applied++);
          expect(change.applied).toBe(expected);
        } else if (change !== undefined && (what === 'give up' || change.applied > 0)) {
          change.isOver = true;
          (what === 'give up' ? change.fail : change.succeed)();
          await change.ended;
        }
      }
    }),
    { seed: 1, numRuns: 300 },
  );
});

test('replicas whose releases word a refusal differently forget the same callers', () => {
  const forgottenWith = (message: string) => {
    const table = new CallerTable();
    for (let caller = 1; caller <= 300; caller++) {
      table.once([callerOf(caller), caller, 0, 0, []], at(1000), () => 'x'.repeat(10_000));
      table.once([callerOf(caller), caller, 1, 0, []], at(1000), () => new VarveError('TOPIC_EXISTS', message));
    }
    return table.snapshot()[0];
  };
  expect(forgottenWith('taken')).toBeGreaterThan(0);
  expect(forgottenWith('this name is taken. '.repeat(10))).toBe(forgottenWith('taken'));
});

test('a full table forgets its oldest callers and refuses their copies, but a wrong clock locks nobody out', () => {
  const table = new CallerTable();
  const idOf = (caller: number, since = caller) => [callerOf(caller), since, 0, 0, []];
  const answer = () => 'x'.repeat(10_000);
  table.once(idOf(0, 1e15), at(1000), answer);
  for (let caller = 1; caller <= 1000; caller++) expect(table.once(idOf(caller), at(1000), answer)[0]).toBe('applied');
  expect(table.snapshot()[1].length).toBeLessThan(210);
  expect(restored(table).once(idOf(1), at(1000), never)).toEqual([
    'refused',
    'OUTCOME_UNKNOWN',
    expect.stringContaining('may have been'),
  ]);
  expect(restored(table).once(idOf(1000), at(1000), never)[0]).toBe('applied');
});

test('a caller is forgotten after a day, its copies stay refused, and a corrected clock locks nobody out', () => {
  const table = new CallerTable();
  const idOf = (caller: number, since: number) => [callerOf(caller), since, 0, 0, []];
  const change = (caller: number, time: number) => table.once(idOf(caller, time), at(time), () => caller);
  change(1, 0);
  change(2, DAY_MS);
  expect(table.once(idOf(1, 0), at(DAY_MS), never)).toEqual(['applied', 1]);
  change(3, DAY_MS + 1);
  expect(table.snapshot()[1].map(([name]) => name)).toEqual([2, 3].map(callerOf));
  expect(restored(table).once(idOf(1, 0), at(DAY_MS + 1), never)[1]).toBe('OUTCOME_UNKNOWN');

  for (let day = 365; day < 372; day++) change(day, day * DAY_MS);
  expect(table.once(idOf(4, 9 * DAY_MS), at(9 * DAY_MS, 372 * DAY_MS), () => 4)).toEqual(['applied', 4]);
});

test('a replica that was restored from a snapshot forgets the same callers by age', () => {
  const table = new CallerTable();
  const change = (replica: CallerTable, caller: number, time: number, logTime: number) =>
    replica.once([callerOf(caller), time, 0, 0, []], at(time, logTime), () => caller);
  change(table, 1, 1000, DAY_MS);
  change(table, 2, 1000, DAY_MS + 1);
  for (const replica of [restored(table), table]) {
    change(replica, 3, 2 * DAY_MS, 2 * DAY_MS + 1);
    expect(replica.snapshot()[1].map(([name]) => name)).toEqual([2, 3].map(callerOf));
  }
});

test("a jump of the log's time between a change and its retry does not get it applied twice", () => {
  const table = new CallerTable();
  const first = [callerOf(1), 1000, 0, 0, []];
  table.once(first, at(1000), () => 1);
  table.once([callerOf(2), 9000, 0, 0, []], at(9000, 2 * DAY_MS), () => 2);
  // This one comes through a node whose clock is a few seconds behind.
  table.once([callerOf(3), 500, 0, 0, []], at(500, 2 * DAY_MS), () => 3);
  expect(table.once(first, at(11_000, 2 * DAY_MS), never)).toEqual(['applied', 1]);
});

function overflowedAt(time: number) {
  const table = new CallerTable();
  for (let caller = 1; caller <= 300; caller++)
    table.once([callerOf(caller), time, 0, 0, []], at(time), () => 'x'.repeat(10_000));
  return table;
}

test.each([1.5, 365])('a table that overflowed with clocks %d days ahead takes changes again after a day', (days) => {
  const leadMs = days * DAY_MS;
  const table = overflowedAt(leadMs);
  const changeAfter = (replica: CallerTable, ms: number) =>
    replica.once([callerOf(0), ms, 0, 0, []], at(ms, leadMs + ms), () => 0);
  for (const replica of [restored(table), table]) {
    expect(changeAfter(replica, DAY_MS)[1]).toBe('OUTCOME_UNKNOWN');
    expect(changeAfter(replica, DAY_MS + 1)).toEqual(['applied', 0]);
    expect(replica.snapshot()[1].map(([name]) => name)).toEqual([callerOf(0)]);
  }
});

test("an evicted caller's retry stays refused after another retry under a wrong clock", () => {
  const table = overflowedAt(1000);
  for (const times of [at(2 * DAY_MS), at(2000, 2 * DAY_MS)])
    expect(table.once([callerOf(1), 1000, 0, 0, []], times, never)[1]).toBe('OUTCOME_UNKNOWN');
});

test('a copy that is submitted just before its caller is forgotten is refused', () => {
  const table = new CallerTable();
  const first = [callerOf(1), 0, 0, 0, []];
  table.once(first, at(0), () => 1);
  table.once([callerOf(2), DAY_MS + 10, 0, 0, []], at(DAY_MS + 10), () => 2);
  expect(table.once(first, at(DAY_MS - 10, DAY_MS + 20), never)[1]).toBe('OUTCOME_UNKNOWN');
});

test('a submitting node whose clock is a year behind or ahead gets no change applied twice', () => {
  const YEAR_MS = 365 * DAY_MS;
  const clocks = [YEAR_MS, 2 * YEAR_MS, 3 * YEAR_MS];
  let table = new CallerTable();
  const submit = (caller: number, apply: () => unknown) =>
    table.once([callerOf(caller), clocks[caller], 0, 0, []], at(clocks[caller], 2 * YEAR_MS), apply);
  for (const caller of clocks.keys()) {
    submit(caller, () => caller);
    table = restored(table);
  }
  for (const caller of clocks.keys()) expect(submit(caller, never)).toEqual(['applied', caller]);
});

test('a caller keeps at most a window of answers, and its changes wait behind one that hangs', async () => {
  const numbers = new ChangeNumbers(systemEnvironment);
  const table = new CallerTable();
  const hanging = begin(numbers);
  let applied = 0;
  const all = Array.from({ length: 2 * CHANGE_WINDOW }, () =>
    numbers.run(async (idAt) => table.once(readChangeId(idAt(1000), 1000), at(1000), () => applied++)),
  );
  await Promise.all(all.slice(0, CHANGE_WINDOW - 1));
  expect(applied).toBe(CHANGE_WINDOW - 1);
  hanging.fail();
  await Promise.all(all);
  expect(applied).toBe(2 * CHANGE_WINDOW);
  expect(table.snapshot()[1][0][3].length).toBeLessThanOrEqual(CHANGE_WINDOW);
});

test.each(
  [
    null,
    ['short', 1, 0, 0, []],
    [callerOf(1), 1.5, 0, 0, []],
    [callerOf(1), 1, 0, 1, []],
    [callerOf(1), 1, CHANGE_WINDOW, 0, []],
    [callerOf(1), 1, 5, 0, [5]],
    [callerOf(1), 1, 2, 0, [1, 1, 1]],
  ].map((id) => [id]),
)('the identity %j is refused', (id) => {
  expect(() => readChangeId(id, 1)).toThrow('malformed');
});

test('an identity cannot claim a time in the future', () => {
  expect(readChangeId([callerOf(1), 9e15, 0, 0, []], 1000)[1]).toBe(1000);
});
