/**
 * The quotas of one connection, for every protocol: docs/reference/quotas.md.
 *
 * A message is counted when it passes, whatever its size, and the next one in that direction waits until the rate has covered it. Nothing else
 * waits, so acknowledgements and heartbeats go on. While the cluster has no quotas, each call returns after one comparison.
 */
import { type ClientAccess, type ClientIdentity, type Timer, VarveError } from '../main.js';
import type { Meters, Share } from './meters.js';

/** The direction of the bytes that a quota counts. */
export type QuotaKind = 'produce' | 'consume';

/** The shortest throttling wait. Shorter ones would cost a timer and a round of replication for every few messages. */
const MIN_WAIT_MS = 20;
/**
 * The longest that a new connection waits for its quota, if the meter of `aheadShareOf` allows skipping the rest. It inherits the quota's
 * debt, or reconnecting would escape it, and many connections can keep that debt above a client's request timeout.
 */
export const FIRST_WAIT_MS = 10_000;
/** The longest single timer; longer waits take several. */
const LOOK_AGAIN_MS = 3_600_000;
/** Kafka's name for a client without a login. */
const ANONYMOUS = 'ANONYMOUS';
const LIMITS = { produce: 'produceBytesPerSecond', consume: 'consumeBytesPerSecond' } as const;

interface Client {
  readonly name: string;
  /** The client's access rights, which each login replaces. */
  readonly access: ClientAccess;
  readonly identity: ClientIdentity;
}

interface Flow {
  readonly share: Share;
  /** When the connection's throttling ends. Undefined before its first message. */
  until: number | undefined;
  hasCounted: boolean;
  /** Whether the connection's first wait was cut short (see `FIRST_WAIT_MS`), and it has not served a full wait since. */
  isAhead: boolean;
  /** The meter that the first message waits for in line, if the connection has inherited a debt. */
  gate?: Share;
  waiting: { readonly done: Promise<void>; readonly end: () => void } | undefined;
}

/**
 * A second meter of a quota, for bytes whose wait was cut short (see `FIRST_WAIT_MS`); they count on the first meter too. It allows half of
 * the rate, so that the quota's debt is still paid off.
 */
function aheadShareOf({ value, key, quotaKey }: Share): Share {
  return { value: value / 2, key: `ahead ${key}`, quotaKey: `ahead ${quotaKey}` };
}

/**
 * A meter for the first messages of connections that have inherited a debt. They pass it one by one. Otherwise all the connections that
 * were opened during one wait would send their messages together at its end.
 */
function firstShareOf({ value, key, quotaKey }: Share): Share {
  return { value, key: `first ${key}`, quotaKey: `first ${quotaKey}` };
}

/** The quotas that apply to a connection, by its user and its `name`. */
export class ClientQuota {
  /** Set before `admit` if this connection replaces any other with the same value. They count as one meanwhile. @internal */
  seat: string | undefined;
  readonly #meters: Meters;
  readonly #client: Client;
  readonly #counters: { throttledMs: number };
  readonly #onOverrun: () => void;
  readonly #flows: Record<QuotaKind, Flow | undefined> = { produce: undefined, consume: undefined };
  /** The client identity for which `#flows` and `#connections` were looked up. */
  #access: ClientAccess | undefined;
  #name = '';
  #connections: Share | undefined;
  #countedAs: { readonly key: string; readonly seat: string | undefined } | undefined;
  #isAdmitted = false;
  #isClosed = false;

  /** @param onOverrun called when the client has produced a message that should have waited @internal */
  constructor(meters: Meters, client: Client, counters: { throttledMs: number }, onOverrun: () => void) {
    this.#onOverrun = onOverrun;
    this.#meters = meters;
    this.#client = client;
    this.#counters = counters;
    meters.clients.add(this);
  }

  /** Whether the cluster has any quotas. */
  get isActive(): boolean {
    return !this.#meters.isEmpty;
  }

