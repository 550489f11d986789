/**
 * Metadata, versions 0 to 13.
 *
 *   0    an empty list means all topics; later, null does      7    leader epochs
 *   4    the client can forbid auto-creation                    12   topics can be named by id; names are then ignored
 */
import type { NodeView, TopicView } from '../../../main.js';
import { defaultConfigsOf, topicOptionsFor } from '../configs/topic-configs.js';
import { whenLeadersKnown } from '../../../topic-access/view-waits.js';
import { Metadata } from '../protocol/apis/cluster.js';
import { Errors, errorCodeOf } from '../protocol/errors.js';
import { type Item, type RequestOf, type ResponseOf, ZERO_UUID } from '../protocol/schema.js';
import type { Broker, RequestContext } from '../server/contract.js';
import { whenElected } from './elections.js';
import { catchUp, isInternal, isReserved, isTopicName, mayCreate } from './topics.js';

type Request = RequestOf<typeof Metadata>;
type Response = ResponseOf<typeof Metadata>;
type Topic = Item<Response['topics']>;

/** How long a request waits for the controller or for a new topic's leaders. After it, the client is told to ask again. */
const WAIT_MS = 3000;
/** The most topics that one request auto-creates. The rest are reported as unavailable, so the client retries. */
const MAX_CREATIONS = 100;

export function serveMetadata(broker: Broker): void {
  broker.handle(Metadata, [0, 13], metadata);
}

async function metadata(request: Request, context: RequestContext): Promise<Response> {
  const { view } = context.node.cluster;
  const wanted = context.version === 0 && request.topics?.length === 0 ? null : request.topics;
  const ids = idsOf(request);
  if (ids.size > 0 && context.version < 12) {
    return { topics: wanted!.map(({ name, topicId }) => ({ name, topicId, errorCode: Errors.INVALID_REQUEST })) };
  }
  const find = ({ name, topicId }: Item<Request['topics']>): TopicView | undefined =>
    topicId === ZERO_UUID ? view.topic(name ?? '') : view.topicById(topicId);
  // A topic may have been created through another node a moment ago.
  const isCurrent = wanted?.every(find) === true || (await catchUp(context));
  const creations = isCurrent && ids.size === 0 ? await createMissing(request, context) : undefined;
  await whenElected(context.node, wanted === null ? view.topics : new Set(wanted.map(find)));

  const nodes = view.nodes.filter(({ advertised }) => context.listener in advertised);
  const live = new Set(nodes.filter(({ isUp }) => isUp).map(({ id }) => id));
  const describe = async (topic: TopicView): Promise<Topic> => {
    await context.budget.pace(topic.partitions.length);
    return describeTopic(topic, live, request, context);
  };
  const byName = (name: string): Topic | Promise<Topic> => {
    if (!context.allowed('describe', 'topic', name)) return { name, errorCode: Errors.TOPIC_AUTHORIZATION_FAILED };
    const topic = view.topic(name);
    if (topic !== undefined) return describe(topic);
    if (!isTopicName(name)) return { name, errorCode: Errors.INVALID_TOPIC_EXCEPTION };
    const unknown = isCurrent ? Errors.UNKNOWN_TOPIC_OR_PARTITION : Errors.LEADER_NOT_AVAILABLE;
    return { name, errorCode: creations?.get(name) ?? unknown };
  };
  const byId = (topicId: string): Topic | Promise<Topic> => {
    const topic = view.topicById(topicId);
    if (topic !== undefined && context.allowed('describe', 'topic', topic.name)) return describe(topic);
    return { name: null, topicId, errorCode: topic ? Errors.TOPIC_AUTHORIZATION_FAILED : Errors.UNKNOWN_TOPIC_ID };
  };
  const visible = (): TopicView[] => view.topics.filter(({ name }) => context.holds('describe', 'topic', name));
  const topics = await (wanted === null
    ? context.map(visible(), describe)
    : context.map([...(ids.size > 0 ? ids : namesOf(request))], ids.size > 0 ? byId : byName));

  // A node that is cut off from the majority cannot tell which nodes are down. Clients keep asking the node that they
  // are connected to, so this node lists all nodes and closes the connection.
  const isCutOff = view.nodes.filter(({ isUp }) => isUp).length * 2 <= view.nodes.length;
  if (isCutOff && topics.some(lacksLeader)) context.connection.end();
  return {
    brokers: nodes.filter(({ isUp }) => isUp || isCutOff).map((node) => endpointOf(node, context.listener)),
    clusterId: view.clusterId,
    // Every node serves admin requests.
    controllerId: live.has(view.controller) ? view.controller : view.nodeId,
    topics,
    clusterAuthorizedOperations: request.includeClusterAuthorizedOperations
      ? context.authorizedOperations('cluster')
      : undefined,
  };
}

