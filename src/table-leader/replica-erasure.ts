/** What a purge asks of each node that may have bytes of the table, and how a node answers. A local table asks itself. */
import { VarveError } from '../errors/errors.js';
import type { Log } from '../log/log.js';
import type { Store } from '../store/store.js';

/**
 * - `room`: whether the disk can take this many more bytes.
 * - `roll`: begin a segment at or after this offset, so that all earlier records can be deleted in whole segments.
 * - `erase`: once the log starts at `start`, remove the records before `offset` from all files.
 */
export type ErasureRequest =
  | readonly ['room', bytes: number]
  | readonly ['roll', offset: number]
  | readonly ['erase', offset: number, start: number];

export type ErasureReply =
  | { readonly state: 'done' }
  | { readonly state: 'no-room'; readonly roomBytes: number }
  /** The replica lacks records or a deletion. `at` changes while it catches up. */
  | { readonly state: 'behind'; readonly at: number }
  /** The replica has moved away, and its node has not deleted it yet. */
  | { readonly state: 'former' }
  /** A segment has records from both sides of the offset, since the replica was copied after the others had rolled. */
  | { readonly state: 'unrolled' }
  | { readonly state: 'failed'; readonly reason: string };

/** The id by which a local table asks itself. No node of a cluster has it. */
export const LOCAL_NODE = 0;

/** The nodes that may have bytes of a table. */
export interface ErasureNodes {
  ids(): readonly number[];
  /** Never rejects. */
  ask(node: number, request: ErasureRequest): Promise<ErasureReply>;
}

export interface ErasureSite {
  readonly store: Pick<Store, 'roomBytes' | 'erase'>;
  readonly topicId: string;
  /** Undefined if the node has not opened the table's log. */
  readonly log: Log | undefined;
  /** Whether the leader replicates the table to this node. */
  readonly isMember: boolean;
}

const DONE: ErasureReply = { state: 'done' };

/** Each request may be repeated. Rejects only after a bug. */
export function answerErasure(site: ErasureSite, request: ErasureRequest): Promise<ErasureReply> {
  return answer(site, request).catch((error: unknown) => {
    if (!(error instanceof VarveError) || error.code === 'INVARIANT_BROKEN') throw error;
    return { state: 'failed', reason: error.message };
  });
}

async function answer({ store, topicId, log, isMember }: ErasureSite, request: ErasureRequest): Promise<ErasureReply> {
  const [kind, subject, start] = request;
  if (!isMember) {
    if (log !== undefined && log.sizeBytes > 0) return { state: 'former' };
    return kind !== 'erase' || (await store.erase(topicId, 0, Infinity)) ? DONE : { state: 'former' };
  }
  if (log === undefined) return { state: 'behind', at: 0 };
  const behind: ErasureReply = { state: 'behind', at: log.highWatermark };
  switch (kind) {
    case 'room': {
      const roomBytes = await store.roomBytes();
      return roomBytes >= subject ? DONE : { state: 'no-room', roomBytes };
    }
    case 'roll':
      if (log.highWatermark < subject) return behind;
      log.roll();
      return DONE;
    case 'erase':
      // Whatever a replica is sent after it has applied this deletion holds no earlier record.
      if (log.start < start) return { state: 'behind', at: Math.min(log.highWatermark, start) };
      if (log.physicalStart < subject) return { state: 'unrolled' };
      return (await store.erase(topicId, 0, subject)) ? DONE : { state: 'behind', at: start };
  }
}
