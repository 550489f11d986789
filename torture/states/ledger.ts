/** What the clients of a recording sent and were told, and from that, what the broker owes after a cut at any moment. */
import { isDamaged } from '../../harness/identified-value.js';
import { lossWindowMs } from '../../harness/target/losses.js';
import type { TargetPromises } from '../../harness/target/target.js';

/** Tracing slows a program down, so a promised time is not held against it exactly. */
export const SLACK_MS = 1000;

/** How many milliseconds after its acknowledgement a record must survive each kind of crash; Infinity if it never must. */
export type Grace = Readonly<Record<'kill' | 'power-cut', number>>;

export const NO_GRACE: Grace = { kill: 0, 'power-cut': 0 };

export function graceOf({ promises, nodes }: { readonly promises: TargetPromises; readonly nodes: number }): Grace {
  const of = (kind: keyof Grace): number => {
    const windowMs = promises.acks === 1 && nodes > 1 ? Infinity : lossWindowMs(promises, kind);
    return windowMs === 0 ? 0 : windowMs + SLACK_MS;
  };
  return { kill: of('kill'), 'power-cut': of('power-cut') };
}

/** Times are milliseconds since 1970, as in the trace, and Infinity for what has not happened. */
export interface Entry {
  readonly sentMs: number;
  acknowledgedMs: number;
  /** When a consumer of a log first read the record. */
  readMs: number;
  /** When a consumer of a queue began to acknowledge the message. */
  settlingMs: number;
  /** When the broker confirmed that acknowledgement. */
  settledMs: number;
  offset?: number | undefined;
}

/** The identities that a restarted broker may, must and must not serve. */
export interface Debt {
  readonly sent: readonly string[];
  readonly owed: readonly { readonly identity: string; readonly offset?: number | undefined; readonly was: string }[];
  readonly settled: readonly string[];
}

export const NO_DEBT: Debt = { sent: [], owed: [], settled: [] };

/** The time of a reply, rounded up: no reply may seem to precede the sync that it waited for. */
export const replyMs = (): number => Date.now() + 1;

/** The identity of a store's promise is its number and its line. */
export const lineOf = (identity: string): string => identity.slice(identity.indexOf(' ') + 1);

/** The records that are legible in these bytes. */
export const identitiesIn = (bytes: Buffer): string[] => bytes.toString('latin1').match(/p\d+-\d+/g) ?? [];

export class Ledger {
  readonly entries = new Map<string, Entry>();
  /** The first corrupted value that a consumer has got. */
  damaged: string | undefined;
  readonly #grace: Grace;

  /** @param debt what the broker owes from before this recording */
  constructor(grace: Grace, debt: Debt) {
    this.#grace = grace;
    for (const identity of debt.sent) this.add(identity, 0);
    for (const identity of debt.settled) Object.assign(this.entries.get(identity)!, { settlingMs: 0, settledMs: 0 });
    for (const { identity, offset, was } of debt.owed) {
      Object.assign(this.entries.get(identity)!, { [was === 'read' ? 'readMs' : 'acknowledgedMs']: 0, offset });
    }
  }

  add(identity: string, sentMs: number): Entry {
    const entry = { sentMs, acknowledgedMs: Infinity, readMs: Infinity, settlingMs: Infinity, settledMs: Infinity };
    this.entries.set(identity, entry);
    return entry;
  }

  /** Notes that a consumer has got a record or message. */
  served(identity: string): void {
    if (isDamaged(identity)) this.damaged ??= identity;
  }

  /** Notes that a consumer of a log has got a record. */
  read(identity: string, offset: number | undefined): void {
    this.served(identity);
    const entry = this.entries.get(identity);
    if (entry?.readMs === Infinity) Object.assign(entry, { readMs: replyMs(), offset: entry.offset ?? offset });
  }

  /** The records that were acknowledged during this recording. */
  get acknowledged(): [identity: string, entry: Entry][] {
    return [...this.entries].filter(([, { sentMs, acknowledgedMs }]) => sentMs > 0 && acknowledgedMs < Infinity);
  }

  get lastAcknowledgedMs(): number {
    return this.acknowledged.reduce((ms, [, { acknowledgedMs }]) => Math.max(ms, acknowledgedMs), 0);
  }

  debtAt(cutMs: number, crash: keyof Grace): Debt {
    const entries = [...this.entries];
    return {
      sent: [...this.entries.keys()],
      owed: entries
        .filter(([, entry]) => this.#promisedMs(entry, crash) <= cutMs && entry.settlingMs > cutMs)
        .map(([identity, { offset, acknowledgedMs }]) => ({
          identity,
          offset,
          was: acknowledgedMs <= cutMs ? 'acknowledged' : 'read',
        })),
      settled: entries
        .filter(([, { settledMs }]) => settledMs + this.#grace[crash] <= cutMs)
        .map(([identity]) => identity),
    };
  }

  /** The first time at which a record that is legible in these bytes had to be durable. */
  promisedIn(bytes: Buffer): number {
    return identitiesIn(bytes).reduce(
      (ms, identity) => Math.min(ms, this.#promisedMs(this.entries.get(identity))),
      Infinity,
    );
  }

  /** The time at which a store's next promise took effect. That promise is likely to rest on a write at `atMs`. */
  promisedAfter(atMs: number): number {
    for (const entry of this.entries.values())
      if (entry.sentMs > 0 && entry.acknowledgedMs > atMs) return this.#promisedMs(entry);
    return Infinity;
  }

  #promisedMs(entry: Entry | undefined, crash: keyof Grace = 'power-cut'): number {
    return entry === undefined ? Infinity : Math.min(entry.acknowledgedMs, entry.readMs) + this.#grace[crash];
  }
}
