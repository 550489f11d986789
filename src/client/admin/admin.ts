/** The administrative client. */
import { checkSignal, onAbort } from '../../concurrency/abort.js';
import type { AccessChange } from '../../access/access-changes.js';
import type { AccessDescription } from '../../access/access-listing.js';
import type {
  BindingDescription,
  ExchangeDescription,
  MemberActivity,
  TransactionActivity,
} from '../../cluster/activity.js';
import type { NodeStatus, UncleanRecovery } from '../../cluster/status.js';
import { NATIVE_PROTOCOL } from '../../controller/position-state.js';
import { VarveError } from '../../errors/errors.js';
import { checkOptionNames } from '../../errors/arguments.js';
import { type DeleteRecordsHeader, FrameType, type TransferLeadershipHeader } from '../../rpc/protocol.js';
import { changeAccess, describeAccess } from '../access.js';
import { type ClientRuntime, ClusterClient } from '../cluster-client.js';
import {
  activityOf,
  type ConnectionDescription,
  type ConsumerDescription,
  closeConnection,
  listConnections,
  listMembers,
  listRouting,
  measureRates,
  type Rates,
} from './activity.js';
import { type CreateQueueOptions, changeQueue, publishToQueue, type QueuePublication, queueShards } from './queues.js';
import { type BalanceOptions, balance } from './balance.js';
import { type BalancePlan, type BalancePlanOptions, planBalance } from './balance-plan.js';
import type { HealingDescription } from '../../cluster/healing.js';
import { describeHealing, pauseHealing } from './healing.js';
import { type AddNodeOptions, addNode, drainNode, removeNode } from './cluster-nodes.js';
import {
  deleteGroup,
  describeGroups,
  type GroupDescription,
  type GroupOptions,
  type OffsetReset,
  resetGroup,
  type ResetGroupOptions,
} from './groups.js';
import { raiseFeatureLevel } from './feature-level.js';
import { forgetGroup } from './group-offsets.js';
import { offsetOfLast } from './last-records.js';
import { listNames, listPositions } from '../committed-positions.js';
import { EARLIEST, type FoundOffset, LATEST, listOffset } from '../list-offset.js';
import type { ClusterMetadata } from '../metadata-cache.js';
import type { ClientOptions, ConsumerPosition, TopicPartition } from '../options.js';
import { wholeStatus } from '../../cluster/whole-status.js';
import { describePartition, type PartitionDescription } from './partition-description.js';
import {
  type ManyMovesOptions,
  type MoveOptions,
  moveReplicas,
  type ReplacedPartition,
  replaceNode,
} from './replica-moves.js';
import {
  type BrokerAddress,
  checkConsumerName,
  checkNode,
  checkOffset,
  checkPartition,
  checkTopic,
  type ResolvedClientOptions,
  resolveClientOptions,
} from '../resolved-options.js';
import {
  addPartitions,
  alterTopic,
  alterTopicDefaults,
  type ClusterDescription,
  createTopic,
  type CreateTopicOptions,
  deleteTopic,
  describeCluster,
  describeTopics,
  ensureTopic,
  listTopics,
  type TopicChanges,
  type TopicDefaults,
  type TopicDescription,
  type TopicSummary,
} from './topics.js';
import { type RecoveryResult, recoverCluster, recoverPartitions, recoverUnclean } from './unclean-recovery.js';

/** Settings of an `Admin`. */
export interface AdminOptions extends ClientOptions {
  /** Closes the client, so that its calls fail with CLOSED and are not sent again. */
  readonly signal?: AbortSignal | undefined;
}

export interface ReplaceOptions extends ManyMovesOptions {
  /** The replacement node. Default: the same node, with its new data directory. */
  readonly by?: number;
}

/** Options of `Admin.recoverUnclean`. */
export interface RecoverOptions {
  /**
   * Confirms that the replica with the longest log may lead. With 'no-loss', only if it provably has every committed record. 'one-copy'
   * lets a recovery that has begun serve before a second node has a copy.
   */
  readonly allow: 'longest-log' | 'no-loss' | 'one-copy';
  /** Ids of nodes that will not return. Records that only they had are lost too. Default: none. */
  readonly without?: readonly number[];
}

