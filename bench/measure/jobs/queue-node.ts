/** A node with the queue engine and default settings. */
import { Node } from '../../../src/main.js';
import { openQueues, queueMachines } from '../../../src/queue/main.js';

/** @param ports the ports of all nodes, in the order of the node ids */
export async function startQueueNode(
  nodeId: number,
  ports: readonly number[],
  dataDirectory: string,
): ReturnType<typeof openQueues> {
  const peers = ports.map((port, i) => ({ id: i + 1, host: '127.0.0.1', port }));
  const listen = { host: '127.0.0.1', port: ports[nodeId - 1]! };
  const options = { nodeId, clusterId: 'jobs', peers, listen, dataDirectory, formatIfMissing: true };
  return openQueues(await Node.start({ ...options, machines: queueMachines() }));
}
