/**
 * Copies the committed log of every partition from its leader while the cluster keeps serving. All copies end at a consistent cut: the high
 * watermarks of one instant (cluster/session/backup-cut.ts).
 *
 * The logs change meanwhile, and may lose what they held at the cut: a topic is deleted, a state machine trims its log, or compaction drops
 * a record for a later one. Then a new cut is taken and the files are extended to it. Each such pass copies only what was written during
 * the one before.
 */
import { ClusterClient } from '../client/cluster-client.js';
import type { ClientOptions } from '../client/options.js';
import { resolveClientOptions } from '../client/resolved-options.js';
import { responseOf } from '../cluster/machine/call-replies.js';
import { type Cut, CUT_CHANNEL } from '../cluster/session/backup-cut.js';
import { VarveError } from '../errors/errors.js';
import { inParallel } from '../concurrency/in-parallel.js';
import { isStoreUrl, openObjectStore } from '../objects/store-url.js';
import { FrameType, type ListLogsReplyHeader } from '../rpc/protocol.js';
import { type BackupTarget, folderTarget } from './backup-target.js';
import { type Bounds, LogCopy, type Source } from './log-copy.js';
import { type BackupLog, type BackupManifest, describeGaps, fileOf, isEssential } from './manifest.js';
import { storeTarget } from './store-target.js';

/** The options of a client, and where the backup goes. */
export interface BackupOptions extends ClientOptions {
  /**
   * A missing or empty directory, that of an interrupted backup, or the URL of an object store, where only what the last backup lacks is
   * uploaded.
   */
  readonly directory: string;
  /** Backs up only these topics and the internal ones. Default: all. */
  readonly topics?: readonly string[];
  /** Called when a partition has been copied. The copy may still be extended to a later consistent cut. */
  readonly onProgress?: (log: BackupLog) => void;
  /** Called for a partition whose oldest records were deleted before they could be copied. */
  readonly onOvertaken?: (log: BackupLog) => void;
  /** Cancels the backup, leaving it incomplete. */
  readonly signal?: AbortSignal;
}

type ListedSource = Source & { readonly isCompacted: boolean };

const PARALLEL_COPIES = 4;
const MAX_PASSES = 10;

/** Documented in backups.ts. */
export async function createBackup(options: BackupOptions): Promise<BackupManifest> {
  const { directory, topics, onProgress, onOvertaken, signal, ...client } = options;
  if (topics !== undefined && !(Array.isArray(topics) && topics.length > 0))
    throw new VarveError('INVALID_ARGUMENT', 'topics must be an array of at least one name');
  const store = isStoreUrl(directory) ? openObjectStore(directory) : undefined;
  const cluster = new ClusterClient(resolveClientOptions(client));
  try {
    signal?.throwIfAborted();
    const startedAt = new Date().toISOString();
    const { clusterId } = await cluster.fetchMetadata();
    const clusterIdentity = await identityOf(cluster);
    const sources = await listSources(cluster);
    const unknown = topics?.find((name) => !sources.some(({ topic }) => topic === name));
    if (unknown !== undefined)
      throw new VarveError('UNKNOWN_TOPIC', `cannot back up topic ${JSON.stringify(unknown)}: it does not exist`);
    const compacted = new Set(sources.flatMap(({ topicId, isCompacted }) => (isCompacted ? topicId : [])));
    const target = await (store === undefined
      ? folderTarget(directory, compacted)
      : storeTarget(store, clusterId, compacted, signal));
    let copies: LogCopy[];
    try {
      copies = await copyCut(cluster, target, options);
      signal?.throwIfAborted();
    } catch (error) {
      await target.abandon?.();
      throw error;
    }
    for (const { isOvertaken, log } of copies) if (isOvertaken) onOvertaken?.(log);
    const logs = copies.map(({ log }) => log);
    const failed = copies.filter(({ failure }) => failure !== undefined);
    const unreadable = failed.map(({ source: { topic, topicId, partition }, failure }) => {
      return { topic, topicId, partition, problem: failure!.message };
    });
    const manifest = await target.finish({
      clusterId,
      ...(clusterIdentity !== '' && { clusterIdentity }),
      startedAt,
      finishedAt: new Date().toISOString(),
      isConsistent: true,
      logs,
      ...(topics !== undefined && { topics }),
      ...(unreadable.length > 0 && { unreadable }),
    });
    const cause = failed[0]?.failure;
    if (cause === undefined) return manifest;
    const message = `backup ${manifest.id ?? directory} was written, but is incomplete: ${describeGaps(manifest)}`;
    throw new VarveError(cause.code, message, { cause });
  } finally {
    cluster.close();
  }
}

