/** A stall is a period in which one node is frozen or isolated. This is its interface for the scenes of devices-workload.ts. */
import type { ModelClient } from './model-client.js';
import type { World } from './workloads.js';

/** The longest time between `Stall.begin` resolving and the stall beginning. */
export const UNTIL_STALLED_MS = 10;

export interface Stall {
  readonly world: World;
  readonly kind: 'frozen' | 'isolated';
  readonly ms: number;
  readonly node: number;
  readonly others: readonly number[];
  /** Each scene calls this once, when it is set up. It resolves as the stall begins, or just before. */
  begin(): Promise<void>;
  /** Resolves when the node runs again, or its links are restored. */
  readonly ended: Promise<void>;
  /** Resolves some time after `ended`, when the node has had time to execute the requests that it still held. */
  readonly settled: Promise<void>;
}

/**
 * What one client does before, during and after a stall. The client's name is unique, and serves as its client id and names its topics and
 * queues. A scene throws if the broker violates a guarantee.
 */
export type Scene = (client: ModelClient, stall: Stall) => Promise<void>;
