/** Consumer groups, as an administrator sees and changes them: committed offsets and lag. */
import { NATIVE_PROTOCOL } from '../../controller/position-state.js';
import { VarveError } from '../../errors/errors.js';
import { inParallel } from '../../concurrency/in-parallel.js';
import { checkOptionNames, invalid } from '../../errors/arguments.js';
import { LAG_READ_BYTES, lagFrom } from '../../record/consumer-lag.js';
import type { ClusterClient } from '../cluster-client.js';
import { EARLIEST, type FoundOffset, LATEST, listOffset } from '../list-offset.js';
import type { TopicPartition } from '../options.js';
import { checkOffset, checkPartition, checkTopic } from '../resolved-options.js';
import { commitOffsets, forgetGroup, type GroupName, listGroups, offsetsOf } from './group-offsets.js';
import { readBatches } from './last-records.js';
import { listTopics, type TopicSummary, unknownTopic } from './topics.js';

/** A consumer group's progress in one partition. */
export interface GroupPartition extends TopicPartition {
  /** The committed offset; null if the group has none here. */
  readonly offset: number | null;
  /** The high watermark; null after an `error`. */
  readonly end: number | null;
  /**
   * The number of records after the committed offset, or after the log start if that is higher or nothing is committed; null after an
   * `error`. It is 0 when all are consumed. Only the first 16 KiB are read; the rest is estimated from offsets, so it may be too high.
   */
  readonly lag: number | null;
  /** Why the lag is unknown: the partition has no leader, or the committed offset is beyond its end. */
  readonly error?: string;
}

/** A consumer group. */
export interface GroupDescription {
  /** The group's name: the `name` of its consumers, or Kafka's `group.id`. */
  readonly name: string;
  /** The protocol that the group's consumers speak: 'varve' for `Consumer`, or a broker's, such as 'kafka'. */
  readonly protocol: string;
  /** The group's lag, summed over its partitions; null if the lag of one is unknown. */
  readonly lag: number | null;
  /** All partitions of the topics in which the group has committed, sorted by topic and number. */
  readonly partitions: readonly GroupPartition[];
}

/** Options of `Admin`'s calls about groups. */
export interface GroupOptions {
  /** Only groups of this protocol. Needed to change one of two groups with the same name, or to create a broker's group. */
  readonly protocol?: string | undefined;
}

/** Options of `Admin.resetGroup`. */
export interface ResetGroupOptions extends GroupOptions {
  /** Where to reset the offsets to: the log start, the end, an offset, or the first record at or after a time (the end if there is none). */
  readonly to: 'earliest' | 'latest' | number | { readonly time: number };
  /** The topic to reset. Default: every topic in which the group has committed. With a topic, the group need not exist yet. */
  readonly topic?: string;
  /** The partition to reset, which needs `topic`. Default: all partitions. */
  readonly partition?: number;
  /** Only returns what would change. Default false. */
  readonly dryRun?: boolean;
}

/** A committed offset that `Admin.resetGroup` changes. */
export interface OffsetReset extends TopicPartition {
  /** The committed offset before; null if there was none. */
  readonly previous: number | null;
  /** The new committed offset. */
  readonly offset: number;
}

type Committed = TopicPartition & { readonly offset: number | null };

/** The limit on concurrent offset lookups, well below a connection's limit of requests in flight. */
const PARALLEL = 128;
/** Kafka's limit on the length of a group name. Native groups have stricter rules. */
const NAME_BYTES_MAX = 32_767;

