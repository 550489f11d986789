/**
 * Renews this node's sessions whenever a leader may have ended them (contract/renewable-session.ts). A leader does so only after it has
 * lost its connection to the node, and there are two signs of that:
 *
 * - The connection to one of the log's replicas is back.
 * - The node regains its lease on the topology. The listeners serve from that moment, which may come before the other connections.
 */
import type { Node } from '../../main.js';
import type { Lifetime } from '../contract/waiting.js';
import { TOPOLOGY_TOPIC } from './disk-alarm.js';
import { SHARD_TOPIC } from './shard-reader.js';
import type { Shards } from './shards.js';
import type { TopologyCopy } from '../topology/topology-copy.js';

export function renewOnReturn({ cluster }: Node, shards: Shards, topology: TopologyCopy, lifetime: Lifetime): void {
  const renewIf = (isInDoubt: (topic: string, index: number) => boolean): void => {
    if (isInDoubt(TOPOLOGY_TOPIC, 0)) topology.renewSession();
    for (const { index, lastSession } of shards.all) if (isInDoubt(SHARD_TOPIC, index)) lastSession?.renew();
  };
  topology.onLeaseRegained = () => renewIf(() => true);

  const downNodes = (): number[] => cluster.view.nodes.filter(({ isUp }) => !isUp).map(({ id }) => id);
  let down = downNodes();
  const unwatch: () => void = cluster.watch(() => {
    if (lifetime.isClosed) return unwatch();
    const stillDown = downNodes();
    const returned = down.filter((id) => !stillDown.includes(id));
    down = stillDown;
    if (returned.length === 0) return;
    renewIf((topic, index) =>
      returned.some((id) => cluster.view.topic(topic)?.partitions[index]?.replicas.includes(id)),
    );
  });
}
