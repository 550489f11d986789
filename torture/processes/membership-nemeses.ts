/** What operators do in the middle of everything else: replicas are taken from nodes, and given back. */
import { setTimeout as delay } from 'node:timers/promises';
import { CONTROLLER_TOPIC } from '../../src/controller/controller-state.js';
import { type Arena, faulted, type Nemesis } from './arena.js';
import { tried } from './operator.js';

export const MEMBERSHIP_NEMESES = {
  membership: {
    level: 'kill',
    about: 'a minority is taken out of all partitions and the controller, empties its logs, and is put back',
    count: 'minority',
    forMs: [0, 1000],
    pairs: true,
    needsDisks: false,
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
} satisfies Record<string, Nemesis>;

/** The same command again until it has worked, as its help says. */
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
