/** The offsets of consumer groups, wherever they are kept: in the cluster's own log, or by a broker (cluster/group-store.ts). */
import { type GroupOffset, offsetRowOf } from '../../cluster/group-store.js';
import { POSITIONS_TOPIC } from '../../conventions/topic-name.js';
import { NATIVE_PROTOCOL } from '../../controller/position-state.js';
import { allPages } from '../../rpc/pages.js';
import { type BrokerGroupsHeader, type BrokerGroupsReplyHeader, FrameType } from '../../rpc/protocol.js';
import type { ClusterClient } from '../cluster-client.js';
import { CommittedPositions, listNames, listPositions } from '../committed-positions.js';
import { checkConsumerName } from '../resolved-options.js';
import type { TopicSummary } from './topics.js';

/** Identifies a consumer group. Groups of different protocols may have the same name. */
export interface GroupName {
  readonly name: string;
  readonly protocol: string;
}

/** Offsets per request. More might not fit in a frame header. */
const OFFSETS_MAX = 2000;

/** Lists the groups, sorted by name and then by protocol. */
export async function listGroups(cluster: ClusterClient): Promise<GroupName[]> {
  const groups = (await listNames(cluster)).map((name) => ({ name, protocol: NATIVE_PROTOCOL as string }));
  for (let after: string | undefined = ''; after !== undefined; ) {
    const [keys]: BrokerGroupsReplyHeader = await askBroker(cluster, ['list', after]);
    for (const key of keys) groups.push({ name: key.slice(key.indexOf(' ') + 1), protocol: key.split(' ', 1)[0]! });
    after = keys.at(-1);
  }
  return groups.sort((a, b) => ((a.name === b.name ? a.protocol < b.protocol : a.name < b.name) ? -1 : 1));
}

export async function offsetsOf(cluster: ClusterClient, { name, protocol }: GroupName): Promise<GroupOffset[]> {
  if (protocol === NATIVE_PROTOCOL) return listPositions(cluster, checkConsumerName(name));
  const rows = await allPages(async (from) => {
    const [, ...page] = await askBroker(cluster, ['offsets', `${protocol} ${name}`, from]);
    return page;
  });
  return rows.map(([topic, partition, offset, metadata]) => ({
    topic,
    partition,
    offset,
    ...(metadata && { metadata }),
  }));
}

/** @param topics supplies the topic ids under which the offsets were looked up */
export async function commitOffsets(
  cluster: ClusterClient,
  { name, protocol }: GroupName,
  offsets: readonly GroupOffset[],
  topics: readonly TopicSummary[],
): Promise<void> {
  if (protocol === NATIVE_PROTOCOL) {
    const ids = new Map(topics.map((each) => [each.name, each.topicId]));
    const positions = offsets.map((each) => ({ ...each, topicId: ids.get(each.topic), epoch: -1 }));
    return new CommittedPositions(cluster, name, 'administrator').commit(positions);
  }
  for (let at = 0; at < offsets.length; at += OFFSETS_MAX) {
    const rows = offsets.slice(at, at + OFFSETS_MAX).map(offsetRowOf);
    await askBroker(cluster, ['commit', `${protocol} ${name}`, rows]);
  }
}

export async function forgetGroup(cluster: ClusterClient, { name, protocol }: GroupName): Promise<void> {
  if (protocol !== NATIVE_PROTOCOL) await askBroker(cluster, ['delete', `${protocol} ${name}`]);
  else await cluster.requestLeader(POSITIONS_TOPIC, 0, FrameType.ForgetPositions, [checkConsumerName(name)]);
}

export async function askBroker(cluster: ClusterClient, request: BrokerGroupsHeader): Promise<BrokerGroupsReplyHeader> {
  const isChange = request[0] === 'commit' || request[0] === 'delete';
  const { header } = await cluster.requestAny(
    "the brokers' consumer groups",
    FrameType.BrokerGroups,
    request,
    isChange,
  );
  return header as BrokerGroupsReplyHeader;
}
