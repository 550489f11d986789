/** `varve topic`: creating, describing, altering and deleting topics. */
import { expect, onTestFinished, test } from 'vitest';
import { TOPIC_SETTING_NAMES, topicChanges } from '../../src/cli/topic-spec.js';
import { VarveError } from '../../src/errors/errors.js';
import { FrameType } from '../../src/rpc/protocol.js';
import { FakeCluster } from '../client/fake-cluster.js';
import { startCluster } from '../cluster/harness.js';
import { varve as run } from './varve.js';

const varveAt =
  (broker: string) =>
  (...args: string[]) =>
    run(...args, '--broker', broker);

test('topics are created, shown, changed and deleted, with the matching exit codes', async () => {
  const cluster = await startCluster(1, { topics: [], rack: 'r1' });
  const { host, port } = cluster.peers[0]!;
  const varve = varveAt(`${host}:${port}`);
  const created = await varve('topic', 'create', 'orders:partitions=2,retentionMs=1000');
  expect(created).toEqual({ code: 0, stdout: 'created topic "orders"\n', stderr: '' });
  expect(await varve('topic', 'create', 'orders')).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/^varve: TOPIC_EXISTS: .*\n$/),
  });
  expect(await varve('topic', 'create', '../../x')).toMatchObject({ code: 2 });
  expect(await varve('topic', 'create', 'x', '--replicas', '3')).toMatchObject({ code: 1 });
  expect(await varve('topic', 'alter', 'orders:partitions=3,retentionMs=default')).toMatchObject({ code: 0 });
  const { stdout } = await varve('topic', 'describe', 'orders', '--json');
  expect(JSON.parse(stdout)).toMatchObject({ name: 'orders', settings: {}, partitions: [{}, {}, {}] });
  expect((await varve('topic', 'list')).stdout).toMatch(/orders *│ *3/);
  const described = await varve('cluster', 'describe');
  expect(described).toMatchObject({ code: 0, stdout: expect.stringContaining('r1') });
  expect(await varve('topic', 'delete', 'orders', '--json')).toMatchObject({
    code: 0,
    stdout: '{"topic":"orders","done":true}\n',
  });
  expect(await varve('topic', 'delete', 'orders')).toMatchObject({ code: 1 });
  expect((await varve('topic', 'list')).stdout).toBe('no topics\n');
});

test('topic defaults are changed and shown, and new topics inherit them', async () => {
  const varve = varveAt((await startCluster(1)).brokers[0]!);
  expect((await varve('topic', 'defaults')).stdout).toBe('no defaults are set\n');
  expect((await varve('topic', 'defaults', 'compression=uncompressed,retentionMs=7d')).stdout).toMatch(
    /retentionMs *│ 7d/,
  );
  expect((await varve('topic', 'defaults', 'retentionMs=default', '--json')).stdout).toBe('{"compression":"none"}\n');
  expect((await varve('topic', 'defaults', 'partitions=3')).stderr).toContain('"partitions" cannot have a default');
  await varve('topic', 'create', 'orders');
  expect((await varve('topic', 'list')).stdout).toMatch(/orders.*compression=none/);
});

test('create takes --partitions and --replicas, and describe shows the settings in effect', async () => {
  const cluster = await startCluster(1, { topics: [{ name: 'static', partitions: 1, flush: 'async' }] });
  const varve = varveAt(`127.0.0.1:${cluster.peers[0]!.port}`);
  expect(await varve('topic', 'create', 'a:partitions=2', '--partitions', '3')).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('--partitions 3 contradicts partitions=2'),
  });
  await varve('topic', 'create', 'a:retentionMs=36h', '--partitions', '3', '--replicas', '1');
  for (const [topic, partitions] of Object.entries({ a: 3, static: 1 })) {
    const described = JSON.parse((await varve('topic', 'describe', topic, '--json')).stdout);
    expect(described.partitions).toHaveLength(partitions);
    expect(described.effectiveSettings).toMatchObject(cluster.node(1).replica(topic, 0).log.options);
    expect(['partitions', ...Object.keys(described.effectiveSettings)].sort()).toEqual([...TOPIC_SETTING_NAMES].sort());
  }
  const { stdout } = await varve('topic', 'describe', 'a');
  expect(stdout).toMatch(/retentionMs +│ 36h +│ topic/);
  expect(stdout).toMatch(/segmentBytes +│ 256MiB +│ default/);
});

test('topic alter takes the same setting syntax as create, and "default" resets a setting', () => {
  expect(topicChanges('a:partitions=3,flush=none,retentionMs=default')).toEqual({
    name: 'a',
    partitions: 3,
    settings: { flush: 'none', retentionMs: null },
  });
  expect(() => topicChanges('a')).toThrow(/invalid change "a"/);
  expect(() => topicChanges('a:partitions=default')).toThrow(/partitions/);
  expect(() => topicChanges('a:retention=default')).toThrow(/unknown topic setting "retention"/);
});

test('settings stay unchanged if the partition count in the same command is refused', async () => {
  const cluster = await FakeCluster.open();
  onTestFinished(() => cluster.close());
  const commands: unknown[] = [];
  cluster.intercept = ({ type, header, connection, correlationId }) => {
    if (type === FrameType.DescribeTopics) {
      const row = ['t', 'id-of-t', 1, { retentionMs: 1000 }, false];
      connection.reply(FrameType.DescribeTopicsReply, correlationId, [[row]]);
    } else if (type === FrameType.Command) {
      const { type: what, settings } = header[0] as { type: string; settings?: object };
      commands.push(settings ?? what);
      if (settings !== undefined) connection.reply(FrameType.CommandReply, correlationId, [null]);
      else connection.replyError(correlationId, new VarveError('NOT_ENOUGH_NODES', 'most of them are down'));
    }
    return type === FrameType.DescribeTopics || type === FrameType.Command;
  };
  expect(await varveAt(cluster.brokers[0]!)('topic', 'alter', 't:partitions=2,retentionMs=5,flush=none')).toMatchObject(
    {
      code: 1,
      stderr: expect.stringMatching(/^varve: NOT_ENOUGH_NODES/),
    },
  );
  expect(commands).toEqual([{ retentionMs: 5, flush: 'none' }, 'add-partitions', { retentionMs: 1000, flush: null }]);
});
