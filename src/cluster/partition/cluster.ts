/**
 * `node.cluster`: metadata and administration for code in the node's process. It acts with the node's rights, over the
 * connections that nodes have among themselves, so it needs no address and no credentials.
 */
import { setMaxListeners } from 'node:events';
import { copyOfData } from '../../concurrency/data-copy.js';
import { requireSettings } from '../topic-differences.js';
import { REPEATED_ON_NODE } from '../../concurrency/repeated-errors.js';
import { backoffMs, CALL_BACKOFF } from '../../concurrency/backoff.js';
import { type AbortOptions, unlessAborted } from '../../concurrency/abort.js';
import { ChangeNumbers } from '../../concurrency/change-numbers.js';
import { NO_CLIENT, type Origin, pinId, refuseIfAbandoned, requireAwaited } from '../../concurrency/change-origin.js';
import type { ControllerCommand } from '../../controller/commands.js';
import { type Environment, sleep } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import { checkInteger, checkOptionNames } from '../../errors/arguments.js';
import type { Member } from '../../raft/types.js';
import { retry, timeoutError } from '../../concurrency/retry.js';
import { type AssignReplicasReplyHeader, FrameType } from '../../rpc/protocol.js';
import { shown } from '../../errors/shown.js';
import type { ControlPlane } from '../control/control-plane.js';
import { checkOwnCommand, checkReplicas } from '../control/controller-commands.js';
import { unknownTopic } from '../control/known-topics.js';
import { whenOpened } from '../control/opened-replicas.js';
import type { ResolvedNodeOptions } from '../node-options.js';
import { Watchers } from '../replica/watchers.js';
import type { PartitionStatus } from '../status.js';
import {
  alterCommand,
  type CreateTopicOptions,
  createCommand,
  defaultsCommand,
  type TopicChanges,
  type TopicDefaults,
} from '../topic-commands.js';
import { replyOf } from '../moves/mover.js';
import { packMembers } from '../wire/founding.js';
import { AppendGroup } from './append-group.js';
import { timeoutOf } from './arguments.js';
import { type ClusterView, LiveClusterView, type TopicView } from './cluster-view.js';
import { Compressor } from './compression-queue.js';
import { FetchSession } from './fetch-session.js';
import { ForwardedPartition } from './forwarded-partition.js';
import { Forwarder, type ForwarderHost } from './forwarder.js';
import { LocalPartition, type PartitionHost } from './local-partition.js';
import { growShards, type ShardRule } from './shard-growth.js';
import { allowLongestLog } from './unclean-election.js';

/** Options for calls of `node.cluster` that are retried through elections. */
export interface RetryOptions extends AbortOptions {
  /** After this long the call fails with TIMEOUT, and may still take effect. Default 30,000 ms. */
  readonly timeoutMs?: number;
  /** The client that waits for a change. Once it has gone, the call fails with CHANGE_FAILED. Default `NO_CLIENT`. @internal */
  readonly origin?: Origin | undefined;
}

const RETRY_OPTIONS = ['timeoutMs', 'signal', 'origin'];

const originIn = ({ origin = NO_CLIENT }: RetryOptions): Origin => origin;

export interface ClusterParts
  extends Omit<PartitionHost, 'stateOf' | 'isDeleted' | 'closing' | 'compressor' | 'compressionOf'>,
    Omit<ForwarderHost, 'nodes'> {
  readonly options: ResolvedNodeOptions;
  readonly plane: ControlPlane;
  readonly codecFor: Compressor['codecFor'];
}

/** How long a replica move waits for a target node to connect, since the node may have just started. */
const ABSENT_MAX_MS = 10_000;
/** How long a reassignment waits to learn a partition's size from its leader. */
const SIZE_MS = 1000;

