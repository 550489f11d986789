/** `node.quotas`: lists and changes the client quotas that the cluster stores. */
import type { ClientAccess } from '../../access/broker-security.js';
import { NO_CLIENT, type Origin } from '../../concurrency/change-origin.js';
import { checkQuotaChanges, type Quota, type QuotaChange, type Quotas } from '../../controller/quotas.js';
import { printable } from '../../input/terminal-text.js';
import type { NodeEvent } from '../../diagnostics/node-event.js';
import type { Controller } from '../control/controller.js';
import type { Cluster } from '../partition/cluster.js';

/** Options of `node.access.change`. */
export interface ChangeAccessOptions {
  /** The client that requests the change, which the caller has authorized. It is named in the node's log. Default: the node itself. */
  readonly by?: ClientAccess;
  /** @see RetryOptions.origin @internal */
  readonly origin?: Origin | undefined;
}

/** The cluster's client quotas. Calls have the node's own rights: docs/reference/quotas.md. */
export class ClusterQuotas {
  readonly #cluster: Cluster;
  readonly #controller: Controller;
  readonly #onEvent: (event: NodeEvent) => void;

  /** @internal */
  constructor(cluster: Cluster, controller: Controller, onEvent: (event: NodeEvent) => void) {
    this.#cluster = cluster;
    this.#controller = controller;
    this.#onEvent = onEvent;
  }

  /** Every quota that was stored before this call. @throws VarveError TIMEOUT */
  async list(): Promise<Quota[]> {
    await this.#cluster.sync();
    return this.state.rows;
  }

  /**
   * Makes all of the changes, in order, or none. Resolves when this node has them; the others follow within a heartbeat.
   * @throws VarveError INVALID_ARGUMENT; TIMEOUT, after which they may still take effect
   */
  async change(given: readonly QuotaChange[], { by, origin = NO_CLIENT }: ChangeAccessOptions = {}): Promise<void> {
    await this.store(given, by?.names, origin);
  }

  /** @param names the principal names of the requesting client, for the log @internal */
  async store(given: unknown, names: readonly string[] | undefined, origin: Origin): Promise<void> {
    const changes = checkQuotaChanges(given);
    if (changes.length === 0) return;
    await this.#cluster.submit({ type: 'change-quotas', changes }, origin);
    const who = names === undefined ? 'an operator' : printable(names.join(', ') || 'anonymous');
    for (const change of changes) {
      const details = { by: who, quota: printable(JSON.stringify(change)) };
      this.#onEvent({ level: 'info', event: 'quota-changed', details });
    }
    await this.#cluster.sync();
  }

  /** Throws what `change` would throw for an invalid change. @internal */
  check(change: QuotaChange): void {
    checkQuotaChanges([change]);
  }

  /** The quotas as this node knows them now. Restoring a snapshot replaces the object. @internal */
  get state(): Quotas {
    return this.#controller.state.quotas;
  }
}
