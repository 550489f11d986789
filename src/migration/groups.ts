/** The source's groups, with their offsets and their members. A share group's offset is that of its first unfinished record. */
import {
  ConsumerGroupDescribe,
  DescribeGroups,
  ListGroups,
  OffsetFetch,
} from '../brokers/kafka/protocol/apis/groups.js';
import { DescribeShareGroupOffsets, ShareGroupDescribe } from '../brokers/kafka/protocol/apis/share.js';
import { Errors } from '../brokers/kafka/protocol/errors.js';
import { Reader } from '../brokers/kafka/protocol/reader.js';
import type { GroupOffset } from '../cluster/group-store.js';
import { VarveError } from '../errors/errors.js';
import { inParallel } from '../concurrency/in-parallel.js';
import { checked, type KafkaConnection } from '../kafka-client/kafka-connection.js';
import type { Source } from './source.js';
import { PARALLEL_REQUESTS } from './target.js';

const OFFSETS_TOPIC = '__consumer_offsets';

export interface SourceGroup {
  readonly name: string;
  /** Such as classic, consumer, share or streams; empty before Kafka 3.8. */
  readonly type: string;
  /** Empty before Kafka 2.6. */
  readonly state: string;
  readonly coordinator: number;
  readonly offsets: readonly GroupOffset[];
  /** The topics in which an open transaction commits offsets. */
  readonly unstable: readonly string[];
  /** What to do if the group's offsets cannot be read. */
  readonly obstacle?: string;
}

interface GroupQuery {
  /** Finds the offsets of open transactions, and leaves those partitions out. */
  readonly requireStable?: boolean;
  readonly only?: string;
}

/** Fails unless every coordinator answers. */
export async function sourceGroups(
  source: Source,
  { requireStable = false, only }: GroupQuery = {},
): Promise<SourceGroup[]> {
  const { brokers, topics } = await source.metadata([OFFSETS_TOPIC]);
  if (topics[0]?.partitions.some(({ leaderId }) => !brokers.some(({ nodeId }) => nodeId === leaderId)))
    throw new VarveError('NOT_LEADER', "some of the source's groups have no coordinator");
  const found: SourceGroup[] = [];
  await inParallel(brokers, PARALLEL_REQUESTS, async ({ nodeId: coordinator }) => {
    const broker = await source.broker(coordinator);
    const listed = await broker.request(ListGroups, broker.versionOf(ListGroups, 2, 5), {});
    await inParallel(checked("list the source's groups", listed).groups, PARALLEL_REQUESTS, async (group) => {
      const [name, type] = [group.groupId, group.groupType.toLowerCase()];
      if (only !== undefined && name !== only) return;
      const committed = await (type === 'share'
        ? startOffsetsOf(broker, name)
        : committedBy(broker, name, requireStable));
      found.push({ name, type, state: group.groupState, coordinator, ...committed });
    });
  });
  return found.sort((a, b) => (a.name < b.name ? -1 : 1));
}

type Committed = Pick<SourceGroup, 'offsets' | 'unstable' | 'obstacle'>;
const FORBIDDEN: Committed = { offsets: [], unstable: [], obstacle: "give the source's user Describe on it" };

async function committedBy(broker: KafkaConnection, groupId: string, requireStable: boolean): Promise<Committed> {
  const response = await broker.request(OffsetFetch, broker.versionOf(OffsetFetch, 3, 7), {
    groupId,
    topics: null,
    requireStable,
  });
  if (response.errorCode === Errors.GROUP_AUTHORIZATION_FAILED) return FORBIDDEN;
  const what = `read the offsets of group "${groupId}"`;
  const [offsets, unstable]: [GroupOffset[], string[]] = [[], []];
  for (const { name: topic, partitions } of checked(what, response).topics) {
    for (const part of partitions.toSorted((a, b) => a.partitionIndex - b.partitionIndex)) {
      const { partitionIndex: partition, committedOffset: offset, metadata } = part;
      if (part.errorCode === Errors.UNSTABLE_OFFSET_COMMIT) unstable.push(topic);
      else if (checked(what, part).committedOffset >= 0)
        offsets.push({
          topic,
          partition,
          offset: Math.min(offset, Number.MAX_SAFE_INTEGER),
          ...(metadata && { metadata }),
        });
    }
  }
  return { offsets, unstable };
}

