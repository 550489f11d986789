/**
 * Spreads the leaders evenly again after a node was away. Every partition has a *preferred* leader, the first voter of its
 * configuration (as in Kafka). When a node has been connected for `afterMs` without a gap, the others hand it what it is preferred
 * for and they lead, one partition after the other.
 *
 * That ends for a partition, and for this connection, once the preferred node was seen to lead it, or after some attempts. So
 * nothing can go back and forth: what moves later for another reason (an operator's transfer, a full disk, an election) stays where
 * it is until the preferred node has been away again. A node that does not stay up gets nothing.
 */
import type { Environment, Timer } from '../../environment.js';
import { VarveError } from '../../errors.js';
import type { NodeId } from '../../raft/types.js';
import { isFit } from '../replica/leadership-handover.js';
import type { Replica } from '../replica/replica.js';

export interface LeaderBalanceParts {
  readonly environment: Environment;
  /** 0: never. */
  readonly afterMs: number;
  readonly partitions: { readonly replicas: readonly Replica[] };
  /** How many partitions a node was given. */
  onBalanced(node: NodeId, count: number): void;
}

/** One connection to a peer. */
interface Presence {
  timer: Timer | undefined;
  /** Partitions that nothing is left to do for. */
  readonly settled: WeakSet<Replica>;
  readonly attempts: WeakMap<Replica, number>;
}

/** The other node may be damaged there, or its disk too slow. */
const MAX_ATTEMPTS = 3;

export class LeaderBalance {
  readonly #parts: LeaderBalanceParts;
  readonly #present = new Map<NodeId, Presence>();

  constructor(parts: LeaderBalanceParts) {
    this.#parts = parts;
  }

  /** It can be sent batches. */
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

  /** Again and again: a partition may have no leader yet, or be new. */
  #wait(id: NodeId, presence: Presence): void {
    const { environment, afterMs } = this.#parts;
    presence.timer = environment.after(afterMs, () => void this.#giveBack(id, presence));
    presence.timer.unref();
  }

  async #giveBack(id: NodeId, presence: Presence): Promise<void> {
    let count = 0;
    for (const replica of [...this.#parts.partitions.replicas]) {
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
        // This node leads on.
        if (!(error instanceof VarveError)) throw error;
      }
    }
    if (count > 0) this.#parts.onBalanced(id, count);
    if (this.#present.get(id) === presence) this.#wait(id, presence);
  }
}

/** This node leads what the other one is preferred for, and that one has nearly everything. */
function isDue(replica: Replica, id: NodeId): boolean {
  if (!replica.isLeader || !replica.mayRead || replica.membership.configuration.voters[0]?.id !== id) return false;
  const follower = replica.status().followers.find((each) => each.id === id);
  return follower !== undefined && isFit(follower, replica);
}
