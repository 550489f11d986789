/** Somebody who watches a simulation, and changes nothing of it. */
import type { Operation } from '../checker/operation.js';
import type { Replica } from '../../src/cluster/replica/replica.js';
import type { ReplicaSample } from '../outcome/timeline.js';

export interface Witness {
  /** Each line of the history. */
  operation(operation: Operation): void;
  /** After each event of a node that runs, before the referee looks at it. */
  replicas(nowMs: number, node: number, replicas: readonly ReplicaSample[]): void;
}

export function sampleOf({ log, role, term, highWatermark }: Replica): ReplicaSample {
  return { topic: log.topic, partition: log.partition, role, term, logEnd: log.end, highWatermark };
}
