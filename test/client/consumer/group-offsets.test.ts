/** A group's committed offsets after seeks, early restarts and control batches, and the cost of committing. */
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { PositionState } from '../../../src/controller/position-state.js';
import { Admin, type Consumer, Producer, type SeekTarget } from '../../../src/main.js';
import { TestCluster, until } from '../../cluster/harness.js';
import { consumerOf } from '../clients.js';

let cluster: TestCluster;
let admin: Admin;
let producer: Producer;
let topics = 0;

beforeAll(async () => {
  cluster = await TestCluster.start(1, { topics: [] });
  const brokers = cluster.brokers;
  admin = new Admin({ brokers });
  producer = new Producer({ brokers });
});

afterAll(async () => {
  await producer.close();
  await admin.close();
  await cluster.close();
});

/** Creates a topic with sparse offsets, and helpers for a consumer group of the same name. */
async function created(partitions = 1) {
  const topic = `topic-${++topics}`;
  await admin.createTopic(topic, { partitions });
  // The first leader appends two control batches. Wait for both, so that no record lands between them.
  for (let partition = 0; partition < partitions; partition++) {
    await until('both are there', async () => (await admin.listOffsets(topic, partition, 'latest')).offset === 2);
  }
  const send = async (values: string[], partition = 0) => {
    const sent = await Promise.all(values.map((value) => producer.send({ topic, partition, value })));
    return sent.map(({ offset }) => offset);
  };
  const consumer = (options = {}) => consumerOf(cluster, { topic, name: topic, maxWaitMs: 10, ...options });
  const committed = async () => (await admin.committedPositions(topic)).map(({ offset }) => offset);
  const end = async () => (await admin.listOffsets(topic, 0, 'latest')).offset;
  /** Deleting the first offset appends a control batch. */
  const appendControlBatch = async () =>
    admin.deleteRecords(topic, 0, (await admin.listOffsets(topic, 0, 'earliest')).offset + 1);
  return { topic, send, consumer, committed, end, appendControlBatch };
}

async function drain(consumer: Consumer): Promise<string[]> {
  const values: string[] = [];
  for (let records = await consumer.poll(); records.length > 0; records = await consumer.poll()) {
    values.push(...records.map(({ value }) => String(value)));
  }
  return values;
}

test.each(['after reading', 'before the first poll'])(
  'a commit stores the position of every kind of seek that is made %s',
  async (when) => {
    const { send, consumer } = await created();
    const [, , third] = await send(['a', 'b', 'c']);
    const targets: [SeekTarget, string][] = [
      [third!, 'c'],
      ['latest', ''],
      ['earliest', 'abc'],
      [{ time: Date.now() + 3_600_000 }, ''],
      [{ time: 0 }, 'abc'],
      [{ offset: third!, epoch: -1 }, 'c'],
      [{ epoch: 0 }, 'abc'],
    ];
    for (const [target, rest] of targets) {
      const seeker = consumer();
      if (when === 'after reading') await drain(seeker);
      seeker.seek(target);
      await seeker.commit();
      expect((await drain(consumer())).join(''), JSON.stringify(target)).toBe(rest);
    }
  },
);

test('a commit that must first resolve a seek neither undoes a later commit nor repeats the seek', async () => {
  const { topic, send, consumer, committed } = await created();
  const [first] = await send(['a', 'b']);
  const seeker = consumer({ partition: 0 });
  seeker.seek('latest');
  await Promise.all([seeker.commit(), seeker.commit([{ topic, partition: 0, offset: first!, epoch: -1 }])]);
  expect(await committed()).toEqual([first]);
  const [last] = await send(['c']);
  expect(await drain(seeker)).toEqual(['c']);
  await seeker.commit();
  expect(await committed()).toEqual([last! + 1]);
});

test.each(['latest', 'the present time'])('a group that began at %s misses nothing across a restart', async (kind) => {
  const { topic, send, consumer } = await created(2);
  await producer.send({ topic, partition: 0, value: 'old', timestamp: 1000 });
  const from = (): SeekTarget => (kind === 'latest' ? 'latest' : { time: Date.now() + 1 });
  const first = consumer({ from: from() });
  expect(await drain(first)).toEqual([]);
  await first.close();
  await send(['a'], 0);
  await send(['b'], 1);
  expect((await drain(consumer({ from: from() }))).sort()).toEqual(['a', 'b']);
});