/** Options of `Admin.recoverPartitions`. */
export interface RecoverPartitionsOptions extends Partial<RecoverOptions> {
  /** The topic whose partitions are recovered. Default: all topics. */
  readonly topic?: string;
}

/** Inspects and manages a cluster: topics, partitions, nodes, consumer groups, queues and ACLs. */
export class Admin {
  /** The validated options, with defaults filled in; frozen. */
  readonly options: ResolvedClientOptions;
  readonly #cluster: ClusterClient;
  readonly #forgetSignal: (() => void) | undefined;

  /**
   * Connects on first use.
   * @param runtime for Varve's simulator only
   * @throws VarveError INVALID_ARGUMENT; the signal's reason if it is already aborted
   */
  constructor(options: AdminOptions, runtime?: ClientRuntime) {
    this.options = resolveClientOptions(options, ['signal']);
    checkSignal(options.signal);
    this.#cluster = new ClusterClient(this.options, runtime);
    this.#forgetSignal = options.signal && onAbort(options.signal, () => void this.close());
  }

  /**
   * Lists the nodes, topics and leaders, as known to the first node that answers.
   * @throws VarveError CONNECTION_LOST, WRONG_CLUSTER, CLOSED
   */
  metadata(): Promise<ClusterMetadata> {
    return this.#cluster.fetchMetadata();
  }

