/** Restores a backup as a cluster of one node with the broker's listener, by the commands that an operator would use. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { launchCluster } from '../../../harness/cluster/launcher.js';
import { RunError } from '../../outcome/outcome.js';
import { failureOfNode, type ProcessCluster } from './process-cluster.js';

const CLUSTER_ID = 'varve-torture-restored';

/** Runs `use` with the node's listener, and then ends the node. @param folder holds the backup, and receives the node's files */
export async function withRestoredNode(
  cluster: ProcessCluster,
  folder: string,
  use: (listener: string) => Promise<void>,
): Promise<void> {
  const { program, cleanup } = cluster.place;
  const identity = ['--data', join(folder, 'node-1'), '--cluster-id', CLUSTER_ID];
  await promisify(execFile)(process.execPath, [
    program,
    'backup',
    'restore',
    join(folder, 'backup'),
    ...identity,
  ]).catch((cause: Error) => Promise.reject(new RunError('correctness', cause.message, { cause })));
  const launched = await launchCluster({
    ...cluster.shape.broker,
    folder,
    program,
    cleanup,
    nodes: 1,
    clusterId: CLUSTER_ID,
  });
  const node = launched.nodes[0]!;
  node.onUnexpectedEnd = ({ message }) =>
    cluster.onBroken(failureOfNode(node, new Error(`in the restored cluster, ${message}`)));
  await use(launched.listeners[0]!).finally(() => node.kill());
}