test('a group that began at latest reads a partition that was added while it was stopped from the start', async () => {
  const { topic, send, consumer } = await created();
  await send(['old']);
  await drain(consumer({ from: 'latest' }));
  await admin.addPartitions(topic, 2);
  await send(['new'], 1);
  expect(await drain(consumer({ from: 'latest' }))).toEqual(['new']);
});

test('an explicit offset in `from` is not committed automatically', async () => {
  const { send, consumer, committed } = await created();
  const [, second] = await send(['a', 'b']);
  expect(await drain(consumer({ from: second! }))).toEqual(['b']);
  expect(await committed()).toEqual([]);
});

test.each(['run', 'iteration'])('with %s, the committed offset follows control batches to the end', async (how) => {
  const { send, consumer, committed, end, appendControlBatch } = await created();
  await send(['a', 'b']);
  await appendControlBatch();
  const reader = consumer();
  const iterate = async () => {
    for await (const _ of reader) await reader.commit();
  };
  const running = how === 'run' ? reader.run({ eachBatch() {} }) : iterate();
  for (let round = 0; round < 2; round++) {
    await until('the lag is 0', async () => (await committed())[0] === (await end()));
    if (round === 0) await appendControlBatch();
  }
  expect(await committed()).toEqual([reader.position]);
  await reader.close();
  await running;
});

test('control batches never advance the committed offset past a record that the consumer has not committed', async () => {
  const { topic, send, consumer, committed, appendControlBatch } = await created(2);
  const [, second] = await send(['a', 'b']);
  const reader = consumer();
  await drain(reader);
  await reader.commit([{ topic, partition: 0, offset: second!, epoch: -1 }]);
  await appendControlBatch();
  await drain(reader);
  // Commits are ordered, so this one resolves after any automatic commit.
  await reader.commit([{ topic, partition: 1, offset: 0, epoch: -1 }]);
  expect((await committed())[0]).toBe(second);
});

test('a stopped group that had read every record resumes after the control batches beyond it are deleted', async () => {
  const { topic, send, consumer, end, appendControlBatch } = await created();
  const [, last] = await send(['a', 'b']);
  const first = consumer();
  await drain(first);
  await first.commit();
  await first.close();
  await appendControlBatch();
  // Each deletion appends a control batch, which the next round deletes.
  for (let round = 0; round < 3; round++) await admin.deleteRecords(topic, 0, await end());
  await cluster.stopNode(1);
  await cluster.startNode(1);
  await send(['c']);
  expect(await drain(consumer())).toEqual(['c']);
  await expect(consumer({ name: 'behind', from: last! }).poll()).rejects.toMatchObject({ code: 'OFFSET_OUT_OF_RANGE' });
});

test('a consumer never silently skips a record that was deleted between control batches', async () => {
  const { topic, send, consumer, end, appendControlBatch } = await created();
  const [read] = await send(['a']);
  await appendControlBatch();
  const [unread] = await send(['b']);
  await appendControlBatch();
  await admin.deleteRecords(topic, 0, await end());
  for (const from of [read! + 1, unread!]) {
    await expect(consumer({ from }).poll()).rejects.toMatchObject({ code: 'OFFSET_OUT_OF_RANGE' });
  }
  expect(await drain(consumer({ from: unread! + 1 }))).toEqual([]);
});

// This test comes after the restart, which would reopen all its partitions.
test('a commit sends only the partitions that advanced, and a group starts with few requests', async () => {
  const partitions = 60;
  const { send, consumer, committed } = await created(partitions);
  const sent = await Promise.all(Array.from({ length: partitions }, (_, partition) => send(['a'], partition)));
  const apply = vi.spyOn(PositionState.prototype, 'apply');
  onTestFinished(() => apply.mockRestore());
  const stop = new AbortController();
  let batches = 0;
  await consumer().run({ signal: stop.signal, eachBatch: () => void (++batches === partitions && stop.abort()) });
  expect(await committed()).toEqual(sent.map(([offset]) => offset! + 1));
  const requests = apply.mock.calls.flatMap(([command]) => ('changes' in command ? [command.changes] : []));
  expect(requests.filter((changes) => changes[0]![4] === -1)).toHaveLength(1);
  expect(requests.flat().length).toBeLessThan(15 * partitions);
});
