// Administrative requests that a node held, or that arrive a second time. The workload `operators` generates more of them.
import { setMaxListeners } from 'node:events';
import { expect, test } from 'vitest';
import { REMEDY_CHANNEL } from '../../../src/cluster/remedy.js';
import { CHANGE_WINDOW } from '../../../src/concurrency/change-origin.js';
import { pack, unpack } from '../../../src/machine/values.js';
import { FrameType } from '../../../src/rpc/protocol.js';
import { NO_QUEUES, SimulatedCluster } from '../simulated-cluster.js';

const OPTIONS = { ...NO_QUEUES, enforceAcls: 'off' };
const rule = { who: 'User:contractor', may: 'consume', on: 'topic', name: 'payroll', isPrefix: false };
const WAITING = { isAbandoned: false };

const followerOf = (cluster: SimulatedCluster) =>
  cluster.nodes.find(({ node, id }) => node.cluster.view.controller !== id).id;

/** Sends frames as a client with one identity would, to the node that the test names. */
async function callerOf(cluster: SimulatedCluster) {
  const client = cluster.clusterClient();
  await client.lookFor(1);
  const since = Math.floor(cluster.sim(1).node.environment.now());
  return (node: number, sequence: number, type: number, header: unknown[]) => {
    const identity = Buffer.from(JSON.stringify(['a'.repeat(24), since, sequence, sequence, []]));
    return client.link(node).request(type, header, 20_000, [identity]);
  };
}

test('a rule stays revoked when the node that was asked first is no longer cut off', async () => {
  const scenario = async (cluster: SimulatedCluster) => {
    const first = followerOf(cluster);
    const brokers = [first, ...[1, 2, 3].filter((id) => id !== first)].map((id) => `n${id}:1000`);
    cluster.isolate(first);
    for (const type of ['add-rule', 'remove-rule']) {
      const admin = cluster.admin({ brokers });
      await admin.changeAccess([{ type, rule }]);
      await admin.close();
    }
    cluster.heal();
    await cluster.sleep(10_000);
    expect((await cluster.admin().describeAccess()).rules).toEqual([]);
  };
  await SimulatedCluster.run(1, scenario, OPTIONS);
});

test('changes are applied, and only once, after clocks that were a year ahead have been corrected', async () => {
  const scenario = async (cluster: SimulatedCluster) => {
    const shiftClocks = async (days: number) => {
      for (const { machine } of cluster.nodes) machine.wallOffsetMs += days * 86_400_000;
      await cluster.sleep(3000);
    };
    const admin = cluster.admin();
    await shiftClocks(365);
    await admin.createTopic('ahead');
    await shiftClocks(-365);
    await admin.deleteTopic('ahead');

    const { node } = cluster.sim(followerOf(cluster));
    const origin = { ...WAITING, changeId: ['a'.repeat(24), Math.floor(node.environment.now()), 0, 0, []] };
    const add = () => node.access.change([{ type: 'add-rule', rule }], { origin });
    await add();
    expect((await admin.describeAccess()).rules).toHaveLength(1);
    await admin.changeAccess([{ type: 'remove-rule', rule }]);
    await add();
    expect((await admin.describeAccess()).rules).toEqual([]);

    // Two days beyond the log's time, the caller is forgotten and its copy is refused.
    await shiftClocks(367);
    await admin.createTopic('later');
    await expect(add()).rejects.toThrow('older than those that the cluster remembers');
    expect((await admin.describeAccess()).rules).toEqual([]);
  };
  await SimulatedCluster.run(1, scenario, OPTIONS);
});

test("a node drops an administrator's remedy whose client has gone", async () => {
  const scenario = async (cluster: SimulatedCluster) => {
    const remedies = cluster.sim(1).node.channel(REMEDY_CHANNEL);
    const found = (origin: object) => remedies.answer(pack(['found']), 0, { origin });
    await expect(found({ isAbandoned: true })).rejects.toMatchObject({ code: 'CHANGE_FAILED' });
    expect(unpack(await found(WAITING))).toBe(true);
  };
  await SimulatedCluster.run(1, scenario, OPTIONS);
});

test('a signal ends a change that waits for room in the window', async () => {
  const scenario = async (cluster: SimulatedCluster) => {
    const { node, id } = cluster.sim(followerOf(cluster));
    cluster.isolate(id);
    const [earlier, last] = [new AbortController(), new AbortController()];
    setMaxListeners(0, earlier.signal);
    let ended = 0;
    const create = (name: string, { signal }: AbortController) =>
      node.cluster.createTopic(name, {}, { signal }).catch(() => ended++);
    const calls = Array.from({ length: CHANGE_WINDOW }, (_, i) => create(`t${i}`, earlier));
    calls.push(create('last', last));
    await cluster.sleep(10);
    last.abort();
    await cluster.sleep(10);
    expect(ended).toBe(1);
    earlier.abort();
    await Promise.all(calls);
  };
  await SimulatedCluster.run(1, scenario, OPTIONS);
});

test('a client that gives up, and stays open, takes its change back from a node that is cut off', async () => {
  const scenario = async (cluster: SimulatedCluster) => {
    const first = followerOf(cluster);
    const admin = cluster.admin({ brokers: [`n${first}:1000`], requestTimeoutMs: 1000 });
    cluster.isolate(first);
    await expect(admin.changeAccess([{ type: 'add-rule', rule }])).rejects.toMatchObject({ code: 'TIMEOUT' });
    await cluster.sleep(100);
    cluster.heal();
    await cluster.sleep(10_000);
    expect((await cluster.admin().describeAccess()).rules).toEqual([]);
  };
  await SimulatedCluster.run(1, scenario, OPTIONS);
});

