/** The part of the controller's state that holds client quotas. Brokers enforce them: src/listener/client-quota.ts. */
import { checkInteger, checkOptionNames, invalid } from '../errors/arguments.js';
import { VarveError } from '../errors/errors.js';

/** The limit on stored quotas, since every node keeps all of them in memory. */
const MAX_QUOTAS = 10_000;
const MAX_NAME_LENGTH = 255;

/** The clients that a quota applies to: a user, a client id, or both. Null is the default for names without their own quota. */
export interface QuotaEntity {
  /** The name that a client has logged in with; `ANONYMOUS` without a login. */
  readonly user?: string | null;
  /** The client id, which the client chooses itself. */
  readonly clientId?: string | null;
}

/** The limits that all clients of one quota share, on each node. */
export interface QuotaLimits {
  /** The limit on produced bytes per second: Kafka's `producer_byte_rate`. */
  readonly produceBytesPerSecond?: number;
  /** The limit on consumed bytes per second: Kafka's `consumer_byte_rate`. */
  readonly consumeBytesPerSecond?: number;
  /** Open connections, over all protocols; 0 admits none. */
  readonly maxConnections?: number;
}

/** A stored quota. It has at least one limit. */
export interface Quota extends QuotaEntity, QuotaLimits {}

/** A change that sets the named limits of a quota. Null removes a limit, and removing the last limit deletes the quota. */
export type QuotaChange = QuotaEntity & { readonly [Limit in keyof QuotaLimits]?: number | null };

const MINIMUMS: Required<QuotaLimits> = { produceBytesPerSecond: 1, consumeBytesPerSecond: 1, maxConnections: 0 };
const LIMITS = Object.keys(MINIMUMS) as (keyof QuotaLimits)[];

type Name = string | null | undefined;

export class Quotas {
  /** Incremented on every change, to invalidate caches. It is not replicated. */
  revision = 0;
  readonly #byUser = new Map<Name, Map<Name, Quota>>();
  #size = 0;

  constructor(rows: readonly Quota[] = []) {
    for (const row of rows) this.#change(row);
  }

  get size(): number {
    return this.#size;
  }

  get rows(): Quota[] {
    return [...this.#byUser.values()].flatMap((byClient) => [...byClient.values()]);
  }

  /** The most specific quota that sets this limit, in Kafka's order: a match on the user takes precedence over the client id. */
  find(limit: keyof QuotaLimits, user: string, clientId: string): Quota | undefined {
    for (const byClient of [user, null, undefined].map((name) => this.#byUser.get(name))) {
      for (const name of [clientId, null, undefined]) {
        const quota = byClient?.get(name);
        if (quota?.[limit] !== undefined) return quota;
      }
    }
    return undefined;
  }

  /** Makes all of the changes, or none. */
  apply(changes: readonly QuotaChange[]): VarveError | null {
    const isNew = (change: QuotaChange): boolean =>
      !this.#byUser.get(change.user)?.has(change.clientId) && LIMITS.some((limit) => typeof change[limit] === 'number');
    if (this.#size + changes.filter(isNew).length > MAX_QUOTAS) {
      const advice = 'remove some, or use a default quota';
      return new VarveError('INVALID_ARGUMENT', `a cluster stores at most ${MAX_QUOTAS} quotas: ${advice}`);
    }
    for (const change of changes) this.#change(change);
    this.revision++;
    return null;
  }

  #change(change: QuotaChange): void {
    const { user, clientId } = change;
    const byClient = this.#byUser.get(user) ?? new Map<Name, Quota>();
    const merged = { ...byClient.get(clientId), ...change };
    const limits = LIMITS.filter((limit) => typeof merged[limit] === 'number').map((limit) => [limit, merged[limit]]);
    const names = Object.entries({ user, clientId }).filter(([, name]) => name !== undefined);
    this.#size -= byClient.size;
    if (limits.length === 0) byClient.delete(clientId);
    else byClient.set(clientId, Object.freeze(Object.fromEntries([...names, ...limits])));
    this.#size += byClient.size;
    if (byClient.size === 0) this.#byUser.delete(user);
    else this.#byUser.set(user, byClient);
  }
}

/** @returns copies without undefined fields, which the log would store as null @throws VarveError INVALID_ARGUMENT */
export function checkQuotaChanges(changes: unknown): QuotaChange[] {
  if (!Array.isArray(changes) || changes.length > MAX_QUOTAS)
    throw invalid('quota changes', changes, `an array of at most ${MAX_QUOTAS}`);
  return Array.from(changes, (change: QuotaChange) => {
    checkOptionNames(change, ['user', 'clientId', ...LIMITS]);
    const { user, clientId } = change;
    if (user === undefined && clientId === undefined)
      throw new VarveError('INVALID_ARGUMENT', 'a quota needs a user, a clientId or both; null is the default');
    for (const [field, name] of Object.entries({ user, clientId })) {
      if (name === undefined || name === null || isName(name)) continue;
      throw invalid(field, name, `1 to ${MAX_NAME_LENGTH} characters, or null for the default`);
    }
    for (const limit of LIMITS) {
      const value = change[limit];
      if (value !== undefined && value !== null) checkInteger(limit, value, MINIMUMS[limit], Number.MAX_SAFE_INTEGER);
    }
    return Object.fromEntries(Object.entries(change).filter(([, value]) => value !== undefined));
  });
}

/** Whether the value is a valid user name or client id. An unpaired surrogate would not survive the log's encoding. */
function isName(name: unknown): boolean {
  return typeof name === 'string' && name !== '' && name.length <= MAX_NAME_LENGTH && !/\p{Surrogate}/u.test(name);
}
