/**
 * The table of sessions. A key is `NAMESPACE#PID#CLAIM`, where CLAIM is the offset at which a server took the session over, or 0. The
 * highest one counts, so a former server that wakes up cannot overwrite the session. The value null marks a session that has ended.
 *
 * A write is repeated until it succeeds, since a client must not recover with rooms that are outdated.
 *
 * Each key expires by itself, so a superseded one could outlive its successor and count again. Two rules prevent that:
 *
 *   1. A server that takes a session over deletes its lower keys.
 *   2. A server rewrites a key only on the condition that it is unchanged. If it is gone, it has either expired in an outage or been
 *      deleted by a successor. The server then reads the topic to its end, and writes the key again only if nobody has claimed the session.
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

/** The key that this server writes for one connection of a session. */
export interface SessionSlot {
  readonly sid: string;
  readonly key: string;
  /** The range of the session's superseded keys, until they are deleted. */
  superseded: { readonly gte: string; readonly lt: string } | undefined;
  /** The key's revision after this server's last write; 0 before the first; undefined if that write has failed. */
  revision: number | undefined;
  /** Whether a later connection may have taken the session over. */
  isClaimed: boolean;
}

interface Change {
  /** Called when the change is written, so that it includes what the application has done in the same turn. */
  readonly read: () => StoredSession | null;
  readonly expiresAt: number;
  /** True if the connection has ended, so that no further change follows. */
  readonly isLast: boolean;
}

const RETRY_MS = 1000;
const MAX_UNSTORED = 100_000;

function sessionKey(nsp: string, pid: string, claim: number): string {
  return `${nsp}#${pid}#${String(claim).padStart(16, '0')}`;
}

export class SessionStore {
  /** Writes the changes that were made before the call. @returns whether all are stored */
  readonly flush: () => Promise<boolean> = inRounds(() => this.#writeAll());
  readonly #table: Table<string, Buffer>;
  readonly #report: Report;
  readonly #catchUp: () => Promise<unknown>;
  readonly #unstored = new Map<SessionSlot, Change>();
  /** The newest slot of each socket id, until its last change is stored. */
  readonly #slots = new Map<string, SessionSlot>();
  #retry: NodeJS.Timeout | undefined;
  #isClosed = false;

  /** @param catchUp resolves once `noteClaim` has been called for all claims that the topic had before */
  constructor(client: ClientOptions, name: string, report: Report, catchUp: () => Promise<unknown>) {
    this.#catchUp = inRounds(catchUp);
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

  /** @param claim the offset at which this server has claimed the session; 0 for a new one */
  begin(nsp: string, pid: string, sid: string, claim: number): SessionSlot {
    const key = sessionKey(nsp, pid, claim);
    const superseded = claim === 0 ? undefined : { gte: sessionKey(nsp, pid, 0), lt: key };
    const slot = { sid, key, superseded, revision: 0, isClaimed: false };
    this.#slots.set(sid, slot);
    return slot;
  }

  noteClaim(sid: string): void {
    const slot = this.#slots.get(sid);
    if (slot !== undefined) slot.isClaimed = true;
  }

  /** Call this when the server has skipped a part of the topic, which may hold claims. */
  noteUnknownClaims(): void {
    for (const slot of this.#slots.values()) slot.isClaimed = true;
  }

  save(slot: SessionSlot, ttlMs: number, read: Change['read']): void {
    this.#change(slot, { read, expiresAt: performance.now() + ttlMs, isLast: false });
  }

  /** Like `save`, for a connection that has ended. */
  finish(slot: SessionSlot, ttlMs: number, read: Change['read']): void {
    this.#change(slot, { read, expiresAt: performance.now() + ttlMs, isLast: true });
  }

  async close(): Promise<void> {
    await this.flush();
    this.#isClosed = true;
    this.#unstored.clear();
    await this.#table.close();
  }

  #change(slot: SessionSlot, change: Change): void {
    if (this.#isClosed) return;
    this.#unstored.set(slot, change);
    if (this.#retry === undefined) void this.flush();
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
      await Promise.all(Array.from(this.#unstored, ([slot, change]) => this.#write(slot, change)));
      return true;
    } catch (error) {
      this.#report(error as Error);
      this.#retry = setTimeout(this.flush, RETRY_MS).unref();
      return false;
    }
  }

  async #write(slot: SessionSlot, change: Change): Promise<void> {
    const cleared = slot.superseded && this.#table.clear(slot.superseded);
    await Promise.all([cleared, this.#putOrEnd(slot, change)]);
    slot.superseded = undefined;
    if (this.#unstored.get(slot) !== change) return;
    this.#unstored.delete(slot);
    if (change.isLast && this.#slots.get(slot.sid) === slot) this.#slots.delete(slot.sid);
  }

  async #putOrEnd(slot: SessionSlot, { read, expiresAt }: Change): Promise<void> {
    let value: Buffer | undefined;
    try {
      value = encode(read());
      await this.#put(slot, value, expiresAt);
    } catch (error) {
      if (value !== undefined && (error as VarveError).code !== 'BATCH_TOO_LARGE') throw error;
      // This socket's `data` can never be stored, which must not keep the others from recovering.
      this.#report(error as Error);
      await this.#put(slot, encode(null), expiresAt);
    }
  }

  /** Follows rule 2. */
  async #put(slot: SessionSlot, value: Buffer, expiresAt: number): Promise<void> {
    const { key } = slot;
    do {
      const revision = slot.revision ?? (await this.#revisionOf(slot));
      if (revision === 0 && slot.isClaimed) return;
      slot.revision = undefined;
      const put = { type: 'put', key, value, ttlMs: Math.max(1, Math.ceil(expiresAt - performance.now())) } as const;
      slot.revision = (await this.#table.batchIf([{ key, revision }], [put])) || undefined;
    } while (slot.revision === undefined);
  }

  /** Reads the key before the topic. A successor's claim precedes its deletion, so `isClaimed` then tells why the key is missing. */
  async #revisionOf(slot: SessionSlot): Promise<number> {
    const entry = await this.#table.getEntry(slot.key);
    if (entry === undefined && !slot.isClaimed) await this.#catchUp();
    return entry?.revision ?? 0;
  }
}
