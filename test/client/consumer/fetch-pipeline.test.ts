import { expect, test, vi } from 'vitest';
import { Consumer, Producer } from '../../../src/main.js';
import { Connection } from '../../../src/rpc/connection.js';
import { FrameType } from '../../../src/rpc/protocol.js';
import { NO_QUEUES, SimulatedCluster } from '../../cluster/simulated-cluster.js';

/** Each record takes a response of its own. */
const VALUE = Buffer.alloc(530_000);
const RECORDS = 14;
const from = (first: number): number[] => Array.from({ length: RECORDS - first }, (_, i) => first + i);

async function fill(cluster: SimulatedCluster): Promise<void> {
  await cluster.admin().createTopic('backlog', { offsets: 'dense' });
  const producer = new Producer(...cluster.client());
  for (let i = 0; i < RECORDS; i++) await producer.send({ topic: 'backlog', value: VALUE });
}

async function read(consumer: Consumer, last = RECORDS - 1): Promise<number[]> {
  const offsets: number[] = [];
  while (offsets.at(-1) !== last) offsets.push(...(await consumer.poll()).map(({ offset }) => offset));
  return offsets;
}

test.each([
  ['several fetches', {}],
  ['one fetch', { maxBytes: 1 << 20 }],
])('a backlog is read once, %s at a time, with the options %j', (expected, options) =>
  SimulatedCluster.run(
    1,
    async (cluster) => {
      await fill(cluster);
      const inFlight: number[] = [];
      const { requestWith } = Connection.prototype;
      vi.spyOn(Connection.prototype, 'requestWith').mockImplementation(function (this: Connection, ...args) {
        if (args[0] === FrameType.Fetch || args[0] === FrameType.FetchMany) inFlight.push(this.inFlight + 1);
        return requestWith.apply(this, args);
      });
      expect(await read(new Consumer(...cluster.client({ topic: 'backlog', ...options })))).toEqual(from(0));
      expect(inFlight).toHaveLength(RECORDS);
      expect(Math.max(...inFlight) > 1 ? 'several fetches' : 'one fetch').toBe(expected);
    },
    { queueShards: 1 },
    { size: 1 },
  ).finally(() => vi.restoreAllMocks()),
);

test('a seek and a leader change with fetches in flight neither skip nor repeat a record', () =>
  SimulatedCluster.run(
    1,
    async (cluster) => {
      await fill(cluster);
      const [admin, consumer] = [cluster.admin(), new Consumer(...cluster.client({ topic: 'backlog' }))];
      await read(consumer, 6);
      consumer.seek(2);
      const before = await read(consumer, 5);
      await admin.transferLeadership('backlog', 0, ((await admin.waitForLeader('backlog', 0)) % 2) + 1);
      expect([...before, ...(await read(consumer))]).toEqual(from(2));
    },
    NO_QUEUES,
    { size: 2 },
  ));
