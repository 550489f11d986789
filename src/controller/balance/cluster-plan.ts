/** Runs the planners of `cluster balance` until none of them has anything left to do. Pure. */
import type { RackedNode } from '../racks.js';
import { Layout, type NodeLoad, type PlacedPartition, type Slot } from './layout.js';
import { planLeaders } from './leader-plan.js';
import { planBytes, planCounts, planRacks } from './replica-plan.js';
import { gatherInTeams, teamsOf } from './teams.js';
import { movesTraffic, planTraffic } from './traffic-plan.js';

/** One planner's moves can make further moves of another possible. A few rounds settle that. */
const ROUNDS_MAX = 10;
/** Data is copied only for the sake of fewer partners if a node has more than this many, and the sum of their squares halves. */
const PARTNERS_TOLERATED = 6;
/** The share of its bytes that the fullest node must lose if busy partitions move for no other reason. */
const BYTES_RELIEF_MIN = 0.1;

/** @returns the planned layout, whose slots are in the order of `partitions` */
export function planCluster(nodes: readonly RackedNode[], partitions: readonly PlacedPartition[]): Layout {
  let layout = planOnce(nodes, partitions);
  // The planners are greedy, and may find more when they start from their own result. That must not be left to the next run.
  for (let round = 0; round < ROUNDS_MAX && layout.slots.some(isChanged); round++) {
    const planned = layout.slots.map(({ source, replicas }) => ({ ...source, replicas, learners: [] }));
    layout = planOnce(nodes, planned);
  }
  return layout;
}

function isChanged({ source, replicas }: Slot): boolean {
  return replicas.join() !== source.replicas.join();
}

function planOnce(nodes: readonly RackedNode[], partitions: readonly PlacedPartition[]): Layout {
  const layout = new Layout(nodes, partitions);
  const partnersOf = ({ id }: NodeLoad): number => layout.partners.of(id).size;
  planRacks(layout);
  evenAll(layout);
  if (layout.nodes.some((node) => partnersOf(node) > PARTNERS_TOLERATED)) {
    whileSquaresFall(layout, partnersOf, 1 / 2, () => {
      gatherInTeams(layout, teamsOf(layout));
      evenAll(layout);
    });
  }
  return layout;
}

/** Bytes are the least goal. Moves for their sake are dropped if the other planners undo the gain. */
function evenAll(layout: Layout): void {
  evenWork(layout);
  const bytesOf = ({ bytes }: NodeLoad): number => bytes;
  const fullest = (): number => Math.max(...layout.nodes.map(bytesOf));
  const before = {
    replicas: layout.slots.map(({ replicas }) => replicas),
    fullest: fullest(),
    movesTraffic: movesTraffic(layout),
  };
  whileSquaresFall(layout, bytesOf, 1, () => {
    planBytes(layout);
    evenWork(layout);
  });
  // Each measurement of the traffic allows slightly different moves, so small gains would be found by every run.
  const isSlight = fullest() > (1 - BYTES_RELIEF_MIN) * before.fullest;
  if (isSlight && !before.movesTraffic && movesTraffic(layout)) layout.restore(before.replicas);
}

function evenWork(layout: Layout): void {
  for (let round = 0; round < ROUNDS_MAX; round++) {
    const before = layout.slots.map(({ replicas }) => replicas);
    planCounts(layout);
    planLeaders(layout);
    planTraffic(layout);
    if (layout.slots.every(({ replicas }, i) => replicas === before[i])) return;
  }
}

/** Repeats a step as long as it brings the sum of the nodes' squared loads below `share` of what it was, and undoes the last one. */
function whileSquaresFall(layout: Layout, loadOf: (node: NodeLoad) => number, share: number, step: () => void): void {
  const squares = (): number => layout.nodes.reduce((sum, node) => sum + loadOf(node) ** 2, 0);
  for (;;) {
    const before = layout.slots.map(({ replicas }) => replicas);
    const limit = share * squares();
    step();
    if (squares() < limit) continue;
    layout.restore(before);
    return;
  }
}
