/** Deadlines of requests, on a clock that the test moves. */
import { expect, test } from 'vitest';
import { systemEnvironment } from '../../src/system/environment.js';
import { PendingRequests } from '../../src/rpc/pending-requests.js';
import { FrameType } from '../../src/rpc/protocol.js';

class Clock {
  now = 0;
  /** The times at which a timer fired. */
  readonly woken: number[] = [];
  #timers: { readonly at: number; readonly task: () => void }[] = [];

  readonly environment = {
    ...systemEnvironment,
    monotonic: () => this.now,
    after: (ms: number, task: () => void) => {
      const timer = { at: this.now + ms, task, ref: () => {}, unref: () => {} };
      this.#timers.push(timer);
      return timer;
    },
    cancel: (timer: unknown) => {
      this.#timers = this.#timers.filter((each) => each !== timer);
    },
  };

  advanceTo(now: number): void {
    for (;;) {
      const [next] = this.#timers.filter(({ at }) => at <= now).sort((a, b) => a.at - b.at);
      if (next === undefined) break;
      this.environment.cancel(next);
      this.now = next.at;
      this.woken.push(next.at);
      next.task();
    }
    this.now = now;
  }
}

function requestsOn(clock: Clock) {
  const pending = new PendingRequests(clock.environment, 'test');
  const ended: [id: number, code: string | undefined, at: number][] = [];
  const add = (timeoutMs: number): number => {
    const id = pending.nextId();
    pending.add(id, FrameType.Fetch, 1, timeoutMs, (error) => ended.push([id, error?.code, clock.now]));
    return id;
  };
  return { pending, ended, add };
}

test('the timer of pending requests fires only for deadlines, however many requests are answered', () => {
  const clock = new Clock();
  const { pending, ended, add } = requestsOn(clock);
  for (let now = 0; now < 10_000; now += 10) {
    clock.advanceTo(now);
    pending.delete(add(3000));
  }
  expect(clock.woken.length).toBeLessThanOrEqual(4);
  expect(ended).toEqual([]);
});

test('each request times out at its own deadline', () => {
  const clock = new Clock();
  const { ended, add } = requestsOn(clock);
  const [late, early, never] = [add(5000), add(1000), add(0)];
  clock.advanceTo(60_000);
  expect(ended).toEqual([
    [early, 'TIMEOUT', 1000],
    [late, 'TIMEOUT', 5000],
  ]);
  expect(never).toBe(3);
});

test('a stream of new requests does not postpone the deadline of the first', () => {
  const clock = new Clock();
  const { ended, add } = requestsOn(clock);
  for (let now = 0; now <= 500; now += 5) {
    clock.advanceTo(now);
    add(20);
  }
  expect(ended[0]).toEqual([1, 'TIMEOUT', 100]);
  expect(ended.length).toBeGreaterThan(50);
});
