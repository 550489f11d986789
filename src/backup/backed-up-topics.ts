/** The topics of a backup, as sources for a restore into a running cluster. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { CONTROLLER_LOG } from '../cluster/node-options.js';
import { agedUntil } from '../cluster/retention-pause.js';
import { ControllerState } from '../controller/controller-state.js';
import { batchesOf } from '../journal/configuration-history.js';
import { stampAt } from '../record/control-batch.js';
import { baseOffsetAt, batchSizeAt } from '../record/record-batch.js';
import { TABLE_MACHINE } from '../conventions/topic-name.js';
import { onFiles } from './files.js';
import { type BackupLog, fileOf, isEssential } from './manifest.js';
import { OfflineNode, openOffline, replay } from './offline-node.js';
import { copyInto } from './restore-backup.js';
import type { PartitionSource, TopicSource } from './topic-source.js';
import type { OpenBackup } from './verify-backup.js';

/** A table in a backup, for table/transfer/restore-table.ts. */
export interface TableSource extends Required<Omit<TopicSource, 'partitions'>> {
  readonly backup: OpenBackup;
  readonly log: BackupLog;
}

/** The backup's topics and tables by name. Internal topics and other state machines are left out: they refer to the rest of their cluster. */
export async function backedUpTopics(backup: OpenBackup): Promise<Map<string, TopicSource | TableSource>> {
  const { clusterId, startedAt, logs, topics: chosen } = backup.manifest;
  const saved = new Map(logs.map((log) => [fileOf(log), log]));
  const state = await controllerOf(backup);
  const sources = new Map<string, TopicSource | TableSource>();
  for (const topic of state.topics.values()) {
    const { name, topicId, partitions, settings, holdsMachine } = topic;
    if (isEssential(name) || chosen?.includes(name) === false) continue;
    const replicas = state.placementOf(topicId, 0)?.replicas ?? partitions[0]!;
    const count =
      state.moves.recoveringReplicasOf({ topicId, partition: 0 }) || new Set(replicas.map(([id]) => id)).size;
    const source = {
      origin: `topic ${name} in the backup of cluster ${clusterId} as of ${startedAt}`,
      settings,
      replicas: count,
      // A topic that began with several replicas has a single one only because it was moved there.
      isUnreplicated: count === 1 && (topic.isUnreplicated === true || partitions[0]!.length > 1),
      agedUntil: agedUntil(topic, Date.parse(startedAt)),
    };
    const own = partitions.map((_, partition) => saved.get(fileOf({ topicId, partition })));
    if (settings['machine'] === TABLE_MACHINE && own[0] !== undefined)
      sources.set(name, { ...source, backup, log: own[0] });
    else if (!holdsMachine && !('machine' in settings))
      sources.set(name, { ...source, partitions: own.map((log) => sourceOf(backup, log)) });
  }
  return sources;
}

/** @param log undefined for a partition that was created while the backup ran */
function sourceOf(backup: OpenBackup, log: BackupLog | undefined): PartitionSource {
  if (log === undefined) return { bytes: 0, read: async () => 0 };
  return {
    bytes: log.bytes,
    async read(take) {
      let hidden = log.hiddenBelow;
      await backup.readBatches(log, async (batches) => {
        for (const at of batchesOf(batches, 0, batches.length)) {
          if (stampAt(batches, at) !== undefined) hidden++;
          else await take(batches.subarray(at, at + batchSizeAt(batches, at)), baseOffsetAt(batches, at) - hidden);
        }
      });
      return log.start - log.hiddenBelow;
    },
  };
}

/** Replays the controller's log in a temporary store. */
async function controllerOf(backup: OpenBackup): Promise<ControllerState> {
  const { clusterId, logs } = backup.manifest;
  const directory = await onFiles(tmpdir(), () => mkdtemp(join(tmpdir(), 'varve-restore-')));
  try {
    const store = await openOffline(directory, { clusterId, nodeId: 1 });
    const node = new OfflineNode(store, directory);
    const state = node.withLog(node.nameOf(CONTROLLER_LOG), CONTROLLER_LOG.log, async (log) => {
      await copyInto(log, backup, logs.find(({ topic }) => topic === CONTROLLER_LOG.name)!);
      await log.flush();
      return replay(log, new ControllerState());
    });
    return await state.finally(() => store.close());
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}
