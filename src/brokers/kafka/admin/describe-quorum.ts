/** DescribeQuorum, versions 0 to 2, and `metadata.version`, which tools use to tell KRaft from ZooKeeper mode. */
import { METADATA_TOPIC } from '../data/topics.js';
import { DescribeQuorum } from '../protocol/apis/cluster.js';
import { Errors, KafkaError } from '../protocol/errors.js';
import type { RequestOf, ResponseOf } from '../protocol/schema.js';
import type { Broker, RequestContext } from '../server/contract.js';
import { requireOnCluster } from './requests.js';

/** The `metadata.version` that is reported: Kafka's 4.0-IV3, the first production level without ZooKeeper. */
const METADATA_VERSION = 25;

export function serveDescribeQuorum(broker: Broker): void {
  broker.feature('metadata.version', METADATA_VERSION);
  broker.handle(DescribeQuorum, DescribeQuorum.versions, describeQuorum);
}

function describeQuorum(
  { topics }: RequestOf<typeof DescribeQuorum>,
  context: RequestContext,
): ResponseOf<typeof DescribeQuorum> {
  requireOnCluster(context, 'describe');
  const asked = topics.length === 1 && topics[0]!.topicName === METADATA_TOPIC ? topics[0]!.partitions : [];
  if (asked.length !== 1 || asked[0]!.partitionIndex !== 0)
    throw new KafkaError('UNKNOWN_TOPIC_OR_PARTITION', `only partition 0 of ${METADATA_TOPIC} has a quorum`);
  const { controller, quorum } = context.node.cluster.view;
  const replicas = (voters: boolean): { replicaId: number; logEndOffset: number }[] =>
    quorum.members
      .filter(({ isVoter }) => isVoter === voters)
      .map(({ id, logEnd }) => ({ replicaId: id, logEndOffset: logEnd }));
  const partition = {
    partitionIndex: 0,
    errorCode: controller === 0 ? Errors.NOT_LEADER_OR_FOLLOWER : Errors.NONE,
    leaderId: controller || -1,
    leaderEpoch: quorum.epoch,
    highWatermark: quorum.highWatermark,
    currentVoters: replicas(true),
    observers: replicas(false),
  };
  return { topics: [{ topicName: METADATA_TOPIC, partitions: [partition] }] };
}
