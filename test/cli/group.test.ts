// `varve group`, and `varve consume --last`, on one node whose topics have sparse offsets.
import { afterAll, beforeAll, beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import { Admin, Consumer } from '../../src/main.js';
import { batchOf, TestCluster } from '../cluster/harness.js';
import { varve } from './varve.js';

const TOPICS = { orders: 2, elected: 1, trimmed: 1, resets: 2, fenced: 1 };

let cluster: TestCluster;
let admin: Admin;
let brokers: string[];

beforeAll(async () => {
  const topics = Object.entries(TOPICS).map(([name, partitions]) => ({ name, partitions }));
  cluster = await TestCluster.start(1, { topics });
  brokers = [`127.0.0.1:${cluster.peers[0]!.port}`];
  admin = new Admin({ brokers });
  await admin.listTopics();
});

afterAll(async () => {
  await admin.close();
  await cluster.close();
});

beforeEach(() => void vi.stubEnv('VARVE_BROKERS', brokers[0]));

/** @returns the offset of the first record */
async function append(topic: string, partition: number, ...values: string[]): Promise<number> {
  await cluster.leader(topic, partition);
  return (
    await cluster
      .node(1)
      .partition(topic, partition)
      .append(batchOf(...values))
  ).baseOffset;
}

/** Forces an election, which adds a control batch to every partition. */
async function elect(): Promise<void> {
  await cluster.stopNode(1);
  await cluster.startNode(1);
}

const lagOf = async (name: string) => (await admin.describeGroups([name]))[0]!.lag;

test('a group is listed, described, reset and deleted', async () => {
  const a = await append('orders', 0, 'a', 'b', 'c');
  const d = await append('orders', 1, 'd', 'e');
  await varve('consume', 'orders', '--name', 'audit', '--partition', '0', '--count', '1');
  expect((await varve('group', 'list')).stdout).toMatch(
    /group +│ protocol +│ topics +│ lag.*audit +│ varve +│ orders +│ +4 /s,
  );
  expect(JSON.parse((await varve('group', 'describe', 'audit', '--json')).stdout)).toEqual({
    name: 'audit',
    protocol: 'varve',
    lag: 4,
    partitions: [
      { topic: 'orders', partition: 0, offset: a + 1, end: a + 3, lag: 2 },
      { topic: 'orders', partition: 1, offset: null, end: d + 2, lag: 2 },
    ],
  });
  expect((await varve('group', 'reset', 'audit', '--to', 'latest', '--dry-run')).stdout).toMatch(
    new RegExp(`orders +│ +0 │ +${a + 1} │ +${a + 3} .*dry run`, 's'),
  );
  expect(await lagOf('audit')).toBe(4);
  await varve('group', 'reset', 'audit', '--to', `${d + 2}`, '--topic', 'orders', '--partition', '1');
  expect((await varve('consume', 'orders', '--name', 'audit', '--exit-at-end')).stdout).toBe('b\nc\n');
  expect(await varve('group', 'delete', 'audit')).toMatchObject({ code: 0, stdout: 'deleted group "audit"\n' });
  expect(await varve('group', 'describe', 'audit')).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('UNKNOWN_GROUP'),
  });
  await expect(admin.deleteGroup('audit')).rejects.toMatchObject({ code: 'UNKNOWN_GROUP' });
});

test('lag and --last count records, not the offsets of election control batches', async () => {
  const first = await append('elected', 0, 'a', 'b');
  await admin.resetGroup('reader', { topic: 'elected', to: first + 2 });
  await elect();
  const [{ partitions }] = await admin.describeGroups(['reader']);
  expect(partitions).toMatchObject([{ offset: first + 2, lag: 0 }]);
  expect(partitions[0].end).toBeGreaterThan(first + 2);
  const third = await append('elected', 0, 'c');
  await elect();
  expect(await lagOf('reader')).toBe(1);
  const offsets = await Promise.all([0, 1, 2, 3].map((count) => admin.offsetOfLast('elected', 0, count)));
  expect(offsets).toEqual([(await admin.listOffsets('elected', 0, 'latest')).offset, third, first + 1, first]);
  expect(await admin.offsetOfLast('elected', 0, 1000)).toBe(0);
  const { stdout } = await varve('consume', 'elected', '--last', '2', '--exit-at-end', '--format', '%o=%v\\n');
  expect(stdout).toBe(`${first + 1}=b\n${third}=c\n`);
});

test('deleted records do not count as lag, and a committed offset beyond the end is reported', async () => {
  const first = await append('trimmed', 0, 'a', 'b', 'c');
  await admin.resetGroup('slow', { topic: 'trimmed', to: 'earliest' });
  await admin.deleteRecords('trimmed', 0, first + 2);
  expect(await lagOf('slow')).toBe(1);
  const consumer = new Consumer({ brokers, name: 'slow', topic: 'trimmed' });
  onTestFinished(() => consumer.close());
  await consumer.commit([{ topic: 'trimmed', partition: 0, offset: 1000, epoch: -1 }]);
  expect(await varve('group', 'describe', 'slow')).toMatchObject({
    code: 1,
    stdout: expect.stringMatching(/lag unknown.*trimmed-0: OFFSET_OUT_OF_RANGE/s),
  });
});

test('a group can be reset to a timestamp, and a refused reset changes nothing', async () => {
  const first = await append('resets', 0, 'a', 'b', 'c', 'd', 'e');
  await admin.resetGroup('timed', { topic: 'resets', to: { time: Date.now() + 86_400_000 } });
  expect(await lagOf('timed')).toBe(0);
  const refused = [
    [{ to: first + 4 }, 'OFFSET_OUT_OF_RANGE'],
    [{ to: 'earliest', topic: 'nothing' }, 'UNKNOWN_TOPIC'],
    [{ to: 'earliest', topic: 'resets', partition: 2 }, 'UNKNOWN_PARTITION'],
    [{ to: 'earliest', partition: 0 }, 'INVALID_ARGUMENT'],
    [{ to: 'earliest', dryrun: true }, 'INVALID_ARGUMENT'],
    [{ to: 'start' }, 'INVALID_ARGUMENT'],
  ] as const;
  for (const [options, code] of refused)
    await expect(admin.resetGroup('timed', options)).rejects.toMatchObject({ code });
  await expect(admin.resetGroup('typo', { to: 'latest' })).rejects.toMatchObject({ code: 'UNKNOWN_GROUP' });
  expect(await lagOf('timed')).toBe(0);
  expect(await admin.resetGroup('timed', { to: { time: 0 } })).toMatchObject([{ offset: first }, {}]);
  expect(await lagOf('timed')).toBe(5);
});

test('a running consumer cannot undo a reset', async () => {
  await append('fenced', 0, 'a');
  const consumer = new Consumer({ brokers, name: 'running', topic: 'fenced' });
  onTestFinished(() => consumer.close());
  while ((await consumer.poll()).length === 0);
  await admin.resetGroup('running', { topic: 'fenced', to: 'earliest' });
  await expect(consumer.commit()).rejects.toMatchObject({ code: 'CONSUMER_FENCED' });
  expect(await lagOf('running')).toBe(1);
});
