/** One connection: checks each request's signature, runs its handler, and answers in the order of completion. */
import { createHmac, timingSafeEqual } from 'node:crypto';
import { type Origin, type RequestKind, refuseIfAbandoned } from '../../../concurrency/change-origin.js';
import { FIRST_WAIT_MS } from '../../../listener/client-quota.js';
import type { BrokerConnection, FrameHandler } from '../../../listener/connection.js';
import type { RequestBudget } from '../../../listener/request-budget.js';
import { type ErrorCode, VarveError } from '../../../main.js';
import { RemotingError, Request, Status } from '../protocol/codes.js';
import { type Command, type Content, decodeCommand, Flag, frameBytes, parsedBytes } from '../protocol/command.js';
import { queryAssignment } from './assignment.js';
import type { Broker, Handler } from './broker.js';
import { brokerConfig, brokerProducers, brokerStatistic, brokerStatus } from './broker-admin.js';
import { Client } from './client.js';
import * as groupAdmin from './group-admin.js';
import { queryByKey } from './key-queries.js';
import {
  checkSubscription,
  heartbeat,
  leave,
  lock,
  members,
  queryOffset,
  unlock,
  unregister,
  updateOffset,
} from './membership.js';
import { clusterInfo, createTopic, deleteTopic, route, systemTopics, topicList } from './name-server.js';
import { endTransaction, inflatedBytesOf, reply, send, sendBack } from './producing.js';
import { bound, earliestStoreTime, pull, searchOffset, viewMessage } from './pulling.js';
import { topicConfig, topicConfigs, topicStatus } from './topic-admin.js';

/**
 * Each request's kind and handler. Every send counts as ordered, since an orderly producer's looks like any other. Such a producer waits for
 * each answer, so a one-way send only adds.
 */
const REQUESTS = new Map<number, readonly [RequestKind, Handler]>([
  [Request.Route, ['adds', route]],
  [Request.CreateTopic, ['undoes', createTopic]],
  [Request.DeleteTopic, ['undoes', deleteTopic]],
  [Request.DeleteRoute, ['undoes', deleteTopic]],
  // mqadmin deletes a topic's entry in the name server's key-value store, which is always empty here.
  [Request.DeleteKey, ['adds', () => ({})]],
  [Request.ClusterInfo, ['adds', clusterInfo]],
  [Request.TopicList, ['adds', topicList]],
  [Request.TopicsOfCluster, ['adds', topicList]],
  [Request.SystemTopics, ['adds', systemTopics]],
  [Request.Send, ['ordered', send]],
  [Request.SendV2, ['ordered', send]],
  [Request.SendBatch, ['ordered', send]],
  [Request.Reply, ['adds', reply]],
  [Request.ReplyV2, ['adds', reply]],
  [Request.SendBack, ['adds', sendBack]],
  [Request.EndTransaction, ['adds', endTransaction]],
  [Request.Pull, ['adds', pull]],
  [Request.LitePull, ['adds', pull]],
  [Request.SearchOffset, ['adds', searchOffset]],
  [Request.MinOffset, ['adds', bound('start')]],
  [Request.MaxOffset, ['adds', bound('end')]],
  [Request.EarliestStoreTime, ['adds', earliestStoreTime]],
  [Request.ViewMessage, ['adds', viewMessage]],
  [Request.QueryByKey, ['adds', queryByKey]],
  [Request.Heartbeat, ['adds', heartbeat]],
  [Request.Unregister, ['adds', unregister]],
  [Request.Members, ['adds', members]],
  [Request.QueryAssignment, ['adds', queryAssignment]],
  [Request.CheckSubscription, ['adds', checkSubscription]],
  [Request.QueryOffset, ['adds', queryOffset]],
  [Request.UpdateOffset, ['adds', updateOffset]],
  [Request.Lock, ['adds', lock]],
  [Request.Unlock, ['adds', unlock]],
  [Request.BrokerStatus, ['adds', brokerStatus]],
  [Request.BrokerConfig, ['adds', brokerConfig]],
  [Request.BrokerStatistic, ['adds', brokerStatistic]],
  [Request.BrokerProducers, ['adds', brokerProducers]],
  [Request.TopicStatus, ['adds', topicStatus]],
  [Request.TopicConfig, ['adds', topicConfig]],
  [Request.TopicConfigs, ['adds', topicConfigs]],
  [Request.ConsumerProgress, ['adds', groupAdmin.consumerProgress]],
  [Request.GroupsOfTopic, ['adds', groupAdmin.groupsOfTopic]],
  [Request.ConsumerConnections, ['adds', groupAdmin.consumerConnections]],
  [Request.ProducerConnections, ['adds', groupAdmin.producerConnections]],
  [Request.ConsumerStatus, ['adds', groupAdmin.consumerStatus]],
  [Request.ConsumeDirectly, ['adds', groupAdmin.consumeDirectly]],
  [Request.ResetOffsets, ['undoes', groupAdmin.resetOffsets]],
  [Request.UpdateGroup, ['undoes', groupAdmin.updateGroup]],
  [Request.DeleteGroup, ['undoes', groupAdmin.deleteGroup]],
  [Request.GroupConfig, ['adds', groupAdmin.groupConfig]],
  [Request.GroupConfigs, ['adds', groupAdmin.groupConfigs]],
]);

