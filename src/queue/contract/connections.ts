/** What the listeners tell the engine about their connections, so that a client that has left or was replaced changes nothing. */
import type { Origin } from '../../concurrency/change-origin.js';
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

/** The conditions that keep a client's delayed request from undoing later changes. */
export interface RequestGuard {
  /** The request is not sent again once this client has gone. */
  readonly origin?: Origin | undefined;
  /** The change fails with SESSION_EXPIRED if a later connection has called `Topology.fence` for the queue. */
  readonly fence?: Fence | undefined;
  /** The topology's version when the request arrived. A removal keeps an entry that was added after it, and answers 'missing'. */
  readonly version?: number | undefined;
}
