/**
 * Checks rights on queues. JMS subscriptions, the brokers' own queues and exclusive queues also need admin on the
 * cluster: ACLs protect the first two under other names, and an exclusive queue belongs to one connection.
 */
import { pinQueue } from '../../queue/operators/administration.js';
import { NO_CLIENT } from '../../concurrency/change-origin.js';
import { authorizeReader, rightsOnTopic } from '../../exchange/routing/queue-rights.js';
import type { Operation, Resource } from '../../access/access-rules.js';
import { placeOf } from '../../access/queue-names.js';
import { VarveError } from '../../errors/errors.js';
import type { Queue } from '../../queue/main.js';
import { requireRights, RIGHT_TO_READ_INTERNAL } from '../../queue/contract/rights.js';
import type { Caller } from './caller.js';
import type { Call } from './handler.js';
import { namesOf } from './queue-catalog.js';
import { within } from './survey.js';

const CURRENT_WAIT_MS = 5000;

/** A fast visibility test, for long lists of queues. */
export function queueFilterOf(caller: Caller): (name: string) => boolean {
  const { isAdmin, isMonitor } = caller;
  const maySee = (queue: Resource): boolean =>
    isMonitor ? !caller.access.isDenied('any', queue) : caller.may('any', queue);
  return (name) => (isAdmin || placeOf(name) !== undefined) && maySee({ type: 'queue', name });
}

/** @throws VarveError NOT_AUTHORIZED */
export function requireOnQueue(caller: Caller, operation: Operation | 'any', name: string): void {
  const queue = { type: 'queue', name } as const;
  if (operation !== 'any' || !caller.monitors(queue)) caller.require(operation, queue);
  if (placeOf(name) !== undefined) return;
  caller.require('admin');
  if (operation === 'consume') requireRights(caller, [RIGHT_TO_READ_INTERNAL]);
}

/** @throws VarveError NOT_AUTHORIZED, UNKNOWN_QUEUE, INVALID_ARGUMENT, TIMEOUT */
export async function queueFor({ caller, data }: Call, operation: Operation | 'any', name: string): Promise<Queue> {
  requireOnQueue(caller, operation, name);
  const { topology, shards } = (await data.openQueues()).engine;
  const requireSame = pinQueue(topology, name);
  await within(data.node, CURRENT_WAIT_MS, 'a majority of the nodes', topology.whenCurrent({}, CURRENT_WAIT_MS));
  const queue = topology.queue(name);
  if (queue === undefined) throw new VarveError('UNKNOWN_QUEUE', `queue ${JSON.stringify(name)} does not exist`);
  if (queue.owner !== undefined && (operation === 'consume' || operation === 'admin')) caller.require('admin');
  if (operation === 'produce') requireRights(caller, rightsOnTopic(operation, queue));
  if (operation === 'consume') authorizeReader(caller, topology, queue);
  if (namesOf(name).kind === 'internal' && (operation === 'produce' || operation === 'admin')) {
    throw new VarveError('INVALID_ARGUMENT', `queue ${JSON.stringify(name)} is internal: only its broker changes it`);
  }
  if (caller.origin === NO_CLIENT) return queue;
  if (operation !== 'produce') requireSame();
  await shards.of(queue).handle.confirm(caller.origin);
  return queue;
}
