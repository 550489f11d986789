/**
 * Shrinks a failing run to a smaller one that fails in the same way: less time, fewer faults, clients, partitions,
 * nodes and appends. Each step is verified by rerunning the seed, so the result is a nearly minimal reproduction.
 */
import type { Players } from './players.js';
import type { SimulationOptions } from './sim/cluster-simulation.js';
import type { FailedRun } from './simulate.js';

export interface ShrinkPlan {
  readonly jobs: number;
  readonly budgetMs: number;
  readonly onSmaller: (run: FailedRun) => void;
}

export async function shrink(players: Players, failed: FailedRun, plan: ShrinkPlan): Promise<FailedRun> {
  const endMs = performance.now() + plan.budgetMs;
  let best = failed;

  /** The first candidate that fails becomes the new best. */
  const tries = async (candidates: readonly Partial<SimulationOptions>[]): Promise<boolean> => {
    for (let from = 0; from < candidates.length && performance.now() < endMs; from += plan.jobs) {
      const { seed, options, kind } = best;
      const runs = candidates.slice(from, from + plan.jobs).map((smaller) => {
        return players.play({ seed, options: { ...options, ...smaller }, twice: false });
      });
      const found = (await Promise.all(runs)).find(({ failure }) => failure?.kind === kind)?.failure;
      if (found === undefined) continue;
      best = found;
      plan.onSmaller(best);
      return true;
    }
    return false;
  };

  // The progress of a run whose process died is unknown.
  const isKnown = (): boolean => best.step > 0;
  /** Drop the faults and the time after the failure. */
  const cutOff = async (): Promise<void> => {
    const simulatedMs = Math.min(best.options.simulatedMs, Math.ceil(best.simulatedMs) + 1);
    if (isKnown()) await tries([{ simulatedMs, onlyFaults: best.struck.map(([number]) => number) }]);
  };
  const passes: (() => Promise<boolean>)[] = [
    () => tries(fewer(best.options.simulatedMs, 100).map((simulatedMs) => ({ simulatedMs }))),
    () => tries([{ clients: 1, partitions: 1 }, { clients: 1 }, { partitions: 1 }, { partitions: 2 }].filter(isLess)),
    () => tries([best.options.nodesPerHost === undefined ? { nodes: 3 } : { nodesPerHost: 2 }].filter(isLess)),
    () => tries(fewer(best.options.appendsPerSecond, 1).map((appendsPerSecond) => ({ appendsPerSecond }))),
  ];
  const isLess = (smaller: Partial<Record<'clients' | 'partitions' | 'nodes' | 'nodesPerHost', number>>): boolean => {
    const pairs = Object.entries(smaller) as [keyof typeof smaller, number][];
    const now = (name: (typeof pairs)[0][0]): number => best.options[name] ?? Number.POSITIVE_INFINITY;
    return pairs.every(([name, value]) => value <= now(name)) && pairs.some(([name, value]) => value < now(name));
  };

  await cutOff();
  for (let isSmaller = true; isSmaller && performance.now() < endMs; ) {
    isSmaller = isKnown() && (await withoutFaults());
    for (const pass of passes) if (await pass()) isSmaller = true;
    await cutOff();
  }
  return best;

  /** Removes half of the faults, then ever smaller parts, down to single ones. */
  async function withoutFaults(): Promise<boolean> {
    let isSmaller = false;
    for (let size = Math.ceil(best.struck.length / 2); size >= 1; ) {
      const numbers = best.struck.map(([number]) => number);
      const parts = Array.from({ length: Math.ceil(numbers.length / size) }, (_, i) => i * size);
      const candidates = parts.map((at) => ({ onlyFaults: numbers.toSpliced(at, size) }));
      if (await tries(candidates)) isSmaller = true;
      else if (size === 1 || performance.now() >= endMs) break;
      else size = Math.ceil(size / 2);
    }
    return isSmaller;
  }
}

function fewer(value: number, min: number): number[] {
  return [0.25, 0.5, 0.75].map((part) => Math.ceil(value * part)).filter((less) => less >= min && less < value);
}
