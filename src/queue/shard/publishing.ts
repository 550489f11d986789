/** Applies the commands that add messages to a shard's queues. */
import type { Entry } from '../../main.js';
import { NO_CHUNKS } from './message-ref.js';
import type { Publication } from './queue-state.js';
import { CHUNK_BYTES, type Envelope, type PublishAnswer, worstOf } from './shard-commands.js';
import type { Session, ShardState } from './shard-state.js';

export function publishMessage(
  shard: ShardState,
  publication: Publication,
  reportsDuplicate: boolean | undefined,
): PublishAnswer {
  const { queues, producer, sequence } = publication;
  const repeated = reportsDuplicate && queues.filter((id) => shard.queues.get(id)?.isDuplicate(publication, shard.now));
  const isAccepted = publish(shard, publication, false);
  // The sequence number counts as refused, so that a retry is told of the duplicate again.
  if (repeated) refuse(shard, repeated, producer, sequence);
  return isAccepted && repeated && repeated.length > 0 ? 'duplicate' : isAccepted;
}

export function publishJob(shard: ShardState, publication: Publication, digest: number): PublishAnswer {
  let worst: PublishAnswer = true;
  for (const id of publication.queues) {
    const state = shard.queues.get(id);
    if (state === undefined) continue;
    shard.markAsJobQueue(state);
    const answer = state.enqueueJob(publication, digest, shard.now);
    if (answer !== true) worst = worstOf([worst, answer]);
    shard.changed(state);
  }
  return worst;
}

export function publish(shard: ShardState, publication: Publication, force: boolean): boolean {
  let isAccepted = true;
  for (const id of publication.queues) {
    const state = shard.queues.get(id);
    if (state === undefined) continue;
    if (!state.enqueue(publication, shard.now, force)) isAccepted = false;
    shard.changed(state);
  }
  return isAccepted;
}

export function refuse(shard: ShardState, queues: readonly number[], producer: string, sequence: number): void {
  for (const id of producer === '' ? [] : queues) {
    const state = shard.queues.get(id);
    if (state === undefined) continue;
    state.producers.refuse(producer, sequence, shard.now);
    shard.recount(state);
  }
}

export function hasAll(shard: ShardState, queues: readonly number[]): boolean {
  return queues.every((id) => shard.queues.has(id));
}

/** Assembles a message from the session's chunks. Undefined if a chunk is missing because the log refused it. */
export function publicationOf(
  session: Session,
  queues: readonly number[],
  envelope: Envelope,
  { offset, body }: Entry,
): Publication | undefined {
  const [chunkCount, bodySize, priority, ttlMs, delayMs, group, id, producer, sequence, isProducerUnique] = envelope;
  const chunks = chunkCount === 0 ? NO_CHUNKS : session.chunks;
  if (session.chunks.length > 0) session.chunks = [];
  if (chunks.length !== chunkCount) return undefined;
  const size = chunkCount * CHUNK_BYTES + body!.length;
  return {
    queues,
    offset,
    chunks,
    size,
    bodySize,
    priority: priority ?? 0,
    ttlMs: ttlMs ?? null,
    delayMs: delayMs ?? 0,
    group: group ?? 0,
    id: id ?? '',
    producer: producer ?? '',
    sequence: sequence ?? 0,
    isProducerUnique,
  };
}
