/**
 * What batching and compression risk: the settings that are compared, and the faults that they get. Each setting has one producer
 * on one partition, where batches are largest, and all run side by side so that they get the same fault.
 */
import { join } from 'node:path';
import { VarveError } from '../../src/errors/errors.js';
import { type Advice, batchingText } from '../advice/advise.js';
import type { Batching } from '../clients/client-settings.js';
import { BenchCluster, NODES } from '../cluster/cluster.js';
import { firstPart, ORDINARY_WORKLOAD } from '../load/workload.js';
import type { Workspace } from '../machine/workspace.js';
import type { RecordTemplates } from '../payload/record-source.js';
import { offeredRate } from '../plan/strikes.js';
import { workloadOf } from '../plan/workload-plan.js';
import type { BatchingRisk, FlipLoss, ProducerLoss } from '../result/result.js';
import { flipBytes } from './byte-flip.js';
import { killProducer } from './producer-kill.js';

const KILLS = 3;
const LOAD_MS = 400;
/** The linger that is compared if none is advised. */
const LINGER_MS = 100;

/** The present and the advised settings, and steps between them that change the linger, the batch size and the codec in turn. */
export function riskSettings({ present, advised }: Pick<Advice, 'present' | 'advised'>): Batching[] {
  const lingerMs = advised?.settings.lingerMs || LINGER_MS;
  const all: Batching[] = [
    present.settings,
    { lingerMs, batchBytes: 16 * 1024, compression: 'none' },
    { lingerMs, batchBytes: 256 * 1024, compression: 'none' },
    { lingerMs, batchBytes: 256 * 1024, compression: 'zstd' },
    (advised ?? present).settings,
  ];
  return [...new Map(all.map((one) => [batchingText(one), one])).values()];
}

/** Kills producers and flips stored bytes, on a cluster of its own. A fault that did not strike adds a warning and has no figure. */
export async function measureRisks(
  { folder, cleanup }: Workspace,
  settings: readonly Batching[],
  templates: RecordTemplates,
  warnings: string[],
): Promise<BatchingRisk[]> {
  const ratePerSecond = offeredRate('moderate', templates.recordBytes);
  const shape = { ratePerSecond, producers: 1, partitions: 1, keys: 0, arrivals: 'constant' } as const;
  const workload = workloadOf({ ...ORDINARY_WORKLOAD, ...shape }, templates);
  const lingerMs = Math.max(...settings.map((one) => one.lingerMs));
  const attempt = <T>(fault: string, work: Promise<T[]>): Promise<T[]> =>
    work.catch((error: unknown) => {
      if (!(error instanceof VarveError)) throw error;
      warnings.push(`${fault} was not measured: ${error.message}.`);
      return [];
    });
  const cluster = await BenchCluster.start({ folder: join(folder, 'risks'), cleanup });
  const kills: ProducerLoss[][] = [];
  const flips: FlipLoss[][] = [];
  try {
    for (let kill = 0; kill < KILLS; kill += 1) {
      // The kills are spread over one linger.
      const killAfterMs = LOAD_MS + (lingerMs * (kill + 0.5)) / KILLS;
      kills.push(
        await attempt('A kill of the producer', killProducer(cluster, cleanup, { settings, workload, killAfterMs })),
      );
    }
    const part = firstPart(workload, LOAD_MS + 2 * lingerMs);
    const flip = (replicas: number): Promise<FlipLoss[]> =>
      attempt('A flipped byte', flipBytes(cluster, settings, part, replicas));
    flips.push(...(await Promise.all([1, NODES].map(flip))));
    for (const { failure } of cluster.nodes) if (failure !== undefined) throw failure;
  } finally {
    await cluster.stop();
  }
  return settings.map((one, i) => ({
    settings: one,
    ratePerSecond,
    producerKills: kills.flatMap((losses) => losses[i] ?? []),
    flips: flips.flatMap((losses) => losses[i] ?? []),
  }));
}

/** Describes each violated guarantee. */
export function brokenBy({ settings, producerKills, flips }: BatchingRisk): string[] {
  const name = batchingText(settings);
  return [
    ...producerKills
      .filter(({ acknowledgedLost }) => acknowledgedLost > 0)
      .map(({ acknowledgedLost }) => `kill -9 of the producer, ${name}: ${acknowledgedLost} acknowledged records lost`),
    ...flips
      .filter(({ replicas, unreadable }) => replicas > 1 && unreadable > 0)
      .map(
        ({ replicas, unreadable }) =>
          `a flipped byte on one of ${replicas} replicas, ${name}: ${unreadable} records unreadable`,
      ),
  ];
}
