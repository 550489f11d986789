/**
 * Varve as the storage of Aedes brokers: docs/guides/adapters.md.
 * @module varve/aedes
 */
export { createEmitter, type EmitterOptions } from '../adapters/aedes/emitter.js';
export type { BusOptions } from '../adapters/bus.js';
export { createPersistence, type Persistence, type PersistenceOptions } from '../adapters/aedes/persistence.js';
