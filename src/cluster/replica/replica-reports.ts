/** The calls to the node that name a replica. Its parts make them through this class, and so need not hold the whole replica. */
import type { NodeEvent } from '../../diagnostics/node-event.js';
import type { NodeId } from '../../raft/types.js';
import type { Replica } from './replica.js';
import type { ReplicaHost } from './replica-host.js';

/** `ReplicaHost` describes each call. */
export class ReplicaReports {
  readonly #host: ReplicaHost;
  readonly #replica: Replica;

  constructor(host: ReplicaHost, replica: Replica) {
    this.#host = host;
    this.#replica = replica;
  }

  setAlarm(time: number): void {
    this.#host.setAlarm(this.#replica, time);
  }

  mayCleanUp(): boolean {
    return this.#host.mayCleanUp(this.#replica);
  }

  checkCopy(peer: NodeId): Promise<void> {
    return this.#host.checkCopy(this.#replica, peer);
  }

  onInSync(): void {
    this.#host.onInSync(this.#replica);
  }

  onLackOfSpace(): void {
    this.#host.onHindered(this.#replica, 'space');
  }

  onDeleted(reason: 'retention' | 'truncation', evidence: NodeEvent['details']): void {
    this.#host.onDeleted(this.#replica, reason, evidence);
  }

  warn(event: string, error: unknown, details?: NodeEvent['details']): void {
    this.#host.warn(this.#replica, event, error, details);
  }
}
