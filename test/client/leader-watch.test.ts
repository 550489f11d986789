/** Back-offs that end as soon as there is a new leader. */
import { afterEach, expect, onTestFinished, test, vi } from 'vitest';
import { Consumer } from '../../src/client/consumer/consumer.js';
import { LeaderWatch } from '../../src/client/leader-watch.js';
import { systemEnvironment } from '../../src/system/environment.js';
import { Producer } from '../../src/client/producer/producer.js';
import { FrameType } from '../../src/rpc/protocol.js';
import { FakeCluster } from './fake-cluster.js';

const LONG_MS = 10_000;

afterEach(() => void vi.useRealTimers());

/** Sets up a leader watch whose client learns of changes to `epochs` only through a metadata refresh. */
function watching(epochs: number[]) {
  vi.useFakeTimers();
  let known = [...epochs];
  const refresh = vi.fn(async () => {
    known = [...epochs];
  });
  const watch = new LeaderWatch(systemEnvironment, { epochOf: (_, partition) => known[partition]!, refresh });
  const ended = new Map<number, boolean>();
  const wait = (partition: number, triedEpoch: number) =>
    void watch.wait('t', partition, triedEpoch, LONG_MS).then((isNew) => ended.set(partition, isNew));
  return { watch, refresh, ended, wait };
}

test('one refresh serves all partitions, and wakes those with a newer leader', async () => {
  const epochs = [3, -1, 3];
  const { refresh, ended, wait } = watching(epochs);
  for (const [partition, epoch] of epochs.entries()) wait(partition, epoch);
  await vi.advanceTimersToNextTimerAsync();
  expect([refresh.mock.calls.length, ended.size]).toEqual([1, 0]);
  epochs.splice(0, 2, 4, 3);
  await vi.advanceTimersToNextTimerAsync();
  expect(Object.fromEntries(ended)).toEqual({ 0: true, 1: true });
  await vi.runAllTimersAsync();
  expect(ended.get(2)).toBe(false);
});

test('a client does not wait for a leader that it already knows', async () => {
  const { watch, refresh } = watching([4]);
  expect(await watch.wait('t', 0, 3, LONG_MS)).toBe(true);
  expect([refresh.mock.calls.length, vi.getTimerCount()]).toEqual([0, 0]);
});

test('the watch continues after a failed refresh, and stops when there are no waiters', async () => {
  const { watch, refresh, ended, wait } = watching([3]);
  refresh.mockRejectedValueOnce(new Error('no node responded'));
  wait(0, 3);
  await vi.advanceTimersToNextTimerAsync();
  await vi.advanceTimersToNextTimerAsync();
  watch.wakeAll();
  await vi.runAllTimersAsync();
  expect([refresh.mock.calls.length, ended.get(0)]).toEqual([2, false]);
});

test('a producer and a consumer find the new leader in the middle of a back-off', async () => {
  const cluster = await FakeCluster.open(2);
  // Stretch every back-off to five minutes, except the first, which is always zero.
  const random = vi.spyOn(Math, 'random').mockReturnValue(3e4);
  const options = { brokers: cluster.brokers, requestTimeoutMs: 600_000 };
  const producer = new Producer(options);
  const consumer = new Consumer({ ...options, topic: 't', from: 0 });
  onTestFinished(async () => {
    random.mockRestore();
    for (const each of [consumer, producer, cluster]) await each.close();
  });
  cluster.partition().moveTo(0);
  const sent = producer.send({ topic: 't', value: 'a' });
  const read = consumer[Symbol.asyncIterator]().next();
  await expect.poll(() => cluster.count(FrameType.Metadata)).toBeGreaterThan(10);
  cluster.partition().moveTo(2);
  expect([await sent, (await read).value]).toMatchObject([{ offset: 0 }, { offset: 0 }]);
});
