/** A cluster in which one node is far from the others. */
import { emulatedMachine, type Limits } from '../../harness/emulation/limits.js';
import type { Machine } from '../../harness/server-process.js';

/**
 * An emulated round trip is added by the side that accepted a connection. Among peers that is the lower id, so only node 1 can be far from
 * all others.
 */
export const FAR_NODE = 1;
export const NEAR_NODE = 2;

/** The machines of a cluster under the same limits, except that the round trip to `FAR_NODE` is longer by `farMs`. */
export function machinesOf(nodes: number, limits: Limits, farMs: number): (Machine | undefined)[][] {
  const far = { ...limits, roundTripMs: (limits.roundTripMs ?? 0) + farMs };
  return Array.from({ length: nodes }, (_, i) => [emulatedMachine(i + 1 === FAR_NODE ? far : limits)]);
}
