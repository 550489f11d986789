/**
 * One channel. Its commands take effect in order: while one waits for the cluster, later ones wait behind it, and other channels
 * go on. Publishes and settlements do not wait, since the engine keeps their order.
 */
import { NO_CLIENT, type Origin } from '../../../concurrency/change-origin.js';
import { AmqpError } from '../../../exchange/format/errors.js';
import { type Frame, FrameType } from '../protocol/frames.js';
import { type Arguments, decodeMethod, idsOf, type Method, type MethodName } from '../protocol/methods.js';
import { Confirms } from './confirms.js';
import type { AmqpConnection } from './connection.js';
import { Consumers } from './consumers.js';
import { IncomingContent } from './content.js';
import {
  type BindingRequest,
  bind,
  declareExchange,
  declareQueue,
  deleteExchange,
  deleteQueue,
  excessOf,
  purgeQueue,
  unbind,
} from '../../../exchange/declarations.js';
import { kindOf, pinTarget } from './late-requests.js';
import type { Content } from './link.js';
import { publish } from './publishing.js';
import { Transaction } from './transaction.js';
import type { VirtualHost } from '../../../exchange/virtual-host.js';

type Step = () => void | Promise<void>;

/** A longer method is charged for its argument table, which takes many times its size once decoded. */
const PLAIN_METHOD_BYTES = 512;
/** The rest of a message larger than this is read only while the queues can take it. */
const LARGE_MESSAGE_BYTES = 2 ** 20;

export class Channel {
  readonly id: number;
  readonly connection: AmqpConnection;
  readonly host: VirtualHost;
  readonly consumers = new Consumers(this);
  /** A channel is in confirm mode or transactional, never both. */
  confirms: Confirms | undefined;
  transaction: Transaction | undefined;
  /** 'failed' means that the broker has sent `channel.close`, and ignores everything but the reply. */
  #state: 'open' | 'failed' | 'closed' = 'open';
  #content: IncomingContent | undefined;
  /** Bytes charged to the allowance for the incomplete message. */
  #contentBytes = 0;
  /** The promise of the last command that is running or queued. */
  #tail: Promise<void> | undefined;
  /** Publishes, settlements and cancellations that are not yet committed. */
  #pendingCount = 0;
  #onIdle: (() => void)[] = [];
  #lastQueue = '';

  constructor(id: number, connection: AmqpConnection, host: VirtualHost) {
    this.id = id;
    this.connection = connection;
    this.host = host;
  }

  get canDeliver(): boolean {
    return this.#state === 'open' && this.connection.isOpen;
  }

