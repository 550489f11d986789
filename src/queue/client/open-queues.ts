/** `openQueues`, which chooses among the three ways to reach queues. */
import type { QueueEngine } from '../contract/engine-types.js';
import { isObject } from '../../errors/arguments.js';
import { type Node, VarveError } from '../../main.js';
import type { QueueEngineOptions } from '../contract/types.js';
import type { ClientQueueOptions, FolderQueueOptions, Queues } from '../contract/worker-types.js';
import { openEngine } from '../open.js';
import { openClient } from './queue-client.js';

/**
 * Opens queues in a folder, or those of a cluster as a client. A folder opens no port.
 * @throws VarveError INVALID_ARGUMENT, DIRECTORY_*; for a client TIMEOUT, UNSUPPORTED_VERSION
 */
export function openQueues(options: FolderQueueOptions | ClientQueueOptions): Promise<Queues>;
/**
 * The queue engine of a node; later calls return the same one. The first node to open it creates its topics. It waits for a
 * majority of the nodes without a deadline, so start them all before awaiting it. The engine ends with the node.
 * @throws VarveError INVALID_ARGUMENT; INVALID_CONFIG if the node lacks `queueMachines`; UNSUPPORTED_VERSION; CLOSED
 */
export function openQueues(node: Node, options?: QueueEngineOptions): Promise<QueueEngine>;
export function openQueues(
  where: Node | FolderQueueOptions | ClientQueueOptions,
  options?: QueueEngineOptions,
): Promise<Queues> {
  const given = isObject(where) ? (where as Partial<Node & FolderQueueOptions & ClientQueueOptions>) : {};
  if (isObject(given.options) && 'machines' in given.options) return openEngine(where as Node, options);
  // The folder's node is loaded only now, so that a client's bundle can do without it.
  if (given.directory !== undefined && options === undefined)
    return import('./folder-queues.js').then(({ openFolder }) => openFolder(where as FolderQueueOptions));
  if (given.brokers !== undefined && options === undefined) return openClient(where as ClientQueueOptions);
  return Promise.reject(
    new VarveError('INVALID_ARGUMENT', 'openQueues needs { directory }, { brokers }, or a Node of this process'),
  );
}
