/**
 * Copies the committed log of every partition from its leader, while the cluster serves.
 *
 * Partitions are not copied at one instant, so the order keeps them consistent:
 *
 *   1. Internal topics, so that no committed offset points beyond the end of its partition.
 *   2. The other topics. All their end offsets are taken before the first is copied.
 *   3. Kafka's transaction coordinators, so that they know every producer epoch in the copied batches, and can abort what is left open.
 *   4. The controller's log, so that it has allocated every producer id in the copied batches. A restored cluster that gave one
 *      out again would drop the new producer's records as duplicates.
 */
import { createHash } from 'node:crypto';
import { type FileHandle, open, readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { ClusterClient } from '../client/cluster-client.js';
import type { ClientOptions } from '../client/options.js';
import { resolveClientOptions } from '../client/resolved-options.js';
import { CONTROLLER_TOPIC } from '../controller/controller-state.js';
import { VarveError } from '../errors.js';
import { inParallel } from '../in-parallel.js';
import { findRot } from '../log/repair/rot.js';
import { encodeEmptyBatch, isEmptyAt } from '../record/empty-batch.js';
import { baseOffsetAt, batchSizeAt, epochAt, lastOffsetAt } from '../record/record-batch.js';
import {
  FrameType,
  type ListLogsReplyHeader,
  type LogBoundsReplyHeader,
  type ReadLogReplyHeader,
} from '../rpc/protocol.js';
import { makeRoot } from '../store/store.js';
import { onFiles } from './files.js';
import { type BackupLog, type BackupManifest, fileOf, writeManifest } from './manifest.js';

/** The options of a client, and where the backup goes. */
export interface BackupOptions extends ClientOptions {
  /** Must be missing or empty. */
  readonly directory: string;
  /** Called when a partition has been copied. */
  readonly onProgress?: (log: BackupLog) => void;
  /** Called for a partition whose oldest records were deleted before they could be copied. */
  readonly onOvertaken?: (log: BackupLog) => void;
  /** Leaves an incomplete backup. */
  readonly signal?: AbortSignal;
}

interface Source extends Pick<BackupLog, 'topic' | 'topicId' | 'partition'> {
  readonly isCompacted: boolean;
}

type Bounds = Pick<BackupLog, 'start' | 'end' | 'hiddenBelow'>;

const LATE_STEPS: ReadonlyMap<string, number> = new Map([
  ['__transaction_state', 3],
  [CONTROLLER_TOPIC, 4],
]);
const PROBE_TIMEOUT_MS = 2000;
const PARALLEL_BOUNDS = 64;
const PARALLEL_COPIES = 4;
/** Of one partition, whose log start may overtake the copy. */
const MAX_ATTEMPTS = 10;

/**
 * Backs up a running cluster: docs/OPERATIONS.md. Every partition needs a leader.
 * @throws VarveError INVALID_ARGUMENT if the directory is not empty; TIMEOUT, NOT_AUTHORIZED, UNSUPPORTED_VERSION, DISK_FULL,
 *   DISK_FAILED; the signal's reason
 */
export async function createBackup(options: BackupOptions): Promise<BackupManifest> {
  const { directory, onProgress, onOvertaken, signal, ...client } = options;
  const cluster = new ClusterClient(resolveClientOptions(client));
  try {
    signal?.throwIfAborted();
    const startedAt = new Date().toISOString();
    const { clusterId, nodes } = await cluster.fetchMetadata();
    await Promise.all(nodes.map(({ id }) => checkSupport(cluster, id)));
    const sources = await listSources(cluster);
    await makeEmptyDirectory(directory);
    const logs: BackupLog[] = [];
    const step = ({ topic }: Source): number => LATE_STEPS.get(topic) ?? (topic.startsWith('__') ? 1 : 2);
    for (const number of [1, 2, 3, 4]) {
      const ofStep = sources.filter((source) => step(source) === number);
      const bounds = new Map<Source, Bounds>();
      await inParallel(ofStep, PARALLEL_BOUNDS, (source) =>
        unlessDeleted(cluster, source, async () => void bounds.set(source, await boundsOf(cluster, source))),
      );
      await inParallel(bounds, PARALLEL_COPIES, ([source, first]) =>
        unlessDeleted(cluster, source, async () => {
          const log = await copyLog(cluster, source, first, options);
          logs.push(log);
          if (log.start > first.start) onOvertaken?.(log);
          onProgress?.(log);
        }),
      );
    }
    const manifest = { clusterId, startedAt, finishedAt: new Date().toISOString(), logs };
    await writeManifest(directory, manifest);
    return manifest;
  } finally {
    cluster.close();
  }
}

/** An older node closes the connection on a request that it does not know, which would be retried until the timeout. */
async function checkSupport(cluster: ClusterClient, node: number): Promise<void> {
  try {
    await cluster.lookFor(node);
    await cluster.link(node).request(FrameType.LogBounds, [CONTROLLER_TOPIC, 0, ''], PROBE_TIMEOUT_MS);
  } catch (error) {
    const { cause } = error as Error;
    if (!(cause instanceof VarveError) || cause.code !== 'PROTOCOL_ERROR') return;
    throw new VarveError('UNSUPPORTED_VERSION', `node ${node} is too old to be backed up: upgrade it first`, { cause });
  }
}

async function makeEmptyDirectory(directory: string): Promise<void> {
  if (typeof directory !== 'string' || directory === '') {
    throw new VarveError('INVALID_ARGUMENT', 'the backup directory is missing: expected a path');
  }
  await makeRoot(directory);
  const names = await onFiles(directory, () => readdir(directory), 'INVALID_ARGUMENT');
  const other = names.find((name) => name !== 'lost+found');
  if (other === undefined) return;
  throw new VarveError('INVALID_ARGUMENT', `${directory} is not empty (${other}): give each backup a new directory`);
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

/** A topic that is deleted during the backup is left out. The controller's log, copied later, has the deletion. */
async function unlessDeleted(cluster: ClusterClient, { topicId }: Source, work: () => Promise<void>): Promise<void> {
  try {
    await work();
  } catch (error) {
    if (!(error instanceof VarveError) || error.code !== 'UNKNOWN_TOPIC') throw error;
    if ((await listSources(cluster)).some((source) => source.topicId === topicId)) throw error;
  }
}

function askLeader(
  cluster: ClusterClient,
  { topic, topicId, partition }: Source,
  type: FrameType,
  ...fields: number[]
): ReturnType<ClusterClient['requestLeader']> {
  return cluster.requestLeader(topic, partition, type, (currentId) => {
    if (currentId !== topicId) throw new VarveError('UNKNOWN_TOPIC', `topic "${topic}" was deleted and created again`);
    return [topic, partition, topicId, ...fields];
  });
}

async function boundsOf(cluster: ClusterClient, source: Source): Promise<Bounds> {
  const [start, end, hiddenBelow] = (await askLeader(cluster, source, FrameType.LogBounds))
    .header as LogBoundsReplyHeader;
  return { start, end, hiddenBelow };
}

/** Starts again, with new bounds, when retention or a state machine's snapshot has deleted what comes next. */
async function copyLog(
  cluster: ClusterClient,
  source: Source,
  first: Bounds,
  { directory, signal }: BackupOptions,
): Promise<BackupLog> {
  const path = join(directory, fileOf(source));
  for (let attempt = 1, bounds = first; ; attempt++, bounds = await boundsOf(cluster, source)) {
    try {
      return await onFiles(path, async () => {
        const file = await open(path, 'wx', 0o600);
        return copyBatches(cluster, source, bounds, file, signal).finally(() => file.close());
      });
    } catch (error) {
      const code = error instanceof VarveError ? error.code : '';
      if (code === 'OFFSET_OUT_OF_RANGE' || code === 'UNKNOWN_TOPIC') await onFiles(path, () => rm(path));
      if (code !== 'OFFSET_OUT_OF_RANGE' || attempt === MAX_ATTEMPTS) throw error;
    }
  }
}

async function copyBatches(
  cluster: ClusterClient,
  source: Source,
  { start, end, hiddenBelow }: Bounds,
  file: FileHandle,
  signal: AbortSignal | undefined,
): Promise<BackupLog> {
  const { topic, topicId, partition, isCompacted } = source;
  const hash = createHash('sha256');
  let [offset, epoch, bytes] = [start, -1, 0];
  while (offset < end) {
    signal?.throwIfAborted();
    const { header, body } = await askLeader(cluster, source, FrameType.ReadLog, offset, epoch);
    // Compaction may have removed a record in favour of one after `end`.
    if (isCompacted) [end] = header as ReadLogReplyHeader;
    const rot = body.length === 0 ? { offset, fault: 'it is missing' } : findRot([body], offset);
    if (rot !== undefined) {
      throw new VarveError('CORRUPT_BATCH', `${topic}-${partition}: the batch at offset ${rot.offset}: ${rot.fault}`);
    }
    const batches = offset === start ? body : joinedAt(offset, body);
    let length = 0;
    for (; length < batches.length && offset < end; length += batchSizeAt(batches, length)) {
      offset = lastOffsetAt(batches, length) + 1;
      epoch = epochAt(batches, length);
    }
    hash.update(batches.subarray(0, length));
    await file.appendFile(batches.subarray(0, length));
    bytes += length;
  }
  await file.sync();
  return { topic, topicId, partition, start, end: offset, hiddenBelow, bytes, sha256: hash.digest('hex') };
}

/** Compaction may have merged the batches around `offset` into one empty batch since the previous read. */
function joinedAt(offset: number, batches: Buffer): Buffer {
  const base = baseOffsetAt(batches, 0);
  if (base === offset) return batches;
  if (base > offset || !isEmptyAt(batches, 0)) {
    throw new VarveError(
      'OFFSET_OUT_OF_RANGE',
      `the log changed during the backup: no batch begins at offset ${offset}`,
    );
  }
  const rest = batches.subarray(batchSizeAt(batches, 0));
  return Buffer.concat([encodeEmptyBatch(offset, lastOffsetAt(batches, 0), epochAt(batches, 0)), rest]);
}
