/**
 * Serves one client's connection. Replies are sent as they become ready, not in request order. Appends of one
 * connection to one partition take effect in the order in which they were sent.
 *
 * Memory is bounded. Reading stops while too many bytes of produce requests are unanswered, while a log that the client
 * wrote to throttles producers, and while the client does not read its replies. Waiting requests are limited in number
 * and size, and so is the work in one event-loop turn: request-queue.ts.
 *
 * A session checks the ACLs and translates frames. `Partition` implements appends and reads.
 */

import type { Operation } from '../../access/access-rules.js';
import type { SessionAccess } from '../../access/session-access.js';
import { internalRefusal } from '../../controller/internal-topics.js';
import type { PositionAnswer, PositionState, PositionsCommand } from '../../controller/position-state.js';
import type { Environment } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import type { RunningMachine } from '../../machine/running-machine.js';
import { type Connection, Hold } from '../../rpc/connection.js';
import type { Frame } from '../../rpc/frame.js';
import type { Refusals } from '../../rpc/listener.js';
import { pageOf, rowPlace } from '../../rpc/pages.js';
import {
  CHANGES,
  type DeleteRecordsReplyHeader,
  type EndOfEpochReplyHeader,
  type EndTransactionReplyHeader,
  FrameType,
  type ListOffsetsReplyHeader,
  type ListPositionsReplyHeader,
  type MetadataReplyHeader,
  type ProduceReplyHeader,
  type StatusPlace,
  type StatusReplyHeader,
} from '../../rpc/protocol.js';
import { NO_CLIENT, type Origin, requireAwaited } from '../../concurrency/change-origin.js';
import { Pacer } from '../../concurrency/scheduler.js';
import { SerialQueue } from '../../concurrency/serial-queue.js';
import { CONTROLLER_TOPIC, POSITIONS_TOPIC } from '../../conventions/topic-name.js';
import { askMachine } from '../control/controller.js';
import type { MetadataPage } from '../control/metadata.js';
import type { ProducerIds } from '../control/producer-ids.js';
import type { GroupStore } from '../group-store.js';
import type { Channels } from '../machine/channels.js';
import type { MachineHandles } from '../machine/machine-handles.js';
import type { LocalPartition } from '../partition/local-partition.js';
import { ProduceRequest } from '../replica/produce-request.js';
import {
  commitPositionsHeader,
  consumerNameHeader,
  deleteRecordsHeader,
  endOfEpochHeader,
  endTransactionHeader,
  listOffsetsHeader,
  listPositionsHeader,
  metadataHeader,
  produceHeader,
  statusHeader,
} from '../wire/request-headers.js';
import { BACKUP_REQUESTS } from './backup-requests.js';
import { originOf } from './change-requests.js';
import { CONTROLLER_REQUESTS, type ControllerRequestHost } from './controller-requests.js';
import { FetchRequests } from './fetch-requests.js';
import { serveBrokerGroups } from './group-requests.js';
import { REPLICA_REQUESTS, type ReplicaRequestHost } from './replica-requests.js';
import type { RequestLatencies } from './request-latencies.js';
import { REFUSAL_STEPS, RequestQueue } from './request-queue.js';