/** The cluster that a node belongs to: docs/reference/broker-api.md. Its promises reject with CLOSED when the node stops. */
export class Cluster {
  readonly #environment: Environment;
  readonly #plane: ControlPlane;
  readonly #self: Member;
  readonly #options: ResolvedNodeOptions;
  readonly #host: PartitionHost;
  readonly #view: LiveClusterView;
  readonly #forwarder: Forwarder;
  readonly #watchers = new Watchers();
  /** The local partition handles, keyed by the partition's `Watchers` object, which lives as long as the topic. */
  readonly #local = new WeakMap<Watchers, LocalPartition>();
  readonly #forwarded = new WeakMap<LocalPartition, ForwardedPartition>();
  readonly #closing = new AbortController();
  readonly #changes: ChangeNumbers;

  /** @internal */
  constructor(parts: ClusterParts) {
    const { plane } = parts;
    this.#environment = parts.environment;
    this.#changes = new ChangeNumbers(parts.environment);
    this.#plane = plane;
    this.#options = parts.options;
    this.#self = { id: parts.identity.nodeId, directory: parts.identity.directoryId };
    this.#host = {
      ...parts,
      closing: this.#closing.signal,
      compressor: new Compressor(parts.environment, parts.codecFor),
      compressionOf: (topic) => plane.topics.get(topic)?.partitionSettings.compression ?? 'producer',
      stateOf: (topic, topicId, index) => plane.stateOf(topic, topicId, index),
      isDeleted: (topicId) => plane.controller.state.isDeleted(topicId),
    };
    this.#view = new LiveClusterView(parts.options, plane);
    this.#forwarder = new Forwarder({ ...parts, nodes: () => plane.nodes });
    // Lift the listener limit, since each call that waits to retry adds one.
    setMaxListeners(0, this.#closing.signal);
  }

  /** Nodes, topics, leaders and in-sync replicas. */
  get view(): ClusterView {
    return this.#view;
  }

  /**
   * Calls back after `view` has changed. One call may cover several changes, or none.
   * @returns a function that ends the watch
   */
  watch(onChange: () => void): () => void {
    return this.#watchers.addDeferred(onChange);
  }

  /** Resolves when `view` shows every change of topics and nodes that any node completed before this call. @throws VarveError TIMEOUT */
  sync(options: RetryOptions = {}): Promise<void> {
    return this.#retry('the controller', options, () => this.#plane.controller.queryTopics(() => {}));
  }

