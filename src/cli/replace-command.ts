/** `varve node replace`: restores all replicas of a node that lost its disk, on that node or on a replacement. */
import { Command } from 'commander';
import { VarveError } from '../errors/errors.js';
import { type MoveFlags, nodeId, withAdmin, withBroker, withThrottle } from './broker-command.js';
import { reportMoves } from './moves-report.js';

interface ReplaceFlags extends MoveFlags {
  readonly by?: number;
}

export function replaceCommand(): Command {
  const command = new Command('replace')
    .description('replace the replicas of a node that lost its disk, on its new disk or on another node')
    .argument('<id>', 'the node whose disk was lost', nodeId)
    .option('--by <id>', 'the replacement node (default: the same node with its new data directory)', nodeId)
    .addHelpText(
      'after',
      `
Start the node with an empty data directory first (--format-if-missing). It copies each partition from the leader and
then becomes a voter. The old data directory can never rejoin. If the command is interrupted, run it again to resume.

Exit code: 0 all partitions are done, 1 some are not, 2 usage error.

Examples:
  $ varve node replace 3 --broker 127.0.0.1:9101
  $ varve node replace 3 --by 4 --broker 127.0.0.1:9101`,
    )
    .action(replace);
  return withBroker(withThrottle(command));
}

async function replace(node: number, flags: ReplaceFlags): Promise<void> {
  const { by = node } = flags;
  const replaced = await withAdmin(flags, (admin) =>
    reportMoves(flags, `node ${by} has caught up and is a voter`, (options) =>
      admin.replaceNode(node, { by, ...options }),
    ),
  );
  if (replaced.length === 0) throw new VarveError('CHANGE_FAILED', `node ${node} has no replica of any partition`);
}
