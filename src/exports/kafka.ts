/**
 * Kafka's protocol on Varve: docs/reference/kafka.md.
 * @module varve/kafka
 */

export type { ListenerOptions } from '../listener/listener.js';
export { type EmbeddedKafka, type EmbeddedKafkaOptions, startKafka } from '../testing/embedded.js';
export { type KafkaListener, kafkaMachines, listenKafka } from '../brokers/kafka/listener.js';
export type { KafkaOptions, KafkaSettings } from '../brokers/kafka/server/options.js';
