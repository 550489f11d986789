/**
 * One round of `npm run measure -- table million` for one database, in a process of its own, so that none pays for another's heap.
 * Arguments: the module of `Table` or `ClassicLevel`, an empty folder, and the number of keys. It prints its figures as JSON.
 */
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import type { AbstractLevel } from 'abstract-level';
import { Prng } from '../../harness/prng.js';
import { memoryBytes } from '../../harness/process-cost.js';
import { pacedGetManyMs, pacedGetUs } from './paced-reads.js';

const BATCH_KEYS = 500;
/** The batches of the load that the paced reads follow. */
const BULK_KEYS = 10_000;
const GETS = 50_000;
const SYNC: object = { sync: true };

type Level = AbstractLevel<string>;
type Put = { type: 'put'; key: string; value: string };

const [module, folder, count] = process.argv.slice(2) as [string, string, string];
const keys = Number(count);
const { Table, ClassicLevel } = await import(module);
/** Neighbouring keys are written in different batches. */
const keyOf = (i: number): string => `key/${String((i * 7919) % keys).padStart(8, '0')}`;
let longestCallMs = 0;

async function open(name: string): Promise<Level> {
  const directory = join(folder, name);
  const level: Level = Table === undefined ? new ClassicLevel(directory) : new Table({ directory });
  await level.open();
  return level;
}

async function timed(work: () => Promise<unknown>): Promise<number> {
  const start = performance.now();
  await work();
  return performance.now() - start;
}

async function timedCall(call: () => Promise<unknown>): Promise<number> {
  const ms = await timed(call);
  longestCallMs = Math.max(longestCallMs, ms);
  return ms;
}

async function load(write: (puts: Put[]) => Promise<void>, batchKeys = BATCH_KEYS): Promise<number> {
  let ms = 0;
  for (let first = 0; first < keys; first += batchKeys) {
    const putOf = (_: unknown, i: number): Put => ({
      type: 'put',
      key: keyOf(first + i),
      value: `${Math.random()}`.padEnd(100, 'x'),
    });
    const puts = Array.from({ length: Math.min(batchKeys, keys - first) }, putOf);
    ms += await (batchKeys === BATCH_KEYS ? timedCall : timed)(() => write(puts));
  }
  return ms;
}

let level = await open('array');
const loadMs = await load((puts) => level.batch(puts, SYNC));
const memoryMib = memoryBytes(process.pid) / 2 ** 20;
const closeMs = await timed(() => level.close());
const reopenMs = await timed(async () => {
  level = await open('array');
  await level.get(keyOf(1));
});

let getMs = 0;
for (let i = 0; i < GETS; i++) {
  const key = keyOf((i * 104_729) % keys);
  getMs += await timedCall(async () => assert.equal((await level.get(key))?.length, 100));
}

let rows = 0;
const scanMs = await timed(async () => {
  for await (const _ of level.iterator()) rows++;
});
const pagedScanMs = await timed(async () => {
  // classic-level's default would end a page after 16 KiB.
  const iterator = level.iterator({ highWaterMarkBytes: 2 ** 20 } as object);
  for (let page = await iterator.nextv(1000); page.length > 0; page = await iterator.nextv(1000)) rows += page.length;
});
assert.equal(rows, 2 * keys);
await level.close();

const writeChained = (puts: Put[]): Promise<void> =>
  puts.reduce((batch, { key, value }) => batch.put(key, value), level.batch()).write(SYNC);
level = await open('chained');
const chainedLoadMs = await load(writeChained);
// An earlier version of the table has no purge, and classic-level has none.
const { purge } = level as { purge?: () => Promise<void> };
const purgeMs = purge && (await timed(() => purge.call(level)));
await level.close();

level = await open('bulk');
await load(writeChained, BULK_KEYS);
// Otherwise classic-level's compactions, which reads set off, would count as the CPU time of its gets.
await (level as { compactRange?(from: string, to: string): Promise<void> }).compactRange?.('key/', 'key0');
await level.close();
level = await open('bulk');
const random = new Prng(1);
const anyKey = (): string => keyOf(random.below(keys));
const firstPacedUs = await pacedGetUs(level, anyKey);
for (let i = 0; i < GETS; i++) await level.get(anyKey());
const pacedUs = await pacedGetUs(level, anyKey);
const getManyMs = await pacedGetManyMs(level, anyKey);
await level.close();
rmSync(folder, { recursive: true });

const figures = {
  loadMs,
  chainedLoadMs,
  longestCallMs,
  closeMs,
  reopenMs,
  getUs: (1000 * getMs) / GETS,
  firstPacedUs,
  pacedUs,
  getManyMs,
  rowUs: (1000 * scanMs) / keys,
  pagedRowUs: (1000 * pagedScanMs) / keys,
  memoryMib,
};
export type Figures = typeof figures;
export type Run = Figures & { readonly purgeMs?: number };
console.log(JSON.stringify({ ...figures, purgeMs }));