  /**
   * Like `sync`, for a client's request to change these topics. Call it as soon as the request arrives.
   * @returns a function that throws CHANGE_FAILED for a topic that was deleted and created again since this call @internal
   */
  async syncFor(names: readonly string[], options: RetryOptions = {}): Promise<(name: string) => void> {
    const pin = (name: string): (() => void) =>
      pinId(`topic ${JSON.stringify(name)}`, () => this.#plane.topics.get(name)?.topicId);
    const pins = new Map(names.map((name) => [name, pin(name)]));
    await this.sync(options);
    return (name) => pins.get(name)?.();
  }

  /** An id that no other producer of this cluster gets. @throws VarveError TIMEOUT */
  newProducerId(options: RetryOptions = {}): Promise<number> {
    return this.#retry('a producer id', options, () => this.#plane.producerIds.take());
  }

  /** Creates a fetch session, which long-polls many partitions at once. */
  fetchSession<Key = unknown>(): FetchSession<Key> {
    return new FetchSession(this.#environment);
  }

  /** @see AppendGroup @internal */
  appendGroup(acks: 0 | 1 | -1, parts: number, timeoutMs: number): AppendGroup {
    return new AppendGroup(acks, parts, this.#environment.monotonic() + timeoutMs);
  }

  /**
   * Tells the leader of a partition that readers are being sent to its followers. For ten minutes it then announces each commit to
   * them at once. Otherwise that begins about two heartbeats after a follower's reader has reached the end. Does nothing on another node.
   * @throws VarveError UNKNOWN_TOPIC, UNKNOWN_PARTITION
   */
  expectFollowerReads(topic: string, index: number): void {
    const replica = this.#host.partitions.find(this.localPartition(topic, index).topicId, index);
    if (replica?.isLeader) replica.host.expectFollowerReads(replica);
  }

  /**
   * Creates a topic, with dense offsets unless `offsets` says otherwise. Resolves when `view` shows it; its partitions have
   * leaders a moment later.
   * @returns the topic id
   * @throws VarveError TOPIC_EXISTS, INVALID_TOPIC, INVALID_ARGUMENT, NOT_ENOUGH_NODES, UNSUPPORTED_VERSION, TIMEOUT
   */
  async createTopic(name: string, topic: CreateTopicOptions = {}, options: RetryOptions = {}): Promise<string> {
    const topicId = this.#environment.randomBytes(16).toString('hex');
    await this.#submit(options, async () =>
      createCommand(name, topicId, { ...topic, offsets: topic.offsets ?? 'dense' }),
    );
    return topicId;
  }

  /**
   * Creates a topic unless it exists. Every node may call it at its start: it waits up to `timeoutMs` for enough nodes to join. An existing
   * topic keeps its partitions, replicas and properties. So it does its settings, if it was altered or is configured on the nodes.
   * @throws VarveError as `createTopic`, but never TOPIC_EXISTS; INVALID_ARGUMENT if any other existing topic lacks a given setting;
   *   UNKNOWN_TOPIC if it was deleted at once
   */
  async ensureTopic(name: string, given: CreateTopicOptions = {}, options: RetryOptions = {}): Promise<TopicView> {
    const topic = copyOfData(given);
    const found = await this.createIfMissing(name, topic, options);
    const record = this.#plane.controller.state.topicOf(found.topicId);
    if (record !== undefined) requireSettings(record, topic);
    return found;
  }

  /** Like `ensureTopic`, but an existing topic may have any settings. @internal */
  async createIfMissing(name: string, topic: CreateTopicOptions, options: RetryOptions): Promise<TopicView> {
    if (!this.#view.isCurrent) await this.sync(options);
    if (this.#view.topic(name) === undefined) {
      const when = ({ code }: VarveError): boolean => code === 'NOT_ENOUGH_NODES';
      const policy = { when, timeoutMs: timeoutOf(options), signal: this.#closing.signal };
      await retry(this.#environment, policy, () => this.createTopic(name, topic, options)).catch((error: unknown) => {
        if (!(error instanceof VarveError && error.code === 'TOPIC_EXISTS')) throw error;
        return this.sync(options);
      });
    }
    const found = this.#view.topic(name);
    if (found === undefined) throw new VarveError('UNKNOWN_TOPIC', `topic "${name}" was deleted`);
    return found;
  }

  /** @see growShards @internal */
  growShards(topic: string, rule: ShardRule): void {
    const addShards = (topicId: string, shards: number): Promise<void> =>
      this.#submit({}, async () => ({ type: 'add-shards', topicId, shards }));
    const staysEmpty = (node: number): boolean => this.#plane.controller.state.staysEmpty(node);
    const { onEvent } = this.#options;
    growShards(
      {
        environment: this.#environment,
        view: this.#view,
        closing: this.#closing.signal,
        staysEmpty,
        addShards,
        onEvent,
      },
      topic,
      rule,
    );
  }

  /** The highest feature level that every node is known to support, even one that is down. @internal */
  get begunLevel(): number {
    return this.#plane.controller.state.begunLevel;
  }

  /**
   * Like `begunLevel`, but higher as soon as all nodes have announced a higher level. So a new cluster has its final level at once.
   * @internal
   */
  get commonLevel(): number {
    return this.#plane.controller.commonLevel;
  }

  /** Whether this node has left replication until its restart, because its disk has failed. @internal */
  get hasDiskFailed(): boolean {
    return this.#host.hasDiskFailed();
  }

  /** Changes settings and properties; null removes one. @throws VarveError UNKNOWN_TOPIC, INVALID_ARGUMENT, UNSUPPORTED_VERSION, TIMEOUT */
  alterTopic(name: string, changes: TopicChanges, options: RetryOptions = {}): Promise<void> {
    return this.#submit(options, async () => alterCommand(await this.#idOf(name, options), changes));
  }

  /**
   * Changes `view.topicDefaults`; null removes one. Existing topics keep their settings.
   * @throws VarveError INVALID_ARGUMENT, UNSUPPORTED_VERSION, TIMEOUT
   */
  alterTopicDefaults(changes: Pick<TopicChanges, keyof TopicDefaults>, options: RetryOptions = {}): Promise<void> {
    return this.#submit(options, async () => defaultsCommand(changes));
  }

  /**
   * Adds partitions to a topic.
   * @param partitions the new total
   * @param options `assignments`: as in `CreateTopicOptions`, for the new partitions
   * @throws VarveError UNKNOWN_TOPIC, INVALID_ARGUMENT, NOT_ENOUGH_NODES, TIMEOUT
   */
  addPartitions(
    name: string,
    partitions: number,
    { assignments, ...options }: RetryOptions & Pick<CreateTopicOptions, 'assignments'> = {},
  ): Promise<void> {
    return this.#submit(options, async () => ({
      type: 'add-partitions',
      topicId: await this.#idOf(name, options),
      partitions,
      ...(assignments !== undefined && { assignments }),
    }));
  }

