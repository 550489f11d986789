/**
 * One client connection: the handshake, heartbeats, its channels, and closing.
 *
 *     client   protocol header    start-ok      tune-ok, open
 *     broker              start          tune                 open-ok
 *
 * However a connection ends, its deliveries are requeued and its exclusive queues deleted.
 */
import {
  type ClientIdentity,
  type Environment,
  isTransient,
  type Node,
  type Timer,
  VarveError,
} from '../../../main.js';
import type { ClientQuota, QuotaKind } from '../../../listener/client-quota.js';
import type { BrokerConnection, FrameHandler } from '../../../listener/connection.js';
import type { Origin, RequestKind } from '../../../concurrency/change-origin.js';
import { AmqpError, REPLY_CODES } from '../../../exchange/format/errors.js';
import {
  decodeFrame,
  type Frame,
  FrameType,
  frameBytes,
  mayPublish,
  messageBytes,
  PROTOCOL_HEADER,
} from '../protocol/frames.js';
import { decodeMethod, idsOf, type Method, type MethodName } from '../protocol/methods.js';
import { qualify } from '../../../exchange/routing/names.js';
import type { Router } from '../../../exchange/routing/router.js';
import { Allowance, type MemoryShortage } from './allowance.js';
import { Channel } from './channel.js';
import { DirectReplies } from './direct-replies.js';
import { checkTuning, greeting, logIn, TUNE, updateSecret } from './handshake.js';
import { Link } from './link.js';
import type { ResolvedAmqpSettings } from './options.js';
import { secretScanner } from './secret-scanner.js';
import type { Owners } from '../../../exchange/owners.js';
import { VirtualHost } from '../../../exchange/virtual-host.js';

const TICK_MS = 500;
/** Consumers are checked once in this many timer ticks. */
const CHECK_TICKS = 4;
/**
 * Time for the client to finish the handshake, to answer `connection.close`, or to close its socket after `connection.close-ok`.
 */
const ANSWER_TIMEOUT_MS = 10_000;
/** How long a connection waits for a quorum. It is then closed, so that the client tries another node. */
const QUORUM_WAIT_MS = 30_000;

/** What the connections of a listener share. */
export interface AmqpBroker {
  readonly node: Node;
  readonly settings: ResolvedAmqpSettings;
  readonly owners: Owners;
  readonly shortage: MemoryShortage;
  /** Resolves once the cluster has its queue engine. */
  router(): Promise<Router>;
  /** Connections that have ended, until their deliveries are requeued and their exclusive queues deleted. */
  readonly finishing: Set<Promise<void>>;
}

/** The state of a connection: the input that the broker expects next. */
type State = 'header' | 'connection.start-ok' | 'connection.tune-ok' | 'connection.open' | 'frames' | 'end';

export class AmqpConnection implements FrameHandler {
  readonly link: Link;
  readonly allowance: Allowance;
  readonly settings: ResolvedAmqpSettings;
  /** The connection's clock. It advances with the timer, so that a stall of this process is not blamed on the client. */
  nowMs = 0;
  /** Whether the broker has closed the connection, in which case queued commands are dropped. */
  hasFailed = false;
  /** Whether the broker has closed the connection through no fault of the client, so that its deliveries have not failed. */
  isInterrupted = false;
  /**
   * Whether the client is py-amqp, Celery's library. Its `basic.qos` also changes the prefetch of running consumers: see consumers.ts.
   */
  isPyAmqp = false;
  readonly #broker: AmqpBroker;
  readonly #transport: BrokerConnection;
  readonly #channels = new Map<number, Channel>();
  readonly #timer: Timer;
  #state: State = 'header';
  #tuning = { ...TUNE, heartbeat: 0 };
  #user = '';
  #host: VirtualHost | undefined;
  /** The channel of the last frame. */
  #current: Channel | undefined;
  #heardAtMs = 0;
  #sentAtMs = 0;
  /** When `#checkLease` last found that this node's topology was current, or that the connection had no exclusive queue to lose. */
  #leasedAtMs = 0;
  #finished: Promise<void> | undefined;
  /** When `connection.close-ok` was sent. The client must close the socket first, or the Go client reports an error. */
  #closedAtMs: number | undefined;
  /** Why the broker is closing the connection, for the log. */
  #failure: unknown;
  /** The latest `update-secret`. Never rejects. */
  #renewal: Promise<unknown> | undefined;
  /** The number of `update-secret` frames that were handled before their turn, which has not come yet. */
  #earlyRenewals = 0;

