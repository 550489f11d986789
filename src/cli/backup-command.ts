/** `varve backup`: back up a running cluster, verify a backup, restore it as a new cluster, and list and prune backups. */
import { Command } from 'commander';
import { createBackup } from '../backup/create-backup.js';
import { type BackupLog, type BackupManifest, describeGaps } from '../backup/manifest.js';
import { pruneBackups } from '../backup/prune-backups.js';
import { restoreNode } from '../backup/restore-backup.js';
import { type BackupEntry, listBackups } from '../backup/stored-backups.js';
import { verifyBackup } from '../backup/verify-backup.js';
import { isInternalTopic } from '../conventions/topic-name.js';
import { isReservedTopicName } from '../controller/internal-topics.js';
import { VarveError } from '../errors/errors.js';
import { argument } from '../input/argument.js';
import { printable, shellWord } from '../input/terminal-text.js';
import { parseInteger } from '../input/values.js';
import { openObjectStore } from '../objects/store-url.js';
import { type BrokerFlags, explained, nodeId, print, withBroker } from './broker-command.js';
import { keepingOwner } from './data-ownership.js';
import { plural } from './reports/plural.js';
import { ProgressLine } from './reports/progress-line.js';
import { addTopicRestores, RESTORED_BACKUP_FLAG } from './restore-topics-command.js';
import { tlsOf } from './tls-flags.js';

const EXIT_CODES = 'Exit code: 0 success, 1 failure, 2 usage error.';
const BACKUP_ARGUMENT = ['<directory>', 'the backup, or the URL of the object store that has it'] as const;
const STORE_ARGUMENT = ['<url>', 'the object store: s3://bucket/prefix or file:///path'] as const;

interface RestoreFlags {
  readonly backup?: string;
  readonly data: string;
  readonly clusterId: string;
  readonly id: number;
  readonly clearRetention?: boolean;
  readonly json?: boolean;
}

interface PruneFlags {
  readonly keep: number;
  readonly delete?: readonly string[];
  readonly json?: boolean;
}

export function backupCommand(): Command {
  const command = new Command('backup').description('create, verify, restore, list and prune backups');
  withBroker(command.command('create'))
    .description('back up all topics, their settings and the committed offsets of a running cluster')
    .argument('<directory>', 'a missing or empty directory, or an object store: s3://bucket/prefix or file:///path')
    .option('--topic <name...>', 'back up only these topics and the internal ones')
    .addHelpText(
      'after',
      `
The backup is the state of all partitions at one instant after the command started, less what retention
deletes before its partition is copied. Commits pause for a few round trips between the nodes, and for
1 s at most. An object store holds many backups, and gets only what the last one lacks. To resume an
interrupted backup, repeat the command. If a partition has no leader or cannot be read, the rest is
backed up, the backup is marked as incomplete, and the command fails.
${EXIT_CODES}

Examples:
  $ varve backup create /backups/monday --broker 127.0.0.1:9101
  $ varve backup create s3://bucket/prod --broker 127.0.0.1:9101`,
    )
    .action(create);
  command
    .command('verify')
    .description('check that a backup is complete and that its checksums match')
    .argument(...BACKUP_ARGUMENT)
    .option('--backup <backup-id>', 'which backup of the object store (default: the newest complete one)')
    .option('--json', 'print JSON instead of text')
    .addHelpText('after', `\n${EXIT_CODES}\n\nExample:\n  $ varve backup verify /backups/monday`)
    .action(async (directory: string, { json, ...which }: Pick<RestoreFlags, 'json' | 'backup'>) => {
      const manifest = await verifyBackup(directory, which);
      print(json === true ? manifest : `verified ${summaryOf(manifest)}`);
    });
  command
    .command('restore')
    .description('restore a backup as the first node of a new cluster')
    .argument(...BACKUP_ARGUMENT)
    .option(...RESTORED_BACKUP_FLAG)
    .requiredOption('--data <directory>', 'data directory of the new node: missing or empty')
    .requiredOption('--cluster-id <name>', 'id of the new cluster; it must differ from the original')
    .option('--id <number>', 'id of the new node', nodeId, 1)
    .option('--clear-retention', 'remove retentionMs and retentionBytes from all topics')
    .option('--json', 'print JSON instead of text')
    .addHelpText(
      'after',
      `
Start the node afterwards, and add others with "varve node add": topics regain their replication factor by themselves.
For a cluster that "varve cluster init" has set up, begin with "varve cluster init --from" instead, which keeps its TLS and users.
${EXIT_CODES}

Example:
  $ varve backup restore /backups/monday --data ./r1 --cluster-id demo-restored`,
    )
    .action((directory: string, flags: RestoreFlags) => keepingOwner(flags.data, () => restore(directory, flags)));
  addTopicRestores(command);
  command
    .command('list')
    .description('list the backups in an object store')
    .argument(...STORE_ARGUMENT)
    .option('--json', 'print JSON instead of text')
    .addHelpText('after', `\n${EXIT_CODES}\n\nExample:\n  $ varve backup list s3://bucket/prod`)
    .action(async (url: string, { json }: { readonly json?: boolean }) => {
      const backups = await listBackups(openObjectStore(url));
      print(json === true ? backups : backups.map(lineOf).join('\n') || 'no backups');
    });
  command
    .command('prune')
    .description('delete old backups from an object store, and the data that only they need')
    .argument(...STORE_ARGUMENT)
    .requiredOption(
      '--keep <n>',
      'how many of the newest backups of each cluster stay',
      argument((text) => parseInteger(text, [1, 1_000_000])),
    )
    .option('--delete <backup-id...>', 'also delete these backups, even the last of a cluster')
    .option('--json', 'print JSON instead of text')
    .addHelpText(
      'after',
      `\nClusters are told apart by their identity, even if they have the same id. It may run while a backup is created.\n${EXIT_CODES}\n\nExample:\n  $ varve backup prune s3://bucket/prod --keep 7`,
    )
    .action(async (url: string, { keep, json, delete: unwanted }: PruneFlags) => {
      const pruned = await pruneBackups(openObjectStore(url), keep, unwanted);
      for (const id of pruned.spared) {
        const why =
          'newer backups with its cluster id are of another cluster, end earlier, or lack topics, partitions or chunks';
        process.stderr.write(`varve: warning: kept ${id}: ${why}. If nobody needs it, add --delete ${id}\n`);
      }
      print(
        json === true ? pruned : `deleted ${plural(pruned.deleted.length, 'backup')}, freed ${mib(pruned.freedBytes)}`,
      );
    });
  return command;
}

