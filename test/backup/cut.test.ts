// The consistent cut that a backup copies, and the pause of commits (the hold) during which it is taken.
import { expect, test } from 'vitest';
import { CUT_CHANNEL, type Cut } from '../../src/cluster/session/backup-cut.js';
import { batchOf, simulateCluster, type TestCluster, until } from '../cluster/harness.js';
import { sized } from '../size.js';

const ask = (cluster: TestCluster, node: number, ...request: string[]) =>
  cluster.node(node).channel(CUT_CHANNEL).request(node, request);

async function takeCut(cluster: TestCluster, node: number): Promise<number[]> {
  let cut: Cut | undefined;
  await until('a cut is taken', async () => {
    cut = (await ask(cluster, node, 'cut').catch(() => undefined)) as Cut | undefined;
    return cut !== undefined;
  });
  return cut!.find(([topic]) => topic === 'events')![2].map(([, end]) => end);
}

test('a cut under load that includes a write also includes every write acknowledged before it', async () => {
  const partitions = sized(3, 6);
  const cluster = await simulateCluster(3, {
    topics: [{ name: 'events', partitions }],
    heartbeatMs: 200,
    electionMs: 2000,
  });
  const writes: { partition: number; offset: number }[] = [];
  let isWriting = true;
  for (let partition = 0; partition < partitions; partition++) await cluster.leader('events', partition);
  const writing = (async () => {
    for (let partition = 0; isWriting; partition = (partition + 1) % partitions) {
      const target = cluster.node(1).partition('events', partition, { forward: true });
      writes.push({ partition, offset: (await target.append(batchOf('x'))).baseOffset });
    }
  })();
  const cuts: number[][] = [];
  for (let i = 0; i < sized(6, 12); i++) {
    const before = writes.length;
    await until('there are more writes', () => writes.length > before);
    cuts.push(await takeCut(cluster, 1 + (i % 3)));
    expect(writes.slice(0, before).every(({ partition, offset }) => offset < cuts[i]![partition]!)).toBe(true);
  }
  isWriting = false;
  await writing;
  for (const ends of cuts) {
    const isInCut = writes.map(({ partition, offset }) => Number(offset < ends[partition]!));
    expect(isInCut.join('')).toMatch(/^1+0*$/);
  }
});

test('an unreleased hold blocks commits until it expires, and is then invalid for a cut', async () => {
  const cluster = await simulateCluster(1);
  await cluster.leader();
  await cluster.settled();
  const [replica] = cluster.replicas();
  const { highWatermark } = replica!;
  await ask(cluster, 1, 'hold', 'lost');
  const appended = cluster.node(1).partition('events', 0).append(batchOf('x'));
  await expect(ask(cluster, 1, 'hold', 'other')).rejects.toMatchObject({ code: 'OVERLOADED' });
  await replica!.log.flush();
  replica!.pass();
  expect([replica!.log.durable, replica!.highWatermark]).toEqual([highWatermark + 1, highWatermark]);
  await appended;
  expect(await ask(cluster, 1, 'release', 'lost')).toEqual([]);
});

test('a leader that cannot confirm its leadership reports no offset for a cut, and the error names the partition', async () => {
  const cluster = await simulateCluster(3);
  const leader = await cluster.leader();
  await ask(cluster, leader, 'hold', 'a');
  expect(await cluster.leaveAlone(leader, () => ask(cluster, leader, 'release', 'a'))).toEqual([]);
  await expect(ask(cluster, leader, 'cut')).rejects.toThrow(/-0 has no leader that responds/);
});

test('a consistent cut can be taken while a node is down', async () => {
  const cluster = await simulateCluster(3);
  const { baseOffset } = await cluster
    .node(await cluster.leader())
    .partition('events', 0)
    .append(batchOf('x'));
  await cluster.stopNode(await cluster.leader());
  const [end] = await takeCut(cluster, cluster.nodes[0]!.options.nodeId);
  expect(end).toBeGreaterThan(baseOffset);
});
