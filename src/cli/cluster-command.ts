/** `varve cluster`: its nodes, its balance, the replication of all its topics, and recovery from one survivor. */
import { Command } from 'commander';
import { VarveError } from '../errors/errors.js';
import { DEFAULT_REPLICAS } from '../controller/records.js';
import { integerArgument } from '../input/argument.js';
import { balanceCommand } from './balance-command.js';
import { type BrokerFlags, explained, print, tellIfNobodyAnswers, withAdmin, withBroker } from './broker-command.js';
import { ExitError } from './exit.js';
import { healingCommand } from './healing-command.js';
import { acceptClockCommand, foundCommand } from './remedy-commands.js';
import { readersOf } from './reports/reader-report.js';
import { renderSurvivor } from './reports/survivor-report.js';
import { renderCluster } from './reports/topic-report.js';

interface RecoverFlags {
  readonly data: string;
  readonly acceptDataLoss?: boolean;
  readonly json?: boolean;
}

const SOMETHING_WRONG = 1;
const NOT_ASKED = 2;

export function clusterCommand(): Command {
  const command = new Command('cluster').description(
    'describe or balance the cluster, replicate its topics, or recover it from one node',
  );
  const describe = command
    .command('describe')
    .description('show the nodes, their racks and directory ids, and the active controller')
    .addHelpText(
      'after',
      `
Exit code: 0 all nodes are connected, 1 some are not, 2 the request failed.

Example:
  $ varve cluster describe --broker 127.0.0.1:9101`,
    )
    .action(describeCluster);
  withBroker(describe);
  command.addCommand(balanceCommand());
  command.addCommand(healingCommand());
  command.addCommand(foundCommand());
  command.addCommand(acceptClockCommand());
  withBroker(command.command('replicate'))
    .description('raise the replication factor of all topics that have fewer replicas')
    .option('--replicas <n>', 'the target replication factor', integerArgument(1, 99), DEFAULT_REPLICAS)
    .addHelpText(
      'after',
      `
Sets targetReplicas on those topics and returns. The cluster adds the replicas in the background, as soon as it has enough
nodes; "varve partition list --unhealthy" shows what is left.

Example:
  $ varve cluster replicate --broker 127.0.0.1:9101`,
    )
    .action(replicate);
  withBroker(command.command('upgrade'))
    .description('finish an upgrade: raise the feature level that --feature-level holds back, without a restart')
    .addHelpText(
      'after',
      `
Every node must be connected and run the new release. Afterwards the nodes cannot be downgraded.

Example:
  $ varve cluster upgrade --broker 127.0.0.1:9101`,
    )
    .action(upgrade);
  command
    .command('recover')
    .description('continue from one stopped node after a majority of the disks is lost; may lose acknowledged records')
    .requiredOption('--data <directory>', 'data directory of the surviving node')
    .option('--accept-data-loss', 'carry it out; without this flag it only shows what may be lost')
    .option('--json', 'print JSON instead of text')
    .addHelpText(
      'after',
      `
Try "varve partition recover" first: while the controller has a majority, it recovers single partitions, uses the replicas
of all nodes, and keeps the cluster running. This command is the last resort.

Stop all nodes first. The survivor becomes the only replica of every partition, and all other nodes are removed. If several
nodes survive, compare their dry runs: only one of them is kept. This cannot be undone.

Example:
  $ varve cluster recover --data ./d2
  $ varve cluster recover --data ./d2 --accept-data-loss`,
    )
    .action(async (flags: RecoverFlags) => {
      const { keepingOwner } = await import('./data-ownership.js');
      await keepingOwner(flags.data, () => recover(flags));
    });
  return command;
}

async function upgrade(flags: BrokerFlags): Promise<void> {
  void tellIfNobodyAnswers(flags);
  const featureLevel = await withAdmin(flags, (admin) => admin.raiseFeatureLevel());
  print(flags.json ? { featureLevel } : `the cluster is at feature level ${featureLevel}`);
}

async function replicate(flags: BrokerFlags & { readonly replicas: number }): Promise<void> {
  const { replicas: targetReplicas } = flags;
  void tellIfNobodyAnswers(flags);
  const topics = await withAdmin(flags, async (admin) => {
    const all = await admin.describeTopics((await admin.listTopics()).map(({ name }) => name));
    const lacking = all.filter(({ partitions }) => partitions.some(({ replicas }) => replicas.length < targetReplicas));
    for (const { name, settings } of lacking) {
      await admin.alterTopic(name, { targetReplicas: Math.max(targetReplicas, settings.targetReplicas ?? 0) });
    }
    return lacking.map(({ name }) => name);
  }).catch((error: unknown) => {
    throw error instanceof VarveError ? explained(error, flags) : error;
  });
  const text =
    topics.length === 0
      ? `no topic has fewer than ${targetReplicas} replicas`
      : `growing to ${targetReplicas} replicas: ${topics.join(', ')}`;
  print(flags.json === true ? { targetReplicas, topics } : text);
}

async function recover(flags: RecoverFlags): Promise<void> {
  // Imported lazily: the other subcommands do not need the store.
  const { continueFromSurvivor } = await import('../backup/survivor.js');
  const { storedReaders } = await import('./stored-readers.js');
  const dataDirectory = flags.data;
  const dryRun = await continueFromSurvivor({ dataDirectory });
  const known = await storedReaders(dataDirectory);
  const report = flags.acceptDataLoss ? await continueFromSurvivor({ dataDirectory, acceptDataLoss: true }) : dryRun;
  const partitions = report.partitions.map((each) =>
    each.state === 'complete' ? each : { ...each, readers: readersOf(each, known) },
  );
  print(flags.json === true ? { ...report, partitions } : renderSurvivor(report, known));
}

async function describeCluster(flags: BrokerFlags): Promise<void> {
  void tellIfNobodyAnswers(flags);
  const cluster = await withAdmin(flags, (admin) => admin.describeCluster()).catch((error: unknown) => {
    throw error instanceof VarveError ? new ExitError(explained(error), NOT_ASKED) : error;
  });
  print(flags.json === true ? cluster : renderCluster(cluster));
  if (cluster.controller === 0 || cluster.nodes.some(({ isUp }) => !isUp)) process.exitCode = SOMETHING_WRONG;
}