  /** @returns a promise while the frame's command has not run @throws AmqpError that closes the connection */
  onFrame(frame: Frame): Promise<void> | undefined {
    if (this.#state !== 'open') {
      if (frame.type === FrameType.METHOD) this.#whileFailed(decodeMethod(frame.payload).name);
      return undefined;
    }
    if (this.#content !== undefined) return this.#onContent(this.#content, frame);
    if (frame.type !== FrameType.METHOD) {
      throw new AmqpError('UNEXPECTED_FRAME', 'expected method frame, got non method frame instead');
    }
    const method = decodeMethod(frame.payload);
    if (method.name !== 'basic.publish') {
      if (frame.payload.length > PLAIN_METHOD_BYTES) return this.#onLongMethod(method, frame.payload.length);
      return this.#command(method.name, this.#stepOf(method));
    }
    this.#content = new IncomingContent(method, this.connection.settings.maxMessageBytes);
    return undefined;
  }

  /**
   * Detaches the incomplete message from the socket's buffer. Called when another channel's frame arrives, since the rest may be late.
   * @throws AmqpError RESOURCE_ERROR
   */
  setContentAside(): void {
    if (this.#content === undefined) return;
    const { heldBytes } = this.#content;
    this.#content.detach();
    if (this.#content.heldBytes > heldBytes) this.#holdContent(this.#content);
  }

  /** @throws AmqpError RESOURCE_ERROR if the client has stopped in the middle of a large message */
  checkContent(elapsedMs: number): void {
    if (this.#content === undefined || this.#content.heldBytes <= LARGE_MESSAGE_BYTES) return;
    this.#content.silentMs += elapsedMs;
    const { silenceMsMax } = this.connection.allowance;
    if (this.#content.silentMs <= silenceMsMax) return;
    throw new AmqpError('RESOURCE_ERROR', `a message on channel ${this.id} made no progress for ${silenceMsMax} ms`);
  }

  send<N extends MethodName>(name: N, values?: Partial<Arguments<N>>, content?: Content): void {
    if (this.canDeliver) this.connection.link.send(this.id, name, values, content);
  }

  /** Closes the channel for an AMQP soft error, and the connection for any other error. */
  fail(error: unknown, cause?: MethodName): void {
    if (!(error instanceof AmqpError) || error.isHard) {
      this.connection.fail(error, cause);
      return;
    }
    if (this.#state !== 'open') return;
    this.confirms?.flush();
    this.send('channel.close', { replyCode: error.code, replyText: error.message, ...idsOf(cause) });
    this.#state = 'failed';
    this.consumers.updateFlow();
    void this.finish();
  }

  /** Runs the commands that have arrived, requeues the channel's unacknowledged deliveries, and resolves when all that is committed. */
  async finish(): Promise<void> {
    await this.#inOrder(undefined, () => this.#release());
  }

  /** Marks the start of work that closing the channel waits for. Call `end` when it is done. */
  begin(): void {
    this.#pendingCount++;
  }

  readonly end = (): void => {
    if (--this.#pendingCount > 0 || this.#onIdle.length === 0) return;
    for (const resolve of this.#onIdle.splice(0)) resolve();
  };

  /** @param work a promise that closing the channel waits for; it must never reject */
  track(work: Promise<unknown>): void {
    this.begin();
    void work.then(this.end);
  }

  async #release(): Promise<void> {
    this.#dropContent();
    this.transaction?.rollback();
    this.consumers.close();
    if (this.#pendingCount > 0) await new Promise<void>((resolve) => this.#onIdle.push(resolve));
  }

  #whileFailed(name: MethodName): void {
    if (name === 'channel.close' && this.connection.isOpen) this.connection.link.send(this.id, 'channel.close-ok');
    else if (name === 'channel.close-ok') this.connection.removeChannel(this);
  }

  #onLongMethod(method: Method, bytes: number): Promise<void> | undefined {
    const { allowance, link } = this.connection;
    const { name } = method;
    void allowance.pace(bytes >> 2);
    // Unbinding skips the limit on arguments, so that bindings made before the limit existed can still be removed.
    const excess = 'arguments' in method && !name.endsWith('.unbind') ? excessOf(method.arguments) : undefined;
    const refuse = (): void => this.fail(new AmqpError('PRECONDITION_FAILED', excess!), name);
    const waiting = this.#command(name, excess === undefined ? this.#stepOf(method) : refuse);
    return waiting && link.pauseUntil(waiting);
  }

  #onContent(content: IncomingContent, frame: Frame): Promise<void> | undefined {
    const { connection } = this;
    const { engine } = this.host;
    const { heldBytes } = content;
    const isComplete = content.add(frame);
    if (content.isOversized) {
      if (isComplete) this.#dropContent();
      if (frame.type !== FrameType.HEADER) return undefined;
      const detail = `message size ${content.bodySize} is larger than configured max size ${connection.settings.maxMessageBytes}`;
      return this.#command('basic.publish', () =>
        this.fail(new AmqpError('PRECONDITION_FAILED', detail), 'basic.publish'),
      );
    }
    if (!isComplete) {
      if (content.heldBytes > heldBytes) this.#holdContent(content);
      if (content.bodySize > LARGE_MESSAGE_BYTES) this.#awaitRoom();
      return undefined;
    }
    connection.quota.count('produce', content.properties!.length + content.bodySize);
    if (this.#tail !== undefined || connection.hasFailed || !engine.topology.isCurrent || engine.blocked !== undefined)
      return this.#publishLater(content);
    this.#dropContent();
    return this.#inOrder('basic.publish', () => publish(this, content));
  }

  #awaitRoom(): void {
    const { allowance, link } = this.connection;
    const { engine } = this.host;
    // The wait fails only when the connection has ended.
    if (engine.blocked !== undefined) link.pauseUntil(allowance.whenUnblocked(engine)).catch(() => {});
    else if (engine.throttled) this.connection.waitUntilWritable();
  }

  #publishLater(content: IncomingContent): Promise<void> | undefined {
    const { allowance, link } = this.connection;
    const { engine } = this.host;
    let heldBytes = this.#contentBytes;
    this.#contentBytes = 0;
    this.#content = undefined;
    const release = (): void => {
      allowance.release(heldBytes);
      heldBytes = 0;
    };
    const run: Step = () => {
      if (engine.blocked !== undefined) return allowance.whenUnblocked(engine).then(step);
      release();
      return publish(this, content);
    };
    const step = this.#guarded('basic.publish', run);
    const waiting = this.#inOrder('basic.publish', step);
    if (waiting === undefined) return void release();
    if (heldBytes > 0) void waiting.then(release);
    // Stop reading while a large message waits, since the listener's memory limit counts only its last frame.
    return content.heldBytes + content.properties!.length > 4096 ? link.pauseUntil(waiting) : waiting;
  }

  #holdContent(content: IncomingContent): void {
    const { allowance } = this.connection;
    const { heldBytes } = content;
    // Release the message's memory before reserving its new size, since a connection may wait for memory only while it holds none.
    allowance.release(this.#contentBytes);
    this.#contentBytes = 0;
    const onHeld = (): void => {
      if (this.#content === content) this.#contentBytes += heldBytes;
      else allowance.release(heldBytes);
    };
    const waiting = allowance.reserve(heldBytes);
    if (waiting === undefined) onHeld();
    else void waiting.then(onHeld);
  }

  #dropContent(): void {
    this.connection.allowance.release(this.#contentBytes);
    this.#contentBytes = 0;
    this.#content = undefined;
  }

  #command(name: MethodName, run: Step): Promise<void> | undefined {
    return this.#inOrder(name, this.#guarded(name, run));
  }

  /** Wraps a command so that it runs only while this node's topology is current, since commands look up queues and exchanges by name. */
  #guarded(name: MethodName, run: Step): Step {
    const step: Step = () => {
      if (this.#state !== 'open') return this.#whileFailed(name);
      if (this.connection.hasFailed) return undefined;
      return this.host.engine.topology.isCurrent ? run() : this.connection.waitUntilCurrent().then(step);
    };
    return step;
  }

  #inOrder(name: MethodName | undefined, step: Step): Promise<void> | undefined {
    const running = this.#tail?.then(() => this.#inTurn(name, step)) ?? this.#attempt(name, step);
    if (running === undefined) return undefined;
    const tail = running.then(() => {
      if (this.#tail === tail) this.#tail = undefined;
    });
    this.#tail = tail;
    return tail;
  }

  #inTurn(name: MethodName | undefined, step: Step): Promise<void> | undefined {
    const { yielding } = this.connection.allowance;
    return yielding === undefined ? this.#attempt(name, step) : yielding.then(() => this.#inTurn(name, step));
  }

  #attempt(name: MethodName | undefined, step: Step): Promise<void> | undefined {
    try {
      return (step() as Promise<void> | undefined)?.catch((error: unknown) => this.fail(error, name));
    } catch (error) {
      this.fail(error, name);
      return undefined;
    }
  }

  /** Returns the step that executes a method. Call it when the method arrives, so that a late one can be dropped: see late-requests.ts. */
  #stepOf(method: Method): Step {
    const origin = this.connection.originOfRequest(kindOf(method));
    if (origin === NO_CLIENT) return () => this.#execute(method, origin);
    const checkTarget = pinTarget(this.host, method, this.#lastQueue);
    const run = async (): Promise<void> => {
      checkTarget();
      await this.#execute(method, origin);
    };
    const runIfAwaited = async (): Promise<void> => {
      if (!(await this.connection.hasGivenUp(origin))) await this.#guarded(method.name, run)();
    };
    // Errors are ignored once the client has given up. They would close the connection, and so drop the messages that the client published
    // after this method.
    const unlessGivenUp = (error: unknown): void => {
      if (!origin.isAbandoned) throw error;
    };
    return () => (origin.isHeldUp ? runIfAwaited() : run()).catch(unlessGivenUp);
  }

  #execute(method: Method, origin: Origin): void | Promise<void> {
    const { consumers } = this;
    switch (method.name) {
      case 'basic.ack':
        return consumers.settle(method.deliveryTag, method.multiple, 'ack');
      case 'basic.nack':
        return consumers.settle(method.deliveryTag, method.multiple, method.requeue ? 'release' : 'reject');
      case 'basic.reject':
        return consumers.settle(method.deliveryTag, false, method.requeue ? 'release' : 'reject');
      case 'basic.get':
        return consumers.get(this.#queueName(method.queue), method.noAck);
      case 'basic.consume':
        return consumers.consume(this.#queueName(method.queue), method);
      case 'basic.cancel-ok':
        return undefined;
      case 'basic.recover':
      case 'basic.recover-async':
        if (!method.requeue) throw new AmqpError('NOT_IMPLEMENTED', 'requeue=false');
        consumers.requeueAll();
        return method.name === 'basic.recover' ? this.send('basic.recover-ok') : undefined;
      case 'channel.close':
        return this.#close();
      default:
        return this.#call(method, origin).then((reply) => {
          if (!('noWait' in method && method.noWait))
            this.send(`${method.name}-ok` as MethodName, (reply ?? {}) as object);
        });
    }
  }