  /** Deletes a topic and its records. @throws VarveError UNKNOWN_TOPIC, TIMEOUT */
  deleteTopic(name: string, options: RetryOptions = {}): Promise<void> {
    return this.#submit(options, async () => ({ type: 'delete-topic', topicId: await this.#idOf(name, options) }));
  }

  /**
   * Makes another voter the leader of a partition. Resolves when `view` shows that.
   * @throws VarveError INVALID_ARGUMENT if the node is not a voter; CHANGE_FAILED, UNKNOWN_TOPIC, UNKNOWN_PARTITION, TIMEOUT
   */
  async transferLeadership(topic: string, index: number, node: number, options: RetryOptions = {}): Promise<void> {
    checkInteger('node', node, 1);
    const local = this.localPartition(topic, index);
    const partition = this.forwardedPartition(local);
    await this.#retry(local.name, options, async () => {
      if (partition.leader === node) return;
      if (originIn(options) !== NO_CLIENT) await partition.offsetFor('end');
      await requireAwaited(this.#environment, originIn(options));
      if (partition.isRemote) await partition.request(FrameType.TransferLeadership, [topic, index, node]);
      else await local.replica.transferLeadership(node);
      if (partition.leader !== node) throw new VarveError('NOT_LEADER', `node ${node} does not lead yet`);
    });
  }

  /**
   * Makes these nodes the replicas of a partition. New ones copy the log first, so this takes as long as that does; `timeoutMs`
   * limits only the wait for a leader. An accepted move goes on if the call fails or is aborted: ask for the old replicas to go back.
   * @throws VarveError INVALID_ARGUMENT, CHANGE_FAILED, UNKNOWN_TOPIC, UNKNOWN_PARTITION, TIMEOUT; the signal's reason
   */
  async moveReplicas(
    topic: string,
    index: number,
    nodes: readonly number[],
    options: RetryOptions & AbortOptions = {},
  ): Promise<void> {
    if (!Array.isArray(nodes))
      throw new VarveError('INVALID_ARGUMENT', `invalid nodes ${shown(nodes)}: expected an array of node ids`);
    const local = this.localPartition(topic, index);
    const partition = this.forwardedPartition(local);
    let isWaiting = false;
    const step = async (): Promise<AssignReplicasReplyHeader> => {
      const members = await this.#plane.controller.query(() => nodes.map((node) => this.#memberOf(node)));
      if (!partition.isRemote)
        return replyOf(await this.#plane.mover.request(local.replica, members, 0, isWaiting, NO_CLIENT));
      const { header } = await partition.request(FrameType.AssignReplicas, [
        topic,
        index,
        packMembers(members),
        0,
        isWaiting,
      ]);
      return header as AssignReplicasReplyHeader;
    };
    let movedAt = this.#environment.monotonic();
    for (let attempt = 0; ; attempt++) {
      const [isDone, obstacle, isStored = false] = await this.#retry(local.name, options, step);
      if (isDone) return;
      isWaiting = isStored;
      const now = this.#environment.monotonic();
      if (obstacle === '') movedAt = now;
      else if (now - movedAt > ABSENT_MAX_MS) throw new VarveError('CHANGE_FAILED', `${local.name}: ${obstacle}`);
      await sleep(this.#environment, backoffMs(CALL_BACKOFF, attempt), this.#closing.signal);
    }
  }

  /**
   * Starts a replica move that the cluster finishes by itself, through restarts and elections. `view.reassignments` lists it until
   * then. It waits for target nodes that are down.
   * @param nodes the new replicas, with the preferred leader first; null cancels the move in progress, if there is one
   * @throws VarveError CHANGE_FAILED if a new replica's disk lacks room; INVALID_ARGUMENT, UNKNOWN_TOPIC, UNKNOWN_PARTITION,
   *   UNSUPPORTED_VERSION, TIMEOUT
   */
  async reassign(
    topic: string,
    index: number,
    nodes: readonly number[] | null,
    options: RetryOptions = {},
  ): Promise<void> {
    if (nodes !== null) checkReplicas(nodes);
    const topicId = await this.#idOf(topic, options);
    this.#plane.topicIdOf(topic, checkInteger('partition', index, 0));
    for (const node of nodes ?? []) this.#memberOf(node);
    // During a move, the replicas include partial copies.
    const current = this.#plane.controller.state.moves.requestOf({ topicId, partition: index });
    const from = current?.from ?? this.#plane.stateOf(topic, topicId, index).replicas;
    const receivers = (nodes ?? []).filter((node) => !from.includes(node));
    const bytes = receivers.length > 0 ? await this.#sizeOf(topic, index) : 0;
    await this.#plane.mover.room.require(receivers, { topic, topicId, partition: index, sizeBytes: bytes });
    const sized = bytes > 0;
    const details = { reason: 'reassignment', receivers, bytes } as const;
    const command = {
      type: 'reassign',
      topicId,
      partition: index,
      from,
      to: nodes,
      ...(sized && { details }),
    } as const;
    await this.#change(command, options);
    await this.sync({ ...options, origin: NO_CLIENT });
  }

  /**
   * Runs one unclean election: the reachable voter with the longest log becomes leader of a leaderless partition.
   * **This can lose acknowledged records**: see "Unclean recovery" in docs/guides/troubleshooting.md. Resolves when
   * `view` shows a leader.
   * @throws VarveError NOT_ENOUGH_NODES unless a majority of the voters is reachable; UNKNOWN_TOPIC, UNKNOWN_PARTITION,
   *   TIMEOUT
   */
  async electUnclean(topic: string, index: number, options: RetryOptions = {}): Promise<void> {
    const local = this.localPartition(topic, index);
    await this.#retry(local.name, options, async () => {
      if (local.leader !== 0) return;
      const { replicas } = this.#plane.stateOf(topic, local.topicId, index);
      await requireAwaited(this.#environment, originIn(options));
      await allowLongestLog(local, replicas, this.#self.id, this.#forwarder);
      throw new VarveError('NOT_LEADER', 'no leader has been elected yet');
    });
  }

  /** Submits a command to the controller, which applies it at most once. @internal */
  async submit(command: ControllerCommand, origin = NO_CLIENT): Promise<void> {
    await this.#change(command, { origin });
  }

  /** @throws VarveError UNKNOWN_TOPIC, UNKNOWN_PARTITION @internal */
  localPartition(topic: string, index: number): LocalPartition {
    const topicId = this.#plane.topicIdOf(topic, checkInteger('partition', index, 0));
    const watchers = this.#host.partitions.watchers.of(topicId, index);
    let partition = this.#local.get(watchers);
    if (partition === undefined) {
      partition = new LocalPartition(this.#host, topic, topicId, index);
      this.#local.set(watchers, partition);
    }
    return partition;
  }

  /** @internal */
  forwardedPartition(local: LocalPartition): ForwardedPartition {
    let partition = this.#forwarded.get(local);
    if (partition === undefined) {
      partition = new ForwardedPartition(local, this.#forwarder, this.#view.nodeId);
      this.#forwarded.set(local, partition);
    }
    return partition;
  }

  /** @internal */
  get forwarder(): Forwarder {
    return this.#forwarder;
  }

  /** Aborted, with CLOSED, when the node stops. @internal */
  get closing(): AbortSignal {
    return this.#closing.signal;
  }

  /** Resolves when this node has opened its replicas of the partitions that a command created. @internal */
  whenOpened(command: ControllerCommand): Promise<void> {
    return whenOpened({ ...this.#host, self: this.#self, plane: this.#plane }, command);
  }

  /** Called when a partition's leader or replicas have changed. @internal */
  partitionChanged(topicId: string, index: number): void {
    this.#view.invalidate(topicId);
    this.#host.partitions.watchers.notify(topicId, index);
    this.#watchers.notify();
  }

  /** Called when topics or nodes have changed in the controller's state. @internal */
  stateChanged(): void {
    this.#watchers.notify();
  }

  /** Called when a connection to a peer has begun or ended, which may concern any partition. @internal */
  linksChanged(): void {
    this.#forwarder.dropDisconnected();
    this.#view.invalidate(undefined);
    this.#host.partitions.watchers.notifyAll();
    this.#watchers.notify();
  }

  /** Call this after the node's links were closed. @internal */
  close(): void {
    this.#closing.abort(new VarveError('CLOSED', 'this node is shutting down'));
    this.linksChanged();
  }

  #memberOf(id: number): Member {
    const node = this.#plane.controller.state.nodes.find((each) => each.id === id);
    if (node === undefined) throw new VarveError('INVALID_ARGUMENT', `node ${shown(id)} is not in the cluster`);
    return { id, directory: node.directory };
  }

  /** A partition's size; 0 if its leader does not tell. The leader checks for room again before the copy begins. */
  async #sizeOf(topic: string, index: number): Promise<number> {
    const local = this.localPartition(topic, index);
    const partition = this.forwardedPartition(local);
    if (partition.leader === 0) return 0;
    if (!partition.isRemote) return local.replica.log.sizeBytes;
    const reply = await partition.request(FrameType.DescribeReplica, [topic, index], SIZE_MS).catch(() => undefined);
    return (reply?.header[1] as PartitionStatus | null | undefined)?.sizeBytes ?? 0;
  }

  async #idOf(name: string, options: RetryOptions): Promise<string> {
    const refuseReplaced = await this.syncFor([name], options);
    // Only a client's request is refused if the topic was replaced meanwhile. A call in this process means whichever topic has the name
    // now.
    if (originIn(options) !== NO_CLIENT) refuseReplaced(name);
    const topic = this.#plane.topics.get(name);
    if (topic === undefined) throw unknownTopic(name);
    return topic.topicId;
  }

  async #submit(options: RetryOptions, build: () => Promise<ControllerCommand>): Promise<void> {
    const command = checkOwnCommand(await build());
    await this.#change(command, options);
    // The change is made, so it no longer matters whether the client waits.
    await this.sync({ ...options, origin: NO_CLIENT });
    await this.whenOpened(command);
  }

  /**
   * Submits a command to the controller. All retries carry one identity, the client's or else this node's, so it is applied at most once.
   */
  #change(command: ControllerCommand, options: RetryOptions): Promise<unknown> {
    checkOptionNames(options, RETRY_OPTIONS);
    const origin = originIn(options);
    // The abort signal must also end the call while it is queued behind too many other changes (`CHANGE_WINDOW`).
    return unlessAborted(options, () =>
      this.#changes.run((idAt) => {
        const changeId = origin.changeId ?? idAt(Math.floor(this.#environment.now()));
        return this.#retry('the controller', options, () => this.#plane.controller.submit(command, origin, changeId));
      }),
    );
  }

  async #retry<T>(what: string, options: RetryOptions, attempt: () => Promise<T>): Promise<T> {
    checkOptionNames(options, RETRY_OPTIONS);
    const timeoutMs = timeoutOf(options);
    const when = ({ code }: VarveError): boolean => REPEATED_ON_NODE.has(code) && !options.signal?.aborted;
    const timedOut = (cause: VarveError): VarveError => timeoutError(what, timeoutMs, cause);
    const policy = { when, timeoutMs, timedOut, signal: this.#closing.signal };
    const attemptIfAwaited = (): Promise<T> => {
      refuseIfAbandoned(originIn(options));
      return attempt();
    };
    return unlessAborted(options, () => retry(this.#environment, policy, attemptIfAwaited));
  }
}
