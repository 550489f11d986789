/** Checks a run's figures against the emulated limits and against each other. */
import type { Limits } from '../../harness/emulation/limits.js';
import { count, milliseconds, whole } from '../../harness/report/format.js';
import { type Advice, batchingText } from '../advice/advise.js';
import { NODES } from '../cluster/cluster.js';
import { type CellSettings, cellName } from '../plan/plan.js';
import type { BenchResult } from './result.js';

/** Allows for the burst credit of an idle link. */
const LIMIT_TOLERANCE = 1.03;
const COMPUTED_TOLERANCE = 0.15;

/** The most uncompressed records per second that the nodes' links can carry. */
export function linkCapacity(
  { linkMbps }: Limits,
  { replicas = NODES, partitions = 1, recordBytes, farReplicaMs }: CellSettings,
  nodes = NODES,
): number {
  const leaders = Math.min(partitions, farReplicaMs === undefined ? nodes : nodes - 1);
  const copies = Math.max((replicas - 1) / leaders, replicas / nodes, 1 / partitions);
  return (1e6 * (linkMbps || Infinity)) / (8 * copies * recordBytes);
}

/** Describes each figure that the emulated hardware cannot give. */
export function impossibleFigures({
  plan,
  cells,
  lightLoads = [],
}: Pick<BenchResult, 'plan' | 'cells' | 'lightLoads'>): string[] {
  const limitsOf = ({ environment }: CellSettings): Limits =>
    plan.environments?.find(({ name }) => name === environment)?.emulated ?? {};
  const rates = cells.flatMap(({ settings, rounds }) => {
    const limits = limitsOf(settings);
    const { acks, flush, replicas = NODES, recordBytes } = settings;
    // An acknowledgement needs only a majority of the disks.
    const diskShare = acks === 'all' && flush === 'sync' ? (Math.floor(replicas / 2) + 1) / (plan.nodes ?? NODES) : 0;
    const diskCapacity = (2 ** 20 * (limits.diskMiBps || Infinity)) / (diskShare * recordBytes);
    const capacity = Math.min(linkCapacity(limits, settings, plan.nodes), diskCapacity);
    return rounds
      .filter((one) => one.recordsPerSecond > LIMIT_TOLERANCE * capacity * one.compressionRatio)
      .map(
        (one) =>
          `${cellName(settings)}, round ${one.round + 1}: ${count(one.recordsPerSecond)} records/s, but the emulated link and disk carry at most ${count(capacity * one.compressionRatio)}`,
      );
  });
  const latencies = lightLoads.flatMap(({ settings, p50Ms }) => {
    // With acks=0 a producer waits only for its socket.
    if (settings.acks === 0) return [];
    const { roundTripMs = 0, fsyncMs = 0 } = limitsOf(settings);
    const roundTrips = settings.acks === 'all' && settings.replicas !== 1 ? 2 : 1;
    const leastMs = roundTrips * roundTripMs + (settings.flush === 'sync' ? fsyncMs : 0);
    if (LIMIT_TOLERANCE * p50Ms >= leastMs) return [];
    return `${cellName(settings)}, latency: a p50 of ${milliseconds(p50Ms)} ms, but the emulated round trips and fsync take ${milliseconds(leastMs)} ms`;
  });
  return [...rates, ...latencies];
}

/** Describes each measurement that disagrees with the computation. */
export function disagreements({ present, advised }: Advice): string[] {
  return [present, ...(advised ? [advised] : [])]
    .filter(
      ({ measured }) => Math.abs(measured.bytesPerRecord / measured.computedBytesPerRecord - 1) > COMPUTED_TOLERANCE,
    )
    .map(
      ({ settings, measured }) =>
        `With ${batchingText(settings)}, a record took ${whole(measured.bytesPerRecord)} bytes, but ${whole(measured.computedBytesPerRecord)} were computed. The computation assumes that the producers and the cluster keep up.`,
    );
}
