/**
 * Replicated queues for message brokers: docs/reference/queues.md.
 * @module varve/queue
 */
export { type DeferredOutcome, halfMessageQueue, outcomeOf, timerQueue } from './contract/deferred.js';
export { BODY_BYTES_CEILING, MAX_BODY_BYTES } from './contract/message-format.js';
export { openQueues, queueMachines } from './open.js';
export { parseSelector } from './selector/parser.js';
export type * from './contract/types.js';
