/** Topic administration. Any node accepts a request, and the controller executes it. */
import type { Address } from '../../cluster/node-options.js';
import {
  alterCommand,
  createCommand,
  type CreateTopicOptions,
  defaultsCommand,
  type TopicChanges,
  type TopicDefaults,
  type TopicSettings,
} from '../../cluster/topic-commands.js';
import { type ExistingTopic, requireSettings } from '../../cluster/topic-differences.js';
import { retry } from '../../concurrency/retry.js';
import { copyOfData } from '../../concurrency/data-copy.js';
import { VarveError } from '../../errors/errors.js';
import { type DescribeClusterReplyHeader, type DescribeTopicsReplyHeader, FrameType } from '../../rpc/protocol.js';
import { allTopicPages } from '../../rpc/pages.js';
import type { ClusterClient } from '../cluster-client.js';
import type { PartitionMetadata } from '../metadata-cache.js';

export type { CreateTopicOptions, TopicChanges, TopicDefaults, TopicSettings };

/** A topic and its settings. */
export interface TopicSummary {
  readonly name: string;
  /** A topic recreated under the same name gets a new id. */
  readonly topicId: string;
  /** The number of partitions. */
  readonly partitions: number;
  /** The settings that differ from the defaults. */
  readonly settings: TopicSettings;
  /** Whether the topic is declared in the nodes' configuration. */
  readonly isConfigured: boolean;
  /** Properties that brokers have stored with the topic. */
  readonly properties: Readonly<Record<string, string>>;
}

/** A topic and the placement of its partitions. */
export interface TopicDescription extends Omit<TopicSummary, 'partitions'> {
  /** Each partition's leader and replicas, as known to the node that answered. */
  readonly partitions: readonly PartitionMetadata[];
}

/** A node as the controller knows it. */
export interface NodeDescription {
  readonly id: number;
  /** The id of the node's data directory. */
  readonly directory: string;
  readonly host: string;
  readonly port: number;
  /** The node's rack; empty if unknown. */
  readonly rack: string;
  /** Whether the node that answered is connected to this node. */
  readonly isUp: boolean;
  /** The addresses that the node advertises to clients, by listener name. */
  readonly advertised: Readonly<Record<string, Address>>;
  /** The feature level that the node announces. Missing if it is not connected. */
  readonly featureLevel?: number;
  /** The highest feature level of the node's build. It is above `featureLevel` while the node is held back. */
  readonly supportedFeatureLevel?: number;
}

/** Whether one of the members is the same node with the same data directory. */
export function hasMember(members: readonly NodeDirectory[], { id, directory }: NodeDirectory): boolean {
  return members.some((member) => member.id === id && member.directory === directory);
}

type NodeDirectory = Pick<NodeDescription, 'id' | 'directory'>;

/** The nodes of a cluster, and who leads its controller. */
export interface ClusterDescription {
  readonly clusterId: string;
  /** The id of the node that leads the controller's log; 0 if there is no leader at present. */
  readonly controller: number;
  /** The feature level in effect on all nodes. */
  readonly featureLevel: number;
  readonly nodes: readonly NodeDescription[];
  /** The default settings of new topics. `describeCluster` always sets it. */
  readonly topicDefaults?: TopicDefaults;
}

export async function createTopic(cluster: ClusterClient, name: string, options: CreateTopicOptions): Promise<void> {
  await command(cluster, createCommand(name, cluster.environment.randomBytes(16).toString('hex'), options));
}

export async function ensureTopic(
  cluster: ClusterClient,
  name: string,
  given: CreateTopicOptions,
  timeoutMs: number,
): Promise<TopicSummary> {
  const options = copyOfData(given);
  // Reading first lets a client without the right to create topics use one that exists.
  let [found] = await recordsOf(cluster, [name]);
  if (found === undefined) {
    const policy = { when: ({ code }: VarveError): boolean => code === 'NOT_ENOUGH_NODES', timeoutMs };
    await retry(cluster.environment, policy, () => createTopic(cluster, name, options)).catch((error: unknown) => {
      if (!(error instanceof VarveError && error.code === 'TOPIC_EXISTS')) throw error;
    });
    [found] = await recordsOf(cluster, [name]);
  }
  if (found === undefined) throw unknownTopic(name);
  requireSettings(found, options);
  return summaryOf(found);
}

