/** How many bytes a topic stores and gets in a day, from its offsets, the sizes of its logs and a sample. Pure. */
import { sum } from '../../harness/statistics.js';
import { DAY_MS } from '../remote/batch-sampler.js';
import type { TopicLayout } from '../remote/cluster-layout.js';
import type { BatchSample, Range } from './batch-sample.js';
import type { Partition } from '../../src/kafka-client/cluster-reader.js';

/** Kafka's default for how far a timestamp may be ahead of the broker's clock. */
const CLOCK_SKEW_MS = 3_600_000;

export interface PartitionLog {
  readonly partition: Partition;
  readonly start: number;
  readonly end: number;
  /** The first record of the last 24 hours, if there is one. */
  readonly firstOfDay: { readonly offset: number; readonly ageMs: number } | undefined;
  /** Whether records have arrived during the survey. */
  readonly hasGrown: boolean;
  readonly bytes: number | undefined;
}

/** Bytes on one replica. */
export interface Amount {
  readonly bytes: number;
  readonly basis: 'counted' | 'estimated' | 'at-least';
}

type Configs = TopicLayout['configs'];

const dayStartOf = ({ firstOfDay, start, end }: PartitionLog): number =>
  Math.min(end, Math.max(start, firstOfDay?.offset ?? end));
export const isCompacted = (configs: Configs): boolean => configs['cleanup.policy']?.includes('compact') === true;

/** Whether the sizes of the logs are known, and cover all their offsets. */
function hasWholeSizes(logs: readonly PartitionLog[], configs: Configs): boolean {
  const isKnown = ({ bytes, start, end }: PartitionLog): boolean => start === end || (bytes ?? 0) > 0;
  return logs.every(isKnown) && !isCompacted(configs) && configs['remote.storage.enable'] !== 'true';
}

/** The offsets of the last 24 hours, or all offsets of a topic that got none. */
export function sampledRanges(logs: readonly PartitionLog[], configs: Configs): Range[] {
  const hasDay = logs.some((log) => dayStartOf(log) < log.end);
  const hasSizes = hasWholeSizes(logs, configs);
  return logs.flatMap((log) => {
    const { partition, start, end, bytes } = log;
    const from = hasDay ? dayStartOf(log) : start;
    return from < end ? { partition, from, end, weight: (end - from) * (hasSizes ? bytes! / (end - start) : 1) } : [];
  });
}

export function storedBytes(
  logs: readonly PartitionLog[],
  configs: Configs,
  sample: BatchSample | undefined,
): Amount | undefined {
  if (logs.every(({ bytes }) => bytes !== undefined))
    return { bytes: sum(logs.map(({ bytes }) => bytes!)), basis: 'counted' };
  const offsets = sum(logs.map(({ start, end }) => end - start));
  if (offsets === 0) return { bytes: 0, basis: 'counted' };
  // Offsets do not tell how many records compaction has left.
  if (sample === undefined || isCompacted(configs) || sample.hasGaps) return undefined;
  return { bytes: Math.round(offsets * sample.bytesPerOffset), basis: 'estimated' };
}

/** False if new records are dated more than a day back, or the day starts with a record from the future. */
export function hasSendTimes(logs: readonly PartitionLog[]): boolean {
  return logs.every(({ firstOfDay, hasGrown, start, end }) =>
    firstOfDay ? firstOfDay.ageMs > -CLOCK_SKEW_MS : !hasGrown || start === end,
  );
}

export function dailyBytes(
  logs: readonly PartitionLog[],
  configs: Configs,
  sample: BatchSample | undefined,
): Amount | undefined {
  if (!hasSendTimes(logs)) return undefined;
  const hasSizes = hasWholeSizes(logs, configs) && !sample?.hasGaps;
  const isAllNew = hasSizes && logs.every((log) => dayStartOf(log) === 0);
  const parts = logs.map((log): Amount => {
    const average = hasSizes ? log.bytes! / (log.end - log.start) : Number.NaN;
    const bytesPerOffset = isAllNew ? average : (sample?.bytesPerOffset ?? average);
    const [offsets, basis] = dailyOffsets(log, configs, log.bytes ?? bytesPerOffset * (log.end - log.start));
    // The newest batches then stand in for those that compaction has thinned, which may have been smaller.
    const isGuess = offsets > 0 && isCompacted(configs) && sample?.hasGaps === true;
    return { bytes: offsets && offsets * bytesPerOffset, basis: isGuess ? 'estimated' : basis };
  });
  const bytes = Math.round(sum(parts.map((part) => part.bytes)));
  const basis = (['estimated', 'at-least'] as const).find((weak) => parts.some((part) => part.basis === weak));
  return Number.isNaN(bytes) ? undefined : { bytes, basis: basis ?? 'counted' };
}

/** A day is extrapolated only where retention has deleted part of it, and never beyond what the partition has ever got. */
function dailyOffsets(log: PartitionLog, configs: Configs, bytes: number): [number, Amount['basis']] {
  const offsets = log.end - dayStartOf(log);
  // Compaction may have removed the day's first records.
  if (isCompacted(configs) && offsets > 0 && offsets < log.end) return [offsets, 'at-least'];
  if (log.start === 0 || dayStartOf(log) > log.start) return [offsets, 'counted'];
  const limit = (text: string | undefined): number => (Number(text) >= 0 ? Number(text) : Number.POSITIVE_INFINITY);
  const keptMs = bytes >= limit(configs['retention.bytes']) ? 1 : limit(configs['retention.ms']);
  if (log.firstOfDay === undefined || keptMs >= DAY_MS) return [offsets, 'at-least'];
  return [Math.min(log.end, (offsets * DAY_MS) / Math.max(1, keptMs, log.firstOfDay.ageMs)), 'estimated'];
}
