/** The brokers that `varve torture NAME` runs real clients against. */
import { ActiveMqWorkload, findJmsClient } from './activemq/activemq-workload.js';
import { AmqpWorkload } from './amqp/amqp-workload.js';
import type { BrokerShape } from './cluster/process-cluster.js';
import { KAFKA_TOPIC_NAMES } from './cluster/topics.js';
import { KafkaWorkload } from './kafka/kafka-workload.js';
import type { Load, LoadOptions } from './load/load.js';
import { findJavaClient, ROCKETMQ_FLAGS, RocketmqWorkload } from './rocketmq/rocketmq-workload.js';

export interface TorturedBroker extends BrokerShape {
  readonly about: string;
  /** Finds the client library. @returns what starts the clients @throws VarveError UNSUPPORTED_PLATFORM */
  loadClients(): Promise<(options: LoadOptions) => Load>;
}

export const BROKERS = {
  kafka: {
    about: 'Kafka clients with groups and transactions, through crashes, freezes, full disks and more',
    listener: 'kafka',
    topics: KAFKA_TOPIC_NAMES,
    loadClients: () =>
      import('kafkajs').then(
        ({ default: kafkajs }) =>
          (options) =>
            new KafkaWorkload(kafkajs, options),
      ),
  },
  amqp: {
    about: 'RabbitMQ clients with confirms, dead letters and transactions, through the same faults',
    listener: 'amqp',
    flags: ['--amqp-guest'],
    topics: [],
    loadClients: () => import('amqplib').then((amqplib) => (options) => new AmqpWorkload(amqplib, options)),
  },
  mqtt: {
    about: 'MQTT clients with QoS 1, persistent sessions and takeovers, through the same faults',
    listener: 'mqtt',
    topics: [],
    loadClients: () =>
      import('./mqtt/mqtt-workload.js').then(
        ({ MqttWorkload }) =>
          (options) =>
            new MqttWorkload(options),
      ),
  },
  rocketmq: {
    about: 'RocketMQ clients with order, timers, retries and half messages, through the same faults (needs Java)',
    listener: 'rocketmq',
    topics: KAFKA_TOPIC_NAMES,
    flags: ROCKETMQ_FLAGS,
    loadClients: () => findJavaClient().then(() => (options) => new RocketmqWorkload(options)),
  },
  activemq: {
    about:
      'ActiveMQ clients with failover, durable subscriptions and transactions, through the same faults (needs Java)',
    listener: 'openwire',
    topics: [],
    loadClients: () => findJmsClient().then(() => (options) => new ActiveMqWorkload(options)),
  },
} satisfies Record<string, TorturedBroker>;

export type BrokerName = keyof typeof BROKERS;

/** The broker that a level tortures; undefined for a level that runs Varve's own clients. */
export function brokerOf(level: string): TorturedBroker | undefined {
  return (BROKERS as Record<string, TorturedBroker>)[level];
}
