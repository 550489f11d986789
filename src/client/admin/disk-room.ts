/** Checks that a node's disk has room for the replicas that a plan would copy to it. The nodes check each single copy. */
import { listActivity } from '../../cluster/activity.js';
import type { LoadActivity } from '../../cluster/node/node-activity.js';
import { lackOfRoom, roomOn } from '../../controller/balance/room.js';
import { VarveError } from '../../errors/errors.js';
import type { ClusterClient } from '../cluster-client.js';
import { activityAsker } from './activity.js';

const MIB = 2 ** 20;

/**
 * A node that cannot tell its free space passes, and so does a copy of less than 1 MiB, since a cluster may have thousands of those.
 * @param needed the bytes that each node gains or loses. Those of the nodes on one disk add up.
 * @throws VarveError CHANGE_FAILED
 */
export async function requireRoom(
  cluster: ClusterClient,
  needed: ReadonlyMap<number, number>,
  advice: (node: number) => string,
): Promise<void> {
  for (const [node, ownBytes] of needed) {
    const disk = ownBytes < MIB ? undefined : await diskOf(cluster, node);
    if (disk === undefined) continue;
    const bytes = disk.nodes.reduce((sum, id) => sum + (needed.get(id) ?? 0), 0);
    const lack = lackOfRoom(node, bytes, disk.roomBytes);
    const shared = disk.nodes.length > 1 ? 'together with the others on its disk, ' : '';
    if (lack !== '') throw new VarveError('CHANGE_FAILED', `${shared}${lack}, or ${advice(node)}`);
  }
}

/** The bytes that may be copied to a node if all nodes of its disk get as much; undefined if it cannot tell. */
export async function roomOf(cluster: ClusterClient, node: number): Promise<number | undefined> {
  const disk = await diskOf(cluster, node);
  return disk && Math.floor(disk.roomBytes / disk.nodes.length);
}

async function diskOf(
  cluster: ClusterClient,
  node: number,
): Promise<{ readonly roomBytes: number; readonly nodes: readonly number[] } | undefined> {
  const [load] = await listActivity<LoadActivity>(activityAsker(cluster), node, 'load').catch((error: unknown) => {
    if (error instanceof VarveError && error.code !== 'CLOSED') return [];
    throw error;
  });
  return load?.disk ? { roomBytes: roomOn(load.disk), nodes: load.nodesOnDisk ?? [node] } : undefined;
}
