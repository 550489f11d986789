/**
 * Notices work that waits and does not move: followers and state machines. Any progress, however slow, is healthy.
 *
 * It counts samples, not time, so a pause of the process proves nothing. A sample sends nothing, wakes no group, and visits
 * no idle partition.
 */
import type { NodeId } from '../../raft/types.js';
import { CONTROLLER_TOPIC } from '../../conventions/topic-name.js';
import type { ControlPlane } from '../control/control-plane.js';
import { type Finding, found } from '../finding.js';
import type { Replica } from '../replica/replica.js';

export const SAMPLE_MS = 5000;
/** Work counts as stalled after this many samples without progress. */
const STALL_SAMPLES = 4;
export const STALL_MS: number = STALL_SAMPLES * SAMPLE_MS;

/** The position of each piece of waiting work, and for how many samples it has not changed. */
class Stalls<Key> {
  #waiting = new Map<Key, { readonly position: number; readonly samples: number }>();

  /** @param positions all work that waits now */
  sample(positions: ReadonlyMap<Key, number>): void {
    const before = this.#waiting;
    this.#waiting = new Map();
    for (const [key, position] of positions) {
      const last = before.get(key);
      this.#waiting.set(key, { position, samples: last?.position === position ? last.samples + 1 : 0 });
    }
  }

  get stalled(): Key[] {
    return [...this.#waiting].filter(([, { samples }]) => samples >= STALL_SAMPLES).map(([key]) => key);
  }
}

export class ProgressWatch {
  readonly #machines = new Stalls<Replica>();
  /** Followers are judged by node, since partitions take turns while a node catches up. */
  readonly #followers = new Stalls<NodeId>();

  /** @param awake the replicas that are not quiesced. A group stays awake while a connected follower is behind */
  sample({ applying, machines: running }: ControlPlane, awake: Iterable<Replica>): void {
    const machines = new Map<Replica, number>();
    for (const replica of applying) {
      const applied = replica.stopped === undefined ? running.get(replica)?.next : undefined;
      if (applied !== undefined && applied < replica.log.highWatermark) machines.set(replica, applied);
      else applying.delete(replica);
    }
    const followers = new Map<NodeId, number>();
    for (const replica of awake) {
      if (!replica.isLeader) continue;
      const { highWatermark, log, host } = replica;
      for (const peer of replica.status().followers) {
        const reached = log.options.flush === 'sync' ? peer.durable : peer.written;
        if (reached >= highWatermark || !host.isConnected(peer)) continue;
        followers.set(peer.id, (followers.get(peer.id) ?? 0) + reached);
      }
    }
    this.#machines.sample(machines);
    this.#followers.sample(followers);
  }

  get findings(): Finding[] {
    const [{ stalled }, detail] = [this.#machines, STALL_MS / 1000];
    const others = stalled.filter(({ log }) => log.topic !== CONTROLLER_TOPIC).map(({ name }) => name);
    return [
      ...found('metadata-stalled', others.length < stalled.length, { detail }),
      ...found('machine-stalled', others, { detail }),
      ...found('follower-stalled', this.#followers.stalled, { detail }),
    ];
  }
}
