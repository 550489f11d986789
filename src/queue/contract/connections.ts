/** What the listeners tell the engine about their connections, so that a client that has left or was replaced changes nothing. */
import { NO_CLIENT, type Origin } from '../../concurrency/change-origin.js';
import type { VarveError } from '../../main.js';

/**
 * The client connection that a `QueueOwner` stands for. It must close the owner only after it has released its consumers and deliveries,
 * since the engine takes a closed owner to mean that the client holds nothing.
 */
export interface OwnerConnection {
  /** Whether the client has closed its socket, or the connection is ending for another reason. */
  hasLeft(): boolean;
  /** Called when one of the owner's exclusive queues was deleted because this node's session had ended. */
  readonly onLost?: (error: VarveError) => void;
}

/** A queue's id, and the number of the client connection that changes the queue's topology entries. See `Topology.fence`. */
export type Fence = readonly [queue: number, connection: number];

/** What keeps a client's delayed change of the topology from undoing later ones. */
export type RequestGuard =
  | {
      /** The change is not sent again once this client has gone. */
      readonly origin: Origin;
      /** A removal keeps an entry that is newer than the one with this id, and answers 'missing'. */
      readonly ifId?: number;
    }
  | {
      /** The change fails with SESSION_EXPIRED if a later connection has called `Topology.fence` for the queue. */
      readonly fence: Fence;
    };

export const UNGUARDED: RequestGuard = { origin: NO_CLIENT };

/** The id of a topology entry. It is higher than those of earlier entries with the same key, and that of a missing entry is the lowest. */
export function idOfEntry(entry: { readonly since?: number | undefined } | undefined): number {
  return entry === undefined ? -1 : (entry.since ?? 0);
}
