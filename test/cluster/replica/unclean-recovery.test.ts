// Replicas that lost data, and unclean recovery.
import { rmSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import type { Admin } from '../../../src/client/admin/admin.js';
import { staticTopicId } from '../../../src/cluster/control/topic-id.js';
import { decodeConfiguration } from '../../../src/cluster/wire/control-batches.js';
import { batchOf, simulateCluster, sleep, type TestCluster, until } from '../harness.js';

function openStore(cluster: TestCluster, id: number) {
  const { dataDirectory, store } = cluster.optionsOf(id);
  return cluster.runtime.storage.openStore(dataDirectory, store);
}

/**
 * Regression: a voter with a wiped data directory kept its identity. It elected a node that had missed all records, which lost
 * records that two voters had acknowledged.
 */
test('a wiped voter does not count under its old directory id, rejoins as a learner, and is promoted', async () => {
  const cluster = await simulateCluster(3);
  const leader = await cluster.leader();
  const [behind, emptied] = [1, 2, 3].filter((id) => id !== leader) as [number, number];
  await cluster.stopNode(behind);
  const client = await cluster.client(leader);
  await client.produce(batchOf('acknowledged by two'));
  await until('the follower has it durable', () => {
    const { log } = cluster.node(emptied).replica('events', 0);
    return log.durable === cluster.node(leader).replica('events', 0).log.end;
  });
  await cluster.stopNode(emptied);
  await cluster.stopNode(leader);
  rmSync(cluster.directoryOf(emptied), { recursive: true });

  const [, stranger] = await Promise.all([cluster.startNode(behind), cluster.startNode(emptied)]);
  await until('the emptied node knows that it is a stranger', () =>
    cluster.events.some(({ node, event }) => node === emptied && event === 'stranger'),
  );
  const asked = () =>
    cluster
      .node(behind)
      .status()
      .peers.every(({ nodeId, control }) => control === (nodeId === emptied));
  await until('the other one is connected to it alone', asked);
  await until('it asks for votes', () => cluster.node(behind).replica('events', 0).role === 'pre-candidate');
  // The two running nodes have none of the acknowledged records, so they must elect no leader. No event signals that, so wait until
  // five elections could have been won.
  await sleep(2000);
  expect(cluster.replicas().some((replica) => replica.isLeader)).toBe(false);

  await cluster.startNode(leader);
  const again = await cluster.leader();
  const reader = await cluster.client(again);
  expect(await reader.readAll()).toEqual(['acknowledged by two']);

  const replica = cluster.node(again).replica('events', 0);
  const { voters } = replica.membership.configuration;
  const newcomer = { id: emptied, directory: stranger.status().directoryId };
  const old = voters.find(({ id }) => id === emptied)!;
  expect(old.directory).not.toBe(newcomer.directory);
  const staying = voters.filter(({ id }) => id !== emptied);
  await replica.changeMembership({ voters: staying, learners: [newcomer] });
  await replica.changeMembership({ voters: [...staying, newcomer], learners: [] });
  await reader.produce(batchOf('with the new voter'));
  await cluster.settled();
  for (const { log } of cluster.replicas()) {
    const stored = log.configurations.map(({ value }) => decodeConfiguration(value, 'here'));
    expect(stored[0]!.voters).toEqual(voters);
    expect(stored.at(-1)).toEqual({ voters: [...staying, newcomer], outgoing: [], learners: [] });
  }
});

/**
 * Two regressions in partitions that began with one replica. A sole initial voter that discarded its log after an unclean
 * recovery elected itself again from offset 0, so two leaders accepted records. And a new replica whose high watermark exceeded
 * the only voter's log after a power cut stayed inactive, so the move never finished.
 */
describe('only replica that may have lost unflushed data', () => {
  const NOTHING = Buffer.alloc(0);

  interface Founded {
    readonly cluster: TestCluster;
    readonly admin: Admin;
    /** The partition's sole initial voter. */
    readonly founder: number;
    readonly others: readonly number[];
    readonly topicId: string;
  }

  async function foundedAlone(nodes: number): Promise<Founded> {
    const cluster = await simulateCluster(nodes, { topics: [] });
    const admin = cluster.admin();
    await admin.createTopic('events', { replicas: 1, flush: 'none' });
    const founder = await admin.waitForLeader('events', 0);
    const others = cluster.peers.map(({ id }) => id).filter((id) => id !== founder);
    const { topicId } = cluster.node(founder).replica('events', 0).log;
    await (await cluster.client(founder)).produce(batchOf('kept'));
    return { cluster, admin, founder, others, topicId };
  }

  function storedOn(cluster: TestCluster, id: number): Buffer {
    const { log } = cluster.node(id).replica('events', 0);
    return Buffer.concat(log.viewsFrom(0, 2 ** 20).views);
  }

  /** Simulates a power cut under flush none that keeps the first records, the term and the vote. */
  async function keepsOnly(kept: Buffer, { cluster, topicId }: Founded, id: number, members?: Buffer): Promise<void> {
    const store = await openStore(cluster, id);
    const log = await store.openLog('events', 0, { topicId, replicated: true, flush: 'none' });
    const { term, vote } = log.hardState;
    await log.giveUp(members);
    if (kept.length > 0) log.appendReplicated(kept, 0, kept.length, term);
    await new Promise<void>((resolve) => log.saveHardState({ term, vote, forgot: term }, resolve));
    await store.close();
  }

  test('a sole initial voter that discards its log after an unclean recovery follows the new leader', async () => {
    const founded = await foundedAlone(3);
    const { cluster, admin, founder, others } = founded;
    await admin.moveReplicas('events', 0, [founder, ...others]);
    await cluster.settled();
    const kept = storedOn(cluster, founder);
    await (await cluster.client(await cluster.leader())).produce(batchOf('lost'));
    await cluster.settled();

    await cluster.stopAll();
    for (const id of others) await keepsOnly(kept, founded, id);
    for (const id of others) await cluster.startNode(id, { uncleanRecovery: 'longest-log' });
    await (await cluster.client(await cluster.leader())).produce(batchOf('new'));
    await cluster.startNode(founder, { uncleanRecovery: 'longest-log' });
    await until('it has given its log up', () =>
      cluster.events.some(({ node, event }) => node === founder && event === 'log-given-up'),
    );
    await cluster.settled();
    expect(await (await cluster.client(await cluster.leader())).readAll()).toEqual(['kept', 'new']);
    expect(cluster.events.filter(({ event }) => event === 'fatal')).toEqual([]);
  });

  test('a sole initial voter that has discarded its log does not elect itself after a restart', async () => {
    const founded = await foundedAlone(3);
    const { cluster, admin, founder, others } = founded;
    await admin.moveReplicas('events', 0, [founder, ...others]);
    const { value } = cluster.node(founder).replica('events', 0).log.configurations.at(-1)!;
    await cluster.stopAll();
    await keepsOnly(NOTHING, founded, founder, value);

    const node = await cluster.startNode(founder);
    // No event signals that no leader was elected, so wait until five elections could have been won.
    await sleep(2000);
    const { role, isAbstaining } = node.replica('events', 0);
    expect({ role, isAbstaining }).toEqual({ role: 'follower', isAbstaining: true });
  });

  test("a new replica adopts the only voter's log, even if that ends below its own high watermark", async () => {
    const founded = await foundedAlone(2);
    const { cluster, admin, founder, others } = founded;
    const [newcomer] = others as [number];
    const only = cluster.node(founder).replica('events', 0);
    const { voters } = only.membership.configuration;
    const { directoryId: directory } = cluster.node(newcomer).status();
    await only.changeMembership({ voters, learners: [{ id: newcomer, directory }] });
    const kept = storedOn(cluster, founder);
    await (await cluster.client(founder)).produce(batchOf('lost'));
    await until('the new replica is there', () => cluster.node(newcomer).status().partitions.length > 0);
    await cluster.settled();

    await cluster.stopNode(founder);
    await keepsOnly(kept, founded, founder);
    await cluster.startNode(founder);
    await (await cluster.client(await cluster.leader())).produce(batchOf('new'));
    await admin.moveReplicas('events', 0, [newcomer]);
    expect(await admin.waitForLeader('events', 0)).toBe(newcomer);
    expect(await (await cluster.client(newcomer)).readAll()).toEqual(['kept', 'new']);
  });
});

/**
 * After an unclean recovery, a replica's high watermark may exceed the new leader's log. With the operator's consent, it discards
 * its log for the leader's instead of stopping its node at every start.
 */
describe('unclean recovery below a high watermark', () => {
  /** Simulates a power cut under flush none that loses all records, but keeps the term and the vote. */
  async function forgetsAll(cluster: TestCluster, id: number): Promise<void> {
    const store = await openStore(cluster, id);
    const log = await store.openLog('events', 0, { topicId: staticTopicId('test', 'events'), replicated: true });
    const { term, vote } = log.hardState;
    await log.giveUp();
    await new Promise<void>((resolve) => log.saveHardState({ term, vote, forgot: term }, resolve));
    await store.close();
  }

  test("a replica adopts the recovered leader's log, even if that ends below its own high watermark", async () => {
    const cluster = await simulateCluster(3, { topics: [{ name: 'events', flush: 'none' }] });
    const client = await cluster.client(await cluster.leader());
    await client.produce(batchOf('lost', 'lost too'));
    await cluster.settled();
    await cluster.stopAll();
    for (const id of [1, 2]) await forgetsAll(cluster, id);

    for (const id of [1, 2]) await cluster.startNode(id, { uncleanRecovery: 'longest-log' });
    const reader = await cluster.client(await cluster.leader());
    await reader.produce(batchOf('new'));
    await cluster.startNode(3, { uncleanRecovery: 'longest-log' });
    await until('node 3 has given its log up', () =>
      cluster.events.some(({ node, event }) => node === 3 && event === 'log-given-up'),
    );
    await cluster.settled();
    const { log } = cluster.node(3).replica('events', 0);
    const { records } = await log.read(0);
    expect(records.map(({ value }) => String(value))).toEqual(['new']);
    await until('it votes and counts again', () => !cluster.node(3).status().partitions[0]!.forgetful);
    expect(cluster.events.filter(({ event }) => event === 'fatal')).toEqual([]);
  });

  /** Nodes 1 and 2 have lost the records of "events", and node 3, which has them, is down. */
  async function offline(): Promise<TestCluster> {
    const cluster = await simulateCluster(3, { topics: [{ name: 'events', flush: 'none' }] });
    await cluster.node(1).cluster.sync();
    await (await cluster.client(await cluster.leader())).produce(batchOf('lost', 'lost too'));
    await cluster.settled();
    await cluster.stopAll();
    for (const id of [1, 2]) await forgetsAll(cluster, id);
    for (const id of [1, 2]) await cluster.startNode(id);
    await cluster.node(1).cluster.sync();
    expect(cluster.replicas().map(({ isAbstaining }) => isAbstaining)).toEqual([true, true]);
    return cluster;
  }

  test('the topic setting allows unclean recovery without a restart, also for a replica that was down when it was set', async () => {
    const cluster = await offline();
    await cluster.node(1).cluster.alterTopic('events', { uncleanRecovery: 'longest-log' });
    await (await cluster.client(await cluster.leader())).produce(batchOf('new'));
    await cluster.startNode(3);
    await until('node 3 has given its log up', () =>
      cluster.events.some(({ node, event }) => node === 3 && event === 'log-given-up'),
    );
    await cluster.settled();
    const { records } = await cluster.node(3).replica('events', 0).log.read(0);
    expect(records.map(({ value }) => String(value))).toEqual(['new']);
  });

  test('a broker can request one unclean recovery, while a majority is reachable', async () => {
    const cluster = await offline();
    const { cluster: admin } = cluster.node(1);
    await admin.electUnclean('events', 0);
    expect(cluster.events.filter(({ event }) => event === 'unclean-recovery')).not.toEqual([]);
    await cluster.stopNode(2);
    await until('it has no leader', () => cluster.node(1).partition('events', 0).leader === 0);
    await expect(admin.electUnclean('events', 0)).rejects.toMatchObject({ code: 'NOT_ENOUGH_NODES' });
  });

  test('a replica that was left out of it is fenced until its own node allows unclean recovery, and that node keeps running', async () => {
    const topics = [{ name: 'events', flush: 'none' as const }, { name: 'others' }];
    const cluster = await simulateCluster(3, { topics });
    const client = await cluster.client(await cluster.leader());
    await client.produce(batchOf('lost', 'lost too'));
    await cluster.settled();
    await cluster.stopAll();
    for (const id of [1, 2]) await forgetsAll(cluster, id);
    for (const id of [1, 2]) await cluster.startNode(id, { uncleanRecovery: 'longest-log' });
    await (await cluster.client(await cluster.leader())).produce(batchOf('new'));

    await cluster.startNode(3);
    const wasSaid = (event: string): boolean => cluster.events.some((one) => one.node === 3 && one.event === event);
    await until('the replica is fenced', () => wasSaid('fenced'));
    const stateOf = (topic: string) =>
      cluster
        .node(3)
        .status()
        .partitions.find((one) => one.topic === topic)!;
    expect(stateOf('events').stopped).toMatch(/the leader's log lacks records.*uncleanRecovery 'longest-log'/);
    await until('the other partition has a leader here', () => stateOf('others').leader !== 0);
    expect(stateOf('others').stopped).toBe('');

    await cluster.stopNode(3);
    await cluster.startNode(3, { uncleanRecovery: 'longest-log' });
    await until('node 3 has given its log up', () => wasSaid('log-given-up'));
    await cluster.settled();
    expect(cluster.events.filter(({ event }) => event === 'fatal')).toEqual([]);
  });
});
