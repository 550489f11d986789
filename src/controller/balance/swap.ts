/**
 * A swap gives each of two partitions the other's replicas and leader. It shifts bytes and traffic, while every node keeps its numbers
 * of replicas and leaders and its partners, and the racks stay as they were. Pure.
 */
import { invariant } from '../../errors/errors.js';
import { isLess } from '../costs.js';
import { type Layout, type NodeLoad, type Slot, WEIGHTS } from './layout.js';

type Measure = keyof typeof WEIGHTS;

export interface Swap {
  readonly heavy: Slot;
  readonly light: Slot;
}

export interface SwapEffect {
  /** How much load each node gains; negative if it loses some. */
  readonly changes: ReadonlyMap<NodeLoad, number>;
  /** How much the sum of the nodes' squared loads falls. */
  readonly gain: number;
  /** The gap between the nodes over the load that is shifted. At 1 the nodes only trade places, and at 2 they end equal. */
  readonly gapPerShift: number;
}

/** The swaps of each partition of `from` with the lightest one of each placement that includes `to`. */
export function swapsBetween(from: NodeLoad, to: NodeLoad, measure: Measure): Swap[] {
  const weightOf = ({ source }: Slot): number => WEIGHTS[measure](source, 0);
  const costOf = (slot: Slot): number[] => [weightOf(slot), slot.source.bytes];
  const lightest = new Map<string, Slot>();
  for (const slot of to.movable) {
    const key = slot.replicas.join();
    if (!lightest.has(key) || isLess(costOf(slot), costOf(lightest.get(key)!))) lightest.set(key, slot);
  }
  const swaps: Swap[] = [];
  for (const light of lightest.values()) {
    for (const heavy of from.movable)
      if (heavy.replicas.length === light.replicas.length && weightOf(heavy) > weightOf(light))
        swaps.push({ heavy, light });
  }
  return swaps;
}

export function effectOf(layout: Layout, { heavy, light }: Swap, measure: Measure): SwapEffect {
  const changes = new Map<NodeLoad, number>();
  const add = (node: NodeLoad, amount: number): unknown => changes.set(node, (changes.get(node) ?? 0) + amount);
  for (const [position, id] of heavy.replicas.entries()) {
    const shifted = WEIGHTS[measure](heavy.source, position) - WEIGHTS[measure](light.source, position);
    add(layout.node(id), -shifted);
    add(layout.node(light.replicas[position]!), shifted);
  }
  let gaps = 0;
  let shifts = 0;
  for (const [node, change] of changes) {
    gaps -= 2 * node[measure] * change;
    shifts += change ** 2;
  }
  return { changes, gain: gaps - shifts, gapPerShift: shifts === 0 ? 0 : gaps / shifts };
}

export function applySwap(layout: Layout, { heavy, light }: Swap): void {
  const { replicas } = heavy;
  invariant(replicas.length === light.replicas.length, 'a partition keeps its number of replicas');
  layout.place(heavy, light.replicas);
  layout.place(light, replicas);
}
