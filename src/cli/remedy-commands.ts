/** `varve cluster found` and `varve cluster accept-clock`: decisions that the nodes leave to an operator. */
import { Command } from 'commander';
import { acceptClock, type ClockAcceptance, foundCluster } from '../client/admin/remedies.js';
import { ClusterClient } from '../client/cluster-client.js';
import { resolveClientOptions } from '../client/resolved-options.js';
import { VarveError } from '../errors/errors.js';
import { type BrokerFlags, explained, print, tellIfNobodyAnswers, withBroker } from './broker-command.js';
import { tlsOf } from './tls-flags.js';

export function foundCommand(): Command {
  return withBroker(new Command('found'))
    .description('create a new, empty cluster from nodes that were started with --manual-founding')
    .addHelpText(
      'after',
      `
Run it once, when all nodes are up. It changes nothing if a node already belongs to a cluster. If nodes that had data ask for it, they
lack their volumes: mount those instead. For that reason, keep it out of start-up scripts.

Example:
  $ varve cluster found --broker 127.0.0.1:9101`,
    )
    .action(async (flags: BrokerFlags) => {
      void tellIfNobodyAnswers(flags);
      const isNew = await withCluster(flags, foundCluster);
      const text = isNew ? 'founded the cluster' : 'the cluster was founded before; nothing was changed';
      print(flags.json ? { isNew } : text);
    });
}

export function acceptClockCommand(): Command {
  return withBroker(new Command('accept-clock'))
    .description('resume retention after the clocks were ahead: stored times in the future become the present')
    .addHelpText(
      'after',
      `
Correct the clocks first. Nodes refuse if their time is more than a minute from this machine's. Data with a date in the future ages from
now on, so nothing is deleted early. Repeat the command for nodes that were down.

Exit code: 0 every node has accepted, 1 some have not.

Example:
  $ varve cluster accept-clock --broker 127.0.0.1:9101`,
    )
    .action(async (flags: BrokerFlags) => {
      const results = await withCluster(flags, acceptClock);
      print(flags.json ? results : results.map((each) => `node ${each.node}: ${outcomeOf(each)}`).join('\n'));
      if (results.some((each) => 'failure' in each)) process.exitCode = 1;
    });
}

function outcomeOf(result: ClockAcceptance): string {
  if ('failure' in result) return `failed: ${result.failure}`;
  if (result.aheadMs === 0) return 'no stored time was ahead';
  return `corrected times up to ${new Date(Date.now() + result.aheadMs).toJSON()}`;
}

async function withCluster<T>(flags: BrokerFlags, action: (cluster: ClusterClient) => Promise<T>): Promise<T> {
  const cluster = new ClusterClient(resolveClientOptions({ brokers: flags.broker, ...tlsOf(flags) }));
  try {
    return await action(cluster);
  } catch (error) {
    throw error instanceof VarveError ? explained(error, flags) : error;
  } finally {
    await cluster.close();
  }
}
