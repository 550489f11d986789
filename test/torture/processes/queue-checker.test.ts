/** The queue checker reports each kind of anomaly, and accepts what at-least-once delivery allows. */
import { expect, test } from 'vitest';
import { QueueChecker } from '../../../torture/processes/load/queue-checker.js';

function scene() {
  const anomalies: string[] = [];
  const checker = new QueueChecker(({ message }) => anomalies.push(message.split(':')[0]!));
  for (const identity of ['p-1', 'p-2', 'q-1']) checker.sending(identity);
  const deliver = (identity: string, consumer = 'a', isRedelivered = false, queue = 'jobs') =>
    checker.delivered({ queue, identity, consumer, isRedelivered, isOrdered: true });
  return { anomalies, checker, deliver };
}

test('flagged redeliveries, late confirms, copies in other queues and interleaved producers are not anomalies', () => {
  const { anomalies, checker, deliver } = scene();
  deliver('p-1', 'b', true);
  for (const identity of ['p-1', 'p-2', 'q-1']) deliver(identity);
  deliver('p-1', 'c', false, 'audit');
  checker.settling('jobs', 'p-1');
  checker.confirmed('jobs', 'p-1');
  expect([anomalies, checker.owed]).toEqual([[], 0]);
});

test('a confirmed message is outstanding until it is acknowledged in its own queue', () => {
  const { checker, deliver } = scene();
  checker.confirmed('jobs', 'p-1');
  deliver('p-1');
  checker.settling('audit', 'p-1');
  expect(checker.losses().message).toMatch(/lost: p-1 in queue jobs \(confirmed .*, delivered to a/);
  checker.settling('jobs', 'p-1');
  expect(checker.owed).toBe(0);
});

test('a redelivery without the redelivered flag, and a change of order, are reported', () => {
  const { anomalies, deliver } = scene();
  deliver('p-2');
  deliver('p-2', 'b');
  deliver('p-1');
  expect(anomalies).toEqual(['unflagged-repeat', 'reordered']);
});

test('a message that was never sent, or was refused before or after its delivery, is a phantom', () => {
  const { anomalies, checker, deliver } = scene();
  deliver('x-1');
  checker.refused('jobs', 'p-1');
  deliver('p-1');
  deliver('p-2');
  checker.refused('jobs', 'p-2');
  expect(anomalies).toEqual(['phantom', 'phantom', 'phantom']);
});

test('after a confirmed acknowledgement, only an earlier subscription may still get the message', () => {
  const { anomalies, checker, deliver } = scene();
  checker.subscribing('a');
  checker.settled('jobs', 'p-1');
  checker.subscribing('b');
  deliver('p-1', 'a', true);
  expect(anomalies).toEqual([]);
  deliver('p-1', 'b', true);
  expect(anomalies).toEqual(['resurrected']);
});
