/** `startKafka` and its siblings: a test broker with one listener in the caller's own thread, so that its `Node` can be used. */
import { optionsAtCall } from '../system/options-at-call.js';
import type { StompOptions } from '../brokers/activemq/listener.js';
import type { AmqpOptions } from '../brokers/amqp/server/options.js';
import type { KafkaOptions } from '../brokers/kafka/server/options.js';
import type { MqttOptions } from '../brokers/mqtt/options.js';
import type { RocketmqOptions } from '../brokers/rocketmq/server/options.js';
import type { ListenerOptions } from '../listener/options.js';
import { formatAddress } from '../input/address.js';
import type { Address, Node } from '../main.js';
import type { ListenerName } from './listeners.js';
// Captures the timers now, before a test can fake them.
import './real-time.js';
import { makeTemporaryDirectory } from './temporary-directory.js';
import type { BrokerControls, FixtureOptions, PortOption } from './types.js';

/** The options of `startBroker`, for one listener. */
export interface EmbeddedOptions extends Omit<FixtureOptions, 'users' | 'vhosts'>, PortOption {}

/** Options of `startKafka`. */
export interface EmbeddedKafkaOptions extends KafkaOptions, EmbeddedOptions {}
/** Options of `startAmqp`. */
export interface EmbeddedAmqpOptions extends AmqpOptions, EmbeddedOptions {}
/** Options of `startOpenWire`. */
export interface EmbeddedActiveMqOptions extends ListenerOptions, EmbeddedOptions {}
/** Options of `startStomp`. */
export interface EmbeddedStompOptions extends StompOptions, EmbeddedOptions {}
/** Options of `startMqtt`. */
export interface EmbeddedMqttOptions extends MqttOptions, EmbeddedOptions {}
/** Options of `startRocketmq`. */
export interface EmbeddedRocketmqOptions extends RocketmqOptions, EmbeddedOptions {}

/** A test broker in this thread. It keeps the process alive until `close`. */
export interface EmbeddedBroker extends BrokerControls {
  /** Node 1, for Varve's own API or a further listener. A restart replaces it. */
  readonly node: Node;
  /** The port that node 1's listener is bound to. */
  readonly port: number;
  /** The address that node 1's listener advertises. */
  readonly address: Address;
  /** "host:port" of each node's listener. */
  readonly brokers: string[];
}

/** What `startKafka` returns. */
export interface EmbeddedKafka extends EmbeddedBroker {
  /** "host:port" of each node, separated by commas, for a client's `bootstrap.servers`. */
  readonly bootstrap: string;
}

/** What `startAmqp` returns. */
export interface EmbeddedAmqp extends EmbeddedBroker {
  /** `amqp://host:port` of node 1, or `amqps://` with `tls`. */
  readonly url: string;
}

/** What `startOpenWire` and `startStomp` return. */
export interface EmbeddedActiveMq extends EmbeddedBroker {
  /** `tcp://host:port` of node 1, or `ssl://` with `tls`. */
  readonly url: string;
}

/** What `startMqtt` returns. */
export interface EmbeddedMqtt extends EmbeddedBroker {
  /** `mqtt://host:port` of node 1, or `mqtts://` with `tls`. */
  readonly url: string;
}

/** What `startRocketmq` returns. */
export interface EmbeddedRocketmq extends EmbeddedBroker {
  /** "host:port" of each node, separated by semicolons, for a client's `namesrvAddr`. */
  readonly nameServer: string;
  /** "host:port" of node 1, for a gRPC client's `endpoints`. The client for Node.js takes only one address. */
  readonly endpoints: string;
}

/**
 * Starts a Kafka broker in this thread, by default on a free port of 127.0.0.1 and with `autoCreateTopics`.
 * @throws VarveError as `Node.start` and `listenKafka`
 */
export async function startKafka(options: EmbeddedKafkaOptions = {}): Promise<EmbeddedKafka> {
  const broker = await startEmbedded('kafka', options);
  return Object.assign(broker, { bootstrap: broker.brokers.join(',') });
}

