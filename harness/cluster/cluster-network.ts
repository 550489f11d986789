/**
 * The interface of a cluster network with injectable faults. Links can be cut in three ways, each with its own use:
 *
 * - faulty-network.ts, a proxy, is the only one that needs neither privileges nor a firewall, and that can delay, throttle and reset.
 * - packet-network.ts drops packets, so that TCP itself sees the loss. It needs root, and `varve/torture` exports it.
 * - connection-filter.ts isolates other brokers' nodes, which share one address and whose handshakes the proxy cannot read.
 */

/** The pseudo node id of all clients, as used in handshakes. */
export const CLIENTS = 0;

/** The faults on one direction of a link. A `PacketNetwork` can only cut. */
export interface Conditions {
  readonly isCut?: boolean;
  /** A fixed delay for each chunk. */
  readonly delayMs?: number;
  /** The largest random extra delay per chunk. Order is kept. */
  readonly jitterMs?: number;
  /** The largest random extra delay per connection, which reorders data across connections. */
  readonly lagMs?: number;
  readonly bytesPerSecond?: number;
}

/** One direction of a link, as a pair of node ids. */
export type Direction = readonly [from: number, to: number];

/** A node's addresses in a network. */
export interface NodePlace {
  /** The address that the node listens on. Connecting to it directly bypasses all injected faults. */
  readonly host: string;
  readonly port: number;
  /** The address advertised to peers and clients. */
  readonly broker: string;
  /** Wraps a command so that it runs in this node's network namespace. Default: the command is unchanged. */
  readonly command?: (program: string, args: readonly string[]) => [program: string, args: string[]];
}

export interface ClusterNetwork {
  /** Each node's addresses, in the order of node ids from 1. */
  readonly places: readonly NodePlace[];
  /** Applies conditions to these directions, on top of existing ones. @returns a function that removes them */
  impose(directions: readonly Direction[], conditions: Conditions): () => void;
  /** Resets all connections between nodes `a` and `b`. */
  reset(a: number, b: number): void;
  close(): void;
}

/** A server that is cut off from the other servers, but not from its clients, until it is killed. */
export interface Isolation {
  /** Resets the server's connections, since data that it had written to them would still be delivered. Call it once the server is dead. */
  reset(): void;
  heal(): void;
}
