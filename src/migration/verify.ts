/**
 * Compares a topic on both sides: its partitions, configs, groups and records. The source's clients may be running, so the copy is equal
 * if it reaches the state that the source had at the beginning.
 */
import type { TopicSummary } from '../client/admin/topics.js';
import { sleep } from '../system/environment.js';
import { configDifferences, copiedConfigs } from './configs.js';
import { expected, patiently, Stop } from './failures.js';
import { groupDifferences } from './group-offsets.js';
import type { SourceGroup } from './groups.js';
import type { Bounds } from './source.js';
import { type Clusters, targetTopic } from './target.js';
import {
  type BothBounds,
  bothBounds,
  compareRecords,
  type OnCompared,
  sourceBounds,
  type Verdict,
} from './topic-comparison.js';
import { unseenGroups } from './visibility.js';

/** How long a running copy and open transactions get to reach the offsets that are compared: without progress, and in all. */
const STALL_MS = 3000;
const CATCH_UP_MS = 15_000;
const POLL_MS = 250;

interface Scope {
  readonly groups: readonly SourceGroup[];
  /** The log start and the end that each partition's copy must reach. Default: those of the source now. */
  readonly wanted?: readonly Wanted[];
  readonly usesProofs?: boolean;
  readonly onCompared?: OnCompared | undefined;
}

type Wanted = Pick<Bounds, 'start' | 'end'>;

export async function verifyTopic(clusters: Clusters, topic: string, scope: Scope): Promise<Verdict> {
  const { source, target } = clusters;
  try {
    const wanted = scope.wanted ?? (await sourceBounds(clusters, topic));
    const copy = await targetTopic(target, topic);
    if (wanted.length !== copy.partitions)
      throw new Stop(`the partition count is ${wanted.length} on the source, and ${copy.partitions} on Varve`);
    const configs = await patiently(async () => copiedConfigs((await source.configs([topic])).get(topic)!));
    const bounds = await afterCatchUp(clusters, copy, wanted);
    const found = await compareRecords(clusters, copy, bounds, { ...scope, isCompacted: configs.isCompacted });
    const others = [
      ...lagsOf(bounds, wanted),
      ...configDifferences(configs, await targetTopic(target, topic)),
      ...(await patiently(() => unseenGroups(source, scope.groups))),
      ...(await groupDifferences(clusters, scope.groups, topic)),
    ];
    return { ...found, differences: [...found.differences, ...others] };
  } catch (error) {
    return { topic, records: 0, compacted: 0, inferredGaps: [], differences: [expected(error).message] };
  }
}

/**
 * What a switch compares: the stable records that are not proven yet. The source's retention runs at any time, so the copy may still
 * have records that the source has just deleted.
 */
export function switchScope(bounds: readonly Bounds[], groups: readonly SourceGroup[], onCompared?: OnCompared): Scope {
  return { wanted: bounds.map(({ stable }) => ({ start: 0, end: stable })), groups, usesProofs: true, onCompared };
}

async function afterCatchUp(clusters: Clusters, copy: TopicSummary, wanted: readonly Wanted[]): Promise<BothBounds[]> {
  const { environment } = clusters.target;
  const beganMs = environment.monotonic();
  for (let progress = { offsets: -1, atMs: beganMs }; ; await sleep(environment, POLL_MS)) {
    const bounds = await bothBounds(clusters, copy);
    const nowMs = environment.monotonic();
    const offsets = bounds.reduce((sum, { copied }) => sum + copied.end, 0);
    if (offsets > progress.offsets) progress = { offsets, atMs: nowMs };
    if (lagsOf(bounds, wanted).length === 0 || nowMs - progress.atMs > STALL_MS || nowMs - beganMs > CATCH_UP_MS)
      return bounds;
  }
}

function lagsOf(bounds: readonly BothBounds[], wanted: readonly Wanted[]): string[] {
  return bounds.flatMap((both, index) => {
    const lag = lagOf(both, wanted[index]!);
    return lag === undefined ? [] : `partition ${index}: ${lag}`;
  });
}

function lagOf({ original, copied }: BothBounds, wanted: Wanted): string | undefined {
  if (copied.end < wanted.end) return `ends at offset ${wanted.end} on the source, and at ${copied.end} on Varve`;
  if (copied.start < wanted.start)
    return `starts at offset ${wanted.start} on the source, and at ${copied.start} on Varve`;
  if (original.stable < wanted.end) return `a transaction is open on the source from offset ${original.stable}`;
  if (copied.stable < wanted.end) return `a transaction is open on Varve from offset ${copied.stable}`;
  return undefined;
}
