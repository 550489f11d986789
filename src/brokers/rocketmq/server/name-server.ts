/**
 * Routes and topics. Any node serves any queue, so the broker "varve" is the node that was asked, and a queue keeps its name through
 * elections. Consumers read only from that broker.
 *
 * A producer retries on another broker of its route, so the other nodes appear as standby brokers, with the same queues for writing
 * only. Its list of queues then repeats 0 to n - 1, and a selector that takes a hash modulo the length still finds the same queue.
 * Standbys are named by position, not by node: a client has one address for each name, from whichever node it asked last, and the
 * names must stand for different nodes.
 */
import { type Address, type NodeView, VarveError } from '../../../main.js';
import { quote, RemotingError, Status } from '../protocol/codes.js';
import { type Content, jsonBody } from '../protocol/command.js';
import { CLUSTER_NAME } from '../protocol/message.js';
import type { Broker, Handler } from './broker.js';
import type { Client } from './client.js';

export const ROCKETMQ_LISTENER = 'rocketmq';
/** Broadcasting consumers store their offsets under this name. */
export const BROKER_NAME = 'varve';
/** Producers fall back to this topic's route when theirs has none. */
export const TEMPLATE_TOPIC = 'TBW102';
export const TEMPLATE_QUEUES = 8;
/** The topic that replies are sent to. It has a route, but stores nothing. */
export const REPLY_TOPIC = `${CLUSTER_NAME}_REPLY_TOPIC`;
/** Clients send their message trace here by default. */
export const TRACE_TOPIC = 'RMQ_SYS_TRACE_TOPIC';
/** The topic property for the attribute `message.type`. */
export const MESSAGE_TYPE = 'rocketmq.message.type';
/** The topic attributes that are accepted: removals, RocketMQ's defaults, and message types, since every topic takes all types. */
const HONOURED_ATTRIBUTE =
  /^(?:|-.*|\+message\.type=(?:UNSPECIFIED|NORMAL|FIFO|DELAY|PRIORITY|TRANSACTION|MIXED)|\+cleanup\.policy=DELETE|\+queue\.type=SimpleCQ)$/;
export const Permission = { Write: 2, ReadWrite: 6, Inherit: 1 };

/** A node in a route. */
export interface RoutedBroker {
  readonly name: string;
  readonly nodeId: number;
  readonly address: Address;
}

/**
 * The brokers of a route: this node, and then the other live nodes, at the addresses of the client's listener.
 */
export function routedBrokers({ node, address: first, settings }: Broker, { transport }: Client): RoutedBroker[] {
  const { nodes, nodeId } = node.cluster.view;
  // Clients of the main port and of the VIP port both get the main address, since they derive the VIP port from it.
  const isNamed = transport.listener.includes('.');
  const listener = isNamed ? transport.listener : ROCKETMQ_LISTENER;
  const address = isNamed ? nodes.find(({ id }) => id === nodeId)!.advertised[listener]! : first;
  const serves = ({ isUp, advertised }: NodeView): boolean => isUp && listener in advertised;
  const others = [...nodes.filter(({ id }) => id > nodeId), ...nodes.filter(({ id }) => id < nodeId)];
  const standbys = (settings.singleBrokerRoutes ? [] : others.filter(serves)).map(({ id, advertised }, i) => ({
    name: `${BROKER_NAME}-standby-${i + 1}`,
    nodeId: id,
    address: advertised[listener]!,
  }));
  return [{ name: BROKER_NAME, nodeId, address }, ...standbys];
}

/** The brokers as the live node with the lowest id names them. Every node gives tools this list: see store-hosts.ts. */
export function clusterBrokers(broker: Broker, client: Client): RoutedBroker[] {
  const routed = routedBrokers(broker, client);
  return routed.toSorted((a, b) => a.nodeId - b.nodeId).map((each, i) => ({ ...each, name: routed[i]!.name }));
}

/** Formats a route's broker entry. It is not valid JSON: the Go client parses it by hand, and expects the broker id without quotes. */
function brokerData({ name, address: { host, port } }: RoutedBroker): string {
  return `{"brokerAddrs":{0:${JSON.stringify(`${host}:${port}`)}},"brokerName":"${name}","cluster":"${CLUSTER_NAME}"}`;
}

