/**
 * The copies on Varve. Their logs and these topic properties are all the state that a migration has:
 *
 *   RESTORING   the source topic's origin; it keeps producers out, and the switch renames it to RESTORED
 *   MIGRATION   who may change the copy: every `copy` command, or one switch
 *   SUSPECT     the copy may have missed a change, and has not been compared with its source since
 *   STOPPED     why `copy` has given the topic up
 *   PROOF       how far each partition was found equal to its source (proof.ts)
 *   SWITCHED    the sum of the end offsets at the switch
 */
import { RunWriter } from '../backup/partition-import.js';
import { listTopics, type TopicChanges, type TopicSummary } from '../client/admin/topics.js';
import type { ClusterClient } from '../client/cluster-client.js';
import { EARLIEST, LATEST, listOffset } from '../client/list-offset.js';
import { MIGRATION, RESTORED, RESTORING } from '../cluster/partition-settings.js';
import { alterCommand } from '../cluster/topic-commands.js';
import { VarveError } from '../errors/errors.js';
import { inParallel } from '../concurrency/in-parallel.js';
import { wholeBatches } from '../kafka-client/kafka-cluster.js';
import { baseOffsetAt, isControlAt, recordCountAt } from '../record/record-batch.js';
import { retry } from '../concurrency/retry.js';
import { type FetchHeader, type FetchReplyHeader, FrameType } from '../rpc/protocol.js';
import { COPY_AGAIN, PATIENCE_MS, Stop } from './failures.js';
import type { Bounds, Fetched, FetchOptions, Source, SourceTopic } from './source.js';

export const SUSPECT = 'varve.migration.suspect';
export const STOPPED = 'varve.migration.stopped';
export const PROOF = 'varve.migration.proof';
export const SWITCHED = 'varve.migration.switched';
export const PARALLEL_REQUESTS = 16;
/** A partition that takes nothing for so long gives its memory back, and is read again later. */
const STALL_MS_MAX = 1000;

/** What every step of a migration works with. */
export interface Clusters {
  readonly source: Source;
  readonly target: ClusterClient;
  warn(text: string): void;
}

export async function targetTopics(target: ClusterClient): Promise<Map<string, TopicSummary>> {
  return new Map((await listTopics(target)).map((topic) => [topic.name, topic]));
}

export async function targetTopic(target: ClusterClient, name: string): Promise<TopicSummary> {
  const [topic] = await listTopics(target, [name]);
  if (topic === undefined) throw new Stop('Varve has no such topic: check its name, or run "varve migrate copy"');
  return topic;
}

export function isSwitched({ properties }: TopicSummary): boolean {
  return properties[SWITCHED] !== undefined;
}

/** @param original if given, the topic must be a copy of this one */
export function requireCopy(copy: TopicSummary, original?: SourceTopic): void {
  const { properties } = copy;
  if (properties[MIGRATION] === undefined && !isSwitched(copy))
    throw new Stop('Varve has a topic of this name that is not a copy: delete it there, or leave it out');
  if (original !== undefined && (properties[RESTORING] ?? properties[RESTORED]) !== original.origin)
    throw new Stop(`the source's topic was created again, or the copy is from another cluster. ${COPY_AGAIN}`);
}

/** Changes a copy, unless another command has taken it over since it was listed. @throws VarveError CHANGE_FAILED */
export async function alterCopy(
  target: ClusterClient,
  copy: TopicSummary,
  changes: TopicChanges,
  conditions: Record<string, string> = {},
): Promise<void> {
  const ifProperties = { ...conditions, [MIGRATION]: copy.properties[MIGRATION]! };
  await target.requestAny('the controller', FrameType.Command, [
    { ...alterCommand(copy.topicId, changes), ifProperties },
  ]);
}

/** Waits until the partition's whole log is committed. From then on, its leaders refuse the copy's former owners. */
export function openWriter(
  target: ClusterClient,
  { name: topic, topicId, properties }: TopicSummary,
  partition: number,
): Promise<{ writer: RunWriter; open: [producerId: number, producerEpoch: number][] }> {
  const writer = new RunWriter(target, { topic, topicId, partition, migration: properties[MIGRATION]! }, STALL_MS_MAX);
  return retry(target.environment, { timeoutMs: PATIENCE_MS }, async () => {
    const open = await writer.begin();
    if (open === undefined) throw new VarveError('NOT_LEADER', 'Varve has not committed the last records yet');
    return { writer, open };
  });
}

/** Reads as a consumer does. */
export async function readCopy(
  target: ClusterClient,
  { name, topicId }: TopicSummary,
  index: number,
  offset: number,
  { partitionMaxBytes, isCommitted }: FetchOptions,
): Promise<Fetched> {
  const isolation = isCommitted ? 'read_committed' : 'read_uncommitted';
  const request: FetchHeader = [name, index, offset, partitionMaxBytes, 0, 0, topicId, isolation];
  const { header, body } = await target.requestLeader(name, index, FrameType.Fetch, request);
  const [end, start, , stable = end, ranges = []] = header as FetchReplyHeader;
  const aborted = ranges.map(([producerId, firstOffset]) => ({ producerId, firstOffset }));
  return {
    batches: wholeBatches(body),
    aborted: aborted.sort((a, b) => a.firstOffset - b.firstOffset),
    start,
    stable,
    end,
  };
}

export async function copyBounds(target: ClusterClient, { name, partitions }: TopicSummary): Promise<Bounds[]> {
  const bounds = new Array<Bounds>(partitions);
  await inParallel(bounds.keys(), PARALLEL_REQUESTS, async (index) => {
    const { offset: start } = await listOffset(target, name, index, EARLIEST);
    const { offset: end } = await listOffset(target, name, index, LATEST);
    const { offset: stable } = await listOffset(target, name, index, LATEST, 'read_committed');
    bounds[index] = { start, stable: Math.min(stable, end), end };
  });
  return bounds;
}

/** The last batch below `end` that has records, or is a transaction marker if those count. */
export async function lastBatch(
  target: ClusterClient,
  copy: TopicSummary,
  index: number,
  end: number,
  withMarkers: boolean,
): Promise<Buffer | undefined> {
  const start = end === 0 ? 0 : (await listOffset(target, copy.name, index, EARLIEST)).offset;
  for (let offset = end - 1; offset >= start; ) {
    const [batch] = (await readCopy(target, copy, index, offset, { partitionMaxBytes: 1 })).batches;
    if (batch === undefined) throw new VarveError('NOT_LEADER', `Varve returns no records at offset ${offset}`);
    if (recordCountAt(batch, 0) > 0 && (withMarkers || !isControlAt(batch, 0))) return batch;
    offset = Math.min(offset, baseOffsetAt(batch, 0)) - 1;
  }
  return undefined;
}
