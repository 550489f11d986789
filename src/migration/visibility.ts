/** Finds what the source hides from its user. Kafka leaves forbidden groups and topics out of its lists, and reports no error. */
import { DescribeLogDirs } from '../brokers/kafka/protocol/apis/admin.js';
import { DescribeAcls } from '../brokers/kafka/protocol/apis/security.js';
import { Errors } from '../brokers/kafka/protocol/errors.js';
import type { KafkaCluster } from '../kafka-client/kafka-cluster.js';
import { ALL_ACLS } from './access.js';
import { type SourceGroup, unreadableGroups } from './groups.js';
import { chosen, hasPrefixes, type Source, type SourceTopic } from './source.js';
import type { Clusters } from './target.js';

/** Why some groups' offsets may be unknown. Only a user with Describe on the cluster is told of every group. */
export async function unseenGroups(source: Source, listed: readonly SourceGroup[]): Promise<string[]> {
  const unreadable = unreadableGroups(listed);
  if (await mayDescribeCluster(source)) return unreadable;
  return [
    "groups may be hidden, and their offsets not copied: give the source's user Describe on the cluster",
    ...unreadable,
  ];
}

/** Listing ACLs needs the same right as listing all groups, but is refused aloud. */
async function mayDescribeCluster(source: Source): Promise<boolean> {
  const broker = await source.anyBroker();
  if (!broker.apiKeys.includes(DescribeAcls.key)) return true;
  const { errorCode } = await broker.request(DescribeAcls, 1, { ...ALL_ACLS, resourceNameFilter: 'kafka-cluster' });
  return errorCode !== Errors.CLUSTER_AUTHORIZATION_FAILED;
}

/** The names that match, including those that the user may not describe. A prefix would else select a part of an application. */
export async function chosenWithHidden(
  { source, warn }: Clusters,
  visible: ReadonlyMap<string, SourceTopic>,
  patterns: readonly string[],
): Promise<string[]> {
  const found = hasPrefixes(patterns) ? await source.optional((cluster) => hiddenTopics(cluster, visible)) : [];
  if (found === undefined) warn('the source does not tell whether it hides matching topics from this user');
  const hidden = (found ?? []).map((name) => ({ name, isInternal: name.startsWith('__') }));
  return chosen([...visible.values(), ...hidden], patterns);
}

/** The brokers name every topic on their disks to a user with Describe on the cluster. */
async function hiddenTopics(cluster: KafkaCluster, visible: ReadonlyMap<string, SourceTopic>): Promise<string[]> {
  const lists = (await cluster.metadata()).brokers.map(async ({ nodeId }) => {
    const broker = await cluster.broker(nodeId);
    if (!broker.apiKeys.includes(DescribeLogDirs.key)) return [];
    const { results } = await broker.request(DescribeLogDirs, 1, { topics: null });
    return results.flatMap(({ topics }) => topics.map(({ name }) => name));
  });
  const stored = (await Promise.allSettled(lists)).flatMap((list) => (list.status === 'fulfilled' ? list.value : []));
  // An unlisted topic may also have been created or deleted just now.
  const { topics } = await cluster.metadata([...new Set(stored)].filter((name) => !visible.has(name)));
  return topics.flatMap(({ name, errorCode }) => (errorCode === Errors.TOPIC_AUTHORIZATION_FAILED ? name! : []));
}