async function create(directory: string, flags: BrokerFlags & { readonly topic?: readonly string[] }): Promise<void> {
  const overtaken: BackupLog[] = [];
  const manifest = await withProgress((onProgress) =>
    createBackup({
      brokers: flags.broker,
      ...tlsOf(flags),
      directory,
      ...(flags.topic && { topics: flags.topic }),
      onProgress,
      onOvertaken: (log) => overtaken.push(log),
    }),
  ).catch((error: unknown) => {
    throw error instanceof VarveError ? explained(error, flags) : error;
  });
  for (const { topic, partition } of overtaken.filter((log) => !isInternalTopic(log.topic))) {
    const what = 'its oldest records were deleted during the backup, and are not in it';
    process.stderr.write(`varve: warning: ${topic}-${partition}: ${what}\n`);
  }
  const uploaded = manifest.uploadedBytes === undefined ? '' : `, of which ${mib(manifest.uploadedBytes)} uploaded`;
  print(flags.json === true ? manifest : `created ${summaryOf(manifest)}${uploaded}`);
}

async function restore(directory: string, flags: RestoreFlags): Promise<void> {
  const { data: dataDirectory, clusterId, id, clearRetention = false, backup } = flags;
  const which = backup === undefined ? {} : { backup };
  const { manifest, hasTieredTopics } = await withProgress((onProgress) =>
    restoreNode({ directory, ...which, dataDirectory, clusterId, nodeId: id, clearRetention, onProgress }),
  );
  warnIfInconsistent(manifest);
  const start = `varve node --id ${id} --cluster-id ${clusterId} --data ${shellWord(dataDirectory)} --listen host:port${hasTieredTopics ? ' --object-store URL' : ''}`;
  const lines = [`restored ${summaryOf(manifest)}`, `Start the new cluster with: ${start}`];
  lines.push('That has no TLS and no users file. To restore a cluster with them, see "varve cluster init --from".');
  if (manifest.logs.some(({ topic }) => isReservedTopicName(topic)))
    lines.push('If the original had listeners, add their flags, such as --amqp-listen.');
  const text = lines.join('\n');
  print(flags.json === true ? { clusterId, nodeId: id, data: dataDirectory, backup: manifest } : text);
  const gaps = describeGaps(manifest);
  if (gaps !== undefined)
    throw new VarveError('INVALID_BACKUP', `the node can be started, but its backup is incomplete: ${gaps}`);
}

function warnIfInconsistent({ isConsistent }: BackupManifest): void {
  if (isConsistent === true) return;
  process.stderr.write(
    'varve: warning: this backup involves an older release, so its partitions are of different moments: ' +
      'transactions may be incomplete, and messages that were moving between queues may be missing\n',
  );
}

function withProgress<T>(work: (onProgress: (log: BackupLog) => void) => Promise<T>): Promise<T> {
  const line = new ProgressLine(process.stderr, 10_000);
  let [partitions, bytes] = [0, 0];
  return work((log) => {
    bytes += log.bytes;
    line.show(`${plural(++partitions, 'partition')} done, ${mib(bytes)}`);
  }).finally(() => line.end());
}

function lineOf(backup: BackupEntry): string {
  const { id, state, clusterId, clusterIdentity, bytes = 0, uploadedBytes = 0, topics, problem } = backup;
  const only = topics === undefined ? '' : `, only ${printable(topics.join(', '))}`;
  const identity = clusterIdentity === undefined ? '' : `, identity ${printable(clusterIdentity)}`;
  if (state === 'complete')
    return `${id}  cluster "${clusterId}", ${mib(bytes)}, of which ${mib(uploadedBytes)} uploaded${identity}${only}`;
  return `${id}  ${state}: ${printable(problem ?? 'it is running, or was killed')}`;
}

function summaryOf({ id, clusterId, startedAt, logs }: BackupManifest): string {
  const partitions = logs.filter(({ topic }) => !isInternalTopic(topic));
  const topics = plural(new Set(partitions.map(({ topicId }) => topicId)).size, 'topic');
  const size = mib(logs.reduce((sum, { bytes }) => sum + bytes, 0));
  return `backup ${id === undefined ? '' : `${id} `}of cluster "${clusterId}" as of ${startedAt}: ${topics}, ${plural(partitions.length, 'partition')}, ${size}`;
}

function mib(bytes: number): string {
  return `${(bytes / 2 ** 20).toFixed(1)} MiB`;
}
