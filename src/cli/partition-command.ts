/**
 * `varve partition`: shows and changes the replicas of partitions.
 *
 * `list`, `describe` and `verify-objects` exit with 0 if healthy, 1 if not, and 2 if the request failed. The others: 0 done, 1 not done, 2 usage
 * error.
 */
import { Command } from 'commander';
import type { Admin } from '../client/admin/admin.js';
import { checkObjects } from '../client/admin/object-checks.js';
import type { PartitionDescription } from '../client/admin/partition-description.js';
import type { MoveProgress } from '../client/admin/replica-moves.js';
import type { RecoveryResult } from '../client/admin/unclean-recovery.js';
import { ClusterClient } from '../client/cluster-client.js';
import { resolveClientOptions } from '../client/resolved-options.js';
import { describeLoss } from '../cluster/replica/unclean-recovery.js';
import { isReservedTopicName } from '../controller/internal-topics.js';
import { VarveError } from '../errors/errors.js';
import { argument, integerArgument } from '../input/argument.js';
import { printable } from '../input/terminal-text.js';
import { invalidValue, parseChoice } from '../input/values.js';
import { inParallel } from '../concurrency/in-parallel.js';
import {
  type BrokerFlags,
  explained,
  type MoveFlags,
  nodeId,
  nodeIds,
  print,
  withAdmin,
  withBroker,
  withBrokerFlag,
  withThrottle,
} from './broker-command.js';
import { ExitError } from './exit.js';
import { askReaders } from './known-readers.js';
import { plural } from './reports/plural.js';
import { renderPartition, renderPartitions, renderRecoveries } from './reports/partition-report.js';
import { catchingUp, ProgressLine } from './reports/progress-line.js';
import { type KnownReaders, type Loss, readerLines, readersOf } from './reports/reader-report.js';
import { statusesOf } from './status-command.js';
import { tlsOf } from './tls-flags.js';

const SOMETHING_WRONG = 1;
const NOT_ASKED = 2;
const PARTITION_NAME = /^(.+)-(\d{1,9})$/;

interface PartitionName {
  readonly topic: string;
  readonly partition: number;
}

