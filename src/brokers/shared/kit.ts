/**
 * What a broker needs besides its protocol: a port with TLS, logins, memory limits, metrics and WebSocket. See docs/reference/broker-api.md.
 * @module varve/broker
 */
export type { SaslExchange } from './authenticator.js';
export type { BrokerConnection, FrameHandler, Protocol } from './connection.js';
export type { ListenerOptions } from './options.js';
export type { RequestBudget } from './request-budget.js';
export { type BrokerService, type RunningListener, startListener } from './start-listener.js';
export { type WebSocketOptions, type WebSocketProtocol, webSocketProtocol } from './websocket.js';
