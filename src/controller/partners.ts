/** Counts the partitions that each pair of nodes shares. Such *partners* exchange heartbeats, so placement keeps them few. Pure. */
import { invariant } from '../errors/errors.js';

export class Partners {
  readonly #shared = new Map<number, Map<number, number>>();

  /** Adds a partition with replicas on these nodes, or subtracts it. */
  count(nodes: readonly number[], sign: 1 | -1 = 1): void {
    for (const node of nodes) {
      const counts = this.#shared.get(node) ?? new Map<number, number>();
      for (const other of nodes) {
        if (other === node) continue;
        const count = (counts.get(other) ?? 0) + sign;
        invariant(count >= 0, 'only a partition that was counted is subtracted');
        if (count === 0) counts.delete(other);
        else counts.set(other, count);
      }
      if (counts.size === 0) this.#shared.delete(node);
      else this.#shared.set(node, counts);
    }
  }

  of(node: number): Set<number> {
    return new Set(this.#shared.get(node)?.keys());
  }
}