export function partitionCommand(): Command {
  const command = new Command('partition').description(
    'list, describe, move and recover partitions, transfer their leadership, and delete their oldest records',
  );
  command
    .command('list')
    .description('list all partitions with their leaders, replicas and problems')
    .option('--topic <name>', 'only this topic')
    .option('--unhealthy', 'only partitions with problems')
    .option('--internal', "include healthy partitions of the brokers' internal topics, as --json always does")
    .addHelpText('after', `${LOOKING}\nExample:\n  $ varve partition list --broker 127.0.0.1:9101 --unhealthy`)
    .action(list);
  command
    .command('describe')
    .description('show the replicas of one partition, and how to fix its problems')
    .argument('<partition>', 'for example events-0', argument(partitionName))
    .addHelpText('after', `${LOOKING}\nExample:\n  $ varve partition describe events-0 --broker 127.0.0.1:9101`)
    .action(describe);
  withThrottle(command.command('move'))
    .description('reassign the replicas of a partition, and wait until the new ones have caught up and are voters')
    .argument('<partition>', 'for example events-0', argument(partitionName))
    .requiredOption('--to <ids>', 'node ids, for example 1,2,4', nodeIds)
    .addHelpText(
      'after',
      `
The partition stays available throughout. If the command is interrupted, the move goes on: run it again to
wait for the move, or with the present nodes to cancel it.

Example:
  $ varve partition move events-0 --to 1,2,4 --broker 127.0.0.1:9101`,
    )
    .action(move);
  command
    .command('transfer')
    .description('transfer the leadership of a partition to another replica')
    .argument('<partition>', 'for example events-0', argument(partitionName))
    .requiredOption('--to <id>', 'node id', nodeId)
    .addHelpText('after', '\nExample:\n  $ varve partition transfer events-0 --to 2 --broker 127.0.0.1:9101')
    .action(transfer);
  command
    .command('recover')
    .description(
      'bring back partitions whose majority has lost its disks, was restored from snapshots, or lost power under flush=async or none',
    )
    .argument('[partition]', 'a partition such as events-0, or a topic')
    .option('--topic <name>', 'every offline partition of this topic, even if its name ends like a partition')
    .option('--all', 'every offline partition of the cluster')
    .option('--dry-run', 'show what would be lost and change nothing (the default without --allow)')
    .option(
      '--allow <longest-log|no-loss|one-copy>',
      'elect the replica with the longest log; records it lacks are lost. With no-loss, only where it provably lacks none. With one-copy, a recovery that has begun serves without waiting for a second copy',
      argument((text) => parseChoice(text, ['longest-log', 'no-loss', 'one-copy'])),
    )
    .option('--without <ids>', 'nodes that are stopped for good; records that only they had are lost too', nodeIds)
    .addHelpText(
      'after',
      `
--allow applies once, and only to partitions that are offline now. The result names the offset from which acknowledged records
may be lost, and the consumer groups and tables that this affects.

Try this command first: the cluster keeps running. Only if the controller's majority is gone for good, see
"varve cluster recover --help".

Examples:
  $ varve partition recover --all --dry-run --broker 127.0.0.1:9101
  $ varve partition recover events --allow longest-log --broker 127.0.0.1:9101
  $ varve partition recover events-0 --allow longest-log --broker 127.0.0.1:9101`,
    )
    .action(recover);
  command
    .command('delete-records')
    .description('permanently delete the records of a partition that are below an offset')
    .argument('<partition>', 'for example events-0', argument(partitionName))
    .requiredOption('--before <offset>', 'the first offset to keep', integerArgument(0, Number.MAX_SAFE_INTEGER))
    .addHelpText(
      'after',
      '\nExample:\n  $ varve partition delete-records events-0 --before 1000 --broker 127.0.0.1:9101',
    )
    .action(deleteRecords);
  command
    .command('verify-objects')
    .description('check that the object store has every object of the tiered topics, with its recorded size')
    .option('--topic <name>', 'only this topic')
    .addHelpText('after', `${LOOKING}\nExample:\n  $ varve partition verify-objects --broker 127.0.0.1:9101`)
    .action(verifyObjects);
  for (const each of command.commands) withBroker(each);
  return command;
}

const LOOKING = '\nExit code: 0 healthy, 1 problems found, 2 the request failed.\n';

/** Parses `topic-number`. The topic name may itself contain hyphens and digits. */
function partitionName(text: string): PartitionName {
  const match = PARTITION_NAME.exec(text);
  if (match === null) throw invalidValue('partition', text, 'topic-number, such as events-0');
  return { topic: match[1]!, partition: Number(match[2]) };
}

/** A failed request exits with 2, to distinguish it from an unhealthy partition. */
async function asked<T>(question: Promise<T>, flags: BrokerFlags): Promise<T> {
  try {
    return await question;
  } catch (error) {
    throw error instanceof VarveError ? new ExitError(explained(error, flags), NOT_ASKED) : error;
  }
}

async function list(
  flags: BrokerFlags & { readonly topic?: string; readonly unhealthy?: boolean; readonly internal?: boolean },
): Promise<void> {
  const isHealthCheck = flags.unhealthy === true && flags.topic === undefined;
  const [found, ofNodes] = await withAdmin(flags, (admin) =>
    asked(Promise.all([describeAll(admin, flags.topic), isHealthCheck ? nodeProblems(admin, flags) : []]), flags),
  );
  const withInternal = flags.internal === true || flags.json === true || flags.topic !== undefined;
  const isListed = (topic: string): boolean =>
    flags.unhealthy !== true && (withInternal || !isReservedTopicName(topic));
  const shown = found.filter(({ topic, advice, criticalRack }) => advice.length > 0 || criticalRack || isListed(topic));
  const isAllWell = shown.length === 0 && flags.json !== true;
  if (!isAllWell) print(flags.json === true ? shown : renderPartitions(shown));
  else if (ofNodes.length === 0) print(`no problems: ${plural(found.length, 'partition')} healthy`);
  // The JSON output is an array of partitions, which has no place for nodes.
  for (const line of ofNodes) (flags.json === true ? process.stderr : process.stdout).write(`${printable(line)}\n`);
  if (ofNodes.length > 0 || found.some(({ advice }) => advice.length > 0)) process.exitCode = SOMETHING_WRONG;
}

