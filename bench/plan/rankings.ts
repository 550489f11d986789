/**
 * The loads that rank settings by throughput. At a machine's peak rate the CPU is the bottleneck, and all settings look alike. So each
 * kind of setting gets a load of one producer in which that setting is the bottleneck.
 */
import type { Limits } from '../../harness/emulation/limits.js';
import { type BenchEnvironment, LOCAL } from './environments.js';
import {
  type BenchPlan,
  type CellSettings,
  changesOf,
  durabilitiesOf,
  referencesOf,
  SMALL_BATCH_BYTES,
} from './plan.js';

/** A run always measures `min` rounds of the rankings. It adds more at its end, up to `max` in all, while its time budget lasts. */
export const RANKING_ROUNDS = { min: 2, max: 4 };
/** Even a single core compresses enough to fill this link. */
const NARROW_LINK_MBPS = 50;

export interface RankingPlan {
  /**
   * Acks and flush are ranked three times: 'durability' for a producer that waits for each record, 'pipelined' for one that does not, and
   * 'small-batches' for the same with the batch size of Kafka's Java client.
   */
  readonly subject: 'durability' | 'batch' | 'compression' | 'pipelined' | 'small-batches';
  /** The first is the one that the others are divided by. */
  readonly settings: readonly CellSettings[];
  /** The producer's records in flight. */
  readonly window: number;
  readonly emulated?: Limits;
}

/** The emulated environment if there is one, since its disk and link are more like those of production. */
export function mainEnvironment({ environments = [LOCAL] }: BenchPlan): BenchEnvironment {
  return environments.find(({ emulated }) => emulated) ?? environments[0]!;
}

/** The plan's environments, and the narrow link for codecs. Limits that the user gave are kept, since they describe real hardware. */
export function runningEnvironments(plan: BenchPlan): readonly BenchEnvironment[] {
  const { environments = [LOCAL] } = plan;
  const { name, emulated } = mainEnvironment(plan);
  if (!isRanked(plan) || plan.mainTableOnly || name !== 'cloud') return environments;
  return [...environments, { name: 'custom', emulated: { ...emulated, linkMbps: NARROW_LINK_MBPS } }];
}

export function rankingsOf(plan: BenchPlan): RankingPlan[] {
  if (!isRanked(plan)) return [];
  const { emulated } = mainEnvironment(plan);
  const reference = mainReference(plan);
  const durabilities = durabilitiesOf(plan, reference);
  const { flush, acks } = changesOf(plan, reference);
  const bothChanged = durabilities.filter((one) => one.acks !== reference.acks && one.flush !== reference.flush);
  const narrow = runningEnvironments(plan).find((one) => one.name === 'custom');
  const limits = emulated && { emulated };
  const hasSmall = plan.batch.includes(SMALL_BATCH_BYTES) && reference.batch !== SMALL_BATCH_BYTES;
  const small = hasSmall ? durabilities.map((one) => ({ ...one, batch: SMALL_BATCH_BYTES })) : [];
  const all: RankingPlan[] = [
    // Readers of the JSON rely on these rows and their order. The report leaves out acks=0, whose producer waits only for its socket.
    {
      subject: 'durability',
      settings: [reference, ...flush, ...acks.toReversed(), ...bothChanged],
      window: 1,
      ...limits,
    },
    {
      subject: 'batch',
      settings: plan.batch.map((batch) => ({ ...reference, batch })),
      window: plan.window,
      ...limits,
    },
    {
      subject: 'compression',
      settings: plan.compression.map((compression) => ({
        ...reference,
        compression,
        ...(narrow && { environment: narrow.name }),
      })),
      window: plan.window,
      ...(narrow?.emulated && { emulated: narrow.emulated }),
    },
    { subject: 'pipelined', settings: durabilities, window: plan.window, ...limits },
    { subject: 'small-batches', settings: small, window: plan.window, ...limits },
  ];
  return all.filter((one) => one.settings.length > 0 && (isOfMainTable(one) || !plan.mainTableOnly));
}

export function isOfMainTable({ subject }: Pick<RankingPlan, 'subject'>): boolean {
  return subject !== 'batch' && subject !== 'compression';
}

/** The safest setting in the environment of the main table. */
export function mainReference(plan: BenchPlan): CellSettings {
  return referencesOf(plan).find(({ environment = 'local' }) => environment === mainEnvironment(plan).name)!;
}

/** Longer plans compare their peak rates instead, over as many rounds as that takes. */
export function isRanked({ oneChange, lightLoads }: BenchPlan): boolean {
  return oneChange === true && lightLoads === true;
}
