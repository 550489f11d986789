// A node's judgment of its progress, and the answer to "may this node be stopped?".
import { rmSync } from 'node:fs';
import { expect, onTestFinished, test, vi } from 'vitest';
import { checkStop } from '../../../src/cluster/node/stop-check.js';
import { ProgressWatch } from '../../../src/cluster/health/progress-watch.js';
import { healthOf, worded } from '../../../src/cluster/reported-health.js';
import { judgeStop } from '../../../src/cluster/stop-verdict.js';
import { RunningMachine } from '../../../src/machine/running-machine.js';
import { Producer } from '../../../src/main.js';
import { FAST_DISK } from '../../../torture/sim/sim-machine.js';
import { simulateCluster, sleep } from '../harness.js';
import { NO_QUEUES, SimulatedCluster } from '../simulated-cluster.js';

const HEALTHY = { reasons: [], warnings: [] };

function withProducer(scenario) {
  const run = async (cluster: SimulatedCluster) => {
    const producer = new Producer(...cluster.client());
    const send = () => producer.send({ topic: 'events', value: Buffer.alloc(5000) });
    await send();
    await cluster.sleep(3000);
    const leader = cluster.nodes.find(({ node }) => node.replica('events', 0).mayRead);
    await scenario({ cluster, send, leader, followers: cluster.nodes.filter((each) => each !== leader) });
  };
  return SimulatedCluster.run(1, run, NO_QUEUES);
}

test('under load with a slow disk, all nodes are healthy and each may be stopped', () =>
  withProducer(async ({ cluster, send, followers }) => {
    followers[0].machine.disk = { ...FAST_DISK, syncMinMs: 30, syncMaxMs: 30 };
    const end = cluster.now + 30_000;
    const load = (async () => {
      while (cluster.now < end) await Promise.all([send(), cluster.sleep(200)]);
    })();
    await cluster.sleep(26_000);
    for (const { node } of cluster.nodes) expect(node.status().health).toEqual(HEALTHY);
    const verdicts = await Promise.all(cluster.nodes.map(({ node }) => checkStop(node)));
    expect(verdicts.flatMap(({ reasons }) => reasons)).toEqual([]);
    await load;
  }));

test('a follower whose fsync hangs does not count even while it is ready, and its leader reports it', () =>
  withProducer(async ({ cluster, send, leader, followers: [hung, other] }) => {
    hung.machine.disk = { ...FAST_DISK, syncMinMs: 40_000 };
    await send();
    expect((await checkStop(other.node)).reasons.join()).toContain(`node ${hung.id} is not ready: its disk has not`);
    expect(hung.node.status().health.reasons).toEqual([]);
    expect((await checkStop(other.node, hung.id)).canStop).toBe(true);
    await cluster.sleep(25_000);
    expect(leader.node.status().health).toMatchObject({
      reasons: [],
      warnings: [expect.stringContaining(`node ${hung.id} is connected and behind`)],
    });
    expect((await checkStop(other.node)).reasons.join()).toContain(`node ${hung.id} is not ready: no fsync`);
    hung.machine.disk = FAST_DISK;
    await cluster.sleep(60_000);
    for (const { node } of cluster.nodes) expect(node.status().health).toEqual(HEALTHY);
  }));

test('in an idle cluster, a hung fsync forbids the stop of another node before anybody has noticed it', () =>
  withProducer(async ({ cluster, leader, followers: [hung, other] }) => {
    hung.machine.disk = { ...FAST_DISK, syncMinMs: 40_000 };
    expect((await checkStop(leader.node, other.id)).reasons.join()).toContain('has not completed a test write');
    for (const { node } of cluster.nodes) expect(node.status().health).toEqual(HEALTHY);
    expect((await checkStop(leader.node, hung.id)).canStop).toBe(true);
  }));

test('in an idle cluster, a path that drops large packets forbids the stop of the third node', () =>
  withProducer(async ({ cluster, leader, followers: [one, other] }) => {
    cluster.link(one.id, other.id).mtu = 1400;
    expect((await checkStop(leader.node)).reasons.join()).toContain('records do not pass between them');
    expect((await checkStop(leader.node, one.id)).canStop).toBe(true);
  }));

test('while a leader cannot commit, only its own node may be stopped, before anybody has noticed it', () =>
  withProducer(async ({ cluster, send, leader, followers }) => {
    leader.node.replica('events', 0).holdCommits(true);
    send().catch(() => {});
    await cluster.sleep(100);
    expect((await checkStop(followers[0].node)).reasons).toEqual([
      `events-0: the leader, node ${leader.id}, has not committed its records`,
    ]);
    expect(leader.node.status().health).toEqual(HEALTHY);
    expect((await checkStop(leader.node)).canStop).toBe(true);
  }));

test('a leader whose commits stand still says so', () =>
  withProducer(async ({ cluster, send, followers }) => {
    for (const { machine } of followers) machine.disk = { ...FAST_DISK, syncMinMs: 60_000 };
    send().catch(() => {});
    await cluster.sleep(28_000);
    const warnings = cluster.nodes.flatMap(({ node }) => node.status().health.warnings);
    expect(warnings.join()).toContain('events-0 committed nothing');
  }));

