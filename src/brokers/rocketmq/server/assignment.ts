/** Request 400: the queues of a consumer that leaves the rebalancing to the broker, as after `setClientRebalance(false)`. */
import { quote, RemotingError, Status } from '../protocol/codes.js';
import { jsonBody } from '../protocol/command.js';
import type { Handler } from './broker.js';
import { BROKER_NAME } from './name-server.js';

/** Says whether the consumer of this rank gets a queue. The strategies are those that RocketMQ's broker has. */
type Strategy = (queueId: number, queues: number, rank: number, consumers: number) => boolean;

const STRATEGIES: ReadonlyMap<unknown, Strategy> = new Map<string, Strategy>([
  [
    'AVG',
    (queueId, queues, rank, consumers) => {
      const firstOf = (each: number): number =>
        each * Math.floor(queues / consumers) + Math.min(each, queues % consumers);
      return queueId >= firstOf(rank) && queueId < firstOf(rank + 1);
    },
  ],
  ['AVG_BY_CIRCLE', (queueId, _queues, rank, consumers) => queueId % consumers === rank],
]);

export const queryAssignment: Handler = async ({ groups, topics }, client, request, budget) => {
  const { topic: given, consumerGroup, clientId, strategyName, messageModel } = request.json(budget);
  const topic = client.topic('consume', given);
  const group = client.group(consumerGroup);
  const strategy = messageModel === 'BROADCASTING' ? () => true : STRATEGIES.get(strategyName);
  if (strategy === undefined) {
    const remark = `the broker has no allocation strategy ${quote(String(strategyName))}: use AVG or AVG_BY_CIRCLE`;
    throw new RemotingError(Status.SystemError, remark);
  }
  const queues = (await topics.find(topic))?.partitions.length ?? 0;
  const consumers = (await groups.members(group)).toSorted();
  const rank = consumers.indexOf(clientId as string);
  const messageQueueAssignments = Array.from({ length: rank < 0 ? 0 : queues }, (_, queueId) => queueId)
    .filter((queueId) => strategy(queueId, queues, rank, consumers.length))
    .map((queueId) => ({ messageQueue: { topic, brokerName: BROKER_NAME, queueId }, mode: 'PULL' }));
  return jsonBody({ messageQueueAssignments });
};
