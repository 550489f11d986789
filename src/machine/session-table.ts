/**
 * The sessions of one machine (Raft dissertation §6.3). They are part of the replicated state, so every replica applies the same
 * requests: a session's requests are numbered from 0, and only the next one is applied. The answers to a request are kept until
 * a later one says that they have arrived, since it may be sent again.
 */
import type { RequestTag, SessionKey, SessionOwner } from './machine-record.js';
import type { SessionInfo } from './state-machine.js';

/**
 * The most requests that a session has in flight, which bounds the answers that every replica retains. It is part of the log's format: a
 * request that was cut uses up this many sequence numbers, so that those sent after it cannot overtake its remaining commands.
 */
export const SESSION_WINDOW = 16;
const NO_ANSWERS = Buffer.alloc(0);

/** A request's encoded answers, or why it was not applied: an earlier one is missing, or the session has ended. */
export type RequestOutcome = Buffer | 'gap' | 'ended';

/** One session as plain data, as it is stored in snapshots. */
export interface SessionRow extends SessionInfo {
  readonly nonce: number;
  readonly incarnation: string;
  /** The sequence number that is applied next. */
  next: number;
  /** Answers to the latest requests, oldest first. */
  readonly answers: Buffer[];
}

export class SessionTable {
  readonly #rows: Map<number, SessionRow>;

  constructor(rows: readonly SessionRow[] = []) {
    this.#rows = new Map(rows.map((row) => [row.id, row]));
  }

  get rows(): SessionRow[] {
    return [...this.#rows.values()];
  }

  get(id: number): SessionRow | undefined {
    return this.#rows.get(id);
  }

  /** @returns the session's id: `offset`, unless this is a retry */
  open(offset: number, [nonce, node, incarnation]: SessionOwner): number {
    for (const row of this.#rows.values()) if (row.nonce === nonce && row.incarnation === incarnation) return row.id;
    this.#rows.set(offset, { id: offset, node, nonce, incarnation, next: 0, answers: [] });
    return offset;
  }

  /** @returns the ended session; undefined if it had already ended */
  end([id, nonce]: SessionKey): SessionInfo | undefined {
    const row = this.#rows.get(id);
    if (row?.nonce !== nonce) return undefined;
    this.#rows.delete(id);
    return { id, node: row.node };
  }

  /** @returns the session, if the request is to be applied and then passed to `complete` */
  admit([id, nonce, sequence, answered]: RequestTag): SessionInfo | RequestOutcome {
    const row = this.#rows.get(id);
    // After an unclean recovery, the id may be another session's, and answered requests may be lost.
    if (row === undefined || row.nonce !== nonce || answered > row.next) return 'ended';
    row.answers.splice(0, row.answers.length - (row.next - answered));
    if (sequence === row.next) return { id, node: row.node };
    if (sequence > row.next) return 'gap';
    // A request whose answers were dropped is a stale duplicate that nobody awaits.
    return row.answers.at(sequence - row.next) ?? 'gap';
  }

  complete(id: number, answers: Buffer, isCut: boolean): void {
    const row = this.#rows.get(id)!;
    const used = isCut ? SESSION_WINDOW : 1;
    row.next += used;
    for (let i = 0; i < used; i++) row.answers.push(i === 0 ? answers : NO_ANSWERS);
  }
}
