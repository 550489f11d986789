/** `varve node add`, `drain` and `remove`: membership changes of a running cluster. */
import { Command } from 'commander';
import type { PeerOptions } from '../cluster/node-options.js';
import { formatAddress } from '../input/address.js';
import { argument } from '../input/argument.js';
import { printableLines } from '../input/terminal-text.js';
import { parseList } from '../input/values.js';
import { type BrokerFlags, type MoveFlags, print, withAdmin, withBroker, withThrottle } from './broker-command.js';
import { reportMoves } from './moves-report.js';
import { type HostFlags, nodesText, selectNodes, withNodes } from './node-selection.js';
import { parsePeer } from './settings.js';

export function addCommand(): Command {
  const command = new Command('add')
    .description('add a node to the cluster, or change its address')
    .argument(
      '<id@host:port>',
      'its id, and the address at which other nodes reach it; or several with commas',
      argument((text) => parseList(text).map(parsePeer)),
    )
    .addHelpText(
      'after',
      `
Start the new node with --peers listing itself and the existing nodes. The others need no restart or configuration change.
The command fails if another cluster or another node answers at the address, and warns if nothing does.
New partitions are placed on it, and the internal logs grow to three voters, automatically. Give existing topics more
replicas with "varve cluster replicate", and spread them over all nodes with "varve cluster balance".

Example:
  $ varve node add 4@127.0.0.1:9104 --broker 127.0.0.1:9101`,
    )
    .action(async (peers: readonly PeerOptions[], flags: BrokerFlags) => {
      for (const peer of peers) await add(peer, flags);
    });
  return withBroker(command);
}

export function drainCommand(): Command {
  const command = withNodes(new Command('drain'))
    .description('move all replicas of a node or a host to other nodes')
    .addHelpText('after', `${MOVES}\nExample:\n  $ varve node drain 3 --broker 127.0.0.1:9101`)
    .action((ids: readonly number[] | undefined, flags: MoveFlags) => leave(ids, flags, 'drainNode'));
  return withBroker(withThrottle(command));
}

export function removeCommand(): Command {
  const command = withNodes(new Command('remove'))
    .description('move all replicas of a node or a host to other nodes, and remove it from the cluster')
    .addHelpText(
      'after',
      `${MOVES}
Stop the node afterwards. "varve node add" can add it again.

Example:
  $ varve node remove 4 --broker 127.0.0.1:9101`,
    )
    .action((ids: readonly number[] | undefined, flags: MoveFlags) => leave(ids, flags, 'removeNode'));
  return withBroker(withThrottle(command));
}

const MOVES = `
Replicas go to racks that have none, then to the nodes with the fewest. The partitions stay available throughout.
Several nodes are drained together, and never so that one rack gets the majority of a partition.
If the command is interrupted, run it again to resume.

Exit code: 0 success, 1 some partitions were not moved, 2 usage error.
`;

async function add({ id, host, port }: PeerOptions, flags: BrokerFlags): Promise<void> {
  const onUnchecked = ({ message }: Error): void => {
    const advice = 'It has joined once "varve cluster describe" shows it as up';
    process.stderr.write(`${printableLines(`warning: node ${id} could not be checked (${message}). ${advice}`)}\n`);
  };
  await withAdmin(flags, (admin) => admin.addNode(id, { host, port }, { onUnchecked }));
  print(flags.json === true ? { node: id, host, port } : `added node ${id} at ${formatAddress({ host, port })}`);
}

function leave(
  ids: readonly number[] | undefined,
  flags: MoveFlags & HostFlags,
  how: 'drainNode' | 'removeNode',
): Promise<void> {
  return withAdmin(flags, async (admin) => {
    const nodes = await selectNodes(admin, ids, flags);
    // A single id may go wherever there is a node, even if the partition then depends on one rack.
    const leaving = ids?.length === 1 ? ids[0]! : nodes;
    const moved = await reportMoves(flags, 'moved', (options) => admin[how](leaving, options));
    const isDone = moved.every(({ error }) => error === undefined);
    if (how === 'removeNode' && isDone && flags.json !== true) print(`removed ${nodesText(nodes)}`);
  });
}