  /**
   * Creates a topic; resolves when that is committed. Its partitions have leaders a moment later: producers and consumers wait
   * for that by themselves.
   * @throws VarveError TOPIC_EXISTS, INVALID_TOPIC, NOT_ENOUGH_NODES, INVALID_ARGUMENT; TIMEOUT when the controller has no
   *   leader, CLOSED
   */
  createTopic(name: string, options: CreateTopicOptions = {}): Promise<void> {
    return createTopic(this.#cluster, checkTopic(name), options);
  }

  /**
   * Creates a topic unless it exists. It waits up to `requestTimeoutMs` for enough nodes to join, so a program can call it at every start.
   * An existing topic keeps its partitions, replicas and properties. So it does its settings, if it was altered or is configured on the nodes.
   * @throws VarveError as `createTopic`, but never TOPIC_EXISTS; INVALID_ARGUMENT if any other existing topic lacks a given setting;
   *   UNKNOWN_TOPIC if the topic was deleted at once
   */
  ensureTopic(name: string, options: CreateTopicOptions = {}): Promise<TopicSummary> {
    return ensureTopic(this.#cluster, checkTopic(name), options, this.options.requestTimeoutMs);
  }

  /**
   * Permanently deletes a topic and its records on all nodes; resolves when the deletion is committed. Nodes that are
   * down delete their replicas when they return.
   * @throws VarveError UNKNOWN_TOPIC, TIMEOUT, CLOSED
   */
  deleteTopic(name: string): Promise<void> {
    return deleteTopic(this.#cluster, checkTopic(name));
  }

  /**
   * Changes settings of a topic; resolves when that is committed. Changing `flush`, `segmentBytes` or `indexIntervalBytes` also makes the
   * nodes transfer the topic's leaderships and reopen its logs.
   * @throws VarveError UNKNOWN_TOPIC, INVALID_ARGUMENT, TIMEOUT, CLOSED
   */
  alterTopic(name: string, changes: TopicChanges): Promise<void> {
    return alterTopic(this.#cluster, checkTopic(name), changes);
  }

  /**
   * Changes the default settings of new topics; null removes a default. `describeCluster` returns the defaults.
   * @throws VarveError INVALID_ARGUMENT, UNSUPPORTED_VERSION, TIMEOUT, CLOSED
   */
  alterTopicDefaults(changes: Pick<TopicChanges, keyof TopicDefaults>): Promise<void> {
    return alterTopicDefaults(this.#cluster, changes);
  }

  /**
   * Gives a topic more partitions. Within some seconds producers spread keys over all of them, so records of one key may lie in
   * two partitions.
   * @param partitions the new total
   * @throws VarveError INVALID_ARGUMENT for a decrease; UNKNOWN_TOPIC, NOT_ENOUGH_NODES, TIMEOUT, CLOSED
   */
  addPartitions(name: string, partitions: number): Promise<void> {
    return addPartitions(this.#cluster, checkTopic(name), partitions);
  }

  /** All topics, sorted by name, including every one created before this call. @throws VarveError TIMEOUT, CLOSED */
  listTopics(): Promise<TopicSummary[]> {
    return listTopics(this.#cluster);
  }

  /** Topics, with the replicas and leaders of their partitions. @throws VarveError UNKNOWN_TOPIC, TIMEOUT, CLOSED */
  describeTopics(names: readonly string[]): Promise<TopicDescription[]> {
    return describeTopics(this.#cluster, names.map(checkTopic));
  }

  /**
   * Raises the feature level to the highest that the nodes' builds support, overriding their `featureLevel` option. No node
   * restarts. This cannot be undone.
   * @returns the level, once it is in effect
   * @throws VarveError UNSUPPORTED_VERSION unless every node is connected and supports it; TIMEOUT, CLOSED
   */
  raiseFeatureLevel(): Promise<number> {
    return raiseFeatureLevel(this.#cluster);
  }

  /** The registered nodes and the controller's leader. @throws VarveError TIMEOUT, CLOSED */
  describeCluster(): Promise<ClusterDescription> {
    return describeCluster(this.#cluster);
  }

  /**
   * Looks up the log start ('earliest'), the high watermark ('latest'), or the first record at or after a timestamp
   * (offset −1 if there is none).
   * @throws VarveError UNKNOWN_TOPIC, UNKNOWN_PARTITION, TIMEOUT, CLOSED
   */
  listOffsets(topic: string, partition: number, at: 'earliest' | 'latest' | number): Promise<FoundOffset> {
    const timestamp = at === 'earliest' ? EARLIEST : at === 'latest' ? LATEST : checkOffset('timestamp', at);
    return listOffset(this.#cluster, checkTopic(topic), checkPartition(partition), timestamp);
  }

  /**
   * Finds the offset of a partition's last `count` records by reading them; the log start if there are fewer. Records
   * of aborted transactions are counted too.
   * @throws VarveError INVALID_ARGUMENT, UNKNOWN_TOPIC, UNKNOWN_PARTITION, TIMEOUT, CLOSED
   */
  async offsetOfLast(topic: string, partition: number, count: number): Promise<number> {
    const place = { topic: checkTopic(topic), partition: checkPartition(partition) };
    return offsetOfLast(this.#cluster, place, checkOffset('count', count));
  }

  /**
   * Deletes a partition's records below `beforeOffset` on all replicas, by advancing the log start.
   * @returns the new log start
   * @throws VarveError OFFSET_OUT_OF_RANGE above the high watermark; UNKNOWN_TOPIC, UNKNOWN_PARTITION, TIMEOUT, CLOSED
   */
  async deleteRecords(topic: string, partition: number, beforeOffset: number): Promise<number> {
    const [index, before] = [checkPartition(partition), checkOffset('beforeOffset', beforeOffset)];
    const meant = await this.#cluster.currentTopicId(checkTopic(topic));
    const request = (topicId: string): DeleteRecordsHeader => {
      if (topicId === meant) return [topic, index, before, topicId];
      throw new VarveError(
        'UNKNOWN_TOPIC',
        `topic "${topic}" was deleted and created again; no records of the new topic were deleted`,
      );
    };
    const { header } = await this.#cluster.requestLeader(topic, partition, FrameType.DeleteRecords, request);
    const [logStart] = header;
    if (!Number.isSafeInteger(logStart)) {
      throw new VarveError(
        'PROTOCOL_ERROR',
        `${topic}-${partition}: the delete-records response has no log start offset`,
      );
    }
    return logStart as number;
  }

  /** A node's status. @throws VarveError INVALID_ARGUMENT for an unknown node; TIMEOUT, CLOSED */
  async status(node: number): Promise<NodeStatus> {
    return wholeStatus((header) => this.#cluster.requestNode(node, FrameType.Status, header));
  }

  /**
   * Resolves with the node id of the partition's leader, once that leader has committed a batch in its epoch.
   * @throws VarveError TIMEOUT after requestTimeoutMs; UNKNOWN_TOPIC, UNKNOWN_PARTITION, CLOSED
   */
  async waitForLeader(topic: string, partition: number): Promise<number> {
    await listOffset(this.#cluster, checkTopic(topic), checkPartition(partition), LATEST);
    return this.#cluster.leaderOf(topic, partition);
  }

  /**
   * Asks all nodes about a partition: its replicas, their lag, and advice if something is wrong. Works without a leader.
   * @throws VarveError UNKNOWN_TOPIC, UNKNOWN_PARTITION, CONNECTION_LOST when no node answers, CLOSED
   */
  describePartition(topic: string, partition: number): Promise<PartitionDescription> {
    return describePartition(this.#cluster, checkTopic(topic), checkPartition(partition));
  }

  /**
   * Reassigns a partition to exactly these nodes, with their current data directories. New replicas copy the log before they
   * vote, and the partition stays available. Resolves when the change is committed, after the copy. An accepted move goes on
   * after a failure or abort: call this again to wait for it, or with the present nodes to cancel it.
   * @param nodes ids; a majority of them has to be up from then on
   * @throws VarveError CHANGE_FAILED with what to do (a new node is unreachable, or slower than the load); INVALID_ARGUMENT,
   *   TIMEOUT when there is no leader, UNKNOWN_TOPIC, UNKNOWN_PARTITION, CLOSED; the signal's reason
   */
  moveReplicas(topic: string, partition: number, nodes: readonly number[], options?: MoveOptions): Promise<void> {
    const ids = nodes.map((node) => checkNode(node));
    return moveReplicas(this.#cluster, checkTopic(topic), checkPartition(partition), ids, options);
  }

  /**
   * Replaces a node with `by` in every partition. Without `by`, replaces the node's lost data directory with its current one. The
   * old replicas are ignored if they return. Safe to repeat: finished partitions are skipped.
   * @returns the node's partitions, with an error for each that failed
   * @throws VarveError CONNECTION_LOST when no node answers, INVALID_ARGUMENT, CLOSED; the signal's reason
   */
  replaceNode(node: number, options: ReplaceOptions = {}): Promise<ReplacedPartition[]> {
    const { by = node, ...rest } = options;
    return replaceNode(this.#cluster, checkNode(node), checkNode(by), rest);
  }

  /**
   * Adds a node to the cluster, so that the others connect to it; resolves when that is committed. The node may be
   * started before or after this call, with a peer list that names itself and some of the others.
   * @param address the node's listen address
   * @throws VarveError WRONG_CLUSTER, WRONG_NODE, AUTHENTICATION_FAILED if another node answers there;
   *   UNSUPPORTED_VERSION while nodes run older code; INVALID_ARGUMENT, TIMEOUT, CLOSED
   */
  addNode(node: number, address: BrokerAddress, options: AddNodeOptions = {}): Promise<void> {
    return addNode(this.#cluster, checkNode(node), address, options);
  }

  /**
   * What `balance` would do now. Changes nothing.
   * @throws VarveError CHANGE_FAILED if a node is down and not excluded; INVALID_ARGUMENT, TIMEOUT, CLOSED
   */
  async planBalance(options: BalancePlanOptions = {}): Promise<BalancePlan> {
    checkOptionNames(options, ['exclude']);
    return (await planBalance(this.#cluster, options)).plan;
  }

  /**
   * Spreads each partition over the racks, and evens out the nodes' replicas, bytes and leaders. Partitions stay available. After
   * a failure or an abort, call it again.
   * @returns the changed partitions, with an error for each that failed
   * @throws VarveError as `planBalance`; the signal's reason
   */
  async balance(options: BalanceOptions = {}): Promise<ReplacedPartition[]> {
    checkOptionNames(options, ['exclude', 'throttle', 'parallel', 'signal', 'onPlan', 'onProgress', 'onDone']);
    return balance(this.#cluster, options);
  }

  /**
   * What self-healing is doing, and would do next: docs/guides/self-healing.md. Changes nothing.
   * @throws VarveError TIMEOUT, CLOSED
   */
  describeHealing(): Promise<HealingDescription> {
    return describeHealing(this.#cluster);
  }

  /** Keeps self-healing from starting moves until `resumeHealing`, through restarts and elections. @throws VarveError as `describeHealing` */
  pauseHealing(): Promise<void> {
    return pauseHealing(this.#cluster, true);
  }

  /** Ends the pause of self-healing. @throws VarveError as `describeHealing` */
  resumeHealing(): Promise<void> {
    return pauseHealing(this.#cluster, false);
  }

  /**
   * Moves all replicas off a node, preferring racks without a replica, then the least loaded nodes. New partitions may still be
   * placed on it. The nodes of a list are drained together, and a move fails rather than give one rack the majority of a partition.
   * @returns the node's partitions, with an error for each that failed
   * @throws VarveError TIMEOUT, CLOSED; the signal's reason
   */
  drainNode(node: number | readonly number[], options?: ManyMovesOptions): Promise<ReplacedPartition[]> {
    return drainNode(this.#cluster, checkLeaving(node), options);
  }

  /**
   * Drains a node and, if every move succeeded, removes it from the cluster. It can then be stopped.
   * @throws VarveError as `drainNode`, and as `addNode`
   */
  removeNode(node: number | readonly number[], options?: ManyMovesOptions): Promise<ReplacedPartition[]> {
    return removeNode(this.#cluster, checkLeaving(node), options);
  }

  /**
   * Transfers the leadership of a partition to another of its voters, without the downtime of an election.
   * @returns the new leader: the requested node, unless another one was elected at the same moment
   * @throws VarveError INVALID_ARGUMENT if the node is not a voter, CHANGE_FAILED if it did not take over in time; TIMEOUT, UNKNOWN_TOPIC,
   *   UNKNOWN_PARTITION, CLOSED
   */
  async transferLeadership(topic: string, partition: number, node: number): Promise<number> {
    const request: TransferLeadershipHeader = [checkTopic(topic), checkPartition(partition), checkNode(node)];
    await this.#cluster.requestLeader(topic, partition, FrameType.TransferLeadership, request);
    return this.waitForLeader(topic, partition);
  }

  /**
   * The last resort for a partition whose majority has lost its disks, or may have lost data in a power cut or a restore. Elects
   * the longest available log; acknowledged records missing from it are lost.
   * @returns the first lost offset and the new leader
   * @throws VarveError CHANGE_FAILED when there is a leader, or when a replica that may have more is down and not in
   *   `without`; TIMEOUT, UNKNOWN_TOPIC, UNKNOWN_PARTITION, CLOSED
   */
  async recoverUnclean(
    topic: string,
    partition: number,
    options: RecoverOptions,
  ): Promise<UncleanRecovery & { readonly leader: number }> {
    const { allow, without = [] } = options;
    checkAllow(allow);
    const consent = { allow, without, timeoutMs: this.options.requestTimeoutMs };
    return recoverUnclean(this.#cluster, checkTopic(topic), checkPartition(partition), consent);
  }

  /**
   * Like `recoverUnclean`, for every offline partition of a topic or of the cluster. Without `allow` it is a dry run.
   * @returns one result for each offline partition
   * @throws VarveError INVALID_ARGUMENT, UNKNOWN_TOPIC, CONNECTION_LOST, CLOSED
   */
  async recoverPartitions(options: RecoverPartitionsOptions = {}): Promise<RecoveryResult[]> {
    checkOptionNames(options, ['topic', 'allow', 'without']);
    const { topic, allow, without = [] } = options;
    if (allow !== undefined) checkAllow(allow);
    const timeoutMs = this.options.requestTimeoutMs;
    const consent = { allow: allow ?? 'longest-log', without, dryRun: allow === undefined, timeoutMs };
    if (topic === undefined) return recoverCluster(this.#cluster, async () => (await this.metadata()).topics, consent);
    return recoverPartitions(this.#cluster, [await this.#cluster.topic(checkTopic(topic))], consent);
  }

  /**
   * The names of the native consumer groups, with or without committed offsets.
   * @throws VarveError TIMEOUT, CLOSED
   */
  async consumerNames(): Promise<string[]> {
    return listNames(this.#cluster);
  }

  /**
   * A consumer group's committed offsets, per partition. For the lag, see `describeGroups`.
   * @throws VarveError INVALID_ARGUMENT, TIMEOUT, CLOSED
   */
  async committedPositions(name: string): Promise<(TopicPartition & ConsumerPosition)[]> {
    return listPositions(this.#cluster, checkConsumerName(name));
  }

  /**
   * Deletes a group's committed offsets, so that its next consumer starts afresh. A running consumer continues and commits again.
   * @throws VarveError INVALID_ARGUMENT, TIMEOUT, CLOSED
   */
  async forgetPositions(name: string): Promise<void> {
    await forgetGroup(this.#cluster, { name, protocol: NATIVE_PROTOCOL });
  }

  /**
   * Consumer groups, native ones and those of brokers, with their committed offsets and lag. A partition without a leader is reported
   * after requestTimeoutMs, with an `error`.
   * @param names default: all groups, by name
   * @throws VarveError UNKNOWN_GROUP, INVALID_ARGUMENT, TIMEOUT, CLOSED
   */
  async describeGroups(names?: readonly string[], options: GroupOptions = {}): Promise<GroupDescription[]> {
    return describeGroups(this.#cluster, names, options);
  }

  /**
   * Sets the committed offsets of a group. A `Consumer` that still runs fails at its next commit, with CONSUMER_FENCED. After a
   * TIMEOUT some offsets may have changed: call it again.
   * @throws VarveError OFFSET_OUT_OF_RANGE, UNKNOWN_GROUP, UNKNOWN_TOPIC, UNKNOWN_PARTITION, INVALID_ARGUMENT, all before any
   *   change; GROUP_IN_USE if a broker's group has members; CONSUMER_FENCED if a consumer starts meanwhile, TIMEOUT, CLOSED
   */
  async resetGroup(name: string, options: ResetGroupOptions): Promise<OffsetReset[]> {
    return resetGroup(this.#cluster, name, options);
  }

  /**
   * Deletes the committed offsets of a group of any protocol, like `forgetPositions`. The group must exist.
   * @throws VarveError UNKNOWN_GROUP, GROUP_IN_USE, INVALID_ARGUMENT, TIMEOUT, CLOSED
   */
  async deleteGroup(name: string, options: GroupOptions = {}): Promise<void> {
    await deleteGroup(this.#cluster, name, options);
  }

  /**
   * Users, ACL rules, permissions, virtual hosts and policies, without secrets: docs/reference/access.md. Entries from files and
   * flags come from the node that answers.
   * @throws VarveError NOT_AUTHORIZED, TIMEOUT, CLOSED
   */
  describeAccess(): Promise<AccessDescription> {
    return describeAccess(this.#cluster);
  }

  /**
   * Makes all of the changes, in order, or none. Resolves when they are in effect on every node that is reachable.
   * @throws VarveError INVALID_ARGUMENT, NOT_AUTHORIZED, TIMEOUT, CLOSED
   */
  changeAccess(changes: readonly AccessChange[]): Promise<void> {
    return changeAccess(this.#cluster, changes);
  }

  /** Lists the client connections of all live nodes, except HTTP ones. @throws VarveError NOT_AUTHORIZED, TIMEOUT, CLOSED */
  listConnections(): Promise<ConnectionDescription[]> {
    return listConnections(this.#cluster);
  }

  /**
   * Closes a client's connection. Most clients reconnect.
   * @returns false if it was not open
   * @throws VarveError INVALID_ARGUMENT, NOT_AUTHORIZED, TIMEOUT, CLOSED
   */
  closeConnection(id: string): Promise<boolean> {
    return closeConnection(this.#cluster, id);
  }

  /** The consumers of all queues, with their unacknowledged counts. @throws VarveError NOT_AUTHORIZED, TIMEOUT, CLOSED */
  async listConsumers(): Promise<ConsumerDescription[]> {
    return (await activityOf(this.#cluster, 'consumers')).map(([consumer, node]) => ({ ...consumer, node }));
  }

  /** The members of one or all of the brokers' consumer groups. @throws VarveError NOT_AUTHORIZED, TIMEOUT, CLOSED */
  listGroupMembers(group?: string): Promise<MemberActivity[]> {
    return listMembers(this.#cluster, group);
  }

  /** The exchanges of all virtual hosts. @throws VarveError NOT_AUTHORIZED, TIMEOUT, CLOSED */
  listExchanges(): Promise<ExchangeDescription[]> {
    return listRouting(this.#cluster, 'exchanges');
  }

  /** All bindings except the implicit ones of the default exchange. @throws VarveError NOT_AUTHORIZED, TIMEOUT, CLOSED */
  listBindings(): Promise<BindingDescription[]> {
    return listRouting(this.#cluster, 'bindings');
  }

  /** The open transactions of Kafka producers. @throws VarveError NOT_AUTHORIZED, TIMEOUT, CLOSED */
  async listTransactions(): Promise<TransactionActivity[]> {
    return (await activityOf(this.#cluster, 'transactions')).map(([transaction]) => transaction);
  }

  /**
   * Measures the rates of all topics, queues and connections over `intervalMs`.
   * @throws VarveError INVALID_ARGUMENT, NOT_AUTHORIZED, TIMEOUT, CLOSED
   */
  async measureRates(intervalMs = 1000): Promise<Rates[]> {
    return measureRates(this.#cluster, checkOffset('intervalMs', intervalMs));
  }

  /**
   * Creates a queue. In a virtual host other than "/", its name is "@VHOST/NAME".
   * @returns false if it existed
   * @throws VarveError INVALID_ARGUMENT, also if it exists with other settings; UNKNOWN_QUEUE if the cluster has no queues
   */
  createQueue(name: string, options: CreateQueueOptions = {}): Promise<boolean> {
    return changeQueue(this.#cluster, ['create', name, options]);
  }

  /**
   * Deletes a queue with its messages.
   * @returns the number of ready messages that were deleted
   * @throws VarveError UNKNOWN_QUEUE, QUEUE_IN_USE, QUEUE_NOT_EMPTY
   */
  async deleteQueue(
    name: string,
    options: { readonly ifUnused?: boolean; readonly ifEmpty?: boolean } = {},
  ): Promise<number> {
    checkOptionNames(options, ['ifUnused', 'ifEmpty']);
    return changeQueue(this.#cluster, ['delete', name, Boolean(options.ifUnused), Boolean(options.ifEmpty)]);
  }

  /**
   * Stores one message in a queue, on a majority of its replicas. The request is not retried.
   * @throws VarveError UNKNOWN_QUEUE, INVALID_ARGUMENT, DISK_FULL; OVERLOADED if the queue is full; OUTCOME_UNKNOWN
   */
  publishToQueue(name: string, message: QueuePublication): Promise<void> {
    return publishToQueue(this.#cluster, name, message);
  }

  /** The number of Raft groups that hold the queues. @throws VarveError UNKNOWN_QUEUE if the cluster has no queues; TIMEOUT, CLOSED */
  queueShards(): Promise<number> {
    return queueShards(this.#cluster);
  }

  /**
   * Raises the number of queue shards. New queues are spread over all of them; existing ones stay where they are.
   * @param shards the new total, up to 256
   * @throws VarveError INVALID_ARGUMENT for a decrease; UNKNOWN_QUEUE, UNSUPPORTED_VERSION, NOT_ENOUGH_NODES, TIMEOUT, CLOSED
   */
  async addQueueShards(shards: number): Promise<void> {
    await queueShards(this.#cluster, checkOffset('shards', shards));
  }

  /** Closes the client's connections. */
  async close(): Promise<void> {
    this.#forgetSignal?.();
    this.#cluster.close();
  }

  /** Calls `close`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

function checkAllow(allow: unknown): void {
  if (allow === 'longest-log' || allow === 'no-loss' || allow === 'one-copy') return;
  throw new VarveError(
    'INVALID_ARGUMENT',
    `invalid allow ${String(allow)}: expected 'longest-log', 'no-loss' or 'one-copy'`,
  );
}

function checkLeaving(node: number | readonly number[]): number | number[] {
  return Array.isArray(node) ? node.map((each) => checkNode(each)) : checkNode(node as number);
}