export interface SessionHost extends Omit<ReplicaRequestHost, 'shownReplica'>, Omit<ControllerRequestHost, 'access'> {
  readonly clientMaxInflightBytes: number;
  readonly environment: Environment;
  /** @throws VarveError UNKNOWN_TOPIC, UNKNOWN_PARTITION */
  partition(topic: string, index: number): LocalPartition;
  metadata(topics: readonly string[] | null, page: MetadataPage): MetadataReplyHeader;
  /** Whether this node knows the partition under this topic name and id. */
  hasPartition(topic: string, topicId: string, partition: number): boolean;
  isDeleted(topicId: string): boolean;
  /** @see TopicView.isInternal */
  isInternal(topic: string): boolean;
  /** One page of the node's status. */
  statusFrom(place: StatusPlace | undefined): StatusReplyHeader;
  /** The first page of the status, after a test of the disk and the connections. */
  probedStatus(): Promise<StatusReplyHeader>;
  readonly producerIds: ProducerIds;
  readonly positions: RunningMachine<PositionState>;
  readonly memory: { readonly alarm: string | undefined };
  readonly machines: MachineHandles;
  readonly channels: Channels;
  /** The node that forwards its calls over this connection; 0 for a client's connection. */
  readonly forwardingNode: number;
  /** @see Node.refusal */
  refusal(): VarveError | undefined;
  readonly groupStores: ReadonlyMap<string, GroupStore>;
  /** Counts refused requests. */
  readonly refusals: Refusals;
  readonly latencies: RequestLatencies;
  /** Called on a broken invariant, after which the node must stop. */
  onFatal(error: unknown): void;
}

/** Group names per reply. Even the longest names then fit in a frame. */
const POSITION_NAMES_MAX = 1000;
/** Per-client limit on waiting fetches, and separately on other requests. */
const MAX_WAITING = 1024;
/** Per-client limit on the header bytes of waiting requests. Decoded, they take many times as much. */
const MAX_WAITING_BYTES = 2 * 1024 * 1024;
/** The bytes charged for each produce request in addition to its own size, to account for its bookkeeping. */
const REQUEST_BYTES = 1024;
/** Per-client limit on waiting table requests, and the charge for each besides its size. A handle's watches and largest write fit. */
const TABLE_CALLS = { bytes: 32 * 1024 * 1024, callBytes: 200 * 1024 };
const DEFAULT_PRODUCE_TIMEOUT_MS = 30_000;

export class ClientSession {
  readonly #connection: Connection;
  readonly #host: SessionHost;
  readonly #access: SessionAccess;
  /** The host that serves requests about replicas and topics. */
  readonly #adminHost: ReplicaRequestHost & ControllerRequestHost;
  readonly #throttledBy = new Set<LocalPartition>();
  readonly #fetches: FetchRequests;
  readonly #maxWaiting: number;
  /** The queue that paces a client's requests. Undefined for a node, which forwards the requests of many clients that it has paced itself. */
  readonly #queue: RequestQueue | undefined;
  /** Timestamp lookups run one at a time, since each may decompress a batch. */
  readonly #timestampLookups = new SerialQueue();
  #waitingBytes = 0;
  #inflightBytes = 0;
  #tableBytes = 0;
  /** Counts pending requests other than produces and single fetches. */
  #waitingRequests = 0;