/**
 * Starts an AMQP broker in this thread, by default on a free port of 127.0.0.1. Without `users`, `tls.caFile` and `allowAnonymous` it
 * admits `guest`, which is what clients log in as by default.
 * @throws VarveError as `Node.start` and `listenAmqp`
 */
export async function startAmqp(options: EmbeddedAmqpOptions = {}): Promise<EmbeddedAmqp> {
  return withUrl(options.tls ? 'amqps' : 'amqp', await startEmbedded('amqp', options));
}

/**
 * Starts an OpenWire broker in this thread, by default on a free port of 127.0.0.1.
 * @throws VarveError as `Node.start` and `listenOpenWire`
 */
export async function startOpenWire(options: EmbeddedActiveMqOptions = {}): Promise<EmbeddedActiveMq> {
  return withUrl(options.tls ? 'ssl' : 'tcp', await startEmbedded('openwire', options));
}

/**
 * As `startOpenWire`, for STOMP.
 * @throws VarveError as `Node.start` and `listenStomp`
 */
export async function startStomp(options: EmbeddedStompOptions = {}): Promise<EmbeddedActiveMq> {
  return withUrl(options.tls ? 'ssl' : 'tcp', await startEmbedded('stomp', options));
}

/**
 * Starts an MQTT broker in this thread, by default on a free port of 127.0.0.1.
 * @throws VarveError as `Node.start` and `listenMqtt`
 */
export async function startMqtt(options: EmbeddedMqttOptions = {}): Promise<EmbeddedMqtt> {
  return withUrl(options.tls ? 'mqtts' : 'mqtt', await startEmbedded('mqtt', options));
}

/**
 * Starts a RocketMQ broker in this thread, by default on a free port of 127.0.0.1 and with `autoCreateTopics`.
 * @throws VarveError as `Node.start` and `listenRocketmq`
 */
export async function startRocketmq(options: EmbeddedRocketmqOptions = {}): Promise<EmbeddedRocketmq> {
  const broker = await startEmbedded('rocketmq', options);
  return Object.assign(broker, { nameServer: broker.brokers.join(';'), endpoints: broker.brokers[0]! });
}

function withUrl(scheme: string, broker: EmbeddedBroker): EmbeddedBroker & { readonly url: string } {
  return Object.assign(broker, { url: `${scheme}://${broker.brokers[0]}` });
}

async function startEmbedded(name: ListenerName, given: EmbeddedOptions): Promise<EmbeddedBroker> {
  const options = optionsAtCall(given);
  // Import lazily, because a production node imports its listener from the same module.
  const { controlsOf, startCluster } = await import('./controls.js');
  const { FIXTURE_KEYS } = await import('./options.js');
  // `users` and `vhosts` remain listener options, for compatibility.
  const isShared = ([key]: [string, unknown]): boolean =>
    FIXTURE_KEYS.includes(key) && !['users', 'vhosts'].includes(key);
  const entries = Object.entries(options);
  const own = Object.fromEntries(entries.filter((entry) => !isShared(entry)));
  const directory = options.dataDirectory === undefined ? makeTemporaryDirectory() : undefined;
  const shared = Object.fromEntries(entries.filter(isShared));
  // Declared queues and exchanges may use the listener's virtual hosts.
  const vhosts = name === 'amqp' &&
    ('queues' in shared || 'exchanges' in shared) && { vhosts: own['vhosts'] as string[] };
  const cluster = await startCluster({ ...shared, ...vhosts, [name]: own }, directory?.path).catch(
    async (error: unknown) => {
      await directory?.remove();
      throw error;
    },
  );
  const listeners = cluster.nodes.map((node) => node.listeners.get(name)!);
  const close = (): Promise<void> => cluster.close().finally(() => directory?.remove());
  return {
    ...controlsOf(cluster),
    get node() {
      return cluster.nodeOf(1).node;
    },
    port: listeners[0]!.port,
    address: listeners[0]!.address,
    brokers: listeners.map(({ address }) => formatAddress(address)),
    close,
    [Symbol.asyncDispose]: close,
  };
}
