/** Light loads for measuring latency. At the maximum rate, queueing hides the cost of acks, flush and linger. */
import type { Limits } from '../../harness/emulation/limits.js';
import { NODES } from '../cluster/cluster.js';
import { type BenchPlan, type CellSettings, changesOf, durabilitiesOf, referencesOf } from './plan.js';
import { hasMainTable, mainEnvironment, mainReference, mainRows } from './main-table.js';

const RECORDS_PER_SECOND = 5000;
/** The records that a round of a steady load should have, so that 50 lie above its p99. */
const P99_RECORDS = 5000;
const BYTES_PER_SECOND = 5 * 2 ** 20;
/** The moderate load's share of the maximum rate. */
const MODERATE_SHARE = 0.5;
/** What a slow follower's round trip is longer by. It keeps up with the load, so Kafka would keep it in sync too. */
const SLOW_FOLLOWER_MS = 20;

export interface LightLoad {
  readonly settings: CellSettings;
  /** 'one': a single record in flight. 'steady': one producer at a moderate fixed rate, and a consumer. */
  readonly load: 'one' | 'steady';
}

export function lightLoadsOf(plan: BenchPlan): LightLoad[] {
  if (plan.lightLoads !== true || plan.acks.every((acks) => acks === 0)) return [];
  const loads = (load: LightLoad['load'], all: readonly CellSettings[]): LightLoad[] =>
    all.map((settings) => ({ settings, load }));
  if (plan.mainTableOnly) return loads('steady', mainRows(plan));
  const inEach = referencesOf(plan).flatMap((reference): LightLoad[] => {
    // With acks=0 a producer waits for nothing, so it has no latency.
    const durabilities = durabilitiesOf(plan, reference).filter(({ acks }) => acks !== 0);
    const steady = plan.oneChange ? [] : [...durabilities, ...changesOf(plan, reference).lingerMs];
    return [...loads('steady', steady), ...loads('one', durabilities.toReversed())];
  });
  if (!plan.oneChange) return inEach;
  // A short run has steady loads only where its summary is measured. Readers of the JSON rely on the order of the others.
  const onAll = slowFollowerOf(plan)?.settings.filter(({ minInSyncReplicas }) => minInSyncReplicas) ?? [];
  return [...inEach, ...loads('steady', [...mainRows(plan), ...onAll])];
}

export function steadyRate(recordBytes: number, maximumRate: number): number {
  const rate = Math.min(RECORDS_PER_SECOND, BYTES_PER_SECOND / recordBytes, MODERATE_SHARE * maximumRate);
  return Math.max(1, Number(rate.toPrecision(1)));
}

/** The length of a round whose p99 a short run states. It is extended to get enough records, but at most to twice its usual length. */
export function tailSeconds({ seconds }: BenchPlan, ratePerSecond = RECORDS_PER_SECOND): number {
  return Math.max(seconds, Math.min(2 * seconds, P99_RECORDS / ratePerSecond));
}

/** A short run states the range of its steady loads' rounds. */
export function steadyRounds({ oneChange }: BenchPlan): number {
  return oneChange ? 2 : 1;
}

export interface SlowFollowerPlan {
  /** The limits of the leader and of the other follower. */
  readonly emulated: Limits;
  /** What the slow follower's round trip is longer by. */
  readonly delayMs: number;
  readonly settings: readonly CellSettings[];
}

/**
 * acks=all, with and without fsync: waiting for a majority, and for all replicas. While every replica is in sync, the latter is what
 * Kafka's acks=all waits for. Undefined unless this is a short run on three emulated replicas of one partition.
 */
export function slowFollowerOf(plan: BenchPlan): SlowFollowerPlan | undefined {
  const { emulated } = mainEnvironment(plan);
  if (!hasMainTable(plan) || plan.mainTableOnly || emulated === undefined) return undefined;
  // With more partitions, the slow node would lead some.
  const { partitions = 1, replicas = NODES } = mainReference(plan);
  const modes = (['sync', 'none'] as const).filter((flush) => plan.flush.includes(flush));
  if (
    partitions !== 1 ||
    replicas !== NODES ||
    plan.nodes !== undefined ||
    !plan.acks.includes('all') ||
    modes.length === 0
  )
    return undefined;
  const settings = modes.flatMap((flush) => {
    const byMajority = { ...mainReference(plan), flush };
    return [byMajority, { ...byMajority, minInSyncReplicas: NODES }];
  });
  return { emulated, delayMs: SLOW_FOLLOWER_MS, settings };
}
