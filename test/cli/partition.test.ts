/** The commands of an operator, as people and scripts run them, against nodes in this process. */
import { rename } from 'node:fs/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { renderPartition, renderPartitions } from '../../src/cli/reports/partition-report.js';
import { remarksOf } from '../../src/cli/reports/status-report.js';
import { systemEnvironment } from '../../src/system/environment.js';
import { Admin } from '../../src/main.js';
import { FrameType } from '../../src/rpc/protocol.js';
import { FakeCluster, type FakeRequest } from '../client/fake-cluster.js';
import { freePorts, startCluster, until } from '../cluster/harness.js';
import { varve } from './varve.js';

/** A replacement polls an unreachable node every 250 ms for 10 s. The next one gets a clock that gains 5 s in each pause. */
function skipPausesOfReplace(brokers: string[]): void {
  let skippedMs = 0;
  const after = (ms, task) => {
    if (ms === 250) skippedMs += 5000;
    return setTimeout(task, ms);
  };
  const environment = { ...systemEnvironment, after, monotonic: () => performance.now() + skippedMs };
  const admin = new Admin({ brokers, requestTimeoutMs: 3_600_000 }, { environment });
  onTestFinished(() => admin.close());
  vi.spyOn(Admin.prototype, 'replaceNode').mockImplementationOnce((...args) => admin.replaceNode(...args));
}

test('exit codes distinguish a healthy, an unhealthy and an unreachable cluster', async () => {
  const cluster = await startCluster(3);
  const leader = await cluster.leader();
  for (const topic of ['events', '__controller', '__positions']) {
    await cluster.leader(topic);
    await cluster.settled(topic);
  }
  const broker = ['--broker', cluster.brokers.join(',')];
  const [transferee, other] = [1, 2, 3].filter((id) => id !== leader) as [number, number];
  expect(await varve('partition', 'list', ...broker)).toMatchObject({
    code: 0,
    stdout: expect.stringContaining('events-0'),
  });
  expect((await varve('partition', 'list', '--unhealthy', ...broker)).stdout).toBe(
    'no problems: 3 partitions healthy\n',
  );
  expect(await varve('partition', 'transfer', 'events-0', '--to', `${transferee}`, ...broker)).toMatchObject({
    code: 0,
    stdout: `node ${transferee} leads events-0\n`,
  });
  expect(await varve('partition', 'delete-records', 'events-0', '--before', '1', ...broker)).toMatchObject({
    code: 0,
    stdout: 'events-0 starts at offset 1\n',
  });
  await cluster.stopNode(other);
  const described = await varve('partition', 'describe', 'events-0', '--json', ...broker);
  expect(described.code).toBe(1);
  expect(JSON.parse(described.stdout)).toMatchObject({
    leader: transferee,
    advice: [expect.stringMatching(`node ${other} is unreachable .*: start it`)],
  });
  expect(await varve('partition', 'describe', 'events-9', ...broker)).toMatchObject({ code: 2 });
  expect(await varve('partition', 'move', 'events-0', '--to', '1,9', ...broker)).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/^varve: CHANGE_FAILED: .*node 9 is unreachable/),
  });
  expect(await varve('partition', 'move', 'events-0', '--to', '1', '--throttle', '1KiB', ...broker)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('invalid throttle 1024: expected an integer of at least 1048576 bytes per second'),
  });
  expect(await varve('node', 'drain', '1', '--throttle', '1KiB', ...broker)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('invalid throttle 1024: expected an integer of at least 4194304 bytes per second'),
  });
  expect(await varve('node', 'replace', '9', ...broker)).toMatchObject({
    code: 1,
    stderr: 'varve: CHANGE_FAILED: node 9 has no replica of any partition\n',
  });
  skipPausesOfReplace(cluster.brokers);
  expect((await varve('node', 'replace', `${other}`, ...broker)).stdout).toMatch(
    /^events-0: FAILED: node \d is unreachable/m,
  );
  await rename(cluster.directoryOf(other), `${cluster.directoryOf(other)}.old`);
  const stranger = await cluster.startNode(other);
  await until('it has heard who the replicas are', () => {
    return stranger.status().partitions[0]!.membership.configuration.voters.length > 0;
  });
  const { host, port } = cluster.peers[other - 1]!;
  expect((await varve('status', '--broker', `${host}:${port}`)).stdout).toContain(`"varve node replace ${other}"`);
  expect((await varve('partition', 'describe', 'events-0', ...broker)).stdout).toContain(
    `"varve node replace ${other} ${broker.join(' ')}"`,
  );
});

