import { performance } from 'node:perf_hooks';
import { expect, onTestFinished, test, vi } from 'vitest';
import { ProcessLoad } from '../../../src/cluster/node/process-load.js';

test("the event loop's utilization covers the recent past, however often it is read", () => {
  const total = { active: 0, idle: 0 };
  const spy = vi.spyOn(performance, 'eventLoopUtilization').mockImplementation((since) => {
    const [active, idle] = [total.active - (since?.active ?? 0), total.idle - (since?.idle ?? 0)];
    return { active, idle, utilization: active / (active + idle) };
  });
  vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] });
  const load = new ProcessLoad();
  load.start();
  onTestFinished(() => {
    load.stop();
    vi.useRealTimers();
    spy.mockRestore();
  });
  const after = (state: keyof typeof total, ms: number) => {
    total[state] += ms;
    vi.advanceTimersByTime(ms);
    return load.take().eventLoopUtilization;
  };
  expect([after('active', 10_000), after('idle', 2500), after('idle', 0), after('idle', 7500)]).toEqual([
    1, 0.8, 0.8, 0,
  ]);
});