/** Remoting statuses by Varve error code. Unmapped errors become "service not available", after which producers retry. */
const STATUSES: Partial<Record<ErrorCode, number>> = {
  AUTHENTICATION_FAILED: Status.NoPermission,
  BATCH_TOO_LARGE: Status.MessageIllegal,
  INVALID_BATCH: Status.MessageIllegal,
  INVALID_ARGUMENT: Status.InvalidParameter,
  INVALID_TOPIC: Status.InvalidParameter,
  UNKNOWN_TOPIC: Status.TopicNotExist,
  GROUP_IN_USE: Status.SystemError,
  OUTCOME_UNKNOWN: Status.SystemError,
};

/** A header up to this size is covered by the fixed charge for every unanswered frame. */
const SMALL_HEADER_BYTES = 1024;

/** A request, with what was known of it when its frame arrived. */
interface Arrival {
  readonly request: Command;
  readonly frame: Buffer;
  readonly budget: RequestBudget;
  /** The request logs in with a token, and so has no signature to check. */
  readonly hasToken: boolean;
  readonly origin: Origin;
}

export class RocketmqConnection implements FrameHandler {
  readonly frameBytes = frameBytes;
  readonly #client: Client;
  /** The broker, which is set before the first frame is handled. */
  #broker!: Broker;
  /** Settles when the last request that waits in `#inOrder` may start. */
  #lastCheck: Promise<void> | undefined;

  constructor(broker: Promise<Broker>, transport: BrokerConnection, id: number, port?: number) {
    this.#client = new Client(transport, id, port);
    transport.pause();
    broker.then(
      (opened) => {
        this.#broker = opened;
        transport.resume();
      },
      (error: unknown) => transport.close(error),
    );
  }