test('list says what to check when no node answers', async () => {
  const [port] = await freePorts(1);
  expect(await varve('partition', 'list', '--broker', `127.0.0.1:${port}`)).toMatchObject({
    code: 2,
    stderr: expect.stringMatching(/^varve: CONNECTION_LOST: .* Is the node running/),
  });
});

test('status reports the current state, not the state at startup', async () => {
  const cluster = await startCluster(1);
  await cluster.leader();
  const status = cluster.node(1).status();
  const partition = status.partitions[0]!;
  const recovered = { ...partition, recovery: { ...partition.recovery, mayHaveForgotten: true } };
  expect(remarksOf(recovered, status)).toEqual([]);
  expect(remarksOf({ ...recovered, forgetful: true }, status)).toEqual([
    expect.stringMatching(/^may have lost unflushed data/),
  ]);
});

test('the tables say in plain words that a replica may have lost data', () => {
  const replicas = [{ node: 1, role: 'voter', state: 'forgetful', logEnd: 0, lastEpoch: 0, behind: 0, directory: 'd' }];
  const partition = { topic: 't', partition: 0, leader: 0, logStart: 0, highWatermark: 0, replicas, advice: [] };
  expect(renderPartition(partition)).toContain('may have lost data');
  expect(renderPartitions([partition])).toContain('1 (may have lost data)');
});

test('partition list queries all partitions concurrently, so a hanging node causes only one wait', async () => {
  const cluster = await FakeCluster.open(1, { t: 5 });
  onTestFinished(() => cluster.close());
  const waiting: FakeRequest[] = [];
  cluster.intercept = (request) => {
    if (request.type !== FrameType.DescribeReplica) return false;
    // No request is answered until all five have arrived.
    if (waiting.push(request) === 5) for (const { proceed } of waiting) proceed();
    return true;
  };
  await varve('partition', 'list', '--broker', cluster.brokers.join(','));
  expect(waiting.map(({ header }) => header[1])).toEqual([0, 1, 2, 3, 4]);
});

test('a client without rights on any topic gets an empty list', async () => {
  const cluster = await FakeCluster.open(1, {});
  onTestFinished(() => cluster.close());
  const broker = ['--broker', cluster.brokers.join(',')];
  expect(await varve('partition', 'list', '--json', ...broker)).toEqual({ code: 0, stdout: '[]\n', stderr: '' });
  expect(await varve('partition', 'list', '--topic', 'events', ...broker)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('the cluster has no topic "events"'),
  });
});

test("status, doctor, --unhealthy and can-stop all name a node's reason for not being ready", async () => {
  // An election on a busy machine would be another reason, and change the exit code of status.
  const cluster = await startCluster(3, { heartbeatMs: 200, electionMs: 5000 });
  for (const topic of ['events', '__controller', '__positions']) await cluster.leader(topic);
  const run = (line: string) => varve(...line.split(' '), '--broker', cluster.brokers[0]);
  await until('a node can be stopped', async () => (await run('node can-stop 2')).code === 0);
  cluster.node(1).addReadinessCheck(() => ({ reasons: ['the cache is cold'] }));
  const lines = ['status', 'doctor --wait 0', 'partition list --unhealthy', 'node can-stop 2'];
  for (const [i, line] of lines.entries())
    expect(await run(line)).toMatchObject({ code: Math.min(i, 1), stdout: expect.stringContaining('cache is cold') });
  expect((await run('node can-stop 9')).code).toBe(2);
});
