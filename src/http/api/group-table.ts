/** The consumer groups of all protocols, with their members and lag. */
import type { Node } from '../../cluster/node/node.js';
import { NATIVE_PROTOCOL } from '../../controller/position-state.js';
import { LOSS_GAP } from '../../record/loss-gap.js';
import { lagOf } from '../../cluster/partition/lag.js';
import type { GroupDetails, GroupRow, Sampled } from './contract.js';
import { compare, sumOf } from './lists.js';
import { itemsOf, survey, within } from './survey.js';
import type { TopicTable } from './topic-table.js';

/**
 * Limits on computing small lags exactly. A small lag may consist only of control batches, which no consumer commits past
 * (record/consumer-lag.ts). Only a read can tell, so each sample reads some partitions, and a result holds while neither offset moves.
 */
const EXACT = { maxLag: 100, reads: 64, waitMs: 500 };

export type Group = Omit<GroupDetails, keyof Sampled | 'rights'>;
type Progress = Group['partitions'][number];

export interface GroupTable extends Sampled {
  readonly size: number;
  /** The groups, sorted by name. */
  readonly groups: readonly Group[];
  /** Exact values of small lags, keyed by partition, committed offset and end offset; undefined if not read yet. */
  readonly exactLags: ReadonlyMap<string, number | undefined>;
}

export async function measureGroups(
  node: Node,
  topics: Promise<TopicTable>,
  earlier?: GroupTable,
): Promise<GroupTable> {
  const [offsets, members, { ranges }] = await Promise.all([survey(node, 'offsets'), survey(node, 'members'), topics]);
  const found = new Map<string, { group: Group; byTopic: Map<string, Progress[]>; ids: Set<string> }>();
  const entryOf = (name: string, protocol: string) => {
    const key = `${protocol} ${name}`;
    if (!found.has(key)) {
      const group = { name, protocol, topics: [], members: null, lag: null, memberList: [], partitions: [] };
      found.set(key, { group, byTopic: new Map(), ids: new Set() });
    }
    return found.get(key)!;
  };
  // Include partitions without a committed offset, or a group that never consumed one would show no lag.
  const progressIn = ({ byTopic }: ReturnType<typeof entryOf>, topic: string): Progress[] => {
    const blank = (_: unknown, partition: number): Progress => ({
      topic,
      partition,
      offset: null,
      end: null,
      lag: null,
      member: null,
    });
    if (!byTopic.has(topic)) byTopic.set(topic, node.cluster.view.topic(topic)?.partitions.map(blank) ?? []);
    return byTopic.get(topic)!;
  };
  for (const { group, protocol, topic, partition, offset } of itemsOf(offsets)) {
    const progress = progressIn(entryOf(group, protocol), topic)[partition];
    if (progress !== undefined) progress.offset = offset;
  }
  for (const { group, protocol, assignment, ...member } of itemsOf(members)) {
    const entry = entryOf(group, protocol);
    if (entry.ids.has(member.id)) continue;
    entry.ids.add(member.id);
    entry.group.memberList.push({ ...member, assignment: [...assignment] });
    for (const { topic, partition } of assignment) {
      const progress = progressIn(entry, topic)[partition];
      if (progress !== undefined) progress.member = member.id;
    }
  }
  const groups = Array.from(found.values(), ({ group, byTopic, ids }) => {
    const names = [...byTopic.keys()].sort();
    const partitions = names.flatMap((topic) => byTopic.get(topic)!);
    return { ...group, topics: names, partitions, members: group.protocol === NATIVE_PROTOCOL ? null : ids.size };
  });
  const all = groups.flatMap(({ partitions }) => partitions);
  for (const progress of all) {
    const { start, end } = ranges.get(progress.topic)?.[progress.partition] ?? {};
    if (end === undefined) continue;
    progress.end = end;
    // The end offsets may have been sampled before the commits, so clamp the lag at 0.
    progress.lag = Math.max(0, end - Math.max(start!, progress.offset ?? 0));
  }
  const exactLags = await correctSmallLags(node, all, earlier?.exactLags ?? new Map());
  for (const group of groups) group.lag = totalLag(group.partitions);
  groups.sort((a, b) => compare(a.name, b.name) || compare(a.protocol, b.protocol));
  const unreachable = [...new Set([...offsets.unreachable, ...members.unreachable])];
  return { at: offsets.at, unreachable, size: all.length, groups, exactLags };
}

export function totalLag(partitions: readonly Progress[]): number | null {
  return partitions.some(({ lag }) => lag === null) ? null : sumOf(partitions, ({ lag }) => lag);
}

export function groupRow({ name, protocol, topics, members, lag }: Group): GroupRow {
  return { name, protocol, topics, members, lag };
}

async function correctSmallLags(
  node: Node,
  all: readonly Progress[],
  earlier: GroupTable['exactLags'],
): Promise<GroupTable['exactLags']> {
  const keyOf = ({ topic, partition, offset, end }: Progress): string => `${topic} ${partition} ${offset} ${end}`;
  // A group that has read everything may still stand before the gap of an accepted loss, or inside it.
  const mayBeSmall = (lag: number): boolean => lag <= EXACT.maxLag || lag > LOSS_GAP / 2;
  const small = all.filter(({ lag }) => lag !== null && lag > 0 && mayBeSmall(lag));
  const exact = new Map(small.map((each) => [keyOf(each), earlier.get(keyOf(each))]));
  // Read idle partitions first, since the results of busy ones are soon out of date.
  const unread = small
    .filter((each) => exact.get(keyOf(each)) === undefined)
    .sort((a, b) => Number(earlier.has(keyOf(b))) - Number(earlier.has(keyOf(a))));
  const reads = unread.slice(0, EXACT.reads).map(async (each) => {
    exact.set(keyOf(each), await lagOf(node.cluster, each.topic, each.partition, each.offset ?? 0));
  });
  await within(node, EXACT.waitMs, 'a leader', Promise.all(reads)).catch(() => {});
  for (const each of small) each.lag = Math.min(each.lag!, exact.get(keyOf(each)) ?? each.lag!);
  return exact;
}
