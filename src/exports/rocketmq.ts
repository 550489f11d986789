/**
 * RocketMQ's remoting and gRPC protocols on Varve: docs/reference/rocketmq.md.
 * @module varve/rocketmq
 */

export type { ListenerOptions } from '../listener/listener.js';
export { type EmbeddedRocketmq, type EmbeddedRocketmqOptions, startRocketmq } from '../testing/embedded.js';
export { listenRocketmq, type RocketmqListener, rocketmqMachines } from '../brokers/rocketmq/listener.js';
export type { RocketmqOptions, RocketmqSettings } from '../brokers/rocketmq/server/options.js';
