// The key-value workload and its check: on stores in memory, on one in another process, and fitted to what a store needs.
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { findProgram } from '../../../harness/programs.js';
import { checkKeys } from '../../../harness/target/key-value-check.js';
import { SHORTEST_LOAD, writeKeys } from '../../../harness/target/key-value.js';
import { openPiped } from '../../../harness/target/piped-store.js';
import { storeModules } from './modules.js';

const { out, torture, verdictOf, moduleOf } = storeModules();
const nothing = async () => {};
const upTo = (last: number) => Array.from({ length: last }, (_, i) => i + 1);

async function record() {
  const [puts, made] = [[], []];
  const put = async (...entry) => nextTurn(puts.push(entry));
  await writeKeys(
    async () => ({ get() {}, put }),
    { ...SHORTEST_LOAD, seed: 7 },
    (one) => made.push(one),
    nothing,
  );
  const check = (kept: number[], owed: unknown[], all = made) => {
    const map = new Map(kept.map((number) => puts[number - 1]));
    const store = { get: (key) => map.get(key), put: (key, value) => map.set(key, value) };
    return checkKeys(async () => store, { made: all, owed: [7, ...owed], isOrdered: true }, nothing).then(
      () => 'right',
      String,
    );
  };
  return check;
}

test.for([
  [[63], [63], /right/],
  [[61, 62, 63, 65], [61], /right/],
  [[61, 63], [62], /write 62 was acknowledged and is lost/],
  [[61, 62, 64], [], /no prefix of the writes/],
  [[], [['probe0', 'probe0-2']], /a write after the first recovery was acknowledged and is lost/],
] as const)('of the concurrent writes, %j are kept and %j owed', async ([kept, owed, verdict]) => {
  const check = await record();
  expect(await check([...upTo(60), ...kept], [...upTo(60), ...owed])).toMatch(verdict);
});

test('reads the promises in an image of release 0.4.0', async () => {
  const check = await record();
  const outcomes = [true, false, true];
  expect(await check([1, 3], outcomes, [7, ...outcomes])).toBe('right');
  expect(await check([1, 2], outcomes, [7, ...outcomes])).toMatch(/write 3 was acknowledged and is lost/);
});

test('the Python example serves the workload and the check', async ({ skip }) => {
  skip(findProgram('python3') === undefined, 'needs python3');
  const open = () =>
    openPiped(['python3', join(import.meta.dirname, '../../../examples/stores/sqlite-wal.py'), out, 'OFF']);
  const made = [];
  await writeKeys(open, { ...SHORTEST_LOAD, seed: 1 }, (one) => made.push(one), nothing);
  expect(made).toEqual([1, ...upTo(SHORTEST_LOAD.writes)]);
  await checkKeys(open, { made, owed: made, isOrdered: true }, nothing);
});

test.for([
  ['echo starting', /printed .starting.; expected its optional methods/],
  ['echo []; read request; echo ok', /printed .ok.; expected a JSON object/],
  ['echo []; read request; exit 3', /sh exited \(code 3\)/],
  [`echo []; read request; echo '{"id":1,"error":"full"}'`, /full/],
] as const)('the store "%s" gives a clear error', async ([script, message]) => {
  await expect(openPiped(['sh', '-c', script]).then((store) => store.get('a'))).rejects.toThrow(message);
});

/** A log of JSON lines that survives kills. `put` ends with the given code. */
const logWith = (code: string) =>
  moduleOf(`import fs from 'node:fs';
  export default { settings: { weak: { flush: 'none' } }, open({ data }) {
    const path = data + '/log';
    const text = fs.readFileSync(path, { encoding: 'utf8', flag: 'a+' }).split('\\0')[0];
    const map = new Map(text.split('\\n').slice(0, -1).map((line) => JSON.parse(line)));
    let puts = 0, running = 0;
    return { get: (key) => map.get(key), async put(...entry) {
      try { fs.appendFileSync(path, JSON.stringify(entry) + '\\n'); } catch { process.exit(1); }
      map.set(...entry);
      ${code}
    } };
  } };`);

test.concurrent('a store that cannot take concurrent writes gets them one at a time, and one that never compacts is told so', async () => {
  const file = logWith("if (running++) throw new Error('busy'); await null; running--;");
  expect(await torture(file, { only: ['fail-write'], states: 1 })).toMatchObject({
    warnings: [expect.stringMatching(/one write at a time.*busy/s)],
    notTried: expect.arrayContaining([expect.stringContaining('reused no space in 78 writes')]),
  });
});

test.concurrent('a report says at which step the check failed, and keeps the message of a panic', async () => {
  const file = logWith(`if (entry[0] === 'probe0' && map.size < 4) {
    fs.writeSync(2, 'panic: too few keys\\n' + 'a frame\\n'.repeat(50));
    process.exit(2);
  }`);
  expect(await verdictOf(file, { states: 1 })).toMatch(
    /the store opens after its restart with the right content, but a new write fails \(code 2\)\n.*panic: too few keys/,
  );
});

test.concurrent('the workload goes on until the store has compacted', async () => {
  const file = logWith(
    "if (++puts === 90) fs.writeFileSync(path, [...map].map((one) => JSON.stringify(one) + '\\n').join(''));",
  );
  expect(await verdictOf(file, { only: ['fail-write'], states: 10 })).toMatch(
    /FAILED.*error +in the write of \d+ bytes at 0 to log/s,
  );
});
