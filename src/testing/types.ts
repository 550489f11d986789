/** The options and methods of a test broker: docs/guides/testing.md. */
import type { StompOptions } from '../brokers/activemq/listener.js';
import type { AmqpOptions } from '../brokers/amqp/server/options.js';
import type { KafkaOptions } from '../brokers/kafka/server/options.js';
import type { MqttOptions } from '../brokers/mqtt/options.js';
import type { RocketmqOptions } from '../brokers/rocketmq/server/options.js';
import type { ListenerOptions } from '../listener/options.js';
import type { NodeEvent } from '../diagnostics/node-event.js';
import type { Declarations } from '../declarations/declarations.js';

/** Options common to `startBroker`, `startKafka` and the other start functions. */
export interface FixtureOptions extends Declarations {
  /** The number of nodes, which are numbered from 1. With three, the others carry on when one fails. Default 1. */
  readonly nodes?: 1 | 3;
  /** A directory in which the data is kept, with fsync, also after `close`. Default: a temporary directory. */
  readonly dataDirectory?: string;
  /** Receives the log of all nodes, with `details.node`. Default: nothing is logged. */
  readonly onEvent?: (event: NodeEvent) => void;
}

/** Chooses a listener's port. */
export interface PortOption {
  /** The port of node 1 on 127.0.0.1; further nodes take the next ones. Default: free ports. */
  readonly port?: number;
}

/** Options of `startBroker`. A listener is given as `true`, a port, or its options. If none is enabled, all that are not `false` start. */
export interface BrokerOptions extends FixtureOptions {
  /** Kafka. It creates unknown topics unless `autoCreateTopics` is false. */
  readonly kafka?: boolean | number | (KafkaOptions & PortOption);
  /** RabbitMQ's protocol, AMQP 0-9-1. It admits `guest` unless there are users. */
  readonly amqp?: boolean | number | (AmqpOptions & PortOption);
  /** ActiveMQ's OpenWire. */
  readonly openwire?: boolean | number | (ListenerOptions & PortOption);
  /** STOMP, also over WebSocket. */
  readonly stomp?: boolean | number | (StompOptions & PortOption);
  /** MQTT, also over WebSocket. */
  readonly mqtt?: boolean | number | (MqttOptions & PortOption);
  /** RocketMQ. It creates unknown topics unless `autoCreateTopics` is false. */
  readonly rocketmq?: boolean | number | (RocketmqOptions & PortOption);
}

/** Where the clients of one listener connect. It stays the same through `restart` and `reset`. */
export interface Endpoint {
  /** The address in the form that the protocol's clients take. It names all nodes if that form can, and otherwise node 1. */
  readonly url: string;
  /** One URL for each node. */
  readonly urls: string[];
  /** "host:port" of each node. */
  readonly brokers: string[];
  /** The host of node 1. */
  readonly host: string;
  /** The port of node 1. */
  readonly port: number;
}

/** Milliseconds, or text such as '500ms', '90s', '30m', '2h' or '7d'. */
export type Duration = number | string;

/** Limits a wait. */
export interface TimeoutOption {
  /** The timeout, in real time. Default 4,000, which is just below the default timeout of jest and vitest. */
  readonly timeoutMs?: number;
}

/** Names a queue's virtual host. */
export interface VhostOption {
  /** The queue's virtual host. Default '/', which also has the queues of OpenWire and STOMP. */
  readonly vhost?: string;
}

/** Options of `readTopic` and `readQueue`. */
export interface ReadContentsOptions extends TimeoutOption {
  /** Waits until the topic or queue exists and has this many records or messages. Default: does not wait. */
  readonly atLeast?: number;
  /** How bytes become strings; for binary data, use 'base64' or 'hex'. Default 'utf8'. */
  readonly encoding?: BufferEncoding;
}

/** A record of a topic. */
export interface TopicRecord {
  /** The partition's index. */
  readonly partition: number;
  /** The offset in that partition. */
  readonly offset: number;
  /** The record's timestamp, in milliseconds since 1970. */
  readonly timestamp: number;
  /** The record's key; null if it has none. */
  readonly key: string | null;
  /** The record's value; null for a tombstone. */
  readonly value: string | null;
  /** The record's headers. A repeated header gives its last value. */
  readonly headers: Record<string, string | null>;
}

/** A message of a queue. Fields that the publisher did not set are missing. */
export interface QueueMessage {
  /** The payload. */
  readonly body: string;
  /** AMQP's headers or JMS properties, without tables and arrays. */
  readonly headers: Record<string, string | number | bigint | boolean>;
  /** Earlier deliveries from this queue. */
  readonly redeliveries: number;
  /** The exchange that an AMQP message was published to. */
  readonly exchange?: string;
  /** The message's routing key. */
  readonly routingKey?: string;
  /** The message id that the publisher set. */
  readonly messageId?: string;
  /** Ties a reply to its request. */
  readonly correlationId?: string;
  /** The queue for replies. */
  readonly replyTo?: string;
  /** The media type of the body. */
  readonly contentType?: string;
  /** Why the message was dead-lettered: 'rejected', 'expired', 'overflow' or 'delivery-limit'. */
  readonly deadLetterReason?: string;
}

