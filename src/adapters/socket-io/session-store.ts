/**
 * The table of sessions. A key is `NAMESPACE#PID#CLAIM`, where CLAIM is the offset at which a server took the session over, or 0. The
 * highest one counts, so a former server that wakes up cannot overwrite the session. The value null marks a session that has ended.
 *
 * A write is repeated until it succeeds, since a client must not recover with rooms that are outdated.
 */
import type { Session } from 'socket.io-adapter';
import type { ClientOptions, VarveError } from '../../main.js';
import { Table } from '../../table/main.js';
import type { Report } from '../error-reports.js';
import { decode, encode } from '../host-values.js';
import { inRounds } from '../rounds.js';
import type { Position } from './position.js';
import type { RoomChanges } from './room-changes.js';

export type SocketState = Omit<Session, 'missedPackets'>;

/** Version 0.4.0 stores none of the optional fields. */
export interface SessionOrigin {
  /** The client needs nothing before this offset, nor what `sinceOwn` covers. */
  readonly since: number;
  readonly sinceOwn?: Position['own'];
  readonly roomChanges?: RoomChanges;
  readonly server?: string;
  readonly topicId?: string | undefined;
}
export type StoredSession = SocketState & SessionOrigin;

interface Change {
  /** Called when the change is written, so that it includes what the application has done in the same turn. */
  readonly read: () => StoredSession | null;
  readonly expiresAt: number;
}

const RETRY_MS = 1000;
const MAX_UNSTORED = 100_000;

export function sessionKey(nsp: string, pid: string, claim: number): string {
  return `${nsp}#${pid}#${String(claim).padStart(16, '0')}`;
}

export class SessionStore {
  /** Writes the changes that were made before the call. @returns whether all are stored */
  readonly flush: () => Promise<boolean> = inRounds(() => this.#writeAll());
  readonly #table: Table<string, Buffer>;
  readonly #report: Report;
  readonly #unstored = new Map<string, Change>();
  #retry: NodeJS.Timeout | undefined;
  #isClosed = false;

  constructor(client: ClientOptions, name: string, report: Report) {
    this.#table = new Table({ ...client, name, valueEncoding: 'buffer' });
    this.#report = report;
  }

  /** Whether so many changes wait that no further session may begin. */
  get isFull(): boolean {
    return this.#unstored.size >= MAX_UNSTORED;
  }

  async find(nsp: string, pid: string): Promise<StoredSession | undefined> {
    await this.#open();
    const range = { gte: sessionKey(nsp, pid, 0), lte: sessionKey(nsp, pid, Number.MAX_SAFE_INTEGER) };
    const [stored] = await this.#table.values({ ...range, reverse: true, limit: 1 }).all();
    const session = stored && decode<StoredSession | null>(stored);
    return session?.pid === pid ? session : undefined;
  }

  save(key: string, ttlMs: number, read: Change['read']): void {
    if (this.#isClosed) return;
    this.#unstored.set(key, { read, expiresAt: performance.now() + ttlMs });
    if (this.#retry === undefined) void this.flush();
  }

  async close(): Promise<void> {
    await this.flush();
    this.#isClosed = true;
    this.#unstored.clear();
    await this.#table.close();
  }

  /** The table is closed if the cluster was down when this server started. */
  async #open(): Promise<void> {
    if (this.#table.status !== 'open' && !this.#isClosed) await this.#table.open();
  }

  async #writeAll(): Promise<boolean> {
    clearTimeout(this.#retry);
    this.#retry = undefined;
    if (this.#unstored.size === 0) return true;
    try {
      await this.#open();
      await Promise.all(Array.from(this.#unstored, ([key, change]) => this.#write(key, change)));
      return true;
    } catch (error) {
      this.#report(error as Error);
      this.#retry = setTimeout(this.flush, RETRY_MS).unref();
      return false;
    }
  }

  async #write(key: string, change: Change): Promise<void> {
    const ttlMs = Math.max(1, Math.ceil(change.expiresAt - performance.now()));
    let value: Buffer | undefined;
    try {
      value = encode(change.read());
      await this.#table.put(key, value, { ttlMs });
    } catch (error) {
      if (value !== undefined && (error as VarveError).code !== 'BATCH_TOO_LARGE') throw error;
      // This socket's `data` can never be stored, which must not keep the others from recovering.
      this.#report(error as Error);
      await this.#table.put(key, encode(null), { ttlMs });
    }
    if (this.#unstored.get(key) === change) this.#unstored.delete(key);
  }
}
