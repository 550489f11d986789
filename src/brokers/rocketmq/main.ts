/**
 * RocketMQ's remoting and gRPC protocols on Varve: docs/reference/rocketmq.md.
 * @module varve/rocketmq
 */

export type { ListenerOptions } from '../shared/listener.js';
export { type EmbeddedRocketmq, type EmbeddedRocketmqOptions, startRocketmq } from '../../testing/embedded.js';
export { listenRocketmq, type RocketmqListener, rocketmqMachines } from './listener.js';
export type { RocketmqOptions, RocketmqSettings } from './server/options.js';
