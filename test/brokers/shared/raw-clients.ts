/** Minimal publishers and consumers for each protocol, for tests on simulated time that treat all listeners alike. */
import { listenOpenWire, listenStomp } from '../../../src/brokers/activemq/listener.js';
import * as openwire from '../../../src/brokers/activemq/openwire/commands.js';
import { DataWriter } from '../../../src/brokers/activemq/openwire/data.js';
import { encodeProperties as encodeOptions } from '../../../src/brokers/activemq/openwire/properties.js';
import { listenAmqp } from '../../../src/brokers/amqp/listener.js';
import * as amqp from '../../../src/brokers/amqp/protocol/frames.js';
import { type Arguments, decodeMethod, type MethodName } from '../../../src/brokers/amqp/protocol/methods.js';
import { kafkaMachines, listenKafka } from '../../../src/brokers/kafka/listener.js';
import { Metadata } from '../../../src/brokers/kafka/protocol/apis/cluster.js';
import { Fetch, Produce } from '../../../src/brokers/kafka/protocol/apis/data.js';
import { decodeResponse, encodeRequest } from '../../../src/brokers/kafka/protocol/frames.js';
import type { Api, Encodable } from '../../../src/brokers/kafka/protocol/schema.js';
import { listenMqtt, mqttMachines } from '../../../src/brokers/mqtt/listener.js';
import * as mqtt from '../../../src/brokers/mqtt/packets.js';
import { listenRocketmq, rocketmqMachines } from '../../../src/brokers/rocketmq/listener.js';
import { Request } from '../../../src/brokers/rocketmq/protocol/codes.js';
import * as rocketmq from '../../../src/brokers/rocketmq/protocol/command.js';
import { Field, tableOf } from '../../../src/exchange/format/field-table.js';
import { encodeProperties } from '../../../src/exchange/format/properties.js';
import type { ListenerOptions, RunningListener } from '../../../src/listener/kit.js';
import { BatchBuilder, type Node } from '../../../src/main.js';
import { queueMachines } from '../../../src/queue/main.js';
import { SimulatedHost } from '../../cluster/simulated-host.js';

/** The queue engine's long sessions need few renewals, and outlast a busy machine's pauses. */
export const ALL_MACHINES = {
  ...kafkaMachines,
  ...mqttMachines,
  ...rocketmqMachines,
  ...queueMachines({ sessionTimeoutMs: 120_000 }),
};
export const TOPIC = 'jobs';
export const BODY = Buffer.alloc(8192, '~');

/** One protocol's frames. Where the protocol has heartbeats, clients ask for them every second by default. */
export interface Dialect {
  listen(node: Node, options: ListenerOptions): Promise<RunningListener>;
  frameBytes(head: Buffer): number;
  /** The handshake frames, of which the last gets a response. @param heartbeatSeconds 0 for no heartbeats */
  hello(clientId: string, heartbeatSeconds?: number): Buffer[];
  heartbeat?: Buffer;
  /** @param number the message's number, from 1 */
  publish(clientId: string, number: number): Buffer;
  /** The number of messages confirmed as stored after this frame, given the number before it. */
  stored(frame: Buffer, before: number): number;
  subscribe(clientId: string): Buffer;
  /** The frame that a consumer sends in response to a received frame, if any. */
  next?(clientId: string, frame: Buffer, received: number): Buffer | undefined;
}

const prefixed = (head: Buffer): number => (head.length < 4 ? 0 : 4 + head.readInt32BE());

function kafkaRequest<A extends Api>(api: A, version: number, clientId: string, body: Encodable<A['request']>): Buffer {
  return Buffer.concat(encodeRequest(api, { version, correlationId: api.key, clientId }, body));
}

function kafkaFetch(clientId: string, fetchOffset: number): Buffer {
  const topics = [{ topic: TOPIC, partitions: [{ fetchOffset, partitionMaxBytes: 2 ** 30 }] }];
  return kafkaRequest(Fetch, 12, clientId, { maxWaitMs: 500, minBytes: 1, topics });
}

export function amqpMethod<N extends MethodName>(name: N, values: Partial<Arguments<N>> = {}, body?: Buffer): Buffer {
  const frames = new amqp.FrameWriter(131_072);
  frames.method(name.startsWith('connection.') ? 0 : 1, name, values);
  if (body !== undefined) frames.content(1, encodeProperties({}), body);
  return frames.take();
}

function openWireCommand(command: object): Buffer {
  const writer = new DataWriter(256);
  openwire.encodeFrame(writer, { responseRequired: true, ...command } as openwire.Draft, openwire.VERSIONS.max);
  return writer.take();
}

export function rocketmqRequest(code: number, given: object, body: Buffer = Buffer.alloc(0)): Buffer {
  const fields = Object.fromEntries(Object.entries(given).map(([name, value]) => [name, `${value}`]));
  return Buffer.concat([
    Buffer.from(rocketmq.encodeHead({ code, fields, body }, code, 0, false) as string, 'latin1'),
    body,
  ]);
}

