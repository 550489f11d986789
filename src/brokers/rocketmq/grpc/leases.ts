/**
 * Keeps a push consumer's messages invisible while it works on them. The node that delivered them renews their leases
 * while the connection lasts. After that, or if the node is lost, they become visible when their leases expire.
 */
import { type Environment, type Timer, VarveError } from '../../../main.js';
import type { Settlement, SharedPartition } from '../../../share/main.js';
import type { Session } from './session.js';

export const LEASE_MS = 30_000;
const RENEW_MS = 10_000;
/** The longest lease, as in RocketMQ. */
const MAX_LEASE_MS = 3 * 3_600_000;
const LEASE_BYTES = 1000;

/** The unsettled messages that one receive call got from one queue. */
export interface Lease {
  readonly session: Session;
  readonly clientId: string;
  /** The id of the receive attempt, which a client repeats if the response did not arrive. */
  readonly attemptId: string | undefined;
  readonly shared: SharedPartition;
  readonly holder: string;
  readonly offsets: Set<number>;
}

export class Leases {
  readonly #environment: Environment;
  readonly #byHolder = new Map<string, { readonly lease: Lease; readonly timer: Timer }>();
  readonly #bySession = new WeakMap<Session, Set<Lease>>();

  constructor(environment: Environment) {
    this.#environment = environment;
  }

  /** Estimated memory of the leases. */
  get bytes(): number {
    return this.#byHolder.size * LEASE_BYTES;
  }

  add(lease: Lease): void {
    const { monotonic, every } = this.#environment;
    const endsAt = monotonic() + MAX_LEASE_MS;
    const timer = every(RENEW_MS, () => (monotonic() < endsAt ? this.#renew(lease) : this.#drop(lease)));
    this.#byHolder.set(lease.holder, { lease, timer });
    this.#bySession.set(lease.session, (this.#bySession.get(lease.session) ?? new Set()).add(lease));
  }

  /** Stops renewing one message. */
  remove(shared: SharedPartition, holder: string, offset: number): void {
    const lease = this.#byHolder.get(holder)?.lease;
    if (lease?.shared.partition !== shared.partition) return;
    lease.offsets.delete(offset);
    if (lease.offsets.size === 0) this.#drop(lease);
  }

  /** Makes the messages of these leases visible at once. */
  async release(session: Session, isChosen: (lease: Lease) => boolean): Promise<void> {
    const leases = [...(this.#bySession.get(session) ?? [])].filter(isChosen);
    for (const lease of leases) this.#drop(lease);
    await Promise.all(leases.map(({ shared, holder }) => shared.abandon(holder)));
  }

  /** Releases messages that never reached the client. */
  revoke(session: Session, holders: readonly string[]): void {
    this.release(session, ({ holder }) => holders.includes(holder)).catch(leaveToTime);
  }

  /**
   * Stops renewing a session's leases. The messages stay invisible for their remaining time, since the client may reconnect and
   * settle them.
   */
  abandon(session: Session): void {
    for (const lease of this.#bySession.get(session) ?? []) this.#drop(lease);
  }

  #drop(lease: Lease): void {
    this.#environment.cancel(this.#byHolder.get(lease.holder)?.timer);
    this.#byHolder.delete(lease.holder);
    this.#bySession.get(lease.session)!.delete(lease);
  }

  /** Renews the messages together, or else one by one, since any of them may have been settled through another node. */
  #renew(lease: Lease, offsets = [...lease.offsets]): void {
    const { shared, holder } = lease;
    const renewals = offsets.map((at): Settlement => ({ first: at, last: at, action: 'renew', durationMs: LEASE_MS }));
    shared.settle(holder, renewals).then((isHeld) => {
      if (isHeld) return;
      if (offsets.length === 1) this.remove(shared, holder, offsets[0]!);
      else for (const offset of lease.offsets) this.#renew(lease, [offset]);
    }, leaveToTime);
  }
}

/** Ignores a failed renewal: the next one tries again, or the lease expires. */
function leaveToTime(error: unknown): void {
  if (!(error instanceof VarveError)) throw error;
}
