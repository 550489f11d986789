/** A node without a worker. The arguments are its id and the ports of all nodes. */
import { startQueueNode } from './queue-node.js';

const [nodeId, ...ports] = process.argv.slice(2).map(Number);
await startQueueNode(nodeId!, ports, 'data');
