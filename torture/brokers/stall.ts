/** One stall of one node, as the scenes of devices-workload.ts see it. */
import type { ModelClient } from './model-client.js';
import type { World } from './workloads.js';

/** The stall has begun this long after `Stall.begin` has resolved. */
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
  /** Resolves when the node has had the time to execute whatever it still held. */
  readonly settled: Promise<void>;
}

/** What one client does around a stall. Its name is unique, and serves for its client id, topics and queues. Throws on a violation. */
export type Scene = (client: ModelClient, stall: Stall) => Promise<void>;