test('while one node is down or has an empty disk, only that node may be stopped', async () => {
  const cluster = await simulateCluster(3);
  await sleep(3000);
  await cluster.stopNode(3);
  await sleep(3000);
  const ask = (id) => checkStop(cluster.node(1), id);
  expect((await ask(2)).reasons).toEqual([
    expect.stringMatching(/^__controller-0, __\w+-0, events-0: 1 of 3 .*node 3 does not answer/),
  ]);
  expect((await ask(3)).canStop).toBe(true);
  rmSync(cluster.directoryOf(3), { recursive: true });
  await cluster.startNode(3);
  await sleep(3000);
  expect((await ask(2)).reasons.join()).toContain('node 3 has a new disk');
  await cluster.admin().replaceNode(3);
  await sleep(3000);
  expect((await ask(2)).reasons).toEqual([]);
  await expect(ask(9)).rejects.toThrow('node 9 is not in the cluster');
});

test.each([{ replicas: 1 }, { replicas: 2 }, { minInSyncReplicas: 3 }])(
  'a topic with %o forbids the stop of its nodes, unless its outage is accepted',
  async (settings) => {
    const cluster = await simulateCluster(3, { topics: [] });
    const admin = cluster.admin();
    await admin.createTopic('events', settings);
    const id = await admin.waitForLeader('events', 0);
    await sleep(1000);
    expect((await checkStop(cluster.node(id))).reasons).toEqual([expect.stringMatching(/^events-0: too few replicas/)]);
    const accepted = await checkStop(cluster.node(id), id, { allowOffline: true });
    expect(accepted).toMatchObject({ canStop: true, warnings: ['events-0: no writes until the node is back'] });
  },
);

test('what is unknown, and remaining nodes that cannot reach each other, forbid a stop', async () => {
  const cluster = await simulateCluster(3);
  expect(judgeStop([1], { statuses: [cluster.node(2).status()], topics: [] }).canStop).toBe(false);
  await sleep(3000);
  const statuses = cluster.nodes.map((node) => node.status());
  const reasons = (survey) =>
    judgeStop([1], { statuses, topics: [], ...survey }, { allowOffline: true }).reasons.join();
  expect(reasons({})).toBe('');
  expect(reasons({ statuses: statuses.map(({ health, ...old }) => old) })).toBe('');
  expect(reasons({ statuses: [] })).toContain('no node has answered');
  expect(reasons({ topics: [{ name: 'lost', partitions: [{ replicas: [1] }] }] })).toContain('lost-0: no leader');
  const cut = statuses.map((each) => ({ ...each, peers: each.peers.filter(({ nodeId }) => nodeId === 1) }));
  const ahead = ({ role, logEnd, ...replica }) => ({ ...replica, role, logEnd: logEnd + Number(role === 'leader') });
  const behind = statuses.map((each) => ({ ...each, controller: ahead(each.controller) }));
  expect(reasons({ statuses: behind })).toContain('has not caught up');
  expect(reasons({ statuses: cut })).toContain('not connected to each other');
});

test('a stop needs a majority of the outgoing voters too, and the word of the latest leader', async () => {
  const cluster = await simulateCluster(3);
  await sleep(3000);
  const reasons = (change) => {
    const statuses = cluster.nodes.map((node) => node.status());
    for (const { partitions } of statuses) Object.assign(partitions[0], change(partitions[0]));
    return judgeStop([1], { statuses, topics: [] }).reasons.join();
  };
  expect(reasons(() => ({}))).toBe('');
  const moving = ({ membership: { configuration } }) => {
    const outgoing = [...configuration.voters.filter(({ id }) => id !== 3), { id: 4, directory: 'gone' }];
    return { membership: { configuration: { ...configuration, outgoing } } };
  };
  expect(reasons(moving)).toMatch(/^events-0: 1 of 3 .*node 4 does not answer/);
  expect(reasons(({ role, term }) => ({ term: role === 'leader' ? term : term + 1 }))).toContain('events-0: no leader');
});

test('a readiness check may read the status, which shows its result', async () => {
  const node = (await simulateCluster(1)).node(1);
  node.addReadinessCheck(() => ({ warnings: [`node ${node.status().nodeId}`] }));
  expect(node.status().health.warnings).toEqual(['node 1']);
});

test('a state machine that stands still is a warning, and that of the controller makes the node unready', () => {
  const [controller, shard] = ['__controller-0', 'shard-0'].map((name) => {
    return { name, isMachine: true, log: { topic: name.slice(0, -2), highWatermark: 100 } };
  });
  let applied = 0;
  const applying = new Set([controller, shard]);
  const watch = new ProgressWatch();
  const plane = { applying, machines: { get: () => ({ next: applied }) } };
  const after = (step: number) => {
    for (let i = 0; i < 6; i++, applied += step) watch.sample(plane, []);
    return healthOf(watch.findings.map(worded));
  };
  expect(after(1)).toEqual(HEALTHY);
  expect(after(0)).toMatchObject({
    reasons: [expect.stringContaining('metadata changes have not been applied')],
    warnings: [expect.stringContaining('of shard-0 have applied nothing')],
  });
  applied = 100;
  expect([after(0), applying.size]).toEqual([HEALTHY, 0]);
});

test("an idle state machine is not sampled, and is watched again from its log's next commit on", () =>
  withProducer(async ({ cluster, leader }) => {
    await cluster.sleep(10_000);
    const next = vi.spyOn(RunningMachine.prototype, 'next', 'get');
    const end = vi.spyOn(leader.node.replica('events', 0), 'highWatermark', 'get');
    onTestFinished(() => next.mockRestore());
    await cluster.sleep(10_000);
    expect(end).not.toHaveBeenCalled();
    next.mockReturnValue(0);
    await cluster.sleep(26_000);
    expect(leader.node.status().health).toEqual(HEALTHY);
    await leader.node.cluster.createTopic('more');
    await cluster.sleep(26_000);
    expect(leader.node.status().health.reasons.join()).toContain('metadata changes have not been applied');
  }));
