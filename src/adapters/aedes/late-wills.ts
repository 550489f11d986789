/**
 * Retries storing the MQTT wills that the table has refused because of the memory alarm or a full disk. Their clients may connect
 * meanwhile, since those clients' acknowledgements may be the only way to free the space. Aedes publishes a will from its own copy, so the
 * stored will is needed only if this broker is killed.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Table } from '../../table/main.js';
import type { Report } from '../error-reports.js';
import { ignoreAlarm } from './handover.js';
import type { Connection } from './host.js';
import { keyOf } from './keys.js';

const RETRY_MS = 1000;

export class LateWills {
  readonly #table: Table<string, unknown>;
  readonly #report: Report;
  /** The connections whose wills are still to be stored. The key is the client id, so a device that keeps reconnecting has one entry. */
  readonly #clients = new Map<string, Connection>();
  #storing: Promise<void> | undefined;

  constructor(table: Table<string, unknown>, report: Report) {
    this.#table = table;
    this.#report = report;
  }

  add(client: Connection): void {
    this.#clients.set(client.id, client);
    this.#storing ??= this.#storeAll().finally(() => (this.#storing = undefined));
  }

  async #storeAll(): Promise<void> {
    while (this.#clients.size > 0 && this.#table.status === 'open') {
      await sleep(RETRY_MS, undefined, { ref: false });
      for (const [id, client] of this.#clients) if (client.closed) this.#clients.delete(id);
      await this.#storeUntilRefused().catch(this.#report);
    }
  }

  async #storeUntilRefused(): Promise<void> {
    for (const [id, client] of this.#clients) {
      const key = keyOf('w', id);
      if (!client.closed && client.will) {
        // The will is stored only if the client id has none yet, since a stored one belongs to a later connection.
        const put = this.#table.batchIf([{ key, revision: 0 }], [{ type: 'put', key, value: client.will }]);
        if (!(await put.then(() => true, ignoreAlarm))) return;
      }
      if (this.#clients.get(id) === client) this.#clients.delete(id);
    }
  }
}