  /**
   * Counts the connection. Call it once the client has logged in and has its `name`, and again if either may have changed.
   * @throws VarveError OVERLOADED beyond `maxConnections`
   */
  admit(): void {
    if (this.isActive && !this.#isClosed) {
      this.#followClient();
      const share = this.#connections;
      if (share && !this.#isCountedAs(share.key) && !this.#hasSeat(share)) {
        const who = `user ${JSON.stringify(this.#user)} with client id ${JSON.stringify(this.#client.identity.name)}`;
        throw new VarveError('OVERLOADED', `the quota of ${who} allows ${share.value} connections to each node`);
      }
      this.#countAs(share?.key);
    }
    this.#isAdmitted = true;
  }

  /** Counts a message that the client has sent, or is being sent. */
  count(kind: QuotaKind, bytes: number): void {
    const flow = this.#flowOf(kind);
    if (flow === undefined || bytes === 0) return;
    const now = this.#meters.environment.monotonic();
    const isEarly = flow.waiting !== undefined;
    if (flow.hasCounted && !isEarly) flow.isAhead = false;
    if (!flow.hasCounted && flow.gate !== undefined) this.#meters.count(firstShareOf(flow.share), bytes, now);
    flow.hasCounted = true;
    if (flow.isAhead) this.#meters.count(aheadShareOf(flow.share), bytes, now);
    this.#waitUntil(flow, this.#meters.count(flow.share, bytes, now), now);
    if (isEarly && kind === 'produce') this.#onOverrun();
  }

  /** How long the next message has to wait; 0: not at all. A wait ends only when `whenDue` resolves. */
  waitMs(kind: QuotaKind): number {
    const flow = this.#flowOf(kind);
    if (flow === undefined || (flow.until !== undefined && flow.waiting === undefined)) return 0;
    const now = this.#meters.environment.monotonic();
    if (flow.until === undefined) this.#inheritDebt(flow, now);
    return flow.waiting === undefined ? 0 : Math.max(1, Math.ceil(flow.until! - now));
  }

  /** Like `waitMs`, but 0 once this connection has counted a message against the quota. @internal */
  firstWaitMs(kind: QuotaKind): number {
    return this.#flowOf(kind)?.hasCounted === false ? this.waitMs(kind) : 0;
  }

  /** Resolves when the present wait is over, its quota has changed, or the connection has closed. */
  whenDue(kind: QuotaKind): Promise<void> {
    return this.waitMs(kind) === 0 ? Promise.resolve() : this.#flows[kind]!.waiting!.done;
  }

  /** The quota's rate limit; Infinity without a quota. */
  bytesPerSecond(kind: QuotaKind): number {
    return this.#flowOf(kind)?.share.value ?? Number.POSITIVE_INFINITY;
  }

