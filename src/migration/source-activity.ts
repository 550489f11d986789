/**
 * Tells a source's clients from its housekeeping.
 *
 * Only a client adds records or commits an offset, so either refuses a switch. A source without clients still deletes and compacts
 * records, expires offsets and members, and ends abandoned transactions with a marker. None of that refuses it. Members and open
 * transactions may belong to a client that has stopped, so a switch waits for them.
 */
import { inParallel } from '../concurrency/in-parallel.js';
import { groupedBy } from '../kafka-client/cluster-reader.js';
import { isControlAt, lastOffsetAt, recordCountAt } from '../record/record-batch.js';
import { patiently } from './failures.js';
import { type Members, membersOf, placeOf, type SourceGroup, sourceGroups } from './groups.js';
import { type Bounds, missingTopic, type Source, type SourceTopic } from './source.js';
import { PARALLEL_REQUESTS } from './target.js';

const READ = { partitionMaxBytes: 64 * 1024, maxWaitMs: 0 };

/** One topic on the source at one moment. */
export interface Snapshot {
  readonly original: SourceTopic;
  readonly bounds: readonly Bounds[];
  /** The groups that have offsets in the topic, or may have, with only those offsets. */
  readonly groups: readonly SourceGroup[];
  /** Those groups' members, where they may be reading the topic. */
  readonly readers: readonly Members[];
}

/** Clients are stopped meanwhile, so the topics share each request. */
export function takeSnapshots(source: Source, names: readonly string[]): Promise<Map<string, Snapshot>> {
  return patiently(async () => {
    const topics = await source.topics(names);
    if (names.some((name) => !topics.has(name))) throw missingTopic();
    const all = await sourceGroups(source, { requireStable: true });
    const members = new Map<string, Members>();
    await inParallel(all, PARALLEL_REQUESTS, async (group) => {
      if (group.offsets.some(({ topic }) => topics.has(topic))) members.set(group.name, await membersOf(source, group));
    });
    // The ends come last, which leaves a late producer the least time to go unseen.
    const bounds = await source.bounds([...topics.values()].flatMap(({ partitions }) => partitions));
    const byTopic = groupsByTopic(all, names);
    const snapshots = new Map<string, Snapshot>();
    for (const [name, original] of topics) {
      const groups = byTopic.get(name)!;
      const readers = groups.flatMap((group) => members.get(group.name) ?? []).filter((each) => each.mayRead(name));
      snapshots.set(name, { original, bounds: bounds.splice(0, original.partitions.length), groups, readers });
    }
    return snapshots;
  });
}

function groupsByTopic(groups: readonly SourceGroup[], names: readonly string[]): Map<string, SourceGroup[]> {
  const byTopic = new Map<string, SourceGroup[]>(names.map((name) => [name, []]));
  for (const group of groups) {
    const offsets = groupedBy(group.offsets, ({ topic }) => topic);
    for (const topic of group.obstacle ? names : new Set([...offsets.keys(), ...group.unstable]))
      byTopic.get(topic)?.push({ ...group, offsets: offsets.get(topic) ?? [] });
  }
  return byTopic;
}

/** What stopped clients leave behind until it times out. */
export function remainsOf({ original, bounds, groups, readers }: Snapshot): string[] {
  return [
    ...bounds.flatMap(({ stable, end }, index) =>
      stable < end ? `partition ${index} has an open transaction on the source, from offset ${stable}` : [],
    ),
    ...groups.flatMap(({ name, unstable }) =>
      unstable.includes(original.name) ? `group "${name}" has offsets in an open transaction on the source` : [],
    ),
    ...readers.map(({ group }) => `group "${group}" still has members on the source`),
  ];
}

/** What has happened between two snapshots that housekeeping does not explain. */
export async function activityBetween(source: Source, before: Snapshot, now: Snapshot): Promise<string | undefined> {
  const { name, origin } = now.original;
  if (origin !== before.original.origin) return "the source's topic was created again";
  if (now.bounds.length !== before.bounds.length) return 'its partition count has changed on the source';
  for (const [index, { end }] of now.bounds.entries()) {
    const earlier = before.bounds[index]!.end;
    if (end < earlier) return `partition ${index} has lost its records from offset ${end} on the source`;
    if (await mayHaveRecords(source, name, index, earlier, end))
      return `partition ${index} still grows on the source: stop its producers`;
  }
  const earlierGroups = new Map(before.groups.map((group) => [group.name, group]));
  const moved = now.groups.find((group) => hasCommitted(earlierGroups.get(group.name), group, name));
  return moved && `group "${moved.name}" still commits on the source: stop its consumers`;
}

function hasCommitted(before: SourceGroup | undefined, now: SourceGroup, topic: string): boolean {
  // Retention and expiring locks move a share group's offsets too. Its consumers show as members.
  if (now.type === 'share') return false;
  // An open transaction hides the offsets that it may replace, and they reappear when it ends.
  if (before?.unstable.includes(topic)) return false;
  const known = new Map(before?.offsets.map((each) => [placeOf(each), each]));
  return now.offsets.some((each) => {
    const earlier = known.get(placeOf(each));
    return earlier?.offset !== each.offset || earlier.metadata !== each.metadata;
  });
}

/** False if the source has only transaction markers and gaps at these offsets. */
export async function mayHaveRecords(
  source: Source,
  topic: string,
  index: number,
  from: number,
  end: number,
): Promise<boolean> {
  for (let offset = from; offset < end; ) {
    const batches = await patiently(async () => {
      const partition = (await source.topic(topic)).partitions[index];
      if (partition === undefined || (await source.bounds([partition]))[0]!.start > offset) return [];
      return (await source.read({ partition, offset, isCompacted: true }, READ)).batches;
    });
    if (batches.length === 0 || batches.some((each) => !isControlAt(each, 0) && recordCountAt(each, 0) > 0))
      return true;
    offset = lastOffsetAt(batches.at(-1)!, 0) + 1;
  }
  return false;
}
