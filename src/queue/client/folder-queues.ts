/** Queues in a folder: `openQueues({ directory })`. They run on a private node with one shard, which opens no port. */
import { systemRuntime } from '../../cluster/node/node-runtime.js';
import { callSafely, warnOfCallbackErrors } from '../../diagnostics/callback-errors.js';
import { checkFields, FUNCTION, STRING } from '../../errors/arguments.js';
import { Node, type NodeEvent } from '../../main.js';
import type { FolderQueueOptions, Queues } from '../contract/worker-types.js';
import { openEngine, queueMachines } from '../open.js';

/** The folder's cluster id. A folder of any other node, or of a table, is therefore refused. */
const CLUSTER_ID = 'queue-folder';
/** A node needs an address, although nothing can reach this one. */
const NO_ADDRESS = { host: '127.0.0.1', port: 1 };

export async function openFolder(options: FolderQueueOptions): Promise<Queues> {
  checkFields('the options of queues in a folder', options, { directory: STRING, onEvent: FUNCTION }, 'directory');
  const { directory, onEvent: given = warnOfCallbackErrors } = options;
  const onEvent = (event: NodeEvent): void => callSafely(() => given(event));
  const listen = async () => ({ port: NO_ADDRESS.port, close: async (): Promise<void> => {} });
  const node = await Node.start(
    {
      nodeId: 1,
      clusterId: CLUSTER_ID,
      dataDirectory: directory,
      listen: NO_ADDRESS,
      formatIfMissing: true,
      machines: queueMachines(),
      onEvent,
    },
    { ...systemRuntime, transport: { ...systemRuntime.transport, listen } },
  );
  const engine = await openEngine(node, { shards: 1 }).catch(async (error: unknown) => {
    await node.close().catch(() => {});
    throw error;
  });
  return {
    declare: (name, settings) => engine.declare(name, settings),
    publish: engine.publish.bind(engine),
    work: engine.work.bind(engine),
    stats: engine.stats.bind(engine),
    peek: engine.peek.bind(engine),
    redrive: engine.redrive.bind(engine),
    purge: (queue) => engine.purge(queue),
    delete: (queue, conditions) => engine.delete(queue, conditions),
    close: () => engine.close().then(() => node.close()),
  };
}
