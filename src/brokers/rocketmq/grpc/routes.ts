/** Routes and assignments. Any node serves every queue, so they name the addresses that the client was given, as RocketMQ's proxy does. */
import type { TopicView } from '../../../main.js';
import { BROKER_NAME, MESSAGE_TYPE } from '../server/name-server.js';
import { groupOf } from '../storage/names.js';
import { unknownTopic } from '../storage/topics.js';
import { encode, MessageType, type Wire } from './schema.js';
import type { Method } from './session.js';
import { CallError, Code } from './status.js';

const { Normal, Fifo, Delay, Transaction, Priority } = MessageType;
const TYPES = new Map<string | undefined, readonly number[]>([
  ['NORMAL', [Normal]],
  ['FIFO', [Fifo]],
  ['DELAY', [Delay]],
  ['TRANSACTION', [Transaction]],
  ['PRIORITY', [Priority]],
]);
/** The message types of a mixed topic. Priority is left out, since it changes the order in which the queues are read. */
const MIXED = [Normal, Fifo, Delay, Transaction];
const READ_WRITE = 4;
const ALL_QUEUES = -1;
/** The number of queues of an auto-created topic: as many as a classic producer asks for. */
const CREATED_QUEUES = 4;
const MAX_ENDPOINTS_BYTES = 4096;

export function acceptedTypes({ properties }: TopicView): readonly number[] {
  return TYPES.get(properties[MESSAGE_TYPE]) ?? MIXED;
}

export function hasOnly(topic: TopicView, type: number): boolean {
  return acceptedTypes(topic).every((each) => each === type);
}

/** Answers a route query, and auto-creates the topic: a client asks for routes at start-up, and fails without them. */
export const route: Method<'RouteRequest', 'RouteResponse'> = async ({ service }, request, { caller, budget }) => {
  const { broker } = service;
  const name = caller.topicIn(undefined, request.topic);
  const { queue, bytes } = queueOf(name, request.endpoints);
  let topic = await broker.topics.find(name);
  if (topic === undefined && !broker.settings.autoCreateTopics) throw unknownTopic(name);
  topic ??= await broker.ensureTopic(caller, caller.topic('admin', name), groupOf(name) ? 1 : CREATED_QUEUES);
  budget.charge(topic.partitions.length * bytes, 'the route');
  const types = acceptedTypes(topic);
  return { queues: topic.partitions.map((_, id) => ({ ...queue, id, acceptedTypes: types })) };
};

export const assignment: Method<'AssignmentRequest', 'AssignmentResponse'> = async ({ service }, request, context) => {
  context.caller.groupIn(request.group);
  const name = context.caller.topicIn('consume', request.topic);
  await service.broker.topics.require(name);
  return { assignments: [{ queue: { ...queueOf(name, request.endpoints).queue, id: ALL_QUEUES } }] };
};

function queueOf(name: string, endpoints: Wire<'Endpoints'> = {}): { queue: Wire<'Queue'>; bytes: number } {
  const { length } = encode('Endpoints', endpoints);
  if (!endpoints.addresses?.length || length > MAX_ENDPOINTS_BYTES)
    throw new CallError(Code.IllegalAccessPoint, `the request needs endpoints, of up to ${MAX_ENDPOINTS_BYTES} bytes`);
  const queue = { topic: { name }, permission: READ_WRITE, broker: { name: BROKER_NAME, endpoints } };
  return { queue, bytes: length + name.length };
}
