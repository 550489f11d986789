/** Runs the planners of `cluster balance` until none of them has anything left to do. Pure. */
import type { RackedNode } from '../racks.js';
import { Layout, type PlacedPartition } from './layout.js';
import { planLeaders } from './leader-plan.js';
import { planBytes, planCounts, planRacks } from './replica-plan.js';
import { gatherInTeams, teamsOf } from './teams.js';
import { planTraffic } from './traffic-plan.js';

/** One planner's moves can make further moves of another possible. A few rounds settle that. */
const ROUNDS_MAX = 10;
/** Data is copied only for the sake of fewer partners if a node has more than this many, and the sum of their squares halves. */
const PARTNERS_TOLERATED = 6;

/** @returns the planned layout, whose slots are in the order of `partitions` */
export function planCluster(nodes: readonly RackedNode[], partitions: readonly PlacedPartition[]): Layout {
  const plain = new Layout(nodes, partitions);
  planRacks(plain);
  settle(plain);
  if (Math.max(...partnerCounts(plain)) <= PARTNERS_TOLERATED) return plain;
  const gathered = new Layout(nodes, partitions);
  planRacks(gathered);
  gatherInTeams(gathered, teamsOf(gathered));
  settle(gathered);
  const squares = (layout: Layout): number => partnerCounts(layout).reduce((sum, count) => sum + count ** 2, 0);
  return 2 * squares(gathered) <= squares(plain) ? gathered : plain;
}

function settle(layout: Layout): void {
  const { slots } = layout;
  for (let round = 0; round < ROUNDS_MAX; round++) {
    const before = slots.map(({ replicas }) => replicas);
    planCounts(layout);
    planBytes(layout);
    planLeaders(layout);
    const isMoving = slots.some(({ source, replicas }) => source.bytesPerSecond && replicas !== source.replicas);
    planTraffic(layout, isMoving);
    if (slots.every(({ replicas }, i) => replicas === before[i])) return;
  }
}

function partnerCounts({ nodes, partners }: Layout): number[] {
  return nodes.map(({ id }) => partners.of(id).size);
}
