/**
 * Spreads the leaders evenly again after a node was away. Every partition has a *preferred* leader, the first voter of its
 * configuration (as in Kafka). When a node has been connected for `afterMs` continuously, the others transfer its preferred
 * partitions to it, one at a time.
 *
 * For each partition and connection, this stops once the preferred node has led it, or after a few attempts. So leadership cannot
 * oscillate: if it later moves for another reason (an operator, a full disk, an election), it stays until the preferred node
 * reconnects. A flapping node gets nothing, and neither does one that misses a link: the node at its other end, which may be the
 * controller's leader, could not reach the partition any more.
 */
import type { Environment, Timer } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import type { NodeId } from '../../raft/types.js';
import { isFit } from '../replica/leadership-handover.js';
import type { Replica } from '../replica/replica.js';

export interface LeaderBalanceParts {
  readonly environment: Environment;
  /** How long a peer must be connected before it gets its preferred leaderships back; 0 means never. */
  readonly afterMs: number;
  readonly partitions: { readonly replicas: readonly Replica[] };
  /** Whether a peer is cut off from a node that this one hears. */
  missesLink?(node: NodeId): boolean;
  /** Called with the number of leaderships that were transferred to a node. */
  onBalanced(node: NodeId, count: number): void;
}

/** The balancing state for one connection to a peer. */
interface Presence {
  timer: Timer | undefined;
  /** The partitions whose leadership needs no further transfer to this peer. */
  readonly settled: WeakSet<Replica>;
  readonly attempts: WeakMap<Replica, number>;
}

/** The limit on attempts to transfer one leadership, which can keep failing if the target's replica is corrupted or its disk is slow. */
const MAX_ATTEMPTS = 3;

export class LeaderBalance {
  readonly #parts: LeaderBalanceParts;
  readonly #present = new Map<NodeId, Presence>();

  constructor(parts: LeaderBalanceParts) {
    this.#parts = parts;
  }

  /** Called when the peer's data connection is up. */
  peerUp(id: NodeId): void {
    this.peerDown(id);
    if (this.#parts.afterMs === 0) return;
    const presence: Presence = { timer: undefined, settled: new WeakSet(), attempts: new WeakMap() };
    this.#present.set(id, presence);
    this.#wait(id, presence);
  }

  peerDown(id: NodeId): void {
    this.#parts.environment.cancel(this.#present.get(id)?.timer);
    this.#present.delete(id);
  }

  stop(): void {
    for (const id of [...this.#present.keys()]) this.peerDown(id);
  }

  /** Schedules the next balancing check. Checks repeat, since a partition may be new or have no leader yet. */
  #wait(id: NodeId, presence: Presence): void {
    const { environment, afterMs } = this.#parts;
    presence.timer = environment.after(afterMs, () => void this.#giveBack(id, presence));
    presence.timer.unref();
  }

  async #giveBack(id: NodeId, presence: Presence): Promise<void> {
    let count = 0;
    const replicas = this.#parts.missesLink?.(id) ? [] : [...this.#parts.partitions.replicas];
    for (const replica of replicas) {
      if (this.#present.get(id) !== presence) break;
      if (presence.settled.has(replica)) continue;
      if (replica.leader === id) presence.settled.add(replica);
      if (!isDue(replica, id)) continue;
      const attempts = (presence.attempts.get(replica) ?? 0) + 1;
      presence.attempts.set(replica, attempts);
      if (attempts === MAX_ATTEMPTS) presence.settled.add(replica);
      try {
        await replica.transferLeadership(id);
        presence.settled.add(replica);
        count++;
      } catch (error) {
        // The transfer failed, and this node stays leader.
        if (!(error instanceof VarveError)) throw error;
      }
    }
    if (count > 0) this.#parts.onBalanced(id, count);
    if (this.#present.get(id) === presence) this.#wait(id, presence);
  }
}

/** Whether this node leads the partition, and `id` is its preferred leader and nearly caught up. */
function isDue(replica: Replica, id: NodeId): boolean {
  if (!replica.isLeader || !replica.mayRead || replica.membership.configuration.voters[0]?.id !== id) return false;
  const follower = replica.status().followers.find((each) => each.id === id);
  return follower !== undefined && isFit(follower, replica);
}
