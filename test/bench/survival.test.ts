// The guarantee of each setting under each fault, and when a measured loss violates it.
import { expect, test } from 'vitest';
import { FAULT_NAMES } from '../../bench/plan/fault.js';
import { promiseOf } from '../../bench/plan/guarantee.js';
import { type Survival, whyBroken } from '../../bench/survival/promise.js';
import { SendTimes } from '../../bench/survival/send-times.js';
import { CLEAN } from './canned-result.js';

const KEPT: Survival = {
  offlineUntilOperator: false,
  verified: CLEAN,
  window: { ms: 0, provenMs: 0 },
  failure: undefined,
};
const LOSSY: Survival = { ...KEPT, verified: { ...CLEAN, lost: 3 }, window: { ms: 40, provenMs: 30 } };

test('acks=all may lose records only when all nodes lose power without flush=sync', () => {
  for (const flush of ['sync', 'async', 'none'] as const) {
    const safe = FAULT_NAMES.filter((fault) => promiseOf(fault, 'all', flush).mayLose === 'nothing');
    expect(safe).toEqual(FAULT_NAMES.filter((fault) => flush === 'sync' || fault !== 'power-all'));
  }
  expect(promiseOf('power-all', 'all', 'async').windowMs).toBe(50);
});

test('one lost record violates a no-loss guarantee, but not one that allows loss', () => {
  expect(whyBroken(promiseOf('power-all', 'all', 'sync'), KEPT)).toBeUndefined();
  expect(whyBroken(promiseOf('power-all', 'all', 'sync'), LOSSY)).toMatch(/3 lost/);
  expect(whyBroken(promiseOf('power-all', 'all', 'async'), LOSSY)).toBeUndefined();
  expect(whyBroken(promiseOf('cut-off', 1, 'sync'), LOSSY)).toBeUndefined();
});

test('both failures are reported if a cluster loses records and does not recover', () => {
  const failure = new Error('waited in vain');
  const promise = promiseOf('cut-off', 'all', 'sync');
  expect(whyBroken(promise, { ...KEPT, failure })).toBe('waited in vain');
  expect(whyBroken(promise, { ...LOSSY, failure })).toMatch(/^3 lost.*; then waited in vain$/);
});

test('a loss that provably spans more time than guaranteed is a violation', () => {
  const promise = promiseOf('power-all', 'all', 'async');
  expect(whyBroken(promise, { ...LOSSY, window: { ms: 90, provenMs: 40 } })).toBeUndefined();
  expect(whyBroken(promise, { ...LOSSY, window: { ms: 90, provenMs: 60 } })).toMatch(/60 ms; at most 50 ms/);
});

test('duplicates and records that were never sent are violations under every setting', () => {
  for (const acks of [0, 1, 'all'] as const) {
    const promise = promiseOf('power-all', acks, 'none');
    expect(whyBroken(promise, { ...KEPT, verified: { ...CLEAN, duplicates: 1 } })).toMatch(/1 duplicate/);
    expect(whyBroken(promise, { ...KEPT, verified: { ...CLEAN, foreign: 1 } })).toMatch(/1 foreign/);
  }
});

test('an operator may be needed only after all nodes lose power without flush=sync', () => {
  const offline = { ...KEPT, offlineUntilOperator: true };
  expect(whyBroken(promiseOf('power-all', 'all', 'none'), offline)).toBeUndefined();
  expect(whyBroken(promiseOf('power-all', 'all', 'sync'), offline)).toMatch(/offline until an unclean recovery/);
  expect(whyBroken(promiseOf('kill-all', 1, 'async'), offline)).toMatch(/offline until an unclean recovery/);
});

test('a loss covers the time from the first to the last lost record', () => {
  const times = new SendTimes(1);
  for (let sequence = 0; sequence < 3; sequence++) times.completed(0, sequence, performance.now() + 1000 * sequence);
  const [, second, third] = [0, 1, 2].map((sequence) => ({ producer: 0, sequence }));
  // One record was sent a second after the other was acknowledged, so the loss spans at least a second.
  expect(times.windowOf([second!, third!]).provenMs).toBeGreaterThan(1000);
  expect(times.windowOf([])).toEqual({ ms: 0, provenMs: 0 });
});