test('a repeat is answered without effect, and an earlier change is refused, after a snapshot and a restart', async () => {
  const scenario = async (cluster: SimulatedCluster) => {
    const [send, admin] = [await callerOf(cluster), cluster.admin()];
    const add = [[{ type: 'add-rule', rule }]];
    await send(1, 5, FrameType.ChangeAccess, add);
    await admin.changeAccess([{ type: 'remove-rule', rule }]);
    const leader = cluster.sim(cluster.sim(1).node.cluster.view.controller).node;
    const { start } = leader.replica('__controller', 0).log;
    // Large properties make the controller take a snapshot and trim its log.
    const properties = Object.fromEntries(Array.from({ length: 99 }, (_, i) => [`p${i}`, 'x'.repeat(4000)]));
    while (leader.replica('__controller', 0).log.start === start) await admin.alterTopic('events', { properties });
    await cluster.sleep(2000);
    for (const node of cluster.nodes) node.kill();
    for (const node of cluster.nodes) node.start();
    await admin.describeAccess();
    await cluster.sleep(3000);

    await send(2, 5, FrameType.ChangeAccess, add);
    await expect(send(3, 4, FrameType.ChangeAccess, add)).rejects.toThrow('its caller has made a later one');
    expect((await admin.describeAccess()).rules).toEqual([]);
  };
  await SimulatedCluster.run(1, scenario, OPTIONS);
});

test('a move or a removal of a node does not follow a later change of its caller', async () => {
  const scenario = async (cluster: SimulatedCluster) => {
    const [send, admin] = [await callerOf(cluster), cluster.admin()];
    await admin.createTopic('moved', { assignments: [[1]] });
    await admin.waitForLeader('moved', 0);
    await send(2, 9, FrameType.Command, [{ type: 'add-node', node: 7, host: 'n7', port: 1000 }]);
    const { directory } = (await admin.describeCluster()).nodes.find(({ id }) => id === 2);
    const outdated = 'its caller has made a later one';
    await expect(send(1, 8, FrameType.AssignReplicas, ['moved', 0, [[2, directory]], 0, false])).rejects.toThrow(
      outdated,
    );
    await expect(send(3, 7, FrameType.Command, [{ type: 'remove-node', node: 7 }])).rejects.toThrow(outdated);
    await cluster.sleep(5000);
    expect((await admin.describeTopics(['moved']))[0].partitions[0].replicas).toEqual([1]);
    expect(
      cluster
        .sim(1)
        .node.status()
        .peers.map(({ nodeId }) => nodeId),
    ).toContain(7);
  };
  await SimulatedCluster.run(1, scenario, OPTIONS);
});

test('a node stops retrying for a client that has gone, whatever the change', async () => {
  const scenario = async (cluster: SimulatedCluster) => {
    const admin = cluster.admin();
    await admin.createTopic('kept', { replicas: 3 });
    await admin.waitForLeader('kept', 0);
    await cluster.sleep(3000);
    const { leader } = (await admin.describeTopics(['kept']))[0].partitions[0];
    const { node, id } = cluster.nodes.find(
      (each) => each.id !== leader && each.id !== each.node.cluster.view.controller,
    );
    const before = await admin.describeTopics(['kept']);
    const origin = { ...WAITING };
    cluster.isolate(id);
    const calls = Promise.allSettled([
      node.cluster.createTopic('other', {}, { origin }),
      node.cluster.deleteTopic('kept', { origin }),
      node.cluster.alterTopic('kept', { retentionMs: 1 }, { origin }),
      node.cluster.addPartitions('kept', 2, { origin }),
      node.cluster.reassign('kept', 0, [leader], { origin }),
      node.cluster.transferLeadership('kept', 0, id, { origin }),
      node.access.change([{ type: 'add-rule', rule }], { origin }),
      node.quotas.change([{ user: 'bob', maxConnections: 1 }], { origin }),
    ]);
    await cluster.sleep(500);
    origin.isAbandoned = true;
    cluster.heal();
    expect((await calls).map(({ reason }) => reason?.code)).toEqual(Array(8).fill('CHANGE_FAILED'));
    await cluster.sleep(5000);
    expect(await admin.describeTopics(['kept'])).toEqual(before);
  };
  await SimulatedCluster.run(1, scenario, OPTIONS);
});

test("a client's deletion does not reach a topic that was created again while it waited, and works when it is repeated", async () => {
  const scenario = async (cluster: SimulatedCluster) => {
    const id = followerOf(cluster);
    const { node } = cluster.sim(id);
    await node.cluster.createTopic('orders');
    cluster.isolate(id);
    const deleted = node.cluster.deleteTopic('orders', { origin: WAITING }).catch((error) => error);
    const other = cluster.sim((id % 3) + 1).node;
    await other.cluster.deleteTopic('orders');
    await other.cluster.createTopic('orders', { replicas: 1 });
    cluster.heal();
    expect(await deleted).toMatchObject({ code: 'CHANGE_FAILED', message: expect.stringContaining('created again') });
    await node.cluster.deleteTopic('orders', { origin: WAITING });
    expect(node.cluster.view.topic('orders')).toBeUndefined();
  };
  await SimulatedCluster.run(1, scenario, OPTIONS);
});
