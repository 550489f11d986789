/**
 * Measures how long clients wait while a majority is healthy. A wait is one round trip of a node's probe, with its retries. It counts while
 * that node is healthy and at most one other is not: internal topics have three replicas in a cluster of any size.
 *
 * A node is unhealthy from the start of a fault until it has caught up and completed a round trip that began after the fault.
 */
import { RunError } from '../../outcome/outcome.js';

/** The queue engine's default session timeout, after which a lost node's deliveries are released. */
export const SESSION_TIMEOUT_MS = 5000;

export interface WaitReport {
  readonly longestWaitMs: number;
  /** The longest time from a freeze until a message that the node held was delivered again. Absent if none was. */
  readonly redeliveryMs?: number;
}

interface Probed {
  faults: number;
  health: 'healthy' | 'recovering' | 'unhealthy';
  askedMs: number | undefined;
}

export class Waits {
  /** The latest fault, for the report. */
  fault = 'none';
  readonly #nodes: ReadonlyMap<number, Probed>;
  readonly #now: () => number;
  /** The time since which a majority of the nodes has been healthy. */
  #majorityMs: number | undefined;
  #longest = { ms: 0, node: 0, fault: '' };
  #redeliveryMs: number | undefined;

  constructor(nodes: readonly number[], now: () => number = () => performance.now()) {
    this.#nodes = new Map(nodes.map((id) => [id, { faults: 0, health: 'unhealthy', askedMs: undefined }]));
    this.#now = now;
  }

  get report(): WaitReport {
    this.#measure();
    const longestWaitMs = Math.round(this.#longest.ms);
    return { longestWaitMs, ...(this.#redeliveryMs !== undefined && { redeliveryMs: this.#redeliveryMs }) };
  }

  isHealthy(node: number): boolean {
    return this.#nodes.get(node)!.health === 'healthy';
  }

  /** Runs `fault`, and counts `nodes` as unhealthy meanwhile. */
  async during(nodes: readonly number[], fault: () => Promise<void>): Promise<void> {
    const struck = nodes.map((id) => this.#nodes.get(id)!);
    this.#change(() => {
      for (const node of struck) [node.faults, node.health] = [node.faults + 1, 'unhealthy'];
    });
    await fault();
    for (const node of struck) node.faults--;
  }

  /** Notes that a round trip begins. */
  asked(id: number, isCaughtUp: boolean): void {
    const node = this.#nodes.get(id)!;
    if (node.health === 'unhealthy' && node.faults === 0 && isCaughtUp) node.health = 'recovering';
    node.askedMs = this.#now();
  }

  served(id: number): void {
    const node = this.#nodes.get(id)!;
    this.#change(() => {
      if (node.health === 'recovering') node.health = 'healthy';
      node.askedMs = undefined;
    });
  }

  redelivered(afterMs: number): void {
    this.#redeliveryMs = Math.max(Math.round(afterMs), this.#redeliveryMs ?? 0);
  }

  /** @throws RunError liveness */
  check(limitMs: number): void {
    const { longestWaitMs, redeliveryMs = 0 } = this.report;
    const fail = (what: string): never => {
      throw new RunError('liveness', `${what}. On an overloaded machine, raise --max-wait`);
    };
    if (longestWaitMs > limitMs) {
      const { node, fault } = this.#longest;
      fail(`a client of healthy node ${node} waited ${longestWaitMs} ms, limit ${limitMs} ms (last fault: ${fault})`);
    }
    const heldMs = SESSION_TIMEOUT_MS + limitMs;
    if (redeliveryMs > heldMs) fail(`a frozen node held a message for ${redeliveryMs} ms, limit ${heldMs} ms`);
  }

  #change(change: () => void): void {
    this.#measure();
    change();
    const { size } = this.#nodes;
    const healthy = [...this.#nodes.keys()].filter((id) => this.isHealthy(id)).length;
    this.#majorityMs = healthy >= size - 1 && healthy > size / 2 ? (this.#majorityMs ?? this.#now()) : undefined;
  }

  #measure(): void {
    if (this.#majorityMs === undefined) return;
    for (const [node, { health, askedMs }] of this.#nodes) {
      if (health !== 'healthy' || askedMs === undefined) continue;
      const ms = this.#now() - Math.max(askedMs, this.#majorityMs);
      if (ms > this.#longest.ms) this.#longest = { ms, node, fault: this.fault };
    }
  }
}
