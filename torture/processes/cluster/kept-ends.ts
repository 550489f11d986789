/**
 * Checks each node against its own status: records it reported as committed must survive kill -9, and those also reported as
 * durable must survive a power cut. Clients cannot see such a loss, because peers refill the log and, under relaxed flush, an
 * unclean recovery permits any loss. The check does not depend on sync latency.
 */
import type { PartitionStatus } from '../../../src/cluster/status.js';
import { RunError } from '../../outcome/outcome.js';
import type { Opening } from './openings.js';

interface Ends {
  readonly committed: number;
  readonly durable: number;
}

export class KeptEnds {
  readonly #node: number;
  /** By partition: the committed and durable offsets that the node last reported. `#owed` holds those from before its last crash. */
  readonly #said = new Map<string, Ends>();
  #owed = new Map<string, Ends>();
  #isExcused = false;

  constructor(node: number) {
    this.#node = node;
  }

  said(replicas: readonly Pick<PartitionStatus, 'topic' | 'partition' | 'highWatermark' | 'durable'>[]): void {
    if (this.#isExcused) return;
    for (const { topic, partition, highWatermark, durable } of replicas) {
      this.#said.set(`${topic}-${partition}`, { committed: highWatermark, durable: Math.min(highWatermark, durable) });
    }
  }

  /** Records a crash. Call `judge` for all earlier log openings first. */
  crashed(keepsPageCache: boolean): void {
    if (!keepsPageCache)
      for (const [name, { durable }] of this.#said) this.#said.set(name, { committed: durable, durable });
    this.#owed = new Map(this.#said);
  }

  /** Checks that a recovered log reaches the offset reported before the crash. @throws RunError correctness */
  judge({ partition, logEnd }: Opening): void {
    const { committed, durable } = this.#owed.get(partition) ?? { committed: 0, durable: 0 };
    if (logEnd >= committed) return;
    throw new RunError(
      'correctness',
      `${partition} ended at offset ${logEnd} when node ${this.#node} opened it after a crash: it had reported ${committed} as committed and ${durable} as durable`,
    );
  }

  /** Suspends the check while records are destroyed on purpose. @returns a function that resumes it */
  excuse(): () => void {
    this.#isExcused = true;
    this.#said.clear();
    this.#owed.clear();
    return () => {
      this.#isExcused = false;
    };
  }
}
