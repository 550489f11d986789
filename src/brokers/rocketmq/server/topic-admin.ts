/**
 * mqadmin's queries about topics (request codes 21, 202, 351). Every node answers for all queues,
 * as the broker "varve".
 */
import { readBatchHeader, type TopicView } from '../../../main.js';
import { type Content, jsonBody } from '../protocol/command.js';
import type { MessageQueue } from '../storage/message-queue.js';
import type { Broker, Handler } from './broker.js';
import type { Client } from './client.js';
import { BROKER_NAME, MESSAGE_TYPE, Permission } from './name-server.js';
import { shownOffset } from './pulling.js';

/** The cost of a read, which may decode a batch. */
const READ_STEPS = 1000;
const BATCH_HEADER_BYTES = 61;

export type QueueEntry<T> = readonly [topic: string, queueId: number, value: T];

/** Formats an offset table. It is not valid JSON, since RocketMQ uses objects as map keys. The Go client's parser allows no spaces. */
export function offsetTable(
  entries: readonly QueueEntry<unknown>[],
  consumeTps?: number,
): Required<Pick<Content, 'body'>> {
  const members = entries.map(
    ([topic, queueId, value]) =>
      `${JSON.stringify({ brokerName: BROKER_NAME, queueId, topic })}:${JSON.stringify(value)}`,
  );
  const rate = consumeTps === undefined ? '' : `"consumeTps":${consumeTps},`;
  return { body: Buffer.from(`{${rate}"offsetTable":{${members.join(',')}}}`) };
}

/** Runs a function for each queue of a topic, a few at a time. */
export function mapQueues<T>(
  { topics }: Broker,
  client: Client,
  topic: TopicView,
  ask: (queue: MessageQueue) => Promise<T>,
): Promise<T[]> {
  return Promise.all(
    topic.partitions.map((_, queueId) =>
      client.reads.run(async () => {
        await client.transport.pace(READ_STEPS);
        return ask(topics.queue(topic, queueId));
      }),
    ),
  );
}

/** When the batch that holds the message before this offset was stored; 0 if there is none. */
export async function storedBefore(queue: MessageQueue, offset: number, start: number): Promise<number> {
  if (offset <= start) return 0;
  const { views } = await queue.read(offset - 1, 0);
  return views.length === 0
    ? 0
    : Math.max(0, readBatchHeader(Buffer.concat(views, BATCH_HEADER_BYTES), 0).maxTimestamp);
}

export const topicStatus: Handler = async (broker, client, request) => {
  const name = client.topic(undefined, request.text('topic'));
  const entries = await mapQueues(broker, client, await broker.topics.require(name), async (queue) => {
    const [minOffset, end] = await Promise.all([queue.bound('start'), queue.bound('end')]);
    const maxOffset = shownOffset(broker, queue, end);
    const lastUpdateTimestamp = await storedBefore(queue, maxOffset, minOffset);
    return [name, queue.partition.index, { minOffset, maxOffset, lastUpdateTimestamp }] as const;
  });
  return offsetTable(entries);
};

export const topicConfig: Handler = async ({ topics }, client, request) => {
  const name = client.topic(undefined, request.text('topic'));
  return jsonBody(configOf(name, await topics.require(name)));
};

export const topicConfigs: Handler = async ({ topics }, client) => {
  const names = (await topics.names()).filter((name) => client.mayKnow(name) && topics.known(name) !== undefined);
  const topicConfigTable = Object.fromEntries(names.map((name) => [name, configOf(name, topics.known(name)!)]));
  return jsonBody({ topicConfigTable });
};

function configOf(topicName: string, { partitions: { length }, properties }: TopicView): object {
  const type = properties[MESSAGE_TYPE];
  const attributes = type === undefined ? {} : { 'message.type': type };
  return { topicName, readQueueNums: length, writeQueueNums: length, perm: Permission.ReadWrite, attributes };
}
