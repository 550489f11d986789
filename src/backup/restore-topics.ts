/**
 * Restores topics into a running cluster. Each is created with the property RESTORING, which keeps producers out and lets the restore
 * in, so no other topic can be written to. Its batches then go through its leaders, which replicate and upload them as usual.
 */
import { requireRoom } from '../client/admin/disk-room.js';
import { alterTopic, type ClusterDescription, createTopic, deleteTopic, listTopics } from '../client/admin/topics.js';
import { ClusterClient } from '../client/cluster-client.js';
import type { ClientOptions } from '../client/options.js';
import { resolveClientOptions } from '../client/resolved-options.js';
import { isTiered, RESTORED, RESTORING } from '../cluster/partition-settings.js';
import { expiresByAge, pauseProperties } from '../cluster/retention-pause.js';
import type { TopicProperties } from '../controller/records.js';
import { supports } from '../conventions/features.js';
import { VarveError } from '../errors/errors.js';
import { inParallel } from '../concurrency/in-parallel.js';
import { resolveLogOptions } from '../log/resolved-options.js';
import { Admin } from '../client/admin/admin.js';
import { type ImportedPartition, importPartition } from './partition-import.js';
import type { TopicSource } from './topic-source.js';

const PARALLEL_IMPORTS = 8;
/** Beyond its local retention, a tiered partition has its active segment and two that wait for their upload. */
const SEGMENTS_IN_TRANSIT = 3;
const NO_RETENTION = { retentionMs: -1, retentionBytes: -1 };

export interface TopicRestoreOptions extends ClientOptions {
  /** The sources, by the names of the new topics. */
  readonly topics: ReadonlyMap<string, TopicSource>;
  readonly clearRetention?: boolean;
  /** Called with the bytes that were read, and those of all sources. */
  readonly onProgress?: (bytes: number, totalBytes: number) => void;
}

export interface RestoredTopic {
  readonly topic: string;
  /** Empty if an earlier attempt has finished the topic. */
  readonly partitions: readonly ImportedPartition[];
}

/** Resumes an earlier attempt with the same sources. @throws VarveError TOPIC_EXISTS, CHANGE_FAILED, UNSUPPORTED_VERSION, NOT_AUTHORIZED */
export async function restoreTopics(options: TopicRestoreOptions): Promise<RestoredTopic[]> {
  const { topics, clearRetention = false, onProgress, ...client } = options;
  const [admin, cluster] = [new Admin(client), new ClusterClient(resolveClientOptions(client))];
  try {
    const unfinished = await prepare(admin, cluster, topics, clearRetention);
    const results = new Map([...topics.keys()].map((topic): [string, ImportedPartition[]] => [topic, []]));
    const work = (await listTopics(cluster, unfinished)).flatMap(({ name: topic, topicId }) =>
      topics.get(topic)!.partitions.map((source, partition) => ({ topic, topicId, partition, source })),
    );
    const totalBytes = work.reduce((sum, { source }) => sum + source.bytes, 0);
    const left = new Map(unfinished.map((topic) => [topic, topics.get(topic)!.partitions.length]));
    let readBytes = 0;
    await inParallel(work, PARALLEL_IMPORTS, async ({ source, ...target }) => {
      const { topic, partition } = target;
      results.get(topic)![partition] = await importPartition(cluster, target, source, (bytes) => {
        readBytes += bytes;
        onProgress?.(readBytes, totalBytes);
      });
      left.set(topic, left.get(topic)! - 1);
      if (left.get(topic) !== 0) return;
      const whole = topics.get(topic)!;
      await alterTopic(cluster, topic, {
        properties: { [RESTORING]: null, [RESTORED]: whole.origin, ...pauseOf(whole) },
      });
    });
    const [deleted] = [...left].find(([, count]) => count > 0) ?? [];
    if (deleted !== undefined)
      throw new VarveError('UNKNOWN_TOPIC', `topic "${deleted}" was deleted during its restore`);
    return [...results].map(([topic, partitions]) => ({ topic, partitions }));
  } finally {
    cluster.close();
    await admin.close();
  }
}