/** @param names the groups to describe; undefined for all */
export async function describeGroups(
  cluster: ClusterClient,
  names: readonly string[] | undefined,
  options: GroupOptions,
): Promise<GroupDescription[]> {
  checkOptionNames(options, ['protocol']);
  for (const name of names ?? []) checkGroupName(name);
  const known = await groupsOf(cluster, options);
  const chosen =
    names?.flatMap((name) =>
      required(
        name,
        known.filter((group) => group.name === name),
      ),
    ) ?? known;
  const topics = await listTopics(cluster);
  const groups = await mapLimited(chosen, async (group) => {
    const positions = await offsetsOf(cluster, group);
    return { ...group, committed: inAllPartitions(positions, topicsOf(positions, topics)) };
  });
  const starts = new Map<string, Promise<FoundOffset>>();
  const all = await mapLimited(
    groups.flatMap(({ committed }) => committed),
    (each) => withLag(cluster, each, starts),
  );
  let next = 0;
  return groups.map(({ name, protocol, committed }) => {
    const partitions = all.slice(next, next + committed.length);
    next += committed.length;
    const lag = partitions.reduce<number | null>(
      (sum, each) => (sum === null || each.lag === null ? null : sum + each.lag),
      0,
    );
    return { name, protocol, lag, partitions };
  });
}

/** Resets a group's offsets. All new offsets are looked up and checked before the first is committed. */
export async function resetGroup(
  cluster: ClusterClient,
  name: string,
  options: ResetGroupOptions,
): Promise<OffsetReset[]> {
  const { to, topic, partition, dryRun } = checkResetOptions(options);
  const group = await findGroup(cluster, name, options, topic !== undefined);
  const positions = await offsetsOf(cluster, group);
  const topics =
    topic === undefined ? topicsOf(positions, await listTopics(cluster)) : await listTopics(cluster, [topic]);
  if (topics.length === 0) {
    if (topic !== undefined) throw unknownTopic(topic);
    throw new VarveError('INVALID_ARGUMENT', `group "${name}" has no committed offsets: name the topic to reset`);
  }
  const chosen = inAllPartitions(positions, topics).filter((each) => each.partition === (partition ?? each.partition));
  if (chosen.length === 0) {
    throw new VarveError(
      'UNKNOWN_PARTITION',
      `topic "${topic}" has no partition ${partition}: its last is ${topics[0]!.partitions - 1}`,
    );
  }
  const resets = await mapLimited(chosen, async ({ offset: previous, ...place }) => {
    return { ...place, previous, offset: await offsetAt(cluster, place, to) };
  });
  if (dryRun !== true) await commitOffsets(cluster, group, resets, topics);
  return resets;
}

export async function deleteGroup(cluster: ClusterClient, name: string, options: GroupOptions): Promise<void> {
  checkOptionNames(options, ['protocol']);
  await forgetGroup(cluster, await findGroup(cluster, name, options, false));
}

function checkResetOptions(options: ResetGroupOptions): ResetGroupOptions {
  checkOptionNames(options, ['to', 'topic', 'partition', 'dryRun', 'protocol']);
  const { to, topic, partition, dryRun = false } = options;
  if (typeof to === 'object' && to !== null) checkOffset('to.time', to.time);
  else if (to !== 'earliest' && to !== 'latest') checkOffset('to', to);
  if (topic !== undefined) checkTopic(topic);
  if (partition !== undefined) checkPartition(partition);
  if (partition !== undefined && topic === undefined) {
    throw new VarveError('INVALID_ARGUMENT', `partition ${partition} of which topic? Name the topic as well`);
  }
  if (typeof dryRun !== 'boolean') throw new VarveError('INVALID_ARGUMENT', 'invalid dryRun: expected true or false');
  return options;
}

async function groupsOf(cluster: ClusterClient, { protocol }: GroupOptions): Promise<GroupName[]> {
  if (protocol !== undefined && (typeof protocol !== 'string' || !/^\S+$/.test(protocol)))
    throw invalid('protocol', protocol, 'a name such as "varve" or "kafka"');
  return (await listGroups(cluster)).filter((group) => group.protocol === (protocol ?? group.protocol));
}

/** @throws VarveError UNKNOWN_GROUP; INVALID_ARGUMENT if the name is ambiguous */
async function findGroup(
  cluster: ClusterClient,
  name: string,
  options: GroupOptions,
  mayBeNew: boolean,
): Promise<GroupName> {
  checkGroupName(name);
  const found = (await groupsOf(cluster, options)).filter((group) => group.name === name);
  if (found.length === 0 && mayBeNew) return { name, protocol: options.protocol ?? NATIVE_PROTOCOL };
  return onlyGroup(required(name, found));
}

