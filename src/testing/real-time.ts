/**
 * An environment that a test's fake timers, fake `Date` and mocked `Math.random` do not reach. Timers are captured on import, from the
 * main realm, which jest leaves alone; if sinon or vitest have replaced them already, their clock has the originals.
 */
import { randomBytes } from 'node:crypto';
import { performance } from 'node:perf_hooks';
import { runInNewContext, runInThisContext } from 'node:vm';
import type { Environment, Timer } from '../system/environment.js';

const realm = runInThisContext('globalThis') as typeof globalThis;
const fresh = runInNewContext('({ now: Date.now, random: Math.random })') as Pick<Environment, 'now' | 'random'>;

function original<Fn extends object>(current: Fn, name: string): Fn {
  return (current as { clock?: Record<string, Fn> }).clock?.[`_${name}`] ?? current;
}

const after = original(realm.setTimeout, 'setTimeout');
const every = original(realm.setInterval, 'setInterval');
const cancel = original(realm.clearTimeout, 'clearTimeout');
const nextTurn = original(realm.setImmediate, 'setImmediate');
const afterPromises = original(realm.process.nextTick, 'nextTick');

export const realTime: Required<
  Omit<Environment, 'observe' | 'isTimeAgreed' | 'clockEvidence' | 'whenClockCompared' | 'testClock'>
> = Object.freeze({
  ...fresh,
  monotonic: performance.now.bind(performance),
  after: (ms: number, task: () => void) => after(task, ms),
  every: (ms: number, task: () => void) => every(task, ms),
  cancel: (timer: Timer | undefined) => cancel(timer as NodeJS.Timeout | undefined),
  nextTurn: (task: () => void) => void nextTurn(task),
  afterPromises: (task: () => void) => afterPromises(task),
  randomBytes: (length: number) => randomBytes(length),
});
