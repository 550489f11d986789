/**
 * The public API of Varve. Everything a broker's author imports is named here, and nothing else is public.
 * @module varve
 */

export { Admin, type RecoverOptions, type ReplaceOptions } from './client/admin.js';
export { Consumer } from './client/consumer.js';
export { buggify } from './buggify.js';
export type { FetchedBatches } from './client/fetched-batches.js';
export type { FoundOffset } from './client/list-offset.js';
export type { ClusterMetadata, PartitionMetadata, TopicMetadata } from './client/metadata-cache.js';
export type {
  Acks,
  ClientOptions,
  ConsumedBatch,
  ConsumerOptions,
  ConsumerPosition,
  ConsumerRecord,
  Partitioner,
  ProducerInterceptor,
  ProducerOptions,
  ProducerRecord,
  RunOptions,
  SeekTarget,
  SendCallback,
  SendResult,
  TopicPartition,
} from './client/options.js';
export type { PartitionDescription, ReplicaDescription, ReplicaState } from './client/partition-description.js';
export { Producer } from './client/producer.js';
export type { ManyMovesOptions, MoveOptions, MoveProgress, ReplacedPartition } from './client/replica-moves.js';
export type {
  BrokerAddress,
  ResolvedClientOptions,
  ResolvedConsumerOptions,
  ResolvedProducerOptions,
} from './client/resolved-options.js';
export type { AccessRequest, Authorizer, Operation } from './cluster/access-rules.js';
export type {
  ClusterDescription,
  CreateTopicOptions,
  NodeDescription,
  TopicChanges,
  TopicDescription,
  TopicSettings,
  TopicSummary,
} from './client/topics.js';
export { Node } from './cluster/node.js';
export type {
  Address,
  NodeEvent,
  NodeOptions,
  PeerOptions,
  ResolvedNodeOptions,
  ResolvedTopic,
  TopicOptions,
} from './cluster/node-options.js';
export type { RepairStats } from './cluster/repairer.js';
export type { ScrubberStats } from './cluster/scrubber.js';
export type { LinkStatus, NodeStatus, PartitionStatus } from './cluster/status.js';
export type { UncleanRecovery } from './cluster/unclean-recovery.js';
export type { FlushMode, JournalStats, SegmentStats } from './disk/disk.js';
export { type FailingKind, Trace, type TraceEvent, type TraceFault, type TraceKind } from './disk/trace.js';
export { ERROR_CODES, type ErrorCode, VarveError } from './errors.js';
export {
  type AbortedRange,
  type AppendedRange,
  type BatchSource,
  type Compaction,
  type Configuration,
  ControlKind,
  type CutBytes,
  type DamageReport,
  type Health,
  type Isolation,
  type Log,
  type OfferedBatches,
  type LogPosition,
  type ReadLimit,
  type ReadOptions,
  type ReadResult,
  type ReadViewsResult,
  type RecoveryReport,
  type Refusal,
  type RepairReport,
  type VerifyOptions,
  type VerifyReport,
  type WantedBatches,
} from './log/log.js';
export type { CompactionEnd, CompactionReport, CompactionStats } from './log/compaction-report.js';
export type { Cleanup, LogOptions, StoreOptions } from './log/options.js';
export { formatStore, type LogName, type OpenLogOptions, openStore, type Store, type StoreStats } from './log/store.js';
export { runMachine } from './machine/embedded-machine.js';
export type { MachineOptions, RunningMachine } from './machine/running-machine.js';
export type { AnswerOf, CommandOf, Entry, StateMachine } from './machine/state-machine.js';
export type { TlsOptions } from './rpc/tls-credentials.js';
export { BatchBuilder, type BatchBuilderOptions } from './record/batch-builder.js';
export type { BatchProducer } from './record/batch-producer.js';
export {
  type DecodeOptions,
  decodeBatch,
  decodeBatchAsync,
  forEachRecord,
  forEachRecordAsync,
} from './record/decode.js';
export type { DecompressionLimits } from './record/limits.js';
export type { RecordVisitor } from './record/record-visitor.js';
export type {
  Configuration as MemberConfiguration,
  EpochEnd,
  HardState,
  LogSpan,
  LogView,
  Member,
  Membership,
  PeerStatus,
  Role,
} from './raft/types.js';
export type { TransactionResult } from './record/transaction-marker.js';
export { COMPRESSIONS, type Compression, type Header, type Record, type RecordInput } from './record/types.js';
