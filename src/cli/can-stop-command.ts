/** `varve node can-stop`: says whether every partition keeps working without a node, or without a host. */
import { Command } from 'commander';
import { decideStop, requireNode, type StopOptions } from '../cluster/stop-verdict.js';
import { systemEnvironment } from '../system/environment.js';
import { VarveError } from '../errors/errors.js';
import { type BrokerFlags, explained, print, withAdmin, withBroker } from './broker-command.js';
import { ExitError } from './exit.js';
import { type HostFlags, nodesText, selectNodes, withNodes } from './node-selection.js';
import { statusesOf } from './status-command.js';

export function canStopCommand(): Command {
  const command = withNodes(new Command('can-stop'))
    .description('check that every partition keeps working if a node or a host is stopped now')
    .option('--allow-offline', 'accept the outage of partitions that have too few replicas to survive any stop')
    .addHelpText(
      'after',
      `
A replica counts if it has caught up, and its node answers and is ready. The answer reserves nothing: ask again before each stop.

Exit code: 0 yes, 1 no, 2 the request failed.

Examples:
  $ varve node can-stop 2 --broker 127.0.0.1:9101
  $ varve node can-stop --host host2`,
    )
    .action(canStop);
  return withBroker(command);
}

async function canStop(
  ids: readonly number[] | undefined,
  flags: BrokerFlags & HostFlags & StopOptions,
): Promise<void> {
  const verdict = await withAdmin(flags, async (admin) => {
    const stopping = await selectNodes(admin, ids, flags);
    const survey = async () => {
      const metadata = await admin.metadata();
      for (const id of stopping) requireNode(id, metadata.nodes);
      return { statuses: await statusesOf(metadata, flags, true), topics: metadata.topics };
    };
    return decideStop(stopping, survey, systemEnvironment, flags);
  }).catch((error: unknown) => {
    throw error instanceof VarveError ? new ExitError(explained(error, flags), 2) : error;
  });
  const nodes = nodesText(verdict.nodes ?? [verdict.node]);
  const lines = [
    verdict.canStop ? `yes: ${nodes} can be stopped` : `no: keep ${nodes} running`,
    ...[...verdict.reasons, ...verdict.warnings].map((text) => `- ${text}`),
  ];
  print(flags.json === true ? verdict : lines.join('\n'));
  if (!verdict.canStop) process.exitCode = 1;
}