/** Creates the topics that are missing, and checks that their nodes have room. @returns the topics that are not whole yet */
async function prepare(
  admin: Admin,
  cluster: ClusterClient,
  topics: TopicRestoreOptions['topics'],
  clearRetention: boolean,
): Promise<string[]> {
  const description = await admin.describeCluster();
  const existing = new Map((await listTopics(cluster, [...topics.keys()])).map((each) => [each.name, each]));
  for (const [name, { properties }] of existing)
    requireSameOrigin(name, properties[RESTORING] ?? properties[RESTORED], topics.get(name)!);
  const unfinished = [...topics.keys()].filter((name) => existing.get(name)?.properties[RESTORED] === undefined);
  const settingsOf = (name: string): TopicSource['settings'] =>
    // The cluster's default settings must not delete what the source has kept.
    existing.get(name)?.settings ?? {
      ...NO_RETENTION,
      cleanup: 'delete',
      ...topics.get(name)!.settings,
      ...(clearRetention && NO_RETENTION),
    };
  const expiring = unfinished.filter((name) => expiresByAge(settingsOf(name)));
  requirePause(description, expiring);
  const created: string[] = [];
  try {
    for (const [name, source] of topics) {
      if (existing.has(name)) continue;
      await createTopic(cluster, name, {
        ...settingsOf(name),
        ...replicationOf(source, description.nodes.length),
        offsets: 'dense',
        partitions: source.partitions.length,
        properties: { [RESTORING]: source.origin, ...pauseOf(source) },
      });
      created.push(name);
    }
    const needed = new Map<number, number>();
    for (const { name, partitions } of created.length === 0 ? [] : await admin.describeTopics(created)) {
      const source = topics.get(name)!;
      for (const [partition, { replicas }] of partitions.entries())
        for (const node of replicas)
          needed.set(node, (needed.get(node) ?? 0) + localBytes(source.settings, source.partitions[partition]!.bytes));
    }
    await requireRoom(cluster, needed, () => 'restore fewer topics');
  } catch (error) {
    // These topics are still empty. One that cannot be deleted is continued by the next attempt.
    for (const name of created) await deleteTopic(cluster, name).catch(() => {});
    throw error;
  }
  return unfinished;
}

function pauseOf({ settings, agedUntil }: TopicSource): TopicProperties {
  return agedUntil !== undefined && expiresByAge(settings) ? pauseProperties(agedUntil, Date.now()) : {};
}

/** @param expiring the topics whose records a leader of the previous release would delete @throws VarveError UNSUPPORTED_VERSION */
function requirePause({ featureLevel, nodes }: ClusterDescription, [expiring]: readonly string[]): void {
  // In a cluster that has just started, the level that all nodes announce is about to begin.
  const announced = nodes.length === 0 ? 0 : Math.min(...nodes.map((node) => node.featureLevel ?? 0));
  if (expiring === undefined || supports(Math.max(featureLevel, announced), 'retention-pause')) return;
  const problem = `at feature level ${featureLevel}, retention could delete the records of "${expiring}" as soon as they are restored`;
  const advice =
    'Upgrade all nodes and run "varve cluster upgrade", or add --clear-retention and set the limits again later';
  throw new VarveError('UNSUPPORTED_VERSION', `${problem}. ${advice}`);
}

/** @param found the origin that an existing topic names @throws VarveError TOPIC_EXISTS */
export function requireSameOrigin(
  name: string,
  found: string | undefined,
  { origin }: Pick<TopicSource, 'origin'>,
): void {
  if (found === origin) return;
  const message = `topic "${name}" exists, and is not from this source: restore under another name, or delete it first`;
  throw new VarveError('TOPIC_EXISTS', message);
}

/**
 * In a cluster with too few nodes, a topic grows to its former replication factor as they join. `replicas: 1` marks a topic as unreplicated
 * on purpose, so one that merely lived on a single node gets the cluster's default.
 */
export function replicationOf(
  { replicas, isUnreplicated = false }: Pick<TopicSource, 'replicas' | 'isUnreplicated'>,
  nodes: number,
): { replicas?: number; targetReplicas?: number } {
  if (replicas === undefined || (replicas === 1 && !isUnreplicated)) return {};
  return replicas > nodes ? { targetReplicas: replicas } : { replicas };
}

/** The room that a partition needs on each of its nodes. What a local retention by age keeps is not known in advance. */
export function localBytes(settings: TopicSource['settings'], bytes: number): number {
  if (!isTiered(settings)) return bytes;
  const { segmentBytes = resolveLogOptions({}).segmentBytes, localRetentionBytes = 0 } = settings;
  return Math.min(bytes, Math.max(0, Number(localRetentionBytes)) + SEGMENTS_IN_TRANSIT * Number(segmentBytes));
}
