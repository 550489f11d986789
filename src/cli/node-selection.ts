/** The nodes that a command acts on: a list of ids, or all nodes of a host. */
import type { Command } from 'commander';
import type { Admin } from '../client/admin/admin.js';
import { VarveError } from '../errors/errors.js';
import { quoted } from '../input/terminal-text.js';
import { nodeIds } from './broker-command.js';
import { ExitError } from './exit.js';

export interface HostFlags {
  readonly host?: string;
}

export function withNodes(command: Command): Command {
  return command
    .argument('[id]', 'node id, or several with commas', nodeIds)
    .option('--host <name>', 'instead of ids: all nodes whose rack or address has this name');
}

/** @throws ExitError unless the arguments name at least one node, in one way */
export async function selectNodes(
  admin: Admin,
  ids: readonly number[] | undefined,
  { host }: HostFlags,
): Promise<number[]> {
  if (ids?.length && host === undefined) return [...new Set(ids)];
  // An empty name, as from an unset shell variable, would match every node without a rack.
  if (ids !== undefined || !host) throw usage('give either node ids or --host with a name');
  const { nodes } = await admin.describeCluster();
  const chosen = nodes.filter((node) => node.rack === host || node.host.toLowerCase() === host.toLowerCase());
  if (chosen.length > 0) return chosen.map(({ id }) => id);
  const known = new Set(nodes.map((node) => node.rack || node.host));
  throw usage(`no node is on the host ${quoted(host)}; the cluster has ${[...known].join(', ')}`);
}

export function nodesText(ids: readonly number[]): string {
  return `${ids.length === 1 ? 'node' : 'nodes'} ${ids.join(', ')}`;
}

function usage(message: string): ExitError {
  return new ExitError(new VarveError('INVALID_ARGUMENT', message), 2);
}
