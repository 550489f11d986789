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
  KAFKA_BUFFER_BYTES,
  recordsInFullBatches,
  referencesOf,
  SMALL_BATCH_BYTES,
} from './plan.js';

/** A run always measures `min` rounds of the rankings. It adds more at its end, up to `max` in all, only where they can settle a doubt. */
export const RANKING_ROUNDS = { min: 2, max: 4 };
/** Even a single core compresses enough to fill this link. */
const NARROW_LINK_MBPS = 50;
/** The topic and the default `linger.ms` of the column that Kafka's own load tool can reproduce. */
const JAVA_COLUMN = { partitions: 12, lingerMs: 5 };

export interface RankingPlan {
  /**
   * Acks and flush are ranked three times: 'durability' for a producer that waits for each record, 'pipelined' for one that does not, and
   * 'small-batches' for one that follows the rules of Kafka's Java client (`asJavaClient`).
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
  const durabilities = mainRows(plan);
  const { flush, acks } = changesOf(plan, reference);
  const bothChanged = durabilities.filter((one) => one.acks !== reference.acks && one.flush !== reference.flush);
  const narrow = runningEnvironments(plan).find((one) => one.name === 'custom');
  const limits = emulated && { emulated };
  const hasSmall = plan.mainTableOnly || plan.batch.includes(SMALL_BATCH_BYTES);
  const small = hasSmall ? durabilities.map((one) => asJavaClient(plan, one)) : [];
  const all: RankingPlan[] = [
    // Readers of the JSON rely on these rows and their order. The report leaves out acks=0, whose producer waits only for its socket.
    {
      subject: 'durability',
      settings: plan.mainTableOnly ? durabilities : [reference, ...flush, ...acks.toReversed(), ...bothChanged],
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
    {
      subject: 'small-batches',
      settings: small,
      window: Math.floor(KAFKA_BUFFER_BYTES / Math.min(...plan.recordBytes)),
      ...limits,
    },
  ];
  return all.filter((one) => one.settings.length > 0 && (isOfMainTable(one) || !plan.mainTableOnly));
}

/** The rows of the main table. */
export function mainRows(plan: BenchPlan): CellSettings[] {
  const references = plan.mainTableOnly ? referencesOf(plan) : [mainReference(plan)];
  return references.flatMap((reference) => durabilitiesOf(plan, reference));
}

/**
 * A row as `kafka-producer-perf-test` loads it, with the Java client's defaults for whatever the row leaves open. A cluster that is reached
 * by Varve's protocol alone gets the same batches from Varve's producer.
 */
function asJavaClient(plan: BenchPlan, row: CellSettings): CellSettings {
  const batch = plan.hasBatchRows ? row.batch : SMALL_BATCH_BYTES;
  return { ...JAVA_COLUMN, ...row, batch, ...(row.environment !== 'broker' && { client: 'java' }) };
}

/**
 * The records in flight of a ranking's row. Varve's producer has only five batches of a partition in flight if it is idempotent, which
 * takes acks=all. Where acks values are compared, every row gets that limit, so that it does not count as a cost of acks=all.
 */
export function rankedWindow({ subject, settings, window }: RankingPlan, row: CellSettings): number {
  const comparesAcks = new Set(settings.map(({ acks }) => acks)).size > 1;
  // All producers together hold at most what one Java client buffers. `windowOf` lowers that to what they can send.
  const buffered = Math.max(1, Math.floor(KAFKA_BUFFER_BYTES / row.recordBytes / (row.producers ?? 1)));
  if (row.client === 'java') return buffered;
  if (row.environment === 'kafka') return window;
  const isLimited = comparesAcks || subject === 'small-batches';
  return isLimited ? Math.min(window, buffered, recordsInFullBatches(row)) : window;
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