/** @param node a node that has this listener */
export function endpointOf(
  { id, rack, advertised }: NodeView,
  listener: string,
): {
  nodeId: number;
  host: string;
  port: number;
  rack: string | null;
} {
  return { nodeId: id, ...advertised[listener]!, rack: rack === '' ? null : rack };
}

function namesOf({ topics }: Request): Set<string> {
  return new Set(topics?.map(({ name }) => name ?? ''));
}

function idsOf({ topics }: Request): Set<string> {
  return new Set(topics?.map(({ topicId }) => topicId).filter((topicId) => topicId !== ZERO_UUID));
}

function lacksLeader({ errorCode, partitions }: Topic): boolean {
  return errorCode === Errors.LEADER_NOT_AVAILABLE || partitions?.some(({ leaderId }) => leaderId === -1) === true;
}

/** Auto-creates missing topics. @returns by topic, the error code to report if it still does not exist */
async function createMissing(request: Request, context: RequestContext): Promise<Map<string, number> | undefined> {
  const { node, broker } = context;
  if (!request.allowAutoTopicCreation || !broker.options.autoCreateTopics) return undefined;
  const errors = new Map<string, number>();
  const creations: Promise<void>[] = [];
  const create = async (name: string): Promise<void> => {
    try {
      const { view } = node.cluster;
      await node.cluster.createTopic(
        name,
        {
          ...topicOptionsFor(new Map(), view.maxBatchBytes, defaultConfigsOf(view)),
          partitions: broker.options.defaultPartitions,
        },
        { timeoutMs: WAIT_MS, origin: context.origin },
      );
      context.connection.transport.access.changed('created', { type: 'topic', name });
    } catch (error) {
      // Other errors are ignored: another client created the topic first, or nodes are missing.
      if (errorCodeOf(error) === Errors.INVALID_TOPIC_EXCEPTION) errors.set(name, Errors.INVALID_TOPIC_EXCEPTION);
    }
    await whenLeadersKnown(node, name, WAIT_MS);
  };
  for (const name of namesOf(request)) {
    if (node.cluster.view.topic(name) !== undefined || !isTopicName(name) || isReserved(name)) continue;
    const isAllowed = mayCreate(context, name) && context.holds('describe', 'topic', name);
    errors.set(name, isAllowed ? Errors.LEADER_NOT_AVAILABLE : Errors.TOPIC_AUTHORIZATION_FAILED);
    if (isAllowed && creations.length < MAX_CREATIONS) creations.push(create(name));
  }
  await Promise.all(creations);
  return errors;
}

/** @param live the nodes that clients can reach */
function describeTopic(topic: TopicView, live: ReadonlySet<number>, request: Request, context: RequestContext): Topic {
  const { name, topicId } = topic;
  return {
    name,
    topicId,
    isInternal: isInternal(topic),
    partitions: topic.partitions.map(({ leader, epoch, replicas, inSyncReplicas }, partitionIndex) => ({
      errorCode: live.has(leader) ? Errors.NONE : Errors.LEADER_NOT_AVAILABLE,
      partitionIndex,
      leaderId: live.has(leader) ? leader : -1,
      leaderEpoch: epoch,
      replicaNodes: replicas,
      isrNodes: inSyncReplicas,
      offlineReplicas: replicas.filter((id) => !live.has(id)),
    })),
    topicAuthorizedOperations: request.includeTopicAuthorizedOperations
      ? context.authorizedOperations('topic', name)
      : undefined,
  };
}
