/** A model AMQP 0-9-1 client: one connection with one channel, heartbeats, and publisher confirms. */
import assert from 'node:assert/strict';
import { REPLY_CODES } from '../../src/exchange/format/errors.js';
import {
  decodeContentHeader,
  decodeFrame,
  FrameType,
  FrameWriter,
  frameBytes,
  PROTOCOL_HEADER,
} from '../../src/brokers/amqp/protocol/frames.js';
import { type Arguments, decodeMethod, type Method, type MethodName } from '../../src/brokers/amqp/protocol/methods.js';
import { decodeProperties, encodeProperties, type Properties } from '../../src/exchange/format/properties.js';
import { type ModelClient, type ModelConnection, Outage } from './model-client.js';

const TUNING = { channelMax: 1, frameMax: 4096, heartbeat: 3 };
const HEARTBEAT_MS = 1000 * TUNING.heartbeat;
const ANSWER_MS = 10_000;
/** Matches the only channel errors that are expected under faults. */
const NOT_COMMITTED = /the transaction was rolled back|the message was not stored/;

export type Delivered = Method<'basic.deliver'> & { readonly properties: Properties; readonly text: string };

/** Thrown when the broker reports that a transaction had no effect. */
export class Aborted extends Outage {}

/** Thrown when the broker closes the channel with an error that no fault explains. */
export class Refused extends Error {}

export class AmqpChannel {
  /** How long the client waits for the broker before it gives up. If undefined, the connection uses heartbeats. */
  readonly #patienceMs: number | undefined;
  readonly #client: ModelClient;
  readonly #connection: ModelConnection;
  readonly #frames = new FrameWriter(TUNING.frameMax);
  readonly #deliveries: Delivered[] = [];
  readonly #unconfirmed: ((isStored: boolean) => void)[] = [];
  #confirmed = 0;
  #heardAt: number;
  #sentAt: number;

  private constructor(client: ModelClient, connection: ModelConnection, patienceMs?: number) {
    this.#patienceMs = patienceMs;
    this.#client = client;
    this.#connection = connection;
    this.#heardAt = this.#sentAt = this.#now;
  }

  /** Connects to one of these nodes, does the work and drops the connection. Starts over after each outage. */
  static use(
    client: ModelClient,
    nodeIds: readonly number[],
    work: (channel: AmqpChannel) => Promise<void>,
  ): Promise<void> {
    return client.retry(async () => {
      const connection = await client.connect(client.random.pick(nodeIds), frameBytes);
      try {
        const channel = new AmqpChannel(client, connection);
        await channel.#open();
        await work(channel);
      } finally {
        connection.close();
      }
    });
  }

