/**
 * Copies the committed log of every partition from its leader while the cluster keeps serving. All copies end at a consistent cut: the high
 * watermarks of one instant (cluster/session/backup-cut.ts).
 *
 * The logs change meanwhile, and may lose what they held at the cut: a topic is deleted, a state machine trims its log, or compaction drops
 * a record for a later one. Then a new cut is taken and the files are extended to it. Each such pass copies only what was written during
 * the one before.
 */
import { ClusterClient } from '../client/cluster-client.js';
import type { NodeLink } from '../client/node-link.js';
import type { ClientOptions } from '../client/options.js';
import { resolveClientOptions } from '../client/resolved-options.js';
import { responseOf } from '../cluster/machine/call-replies.js';
import { type Cut, CUT_CHANNEL } from '../cluster/session/backup-cut.js';
import { supports } from '../conventions/features.js';
import { CONTROLLER_TOPIC } from '../conventions/topic-name.js';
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

const LATE_STEPS: ReadonlyMap<string, number> = new Map([
  ['__transaction_state', 3],
  [CONTROLLER_TOPIC, 4],
]);
const PROBE_TIMEOUT_MS = 2000;
const PARALLEL_BOUNDS = 64;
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
    const { clusterId, nodes } = await cluster.fetchMetadata();
    const isConsistent = (await Promise.all(nodes.map(({ id }) => supportsCuts(cluster, id)))).every(Boolean);
    const clusterIdentity = isConsistent ? await identityOf(cluster) : '';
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
      copies = await (isConsistent ? copyCut : copyInOrder)(cluster, target, options);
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
      isConsistent,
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

/**
 * Copies a cluster whose nodes are too old to take a cut. The partitions end at different moments, so they are copied in the order
 * that does the least harm:
 *
 *   1. Internal topics, so that no committed offset points beyond the end of its partition.
 *   2. The other topics. All their end offsets are taken before the first is copied.
 *   3. Kafka's transaction coordinators, so that they know every producer epoch in the copied batches, and can abort what is left open.
 *   4. The controller's log, so that it has allocated every producer id in the copied batches. A restored cluster that gave one
 *      out again would drop the new producer's records as duplicates.
 */
async function copyInOrder(cluster: ClusterClient, target: BackupTarget, options: BackupOptions): Promise<LogCopy[]> {
  const { signal, onProgress } = options;
  const sources = (await listSources(cluster)).filter(({ topic }) => isChosen(topic, options));
  const copies: LogCopy[] = [];
  const step = ({ topic }: Source): number => LATE_STEPS.get(topic) ?? (topic.startsWith('__') ? 1 : 2);
  for (const number of [1, 2, 3, 4]) {
    const firstBounds = new Map<LogCopy, Bounds>();
    const ofStep = sources.filter((source) => step(source) === number);
    await inParallel(ofStep, PARALLEL_BOUNDS, async (source) => {
      const copy = new LogCopy(cluster, source, target);
      await unlessDeleted(cluster, copy, async () => firstBounds.set(copy, await copy.currentBounds()));
    });
    await inParallel(firstBounds, PARALLEL_COPIES, ([copy, first]) =>
      unlessDeleted(cluster, copy, async () => {
        // Nodes without support for consistent cuts do not say which logs belong to state machines.
        for (let pass = 1, bounds = first; !(await copy.extend({ ...bounds, isMachine: true }, signal)); pass++) {
          const name = `${copy.source.topic}-${copy.source.partition}`;
          if (pass === MAX_PASSES) throw new VarveError('TIMEOUT', `${name} changes faster than it can be copied`);
          bounds = await copy.currentBounds();
        }
        copy.isOvertaken = copy.log.start > first.start;
        copies.push(copy);
        onProgress?.(copy.log);
      }),
    );
  }
  return copies;
}

/**
 * Whether a node supports consistent cuts; also true if it is unreachable. A very old node closes the connection on an unknown request,
 * which would be retried until the timeout.
 */
async function supportsCuts(cluster: ClusterClient, node: number): Promise<boolean> {
  let link: NodeLink | undefined;
  try {
    await cluster.lookFor(node);
    link = cluster.link(node);
    await link.request(FrameType.LogBounds, [CONTROLLER_TOPIC, 0, ''], PROBE_TIMEOUT_MS);
  } catch (error) {
    const { cause } = error as Error;
    if (cause instanceof VarveError && cause.code === 'PROTOCOL_ERROR') {
      const message = `node ${node} is too old to be backed up: upgrade it first`;
      throw new VarveError('UNSUPPORTED_VERSION', message, { cause });
    }
  }
  return link?.peer.id !== node || supports(link.featureLevel, 'consistent-backups');
}

/** The cluster's identity; empty below feature level 7. A node of an earlier release refuses the question. */
function identityOf(cluster: ClusterClient): Promise<string> {
  return cluster.requestAny("the cluster's identity", FrameType.ChannelCall, [CUT_CHANNEL, 0, ['identity']]).then(
    (reply) => responseOf(reply) as string,
    (error: VarveError) => (error.code === 'INVALID_ARGUMENT' ? '' : Promise.reject(error)),
  );
}

function isChosen(topic: string, { topics }: BackupOptions): boolean {
  return topics === undefined || topics.includes(topic) || isEssential(topic);
}

async function listSources(cluster: ClusterClient): Promise<Source[]> {
  const sources: Source[] = [];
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