function rocketmqPull(queueOffset: number): Buffer {
  const place = { consumerGroup: 'readers', topic: TOPIC, queueId: 0, queueOffset };
  return rocketmqRequest(Request.Pull, {
    ...place,
    maxMsgNums: 2,
    sysFlag: 6,
    subscription: '*',
    suspendTimeoutMillis: 500,
  });
}

const destination = { type: 'queue', name: TOPIC };

export const DIALECTS = {
  kafka: {
    listen: listenKafka,
    frameBytes: prefixed,
    hello: (clientId) => [kafkaRequest(Metadata, 9, clientId, {})],
    publish(clientId) {
      const builder = new BatchBuilder();
      builder.append(Date.now(), null, BODY);
      const topicData = [{ name: TOPIC, partitionData: [{ records: Buffer.from(builder.finish()) }] }];
      return kafkaRequest(Produce, 9, clientId, { acks: -1, timeoutMs: 30_000, topicData });
    },
    stored(frame, before) {
      if (frame.readInt32BE(4) !== Produce.key) return before;
      return before + Number(decodeResponse(Produce, 9, frame).responses[0]!.partitionResponses[0]!.errorCode === 0);
    },
    subscribe: (clientId) => kafkaFetch(clientId, 0),
    next: (clientId, _, received) => kafkaFetch(clientId, received),
  },
  amqp: {
    listen: (node, options) => listenAmqp(node, { ...options, allowAnonymous: true }),
    frameBytes: amqp.frameBytes,
    hello: (clientId, heartbeat = 1) => [
      amqp.PROTOCOL_HEADER,
      amqpMethod('connection.start-ok', {
        mechanism: 'PLAIN',
        response: Buffer.from('\0any\0'),
        properties: tableOf({ connection_name: Field.text(clientId) }),
      }),
      amqpMethod('connection.tune-ok', { channelMax: 1, frameMax: 131_072, heartbeat }),
      amqpMethod('connection.open', { vhost: '/' }),
      amqpMethod('channel.open'),
      amqpMethod('queue.declare', { queue: TOPIC, durable: true }),
      amqpMethod('confirm.select'),
    ],
    heartbeat: Buffer.from([8, 0, 0, 0, 0, 0, 0, 0xce]),
    publish: () => amqpMethod('basic.publish', { routingKey: TOPIC }, BODY),
    stored(frame, before) {
      const method = frame[0] === amqp.FrameType.METHOD ? decodeMethod(amqp.decodeFrame(frame).payload) : undefined;
      return method?.name === 'basic.ack' ? method.deliveryTag : before;
    },
    subscribe: () => amqpMethod('basic.consume', { queue: TOPIC, noAck: true }),
  },
  mqtt: {
    listen: listenMqtt,
    frameBytes: mqtt.packetBytes,
    hello: (clientId, keepalive = 1) => [mqtt.encode({ cmd: 'connect', protocolVersion: 5, clientId, keepalive }, 5)],
    heartbeat: mqtt.encode({ cmd: 'pingreq' }, 5),
    publish: (_, messageId) =>
      mqtt.encode({ cmd: 'publish', topic: TOPIC, payload: BODY, qos: 1, retain: false, dup: false, messageId }, 5),
    stored: (frame, before) => before + Number(mqtt.decode(frame, 5).cmd === 'puback'),
    subscribe: () => mqtt.encode({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: TOPIC, qos: 1 }] }, 5),
    next(_, frame) {
      const { cmd, messageId } = mqtt.decode(frame, 5);
      return cmd === 'publish' ? mqtt.encode({ cmd: 'puback', messageId: messageId! }, 5) : undefined;
    },
  },
  stomp: {
    listen: listenStomp,
    frameBytes: (head) => (head[0] === 10 ? 1 : head.indexOf(0) + 1),
    hello: (clientId, seconds = 1) => [
      Buffer.from(
        `CONNECT\naccept-version:1.2\nheart-beat:${1000 * seconds},${1000 * seconds}\nclient-id:${clientId}\n\n\0`,
      ),
    ],
    heartbeat: Buffer.from('\n'),
    publish: (_, number) => Buffer.from(`SEND\ndestination:/queue/${TOPIC}\nreceipt:${number}\n\n${BODY}\0`),
    stored: (frame, before) => before + Number(`${frame}`.startsWith('RECEIPT')),
    subscribe: () => Buffer.from(`SUBSCRIBE\nid:1\ndestination:/queue/${TOPIC}\n\n\0`),
  },
  openwire: {
    listen: listenOpenWire,
    frameBytes: prefixed,
    hello: (clientId, seconds = 1) => [
      openWireCommand({
        type: 'WireFormatInfo',
        version: openwire.VERSIONS.max,
        properties: encodeOptions({ properties: { MaxInactivityDuration: BigInt(1000 * seconds) } }),
      }),
      openWireCommand({ type: 'ConnectionInfo', connectionId: { type: 'ConnectionId', value: clientId }, clientId }),
    ],
    heartbeat: openWireCommand({ type: 'KeepAliveInfo', responseRequired: false }),
    publish(connectionId, commandId) {
      const producerId = { type: 'ProducerId', connectionId, sessionId: 1, value: 1 };
      const messageId = { type: 'MessageId', producerId, producerSequenceId: commandId };
      return openWireCommand({ type: 'BytesMessage', commandId, producerId, messageId, destination, content: BODY });
    },
    stored(frame, before) {
      const command = openwire.decodeFrame(frame, openwire.VERSIONS.max);
      return before + Number(command.type === 'Response' && command.correlationId > 0);
    },
    subscribe(connectionId) {
      const consumerId = { type: 'ConsumerId', connectionId, sessionId: 1, value: 1 };
      return openWireCommand({ type: 'ConsumerInfo', consumerId, destination, prefetchSize: 1000 });
    },
  },
  rocketmq: {
    listen: listenRocketmq,
    frameBytes: rocketmq.frameBytes,
    hello: (clientID) => [
      rocketmqRequest(Request.Heartbeat, {}, Buffer.from(JSON.stringify({ clientID }))),
      rocketmqRequest(Request.Route, { topic: TOPIC }),
    ],
    publish() {
      const fields = { producerGroup: 'writers', topic: TOPIC, queueId: 0, sysFlag: 0, bornTimestamp: 1, flag: 0 };
      return rocketmqRequest(Request.Send, fields, BODY);
    },
    stored(frame, before) {
      const { opaque, code } = rocketmq.decodeCommand(frame);
      return before + Number(opaque === Request.Send && code === 0);
    },
    subscribe: () => rocketmqPull(0),
    next: (_, frame) => rocketmqPull(rocketmq.decodeCommand(frame).long('nextBeginOffset')),
  },
} satisfies Record<string, Dialect>;

