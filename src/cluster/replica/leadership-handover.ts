/**
 * Who leads well now hands over by itself: before a planned stop, so that nobody waits for an election timeout, and when the
 * disk is full, since another's may have room. One attempt each, which ends within an election timeout.
 */
import { VarveError } from '../../errors.js';
import type { NodeId, PeerStatus } from '../../raft/types.js';
import type { Replica } from './replica.js';

/** @param attempt each further one chooses another node */
export async function handOver(replicas: readonly Replica[], attempt = 0): Promise<void> {
  await Promise.all(
    replicas.map(async (replica) => {
      const heir = heirOf(replica, attempt);
      if (heir === undefined) return;
      try {
        await replica.transferLeadership(heir);
      } catch (error) {
        if (!(error instanceof VarveError)) throw error;
      }
    }),
  );
}

/** Neighbouring partitions go to different nodes. */
function heirOf(replica: Replica, attempt: number): NodeId | undefined {
  if (!replica.isLeader) return undefined;
  const { followers, partition } = replica.status();
  const heirs = followers.filter((follower) => follower.voter && isFit(follower, replica));
  return heirs[(partition + attempt) % Math.max(1, heirs.length)]?.id;
}

/** It could lead at once. Who is still sent what it lacks may lack very much. */
export function isFit({ state, forgetful, next }: PeerStatus, { highWatermark }: Replica): boolean {
  return state === 'replicate' && !forgetful && next >= highWatermark;
}

/** All disks may be full: the leadership must not go round and round. */
const FULL_DISK_PAUSE_MS = 10_000;

export class FullDiskHandover {
  readonly #last = new WeakMap<Replica, number>();

  /** The replica has refused a producer for want of space. @param now of a clock that never goes back */
  onRefused(replica: Replica, now: number): void {
    const last = this.#last.get(replica);
    if (last !== undefined && now - last < FULL_DISK_PAUSE_MS) return;
    this.#last.set(replica, now);
    void handOver([replica]);
  }
}
