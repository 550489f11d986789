/** Sends `Admin`'s queue requests to the queue engine's administration channel (queue/administration.ts). */
import { isNotServed } from '../../errors/channel-errors.js';
import { retry } from '../../concurrency/retry.js';
import { responseOf } from '../../cluster/machine/call-replies.js';
import { SHARD_TOPIC, shardCounts } from '../../controller/internal-topics.js';
import { VarveError } from '../../errors/errors.js';
import { FrameType } from '../../rpc/protocol.js';
import type { ClusterClient } from '../cluster-client.js';
import { describeCluster, listTopics } from './topics.js';

const CHANNEL = 'queue-admin';
const CLIENT_CHANNEL = 'queue-clients';
const NO_QUEUES = 'this cluster has no queues: create one first';
/** The timeout of a queue request. It is longer than the queue engine's own wait for a leader. */
const CHANGE_TIMEOUT_MS = 60_000;
/** The size limit of a message body, since the request travels in the header of a frame. */
const BODY_BYTES = 512 * 1024;

/** Options of `Admin.createQueue`. They are those of `QueueSettings`: docs/reference/queues.md. */
export interface CreateQueueOptions {
  /** Messages expire after this long. */
  readonly ttlMs?: number | undefined;
  /** The limit of ready messages. */
  readonly maxLength?: number | undefined;
  /** The limit on the total body size of ready messages. */
  readonly maxBytes?: number | undefined;
  /** What the queue does when it reaches a limit. Default 'drop-head'. */
  readonly overflow?: 'drop-head' | 'reject' | 'reject-dead-letter' | undefined;
  /** The highest message priority that the queue distinguishes; higher ones are treated as this one. */
  readonly maxPriority?: number | undefined;
  /** A message is dead-lettered when this many deliveries have failed. */
  readonly maxDeliveries?: number | undefined;
  /** How long a worker's failed job waits before each retry. The last value repeats. */
  readonly backoffMs?: readonly number[] | undefined;
  /** A delivery that is not settled within this time has failed. */
  readonly ackTimeoutMs?: number | undefined;
  /** An existing queue that receives this queue's dead letters. Default: they are dropped. */
  readonly deadLetterQueue?: string | undefined;
}

/** A message for `Admin.publishToQueue`. */
export interface QueuePublication {
  /** The message body, of up to 512 KiB. A string is sent as UTF-8. */
  readonly body: Uint8Array | string;
  /** Application headers. */
  readonly headers?: Readonly<Record<string, string | number | boolean>> | undefined;
  /** The media type of the body. */
  readonly contentType?: string | undefined;
  /** The message's priority, from 0 (default) to 255. */
  readonly priority?: number | undefined;
  /** The message expires this long after it became ready. */
  readonly ttlMs?: number | undefined;
  /** The message becomes ready after this long. */
  readonly delayMs?: number | undefined;
}

/**
 * Checks that the cluster has queues, since the search for the engine would otherwise retry until the timeout.
 * @param isCreating the caller is about to create a queue, for which nodes without a broker's listener first create the shards
 */
export async function requireQueues(cluster: ClusterClient, isCreating: boolean): Promise<void> {
  await cluster.requestAny('the topics', FrameType.Metadata, [[SHARD_TOPIC]]).catch(async (cause: VarveError) => {
    if (cause.code !== 'UNKNOWN_TOPIC') throw cause;
    if (!isCreating) throw new VarveError('UNKNOWN_QUEUE', NO_QUEUES, { cause });
    const when = (error: VarveError): boolean => error.code === 'NOT_LEADER';
    await retry(cluster.environment, { when, timeoutMs: CHANGE_TIMEOUT_MS }, () => startQueues(cluster));
  });
}

async function startQueues(cluster: ClusterClient): Promise<void> {
  const { nodes } = await describeCluster(cluster);
  const link = await cluster.linkToAnswering((nodes.find(({ isUp }) => isUp) ?? nodes[0]!).id);
  await link
    .request(FrameType.ChannelCall, [CLIENT_CHANNEL, 0, ['start']], CHANGE_TIMEOUT_MS)
    .catch((cause: VarveError) => {
      if (!isNotServed(cause)) throw cause;
      const advice = 'upgrade its nodes, or start them with a listener such as --amqp-listen';
      throw new VarveError('UNKNOWN_QUEUE', `this cluster has no queues, and cannot create any: ${advice}`, { cause });
    });
}

/** Finds a node that runs the queue engine, and sends it the request without retrying. */
export async function changeQueue<Answer>(cluster: ClusterClient, request: readonly unknown[]): Promise<Answer> {
  await requireQueues(cluster, request[0] === 'create');
  const node = responseOf(
    await cluster.requestAny('the queue engine', FrameType.ChannelCall, [CHANNEL, 0, ['node']]),
  ) as number;
  const link = await cluster.linkToAnswering(node);
  return responseOf(
    await cluster.changeOnce(link, FrameType.ChannelCall, [CHANNEL, 0, request], CHANGE_TIMEOUT_MS),
  ) as Answer;
}

/** @param shards the new total number of shards @returns the number of shards */
export async function queueShards(cluster: ClusterClient, shards?: number): Promise<number> {
  const [topic] = await listTopics(cluster, [SHARD_TOPIC]);
  if (topic === undefined) throw new VarveError('UNKNOWN_QUEUE', NO_QUEUES);
  if (shards === undefined) return shardCounts(topic.properties).at(-1)!;
  await cluster.requestAny('the controller', FrameType.Command, [
    { type: 'add-shards', topicId: topic.topicId, shards },
  ]);
  return shards;
}

export async function publishToQueue(cluster: ClusterClient, queue: string, message: QueuePublication): Promise<void> {
  const isBytes = typeof message?.body === 'string' || message?.body instanceof Uint8Array;
  const body = isBytes ? Buffer.from(message.body) : undefined;
  if (body === undefined || body.length > BODY_BYTES) {
    throw new VarveError('INVALID_ARGUMENT', `invalid body: expected a string or bytes, of up to ${BODY_BYTES} bytes`);
  }
  await changeQueue(cluster, ['publish', queue, { ...message, body }]);
}
