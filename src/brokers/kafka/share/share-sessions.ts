/**
 * A share session: the partitions that a member fetches from this node. It ends with a final request, or with the connection that
 * opened it, and the member's records are then released. Its memory is charged to that connection.
 */
import type { SharedPartition } from '../../../share/main.js';
import { KafkaError } from '../protocol/errors.js';
import type { Broker, ClientConnection } from '../server/contract.js';

export const OPEN_EPOCH = 0;
export const FINAL_EPOCH = -1;
const MAX_EPOCH = 0x7fff_ffff;
const SESSION_BYTES = 2000;
const PARTITION_BYTES = 300;

export interface SessionPartition {
  readonly topicId: string;
  readonly index: number;
  /** The average record size in the last batches read; 0 if unknown. */
  bytesPerRecord: number;
}

export class ShareSession {
  readonly groupId: string;
  readonly memberId: string;
  readonly connection: ClientConnection;
  /** The session's partitions by `keyOf`, in the order in which they are served. */
  readonly partitions = new Map<string, SessionPartition>();
  /** Partitions in which the member may hold records, by `keyOf`. */
  readonly used = new Map<string, SharedPartition>();
  readonly #ending = new AbortController();
  #nextEpoch = 1;
  #chargedBytes = 0;

  constructor(groupId: string, memberId: string, connection: ClientConnection) {
    this.groupId = groupId;
    this.memberId = memberId;
    this.connection = connection;
  }

  get ended(): AbortSignal {
    return this.#ending.signal;
  }

  /** @throws KafkaError INVALID_SHARE_SESSION_EPOCH */
  advance(epoch: number): void {
    if (epoch !== this.#nextEpoch) throw new KafkaError('INVALID_SHARE_SESSION_EPOCH');
    this.#nextEpoch = epoch === MAX_EPOCH ? 1 : epoch + 1;
  }

  /** Charges the session's memory to its connection. @returns false if the connection's limit is exceeded */
  charge(): boolean {
    const bytes = SESSION_BYTES + PARTITION_BYTES * (this.partitions.size + this.used.size);
    if (bytes <= this.#chargedBytes) return true;
    try {
      this.connection.transport.retained.charge(bytes - this.#chargedBytes, 'the share session');
    } catch {
      return false;
    }
    this.#chargedBytes = bytes;
    return true;
  }

  end(): void {
    this.#ending.abort();
    this.connection.transport.retained.release(this.#chargedBytes);
    this.#chargedBytes = 0;
  }
}

export function keyOf(topicId: string, index: number): string {
  return `${topicId}${index}`;
}

export class ShareSessions {
  readonly #sessions = new Map<string, ShareSession>();
  readonly #ofConnection = ({ closed }: ClientConnection): Set<ShareSession> => {
    const sessions = new Set<ShareSession>();
    closed.addEventListener('abort', () => {
      for (const session of sessions) void this.close(session);
    });
    return sessions;
  };

  /** Replaces the member's session, if it has one. The member keeps its acquired records. */
  open(groupId: string, memberId: string, connection: ClientConnection): ShareSession {
    if (connection.closed.aborted) throw new KafkaError('SHARE_SESSION_NOT_FOUND');
    const session = new ShareSession(groupId, memberId, connection);
    const before = this.#sessions.get(nameOf(groupId, memberId));
    if (before !== undefined) this.#remove(before);
    for (const [key, shared] of before?.used ?? []) session.used.set(key, shared);
    this.#sessions.set(nameOf(groupId, memberId), session);
    connection.state(this.#ofConnection).add(session);
    return session;
  }

  /**
   * Finds the existing session for a request.
   * @throws KafkaError SHARE_SESSION_NOT_FOUND, INVALID_SHARE_SESSION_EPOCH
   */
  resume(groupId: string, memberId: string, epoch: number): ShareSession {
    if (epoch === OPEN_EPOCH) throw new KafkaError('INVALID_SHARE_SESSION_EPOCH');
    const session = this.#sessions.get(nameOf(groupId, memberId));
    if (session === undefined) throw new KafkaError('SHARE_SESSION_NOT_FOUND');
    if (epoch !== FINAL_EPOCH) session.advance(epoch);
    return session;
  }

  async close(session: ShareSession): Promise<void> {
    if (session.ended.aborted) return;
    this.#remove(session);
    // Errors are ignored: records that cannot be released now are redelivered when their locks expire.
    await Promise.allSettled(Array.from(session.used.values(), (shared) => shared.abandon(session.memberId)));
  }

  #remove(session: ShareSession): void {
    session.end();
    this.#sessions.delete(nameOf(session.groupId, session.memberId));
    session.connection.state(this.#ofConnection).delete(session);
  }
}

function nameOf(groupId: string, memberId: string): string {
  return `${groupId.length} ${groupId}${memberId}`;
}

export function shareSessions(_: Broker): ShareSessions {
  return new ShareSessions();
}
