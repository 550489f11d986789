/**
 * Queues for applications and message brokers, in a folder or replicated: docs/reference/queues.md.
 *
 * A call that would change nothing, such as declaring an existing queue or polling an empty one, is answered by the leader
 * without a write, unless the node is writing other commands to that shard anyway.
 * @module varve/queue
 */
// The stored formats are in contract/message-format.ts, shard/shard-commands.ts, shard/shard-snapshot.ts, shard/message-ref.ts
// and topology/topology-machine.ts.
export { type DeferredOutcome, halfMessageQueue, outcomeOf, timerQueue } from './contract/deferred.js';
export { BODY_BYTES_CEILING, MAX_BODY_BYTES } from './contract/message-format.js';
export { openQueues } from './client/open-queues.js';
export { queueMachines } from './open.js';
export { parseSelector } from './selector/parser.js';
export type * from './contract/engine-types.js';
export type * from './contract/types.js';
export type * from './contract/worker-types.js';
