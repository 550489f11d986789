/** Membership changes under load: replicas are removed from nodes and added back. */
import { rmSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { Prng } from '../../harness/prng.js';
import { systemEnvironment } from '../../src/system/environment.js';
import { tcpTransport } from '../../src/rpc/transport.js';
import { CONTROLLER_TOPIC, POSITIONS_TOPIC } from '../../src/conventions/topic-name.js';
import { MovedTopics } from '../sim/moved-topics.js';
import { type Arena, allOf, faulted, type Nemesis } from './arena.js';
import { HEAL_AFTER_MS } from './cluster/process-cluster.js';
import { tried } from './operator.js';
import { kill, start } from './process-nemeses.js';

export const MEMBERSHIP_NEMESES = {
  membership: {
    level: 'kill',
    about: 'a minority is removed from all partitions and the controller, then added back',
    count: 'minority',
    forMs: [0, 1000],
    pairs: true,
    needsOthers: true,
    takesRecords: true,
    strike: async (arena, { nodes, forMs }) => {
      const { cluster, history } = arena;
      const others = cluster.nodeIds.filter((id) => !nodes.includes(id));
      await faulted(history, 'membership', nodes, () => giveReplicasTo(arena, others));
      await delay(forMs);
      await giveReplicasTo(arena, cluster.nodeIds);
    },
  },
  decommission: {
    level: 'kill',
    about: 'a node is drained and removed from the cluster, then joins again with an empty disk',
    count: 'one',
    forMs: [0, 500],
    needsOthers: true,
    takesRecords: true,
    strike: async (arena, { nodes, forMs }) => {
      const { cluster, history, count } = arena;
      const [id] = nodes as [number];
      const internal = [CONTROLLER_TOPIC, POSITIONS_TOPIC].map((topic) => ({ topic, partition: 0 }));
      const places = [...cluster.partitions, ...internal];
      const [host, port] = cluster.brokers[id - 1]!.split(':') as [string, string];
      await cluster.answers(id);
      await faulted(history, 'membership', nodes, async () => {
        await giveReplicasTo(
          arena,
          cluster.nodeIds.filter((other) => other !== id),
          places,
        );
        await cluster.until(`node ${id} to be removed`, async () => {
          const moved = await tried(() => cluster.admin.removeNode(id));
          return moved?.every(({ error }) => error === undefined) ?? false;
        });
        await cluster.stop(id);
      });
      await faulted(history, 'disk-lost', nodes, async () => rmSync(cluster.dataFolder(id), { recursive: true }));
      await delay(forMs);
      await cluster.retried(`node ${id} to be added`, () => cluster.admin.addNode(id, { host, port: Number(port) }));
      cluster.node(id).start();
      await cluster.answers(id);
      await giveReplicasTo(arena, cluster.nodeIds, places);
      count('decommissioned nodes');
    },
  },
  heal: {
    level: 'kill',
    about: 'a node stays away while an operator moves and drains, then loses its disk; self-healing repairs',
    count: 'one',
    forMs: [HEAL_AFTER_MS + 1000, HEAL_AFTER_MS + 4000],
    needsOthers: true,
    needsHealing: true,
    takesRecords: true,
    strike: async (arena, { nodes, forMs, seed }) => {
      const { cluster } = arena;
      const { brokers, nodeIds } = cluster;
      const runtime = { environment: systemEnvironment, transport: tcpTransport };
      const count = (what: string): void => arena.count(`${what} during healing`);
      const moved = new MovedTopics({ brokers, nodeIds, runtime, random: new Prng(seed), count, note() {} });
      try {
        await cluster.until('the topics to move', () => moved.create());
        let isOver = false;
        await allOf([
          moved.write(() => isOver, 50),
          loseNode(arena, moved, nodes[0]!, forMs).finally(() => (isOver = true)),
        ]);
        await cluster.retried('the records of the moved topics', () => moved.check());
        for (const { topic } of moved.topics) await cluster.admin.deleteTopic(topic);
        await cluster.whole();
      } finally {
        await moved.close();
      }
    },
  },
} satisfies Record<string, Nemesis>;

async function loseNode(arena: Arena, moved: MovedTopics, id: number, awayMs: number): Promise<void> {
  const { cluster, history, count } = arena;
  let left = '';
  const isSettled = async (): Promise<boolean> => {
    left = await moved.unsettled();
    return left === '';
  };
  const settled = (): Promise<void> =>
    cluster.until(() => `whole replication and the end of all moves: ${left}`, isSettled);
  await moved.operate();
  await kill(arena, [id]);
  await allOf([moved.operate().then(() => moved.operate()), delay(awayMs).then(() => start(arena, [id]))]);
  await cluster.answers(id);
  await settled();

  // Only topics of three replicas keep a majority without the disk. The pause keeps the others from returning to it.
  await cluster.retried('the pause of self-healing', () => cluster.admin.pauseHealing());
  const others = cluster.nodeIds.filter((other) => other !== id);
  for (const { topic, replicas } of moved.topics)
    if (replicas < 3) await giveReplicasTo(arena, others.slice(0, replicas), [{ topic, partition: 0 }]);
  await kill(arena, [id]);
  await faulted(history, 'disk-lost', [id], async () => rmSync(cluster.dataFolder(id), { recursive: true }));
  start(arena, [id]);
  await cluster.retried('self-healing to resume', () => cluster.admin.resumeHealing());
  await cluster.until(`self-healing to refill node ${id}`, async () => {
    const status = await cluster.status(id);
    return (
      status?.positions.membership.configuration.voters.some(({ directory }) => directory === status.directoryId) ===
      true
    );
  });
  await settled();
  count('disks refilled by self-healing');
}

/** Repeats the reassignment until it succeeds, as the command's help advises. */
export async function giveReplicasTo(
  { cluster, count }: Arena,
  nodes: readonly number[],
  places: readonly { readonly topic: string; readonly partition: number }[] = [
    ...cluster.partitions,
    { topic: CONTROLLER_TOPIC, partition: 0 },
  ],
): Promise<void> {
  const left = new Set(places);
  await cluster.until(
    () =>
      `nodes ${nodes.join(' ')} to have the replicas of ${[...left].map((one) => `${one.topic}-${one.partition}`).join(', ')}`,
    async () => {
      await Promise.all(
        Array.from(left, async (one) => {
          const isDone = await tried(async () => {
            await cluster.admin.moveReplicas(one.topic, one.partition, nodes);
            return true;
          });
          if (isDone) left.delete(one);
        }),
      );
      return left.size === 0;
    },
  );
  count('changes of replicas', places.length);
}