async function copyCut(cluster: ClusterClient, target: BackupTarget, options: BackupOptions): Promise<LogCopy[]> {
  const { signal, onProgress } = options;
  const copies = new Map<string, LogCopy>();
  const reported = new Set<LogCopy>();
  let needed = options.topics ?? null;
  const takeCut = () =>
    cluster.requestAny('a consistent cut', FrameType.ChannelCall, [CUT_CHANNEL, 0, ['cut', needed]]);
  for (let pass = 1; ; pass++) {
    signal?.throwIfAborted();
    const reply = await takeCut().catch((error: VarveError) => {
      if (error.code !== 'TIMEOUT' || needed?.length === 0) throw error;
      // Elections have had their time, so do without the partitions that still have no leader.
      needed = [];
      return takeCut();
    });
    const cut = new Map<LogCopy, Bounds>();
    for (const [topic, topicId, partitions] of responseOf(reply) as Cut) {
      if (!isChosen(topic, options)) continue;
      for (const [partition, [start, end, hiddenBelow, isMachine, isLeaderless = false]] of partitions.entries()) {
        const file = fileOf({ topicId, partition });
        if (!copies.has(file)) copies.set(file, new LogCopy(cluster, { topic, topicId, partition }, target));
        cut.set(copies.get(file)!, { start, end, hiddenBelow, isMachine, isLeaderless });
      }
    }
    for (const copy of copies.values()) if (!cut.has(copy)) await copy.remove();
    let changed: Source | undefined;
    // Copy the logs of state machines first, since their leaders postpone trimming them only for a limited time.
    const ordered = [...cut].sort(([, a], [, b]) => Number(b.isMachine) - Number(a.isMachine));
    await inParallel(ordered, PARALLEL_COPIES, async ([copy, bounds]) => {
      if (!(await unlessDeleted(cluster, copy, () => copy.extend(bounds, signal)))) changed = copy.source;
      else if (!reported.has(copy)) {
        reported.add(copy);
        onProgress?.(copy.log);
      }
    });
    if (changed === undefined) return [...cut.keys()];
    if (pass === MAX_PASSES) {
      const why = `${changed.topic}-${changed.partition} was trimmed, compacted or deleted faster than it could be copied`;
      throw new VarveError('TIMEOUT', `no consistent backup in ${pass} attempts: ${why}. Try again under less load`);
    }
  }
}

/** The cluster's identity. It is empty only if a node of the previous release answers for a cluster that is held below level 7. */
async function identityOf(cluster: ClusterClient): Promise<string> {
  const reply = await cluster.requestAny("the cluster's identity", FrameType.ChannelCall, [
    CUT_CHANNEL,
    0,
    ['identity'],
  ]);
  return responseOf(reply) as string;
}

function isChosen(topic: string, { topics }: BackupOptions): boolean {
  return topics === undefined || topics.includes(topic) || isEssential(topic);
}

async function listSources(cluster: ClusterClient): Promise<ListedSource[]> {
  const sources: ListedSource[] = [];
  for (;;) {
    const { header } = await cluster.requestAny('the list of logs', FrameType.ListLogs, [sources.at(-1)?.topic ?? '']);
    const [topics] = header as ListLogsReplyHeader;
    if (topics.length === 0) return sources;
    for (const [topic, topicId, partitions, isCompacted] of topics) {
      for (let partition = 0; partition < partitions; partition++) {
        sources.push({ topic, topicId, partition, isCompacted });
      }
    }
  }
}

/** Runs a step of one partition's copy. If the topic has been deleted, removes the copy and returns undefined. */
async function unlessDeleted<T>(cluster: ClusterClient, copy: LogCopy, work: () => Promise<T>): Promise<T | undefined> {
  try {
    return await work();
  } catch (error) {
    if (!(error instanceof VarveError) || error.code !== 'UNKNOWN_TOPIC') throw error;
    if ((await listSources(cluster)).some(({ topicId }) => topicId === copy.source.topicId)) throw error;
    await copy.remove();
    return undefined;
  }
}
