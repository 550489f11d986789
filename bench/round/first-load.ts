/**
 * Load before anything is measured. Nodes get faster while their code is being compiled: on two cores the records/s of a new cluster, and
 * of the bare servers it is held against, double within 5 to 8 s. The first of three rounds would say more of that than of the engine.
 */
import type { BenchCluster } from '../cluster/cluster.js';
import type { FloorCluster } from '../floor/floor-cluster.js';
import type { RecordSource } from '../payload/record-source.js';
import type { BenchPlan, CellSettings } from '../plan/plan.js';
import { measureCell, measureFloor } from './round.js';

/** Until most of what a record touches is compiled. */
export const FIRST_LOAD_SECONDS = 8;
const WARM_UP_SECONDS = 0.5;

/** In proportion to the warm-up before each measurement: who asks for short ones is in a hurry. */
export function firstLoadSeconds({ warmUpSeconds }: { readonly warmUpSeconds: number }): number {
  return (FIRST_LOAD_SECONDS * warmUpSeconds) / WARM_UP_SECONDS;
}

/** What is loaded: as much as it takes, also where the plan has a rate. */
export interface FirstLoad {
  readonly plan: BenchPlan;
  readonly seconds: number;
  readonly source: RecordSource;
}

/** @returns the promise that was broken, if one was */
export async function loadCluster(
  cluster: BenchCluster,
  cell: CellSettings,
  load: FirstLoad,
): Promise<string | undefined> {
  return (await measureCell(cluster, planOf(load), cell, load.source)).fault;
}

export async function loadFloor(floor: FloorCluster, load: FirstLoad): Promise<void> {
  await measureFloor(floor, planOf(load), load.source);
}

function planOf({ plan: { ratePerSecond: _, ...plan }, seconds }: FirstLoad): BenchPlan {
  return { ...plan, seconds };
}
