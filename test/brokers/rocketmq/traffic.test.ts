import { expect, test } from 'vitest';
import { Traffic } from '../../../src/brokers/rocketmq/server/traffic.js';

const HOUR_MS = 3_600_000;

/** Traffic that begins at midnight, on a clock that only `pass` moves. */
function start() {
  let [now, sample] = [0, () => {}];
  const every = (_ms: number, callback: () => void) => {
    sample = callback;
    return { unref() {} };
  };
  const traffic = new Traffic({ now: () => now, monotonic: () => now, every } as never);
  const pass = (ms: number, eachTick = () => {}) => {
    for (const end = now + ms; now < end; sample()) {
      eachTick();
      now += 10_000;
    }
  };
  return { traffic, pass };
}

test('a rate covers its period, and falls to 0 after it', () => {
  const { traffic, pass } = start();
  pass(2 * HOUR_MS, () => traffic.countSent('orders', 50, 5000));
  const over = (period, figure = 'messages') => traffic.find('orders').over(period, figure);
  expect([over('minute'), over('minute', 'bytes'), over('hour'), over('day')]).toEqual([
    { sum: 300, tps: 5 },
    { sum: 30_000, tps: 500 },
    { sum: 18_000, tps: 5 },
    { sum: 36_000, tps: 5 },
  ]);
  pass(60_000);
  expect([over('minute'), over('day').sum]).toEqual([{ sum: 0, tps: 0 }, 36_000]);
});

test("the node's totals are noted at each midnight", () => {
  const { traffic, pass } = start();
  for (const messages of [3, 4]) {
    traffic.countReceived('orders', 'billing', messages, 0);
    pass(24 * HOUR_MS);
  }
  expect(traffic.received.mornings).toEqual({ yesterday: 3, today: 7 });
});

test('a topic beyond the limit has no figures until others have been idle for a day', () => {
  const { traffic, pass } = start();
  traffic.countSent('idle', 1, 1);
  pass(24 * HOUR_MS + 10_000);
  expect(traffic.find('idle')).toBeUndefined();
  for (let i = 0; i <= 8192; i++) traffic.countSent(`${i}`, 1, 1);
  expect([traffic.find('8191')?.total.messages, traffic.find('8192'), traffic.sent.total.messages]).toEqual([
    1,
    undefined,
    8194,
  ]);
});
