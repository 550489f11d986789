/** `varve format`: creates an empty data directory for one node of one cluster. Run it once, before the first start. */
import { Command } from 'commander';
import { checkClusterId } from '../cluster/node-options.js';
import { VarveError } from '../errors/errors.js';
import { openStore, readOwner } from '../store/store.js';
import { nodeId, print } from './broker-command.js';
import { keepingOwner } from './data-ownership.js';
import { ExitError } from './exit.js';

interface FormatFlags {
  readonly data: string;
  readonly id: number;
  readonly clusterId: string;
}

export function formatCommand(): Command {
  return new Command('format')
    .description('format an empty data directory for one node')
    .requiredOption('--data <directory>', 'data directory; must be missing or empty')
    .requiredOption('--id <number>', 'node id', nodeId)
    .requiredOption('--cluster-id <name>', 'cluster id')
    .addHelpText('after', '\nExample:\n  $ varve format --data ./d1 --id 1 --cluster-id demo')
    .action((flags: FormatFlags) => keepingOwner(flags.data, () => format(flags)));
}

async function format(flags: FormatFlags): Promise<void> {
  const { data, id, clusterId } = flags;
  checkClusterId(clusterId);
  const owner = await readOwner(data);
  if (owner !== undefined) {
    const error = new VarveError(
      'DIRECTORY_MISMATCH',
      `${data} is already formatted for node ${owner.nodeId} of cluster ${owner.clusterId}; formatting never overwrites. Choose another directory, or delete this one if its data is no longer needed`,
    );
    throw new ExitError(error, 1);
  }
  const store = await openStore(data, { create: true, clusterId, nodeId: id });
  const { directoryId } = store;
  await store.close();
  print({ event: 'formatted', data, nodeId: id, clusterId, directoryId });
}
