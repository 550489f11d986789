/**
 * Varve as the adapter of Socket.IO servers: docs/guides/adapters.md.
 * @module varve/socket.io
 */

export type { BusOptions } from '../adapters/bus.js';
export { createAdapter } from '../adapters/socket-io/adapter.js';
