/** The brokers that `varve node` and `varve dev` can run. Each entry defines a broker's flags, and loads its code only when used. */
import type { ListenerOptions } from '../../listener/options.js';
import type { Node, NodeOptions } from '../../main.js';

/** How the value of a setting is read from a flag or the configuration file. */
export type SettingKind = 'switch' | 'address' | 'path' | 'integer' | 'size' | 'duration' | 'names';

/**
 * A listener's setting. For example, `tls.certFile` is the flag `--kafka-tls-cert-file`, and `certFile` under `tls` under `kafka` in the
 * file.
 */
export type ListenerSetting = readonly [option: string, kind: SettingKind, help: string];

export interface RunningListener {
  readonly port: number;
  close(): Promise<void>;
}

export interface LoadedBroker {
  readonly machines: NonNullable<NodeOptions['machines']>;
  /** Checks the broker's own `settings`. @throws VarveError INVALID_ARGUMENT */
  check(options: object): void;
  /** Returns the broker's common listener options, if it adjusts any. Default: all options except its `settings`. */
  shared?(options: object): ListenerOptions;
  listen(node: Node, options: ListenerOptions): Promise<RunningListener>;
}

export interface BrokerRow {
  /** Names the listener, its flags and its section of the configuration file. */
  readonly name: string;
  /** Names the listener's clients, for help texts. */
  readonly clients: string;
  /** The broker's own options of `listen`, besides `LISTENER_SETTINGS`. */
  readonly settings: readonly ListenerSetting[];
  /** The flags that `varve dev` adds to its nodes for this listener. */
  readonly devFlags: readonly string[];
  load(): Promise<LoadedBroker>;
}

/** A custom broker built on the library, as passed to `runBroker`. */
export interface BrokerProgram<Settings extends object = object> {
  /** The name of the broker's protocol, flags and section of the configuration file: `redis` gives `--redis-listen` and `redis.listen`. */
  readonly name: string;
  /** The state machines that the broker needs, as in `Node.start`. */
  readonly machines?: NodeOptions['machines'];
  /**
   * The broker's own settings: `maxKeys` is `--redis-max-keys`. A switch is read as a boolean, an address as `{ host, port }`, a size in
   * bytes, a duration in milliseconds, and names as an array.
   */
  readonly settings?: { readonly [Name in keyof Settings]: { readonly kind: SettingKind; readonly help: string } };
  /**
   * Starts the broker, and returns the result of `startListener(node, options, …)`. The cluster may have no majority yet, so leave work
   * that needs one to the service's `open`.
   * @param settings the broker's own settings that were given
   */
  start(
    node: Node,
    options: ListenerOptions,
    settings: Partial<Settings>,
  ): Promise<{
    readonly listener: {
      readonly port: number;
      /** Called when the node stops. */
      close(): Promise<void>;
    };
  }>;
}

const ALLOWED_ORIGINS: ListenerSetting = [
  'allowedOrigins',
  'names',
  'origins of the web pages that may connect over WebSocket, or * (default: pages from localhost)',
];

const SHARE_PORT: ListenerSetting = [
  'sharePort',
  'switch',
  "share the address with the cluster's other nodes on this host, to spread clients over them",
];

