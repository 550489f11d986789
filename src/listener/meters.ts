/**
 * What the clients of one node have used of their quotas, over all of its listeners.
 *
 * A meter is one number: the time at which the bytes counted so far are paid for at the quota's rate. A client that has to wait is
 * told that time, so the connections that share a meter take turns in the order in which they were counted.
 */
import { type Environment, invariant, type Node, type QuotaLimits } from '../main.js';

/** An idle client accumulates a burst allowance of this much time at its quota's rate. */
const BURST_MS = 1000;
/** The limit on quota meters, since clients choose their own ids. Beyond it, clients without a meter share one for each stored quota. */
export const MAX_METERS = 32_768;
/** Names in keys are cut to this length, which is one more than the longest name in a stored quota. */
const NAME_LENGTH = 256;

/** The limit on connections that count as one while they replace each other. */
const CONNECTIONS_PER_SEAT = 4;

/** The places that are taken in a quota's `maxConnections`. */
interface Seats {
  /** The number of connections with a seat of their own. */
  own: number;
  /** By name: the number of connections that share a seat, because one replaces another. */
  readonly shared: Map<string, number>;
}

/** The limit that applies to a client. */
export interface Share {
  readonly value: number;
  /** The meter's key, which is the same for all clients that are counted together. */
  readonly key: string;
  /** The stored quota's key, which is the same for all clients that it applies to. */
  readonly quotaKey: string;
}

export class Meters {
  /** Whether the cluster has no quotas. */
  isEmpty = true;
  /** The clients to notify when the stored quotas have changed. */
  readonly clients = new Set<{ onQuotasChanged(): void }>();
  readonly environment: Environment;
  readonly #node: Node;
  readonly #paidAt = new Map<string, number>();
  readonly #seats = new Map<string, Seats>();
  /** For each meter's key, the new connections that wait for their turn. */
  readonly #lines = new Map<string, Set<() => void>>();
  #sweptAt = Number.NEGATIVE_INFINITY;
  #followed: readonly [state: object, revision: number] | undefined;

  constructor(node: Node) {
    this.#node = node;
    this.environment = node.environment;
    node.cluster.watch(() => this.#follow());
    this.#follow();
  }

  get size(): number {
    return this.#paidAt.size;
  }

  /**
   * Finds a client's limit. As in Kafka, clients share a meter if they have the same values for the fields (user, client id) that their
   * quota specifies, whether by name or as a default.
   */
  shareOf(limit: keyof QuotaLimits, user: string, clientId: string): Share | undefined {
    const quota = this.#node.quotas.state.find(limit, user, clientId);
    if (quota === undefined) return undefined;
    const value = quota[limit]!;
    // The rate is part of the key, so changing a quota discards the debt from its old rate.
    const kind = limit === 'maxConnections' ? limit : `${limit} ${value}`;
    const names = [quota.user === undefined ? null : user, quota.clientId === undefined ? null : clientId];
    return {
      value,
      key: JSON.stringify([kind, ...names.map((name) => name?.slice(0, NAME_LENGTH))]),
      quotaKey: JSON.stringify([kind, { user: quota.user, clientId: quota.clientId }]),
    };
  }

  /** @returns when these bytes and all earlier ones are paid for, by the monotonic clock */
  count(share: Share, bytes: number, now: number): number {
    const key = this.#paidAt.has(share.key) || this.#hasRoom(now) ? share.key : share.quotaKey;
    const from = Math.max(this.#paidAt.get(key) ?? Number.NEGATIVE_INFINITY, now - BURST_MS);
    const paidAt = from + (1000 * bytes) / share.value;
    this.#paidAt.set(key, paidAt);
    return paidAt;
  }

  /** The number of connections under a quota. Those that share a seat count as one. */
  connectionsOf(key: string): number {
    const seats = this.#seats.get(key);
    return seats === undefined ? 0 : seats.own + seats.shared.size;
  }

  hasSeat({ key, value }: Share, seat: string | undefined): boolean {
    const sharing = seat === undefined ? undefined : this.#seats.get(key)?.shared.get(seat);
    return sharing === undefined ? this.connectionsOf(key) < value : sharing < CONNECTIONS_PER_SEAT;
  }

  /** @param seat the name that the connection shares with those that it replaces */
  addConnections(key: string, change: 1 | -1, seat?: string): void {
    const seats = this.#seats.get(key) ?? { own: 0, shared: new Map<string, number>() };
    const count = (seat === undefined ? seats.own : (seats.shared.get(seat) ?? 0)) + change;
    invariant(count >= 0, 'a connection has left its quota twice');
    if (seat === undefined) seats.own = count;
    else if (count === 0) seats.shared.delete(seat);
    else seats.shared.set(seat, count);
    if (seats.own + seats.shared.size === 0) this.#seats.delete(key);
    else this.#seats.set(key, seats);
  }

  /** Calls `onFirst` once all that have joined this meter's line earlier have left it, which may be at once. */
  joinLine(key: string, onFirst: () => void): void {
    const line = this.#lines.get(key) ?? new Set();
    this.#lines.set(key, line.add(onFirst));
    if (line.size === 1) onFirst();
  }

  /** The next in line is called a moment later, when the message of this one has been counted. */
  leaveLine(key: string, onFirst: () => void): void {
    this.environment.after(1, () => {
      const line = this.#lines.get(key)!;
      const [first] = line;
      line.delete(onFirst);
      const [next] = line;
      if (next === undefined) this.#lines.delete(key);
      else if (next !== first) next();
    });
  }

  /** Whether another meter fits. Meters that have regained their whole burst allowance are equivalent to none, and can be dropped. */
  #hasRoom(now: number): boolean {
    if (this.#paidAt.size >= MAX_METERS && now - this.#sweptAt >= BURST_MS) {
      this.#sweptAt = now;
      for (const [key, paidAt] of this.#paidAt) if (paidAt <= now - BURST_MS) this.#paidAt.delete(key);
    }
    return this.#paidAt.size < MAX_METERS;
  }

  #follow(): void {
    const { state } = this.#node.quotas;
    if (state === this.#followed?.[0] && state.revision === this.#followed[1]) return;
    this.#followed = [state, state.revision];
    this.isEmpty = state.size === 0;
    if (this.isEmpty) this.#paidAt.clear();
    for (const client of this.clients) client.onQuotasChanged();
  }
}