/** The counts of a queue. */
export interface QueueCounts {
  /** Messages that wait for a consumer. */
  readonly ready: number;
  /** Messages that were delivered and are not yet acknowledged. */
  readonly unacknowledged: number;
  /** Messages that wait for their scheduled time or a backoff. Those in a delayed-message exchange are in no queue yet. */
  readonly delayed: number;
  /** Consumers on all nodes. */
  readonly consumers: number;
}

/** Identifies a partition (default 0) or a queue. A queue shares its leader with a quarter of the other queues. */
export type Replicated =
  | { readonly topic: string; readonly partition?: number }
  | ({ readonly queue: string } & VhostOption);

/** Test controls of a broker. Every method rejects with a `VarveError`, whose code is CLOSED after `close`. */
export interface BrokerControls {
  /**
   * Heals and restarts all nodes, deletes all topics, queues, exchanges, groups and ACL rules, and creates the declared ones again.
   * Connections stay open, and keep their exclusive queues, emptied.
   */
  reset(): Promise<void>;
  /** Removes all records, and waiting and retained messages. Topics, queues, bindings, consumers and unacknowledged deliveries stay. */
  purge(): Promise<void>;

  /** The committed records of a topic, by partition and offset. @throws VarveError UNKNOWN_TOPIC, TIMEOUT */
  readTopic(topic: string, options?: ReadContentsOptions): Promise<TopicRecord[]>;
  /** The ready and unacknowledged messages of a queue, in order. They stay in it. @throws VarveError UNKNOWN_QUEUE, TIMEOUT */
  readQueue(queue: string, options?: ReadContentsOptions & VhostOption): Promise<QueueMessage[]>;
  /** The counts of a queue. @throws VarveError UNKNOWN_QUEUE */
  queueCounts(queue: string, options?: VhostOption): Promise<QueueCounts>;
  /** How many records of a topic lie after a consumer group's committed offsets. @throws VarveError UNKNOWN_TOPIC */
  lag(group: string, topic: string): Promise<number>;
  /** Waits until a queue has no ready, unacknowledged or delayed message. @throws VarveError TIMEOUT, with what is left */
  waitUntilDrained(queue: string, options?: TimeoutOption & VhostOption): Promise<void>;
  /** Waits until `lag` is 0. @throws VarveError TIMEOUT, with the lag of each partition */
  waitUntilConsumed(group: string, topic: string, options?: TimeoutOption): Promise<void>;

  /**
   * Moves the broker's clock forward, and resolves when the delays, TTLs, retries and retention that fall due have taken effect, in
   * order. Connections, heartbeats and group sessions stay on real time.
   */
  advanceTime(duration: Duration): Promise<void>;

  /** Stops a node without notifying its clients or peers, as a crash does. Its data is kept. @param node default 1 */
  kill(node?: number): Promise<void>;
  /** Starts a node on the same ports and data, after killing it if it runs. @param node default 1 */
  restart(node?: number): Promise<void>;
  /** Until `heal`, the node's connections stay open but it answers nothing, as in a long pause. @param node default 1 */
  freeze(node?: number): Promise<void>;
  /** Until `heal`, the node cannot reach the other nodes. Clients still reach it. @param node default 1 */
  isolate(node?: number): Promise<void>;
  /** Ends every `freeze` and `isolate`, restarts killed nodes, and resolves when all serve clients again. */
  heal(): Promise<void>;
  /** Resets the TCP connections of clients, who may reconnect at once. @param node default: all */
  dropConnections(node?: number): Promise<void>;
  /** The node that leads a partition or queue. It waits for an election. @throws VarveError UNKNOWN_TOPIC, UNKNOWN_QUEUE */
  leaderOf(target: Replicated): Promise<number>;
  /** Makes another node the leader, and returns it. @param to default: the next healthy replica */
  moveLeader(target: Replicated, to?: number): Promise<number>;

  /** Stops the nodes and removes the temporary directory. Idempotent. */
  close(): Promise<void>;
  /** `close`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void>;
}

/** What `startBroker` returns. Reading the endpoint of a listener that was not started throws INVALID_ARGUMENT. */
export interface TestBroker extends BrokerControls {
  /** The Kafka endpoint: use `brokers` for kafkajs, and `url` for `bootstrap.servers`. */
  readonly kafka: Endpoint;
  /** The AMQP endpoint, whose `url` is `amqp://user:password@host:port`. */
  readonly amqp: Endpoint;
  /** The OpenWire endpoint, whose `url` is `tcp://host:port`, or `failover:(…)` for three nodes. */
  readonly openwire: Endpoint;
  /** The STOMP endpoint, whose `url` is `stomp://host:port`. */
  readonly stomp: Endpoint;
  /** The MQTT endpoint, whose `url` is `mqtt://host:port`. */
  readonly mqtt: Endpoint;
  /** The RocketMQ endpoint: `url` is for `namesrvAddr`; gRPC clients take any of `urls` as `endpoints`. */
  readonly rocketmq: Endpoint;
  /** `brokers` for Varve's own `Producer`, `Consumer` and `Admin`; `url` for the command line's `--broker`. */
  readonly varve: Endpoint;
  /** The parts of `definitions` that were not applied, one sentence for each. */
  readonly skipped: string[];
  /** The settings of `definitions` that were accepted, but do not work as in RabbitMQ. */
  readonly warnings?: string[];
}