/** What the nodes say about their own health. Those that do not answer appear as unreachable replicas. */
async function nodeProblems(admin: Admin, flags: BrokerFlags): Promise<string[]> {
  const statuses = await statusesOf(await admin.metadata(), flags).catch((error: unknown) => {
    if (!(error instanceof VarveError) || error.code !== 'NOT_AUTHORIZED') throw error;
    process.stderr.write('the health of the nodes is not checked: that needs "describe" or "admin" on the cluster\n');
    return [];
  });
  return statuses.flatMap(({ nodeId, health: { reasons = [], warnings = [] } = {} }) => [
    ...reasons.map((reason) => `node ${nodeId} is not ready: ${reason}`),
    ...warnings.map((warning) => `node ${nodeId} warns: ${warning}`),
  ]);
}

/** Many partitions are queried at once, because a frozen node delays each request by seconds. */
const PARALLEL_QUESTIONS = 256;

async function describeAll(admin: Admin, only: string | undefined): Promise<PartitionDescription[]> {
  const { topics } = await admin.metadata();
  const wanted = topics.filter(({ name }) => only === undefined || name === only);
  if (wanted.length === 0 && only !== undefined)
    throw new VarveError('UNKNOWN_TOPIC', `the cluster has no topic "${only}"`);
  const all = wanted.flatMap(({ name, partitions }) => partitions.map((_, partition) => [name, partition] as const));
  const found: PartitionDescription[] = [];
  await inParallel(all.entries(), PARALLEL_QUESTIONS, async ([i, [topic, partition]]) => {
    found[i] = await admin.describePartition(topic, partition);
  });
  return found;
}

async function describe({ topic, partition }: PartitionName, flags: BrokerFlags): Promise<void> {
  const found = await withAdmin(flags, (admin) => asked(admin.describePartition(topic, partition), flags));
  print(flags.json === true ? found : withBrokerFlag(renderPartition(found), flags));
  if (found.advice.length > 0) process.exitCode = SOMETHING_WRONG;
}

async function move({ topic, partition }: PartitionName, flags: MoveFlags & { readonly to: number[] }): Promise<void> {
  const { to, throttle } = flags;
  const line = new ProgressLine(process.stderr);
  const onProgress = (progress: MoveProgress): void => line.show(catchingUp(progress));
  await withAdmin(flags, async (admin) => {
    const options = { onProgress, ...(throttle !== undefined && { throttle }) };
    await admin.moveReplicas(topic, partition, to, options).finally(() => line.end());
    if (flags.json === true) print(await admin.describePartition(topic, partition));
    else print(`moved ${topic}-${partition} to nodes ${to.join(', ')}`);
  });
}

async function transfer(
  { topic, partition }: PartitionName,
  flags: BrokerFlags & { readonly to: number },
): Promise<void> {
  const leader = await withAdmin(flags, (admin) => admin.transferLeadership(topic, partition, flags.to));
  print(flags.json === true ? { topic, partition, leader } : `node ${leader} leads ${topic}-${partition}`);
  if (leader !== flags.to) process.exitCode = SOMETHING_WRONG;
}

async function deleteRecords(
  { topic, partition }: PartitionName,
  flags: BrokerFlags & { readonly before: number },
): Promise<void> {
  const logStart = await withAdmin(flags, (admin) => admin.deleteRecords(topic, partition, flags.before));
  print(flags.json === true ? { topic, partition, logStart } : `${topic}-${partition} starts at offset ${logStart}`);
}

