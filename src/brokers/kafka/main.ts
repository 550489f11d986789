/**
 * Kafka's protocol on Varve: docs/reference/kafka.md.
 * @module varve/kafka
 */

export type { ListenerOptions } from '../shared/listener.js';
export { type EmbeddedKafka, type EmbeddedKafkaOptions, startKafka } from '../../testing/embedded.js';
export { type KafkaListener, kafkaMachines, listenKafka } from './listener.js';
export type { KafkaOptions, KafkaSettings } from './server/options.js';
