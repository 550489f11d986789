/**
 * Batches a node's work per event-loop turn. Input goes to Raft or the log as it arrives; at the end of the turn (in the check
 * phase, after the sockets were drained) `Replica.pass` runs once for every changed replica, then each peer gets its frames, then each
 * connection writes once. So the cost of a message shrinks as the load grows.
 *
 * An expired timer first lets one poll phase drain the sockets, and only then ticks: heartbeats that already wait in a socket
 * are handled before an election can time out. A late tick counts once.
 */
import type { Environment, Timer } from '../../system/environment.js';
import { WriteScheduler } from '../../rpc/write-scheduler.js';
import type { PeerLink } from '../wire/peer-link.js';
import type { Replica } from '../replica/replica.js';
import { invariant } from '../../errors/errors.js';

export interface TurnsParts {
  readonly environment: Environment;
  readonly tickMs: number;
  readonly links: ReadonlyMap<unknown, PeerLink>;
  /** @param now the monotonic time in milliseconds */
  readonly onTick: (now: number) => void;
}

export class Turns {
  readonly scheduler = new WriteScheduler(() => this.schedulePass());
  readonly #parts: TurnsParts;
  #dirty: Replica[] = [];
  #passScheduled = false;
  /** True while replicas are being processed or ticked. Output is flushed at the end of that, so no extra flush is scheduled. */
  #inTurn = false;
  #timer: Timer | undefined;
  #isStopped = false;

  constructor(parts: TurnsParts) {
    this.#parts = parts;
  }

  start(): void {
    const { environment, tickMs } = this.#parts;
    this.#timer = environment.after(tickMs, () => environment.nextTurn(() => this.#tick()));
  }

  /** Stops ticking. Replicas are still processed, so that replies caused by the shutdown are sent. */
  stop(): void {
    this.#isStopped = true;
    this.#parts.environment.cancel(this.#timer);
  }

  /** Schedules the replica's pending work for the end of this event-loop turn. */
  schedule(replica: Replica): void {
    if (replica.scheduled) return;
    replica.scheduled = true;
    this.#dirty.push(replica);
    this.schedulePass();
  }

  schedulePass(): void {
    if (this.#passScheduled || this.#inTurn) return;
    this.#passScheduled = true;
    this.#parts.environment.nextTurn(() => this.#pass());
  }

  #tick(): void {
    if (this.#isStopped) return;
    this.start();
    this.#inTurn = true;
    this.#parts.onTick(this.#parts.environment.monotonic());
    this.#endTurn();
  }

  #pass(): void {
    this.#passScheduled = false;
    this.#inTurn = true;
    const dirty = this.#dirty;
    this.#dirty = [];
    for (const replica of dirty) {
      invariant(replica.scheduled, 'a replica is queued once per pass');
      replica.scheduled = false;
      replica.pass();
    }
    this.#endTurn();
  }

  /** Flushes this turn's output. Any work that this causes goes to the next turn. */
  #endTurn(): void {
    for (const link of this.#parts.links.values()) link.flush();
    this.scheduler.flush();
    this.#inTurn = false;
    if (this.#dirty.length > 0 || this.scheduler.isPending) this.schedulePass();
  }
}
