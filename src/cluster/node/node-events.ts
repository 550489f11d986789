/** Reports events to the node's `onEvent`, and suppresses the repeats that a failing replica would cause. */
import type { Environment } from '../../system/environment.js';
import { type ClockReading, HOLD_MS } from '../../log/segments/store-clock.js';
import type { NodeEvent } from '../../diagnostics/node-event.js';
import type { Replica } from '../replica/replica.js';
import { DeletionTrail } from './deletion-trail.js';

/** The minimum interval between equal warnings, since a follower with a full disk refuses every append that its leader repeats. */
const REPEATED_WARNING_MS = 1000;

const CLOCK_DOUBTS = {
  disputed: "the reachable nodes' clocks disagree, and the earliest is used: tombstones and producers are kept",
  behind: 'the clock is behind a time that this node has stored: tombstones and producers are kept',
  leapt: `the clock has jumped forward: retention by age pauses for ${HOLD_MS / 60_000} minutes`,
};

export class NodeEvents {
  readonly emit: (level: NodeEvent['level'], event: string, details: NodeEvent['details']) => void;
  readonly #environment: Environment;
  readonly #trail: DeletionTrail;
  readonly #lastLeadership = new WeakMap<Replica, string>();
  readonly #lastWarning = new WeakMap<Replica, { readonly event: string; readonly at: number }>();

  constructor(onEvent: (event: NodeEvent) => void, environment: Environment) {
    this.#trail = new DeletionTrail(onEvent, environment);
    this.emit = (level, event, details) => this.#trail.emit({ level, event, details });
    this.#environment = environment;
  }

  stop(): void {
    this.#trail.stop();
  }

  clockDoubt({ doubt, now }: ClockReading, lastTrusted: number): void {
    // Every start begins with an uncompared clock.
    if (doubt === undefined || doubt === 'uncompared') return;
    this.emit('warn', 'clock-doubted', { doubt, now, lastTrusted, message: `${CLOCK_DOUBTS[doubt]}. Check NTP` });
  }

  deleted({ name }: Replica, reason: string, evidence: NodeEvent['details']): void {
    this.emit('info', 'data-deleted', { partition: name, reason, ...evidence });
  }

  /** Reports a leadership change. A pre-candidate counts as a follower, so that repeated pre-votes are reported only once. */
  leadership(replica: Replica): void {
    const { name, role, term, leader } = replica;
    const state = `${role === 'pre-candidate' ? 'follower' : role} ${term} ${leader}`;
    if (this.#lastLeadership.get(replica) === state) return;
    this.#lastLeadership.set(replica, state);
    this.emit('info', 'leadership', { partition: name, role, term, leader });
  }

  membership({ name, membership: { offset, committed, configuration } }: Replica): void {
    this.emit('info', 'membership', { partition: name, offset, committed, ...configuration });
  }

  abstention({ name, term }: Replica, isAbstaining: boolean): void {
    this.emit(isAbstaining ? 'warn' : 'info', isAbstaining ? 'forgetful' : 'whole-again', { partition: name, term });
  }

  warn(replica: Replica, event: string, error: unknown, details?: NodeEvent['details']): void {
    const [last, now] = [this.#lastWarning.get(replica), this.#environment.monotonic()];
    if (last?.event === event && now - last.at < REPEATED_WARNING_MS) return;
    this.#lastWarning.set(replica, { event, at: now });
    this.emit('warn', event, {
      partition: replica.name,
      ...details,
      message: String((error as Error).message ?? error),
    });
  }
}
