/**
 * AMQP 0-9-1 on Varve, for RabbitMQ's clients: docs/reference/amqp.md.
 * @module varve/amqp
 */

export type { ListenerOptions } from '../shared/listener.js';
export { type EmbeddedAmqp, type EmbeddedAmqpOptions, startAmqp } from '../../testing/embedded.js';
export { type AmqpListener, amqpMachines, listenAmqp } from './listener.js';
export type { AmqpOptions, AmqpSettings } from './server/options.js';
export * from './exchange-access.js';
