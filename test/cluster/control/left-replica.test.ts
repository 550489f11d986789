/** What a node does with its replica after the partition was moved to other nodes. */
import { expect, test } from 'vitest';
import { type LeftReplica, mayGo } from '../../../src/cluster/control/left-replica.js';
import type { Configuration, Member } from '../../../src/raft/types.js';
import { write } from '../accidents.js';
import { batchOf, simulateCluster, until, withNewNode } from '../harness.js';
import { NO_QUEUES, SimulatedCluster } from '../simulated-cluster.js';

const member = (id: number): Member => ({ id, directory: `d${id}` });
const of = (...ids: number[]): Configuration => ({ voters: ids.map(member), outgoing: [], learners: [] });
const self = member(3);

test.each<[string, boolean, Partial<LeftReplica>, number[]]>([
  ['may go', true, {}, [1, 2, 4]],
  ['stays where it is a replica', false, {}, [1, 2, 3]],
  ['stays while it leads', false, { isLeader: true }, [1, 2, 4]],
  ['stays when it has heard of a later term', false, { term: 6 }, [1, 2, 4]],
  [
    'stays when it was taken in again',
    false,
    { membership: { offset: 101, configuration: of(1, 2, 3), committed: false } },
    [1, 2, 4],
  ],
  ['stays when it was alone once', false, { configurations: [of(3), of(1, 2, 3)] }, [1, 2, 4]],
])('a replica that may have been moved away %s', (_, expected, more, replicas) => {
  const replica: LeftReplica = {
    term: 5,
    isLeader: false,
    membership: { offset: 50, configuration: of(1, 2, 3), committed: true },
    configurations: [of(1, 2, 3)],
    ...more,
  };
  const placement = { term: 5, offset: 100, replicas: replicas.map((id) => [id, `d${id}`] as const) };
  expect(mayGo(replica, placement, self)).toBe(expected);
});

test('a node deletes its replica of a partition that was moved away, and can host it again', async () => {
  const cluster = await simulateCluster(3);
  const client = await cluster.client(await cluster.leader());
  for (const value of ['a', 'b', 'c']) await client.produce(batchOf(value));
  const admin = await withNewNode(cluster, 4);

  const left = await cluster.leader();
  const others = [1, 2, 3].filter((id) => id !== left);
  await admin.moveReplicas('events', 0, [...others, 4]);
  const isEmpty = (): boolean => cluster.node(left).replica('events', 0).log.end === 0;
  await until('it holds nothing', isEmpty);
  await cluster.stopNode(left);
  await cluster.startNode(left);
  expect(isEmpty()).toBe(true);

  await admin.moveReplicas('events', 0, [left, others[0]!]);
  await until('it has it all', () => !cluster.node(left).replica('events', 0).isAbstaining);
  await until('it leads', () =>
    admin.transferLeadership('events', 0, left).then(
      (leader) => leader === left,
      () => false,
    ),
  );
  const reader = await cluster.client(left);
  expect(await reader.readAll()).toEqual(['a', 'b', 'c']);
});

test('a replica that was moved away keeps its log, and says why, until every new replica has shown its copy', () =>
  SimulatedCluster.run(
    1,
    async (cluster) => {
      const admin = cluster.admin();
      await admin.createTopic('t', { assignments: [[1, 2, 3]] });
      await write(cluster, 't', 'a');
      await cluster.sleep(2000);
      cluster.sim(2).kill();
      await admin.moveReplicas('t', 0, [1, 2, 4]);
      await cluster.sleep(20_000);
      const { node } = cluster.sim(3);
      expect(node.replica('t', 0).log.end).toBeGreaterThan(0);
      expect(node.status().health.findings.find(({ code }) => code === 'replicas-kept').detail).toContain('node 2');
      cluster.sim(2).start();
      await cluster.until(() => node.replica('t', 0).log.end === 0);
    },
    NO_QUEUES,
    { size: 4 },
  ));
