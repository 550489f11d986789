/**
 * AMQP 0-9-1 on Varve, for RabbitMQ's clients: docs/reference/amqp.md.
 * @module varve/amqp
 */

export type { ListenerOptions } from '../listener/listener.js';
export { type EmbeddedAmqp, type EmbeddedAmqpOptions, startAmqp } from '../testing/embedded.js';
export { type AmqpListener, amqpMachines, listenAmqp } from '../brokers/amqp/listener.js';
export type { AmqpOptions, AmqpSettings } from '../brokers/amqp/server/options.js';
export * from '../exchange/exchange-access.js';
