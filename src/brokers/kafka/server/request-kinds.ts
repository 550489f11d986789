/** What becomes of each Kafka request whose client has left: see `RequestKind`. A listener does not start with an API that is missing here. */
import type { RequestKind } from '../../../concurrency/change-origin.js';
import type { Api } from '../protocol/schema.js';

const READS = `ApiVersions SaslHandshake SaslAuthenticate FindCoordinator Fetch ListOffsets OffsetForLeaderEpoch OffsetFetch ListGroups
  DescribeGroups ConsumerGroupDescribe ShareGroupDescribe DescribeShareGroupOffsets DescribeCluster DescribeTopicPartitions DescribeLogDirs
  DescribeConfigs ListConfigResources DescribeQuorum ListPartitionReassignments DescribeClientQuotas DescribeAcls
  DescribeUserScramCredentials DescribeProducers DescribeTransactions ListTransactions`;

/** Only the leader or coordinator serves these, and sequence numbers, generations or epochs order them there. */
const ORDERED_BY_STATE = `Produce InitProducerId AddPartitionsToTxn AddOffsetsToTxn EndTxn WriteTxnMarkers TxnOffsetCommit OffsetCommit
  JoinGroup SyncGroup Heartbeat LeaveGroup ConsumerGroupHeartbeat ShareGroupHeartbeat ShareFetch ShareAcknowledge`;

/** A late creation would bring back a topic that was deleted since. Metadata is among these because it can create a topic. */
const CHANGES = `Metadata CreateTopics CreatePartitions DeleteTopics DeleteRecords AlterConfigs IncrementalAlterConfigs ElectLeaders
  AlterPartitionReassignments DeleteGroups OffsetDelete AlterShareGroupOffsets DeleteShareGroupOffsets CreateAcls DeleteAcls
  AlterUserScramCredentials AlterClientQuotas`;

const ofKind = (kind: RequestKind, names: string): [string, RequestKind][] =>
  names.split(/\s+/).map((name) => [name, kind]);

export const REQUEST_KINDS: Map<Api['name'], RequestKind> = new Map([
  ...ofKind('adds', READS),
  ...ofKind('adds', ORDERED_BY_STATE),
  ...ofKind('undoes', CHANGES),
]);