  onFrame(frame: Buffer, budget: RequestBudget): Promise<void> | undefined {
    const request = decodeCommand(frame);
    if (request.flag & Flag.Response) return void this.#client.onResponse(request);
    const { transport } = this.#client;
    const kind = REQUESTS.get(request.code)?.[0] ?? 'adds';
    const origin = transport.originOfRequest(kind === 'ordered' && request.flag & Flag.OneWay ? 'adds' : kind);
    // Clients never send their secret key, so a token takes the place of the optional security token.
    const token = request.optional('SecurityToken');
    const hasToken = transport.isToken(token);
    const login = hasToken ? transport.loginWithToken(token) : undefined;
    const arrival = { request, frame, budget, hasToken, origin };
    if (login === undefined) return this.#inOrder(arrival);
    transport.pause();
    const answered = login.then(
      () => (transport.closed ? undefined : this.#inOrder(arrival)),
      (error: unknown) => this.#refuse(request, error),
    );
    // Resume reading only after this request has started, so that requests start in order.
    void Promise.allSettled([login]).then(() => transport.resume());
    return answered;
  }

  onClose(): void {
    const client = this.#client;
    for (const wake of client.wakers) wake();
    this.#broker?.replies.forget(client);
    this.#broker?.directory.local.delete(client);
    for (const group of client.producerGroups) this.#broker.checkBacks.unregister(client, group);
    // If leaving fails, the node's state machine session has ended, and with it all its group members.
    for (const group of client.memberships.keys()) leave(this.#broker, client, group).catch(() => {});
  }

  /** Starts a request after those before it. One that was held up first waits until the socket has shown whether its client has left. */
  #inOrder(arrival: Arrival): Promise<void> | undefined {
    const { request, budget, origin } = arrival;
    if (this.#lastCheck === undefined && origin.isHeldUp !== true) return this.#answer(arrival);
    // A compressed body counts while it waits. Otherwise the connection would take any number of them, and inflate all at once.
    const waitingBytes = inflatedBytesOf(request);
    try {
      budget.charge(waitingBytes, 'the inflated body');
    } catch (error) {
      return void this.#refuse(request, error);
    }
    const { transport } = this.#client;
    const check = Promise.all([this.#lastCheck, transport.hasGivenUp(origin)]).then(() => {});
    this.#lastCheck = check;
    return check.then(() => {
      if (this.#lastCheck === check) this.#lastCheck = undefined;
      budget.release(waitingBytes);
      return this.#answer(arrival);
    });
  }

  #answer(arrival: Arrival): Promise<void> | undefined {
    const { request, frame, budget, hasToken, origin } = arrival;
    let response: Content | Promise<Content>;
    try {
      const { transport } = this.#client;
      refuseIfAbandoned(origin);
      if (!hasToken) authenticate(transport, request);
      admit(transport);
      const handler = REQUESTS.get(request.code)?.[1];
      if (handler === undefined)
        throw new RemotingError(Status.NotSupported, `request type ${request.code} is not supported`);
      if (handler === send || handler === reply) {
        const waitMs = transport.quota.firstWaitMs('produce');
        if (waitMs > 0) return this.#afterQuota(waitMs, () => this.#answer(arrival));
        transport.quota.count('produce', frame.length);
      }
      const headerBytes = frame.length - request.body.length;
      if (headerBytes > SMALL_HEADER_BYTES) budget.charge(parsedBytes(frame.subarray(0, headerBytes)), 'the header');
      response = handler(this.#broker, this.#client, request, budget, origin);
    } catch (error) {
      return void this.#refuse(request, error);
    }
    if (!(response instanceof Promise)) return void this.#respond(request, response);
    return response.then(
      (content) => this.#respond(request, content),
      (error: unknown) => this.#refuse(request, error),
    );
  }

  /**
   * Holds back a connection's first message until its quota allows it. The message occupies memory meanwhile, so a long wait is refused.
   * @throws VarveError OVERLOADED
   */
  #afterQuota(waitMs: number, answer: () => Promise<void> | undefined): Promise<void> {
    const { transport } = this.#client;
    if (waitMs > FIRST_WAIT_MS)
      throw new VarveError('OVERLOADED', `the client's quota allows the next message in ${waitMs} ms`);
    transport.pause();
    const due = transport.quota.whenDue('produce');
    const answered = due.then(() => (transport.closed ? undefined : answer()));
    // Other new connections of the same quota may go first.
    const timer = transport.environment.after(2 * FIRST_WAIT_MS, () =>
      transport.close(new VarveError('OVERLOADED', "too many new connections wait for the client's quota")),
    );
    void due.then(() => {
      transport.environment.cancel(timer);
      transport.resume();
    });
    return answered;
  }

  #respond({ flag, opaque, isBinary }: Command, response: Content): void {
    if ((flag & Flag.OneWay) === 0) this.#client.write(response, opaque, Flag.Response, isBinary);
  }

  /** Sends an error response. @throws the error itself if it is an internal error of the broker */
  #refuse(request: Command, error: unknown): void {
    if (error instanceof RemotingError) {
      this.#respond(request, { code: error.status, remark: error.message });
      return;
    }
    if (!(error instanceof VarveError) || error.code === 'INVARIANT_BROKEN') throw error;
    const code = STATUSES[error.code] ?? Status.ServiceNotAvailable;
    this.#respond(request, { code, remark: `${error.code}: ${error.message}` });
    if (error.code === 'AUTHENTICATION_FAILED') this.#client.transport.close();
  }
}

/** Counts the connection against its quota. A refused one is closed after the response. @throws VarveError OVERLOADED */
function admit(transport: BrokerConnection): void {
  try {
    transport.quota.admit();
  } catch (error) {
    queueMicrotask(() => transport.close(error));
    throw error;
  }
}

/**
 * Verifies a request's signature: the HMAC-SHA1 of the other fields' values, in the order of their names, and the body. A connection that
 * has logged in this way must sign every request.
 * @throws VarveError AUTHENTICATION_FAILED
 */
function authenticate(transport: BrokerConnection, request: Command): void {
  const user = request.optional('AccessKey');
  const needsNone = user === undefined || transport.mechanisms.length === 0;
  if (needsNone && transport.isAuthenticated && transport.user === undefined) return;
  transport.loginWithSecret(user ?? '', (secret) => {
    const names = Object.keys(request.fields).filter((name) => name !== 'Signature');
    const text = names
      .sort()
      .map((name) => request.optional(name) ?? '')
      .join('');
    const expected = createHmac('sha1', secret).update(text).update(request.body).digest();
    const given = Buffer.from(request.optional('Signature') ?? '', 'base64');
    return given.length === expected.length && timingSafeEqual(given, expected);
  });
}