  /** The end of the latest wait, by the monotonic clock. @internal */
  get waitsUntil(): number {
    const { produce, consume } = this.#flows;
    const until = Math.max(produce?.until ?? Number.NEGATIVE_INFINITY, consume?.until ?? Number.NEGATIVE_INFINITY);
    return (produce?.waiting ?? consume?.waiting) ? Math.max(until, this.#meters.environment.monotonic()) : until;
  }

  /** An open connection counts towards a new `maxConnections`, but is not closed by it. @internal */
  onQuotasChanged(): void {
    this.#lookUp();
    if (this.#isAdmitted) this.#countAs(this.#connections?.key);
  }

  /** @internal */
  close(): void {
    this.#isClosed = true;
    this.#meters.clients.delete(this);
    this.#countAs(undefined);
    for (const flow of Object.values(this.#flows)) flow?.waiting?.end();
  }

  get #user(): string {
    return this.#client.access.subject ?? this.#client.identity.user ?? ANONYMOUS;
  }

  #flowOf(kind: QuotaKind): Flow | undefined {
    if (this.#meters.isEmpty || this.#isClosed) return undefined;
    this.#followClient();
    return this.#flows[kind];
  }

  #followClient(): void {
    if (this.#client.access !== this.#access || this.#client.name !== this.#name) this.#lookUp();
  }

  #lookUp(): void {
    const user = this.#user;
    this.#access = this.#client.access;
    this.#name = this.#client.name;
    this.#connections = this.#meters.shareOf('maxConnections', user, this.#name);
    for (const kind of ['produce', 'consume'] as const) {
      const share = this.#meters.shareOf(LIMITS[kind], user, this.#name);
      if (share?.key === this.#flows[kind]?.share.key) continue;
      this.#flows[kind]?.waiting?.end();
      this.#flows[kind] = share && { share, until: undefined, hasCounted: false, isAhead: false, waiting: undefined };
    }
  }

  #inheritDebt(flow: Flow, now: number): void {
    const paidAt = this.#meters.count(flow.share, 0, now);
    let aheadAt = now + FIRST_WAIT_MS;
    if (aheadAt < paidAt) aheadAt = Math.max(aheadAt, this.#meters.count(aheadShareOf(flow.share), 0, now));
    flow.isAhead = aheadAt < paidAt;
    if (paidAt > now) flow.gate = flow.isAhead ? aheadShareOf(flow.share) : firstShareOf(flow.share);
    this.#waitUntil(flow, Math.min(paidAt, aheadAt), now);
  }

  #waitUntil(flow: Flow, paidAt: number, now: number): void {
    flow.until ??= Number.NEGATIVE_INFINITY;
    if (paidAt <= now) return;
    const from = Math.max(flow.until, now);
    flow.until = Math.max(paidAt, flow.waiting === undefined ? now + MIN_WAIT_MS : from);
    this.#counters.throttledMs += Math.max(0, flow.until - from);
    flow.waiting ??= this.#startWaiting(flow);
  }

  #startWaiting(flow: Flow): Flow['waiting'] {
    const { environment } = this.#meters;
    let timer: Timer | undefined;
    let resolve: () => void;
    let line: string | undefined;
    const end = (): void => {
      environment.cancel(timer);
      if (line !== undefined) this.#meters.leaveLine(line, look);
      flow.waiting = undefined;
      resolve();
    };
    const leftMs = (): number => flow.until! - environment.monotonic();
    // Further messages may have been counted meanwhile.
    const look = (): void => {
      if (flow.waiting !== waiting) return;
      const gate = flow.hasCounted ? undefined : flow.gate;
      if (gate !== undefined && line === undefined && leftMs() < 1) {
        line = gate.key;
        this.#meters.joinLine(line, look);
        return;
      }
      if (gate !== undefined && line !== undefined) this.#waitForGate(flow, gate);
      if (leftMs() < 1) end();
      else sleep();
    };
    const sleep = (): void => {
      timer = environment.after(Math.min(Math.max(1, Math.ceil(leftMs())), LOOK_AGAIN_MS), look);
    };
    sleep();
    const waiting = { done: new Promise<void>((done) => (resolve = done)), end };
    return waiting;
  }

  #waitForGate(flow: Flow, gate: Share): void {
    const now = this.#meters.environment.monotonic();
    const until = Math.max(flow.until!, now, this.#meters.count(gate, 0, now));
    this.#counters.throttledMs += until - flow.until!;
    flow.until = until;
  }

  /** A connection that changes its seat frees the old one. */
  #hasSeat(share: Share): boolean {
    if (this.#countedAs?.key === share.key) this.#countAs(undefined);
    return this.#meters.hasSeat(share, this.seat);
  }

  #isCountedAs(key: string | undefined): boolean {
    return key === this.#countedAs?.key && (key === undefined || this.#countedAs!.seat === this.seat);
  }

  #countAs(key: string | undefined): void {
    if (this.#isCountedAs(key)) return;
    if (this.#countedAs !== undefined) this.#meters.addConnections(this.#countedAs.key, -1, this.#countedAs.seat);
    this.#countedAs = key === undefined ? undefined : { key, seat: this.seat };
    if (this.#countedAs !== undefined) this.#meters.addConnections(this.#countedAs.key, 1, this.#countedAs.seat);
  }
}
