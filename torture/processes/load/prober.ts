/** Runs one probe client per node, which makes round trips in a loop, and records how long each takes. */
import { setTimeout as delay } from 'node:timers/promises';
import type { ProcessCluster } from '../cluster/process-cluster.js';
import type { Probes } from './probes.js';
import { Waits } from './waits.js';

const PAUSE_MS = 200;
const BACKOFF_MS = 50;

export class Prober {
  readonly probes: Probes;
  readonly waits: Waits;
  readonly #cluster: ProcessCluster;
  readonly #lastErrors = new Map<number, string>();
  #isStopped = false;

  constructor(cluster: ProcessCluster, probes: Probes) {
    this.#cluster = cluster;
    this.probes = probes;
    this.waits = new Waits(cluster.nodeIds);
    for (const id of cluster.nodeIds) void this.#probe(id);
  }

  /** @throws RunError liveness */
  allHealthy(): Promise<void> {
    const others = (): number[] => this.#cluster.nodeIds.filter((id) => !this.waits.isHealthy(id));
    const nameOf = (id: number): string => `node ${id} (last error: ${this.#lastErrors.get(id) ?? 'none'})`;
    return this.#cluster.until(
      () => `a round trip through ${others().map(nameOf).join(', ')}`,
      async () => others().length === 0,
    );
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#cluster.listeners.map((listener) => this.probes.disconnect(listener)));
  }

  async #probe(id: number): Promise<void> {
    while (!this.#isStopped) {
      this.waits.asked(id, this.waits.isHealthy(id) || (await this.#isCaughtUp(id)));
      while (!this.#isStopped && !(await this.#succeeds(id))) await delay(BACKOFF_MS);
      this.waits.served(id);
      await delay(PAUSE_MS);
    }
  }

  async #succeeds(id: number): Promise<boolean> {
    try {
      await this.probes.roundTrip(this.#cluster.listeners[id - 1]!);
      return true;
    } catch (error) {
      this.#lastErrors.set(id, (error as Error).message);
      return false;
    }
  }

  /** Whether the node's logs reach the cluster's recent high watermarks. Until then it cannot help form a majority. */
  async #isCaughtUp(id: number): Promise<boolean> {
    const earlier = await this.#cluster.replicas();
    const own = (await this.#cluster.status(id))?.partitions;
    const isBehind = ({ topic, partition, logEnd }: NonNullable<typeof own>[number]): boolean =>
      earlier.some((other) => other.topic === topic && other.partition === partition && other.highWatermark > logEnd);
    return own !== undefined && !own.some(isBehind);
  }
}