export const BROKERS: readonly BrokerRow[] = [
  {
    name: 'kafka',
    clients: 'Kafka clients',
    settings: [
      ['autoCreateTopics', 'switch', 'create unknown topics that clients ask for'],
      ['defaultPartitions', 'integer', 'partitions of a topic that is created without a number (default: 1)'],
      ['maxRequestBytes', 'size', 'largest request (default: 100MiB)'],
      ['fetchMaxBytes', 'size', 'most record bytes in one fetch response (default: 16MiB)'],
      ['connectionIdleMs', 'duration', 'idle time after which a connection is closed; 0: never (default: 10m)'],
      ['transactionMaxTimeoutMs', 'duration', 'longest timeout of a transaction (default: 15m)'],
      ['transactionalIdExpirationMs', 'duration', 'how long an unused transactional id is kept (default: 7d)'],
      ['groupInitialRebalanceDelayMs', 'duration', 'how long an empty group waits for a second member (default: 0)'],
      ['groupMinSessionTimeoutMs', 'duration', 'shortest session timeout of a classic member (default: 6s)'],
      ['groupMaxSessionTimeoutMs', 'duration', 'longest session timeout of a classic member (default: 30m)'],
      ['consumerSessionTimeoutMs', 'duration', 'session timeout of a KIP-848 member (default: 45s)'],
      ['consumerHeartbeatIntervalMs', 'duration', 'heartbeat interval of a KIP-848 member (default: 5s)'],
      ['offsetsRetentionMs', 'duration', 'how long committed offsets are kept once unused (default: 7d)'],
      ['offsetsRetentionCheckMs', 'duration', 'how often expired offsets are removed (default: 10m)'],
      [
        'coordinatorMaxBytes',
        'size',
        'memory of each group or transaction coordinator (default: 1/16 of the memory limit)',
      ],
    ],
    devFlags: ['--kafka-auto-create-topics'],
    load: async () => {
      const { kafkaMachines, listenKafka } = await import('../../brokers/kafka/listener.js');
      const { resolveKafkaOptions } = await import('../../brokers/kafka/server/options.js');
      return { machines: kafkaMachines, check: resolveKafkaOptions, listen: listenKafka };
    },
  },
  {
    name: 'amqp',
    clients: 'RabbitMQ clients (AMQP 0-9-1)',
    settings: [
      SHARE_PORT,
      ['vhosts', 'names', 'virtual hosts that clients may open (default: /)'],
      ['maxMessageBytes', 'size', 'largest message body (default: 16MiB; at most 128MiB)'],
      [
        'consumerTimeoutMs',
        'duration',
        'time for which a delivery may stay unacknowledged; 0: no limit (default: 30m)',
      ],
      ['guest', 'switch', 'for development: admit the user guest with the password guest, on loopback'],
    ],
    devFlags: ['--amqp-guest'],
    load: async () => {
      const { amqpMachines, listenAmqp } = await import('../../brokers/amqp/listener.js');
      const { listenerOptionsOf, resolveAmqpSettings } = await import('../../brokers/amqp/server/options.js');
      return { machines: amqpMachines, check: resolveAmqpSettings, shared: listenerOptionsOf, listen: listenAmqp };
    },
  },
  {
    name: 'openwire',
    clients: 'ActiveMQ clients (OpenWire)',
    settings: [SHARE_PORT],
    devFlags: [],
    load: async () => {
      const { activeMqMachines, listenOpenWire } = await import('../../brokers/activemq/listener.js');
      return { machines: activeMqMachines, check: () => {}, listen: listenOpenWire };
    },
  },
  {
    name: 'stomp',
    clients: 'STOMP clients',
    settings: [SHARE_PORT, ALLOWED_ORIGINS],
    devFlags: [],
    load: async () => {
      const { activeMqMachines, listenStomp, stompWebSocket } = await import('../../brokers/activemq/listener.js');
      return { machines: activeMqMachines, check: stompWebSocket, listen: listenStomp };
    },
  },
  {
    name: 'mqtt',
    clients: 'MQTT clients',
    settings: [
      SHARE_PORT,
      ALLOWED_ORIGINS,
      ['maxPacketBytes', 'size', 'largest packet (default and maximum: 16MiB)'],
      ['maxRetainedBytes', 'size', 'memory of all retained messages (default: 64MiB)'],
      [
        'maxSessionExpiryMs',
        'duration',
        'longest time for which a session outlives its connection (default: no limit)',
      ],
    ],
    devFlags: [],
    load: async () => {
      const { listenMqtt, mqttMachines } = await import('../../brokers/mqtt/listener.js');
      const { resolveMqttSettings } = await import('../../brokers/mqtt/options.js');
      return { machines: mqttMachines, check: resolveMqttSettings, listen: listenMqtt };
    },
  },
  {
    name: 'rocketmq',
    clients: 'RocketMQ clients',
    settings: [
      ['autoCreateTopics', 'switch', 'create unknown topics that producers send to'],
      ['vip', 'switch', 'also listen two ports lower, for clients with vipChannelEnabled'],
      ['singleBrokerRoutes', 'switch', 'name only this node in routes; sends then fail when it does'],
      ['delayLevels', 'names', "the delay of each level, such as 1s,5m,2h (default: RocketMQ's 18 levels)"],
      ['transactionTimeoutMs', 'duration', 'time before an undecided half message is first checked (default: 6s)'],
      ['transactionCheckIntervalMs', 'duration', 'time between checks (default: 30s)'],
      ['transactionCheckMax', 'integer', 'checks before an undecided message is set aside (default: 15)'],
    ],
    devFlags: ['--rocketmq-auto-create-topics'],
    load: async () => {
      const { listenRocketmq, rocketmqMachines } = await import('../../brokers/rocketmq/listener.js');
      const { resolveRocketmqOptions } = await import('../../brokers/rocketmq/server/options.js');
      return { machines: rocketmqMachines, check: resolveRocketmqOptions, listen: listenRocketmq };
    },
  },
];

/** The settings that every broker has, besides `listen`. */
export const LISTENER_SETTINGS: readonly ListenerSetting[] = [
  ['tls.certFile', 'path', "the listener's certificate, in PEM (default: the node's certificate and CA)"],
  ['tls.keyFile', 'path', 'its private key'],
  ['tls.caFile', 'path', 'the CA that signs client certificates (default: clients need none)'],
  ['plaintext', 'switch', 'serve plain text although the node has certificates'],
  ['allowAnonymous', 'switch', 'admit clients that do not authenticate'],
  [
    'requireLogin',
    'switch',
    'admit only users, without a users file: those of "varve user"; "password" also refuses tokens',
  ],
  ['maxConnections', 'integer', 'most open connections (default: 4096; for MQTT, 16384)'],
  ['maxTotalBytes', 'size', 'the size of each memory budget for clients (default: 96MiB, shared by all listeners)'],
];

/** The flag of a broker's option, such as `--kafka-tls-cert-file` for `tls.certFile`. */
export function flagOf(broker: string, option: string): string {
  return `--${broker}-${option.replaceAll('.', '-').replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`;
}
