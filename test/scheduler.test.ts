import { setImmediate } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { type Environment, systemEnvironment } from '../src/system/environment.js';
import { Pacer, schedulerOf } from '../src/concurrency/scheduler.js';

/** Sets up a scheduler whose clock only jobs advance, and whose event loop only the test runs. */
function setUp() {
  let clock = 0;
  const tasks: (() => void)[] = [];
  const environment: Environment = {
    ...systemEnvironment,
    monotonic: () => clock,
    nextTurn: (task) => tasks.push(task),
  };
  const start = (items: number, itemMs: number) => {
    const job = { done: 0 };
    void new Pacer(environment).repeat(() => {
      clock += itemMs;
      return ++job.done < items;
    });
    return job;
  };
  const turnMs = async (): Promise<number> => {
    const before = clock;
    for (const task of tasks.splice(0)) task();
    await setImmediate();
    return clock - before;
  };
  return { environment, tasks, start, turnMs };
}

test.each([20, 100])('200 jobs finish, and no turn outlasts a %i ms heartbeat interval', async (heartbeatMs) => {
  const { environment, tasks, start, turnMs } = setUp();
  schedulerOf(environment).protectHeartbeats(heartbeatMs);
  const jobs = Array.from({ length: 200 }, () => start(20, 5));
  expect(environment.monotonic()).toBe(heartbeatMs);
  while (tasks.length > 0) expect(await turnMs()).toBeLessThanOrEqual(heartbeatMs);
  expect(jobs.map(({ done }) => done)).toEqual(Array(200).fill(20));
});

test('slow jobs take turns, and a quick one does not wait for them', async () => {
  const { start, turnMs } = setUp();
  for (let i = 0; i < 50; i++) start(20, 30);
  for (let i = 0; i < 50; i++) await turnMs();
  expect(await turnMs()).toBe(30);
  expect(start(100, 0.01).done).toBe(100);
});

test('of clients that pipeline more than a turn can hold, each is served over half as often as any other', async () => {
  const { environment, turnMs } = setUp();
  const served = Array(30).fill(0);
  let isRunning = true;
  for (const client of served.keys()) {
    const pacer = new Pacer(environment);
    void (async () => {
      while (isRunning) {
        await pacer.giveWay();
        await pacer.pace(client < 20 ? 6000 : Pacer.SLICE_STEPS);
        served[client]++;
      }
    })();
  }
  for (let i = 0; i < 60; i++) await turnMs();
  isRunning = false;
  expect(Math.min(...served)).toBeGreaterThan(Math.max(...served) / 2);
});

test('a long sort is stable, and yields to the event loop', async () => {
  const counters = { steps: 0, peakTurnSteps: 0 };
  const items = Array.from({ length: 30_001 }, (_, i) => i);
  const compare = (a: number, b: number): number => (a % 97) - (b % 97);
  const sorted = await new Pacer(systemEnvironment, counters).sorted(items, compare);
  expect(sorted.join()).toBe(items.sort(compare).join());
  expect(counters.steps).toBeGreaterThan(4 * counters.peakTurnSteps);
});
