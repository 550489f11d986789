/** What the listeners tell the engine about their connections, so that a client that has left or was replaced changes nothing. */
import type { Origin } from '../../concurrency/change-origin.js';
import type { VarveError } from '../../main.js';

/** The client connection of an owner. It must close the owner last, after it has released its consumers and deliveries. */
export interface OwnerConnection {
  /** Whether the client has closed its socket, or the connection is ending for another reason. */
  hasLeft(): boolean;
  /** Called when one of the owner's queues has ended with this node's session. */
  readonly onLost?: (error: VarveError) => void;
}

/** The number of a connection, and the queue whose entries it changes. See `Topology.fence`. */
export type Fence = readonly [queue: number, connection: number];

/** What keeps a client's request from taking effect too late. */
export interface RequestGuard {
  /** The request is not sent again once this client has gone. */
  readonly origin?: Origin | undefined;
  /** A change of the topology fails with SESSION_EXPIRED if a later connection has fenced the queue. */
  readonly fence?: Fence | undefined;
  /** The topology's version when the request arrived. A removal spares an entry with a later `since`, and answers 'missing'. */
  readonly version?: number | undefined;
}
