/**
 * The embedded log, nodes, clients, state machines and backups. Only what an entry point of the package exports is public.
 * @module varve
 */

export { continueFromSurvivor, createBackup, restoreBackup, verifyBackup } from './backup/backups.js';
export type { BackupOptions } from './backup/create-backup.js';
export type { BackupLog, BackupManifest } from './backup/manifest.js';
export type { RestoreOptions } from './backup/restore-backup.js';
export type { SurvivingPartition, SurvivorOptions, SurvivorReport } from './backup/survivor.js';
export {
  Admin,
  type AdminOptions,
  type RecoverOptions,
  type RecoverPartitionsOptions,
  type ReplaceOptions,
} from './client/admin/admin.js';
export type { ConnectionDescription, ConsumerDescription, Rates } from './client/admin/activity.js';
export type { BalanceOptions } from './client/admin/balance.js';
export type { BalanceMove, BalancePlan, BalancePlanOptions, NodeShare } from './client/admin/balance-plan.js';
export type { HealingDescription, HealingMoveDescription, MoveDescription } from './cluster/healing.js';
export type { AddNodeOptions } from './client/admin/cluster-nodes.js';
export type { CreateQueueOptions, QueuePublication } from './client/admin/queues.js';
export type { RecoveryResult } from './client/admin/unclean-recovery.js';
export { Consumer } from './client/consumer/consumer.js';
export { buggify } from './diagnostics/buggify.js';
export type { FetchedBatches } from './client/consumer/fetched-batches.js';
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
export type {
  GroupDescription,
  GroupOptions,
  GroupPartition,
  OffsetReset,
  ResetGroupOptions,
} from './client/admin/groups.js';
export type { GroupOffset, GroupStore } from './cluster/group-store.js';
export type { PartitionDescription, ReplicaDescription, ReplicaState } from './client/admin/partition-description.js';
export { partitionOfKey } from './client/producer/partitioner.js';
export { Producer } from './client/producer/producer.js';
export type { ManyMovesOptions, MoveOptions, MoveProgress, ReplacedPartition } from './client/admin/replica-moves.js';
export type {
  BrokerAddress,
  ResolvedClientOptions,
  ResolvedConsumerOptions,
  ResolvedProducerOptions,
} from './client/resolved-options.js';
export type { AccessRequest, Authorizer, Operation, Resource } from './access/access-rules.js';
export type {
  Activity,
  ActivitySource,
  BindingDescription,
  ClientIdentity,
  ConnectionActivity,
  ConsumerActivity,
  ExchangeDescription,
  MemberActivity,
  QueueActivity,
  TrafficActivity,
  TransactionActivity,
} from './cluster/activity.js';
export type { Finding, FindingCode, Remedy, Severity } from './cluster/finding.js';
export type { Readiness, ReadinessCheck } from './cluster/reported-health.js';
export type { Metric, MetricSource, Sample } from './diagnostics/metric.js';
export type {
  BrokerSecurity,
  ClientAccess,
  ServerCertificates,
  ServerTlsOptions,
  TokenLogin,
} from './access/broker-security.js';
export { deriveCredential, type ScramCredential, type ScramMechanism, type User } from './access/users.js';
export { type AccessChange, checkAccessChange } from './access/access-changes.js';
export type { AccessDescription, AccessSource, UserDescription } from './access/access-listing.js';
export type { PolicyTarget } from './access/grants.js';
export type { TokenOptions } from './access/token-options.js';
export type { ClusterAccess } from './cluster/node/cluster-access.js';
export type { ChangeAccessOptions, ClusterQuotas } from './cluster/node/cluster-quotas.js';
export type { Quota, QuotaChange, QuotaEntity, QuotaLimits } from './controller/quotas.js';
export { qualifyName } from './access/queue-names.js';
export type {
  AclRight,
  AclRule,
  PasswordHash,
  Permission,
  PlainAccessChange,
  Policy,
  VirtualHostSettings,
} from './access/access-model.js';
export type {
  ClusterDescription,
  CreateTopicOptions,
  NodeDescription,
  TopicChanges,
  TopicDefaults,
  TopicDescription,
  TopicSettings,
  TopicSummary,
} from './client/admin/topics.js';
export { Node } from './cluster/node/node.js';
export type { ObjectBody, ObjectCallOptions, ObjectStore, StoredObject } from './objects/object-store.js';
export type { NodeEvent } from './diagnostics/node-event.js';
export type {
  Address,
  NodeOptions,
  PeerOptions,
  ResolvedNodeOptions,
  ResolvedTopic,
  TopicOptions,
} from './cluster/node-options.js';
export type { PartitionState } from './cluster/control/metadata.js';
export type { Cluster, RetryOptions } from './cluster/partition/cluster.js';
export type { ClusterView, NodeView, QuorumView, Reassignment, TopicView } from './cluster/partition/cluster-view.js';
export { type DecodedPage, decodePage } from './cluster/partition/decode-page.js';
export { type AbortOptions, unlessAborted } from './concurrency/abort.js';
export type { RecordsOptions } from './cluster/partition/partition-records.js';
export { decodeRead } from './cluster/partition/decode-read.js';
export type { FetchResult, FetchSession } from './cluster/partition/fetch-session.js';
export { ensureInternalTopic } from './cluster/partition/internal-topic.js';
export type {
  AppendOptions,
  AppendResult,
  EndTransactionOptions,
  Partition,
  PartitionOffset,
  PartitionOptions,
  PartitionRead,
  PartitionReadOptions,
  ReadLimits,
  WaitOptions,
} from './cluster/partition/types.js';
export { withoutRaftBatches } from './cluster/partition/without-raft-batches.js';
export type { PartitionSettings } from './cluster/partition-settings.js';
export type {
  LinkStatus,
  NodeHealth,
  ReportedFinding,
  NodeStatus,
  PartitionStatus,
  RepairStats,
  ReplicationStatus,
  ScrubberStats,
  UncleanRecovery,
  MemoryUsage,
} from './cluster/status.js';
export type { MemoryAccount } from './cluster/node/memory-account.js';
export { isReservedTopicName } from './controller/internal-topics.js';
export type { FlushMode, JournalStats, SegmentStats, Shortage } from './disk/disk.js';
export { type FailingKind, Trace, type TraceEvent, type TraceFault, type TraceKind } from './disk/trace.js';
export { type Environment, sleep, type TestClock, type Timer, turn } from './system/environment.js';
export { ERROR_CODES, type ErrorCode, invariant, VarveError } from './errors/errors.js';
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
  type LogAppendOptions,
  type OfferedBatches,
  type LogPosition,
  type ProducerDescription,
  type ReadLimit,
  type ReadOptions,
  type RecordReadOptions,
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
export type { DiskChoice } from './disk/disk-backend.js';
export type { Cleanup, LogOptions, StoreOptions } from './log/options.js';
export type { DiskLevel, DiskRoom } from './store/headroom.js';
export {
  formatStore,
  type LogName,
  type OpenLogOptions,
  openStore,
  type Store,
  type StoreStats,
} from './store/store.js';
export type { MachineContext, MachineFactory, MachineKind } from './cluster/machine-factories.js';
export type { Channel, ChannelHandler, ChannelServeOptions } from './cluster/machine/channels.js';
export type { MachineHandle } from './cluster/machine/machine-handle.js';
export type { MachineSession } from './cluster/machine/machine-session.js';
export { runMachine } from './machine/embedded-machine.js';
export type { MachineOptions, RunningMachine } from './machine/running-machine.js';
export type {
  AnswerOf,
  AnyStateMachine,
  CommandOf,
  Entry,
  MachineRules,
  PartedStateMachine,
  SessionInfo,
  StateMachine,
} from './machine/state-machine.js';
export { isTransient, type RetryPolicy, retry } from './concurrency/retry.js';
export { Pacer, type WorkCounters } from './concurrency/scheduler.js';
export { FrameMemory } from './rpc/frame-memory.js';
export { type InPlaceSocket, readInPlace } from './rpc/in-place-socket.js';
export { listenOn, type StreamServer } from './rpc/transport.js';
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
export { type BatchHeader, readBatchHeader } from './record/record-batch.js';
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
export { stampLogAppendTime } from './record/validate-records.js';
export type { TransactionResult } from './record/transaction-marker.js';
export { COMPRESSIONS, type Compression, type Header, type Record, type RecordInput } from './record/types.js';
