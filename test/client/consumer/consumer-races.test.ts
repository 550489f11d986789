/** Races between concurrent calls on one consumer. */
import { expect, onTestFinished, test } from 'vitest';
import { PositionState } from '../../../src/controller/position-state.js';
import { Consumer, type ConsumerOptions, Producer } from '../../../src/main.js';
import { type CommitPositionsHeader, FrameType } from '../../../src/rpc/protocol.js';
import { FakeCluster } from '../fake-cluster.js';

const RECORDS = 10;

/** Opens a cluster with a few records in each partition, and support for committed offsets. */
async function opened(
  partitions = 1,
): Promise<{ cluster: FakeCluster; state: PositionState; consumer(options: Partial<ConsumerOptions>): Consumer }> {
  const cluster = await FakeCluster.open(1, { t: partitions, __positions: 1 });
  onTestFinished(() => cluster.close());
  const state = new PositionState();
  cluster.intercept = ({ type, connection, correlationId, header }) => {
    if (type !== FrameType.CommitPositions) return false;
    const [name, owner, sequence, changes] = header as CommitPositionsHeader;
    connection.reply(FrameType.CommitPositionsReply, correlationId, [state.apply({ name, owner, sequence, changes })]);
    return true;
  };
  const producer = new Producer({ brokers: cluster.brokers, batchRecords: 1 });
  for (let n = 0; n < RECORDS; n++)
    for (let partition = 0; partition < partitions; partition++)
      await producer.send({ topic: 't', partition, value: `${n}` });
  await producer.close();
  const consumer = (options: Partial<ConsumerOptions>): Consumer => {
    const made = new Consumer({ brokers: cluster.brokers, maxWaitMs: 50, ...options });
    onTestFinished(() => made.close());
    return made;
  };
  return { cluster, state, consumer };
}

test('a seek before the first poll overrides the committed offset', async () => {
  const { consumer } = await opened();
  const first = consumer({ topic: 't', name: 'billing' });
  await first.poll();
  await first.commit();
  await first.close();
  const again = consumer({ topic: 't', name: 'billing' });
  again.seek('earliest');
  expect((await again.poll())[0]).toMatchObject({ offset: 0 });
});

test('an earlier commit does not undo a later one', async () => {
  const { state, consumer } = await opened(2);
  const places = [0, 1].map((partition) => ({ topic: 't', partition }));
  const reader = consumer({ name: 'billing' });
  reader.assign(places);
  // The seek skips the lookup of the committed offset, so the commit must first claim this partition.
  reader.seek('earliest', places[1]);
  while (reader.positions.length < 2) await reader.poll();
  const at = (partition: number, offset: number) => ({ topic: 't', partition, offset, epoch: 1 });
  await Promise.all([reader.commit([at(0, 1), at(1, 1)]), reader.commit([at(0, 2)])]);
  expect(state.positionsOf('billing').find(([, partition]) => partition === 0)![2]).toBe(2);
});

test('records that run() is processing are not delivered to another caller', async () => {
  const { consumer } = await opened();
  const reader = consumer({ topic: 't', partition: 0, maxBytes: 1 });
  let fail: (error: Error) => void = () => {};
  let begun: () => void = () => {};
  const isBegun = new Promise<void>((resolve) => {
    begun = resolve;
  });
  const first = reader.run({
    eachBatch: () => {
      begun();
      return new Promise((_, reject) => {
        fail = reject;
      });
    },
  });
  await isBegun;
  await expect(reader.run({ eachBatch: () => {} })).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
  fail(new Error('of no use'));
  await expect(first).rejects.toThrow('of no use');
  expect((await reader.poll())[0]).toMatchObject({ offset: 0 });
});

test('"earliest" is looked up again if retention has deleted that offset meanwhile', async () => {
  const { cluster, consumer } = await opened();
  cluster.intercept = ({ type, proceed }) => {
    const log = cluster.partition();
    if (type !== FrameType.ListOffsets || log.start > 0) return false;
    proceed();
    log.batches.splice(0, 5);
    log.start = 5;
    return true;
  };
  expect((await consumer({ topic: 't', partition: 0 }).poll())[0]).toMatchObject({ offset: 5 });
});

test('assigning the same partition twice is refused', async () => {
  const { consumer } = await opened();
  const place = { topic: 't', partition: 0 };
  expect(() => consumer({}).assign([place, place])).toThrow(/t-0.*twice/);
});
