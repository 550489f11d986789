/**
 * Relieves the nodes with the most traffic, by swapping their busy partitions with quiet ones (swap.ts). Pure.
 *
 * Traffic differs from one measurement to the next. So the plan begins only at a clear imbalance, and then continues to a much smaller
 * one, which leaves the next plan nothing to do. Every swap lowers a sum of squares, so planning terminates.
 */
import { cheapest, type Layout, type NodeLoad } from './layout.js';
import { applySwap, effectOf, type Swap, swapsBetween } from './swap.js';
import { haveSameNodes } from './teams.js';

interface Thresholds {
  /** A node is relieved if its traffic exceeds the mean by this share, and by this many bytes a second. */
  readonly excessShare: number;
  readonly excessBytesPerSecond: number;
  /** How many times as busy as the other one of two swapped partitions must be. */
  readonly contrast: number;
  /** @see SwapEffect.gapPerShift */
  readonly gapPerShift: number;
  /** A node that gains traffic must stay below this share of what the relieved node had. */
  readonly receiverShare: number;
}

/** Less traffic than this is not worth a move. */
export const NOTABLE_BYTES_PER_SECOND = 128 * 1024;
const BEGIN: Thresholds = {
  excessShare: 0.25,
  excessBytesPerSecond: NOTABLE_BYTES_PER_SECOND,
  contrast: 2,
  gapPerShift: 1.6,
  receiverShare: 0.85,
};
const CONTINUE: Thresholds = {
  excessShare: 0.1,
  excessBytesPerSecond: NOTABLE_BYTES_PER_SECOND / 2,
  contrast: 1.4,
  gapPerShift: 1.2,
  receiverShare: 1,
};

export function planTraffic(layout: Layout): void {
  // A plan that moves traffic anyway must not end just short of a clear imbalance.
  if (!movesTraffic(layout) && nextSwap(layout, BEGIN) === undefined) return;
  for (let swap = nextSwap(layout, CONTINUE); swap !== undefined; swap = nextSwap(layout, CONTINUE))
    applySwap(layout, swap);
}

/** The traffic up to which a node may be filled for the sake of a lesser goal. */
export function trafficCeiling(layout: Layout): number {
  return toleratedTraffic(layout, CONTINUE);
}

/** Whether the plan already moves traffic, for whatever reason. */
export function movesTraffic({ slots }: Layout): boolean {
  return slots.some(({ source, replicas }) => source.bytesPerSecond && replicas !== source.replicas);
}

function toleratedTraffic(layout: Layout, thresholds: Thresholds): number {
  const mean = layout.mean('traffic');
  return mean + Math.max(thresholds.excessShare * mean, thresholds.excessBytesPerSecond);
}

function nextSwap(layout: Layout, thresholds: Thresholds): Swap | undefined {
  const tolerated = toleratedTraffic(layout, thresholds);
  for (const [from, to] of layout.pairs('traffic')) {
    if (from.traffic <= tolerated) break;
    const swap = bestSwap(layout, from, to, thresholds);
    if (swap !== undefined) return swap;
  }
  return undefined;
}

function bestSwap(layout: Layout, from: NodeLoad, to: NodeLoad, thresholds: Thresholds): Swap | undefined {
  const useful = swapsBetween(from, to, 'traffic').flatMap((swap) => {
    if (swap.heavy.source.bytesPerSecond! < thresholds.contrast * (swap.light.source.bytesPerSecond ?? 0)) return [];
    const { changes, gain, gapPerShift } = effectOf(layout, swap, 'traffic');
    if (changes.get(from)! >= 0 || gapPerShift < thresholds.gapPerShift) return [];
    const overloads = [...changes].some(
      ([node, change]) => change > 0 && node.traffic + change >= thresholds.receiverShare * from.traffic,
    );
    return overloads ? [] : [{ ...swap, gain }];
  });
  // Partitions on the same nodes swap only their leaders, which copies nothing.
  return cheapest(useful, ({ heavy, light, gain }) => [Number(!haveSameNodes(heavy, light)), -gain]);
}
