/**
 * The rows and columns of the main table. At a machine's peak rate the CPU is the bottleneck, and all settings look alike. So a column is a
 * number of writers that each wait for their acknowledgement, which shows what safety costs and how concurrency wins that back, or one
 * producer that does not wait. slices/ measures them.
 */
import { type BenchEnvironment, LOCAL } from './environments.js';
import {
  type BenchPlan,
  type CellSettings,
  changesOf,
  durabilitiesOf,
  KAFKA_BUFFER_BYTES,
  recordsInFullBatches,
  referencesOf,
  remoteOf,
  SMALL_BATCH_BYTES,
  windowOf,
} from './plan.js';

const WRITERS = [1, 16, 128];
/** The pairs of slices behind each comparison, unless `--rounds` sets them. */
const PAIRS = { inShortRounds: 32, inLongRounds: 20 };
/** Even a single core compresses enough to fill this link. */
export const SLOW_LINK_MBPS = 50;
/** Two uncompressed batches keep the slow link full. More would only take long to drain. */
const SLOW_LINK_WINDOW_BYTES = 512 * 1024;
/** The topic and the default `linger.ms` of the column that Kafka's own load tool can reproduce. */
const JAVA_COLUMN = { partitions: 12, lingerMs: 5 };

/** One row's load in one column. */
export interface SlicedLoad {
  /** The row as it is listed. */
  readonly row: CellSettings;
  /** The row as its column runs it. */
  readonly settings: CellSettings;
  /** The records in flight of each producer. */
  readonly window: number;
}

export interface Column {
  /**
   * - `writers`: each writer sends its next record once the last is acknowledged.
   * - `pipelined`: the producer does not wait.
   * - `java`: nor does this one, which loads a Kafka cluster as `kafka-producer-perf-test` does.
   * - `slow-link`: as `pipelined`, on links of `SLOW_LINK_MBPS`.
   */
  readonly kind: 'writers' | 'pipelined' | 'java' | 'slow-link';
  /** Set in the columns of writers. They share one producer, or each producer has this many if a row has several. */
  readonly writers?: number;
  readonly loads: readonly SlicedLoad[];
}

/** Longer plans compare their peak rates instead, over as many rounds as that takes. */
export function hasMainTable({ mainTableOnly, oneChange, lightLoads }: BenchPlan): boolean {
  return mainTableOnly === true || (oneChange === true && lightLoads === true);
}

/** A round is long if it has a preset's many rows, or must drain small batches or the slow link. */
export function pairsOf(plan: BenchPlan): number {
  const hasLongRounds = !plan.mainTableOnly || plan.hasBatchRows || hasSlowLink(plan);
  return plan.pairs ?? (hasLongRounds ? PAIRS.inLongRounds : PAIRS.inShortRounds);
}

/** The emulated environment if there is one, since its disk and link are more like those of production. */
export function mainEnvironment({ environments = [LOCAL] }: BenchPlan): BenchEnvironment {
  return environments.find(({ emulated }) => emulated) ?? environments[0]!;
}

/** The safest setting in the environment of the main table. */
export function mainReference(plan: BenchPlan): CellSettings {
  return referencesOf(plan).find(({ environment = 'local' }) => environment === mainEnvironment(plan).name)!;
}

export function mainRows(plan: BenchPlan): CellSettings[] {
  const references = plan.mainTableOnly ? referencesOf(plan) : [mainReference(plan)];
  return references.flatMap((reference) => durabilitiesOf(plan, reference));
}

/** Limits that the user gave are kept, since they describe real hardware. */
function hasSlowLink(plan: BenchPlan): boolean {
  return hasMainTable(plan) && plan.compression.length > 1 && mainEnvironment(plan).name === 'cloud';
}

/** The plan's environments, and the slow link for codecs. */
export function runningEnvironments(plan: BenchPlan): readonly BenchEnvironment[] {
  const { environments = [LOCAL] } = plan;
  if (!hasSlowLink(plan)) return environments;
  return [
    ...environments,
    { name: 'custom', emulated: { ...mainEnvironment(plan).emulated, linkMbps: SLOW_LINK_MBPS } },
  ];
}

/** A preset's columns without writers also have a load for each batch size and codec, which are no rows of its main table. */
export function columnsOf(plan: BenchPlan): Column[] {
  if (!hasMainTable(plan)) return [];
  const rows = mainRows(plan);
  const reference = mainReference(plan);
  const { batch, compression } = plan.mainTableOnly ? { batch: [], compression: [] } : changesOf(plan, reference);
  const comparesAcks = new Set(rows.map(({ acks }) => acks)).size > 1;
  const ofWriters = WRITERS.filter((writers) => writers <= plan.window).map(
    (writers): Column => ({
      kind: 'writers',
      writers,
      loads: rows.filter(({ acks }) => acks !== 0).map((row) => ({ row, settings: row, window: writers })),
    }),
  );
  const pipelined = [
    ...rows.map((row) => pipelinedLoad(plan, row, comparesAcks)),
    ...[...batch, ...compression].map((row) => pipelinedLoad(plan, row, false)),
  ];
  const ofCodecs = plan.mainTableOnly
    ? rows.filter(({ environment }) => environment === 'cloud')
    : [reference, ...compression];
  const columns: Column[] = [
    ...ofWriters,
    { kind: 'pipelined', loads: pipelined },
    { kind: 'java', loads: remoteOf(plan) === 'kafka' ? rows.map((row) => javaLoad(plan, row)) : [] },
    { kind: 'slow-link', loads: hasSlowLink(plan) ? ofCodecs.map((row) => slowLinkLoad(plan, row, comparesAcks)) : [] },
  ];
  return columns.filter(({ loads }) => loads.length > 0);
}

/**
 * Varve's producer has only five batches of a partition in flight if it is idempotent, which takes acks=all. Where acks values are compared,
 * every row gets that limit, so that it does not count as a cost of acks=all.
 */
function pipelinedLoad(plan: BenchPlan, row: CellSettings, comparesAcks: boolean): SlicedLoad {
  const isLimited = comparesAcks && row.environment !== 'kafka';
  return {
    row,
    settings: row,
    window: Math.min(windowOf(plan, row), isLimited ? recordsInFullBatches(row) : Infinity),
  };
}

function slowLinkLoad(plan: BenchPlan, row: CellSettings, comparesAcks: boolean): SlicedLoad {
  const window = Math.min(
    pipelinedLoad(plan, row, comparesAcks).window,
    Math.ceil(SLOW_LINK_WINDOW_BYTES / row.recordBytes),
  );
  return { row, settings: { ...row, environment: 'custom' }, window };
}

/** The Java client's defaults apply to whatever the row leaves open. All producers together hold at most what one such client buffers. */
function javaLoad(plan: BenchPlan, row: CellSettings): SlicedLoad {
  const batch = plan.hasBatchRows ? row.batch : SMALL_BATCH_BYTES;
  const settings: CellSettings = { ...JAVA_COLUMN, ...row, batch, client: 'java' };
  const buffered = Math.max(1, Math.floor(KAFKA_BUFFER_BYTES / row.recordBytes / (row.producers ?? 1)));
  return { row, settings, window: Math.min(windowOf(plan, settings), buffered) };
}