  /** Handles a method that is answered with its `-ok`. @returns the arguments of that reply */
  async #call(method: Method, origin: Origin): Promise<unknown> {
    const { host } = this;
    switch (method.name) {
      case 'exchange.declare':
        return declareExchange(host, method);
      case 'exchange.delete':
        return deleteExchange(host, method, origin);
      case 'exchange.bind':
        return bind(host, { ...method, kind: 'exchange' });
      case 'exchange.unbind':
        return unbind(host, { ...method, kind: 'exchange' }, origin);
      case 'queue.declare': {
        const declared = await declareQueue(host, method);
        this.#lastQueue = declared.queue;
        return declared;
      }
      case 'queue.bind':
        return bind(host, this.#queueBinding(method));
      case 'queue.unbind':
        return unbind(host, this.#queueBinding(method), origin);
      case 'queue.purge':
        return { messageCount: await purgeQueue(host, this.#queueName(method.queue), origin) };
      case 'queue.delete':
        return { messageCount: await deleteQueue(host, this.#queueName(method.queue), method, origin) };
      case 'basic.qos':
        return this.consumers.qos(method);
      case 'basic.cancel':
        await this.consumers.cancel(method.consumerTag);
        return method;
      case 'confirm.select':
        if (this.transaction !== undefined)
          throw new AmqpError('PRECONDITION_FAILED', 'cannot switch from tx to confirm mode');
        this.confirms ??= new Confirms(
          (name, deliveryTag, multiple) => this.send(name, { deliveryTag, multiple }),
          this.connection.link.afterPromises,
        );
        return;
      case 'tx.select':
        if (this.confirms !== undefined)
          throw new AmqpError('PRECONDITION_FAILED', 'cannot switch from confirm to tx mode');
        this.transaction ??= new Transaction(this);
        return;
      case 'tx.commit':
      case 'tx.rollback':
        if (this.transaction === undefined) throw new AmqpError('PRECONDITION_FAILED', 'channel is not transactional');
        return method.name === 'tx.commit' ? this.transaction.commit() : this.transaction.rollback();
      case 'channel.flow':
        if (!method.active) throw new AmqpError('NOT_IMPLEMENTED', 'active=false');
        return method;
      case 'access.request':
        return { ticket: 1 };
      case 'channel.open':
        throw new AmqpError('CHANNEL_ERROR', "second 'channel.open' seen");
      default:
        throw new AmqpError('COMMAND_INVALID', 'unimplemented method');
    }
  }

  /** Closes the channel. Outstanding confirms are sent before `channel.close-ok`. */
  async #close(): Promise<void> {
    await this.#release();
    this.confirms?.flush();
    this.#whileFailed('channel.close');
    if (this.#state === 'open') this.connection.removeChannel(this);
    this.#state = 'closed';
  }

  /** An empty name means the queue that the channel has declared last. */
  #queueName(given: string): string {
    const name = given || this.#lastQueue;
    if (name === '') throw new AmqpError('NOT_FOUND', 'no previously declared queue');
    return name;
  }

  #queueBinding({ queue, exchange, routingKey, arguments: args }: Arguments<'queue.unbind'>): BindingRequest {
    const destination = this.#queueName(queue);
    const key = queue === '' && routingKey === '' ? destination : routingKey;
    return { source: exchange, kind: 'queue', destination, routingKey: key, arguments: args };
  }
}
