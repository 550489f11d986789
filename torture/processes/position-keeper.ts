/**
 * Commits a consumer's offsets a few times a second and fetches them at the end. An acknowledged commit (stored in `__positions`)
 * must never be lost.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { Consumer } from '../../src/client/consumer/consumer.js';
import { VarveError } from '../../src/errors/errors.js';
import type { ProcessCluster } from './cluster/process-cluster.js';
import type { HistoryRecorder } from './load/history-recorder.js';

const EVERY_MS = 200;
const PASSING: ReadonlySet<string> = new Set([
  'TIMEOUT',
  'CLOSED',
  'OUTCOME_UNKNOWN',
  'NOT_LEADER',
  'CONNECTION_LOST',
  'OVERLOADED',
  'DISK_FULL',
]);

export class PositionKeeper {
  readonly #name: string;
  readonly #consumer: Consumer;
  readonly #history: HistoryRecorder;
  /** Partitions whose position was acknowledged. */
  readonly #committed = new Set<string>();
  #isStopped = false;
  #running: Promise<void> | undefined;

  constructor(name: string, consumer: Consumer, history: HistoryRecorder) {
    this.#name = name;
    this.#consumer = consumer;
    this.#history = history;
  }

  start(onBroken: (error: Error) => void): void {
    this.#running = this.#run().catch(onBroken);
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#running;
  }

  /** Records the committed offsets. Call after all commits have stopped. */
  async recordKept(cluster: ProcessCluster): Promise<void> {
    const kept = new Map<string, number>();
    const committed = await cluster.retried(`the committed offsets of ${this.#name}`, () =>
      cluster.admin.committedPositions(this.#name),
    );
    for (const { topic, partition, offset } of committed) kept.set(`${topic}-${partition}`, offset);
    for (const partition of this.#committed)
      this.#history.add({ op: 'fetch-offset', group: this.#name, partition, offset: kept.get(partition) ?? null });
  }

  async #run(): Promise<void> {
    while (!this.#isStopped) {
      await delay(EVERY_MS);
      const { positions } = this.#consumer;
      const begin = this.#history.now;
      let outcome: 'ok' | 'unknown' = 'ok';
      try {
        await this.#consumer.commit(positions);
      } catch (error) {
        if (!(error instanceof VarveError) || !PASSING.has(error.code)) throw error;
        outcome = 'unknown';
      }
      if (outcome === 'ok') for (const { topic, partition } of positions) this.#committed.add(`${topic}-${partition}`);
      for (const { topic, partition, offset } of positions)
        this.#history.add({
          op: 'commit-offset',
          group: this.#name,
          partition: `${topic}-${partition}`,
          offset,
          outcome,
          begin,
        });
    }
  }
}
