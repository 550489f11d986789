/** Queues in a folder: `openQueues({ directory })`. They run on a private node with one shard, which opens no port. */
import { Closing, within } from '../../concurrency/closing.js';
import { systemRuntime } from '../../cluster/node/node-runtime.js';
import { callSafely, warnOfCallbackErrors } from '../../diagnostics/callback-errors.js';
import { checkFields, FUNCTION, STRING } from '../../errors/arguments.js';
import { type MachineHandle, Node, type NodeEvent, VarveError } from '../../main.js';
import type { FolderQueueOptions, Queues } from '../contract/worker-types.js';
import { TOPOLOGY_TOPIC } from '../sessions/disk-alarm.js';
import type { Engine } from '../engine/engine.js';
import { openEngine, queueMachines } from '../open.js';
import type { ShardMachine } from '../shard/shard-machine.js';
import { SHARD_TOPIC } from '../sessions/shard-reader.js';

/** The folder's cluster id. A folder of any other node, or of a table, is therefore refused. */
const CLUSTER_ID = 'queue-folder';
/** A node needs an address, although nothing can reach this one. */
const NO_ADDRESS = { host: '127.0.0.1', port: 1 };
const CONTROLLER_PARTITION = '__controller-0';
const END_SESSIONS_MS = 5000;

export async function openFolder(options: FolderQueueOptions): Promise<Queues> {
  checkFields('the options of queues in a folder', options, { directory: STRING, onEvent: FUNCTION }, 'directory');
  const { directory, onEvent: given = warnOfCallbackErrors } = options;
  let onCorruption = (_error: VarveError): void => {};
  const corrupted = new Promise<VarveError>((resolve) => (onCorruption = resolve));
  const onEvent = (event: NodeEvent): void => {
    const { code, message, partition } = event.details;
    if (event.event === 'machine-ended' && code === 'CORRUPT_LOG' && partition === CONTROLLER_PARTITION)
      onCorruption(new VarveError(code, String(message)));
    callSafely(() => given(event));
  };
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
  let engine: Engine;
  try {
    // The engine would wait without end for a controller that has stopped.
    engine = await Promise.race([openReplayed(node), corrupted.then((error) => Promise.reject(error))]);
  } catch (error) {
    await node.close().catch(() => {});
    throw withAdvice(error, directory);
  }
  const closing = new Closing('the queues are closed');
  return {
    declare: (name, settings) => engine.declare(name, settings),
    publish: (queue, message, publishOptions) => engine.publishAs('job', queue, message, publishOptions),
    work: engine.work.bind(engine),
    stats: engine.stats.bind(engine),
    peek: engine.peek.bind(engine),
    redrive: engine.redrive.bind(engine),
    findJob: engine.findJob.bind(engine),
    removeJob: engine.removeJob.bind(engine),
    purge: (queue) => engine.purge(queue),
    delete: (queue, conditions) => engine.delete(queue, conditions),
    close: () =>
      closing.close(
        () => engine.close().then(() => takeSnapshots(node)),
        () => node.close(),
      ),
  };
}

/** Opens the engine, and waits until the shard has applied its log, so that corruption there fails the opening. */
async function openReplayed(node: Node): Promise<Engine> {
  const engine = await openEngine(node, { shards: 1 });
  const shard = node.machine<ShardMachine>(SHARD_TOPIC, 0);
  await shard.ask(['stats', []]);
  await within(node.environment, END_SESSIONS_MS, endEarlierSessions(shard));
  return engine;
}

/**
 * Returns the jobs of a killed process to their queues. This process has the folder's lock, so no earlier one is alive. If the disk is too
 * full for that, those sessions expire.
 */
function endEarlierSessions({ local, route }: MachineHandle<ShardMachine>): Promise<unknown> {
  const earlier = [...(local?.sessions.rows ?? [])].filter(({ incarnation }) => incarnation !== route.self.incarnation);
  return Promise.allSettled(earlier.map(({ id, nonce }) => local!.endSession([id, nonce])));
}

/** After these, the next opening replays nothing, and no finished job's bytes matter. If one fails, as on a full disk, the log is replayed. */
async function takeSnapshots(node: Node): Promise<void> {
  const take = async (topic: string): Promise<void> => node.machine(topic, 0).local?.snapshot();
  await Promise.allSettled([SHARD_TOPIC, TOPOLOGY_TOPIC].map(take));
}

function withAdvice(cause: unknown, directory: string): unknown {
  if (!(cause instanceof VarveError) || !cause.code.startsWith('CORRUPT_')) return cause;
  const advice = 'They have no other replica: keep the folder, and put a backup in its place or choose a new one';
  return new VarveError(cause.code, `the queues in ${directory} cannot be opened: ${cause.message}. ${advice}`, {
    cause,
  });
}
