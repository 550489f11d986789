/**
 * A real broker for tests, without a container: docs/guides/testing.md.
 * @module varve/testing
 */
export type {
  ArgumentValue,
  Declarations,
  DeclaredArguments,
  DeclaredBinding,
  DeclaredExchange,
  DeclaredQueue,
} from '../declarations/declarations.js';
export { startBroker } from './start-broker.js';
export type * from './types.js';
