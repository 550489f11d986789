import { expect, test } from 'vitest';
import { RocketmqChecker } from '../../../torture/processes/rocketmq/rocketmq-checker.js';

function check(events: string): RocketmqChecker {
  const checker = new RocketmqChecker();
  for (const identity of ['ordered1-0', 'ordered1-1', 'half-0', 'delayed-0']) checker.observe('sending', identity);
  for (const [event, identity, earlyMs] of events.split(', ').map((line) => line.split(' '))) {
    checker.observe(event!, identity!, Number(earlyMs ?? 0));
  }
  checker.checkStored();
  return checker;
}

test.each([
  ['lost', 'acknowledged half-0, delivered half-0'],
  ['phantom', 'delivered half-9'],
  ['phantom', 'rolled-back half-0, stored half-0'],
  ['phantom', 'delivered half-0, rolled-back half-0'],
  ['reordered', 'delivered ordered1-1'],
  ['early', 'delivered delayed-0 1'],
  ['duplicated', 'stored delayed-0, stored delayed-0'],
])('the anomaly %s is detected in the events: %s', (anomaly, events) => {
  expect(() => check(events)).toThrow(new RegExp(`^${anomaly}:`));
});

test('repeats of ordered messages are allowed, and undelivered ones stay outstanding', () => {
  const repeats =
    'delivered ordered1-0, delivered ordered1-1, delivered ordered1-0, stored ordered1-0, stored ordered1-0';
  expect(check(`${repeats}, acknowledged ordered1-0, acknowledged half-0, stored half-0`).owed).toEqual(['half-0']);
});