/** @param groups one or more groups of the same name @throws VarveError INVALID_ARGUMENT if there is more than one */
export function onlyGroup<Group extends GroupName>(groups: readonly Group[]): Group {
  if (groups.length === 1) return groups[0]!;
  const protocols = groups.map(({ protocol }) => protocol).join(' and ');
  throw new VarveError('INVALID_ARGUMENT', `${protocols} each have a group "${groups[0]!.name}": name the protocol`);
}

function required(name: string, found: GroupName[]): GroupName[] {
  if (found.length === 0) throw new VarveError('UNKNOWN_GROUP', `consumer group "${name}" does not exist`);
  return found;
}

function checkGroupName(name: unknown): void {
  if (typeof name === 'string' && Buffer.byteLength(name) <= NAME_BYTES_MAX) return;
  throw invalid('group name', name, `a string of up to ${NAME_BYTES_MAX} bytes`);
}

function topicsOf(positions: readonly Committed[], topics: readonly TopicSummary[]): TopicSummary[] {
  const names = new Set(positions.map(({ topic }) => topic));
  return topics.filter(({ name }) => names.has(name));
}

/** Adds the partitions without a committed offset, so that a partition that the group never read still shows lag. */
function inAllPartitions(positions: readonly Committed[], topics: readonly TopicSummary[]): Committed[] {
  const offsets = new Map(positions.map(({ topic, partition, offset }) => [`${topic}-${partition}`, offset]));
  return topics.flatMap(({ name: topic, partitions: length }) =>
    Array.from({ length }, (_, partition) => ({
      topic,
      partition,
      offset: offsets.get(`${topic}-${partition}`) ?? null,
    })),
  );
}

/** @param starts log start lookups shared by all groups, so that a partition without a leader is waited for only once */
async function withLag(
  cluster: ClusterClient,
  committed: Committed,
  starts: Map<string, Promise<FoundOffset>>,
): Promise<GroupPartition> {
  const key = `${committed.topic}-${committed.partition}`;
  if (!starts.has(key)) starts.set(key, listOffset(cluster, committed.topic, committed.partition, EARLIEST));
  try {
    const { offset: start } = await starts.get(key)!;
    const from = Math.max(start, committed.offset ?? 0);
    return {
      ...committed,
      ...(await lagFrom(from, (offset) => readBatches(cluster, committed, offset, LAG_READ_BYTES))),
    };
  } catch (error) {
    if (!(error instanceof VarveError) || error.code === 'CLOSED') throw error;
    return { ...committed, lag: null, end: null, error: `${error.code}: ${error.message}` };
  }
}

async function offsetAt(
  cluster: ClusterClient,
  { topic, partition }: TopicPartition,
  to: ResetGroupOptions['to'],
): Promise<number> {
  const find = async (timestamp: number): Promise<number> =>
    (await listOffset(cluster, topic, partition, timestamp)).offset;
  if (to === 'earliest') return find(EARLIEST);
  // Look up the end first, so that a record appended before the lookup by time is not skipped.
  const end = await find(LATEST);
  if (to === 'latest') return end;
  if (typeof to !== 'number') {
    const found = await find(to.time);
    return found < 0 ? end : found;
  }
  const start = await find(EARLIEST);
  if (to >= start && to <= end) return to;
  throw new VarveError(
    'OFFSET_OUT_OF_RANGE',
    `offset ${to} is out of range for ${topic}-${partition}, which holds ${start} to ${end}; no offset was changed`,
  );
}

async function mapLimited<T, R>(items: readonly T[], work: (item: T) => Promise<R>): Promise<R[]> {
  const results: R[] = [];
  await inParallel(items.entries(), PARALLEL, async ([index, item]) => {
    results[index] = await work(item);
  });
  return results;
}
