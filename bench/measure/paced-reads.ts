/** Reads of a level database at an application's pace. A tight loop would hide whatever a database remembers for only a moment. */
import assert from 'node:assert/strict';
import { setTimeout as delay } from 'node:timers/promises';
import type { AbstractLevel } from 'abstract-level';
import { spread } from '../../harness/statistics.js';

const GETS = { count: 500, pauseMs: 10 };
const GET_MANY = { count: 5, keys: 1000, pauseMs: 1200 };

/** @returns the mean CPU time of a get at 100 gets a second, in µs and on all threads */
export async function pacedGetUs(level: AbstractLevel<string>, anyKey: () => string): Promise<number> {
  let us = 0;
  for (let i = 0; i < GETS.count; i++) {
    await delay(GETS.pauseMs);
    const key = anyKey();
    const before = process.cpuUsage();
    const value = await level.get(key);
    const { user, system } = process.cpuUsage(before);
    us += user + system;
    assert.ok(value !== undefined);
  }
  return us / GETS.count;
}

/** @returns the median time of a `getMany` of 1,000 scattered keys */
export async function pacedGetManyMs(level: AbstractLevel<string>, anyKey: () => string): Promise<number> {
  const times = [];
  for (let i = 0; i < GET_MANY.count; i++) {
    await delay(GET_MANY.pauseMs);
    const keys = Array.from({ length: GET_MANY.keys }, anyKey);
    const start = performance.now();
    const values = await level.getMany(keys);
    times.push(performance.now() - start);
    assert.ok(!values.includes(undefined));
  }
  return spread(times)!.median;
}