  constructor(broker: AmqpBroker, transport: BrokerConnection) {
    this.#broker = broker;
    this.#transport = transport;
    this.settings = broker.settings;
    this.link = new Link(transport, () => this.#updateFlow());
    this.allowance = new Allowance(transport, this.link, broker.shortage);
    this.#timer = transport.environment.every(TICK_MS, () => this.#tick());
    this.#timer.unref();
  }

  get isOpen(): boolean {
    return this.#state === 'frames';
  }

  get replies(): DirectReplies {
    return DirectReplies.of(this.#broker.node);
  }

  get identity(): ClientIdentity {
    return this.#transport.identity;
  }

  get environment(): Environment {
    return this.#transport.environment;
  }

  get quota(): ClientQuota {
    return this.#transport.quota;
  }

  originOfRequest(kind: RequestKind): Origin {
    return this.#transport.originOfRequest(kind);
  }

  hasGivenUp(origin: Origin): Promise<boolean> {
    return this.#transport.hasGivenUp(origin);
  }

  /** A message whose frames have begun to arrive is read to its end regardless of quotas, so that its memory is released. */
  quotaOf(head: Buffer): QuotaKind | undefined {
    return this.isOpen && mayPublish(head) ? 'produce' : undefined;
  }

  frameBytes(head: Buffer): number {
    if (this.#state === 'header') return PROTOCOL_HEADER.length;
    return this.isOpen ? messageBytes(head) : frameBytes(head);
  }

  onFrame(bytes: Buffer): Promise<void> | undefined {
    if (this.#state === 'header') return void this.#onProtocolHeader(bytes);
    if (this.#state !== 'end') this.#heardAtMs = this.nowMs;
    let waiting: Promise<void> | undefined;
    for (let at = 0; at < bytes.length && !this.#transport.closed; at += frameBytes(bytes, at)) {
      waiting = this.#onFrameAt(bytes, at) ?? waiting;
    }
    if (waiting !== undefined) this.allowance.countWaiting(waiting);
    return waiting;
  }

  onOversized(bytes: number): void {
    this.fail(this.#tooLarge(bytes));
  }

  renewalScanner(): (chunk: Buffer) => void {
    let handled = this.#earlyRenewals;
    return secretScanner((secret) => {
      if (handled-- > 0) return;
      this.#earlyRenewals++;
      this.#renew(secret);
    });
  }

  onAbort(reason: VarveError): void {
    if (this.#state !== 'header') this.fail(new AmqpError('CONNECTION_FORCED', reason.message, { cause: reason }));
  }

  onShutdown(): void {
    if (this.#state !== 'header')
      this.fail(new AmqpError('CONNECTION_FORCED', "broker forced connection closure with reason 'shutdown'"));
  }

  onClose(): void {
    this.#transport.environment.cancel(this.#timer);
    this.allowance.end();
    void this.#finish();
  }

  /** Sends `connection.close`, and waits a while for the answer. */
  fail(error: unknown, cause?: MethodName): void {
    this.allowance.end();
    if (this.#state === 'end') return;
    const { code, message } = replyFor(error);
    this.hasFailed = true;
    this.isInterrupted = code === REPLY_CODES.CONNECTION_FORCED;
    if (error instanceof AmqpError) this.#failure = error.cause ?? message;
    else if (error instanceof VarveError) this.#failure = error;
    else {
      const details = { listener: 'amqp', method: cause, stack: (error as Error).stack };
      this.#broker.node.options.onEvent({ level: 'error', event: 'request-failed', details });
    }
    this.link.send(0, 'connection.close', { replyCode: code, replyText: message, ...idsOf(cause) });
    this.link.flush();
    void this.#finish();
  }

  removeChannel(channel: Channel): void {
    if (this.#channels.get(channel.id) === channel) this.#channels.delete(channel.id);
  }

  waitUntilWritable(target: { whenWritable(): Promise<void> } = this.#host!.engine): void {
    this.link.block('the queues are not keeping up', () => target.whenWritable()).catch((error) => this.fail(error));
  }

  /** @throws AmqpError CONNECTION_FORCED */
  waitUntilCurrent(): Promise<void> {
    const { topology } = this.#host!.engine;
    return this.link.block('the node has no quorum', () =>
      withQuorum(this.#transport.environment, topology.whenCurrent()),
    );
  }

  #onProtocolHeader(header: Buffer): void {
    if (header.equals(PROTOCOL_HEADER)) {
      this.#state = 'connection.start-ok';
      this.link.send(0, 'connection.start', greeting(this.#broker.node, this.#transport));
      return;
    }
    this.#transport.write(PROTOCOL_HEADER);
    this.#transport.close(`expected AMQP 0-9-1, got the protocol header ${header.toString('hex')}`);
  }

  #onFrameAt(bytes: Buffer, at: number): Promise<void> | undefined {
    let frame: Frame;
    try {
      frame = decodeFrame(bytes, at);
    } catch (error) {
      return void this.#abort(error);
    }
    try {
      return this.#dispatch(frame);
    } catch (error) {
      return void this.fail(error);
    }
  }

  #dispatch(frame: Frame): Promise<void> | undefined {
    const { type, channel: id, payload } = frame;
    const isMethod = type === FrameType.METHOD;
    if (this.#state === 'end') return isMethod && id === 0 ? void this.#whileClosing(decodeMethod(payload)) : undefined;
    if (payload.length > this.#tuning.frameMax) throw this.#tooLarge(payload.length);
    const isHeartbeat = type === FrameType.HEARTBEAT && payload.length === 0;
    if (!isMethod && !isHeartbeat && type !== FrameType.HEADER && type !== FrameType.BODY) {
      throw new AmqpError('FRAME_ERROR', `unknown frame of type ${type}`);
    }
    if (id === 0 && isHeartbeat) return undefined;
    if (id === 0 && isMethod) return void this.#onMethod(decodeMethod(payload));
    if (id === 0 || isHeartbeat || !this.isOpen) {
      throw new AmqpError('UNEXPECTED_FRAME', `frame of type ${type} on channel ${id}`);
    }
    const channel = this.#channels.get(id);
    if (channel !== this.#current) this.#current?.setContentAside();
    this.#current = channel;
    return channel === undefined ? void this.#openChannel(frame) : channel.onFrame(frame);
  }

  #openChannel({ type, channel: id, payload }: Frame): void {
    if (type !== FrameType.METHOD)
      throw new AmqpError('UNEXPECTED_FRAME', 'expected method frame, got non method frame instead');
    if (decodeMethod(payload).name !== 'channel.open') throw new AmqpError('CHANNEL_ERROR', "expected 'channel.open'");
    const { channelMax } = this.#tuning;
    if (this.#channels.size >= channelMax) {
      const detail = `number of channels opened (${channelMax}) has reached the negotiated channel_max (${channelMax})`;
      throw new AmqpError('NOT_ALLOWED', detail);
    }
    this.#channels.set(id, new Channel(id, this, this.#host!));
    this.link.send(id, 'channel.open-ok');
  }

  #onMethod(method: Method): void {
    const { name } = method;
    if (name === 'connection.close') {
      void this.#finish().then(() => {
        this.link.send(0, 'connection.close-ok');
        this.#closedAtMs = this.nowMs;
      });
    } else if (name === this.#state) {
      this.link.pauseUntil(this.#handshake(method)).catch((error: unknown) => this.fail(error, name));
    } else if (name === 'connection.update-secret' && this.isOpen) {
      if (this.#earlyRenewals > 0) this.#earlyRenewals--;
      else this.#renew(method.secret);
    } else this.fail(new AmqpError('CHANNEL_ERROR', `unexpected method ${name} on channel 0`), name);
  }

  #renew(secret: Buffer): void {
    const update = async (): Promise<void> => (this.isOpen ? updateSecret(this.#transport, secret) : undefined);
    this.#renewal = this.link.pauseUntil(this.#renewal?.then(update) ?? update()).then(
      () => this.isOpen && this.link.send(0, 'connection.update-secret-ok'),
      (error: unknown) => this.fail(error, 'connection.update-secret'),
    );
  }

  async #handshake(method: Method): Promise<void> {
    if (method.name === 'connection.start-ok') {
      const capabilities = [...(method.properties.get('capabilities')?.table ?? [])];
      this.link.capabilities = new Set(capabilities.filter(([, { boolean }]) => boolean).map(([name]) => name));
      this.isPyAmqp = method.properties.get('product')?.text === 'py-amqp';
      this.#transport.name = (method.properties.get('connection_name') ?? method.properties.get('product'))?.text ?? '';
      this.#user = await logIn(this.#transport, method);
      if (this.#advance('connection.tune-ok')) this.link.send(0, 'connection.tune', TUNE);
    } else if (method.name === 'connection.tune-ok') {
      checkTuning(method);
      this.#tuning = method;
      this.link.frames.frameMax = method.frameMax;
      this.#advance('connection.open');
    } else if (method.name === 'connection.open') {
      const { vhost } = method;
      this.#checkMayOpen(vhost, 'NOT_ALLOWED');
      this.#admit();
      const router = await withQuorum(this.#transport.environment, this.#broker.router());
      if (!this.#advance('frames')) return;
      this.#transport.vhost = vhost;
      this.#host = new VirtualHost(vhost, this.#user, router, this.#broker.owners, this.#transport, {
        hasLeft: () => this.#transport.isAbandoned || this.#state === 'end',
        onLost: (error) => this.fail(error),
      });
      this.link.send(0, 'connection.open-ok');
    }
  }

  /** @throws AmqpError NOT_ALLOWED, as for RabbitMQ's limit on the connections of a user */
  #admit(): void {
    try {
      this.quota.admit();
    } catch (cause) {
      throw new AmqpError('NOT_ALLOWED', (cause as VarveError).message, { cause });
    }
  }

  /** @throws AmqpError with the given `code` if the client may not open the virtual host */
  #checkMayOpen(vhost: string, code: 'NOT_ALLOWED' | 'CONNECTION_FORCED'): void {
    if (!this.settings.vhosts.includes(vhost) && !this.#broker.node.access.storesVirtualHost(vhost))
      throw new AmqpError(code, `vhost ${vhost} not found`);
    const { access } = this.#transport;
    if (access.mayOpen(vhost)) return;
    access.denied('any', { type: 'queue', name: qualify(vhost, '*') });
    throw new AmqpError(code, `access to vhost '${vhost}' refused for user '${this.#user}'`);
  }

  /** @returns false if the connection has ended meanwhile */
  #advance(state: State): boolean {
    if (this.#state !== 'end') this.#state = state;
    return this.#state === state;
  }

  #whileClosing({ name }: Method): void {
    if (!this.hasFailed) return;
    if (name === 'connection.close') this.link.send(0, 'connection.close-ok');
    if (name === 'connection.close' || name === 'connection.close-ok') this.#close();
  }

  #tick(): void {
    this.nowMs += TICK_MS;
    const { nowMs, link } = this;
    if (this.#closedAtMs !== undefined) {
      if (nowMs - this.#closedAtMs > ANSWER_TIMEOUT_MS) this.#close();
      return;
    }
    const heartbeatMs = this.#tuning.heartbeat * 1000;
    if (link.isPaused || (this.#state === 'end' && !this.hasFailed)) this.#heardAtMs = nowMs;
    if (link.hasSent) this.#sentAtMs = nowMs - TICK_MS;
    if (heartbeatMs > 0 && nowMs - this.#sentAtMs >= heartbeatMs / 2) {
      link.frames.heartbeat();
      link.flush();
      this.#sentAtMs = nowMs;
    }
    link.hasSent = false;
    const timeoutMs = this.isOpen ? 2 * heartbeatMs || Number.POSITIVE_INFINITY : ANSWER_TIMEOUT_MS;
    if (nowMs - this.#heardAtMs > timeoutMs) {
      this.#failure ??= new VarveError('TIMEOUT', `no ${this.isOpen ? 'heartbeat' : 'answer'} for ${timeoutMs} ms`);
      this.#close();
    }
    if (!this.isOpen || nowMs % (CHECK_TICKS * TICK_MS) !== 0) return;
    for (const channel of this.#channels.values()) {
      try {
        if (!link.isPaused) channel.checkContent(CHECK_TICKS * TICK_MS);
        channel.consumers.check(nowMs - TICK_MS, this.settings.consumerTimeoutMs);
      } catch (error) {
        channel.fail(error);
      }
    }
    try {
      this.#checkMayOpen(this.#host!.name, 'CONNECTION_FORCED');
      this.#checkLease();
    } catch (error) {
      this.fail(error);
    }
  }

  /**
   * Ends a connection with exclusive queues once this node has been cut off for `QUORUM_WAIT_MS`. The cluster deletes such a node's
   * exclusive queues, and the node cannot learn of that while it stays cut off.
   * @throws AmqpError CONNECTION_FORCED
   */
  #checkLease(): void {
    const { engine, owner } = this.#host!;
    if (engine.topology.isCurrent || !owner.hasQueues) this.#leasedAtMs = this.nowMs;
    if (this.nowMs - this.#leasedAtMs >= QUORUM_WAIT_MS) throw noQuorum();
  }

  #updateFlow(): void {
    for (const channel of this.#channels.values()) channel.consumers.updateFlow();
  }

  #tooLarge(bytes: number): AmqpError {
    return new AmqpError('FRAME_ERROR', `frame of ${bytes} bytes is larger than frame_max ${this.#tuning.frameMax}`);
  }

  /** Closes a connection that has lost its framing. */
  #abort(error: unknown): void {
    this.fail(error);
    this.#close();
  }

  #close(): void {
    this.link.flush();
    this.#transport.close(this.#failure);
  }

  #finish(): Promise<void> {
    if (this.#finished !== undefined) return this.#finished;
    this.#state = 'end';
    this.#heardAtMs = this.nowMs;
    this.#updateFlow();
    this.#host?.owners.open.delete(this.#host.owner.id);
    const channels = Array.from(this.#channels.values(), (channel) => channel.finish());
    const { finishing } = this.#broker;
    const finished: Promise<void> = Promise.all(channels).then(async () => {
      await this.#host?.owner.close();
      finishing.delete(finished);
    });
    finishing.add(finished);
    this.#finished = finished;
    return finished;
  }
}

/** A failure of the cluster is reported as a forced closure, after which clients reconnect. */
function replyFor(error: unknown): AmqpError {
  if (error instanceof AmqpError) return error;
  if (!(error instanceof VarveError)) return new AmqpError('INTERNAL_ERROR', "see the node's log");
  return new AmqpError(isTransient(error) ? 'CONNECTION_FORCED' : 'INTERNAL_ERROR', error.message);
}

function noQuorum(): AmqpError {
  return new AmqpError('CONNECTION_FORCED', `the node has had no quorum for ${QUORUM_WAIT_MS} ms: try another`);
}

async function withQuorum<T>(environment: Environment, wait: Promise<T>): Promise<T> {
  let timer: Timer | undefined;
  const late = new Promise<never>((_, reject) => {
    timer = environment.after(QUORUM_WAIT_MS, () => reject(noQuorum()));
    timer.unref();
  });
  try {
    return await Promise.race([wait, late]);
  } finally {
    environment.cancel(timer);
  }
}