export const route: Handler = async (broker, client, request) => {
  const { node, topics, settings } = broker;
  const { nodes } = node.cluster.view;
  if (2 * nodes.filter(({ isUp }) => isUp).length <= nodes.length) {
    // Close the connection, since nothing else makes a client try its next name server.
    client.transport.close(new VarveError('NOT_ENOUGH_NODES', 'this node is cut off from the majority'));
  }
  const name = request.text('topic');
  if (name === CLUSTER_NAME || (name === TEMPLATE_TOPIC && settings.autoCreateTopics))
    return routeOf(broker, client, TEMPLATE_QUEUES, Permission.ReadWrite | Permission.Inherit);
  if (name === REPLY_TOPIC) return routeOf(broker, client, 1, Permission.ReadWrite);
  // Create the trace topic here: the Go client's tracer does not fall back on the template topic's route.
  if (name === TRACE_TOPIC && settings.autoCreateTopics && (await topics.find(name)) === undefined)
    await broker.ensureTopic(client, client.topic('admin', name), 1);
  const topic = await topics.require(client.topic(undefined, name));
  return routeOf(broker, client, topic.partitions.length, Permission.ReadWrite);
};

function routeOf(broker: Broker, client: Client, queues: number, perm: number): Content {
  const brokers = routedBrokers(broker, client);
  const queueDatas = brokers.map(({ name }, i) => ({
    brokerName: name,
    perm: i === 0 ? perm : Permission.Write,
    // For a new topic, clients also use the template topic's `readQueueNums` as the number of writable queues.
    readQueueNums: queues,
    topicSysFlag: 0,
    writeQueueNums: queues,
  }));
  const brokerDatas = brokers.map(brokerData).join(',');
  return {
    body: Buffer.from(
      `{"brokerDatas":[${brokerDatas}],"filterServerTable":{},"queueDatas":${JSON.stringify(queueDatas)}}`,
    ),
  };
}

export const clusterInfo: Handler = (broker, client) => {
  const brokers = clusterBrokers(broker, client);
  const table = brokers.map((each) => `"${each.name}":${brokerData(each)}`).join(',');
  const clusters = JSON.stringify({ [CLUSTER_NAME]: brokers.map(({ name }) => name) });
  return { body: Buffer.from(`{"brokerAddrTable":{${table}},"clusterAddrTable":${clusters}}`) };
};

export const topicList: Handler = async ({ topics }, client) =>
  jsonBody({ topicList: (await topics.names()).filter((name) => client.mayKnow(name)) });

/** The dashboard lists these apart. Varve stores none of RocketMQ's other system topics. */
export const systemTopics: Handler = ({ topics }, client) =>
  jsonBody({ topicList: [TRACE_TOPIC].filter((name) => topics.known(name) !== undefined && client.mayKnow(name)) });

/** Creates a topic, or adds queues to it. */
export const createTopic: Handler = async (broker, client, request, _budget, origin) => {
  const name = client.topic('admin', request.text('topic'));
  const queues = request.int('writeQueueNums');
  if (
    request.int('readQueueNums') !== queues ||
    (request.int('perm') & Permission.ReadWrite) !== Permission.ReadWrite
  ) {
    throw new RemotingError(Status.InvalidParameter, 'all queues of a topic are both readable and writable');
  }
  const attributes = request.optional('attributes')?.split(',') ?? [];
  const unsupported = attributes.find((attribute) => !HONOURED_ATTRIBUTE.test(attribute));
  if (unsupported !== undefined)
    throw new RemotingError(
      Status.NotSupported,
      `the attribute ${quote(unsupported)} is not supported: use "varve topic alter"`,
    );
  const { cluster } = broker.node;
  // Catch up first: mqadmin repeats the request on every node, so another may have just created the topic.
  await cluster.sync();
  await client.transport.requireAwaited(origin);
  const topic = await broker.ensureTopic(client, name, queues);
  if (topic.partitions.length !== queues) {
    await cluster.addPartitions(topic.name, queues, { origin });
    client.access.changed('altered', { type: 'topic', name: topic.name }, { partitions: queues });
  }
  const type = attributes.find((attribute) => attribute.startsWith('+message.type='))?.split('=')[1];
  if (type !== undefined && type !== topic.properties[MESSAGE_TYPE]) {
    const changes = { properties: { [MESSAGE_TYPE]: type } };
    await cluster.alterTopic(topic.name, changes, { origin });
    client.access.changed('altered', { type: 'topic', name: topic.name }, changes);
  }
  return {};
};

export const deleteTopic: Handler = async ({ node, topics }, client, request, _budget, origin) => {
  const name = client.topic('admin', request.text('topic'));
  const refuseReplaced = await node.cluster.syncFor([topics.known(name)?.name ?? name]);
  const topic = topics.known(name);
  if (topic === undefined) return {};
  refuseReplaced(topic.name);
  await node.cluster.deleteTopic(topic.name, { origin });
  client.access.changed('deleted', { type: 'topic', name: topic.name });
  return {};
};