  constructor(connection: Connection, host: SessionHost, access: SessionAccess, maxWaiting = MAX_WAITING) {
    this.#maxWaiting = maxWaiting;
    this.#connection = connection;
    this.#host = host;
    this.#access = access;
    this.#adminHost = {
      access,
      environment: host.environment,
      clusterId: host.clusterId,
      objectCache: host.objectCache,
      controller: host.controller,
      stored: host.stored,
      self: host.self,
      growth: host.growth,
      mover: host.mover,
      recoverer: host.recoverer,
      shortage: () => host.shortage(),
      whenOpened: (command) => host.whenOpened(command),
      directoryOf: (node) => host.directoryOf(node),
      replica: (topic, partition) => {
        access.requireForRepair(topic);
        return host.replica(topic, partition);
      },
      shownReplica: (topic, partition) => {
        if (!access.isMonitor || access.isDenied('any', topic)) access.requireForRepair(topic);
        return host.replica(topic, partition);
      },
    };
    this.#fetches = new FetchRequests(
      connection,
      {
        environment: host.environment,
        partition: (topic, index, topicId) => this.#partition('consume', topic, index, topicId),
        authorize: (topic) => access.require('consume', topic),
        onRefused: (error) => this.#onRefused(error),
      },
      maxWaiting,
    );
    connection.holdWhenBlocked = true;
    const serve = (frame: Frame): void => this.#onFrame(frame);
    const queue = host.forwardingNode === 0 ? new RequestQueue(connection, host.environment, serve) : undefined;
    this.#queue = queue;
    connection.onFrame = queue === undefined ? serve : (frame) => queue.onFrame(frame);
    connection.onWritable = () => {
      this.#fetches.onWritable();
      // Resume in the next turn, since `onWritable` may be called while the node is flushing its writes.
      if (queue?.isBehind) host.environment.nextTurn(() => queue.proceed());
    };
    connection.onClose = (reason) => {
      this.#fetches.close();
      queue?.onClose(reason);
    };
  }

  #onRefused({ code }: VarveError): void {
    this.#host.refusals.count(code);
    this.#queue?.pacer.add(REFUSAL_STEPS);
  }

  #onFrame(frame: Frame): void {
    if (frame.correlationId === 0 && frame.type !== FrameType.Produce) {
      throw new VarveError('PROTOCOL_ERROR', `a request of type ${frame.type} has no correlation id`);
    }
    // The status stays available, since it tells operators why.
    const refusal = frame.type === FrameType.Status ? undefined : this.#host.refusal();
    if (refusal !== undefined) {
      if (frame.type === FrameType.Metadata) this.#fail(frame, refusal);
      else this.#connection.close(refusal);
      return;
    }
    switch (frame.type) {
      case FrameType.Produce:
        this.#produce(frame);
        break;
      case FrameType.Fetch:
        this.#fetches
          .fetch(frame)
          .catch((error: unknown) => this.#fail(frame, error))
          .finally(this.#timer(frame));
        break;
      case FrameType.FetchMany:
        this.#answer(frame, () => this.#fetches.fetchMany(frame));
        break;
      case FrameType.EndTransaction:
        this.#answer(frame, () => this.#endTransaction(frame));
        break;
      case FrameType.MachineCall:
        this.#answer(frame, () => this.#machineCall(frame));
        break;
      case FrameType.ChannelCall:
        this.#answer(frame, () => this.#channelCall(frame));
        break;
      case FrameType.Metadata:
        this.#answer(frame, () => this.#metadata(frame));
        break;
      case FrameType.ListOffsets:
        this.#answer(frame, () => this.#listOffsets(frame));
        break;
      case FrameType.EndOfEpoch:
        this.#answer(frame, () => this.#endOfEpoch(frame));
        break;
      case FrameType.DeleteRecords:
        this.#answer(frame, () => this.#deleteRecords(frame));
        break;
      case FrameType.Status:
        this.#answer(frame, () => {
          if (!this.#access.isMonitor) this.#access.requireForRepair(undefined);
          const [place, isProbed] = statusHeader(frame.header);
          if (isProbed !== true) return this.#reply(frame, FrameType.StatusReply, this.#host.statusFrom(place));
          return this.#host.probedStatus().then((page) => this.#reply(frame, FrameType.StatusReply, page));
        });
        break;
      case FrameType.InitProducerId:
        this.#answer(frame, async () =>
          this.#reply(frame, FrameType.InitProducerIdReply, [await this.#host.producerIds.take()]),
        );
        break;
      case FrameType.Clock:
        this.#reply(frame, FrameType.ClockReply, [Math.floor(this.#host.environment.now())]);
        break;
      case FrameType.CommitPositions:
        this.#answer(frame, () => this.#commitPositions(frame));
        break;
      case FrameType.ListPositions:
        this.#answer(frame, () => this.#listPositions(frame));
        break;
      case FrameType.ForgetPositions:
        this.#answer(frame, () => this.#forgetPositions(frame));
        break;
      case FrameType.BrokerGroups:
        this.#answer(frame, async () => {
          const reply = await serveBrokerGroups(
            this.#host.groupStores,
            this.#access,
            frame.header,
            this.#host.controller,
            this.#originOf(frame),
          );
          this.#reply(frame, FrameType.BrokerGroupsReply, reply);
        });
        break;
      default:
        this.#operatorRequest(frame);
    }
  }

  #operatorRequest(frame: Frame): void {
    const request =
      REPLICA_REQUESTS.get(frame.type) ?? CONTROLLER_REQUESTS.get(frame.type) ?? BACKUP_REQUESTS.get(frame.type);
    if (request === undefined)
      throw new VarveError('PROTOCOL_ERROR', `unexpected frame of type ${frame.type} from a client`);
    const { replyType, serve } = request;
    this.#answer(frame, async () => {
      const origin = CHANGES.has(frame.type) ? this.#originOf(frame) : NO_CLIENT;
      const reply = await serve(this.#adminHost, frame.header, frame.body, origin);
      if ('body' in reply) this.#connection.reply(replyType, frame.correlationId, reply.header, reply.body);
      else this.#reply(frame, replyType, reply);
    });
  }

  #originOf(frame: Frame): Origin {
    return originOf(this.#connection, frame.body, this.#host.environment);
  }

  #reply(frame: Frame, type: FrameType, header: readonly unknown[]): void {
    this.#connection.reply(type, frame.correlationId, header);
  }

  /** Replies with the error that a request threw. A protocol error closes the connection instead, and a bug stops the node. */
  #fail(frame: Frame, error: unknown): void {
    if (!(error instanceof VarveError) || error.code === 'INVARIANT_BROKEN') this.#host.onFatal(error);
    else if (error.code === 'PROTOCOL_ERROR') this.#connection.close(error);
    else {
      this.#onRefused(error);
      this.#connection.replyError(frame.correlationId, error);
    }
  }

  /** Starts measuring a request's latency. @returns the function to call when the request has been answered */
  #timer({ type }: Frame): () => void {
    const { environment, latencies } = this.#host;
    const receivedAt = environment.monotonic();
    return () => latencies.record(type, environment.monotonic() - receivedAt);
  }

  #answer(frame: Frame, action: () => void | Promise<void>): void {
    const onAnswered = this.#timer(frame);
    const fail = (error: unknown): void => this.#fail(frame, error);
    try {
      if (this.#waitingRequests >= this.#maxWaiting) {
        throw new VarveError(
          'OVERLOADED',
          `too many in-flight requests on this connection (limit ${this.#maxWaiting})`,
        );
      }
      const bytes = this.#queue === undefined ? 0 : frame.header.length;
      if (this.#waitingBytes + bytes > MAX_WAITING_BYTES) {
        throw new VarveError('OVERLOADED', `in-flight requests on this connection exceed ${MAX_WAITING_BYTES} bytes`);
      }
      const answered = action();
      if (answered !== undefined) {
        this.#waitingRequests++;
        this.#waitingBytes += bytes;
        const end = (): void => {
          this.#waitingRequests--;
          this.#waitingBytes -= bytes;
          onAnswered();
        };
        answered.then(end, (error: unknown) => {
          end();
          fail(error);
        });
        return;
      }
    } catch (error) {
      fail(error);
    }
    onAnswered();
  }

  #produce(frame: Frame): void {
    const connection = this.#connection;
    const [acks, timeoutMs, parts] = produceHeader(frame.header);
    if (acks !== 0 && frame.correlationId === 0) {
      throw new VarveError('PROTOCOL_ERROR', 'a produce request that needs an acknowledgement has no correlation id');
    }
    const { body } = frame;
    let bytes = 0;
    for (const part of parts) bytes += part[2];
    if (bytes !== body.length) {
      throw new VarveError('PROTOCOL_ERROR', `a produce request declares ${bytes} bytes but carries ${body.length}`);
    }
    bytes += REQUEST_BYTES;
    const { environment, latencies } = this.#host;
    const receivedAt = environment.monotonic();
    const deadline = receivedAt + (timeoutMs > 0 ? timeoutMs : DEFAULT_PRODUCE_TIMEOUT_MS);
    const request = new ProduceRequest(acks, parts.length, bytes, deadline, (settled, results) => {
      this.#inflightBytes -= settled.bytes;
      if (this.#inflightBytes <= this.#host.clientMaxInflightBytes / 2) connection.release(Hold.InFlight);
      if (settled.acks === 0) return;
      this.#replyProduce(frame.correlationId, results);
      latencies.record(FrameType.Produce, environment.monotonic() - receivedAt);
    });
    this.#inflightBytes += bytes;
    if (this.#inflightBytes > this.#host.clientMaxInflightBytes) connection.hold(Hold.InFlight);

    const onRefused = (refusal: VarveError): void => {
      this.#onRefused(refusal);
      // Under acks 0, closing the connection is the only way to report a refusal.
      if (acks === 0) connection.close(refusal);
    };
    let position = 0;
    for (let part = 0; part < parts.length; part++) {
      const [topic, index, byteLength, topicId, epoch, expectedOffset] = parts[part]!;
      const end = position + byteLength;
      let refusal: VarveError | undefined;
      try {
        const partition = this.#partition('produce', topic, index, topicId);
        refusal = partition.produce(request, part, body, position, end, epoch, expectedOffset, onRefused);
        if (refusal === undefined && partition.throttled) this.#throttle(partition);
      } catch (error) {
        if (!(error instanceof VarveError) || error.code === 'INVARIANT_BROKEN') {
          this.#host.onFatal(error);
          return;
        }
        refusal = error;
        request.fail(part, error.code, error.message);
      }
      if (refusal !== undefined) {
        onRefused(refusal);
        if (acks === 0) return;
      }
      position = end;
    }
  }

  /**
   * Authorizes the operation and looks up the partition. @param topicId undefined if the client sent none
   * @throws VarveError NOT_AUTHORIZED, before revealing whether the topic exists; UNKNOWN_TOPIC, UNKNOWN_PARTITION;
   *   NOT_LEADER if the topic id differs: the topic was recreated, and either side may have stale metadata
   */
  #partition(operation: Operation, topic: string, index: number, topicId: string | undefined): LocalPartition {
    this.#access.require(operation, topic);
    if (topic === CONTROLLER_TOPIC && operation === 'consume')
      throw new VarveError('INVALID_TOPIC', `topic "${topic}" holds the credentials of users: clients cannot read it`);
    // Reading a state machine's log needs cluster admin, since its commands may hold the data of any broker's clients.
    if (operation === 'consume' && this.#host.machines.isMachineTopic(topic)) this.#access.require('admin', undefined);
    if (operation !== 'consume' && this.#host.isInternal(topic))
      throw internalRefusal(topic, 'clients cannot write or delete its records');
    const partition = this.#host.partition(topic, index);
    if (topicId === undefined || topicId === partition.topicId) return partition;
    throw new VarveError(
      'NOT_LEADER',
      `${partition.name}: the topic id on this node is ${partition.topicId}, not ${topicId}`,
    );
  }

  /** Sends a produce response. It runs inside `Replica.pass`, which must not fail if the reply is too large for a frame. */
  #replyProduce(correlationId: number, results: ProduceReplyHeader[0]): void {
    try {
      this.#connection.reply(FrameType.ProduceReply, correlationId, [results]);
    } catch (error) {
      if (!(error instanceof VarveError)) throw error;
      this.#connection.close(error);
    }
  }

  #throttle(partition: LocalPartition): void {
    if (this.#throttledBy.has(partition)) return;
    this.#throttledBy.add(partition);
    this.#connection.hold(Hold.Throttled);
    void partition.whenWritable().then(() => {
      this.#throttledBy.delete(partition);
      if (this.#throttledBy.size === 0) this.#connection.release(Hold.Throttled);
    });
  }

  async #commitPositions(frame: Frame): Promise<void> {
    const [name, owner, sequence, changes] = commitPositionsHeader(frame.header);
    for (const [topic] of changes) this.#access.require('consume', topic);
    // Drop the offsets of deleted topics, so that they do not fail the commit of the other offsets.
    const kept = changes.filter(([, topicId]) => !this.#host.isDeleted(topicId));
    for (const [topic, topicId, partition] of kept) {
      if (this.#host.hasPartition(topic, topicId, partition)) continue;
      // An offset for an unknown topic would be stored forever. The error is retriable, since the topic may be new.
      throw new VarveError('NOT_LEADER', `${topic}-${partition} with topic id ${topicId} is not known on this node`);
    }
    const { positions, memory } = this.#host;
    if (memory.alarm !== undefined && positions.isLeading && !positions.machine.has(name))
      throw new VarveError('OVERLOADED', `a new group cannot start: ${memory.alarm}`);
    const commit = { name, owner, sequence, changes: kept };
    // Only an administrative commit has an identity, in the frame's body. A consumer's commits are ordered by generation and sequence
    // number.
    const origin = frame.body.length === 0 ? NO_CLIENT : this.#originOf(frame);
    const given = kept.length === 0 ? [] : await this.#changePositions(commit, origin);
    const answerTo = new Map(kept.map((change, i) => [change, given[i]!]));
    const answers = changes.map((change): PositionAnswer => answerTo.get(change) ?? [true, change[3], -1, -1]);
    this.#reply(frame, FrameType.CommitPositionsReply, [answers]);
  }

  async #listPositions(frame: Frame): Promise<void> {
    this.#access.require('admin', undefined);
    const [name, after = '', from] = listPositionsHeader(frame.header);
    const isThere: SessionHost['hasPartition'] = (...place) => this.#host.hasPartition(...place);
    const read = (state: PositionState): ListPositionsReplyHeader =>
      name === ''
        ? [state.namesAfter(after, POSITION_NAMES_MAX), []]
        : [[], ...pageOf(state.positionsOf(name, isThere), from, rowPlace, (row) => row)];
    const { positions } = this.#host;
    const reply = await askMachine(positions, () => positions.query(read));
    this.#reply(frame, FrameType.ListPositionsReply, reply);
  }

  async #forgetPositions(frame: Frame): Promise<void> {
    this.#access.require('admin', undefined);
    const [forget] = consumerNameHeader(frame.header);
    await this.#changePositions({ forget }, this.#originOf(frame));
    this.#reply(frame, FrameType.ForgetPositionsReply, []);
  }

  async #changePositions(command: PositionsCommand, origin: Origin): Promise<PositionAnswer[]> {
    const { positions, environment } = this.#host;
    await requireAwaited(environment, origin);
    return askMachine(positions, () => positions.submitChange(command, origin.changeId));
  }

  #metadata(frame: Frame): void {
    const [topics, from] = metadataHeader(frame.header);
    // Omit topics that the client may not see, and refuse if none is left. Consumers always need the leader of the offsets log.
    const { isMonitor } = this.#access;
    const mayKnow = (topic: string): boolean =>
      this.#access.mayKnow(topic) || (isMonitor && !this.#access.isDenied('any', topic));
    const known = topics?.filter((topic) => topic === POSITIONS_TOPIC || mayKnow(topic)) ?? null;
    if (known?.length === 0 && topics!.length > 0) throw this.#access.refusal('any', topics![0]);
    this.#reply(frame, FrameType.MetadataReply, this.#host.metadata(known, { from, mayKnow }));
  }

  async #listOffsets(frame: Frame): Promise<void> {
    const [topic, index, timestamp, topicId, isolation, withRecordsEnd] = listOffsetsHeader(frame.header);
    // Exempt the controller log's end offset: admin clients ask for it to wait for a leader, and it reveals no record.
    const isControllerEnd = topic === CONTROLLER_TOPIC && timestamp === -1;
    if (isControllerEnd) this.#access.require('admin', undefined);
    const partition = isControllerEnd
      ? this.#host.partition(topic, index)
      : this.#partition('consume', topic, index, topicId);
    if (timestamp < -2) {
      throw new VarveError(
        'INVALID_ARGUMENT',
        `invalid timestamp ${timestamp}: expected milliseconds, -1 (end) or -2 (start)`,
      );
    }
    const lookUp = () =>
      partition.offsetFor(timestamp === -1 ? 'end' : timestamp === -2 ? 'start' : timestamp, isolation);
    const found = await (timestamp < 0 || this.#queue === undefined ? lookUp() : this.#lookUpInTurn(lookUp));
    const reply: ListOffsetsReplyHeader =
      found === undefined ? [-1, -1, -1] : [found.offset, found.timestamp, found.epoch];
    if (withRecordsEnd === true) reply.push(partition.recordsEndBefore(reply[0]));
    this.#reply(frame, FrameType.ListOffsetsReply, isolation === undefined ? reply.slice(0, 2) : reply);
  }

  #lookUpInTurn<T>(lookUp: () => Promise<T>): Promise<T> {
    return this.#timestampLookups.run(async () => {
      await this.#queue!.pacer.pace(Pacer.SLICE_STEPS);
      if (!this.#connection.isOpen) throw new VarveError('CONNECTION_LOST', 'the client has gone');
      return lookUp();
    });
  }

  async #endOfEpoch(frame: Frame): Promise<void> {
    const [topic, index, epoch, topicId] = endOfEpochHeader(frame.header);
    const found = await this.#partition('consume', topic, index, topicId).endOfEpoch(Math.max(epoch, -1));
    this.#reply(frame, FrameType.EndOfEpochReply, [found.epoch, found.end] satisfies EndOfEpochReplyHeader);
  }

  async #deleteRecords(frame: Frame): Promise<void> {
    const [topic, index, beforeOffset, topicId] = deleteRecordsHeader(frame.header);
    const partition = this.#partition('admin', topic, index, topicId);
    // A repeated deletion is harmless, so its identity is not stored: the request names the topic's id, and the log start only moves
    // forward.
    if (this.#host.forwardingNode === 0) await requireAwaited(this.#host.environment, this.#originOf(frame));
    const logStart = await partition.deleteBefore(beforeOffset);
    this.#reply(frame, FrameType.DeleteRecordsReply, [logStart] satisfies DeleteRecordsReplyHeader);
  }

  async #machineCall(frame: Frame): Promise<void> {
    const client = this.#host.forwardingNode === 0 ? this.#access : undefined;
    const bytes = client === undefined ? 0 : frame.body.length + TABLE_CALLS.callBytes;
    if (this.#tableBytes + bytes > TABLE_CALLS.bytes)
      throw new VarveError('OVERLOADED', 'too many table requests are in flight on this connection');
    this.#tableBytes += bytes;
    try {
      const { header, body } = await this.#host.machines.serve(frame, client);
      this.#connection.reply(FrameType.MachineCallReply, frame.correlationId, header, body);
    } finally {
      this.#tableBytes -= bytes;
    }
  }

  async #channelCall(frame: Frame): Promise<void> {
    const { channels, forwardingNode } = this.#host;
    const { header, body } = await channels.serve(
      frame,
      forwardingNode,
      (identity) => ({
        ...this.#access.denials,
        access: this.#access.rights,
        address: this.#connection.remote,
        origin: originOf(this.#connection, identity, this.#host.environment),
      }),
      () => this.#access.require('admin', undefined),
    );
    this.#connection.reply(FrameType.ChannelCallReply, frame.correlationId, header, [body]);
  }

  async #endTransaction(frame: Frame): Promise<void> {
    const [topic, index, topicId, epoch, marker] = endTransactionHeader(frame.header);
    // Cluster admin is required, since this request can end any producer's transaction.
    this.#access.require('admin', undefined);
    const { baseOffset, logStart } = await this.#partition('admin', topic, index, topicId).endTransaction(
      marker,
      epoch,
    );
    this.#reply(frame, FrameType.EndTransactionReply, [baseOffset, logStart] satisfies EndTransactionReplyHeader);
  }
}
