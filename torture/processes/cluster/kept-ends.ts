/**
 * Holds each node to its own word: what it has called committed is in its log after kill -9, and as much of that as it has called durable
 * after a power cut. No client could tell: peers fill a log again that has lost something, and under a relaxed flush an operator's word
 * excuses any loss to the checker. Nor does this depend on how long a sync takes.
 */
import type { PartitionStatus } from '../../../src/cluster/status.js';
import { RunError } from '../../outcome/outcome.js';
import type { Opening } from './openings.js';

interface Ends {
  readonly committed: number;
  readonly durable: number;
}

/** Of one node. */
export class KeptEnds {
  readonly #node: number;
  /** By partition: its last word, and its last word before its last crash. */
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

  /** Its openings so far must have been judged. */
  crashed(keepsPageCache: boolean): void {
    if (!keepsPageCache)
      for (const [name, { durable }] of this.#said) this.#said.set(name, { committed: durable, durable });
    this.#owed = new Map(this.#said);
  }

  /** @throws RunError correctness */
  judge({ partition, logEnd }: Opening): void {
    const { committed, durable } = this.#owed.get(partition) ?? { committed: 0, durable: 0 };
    if (logEnd >= committed) return;
    throw new RunError(
      'correctness',
      `${partition} ended at offset ${logEnd} when node ${this.#node} opened it after a crash: it had reported ${committed} as committed and ${durable} as durable`,
    );
  }

  /** Records are taken from it on purpose. @returns what ends that: from then on its word counts again */
  excuse(): () => void {
    this.#isExcused = true;
    this.#said.clear();
    this.#owed.clear();
    return () => {
      this.#isExcused = false;
    };
  }
}
