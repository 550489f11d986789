/** The settings of a Kafka listener. */
import type { ListenerOptions } from '../../../listener/listener.js';
import { BOOLEAN, check, checkInteger, STRING } from '../../../errors/arguments.js';

/** Settings of the Kafka protocol. Each names the broker config of Kafka that it corresponds to. */
export interface KafkaSettings {
  /** `auto.create.topics.enable`: a metadata request for an unknown topic creates it. Default false; true in `startKafka`. */
  readonly autoCreateTopics?: boolean;
  /** `num.partitions`: for a topic that is created without a number. Default 1. */
  readonly defaultPartitions?: number;
  /** `socket.request.max.bytes`: a larger request closes the connection. Default 100 MiB. */
  readonly maxRequestBytes?: number;
  /** `fetch.max.bytes`: records in one fetch response, whatever the client asks for. Default 16 MiB. */
  readonly fetchMaxBytes?: number;
  /** `connections.max.idle.ms`: a connection that is idle for this long is closed. Default 600,000. */
  readonly connectionIdleMs?: number;
  /** `transaction.max.timeout.ms`: the longest timeout that a transactional producer may ask for. Default 900,000. */
  readonly transactionMaxTimeoutMs?: number;
  /** `transactional.id.expiration.ms`: how long an unused transactional id is kept. Default 7 days. */
  readonly transactionalIdExpirationMs?: number;
  /** `group.initial.rebalance.delay.ms`: how long an empty classic group waits for a second member. Default 0. */
  readonly groupInitialRebalanceDelayMs?: number;
  /** `group.min.session.timeout.ms`: the least that a classic member may ask for. Default 6,000. */
  readonly groupMinSessionTimeoutMs?: number;
  /** `group.max.session.timeout.ms`: the most that a classic member may ask for. Default 1,800,000. */
  readonly groupMaxSessionTimeoutMs?: number;
  /** `group.consumer.session.timeout.ms`: for KIP-848 members. Default 45,000. */
  readonly consumerSessionTimeoutMs?: number;
  /** `group.consumer.heartbeat.interval.ms`: for KIP-848 members. Default 5,000. */
  readonly consumerHeartbeatIntervalMs?: number;
  /** `offsets.retention.minutes`: how long an offset is kept once its group no longer uses it. Default 7 days. */
  readonly offsetsRetentionMs?: number;
  /** `offsets.retention.check.interval.ms`: how often expired offsets are removed. Default 600,000. */
  readonly offsetsRetentionCheckMs?: number;
  /** Memory for each of the six group and six transaction coordinators; Kafka has no such limit. Default: 1/16 of the node's `memoryLimitBytes`. */
  readonly coordinatorMaxBytes?: number;
}

/** Options of `listenKafka`. */
export interface KafkaOptions extends ListenerOptions, KafkaSettings {}

export type ResolvedKafkaOptions = ListenerOptions & Required<KafkaSettings>;

const MIB = 1024 * 1024;

const DEFAULTS: Required<KafkaSettings> = {
  autoCreateTopics: false,
  defaultPartitions: 1,
  maxRequestBytes: 100 * MIB,
  fetchMaxBytes: 16 * MIB,
  connectionIdleMs: 600_000,
  transactionMaxTimeoutMs: 900_000,
  transactionalIdExpirationMs: 7 * 24 * 3600_000,
  groupInitialRebalanceDelayMs: 0,
  groupMinSessionTimeoutMs: 6000,
  groupMaxSessionTimeoutMs: 1_800_000,
  consumerSessionTimeoutMs: 45_000,
  consumerHeartbeatIntervalMs: 5000,
  offsetsRetentionMs: 7 * 24 * 3600_000,
  offsetsRetentionCheckMs: 600_000,
  // 0 derives the limit from the node's memory limit: ../coordinator/capacity.ts.
  coordinatorMaxBytes: 0,
};

/** Settings that must be greater than 0. */
const POSITIVE: readonly string[] = [
  'defaultPartitions',
  'maxRequestBytes',
  'fetchMaxBytes',
  'transactionMaxTimeoutMs',
  'transactionalIdExpirationMs',
  'consumerSessionTimeoutMs',
  'consumerHeartbeatIntervalMs',
  'offsetsRetentionCheckMs',
  'coordinatorMaxBytes',
];

/** Resolves Kafka's options, and separates those of the shared listener, which validates them itself. @throws VarveError INVALID_ARGUMENT */
export function resolveKafkaOptions(given: KafkaOptions): { options: ResolvedKafkaOptions; listener: ListenerOptions } {
  const settings: Record<string, unknown> = { ...DEFAULTS };
  const listener: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(given)) {
    if (value === undefined) continue;
    if (!Object.hasOwn(DEFAULTS, name)) listener[name] = value;
    else settings[name] = checked(name, value, settings[name]);
  }
  return { options: Object.freeze({ ...listener, ...settings }) as unknown as ResolvedKafkaOptions, listener };
}

function checked(name: string, value: unknown, byDefault: unknown): unknown {
  if (typeof byDefault === 'number') return checkInteger(name, value, POSITIVE.includes(name) ? 1 : 0);
  return check(name, value, typeof byDefault === 'boolean' ? BOOLEAN : STRING);
}