/** A connection that does the handshake, sends heartbeats, and counts the messages that it receives. */
export class RawPeer {
  readonly frames: Buffer[] = [];
  stored = 0;
  /** When the broker last sent something. */
  heardAt: number;
  received = 0;
  isClosed = false;
  /** The longest time without a frame from the broker. */
  silenceMs = 0;
  readonly #dialect: Dialect;
  readonly #clientId: string;
  readonly #stream;
  #published = 0;
  #isSubscribed = false;

  constructor(dialect: Dialect, port: number, clientId: string) {
    const { transport, environment } = SimulatedHost.current!.runtime;
    this.#dialect = dialect;
    this.#clientId = clientId;
    this.#stream = transport.connect('127.0.0.1', port, () => this.write(Buffer.concat(dialect.hello(clientId))));
    const timer = environment.every(500, () => dialect.heartbeat && this.write(dialect.heartbeat));
    let unread: Buffer = Buffer.alloc(0);
    this.heardAt = environment.monotonic();
    this.#stream.on('data', (chunk) => {
      this.silenceMs = Math.max(this.silenceMs, environment.monotonic() - this.heardAt);
      this.heardAt = environment.monotonic();
      unread = Buffer.concat([unread, chunk]);
      for (let bytes = dialect.frameBytes(unread); bytes > 0 && bytes <= unread.length; ) {
        this.#onFrame(unread.subarray(0, bytes));
        unread = unread.subarray(bytes);
        bytes = unread.length && dialect.frameBytes(unread);
      }
    });
    this.#stream.on('error', () => {}).on('end', () => this.close());
    this.#stream.on('close', () => {
      this.isClosed = true;
      environment.cancel(timer);
    });
  }

  write(bytes: Buffer): void {
    if (!this.#stream.destroyed) this.#stream.write(bytes);
  }

  /** Publishes `count` messages at once, ignoring any flow control from the broker. */
  publish(count: number): void {
    for (let i = 0; i < count; i++) this.write(this.#dialect.publish(this.#clientId, ++this.#published));
  }

  subscribe(): void {
    this.#isSubscribed = true;
    this.write(this.#dialect.subscribe(this.#clientId));
  }

  close(): void {
    this.#stream.destroy();
  }

  #onFrame(frame: Buffer): void {
    this.frames.push(frame);
    this.stored = this.#dialect.stored(frame, this.stored);
    for (let at = frame.indexOf(BODY); at >= 0; at = frame.indexOf(BODY, at + BODY.length)) this.received++;
    const next = this.#isSubscribed ? this.#dialect.next?.(this.#clientId, frame, this.received) : undefined;
    if (next !== undefined) this.write(next);
  }
}
