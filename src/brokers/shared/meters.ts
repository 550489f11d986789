/**
 * What the clients of one node have used of their quotas, over all of its listeners.
 *
 * A meter is one number: the time at which the bytes counted so far are paid for at the quota's rate. A client that has to wait is
 * told that time, so the connections that share a meter take turns in the order in which they were counted.
 */
import { type Environment, invariant, type Node, type QuotaLimits } from '../../main.js';

/** An idle client accumulates a burst allowance of this much time at its quota's rate. */
const BURST_MS = 1000;
/** The limit on quota meters, since clients choose their own ids. Beyond it, clients without a meter share one for each stored quota. */
export const MAX_METERS = 32_768;
/** Names in keys are cut to this length, which is one more than the longest name in a stored quota. */
const NAME_LENGTH = 256;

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
  readonly #connections = new Map<string, number>();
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

  connectionsOf(key: string): number {
    return this.#connections.get(key) ?? 0;
  }

  addConnections(key: string, change: 1 | -1): void {
    const count = this.connectionsOf(key) + change;
    invariant(count >= 0, 'a connection has left its quota twice');
    if (count === 0) this.#connections.delete(key);
    else this.#connections.set(key, count);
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
