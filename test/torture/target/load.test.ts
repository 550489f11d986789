// The load on a queue in memory.
import { setTimeout as delay } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import type { TargetCluster } from '../../../harness/target/target-cluster.js';
import { TargetLoad } from '../../../harness/target/target-load.js';

async function until(_what: unknown, isDone: () => boolean) {
  while (!isDone()) await delay(1);
}

function loadOn(calls) {
  const module = { call: async (_ms, name, ...args) => calls[name]?.(...args), failure: { or: (one) => one } };
  const cluster = { nodeIds: [1], contexts: [{}], promises: {}, patienceMs: 600_000, module, until };
  return new TargetLoad(cluster as unknown as TargetCluster, 10_000);
}

test.each([
  ['are acknowledged at once', 'resolve', 100, 160],
  ['are acknowledged late', 'resolve', 2000, 4],
  ['time out', 'reject', 3000, 4],
])('a producer adapts its window to sends that %s', async (_, outcome, tookMs, expected) => {
  let nowMs = 0;
  const clock = vi.spyOn(performance, 'now').mockImplementation(() => nowMs);
  onTestFinished(() => clock.mockRestore());
  const inFlight = [];
  const load = loadOn({
    connect: () => true,
    send: () => new Promise((resolve, reject) => inFlight.push({ resolve, reject })),
    receive: () => delay(1, []),
  });
  /** A producer sends one record as it connects, and fills its window once time has passed. */
  const filledWindow = async () => {
    await until('a send', () => inFlight.length > 0);
    nowMs += 100;
    await until('a burst', () => inFlight.length > 1);
    return inFlight.length;
  };
  expect(await filledWindow()).toBe(32);
  nowMs += tookMs;
  for (const send of inFlight.splice(0)) send[outcome](outcome === 'reject' ? new Error('timed out') : undefined);
  expect(await filledWindow()).toBe(expected);

  const stopped = load.stop();
  for (const { resolve } of inFlight) resolve();
  await stopped;
});

test('producers send one message at a time while a slow consumer catches up', async () => {
  const queue: string[] = [];
  const sends = { inFlight: 0, most: 0 };
  const calls = {
    connect: () => true,
    async send(_client: number, producer: string, sequence: number) {
      sends.most = Math.max(sends.most, ++sends.inFlight);
      await null;
      sends.inFlight--;
      queue.push(`${producer}-${sequence}`);
    },
    receive: () => delay(1).then(() => queue.splice(0, 1).map((identity) => ({ identity, tag: 0 }))),
  };
  const load = loadOn(calls);
  await until('a backlog', () => queue.length > 50);
  expect(sends.most).toBeGreaterThan(1);

  sends.most = 0;
  await load.audit();
  expect(sends.most).toBe(1);
  await until('the full rate', () => sends.most > 1);
  await load.stop();
  expect(load.losses.lost).toEqual([]);
});