async function startOffsetsOf(broker: KafkaConnection, groupId: string): Promise<Committed> {
  if (!broker.apiKeys.includes(DescribeShareGroupOffsets.key))
    return {
      ...FORBIDDEN,
      obstacle: "the source does not tell a share group's. Upgrade it to Kafka 4.1, or delete the group",
    };
  const [group] = (await broker.request(DescribeShareGroupOffsets, 0, { groups: [{ groupId, topics: null }] })).groups;
  if (group?.errorCode === Errors.GROUP_AUTHORIZATION_FAILED) return FORBIDDEN;
  const what = `read the offsets of share group "${groupId}"`;
  const offsets = checked(what, group).topics.flatMap(({ topicName: topic, partitions }) =>
    partitions
      .toSorted((a, b) => a.partitionIndex - b.partitionIndex)
      .filter((part) => checked(what, part).startOffset >= 0)
      .map(({ partitionIndex: partition, startOffset: offset }) => ({ topic, partition, offset })),
  );
  return { offsets, unstable: [] };
}

/** The present members of a group. */
export interface Members {
  readonly group: string;
  /** A member whose subscription is unknown may read any topic. */
  mayRead(topic: string): boolean;
  /** Static members, and those of Kafka Streams, stay until their sessions end, even after a clean stop. */
  readonly linger: boolean;
}

export async function membersOf(
  source: Source,
  { name: group, type, state, coordinator }: SourceGroup,
): Promise<Members> {
  const none: Members = { group, mayRead: () => false, linger: false };
  const unknown: Members = { group, mayRead: () => true, linger: type === 'streams' };
  if (state === 'Empty') return none;
  const broker = await source.broker(coordinator);
  const what = `describe group "${group}"`;
  if (type === 'consumer') {
    const [described] = (await broker.request(ConsumerGroupDescribe, 0, { groupIds: [group] })).groups;
    // The group also reads a topic that this user may not describe.
    if (described?.errorCode === Errors.TOPIC_AUTHORIZATION_FAILED) return unknown;
    const { members } = checked(what, described);
    return {
      group,
      mayRead: (topic) =>
        members.some((each) => each.subscribedTopicRegex || each.subscribedTopicNames.includes(topic)),
      linger: members.some(({ instanceId }) => instanceId !== null),
    };
  }
  if (type === 'share') {
    const [described] = (await broker.request(ShareGroupDescribe, 1, { groupIds: [group] })).groups;
    if (described?.errorCode === Errors.TOPIC_AUTHORIZATION_FAILED) return unknown;
    const { members } = checked(what, described);
    return { ...none, mayRead: (topic) => members.some((each) => each.subscribedTopicNames.includes(topic)) };
  }
  if (type !== '' && type !== 'classic') return unknown;
  const { groups } = await broker.request(DescribeGroups, broker.versionOf(DescribeGroups, 2, 4), { groups: [group] });
  const { members, protocolData: assignor } = checked(what, groups[0]);
  return {
    group,
    mayRead: (topic) => members.some(({ memberMetadata }) => maySubscribe(memberMetadata, topic)),
    linger: assignor === 'stream' || members.some(({ groupInstanceId }) => groupInstanceId !== null),
  };
}

/** A subscription begins with its version and its topics. It is empty during a rebalance. */
function maySubscribe(subscription: Buffer, topic: string): boolean {
  try {
    const reader = new Reader(subscription);
    reader.int16();
    for (let left = reader.int32(); left > 0; left--) if (reader.text(reader.int16()) === topic) return true;
    return false;
  } catch {
    return true;
  }
}

export function placeOf({ topic, partition }: GroupOffset): string {
  return `${topic}-${partition}`;
}

/** One sentence for each group whose offsets cannot be read. */
export function unreadableGroups(groups: readonly SourceGroup[]): string[] {
  return groups.flatMap(({ name, obstacle }) =>
    obstacle ? `the offsets of group "${name}" are unknown: ${obstacle}` : [],
  );
}
