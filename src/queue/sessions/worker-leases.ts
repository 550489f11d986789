/**
 * What a shard's leader knows of the clients behind its worker sessions (shard/worker-sessions.ts). Only a poll shows that a client lives.
 *
 *   without a poll for   the leader
 *   `AWAY_MS`            takes back the deliveries that it has not sent, and gives the session no more until its next poll
 *   the lease            ends the session. The deliveries that it has sent count as failed
 *
 * None of this is replicated, so a new leader begins every lease anew.
 */
import type { MachineHandle, RunningMachine } from '../../main.js';
import type { Lifetime } from '../contract/waiting.js';
import type { ShardMachine } from '../shard/shard-machine.js';
import type { WorkerSession, WorkerStep } from '../shard/worker-sessions.js';

const CHECK_MS = 250;
const AWAY_MS = 1000;
/** A check that comes this late means that the node itself has paused. Polls may be unread then, so the leases begin anew. */
const PAUSED_MS = 1000;

export type Leader = RunningMachine<ShardMachine>;

export interface Lease {
  /** When a poll last began, or ended with its client still connected. */
  heardAt: number;
  /** The waiting poll. A newer one takes its place, and so ends it. */
  poll: { isAbandoned(): boolean } | undefined;
  /** Where the last poll came from; empty before the first. */
  address: string;
  /** No later delivery has been sent to the client, by this leader or an earlier one. */
  lastSent: number;
  /** The step under way that takes deliveries back. No poll may send any meanwhile. */
  recall: Promise<unknown> | undefined;
  /** When the client's right on the queue of each of its consumers was last checked. */
  authorizedAt: number;
}

export class WorkerLeases {
  readonly #handle: MachineHandle<ShardMachine>;
  readonly #lifetime: Lifetime;
  #leases = new WeakMap<WorkerSession, Lease>();
  #epoch = -1;

  constructor(handle: MachineHandle<ShardMachine>, lifetime: Lifetime) {
    this.#handle = handle;
    this.#lifetime = lifetime;
  }

  of({ machine }: Leader, worker: WorkerSession): Lease {
    if (this.#epoch !== this.#handle.epoch) {
      this.#epoch = this.#handle.epoch;
      this.#leases = new WeakMap();
    }
    let lease = this.#leases.get(worker);
    if (lease === undefined) {
      const heardAt = this.#lifetime.environment.monotonic();
      lease = {
        heardAt,
        poll: undefined,
        address: '',
        lastSent: machine.state.last.delivery,
        recall: undefined,
        authorizedAt: -Infinity,
      };
      this.#leases.set(worker, lease);
    }
    return lease;
  }

  /** Submits a step that takes back deliveries. @returns its outcome, which the caller may ignore */
  recall(leader: Leader, { key }: WorkerSession, lease: Lease, step: WorkerStep): Promise<unknown> {
    // A step fails only if this node stops leading or its disk is full. A later check, or the next leader, then repeats it.
    const outcome = leader.submit(['worker', key, step]);
    const recall = Promise.allSettled([lease.recall, outcome]).then(() => {
      if (lease.recall === recall) lease.recall = undefined;
    });
    lease.recall = recall;
    return outcome;
  }

  /** Checks the leases for as long as this node leads the shard, and the shard has worker sessions. */
  async enforce(leader: Leader): Promise<void> {
    const { environment } = this.#lifetime;
    let checkedAt = environment.monotonic();
    while (leader.isLeading && leader.machine.state.workers.size > 0 && !this.#lifetime.isClosed) {
      const now = environment.monotonic();
      for (const worker of leader.machine.state.workers.values()) {
        const lease = this.of(leader, worker);
        if (now - checkedAt > CHECK_MS + PAUSED_MS) lease.heardAt = now;
        if (lease.recall !== undefined || lease.poll?.isAbandoned() === false) continue;
        const silentMs = now - lease.heardAt;
        if (silentMs >= worker.leaseMs) void this.recall(leader, worker, lease, ['end', lease.lastSent]);
        else if (silentMs >= AWAY_MS && !worker.isAway)
          void this.recall(leader, worker, lease, ['away', lease.lastSent]);
      }
      checkedAt = now;
      await this.#lifetime.wait(CHECK_MS);
    }
  }
}
