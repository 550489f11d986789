/**
 * Restores a backup into the data directory of the first node of a new cluster.
 *
 * The cluster id differs, so every handshake with the original cluster or its clients fails. The controller's history is replaced
 * by a snapshot without the original's nodes, so their addresses are never dialled either. Topics keep their ids, except those
 * of the node configuration, whose ids derive from the cluster id.
 */
import { randomBytes } from 'node:crypto';
import { readdir, rm, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { staticTopicId } from '../cluster/control/topic-id.js';
import { CONTROLLER_LOG, POSITIONS_LOG, type ResolvedTopic } from '../cluster/node-options.js';
import { skipsLostOffsets } from '../cluster/offsets-after-loss.js';
import { isTiered } from '../cluster/partition-settings.js';
import { agedUntil, expiresByAge, pauseProperties } from '../cluster/retention-pause.js';
import { ControllerState } from '../controller/controller-state.js';
import type { TopicRecord, TopicSettings } from '../controller/records.js';
import { PositionState } from '../controller/position-state.js';
import { reduceToOneNode } from '../controller/single-node.js';
import { VarveError } from '../errors/errors.js';
import type { Log } from '../log/log.js';
import { checkOptionNames } from '../errors/arguments.js';
import { readOwner, type Store } from '../store/store.js';
import { TABLE_MACHINE } from '../conventions/topic-name.js';
import { onFiles } from './files.js';
import { type BackupLog, type BackupManifest, fileOf, isEssential } from './manifest.js';
import { OfflineNode, openOffline, replay } from './offline-node.js';
import { type OpenBackup, openBackup } from './verify-backup.js';

/** Options of `restoreBackup`. */
export interface RestoreOptions {
  /** The directory of the backup, or the URL of the object store that has it. */
  readonly directory: string;
  /** The id of a backup in the object store. Default: the newest complete one, if it replaces all older ones. */
  readonly backup?: string;
  /** The new node's data directory, which must be missing or empty. */
  readonly dataDirectory: string;
  /** The new cluster's id. It must differ from that of the backup. */
  readonly clusterId: string;
  /** The id of the new cluster's first node. Default 1. */
  readonly nodeId?: number;
  /** Removes `retentionMs` and `retentionBytes` from all topics. Default false: records keep the time that they had left at the backup. */
  readonly clearRetention?: boolean;
  /** Called when a partition has been restored. */
  readonly onProgress?: (log: BackupLog) => void;
}

const OPTION_NAMES = ['directory', 'backup', 'dataDirectory', 'clusterId', 'nodeId', 'clearRetention', 'onProgress'];
const MAX_EPOCH = 2 ** 31 - 1;

/** Documented in backups.ts. */
export async function restoreBackup(options: RestoreOptions): Promise<BackupManifest> {
  return (await restoreNode(options)).manifest;
}

/** Like `restoreBackup`, and tells whether the node needs an object store. */
export async function restoreNode(
  options: RestoreOptions,
): Promise<{ readonly manifest: BackupManifest; readonly hasTieredTopics: boolean }> {
  checkOptionNames(options, OPTION_NAMES);
  const { directory, dataDirectory, clusterId, nodeId = 1 } = options;
  const backup = await openBackup(directory, options.backup);
  const { manifest } = backup;
  if (clusterId === undefined || clusterId === manifest.clusterId) {
    throw new VarveError(
      'INVALID_ARGUMENT',
      `the restored cluster needs an id other than "${manifest.clusterId}", so that it is never mistaken for the original`,
    );
  }
  const owner = await readOwner(dataDirectory);
  if (owner !== undefined) {
    throw new VarveError(
      'DIRECTORY_MISMATCH',
      `${dataDirectory} holds node ${owner.nodeId} of cluster "${owner.clusterId}": restore into an empty directory`,
    );
  }
  const foreign = await readdir(dataDirectory).catch((): string[] => []);
  const store = await openOffline(dataDirectory, { clusterId, nodeId });
  try {
    await requireSpace(dataDirectory, manifest);
    const topics = await restoreInto(store, backup, options);
    return { manifest, hasTieredTopics: topics.some(({ settings }) => isTiered(settings)) };
  } catch (error) {
    await store.close().catch(() => {});
    // If the removal fails, the directory stays marked as unfinished.
    await removeAllBut(dataDirectory, foreign).catch(() => {});
    throw error;
  }
}

async function requireSpace(directory: string, { logs }: BackupManifest): Promise<void> {
  const { bavail, bsize, blocks } = await onFiles(directory, () => statfs(directory));
  const bytes = logs.reduce((sum, log) => sum + log.bytes, 0);
  // Some network file systems report no size at all.
  if (blocks === 0 || bytes <= bavail * bsize) return;
  const lack = `the backup has ${Math.ceil(bytes / 2 ** 20)} MiB, but ${directory} has room for ${Math.floor((bavail * bsize) / 2 ** 20)} MiB`;
  throw new VarveError(
    'DISK_FULL',
    `${lack}. Use a larger disk, or start a cluster and run "varve backup restore-topics"`,
  );
}

async function removeAllBut(directory: string, kept: readonly string[]): Promise<void> {
  // Remove the JSON files last, since one of them marks the directory as unfinished.
  const names = (await readdir(directory)).sort((a, b) => Number(a.endsWith('.json')) - Number(b.endsWith('.json')));
  for (const name of names) if (!kept.includes(name)) await rm(join(directory, name), { recursive: true });
}

/** @returns the restored topics, as the original cluster had them */
async function restoreInto(store: Store, backup: OpenBackup, options: RestoreOptions): Promise<TopicRecord[]> {
  const { manifest } = backup;
  const { dataDirectory, clusterId, clearRetention = false, onProgress } = options;
  const node = new OfflineNode(store, dataDirectory);
  await node.begin();
  const saved = new Map(manifest.logs.map((log) => [fileOf(log), log]));

  /** Restores one partition. It stays empty if it was created while the backup ran. */
  const fill = async (log: Log, oldTopicId: string, settings: TopicSettings, isAfterLoss = false): Promise<void> => {
    const source = saved.get(fileOf({ topicId: oldTopicId, partition: log.partition }));
    if (source !== undefined) await copyInto(log, backup, source);
    await node.claim(log, settings, isAfterLoss);
    if (source !== undefined) onProgress?.(source);
  };
  const fillInternal = <T>(internal: ResolvedTopic, read: (log: Log) => Promise<T>): Promise<T> =>
    node.withLog(node.nameOf(internal), internal.log, async (log) => {
      await fill(log, staticTopicId(manifest.clusterId, internal.name), {});
      return read(log);
    });

  const original = await fillInternal(CONTROLLER_LOG, (log) => replay(log, new ControllerState()));
  const { topics } = original;
  await fillInternal(POSITIONS_LOG, (log) => replay(log, new PositionState()));
  const newIds = new Map<string, string>();
  for (const { name, topicId, isConfigured, partitions, settings } of topics.values()) {
    if (manifest.topics?.includes(name) === false && !isEssential(name)) continue;
    const newId = isConfigured ? staticTopicId(clusterId, name) : topicId;
    newIds.set(topicId, newId);
    // The groups' offsets go back in time together with the records, but the revisions that a table's clients hold do not.
    const isAfterLoss = settings['machine'] === TABLE_MACHINE && skipsLostOffsets(original, topicId);
    for (const partition of partitions.keys()) {
      await node.withLog({ topic: name, topicId: newId, partition }, settings, (log) =>
        fill(log, topicId, settings, isAfterLoss),
      );
    }
  }

  await node.rewrite(POSITIONS_LOG, new PositionState(), (state) => state.replaceTopicIds(newIds));
  await node.rewrite(CONTROLLER_LOG, new ControllerState(), (state) => {
    const snapshot = reduceToOneNode(state.snapshot(), node.self, randomBytes(16).toString('hex'));
    const hasMachines = snapshot.topics.some(({ settings }) => settings.machine !== undefined);
    const chosen = snapshot.topics.filter(({ topicId }) => newIds.has(topicId));
    const restored = chosen.map((topic) => {
      const topicId = newIds.get(topic.topicId)!;
      const isRecorded = hasMachines && topicId !== topic.topicId;
      const kept = withPause(clearRetention ? withoutRetention(topic) : topic, manifest);
      return { ...kept, ...(isRecorded && withFormerId(kept)), topicId };
    });
    state.restore({ ...snapshot, topics: restored, members: [] });
  });
  await node.finish();
  return [...topics.values()].filter(({ topicId }) => newIds.has(topicId));
}

export async function copyInto(log: Log, backup: OpenBackup, source: BackupLog): Promise<void> {
  if (source.start > 0) log.reset(source.start, -1, undefined, source.hiddenBelow);
  await backup.readBatches(source, async (batches) => {
    await log.whenWritable();
    log.appendReplicated(batches, 0, batches.length, MAX_EPOCH);
  });
  if (log.end === source.end) return;
  throw new VarveError(
    'INVALID_BACKUP',
    `${source.topic}-${source.partition} ends at offset ${log.end} in the backup, but its manifest says ${source.end}`,
  );
}

/**
 * Records a topic's id from before the restore in its property `formerIds`, because state machines may refer to that id and cannot be
 * rewritten here: docs/reference/broker-api.md.
 */
function withFormerId({ topicId, properties = {} }: TopicRecord): Pick<TopicRecord, 'properties'> {
  const formerIds = [properties['formerIds'], topicId].filter((ids) => ids !== undefined).join(' ');
  return { properties: { ...properties, formerIds } };
}

/** Pauses retention by age. A configured topic may get that from the new nodes' configuration, whatever its record says. */
function withPause(topic: TopicRecord, { startedAt }: BackupManifest): TopicRecord {
  if (!expiresByAge(topic.settings) && !topic.isConfigured) return topic;
  const pause = pauseProperties(agedUntil(topic, Date.parse(startedAt)), Date.now());
  return { ...topic, properties: { ...topic.properties, ...pause } };
}

/** Removes a topic's retention, and marks the topic as altered so that the node configuration does not set it again. */
function withoutRetention(topic: TopicRecord): TopicRecord {
  const { retentionMs, retentionBytes, ...settings } = topic.settings;
  return retentionMs === undefined && retentionBytes === undefined ? topic : { ...topic, settings, isAltered: true };
}
