/** The part of `varve/broker` that runs on a node: appends, and a port with TLS, logins, memory limits, metrics and WebSocket. */
export { type Appender, appenderOf } from '../topic-access/appender.js';
export type { SaslExchange } from './authenticator.js';
export type { ClientQuota, QuotaKind } from './client-quota.js';
export type { BrokerConnection, FrameHandler, Protocol } from './connection.js';
export type { ListenerOptions, NamedListenerOptions } from './options.js';
export type { RequestBudget } from './request-budget.js';
export { type BrokerService, type RunningListener, startListener } from './start-listener.js';
export { type WebSocketOptions, type WebSocketProtocol, webSocketProtocol } from './websocket.js';