  /** Opens a connection without heartbeats, which the caller must `drop`. @throws Outage */
  static async open(client: ModelClient, nodeId: number, patienceMs: number): Promise<AmqpChannel> {
    const channel = new AmqpChannel(client, await client.connect(nodeId, frameBytes), patienceMs);
    await channel.#open().catch((error: unknown) => {
      channel.drop();
      throw error;
    });
    return channel;
  }

  /** Closes the socket without AMQP's closing handshake. */
  drop(): void {
    this.#connection.close();
  }

  send<N extends MethodName>(name: N, values: Partial<Arguments<N>> = {}): void {
    this.#frames.method(name.startsWith('connection.') ? 0 : 1, name, values);
    this.#flush();
  }

  /** @returns the answer */
  call<N extends MethodName>(name: N, values: Partial<Arguments<N>> = {}): Promise<Method> {
    this.send(name, values);
    return this.#expect(`${name}-ok` as MethodName);
  }

  /** @param onConfirm needed after `confirm.select` */
  publish(
    exchange: string,
    routingKey: string,
    text: string,
    properties: Properties = {},
    onConfirm?: (isStored: boolean) => void,
  ): void {
    this.#frames.method(1, 'basic.publish', { exchange, routingKey, mandatory: true });
    this.#frames.content(1, encodeProperties(properties), Buffer.from(text));
    this.#flush();
    if (onConfirm !== undefined) this.#unconfirmed.push(onConfirm);
  }

  async whenConfirmed(): Promise<void> {
    await this.#readUntil(() => this.#unconfirmed.length === 0, ANSWER_MS);
    if (this.#unconfirmed.length > 0) throw new Outage('no confirm');
  }

  /** @returns undefined if no delivery came in time */
  async delivery(timeoutMs: number): Promise<Delivered | undefined> {
    await this.#readUntil(() => this.#deliveries.length > 0, timeoutMs);
    return this.#deliveries.shift();
  }

  idle(ms: number): Promise<void> {
    return this.#readUntil(() => false, ms);
  }

  get #now(): number {
    return this.#client.environment.monotonic();
  }

  async #open(): Promise<void> {
    this.#connection.write(PROTOCOL_HEADER);
    await this.#expect('connection.start');
    this.send('connection.start-ok', { mechanism: 'PLAIN', response: Buffer.from('\0model\0') });
    await this.#expect('connection.tune');
    this.send('connection.tune-ok', this.#patienceMs === undefined ? TUNING : { ...TUNING, heartbeat: 0 });
    await this.call('connection.open', { vhost: '/' });
    await this.call('channel.open');
  }

  #flush(): void {
    this.#sentAt = this.#now;
    this.#connection.write(this.#frames.take());
  }

  async #expect(name: MethodName): Promise<Method> {
    let answer: Method | undefined;
    const isAnswer = (method: Method): boolean => {
      if (method.name === name) answer = method;
      return method.name === name;
    };
    await this.#readUntil(() => answer !== undefined, this.#patienceMs ?? ANSWER_MS, isAnswer);
    if (answer === undefined) throw new Outage(`no ${name}`);
    return answer;
  }

  async #readUntil(isDone: () => boolean, timeoutMs: number, isAnswer?: (method: Method) => boolean): Promise<void> {
    for (const deadline = this.#now + timeoutMs; !isDone() && this.#now < deadline; ) {
      if (this.#patienceMs === undefined && this.#now - this.#sentAt >= HEARTBEAT_MS / 2) {
        this.#frames.heartbeat();
        this.#flush();
      }
      const bytes = await this.#connection.poll(Math.max(1, Math.min(deadline - this.#now, HEARTBEAT_MS / 2)));
      if (bytes === undefined) {
        if (this.#patienceMs === undefined && this.#now - this.#heardAt > HEARTBEAT_MS)
          throw new Outage('no heartbeat');
        continue;
      }
      this.#heardAt = this.#now;
      const { type, payload } = decodeFrame(bytes);
      if (type === FrameType.HEARTBEAT) continue;
      const method = decodeMethod(payload);
      if (method.name === 'basic.deliver') this.#deliveries.push({ ...method, ...(await this.#content()) });
      else if (method.name === 'basic.ack' || method.name === 'basic.nack') this.#onConfirm(method);
      else if (!isAnswer?.(method)) throw errorOf(method);
    }
  }

  async #content(): Promise<Pick<Delivered, 'properties' | 'text'>> {
    const next = async (): Promise<Buffer> => decodeFrame(await this.#connection.next(HEARTBEAT_MS)).payload;
    const { bodySize, properties } = decodeContentHeader(await next());
    let text = '';
    while (text.length < bodySize) text += await next();
    return { properties: decodeProperties(properties), text: text.trimEnd() };
  }

  #onConfirm({ name, deliveryTag, multiple }: Method<'basic.ack' | 'basic.nack'>): void {
    const count = deliveryTag - this.#confirmed;
    assert(
      count > 0 && count <= (multiple ? this.#unconfirmed.length : 1),
      `${name} of ${deliveryTag} after ${this.#confirmed}`,
    );
    this.#confirmed = deliveryTag;
    for (const onConfirm of this.#unconfirmed.splice(0, count)) onConfirm(name === 'basic.ack');
  }
}

function errorOf(method: Method): Error {
  if (method.name === 'connection.close' && method.replyCode === REPLY_CODES.CONNECTION_FORCED)
    return new Outage(method.replyText);
  if (method.name === 'channel.close' && NOT_COMMITTED.test(method.replyText)) return new Aborted(method.replyText);
  return new (method.name === 'channel.close' ? Refused : Error)(`the broker has sent ${JSON.stringify(method)}`);
}