async function verifyObjects(flags: BrokerFlags & { readonly topic?: string }): Promise<void> {
  const cluster = new ClusterClient(resolveClientOptions({ brokers: flags.broker, ...tlsOf(flags) }));
  const found = await asked(checkObjects(cluster, flags.topic), flags).finally(() => cluster.close());
  const sum = (field: 'objects' | 'missing'): number => found.reduce((total, each) => total + each[field], 0);
  const failed = found.filter(({ failure }) => failure !== undefined);
  const checked = plural(found.length - failed.length, 'partition');
  const lines = [
    ...found.flatMap(({ problem, keys }) =>
      problem === '' ? [] : [problem, ...keys.map((key) => `  missing: ${key}`)],
    ),
    ...failed.map(({ topic, partition, failure }) => `${topic}-${partition} was not checked: ${failure}`),
    `checked ${plural(sum('objects'), 'object')} of ${checked}: ${sum('missing') || 'none'} missing`,
  ];
  print(flags.json === true ? found : withBrokerFlag(lines.map(printable).join('\n'), flags));
  if (sum('missing') > 0) process.exitCode = SOMETHING_WRONG;
  else if (failed.length > 0) process.exitCode = NOT_ASKED;
}

interface RecoverFlags extends BrokerFlags {
  readonly allow?: 'longest-log' | 'no-loss' | 'one-copy';
  readonly without?: number[];
  readonly topic?: string;
  readonly all?: boolean;
  readonly dryRun?: boolean;
}

async function recover(target: string | undefined, { allow, ...given }: RecoverFlags): Promise<void> {
  if ([target, given.topic, given.all].filter((choice) => choice !== undefined).length !== 1) {
    throw new VarveError('INVALID_ARGUMENT', 'specify exactly one of a partition, a topic and --all');
  }
  const flags = allow === undefined || given.dryRun === true ? given : { ...given, allow };
  // Ask before the recovery, after which running consumers commit new offsets.
  const known = await askReaders(flags);
  if (target !== undefined && PARTITION_NAME.test(target)) await recoverOne(partitionName(target), flags, known);
  else await recoverMany(target ?? flags.topic, flags, known);
}

function isLoss(result: RecoveryResult): result is RecoveryResult & Loss {
  return result.outcome !== 'failed' && !result.isLossless;
}

function renderWithReaders(results: readonly RecoveryResult[], known: KnownReaders): string {
  return [renderRecoveries(results), ...readerLines(results.filter(isLoss), known)].join('\n');
}

async function recoverMany(topic: string | undefined, flags: RecoverFlags, known: KnownReaders): Promise<void> {
  const { allow, without = [] } = flags;
  const options = { without, ...(topic !== undefined && { topic }), ...(allow !== undefined && { allow }) };
  const results = await withAdmin(flags, (admin) => admin.recoverPartitions(options));
  if (flags.json === true)
    print(results.map((each) => (isLoss(each) ? { ...each, readers: readersOf(each, known) } : each)));
  else print(withBrokerFlag(renderWithReaders(results, known), flags));
  if (results.some(({ outcome }) => outcome !== 'recovered')) process.exitCode = SOMETHING_WRONG;
}

async function recoverOne(
  { topic, partition }: PartitionName,
  flags: RecoverFlags,
  known: KnownReaders,
): Promise<void> {
  const { allow, without = [], json = false } = flags;
  if (allow === undefined) {
    await describe({ topic, partition }, flags);
    if (json) return;
    const planned = await withAdmin(flags, (admin) => admin.recoverPartitions({ topic, without }));
    const own = planned.filter((each) => each.partition === partition);
    if (without.length > 0 || own.some(isLoss)) print(renderWithReaders(own, known));
    return;
  }
  const recovered = await withAdmin(flags, (admin) => admin.recoverUnclean(topic, partition, { allow, without }));
  const { leader, keptUntilMs } = recovered;
  const kept = keptUntilMs < 0 ? '' : `; the last batch kept was written at ${new Date(keptUntilMs).toISOString()}`;
  const text = `node ${leader} leads ${topic}-${partition}: ${describeLoss(recovered)}${kept}`;
  const result = { topic, partition, ...recovered };
  if (result.isLossless) print(json ? result : text);
  else if (json) print({ ...result, readers: readersOf(result, known) });
  else print([text, ...readerLines([result], known)].join('\n'));
}
