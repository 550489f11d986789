// The key-value workload and its check: on stores in memory, on one in another process, and fitted to what a store needs.
import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { deflateSync } from 'node:zlib';
import { expect, test } from 'vitest';
import { identityOf, largeIdentity, valueFor } from '../../../harness/identified-value.js';
import { findProgram } from '../../../harness/programs.js';
import { checkKeys } from '../../../harness/target/key-value-check.js';
import { SHORTEST_LOAD, writeKeys } from '../../../harness/target/key-value.js';
import { openPiped } from '../../../harness/target/piped-store.js';
import { targetText } from '../../../torture/target/report.js';
import { storeModules } from './modules.js';

const { out, torture, verdictOf, moduleOf, logStore } = storeModules();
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

async function callsOf(load: object): Promise<unknown[][]> {
  const calls: unknown[][] = [];
  const note = (...args: unknown[]) => void calls.push(args);
  const open = async () => ({ get() {}, put: note, del: note, batch: note });
  await writeKeys(open, { writes: 100, isConcurrent: false, seed: 7, ...load }, nothing, nothing);
  return calls;
}

test('version 1 of the load has the writes of release 0.7.0', async () => {
  const calls = await callsOf({ version: 1 });
  const digest = createHash('sha256').update(calls.map((call) => JSON.stringify(call)).join(''));
  expect(digest.digest('hex').slice(0, 16)).toBe('c32d49843c704574');
});

test('values are plain ASCII, and of the largest, some compress and most do not', async () => {
  const values = (await callsOf({})).map(([, value]) => value).filter((value) => typeof value === 'string');
  for (const value of values) expect(value).toMatch(/^[\w@ ,.-]+$/);
  const sizes = values.filter(({ length }) => length > 10_000).map((value) => deflateSync(value).length);
  const compressed = sizes.filter((size) => size < 7000).length;
  expect(compressed).toBeGreaterThan(0);
  expect(compressed).toBeLessThan(sizes.length / 2);
});

test('a large value that is shortened or changed counts as damaged', () => {
  const value = valueFor(largeIdentity('key1@2', 70_000), 2);
  expect([value.length, identityOf(value)]).toEqual([70_000, 'key1@2*70000']);
  for (const other of [
    value.subarray(0, 65_536),
    Buffer.from(value).fill(0, 4096, 8192),
    Buffer.from('a*99999999999 b'),
  ])
    expect(identityOf(other)).toMatch(/^damaged /);
});

test.concurrent('a store that does not sync its large values fails, and only in their stage', async () => {
  const file = logStore({
    before: "if (value.length > 1e6) return void fs.writeFileSync(fd, JSON.stringify([key, value]) + '\\n');",
  });
  expect(await verdictOf(file, { states: 1 })).toBe('passed');
  expect(await verdictOf(file, { only: ['large-values'] })).toMatch(
    /write 6 was acknowledged and is lost.*finding +crash-states:loss/s,
  );
});

test.concurrent.for(["throw new Error('too large')", 'process.exit(3)'])(
  'a store that answers a large value with "%s" passes, and the omission is named',
  async (refusal, { expect }) => {
    const file = logStore({ before: `if (value.length > 100_000) ${refusal};` });
    expect(await torture(file, { only: ['large-values'], states: 1 })).toMatchObject({
      happened: { 'loads with large values': 1 },
      notTried: expect.arrayContaining([
        expect.stringMatching(/^values of 300.000 bytes or more, which the store refuses/),
      ]),
    });
  },
);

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
  const report = await torture(file, { only: ['fail-write'], states: 1 });
  expect(targetText(report).split('\n').at(-1)).toMatch(/^passed.* one write at a time \(the store refuses/);
  expect(report).toMatchObject({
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

test.concurrent('the workload goes on after a first compaction, to the last new place that writes', async () => {
  const file =
    logWith(`if (++puts === 5) { fs.writeFileSync(path + '.old', 'x'.repeat(5000)); fs.rmSync(path + '.old'); }
    if (puts === 90) fs.writeFileSync(path, [...map].map((one) => JSON.stringify(one) + '\\n').join(''));`);
  expect(await verdictOf(file, { only: ['fail-write'], states: 10 })).toMatch(
    /FAILED.*error +in the write of \d+ bytes at 0 to log\n/s,
  );
});
