// A busy writer on a distant link, on simulated time: its records wait little longer than a lone one.
import { expect, test } from 'vitest';
import { SendPace } from '../../../src/concurrency/send-pace.js';
import { appenderOf } from '../../../src/listener/kit.js';
import { Producer } from '../../../src/main.js';
import { NO_QUEUES, SimulatedCluster } from '../../cluster/simulated-cluster.js';

const ROUND_TRIP_MS = 60;
const RECORDS_PER_SECOND = 2000;
const VALUE = Buffer.alloc(100);

type Write = (index: number) => Promise<unknown>;

/** Runs the scenario on three nodes that are a round trip apart. */
function onDistantNodes(partitions: number, scenario: (cluster: SimulatedCluster) => Promise<void>): Promise<void> {
  const options = { ...NO_QUEUES, topics: [{ name: 'events', partitions }] };
  const run = (cluster: SimulatedCluster): Promise<void> => {
    for (const { id: from, machine } of cluster.nodes) {
      machine.disk = { ...machine.disk, stall: 0 };
      for (const { id: to } of cluster.nodes)
        if (from !== to)
          cluster.link(from, to).speed = { minMs: ROUND_TRIP_MS / 2, spreadMs: 0.4, bytesPerMs: 100_000 };
    }
    return scenario(cluster);
  };
  return SimulatedCluster.run(1, run, options);
}

/** @returns the p99 of a steady load, divided by the time of a lone write */
async function tailRatio(cluster: SimulatedCluster, write: Write): Promise<number> {
  const lone: number[] = [];
  for (let i = 0; i < 11; i++) lone.push(await cluster.time(() => write(i)));
  const writes: Promise<number>[] = [];
  for (let i = 0; i < 2 * RECORDS_PER_SECOND; i++) {
    writes.push(cluster.time(() => write(i)));
    await cluster.sleep(1000 / RECORDS_PER_SECOND);
  }
  const quantile = (times: number[], share: number): number =>
    times.sort((a, b) => a - b)[Math.floor(share * times.length)]!;
  const [loneMs, tailMs] = [quantile(lone, 0.5), quantile((await Promise.all(writes)).slice(1000), 0.99)];
  return tailMs / loneMs;
}

test.each([
  [1, {}],
  [12, {}],
  [12, { maxInFlight: 5, idempotence: false }],
])("a producer's p99 with %i partitions is at most 1.4 times a lone write's time (%o)", (partitions, options) =>
  onDistantNodes(partitions, async (cluster) => {
    const producer = new Producer(...cluster.client(options));
    const write: Write = (i) => producer.send({ topic: 'events', partition: i % partitions, value: VALUE });
    expect(await tailRatio(cluster, write)).toBeLessThanOrEqual(1.4);
    await producer.close();
  }),
);

test("an appender's p99 is at most 1.4 times a lone write's time", () =>
  onDistantNodes(1, async (cluster) => {
    const appender = appenderOf(cluster.sim(1).node, 'events', 0);
    expect(await tailRatio(cluster, () => appender.append([{ value: VALUE }]))).toBeLessThanOrEqual(1.4);
  }));

test('only an unfilled batch behind two others waits for its turn, and a flush ends that wait', () =>
  onDistantNodes(1, async (cluster) => {
    const producer = new Producer(...cluster.client({ batchBytes: 1000 }));
    const send = (value = VALUE) => producer.send({ topic: 'events', value });
    const behind = async (count: number, last: () => Promise<unknown>): Promise<number> => {
      for (let i = 0; i < count; i++) await Promise.race([send(), cluster.sleep(0.1)]);
      return cluster.time(last);
    };
    for (let i = 0; i < 4; i++) await send();
    const pacedMs = await behind(2, send);
    const others = [
      await behind(0, send),
      await behind(1, send),
      await behind(2, () => send(Buffer.alloc(1000))),
      await behind(2, () => Promise.all([send(), producer.flush()])),
    ];
    for (const ms of others) expect(ms).toBeLessThan(pacedMs - ROUND_TRIP_MS / 10);
    await producer.close();
  }));

test('one stalled commit lengthens no wait, and a near node is not paced', () => {
  const waitAfter = (...commitsMs: number[]): number => {
    const pace = new SendPace();
    for (const ms of commitsMs) pace.noteCommit(ms);
    pace.noteSent(0);
    return pace.waitMs(0, 2, 5);
  };
  expect([waitAfter(60, 60), waitAfter(60, 5000), waitAfter(5000), waitAfter(4, 4)]).toEqual([12, 12, 0, 0]);
});