export async function deleteTopic(cluster: ClusterClient, name: string): Promise<void> {
  await command(cluster, { type: 'delete-topic', topicId: await idOf(cluster, name) });
}

export async function alterTopic(cluster: ClusterClient, name: string, changes: TopicChanges): Promise<void> {
  await command(cluster, alterCommand(await idOf(cluster, name), changes));
}

export async function alterTopicDefaults(cluster: ClusterClient, changes: TopicChanges): Promise<void> {
  await command(cluster, defaultsCommand(changes));
}

export async function addPartitions(cluster: ClusterClient, name: string, partitions: number): Promise<void> {
  await command(cluster, { type: 'add-partitions', topicId: await idOf(cluster, name), partitions });
}

/** @param names the topics to list; default: all @returns the topics that exist, sorted by name */
export async function listTopics(cluster: ClusterClient, names?: readonly string[]): Promise<TopicSummary[]> {
  return (await recordsOf(cluster, names)).map(summaryOf).sort((a, b) => (a.name < b.name ? -1 : 1));
}

function summaryOf({ isAltered, ...summary }: TopicSummary & ExistingTopic): TopicSummary {
  return summary;
}

async function recordsOf(cluster: ClusterClient, names?: readonly string[]): Promise<(TopicSummary & ExistingTopic)[]> {
  const rows = await allTopicPages(names ?? null, async (...request) => {
    const { header } = await cluster.requestAny('the list of topics', FrameType.DescribeTopics, request);
    return header as DescribeTopicsReplyHeader;
  });
  return rows.map(([name, topicId, partitions, settings, isConfigured, properties = {}, isAltered]) => {
    return { name, topicId, partitions, settings, isConfigured, properties, isAltered };
  });
}

/** @throws VarveError UNKNOWN_TOPIC */
export async function describeTopics(cluster: ClusterClient, names: readonly string[]): Promise<TopicDescription[]> {
  const topics = await listTopics(cluster, names);
  const found = new Set(topics.map(({ name }) => name));
  const missing = names.find((name) => !found.has(name));
  if (missing !== undefined) throw unknownTopic(missing);
  const known = new Map((await cluster.fetchMetadata()).topics.map((topic) => [topic.topicId, topic.partitions]));
  return topics.map(({ partitions: count, ...topic }) => {
    // The answering node may not know the topic's partitions yet.
    const partitions = Array.from({ length: count }, (_, partition) => known.get(topic.topicId)?.[partition] ?? NOBODY);
    return { ...topic, partitions };
  });
}

const NOBODY: PartitionMetadata = Object.freeze({ leader: 0, epoch: 0, replicas: Object.freeze([]) });

export async function describeCluster(cluster: ClusterClient): Promise<ClusterDescription> {
  const { header } = await cluster.requestAny('the nodes of the cluster', FrameType.DescribeCluster, []);
  const [clusterId, controller, featureLevel, nodes, topicDefaults = {}] = header as DescribeClusterReplyHeader;
  return {
    clusterId,
    controller,
    featureLevel,
    topicDefaults,
    nodes: nodes.map(([id, directory, host, port, rack, isUp, advertised = {}, levels]) => {
      const known = levels && { featureLevel: levels[0], supportedFeatureLevel: levels[1] };
      return { id, directory, host, port, rack, isUp, advertised, ...known };
    }),
  };
}

async function command(cluster: ClusterClient, what: object): Promise<void> {
  await cluster.requestAny('the controller', FrameType.Command, [what]);
}

async function idOf(cluster: ClusterClient, name: string): Promise<string> {
  const [topic] = await listTopics(cluster, [name]);
  if (topic === undefined) throw unknownTopic(name);
  return topic.topicId;
}

export function unknownTopic(name: string): VarveError {
  return new VarveError('UNKNOWN_TOPIC', `topic "${name}" does not exist`);
}
