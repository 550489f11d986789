/**
 * Transfers leadership before a planned stop, to avoid an election timeout, and when the disk is full or slow. Each transfer is
 * tried once, and ends within an election timeout.
 */
import { type Environment, sleep } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import type { NodeId, PeerStatus } from '../../raft/types.js';
import { fullVotersOf } from './full-majority.js';
import type { Replica } from './replica.js';

const LOOK_MS = 5;

/**
 * Hands over all leaderships before a planned stop, including any won meanwhile through a transfer to this node. Ends when the
 * new leaders are known, since they may need this node's votes, or after `limitMs`.
 */
export async function handOverAll(
  partitions: { readonly replicas: readonly Replica[] },
  environment: Environment,
  limitMs: number,
): Promise<void> {
  const deadline = environment.monotonic() + limitMs;
  // Try each replica once, or nodes that stop together would pass a partition around.
  const tried = new Set<Replica>();
  const isPending = (replica: Replica): boolean => {
    if (replica.stopped !== undefined) return false;
    if (tried.has(replica)) return replica.isTransferring || replica.leader === 0;
    return replica.isLeader || replica.role === 'candidate';
  };
  do {
    // Skip leaders that have not committed in their term, since they do not know yet which follower could take over.
    const led = partitions.replicas.filter((replica) => replica.mayRead && !tried.has(replica));
    for (const replica of led) tried.add(replica);
    void handOver(led);
    if (!partitions.replicas.some(isPending)) return;
    await sleep(environment, LOOK_MS);
  } while (environment.monotonic() < deadline);
}

/** Transfers each replica's leadership to a caught-up voter. @param attempt the retry count, so that a retry picks another node */
export async function handOver(
  replicas: readonly Replica[],
  attempt = 0,
  mayLead: (id: NodeId) => boolean = () => true,
): Promise<void> {
  await Promise.all(
    replicas.map(async (replica) => {
      const transferee = transfereeOf(replica, attempt, mayLead);
      if (transferee === undefined) return;
      try {
        await replica.transferLeadership(transferee);
      } catch (error) {
        if (!(error instanceof VarveError)) throw error;
      }
    }),
  );
}

/** Chooses the node to transfer a leadership to, so that neighbouring partitions go to different nodes. */
function transfereeOf(replica: Replica, attempt: number, mayLead: (id: NodeId) => boolean): NodeId | undefined {
  if (!replica.isLeader) return undefined;
  const { followers, partition } = replica.status();
  const candidates = followers.filter((follower) => follower.voter && mayLead(follower.id) && isFit(follower, replica));
  return candidates[(partition + attempt) % Math.max(1, candidates.length)]?.id;
}

/** Whether the follower could lead at once. One that is still catching up may be far behind. */
export function isFit({ id, state, forgetful, next }: PeerStatus, replica: Replica): boolean {
  const { highWatermark, host } = replica;
  // A leader with room could append records that block the deletions which free the full disks.
  if (fullVotersOf(replica) !== undefined) return false;
  return state === 'replicate' && !forgetful && next >= highWatermark && host.canServe(id);
}
