/**
 * Passes a stored session from one connection to the next, which may be on another broker.
 *
 * A broker stores acknowledgements in the background, and Aedes lets a client in without waiting for its former broker. So a connection
 * marks its session as held, and releases it when it has ended and all that it did is stored. The next one reads the queue after that.
 * The mark is no lock: a broker that is killed or frozen is waited for only briefly, and what it has not stored is then sent again.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { VarveError } from '../../main.js';
import type { Table } from '../../table/main.js';
import type { Connection } from './host.js';
import { keyOf } from './keys.js';

/** For each broker, the highest counter among its packets that a session was sent. */
export type Counters = readonly (readonly [brokerId: string, counter: number])[];

export interface Hold {
  /** The revision of this connection's mark, if it has one. */
  readonly revision?: number | false;
  readonly formerCounters: Counters;
}

/** A stored packet reaches the other brokers within this time, or not at all. */
export const FORWARD_MS = 60_000;
/** Only the pauses between reads count, so that a slow cluster does not use it up. */
const PATIENCE_MS = 2000;
const MAX_PAUSE_MS = 250;
const HELD = 'held';

export class Handover {
  readonly #table: Table<string, unknown>;

  constructor(table: Table<string, unknown>) {
    this.#table = table;
  }

  async take(client: Connection): Promise<Hold> {
    const key = keyOf('c', client.id);
    let mark = await this.#table.get(key);
    for (let waitedMs = 0; mark === HELD && waitedMs < PATIENCE_MS && !client.closed; ) {
      const pauseMs = Math.min(waitedMs + 2, MAX_PAUSE_MS);
      await sleep(pauseMs);
      waitedMs += pauseMs;
      mark = await this.#table.get(key);
    }
    if (client.closed) return { formerCounters: [] };
    if (client.clean) {
      if (mark !== undefined) await this.#table.del(key);
      return { formerCounters: [] };
    }
    const revision = await this.#table.batchIf([], [{ type: 'put', key, value: HELD }]).catch(ignoreAlarm);
    return { revision, formerCounters: Array.isArray(mark) ? mark : [] };
  }

  /** Leaves the mark of a later connection alone. */
  async release(client: Connection, { revision }: Hold, counters: Counters): Promise<void> {
    if (!revision) return;
    const key = keyOf('c', client.id);
    const isOwn = [{ key, revision }];
    const put = { type: 'put', key, value: counters, ttlMs: FORWARD_MS } as const;
    if (counters.length > 0 && (await this.#table.batchIf(isOwn, [put]).catch(ignoreAlarm))) return;
    await this.#table.batchIf(isOwn, [{ type: 'del', key }]);
  }
}

/** Clients must be able to connect when memory or disk is full, since only their acknowledgements free it. */
export function ignoreAlarm(error: VarveError): false {
  if (error.code !== 'OVERLOADED' && error.code !== 'DISK_FULL') throw error;
  return false;
}
