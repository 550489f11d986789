/** The commands of `varve backup` that write topics into a running cluster: from a backup, or from a lost cluster's objects. */
import type { Command } from 'commander';
import { backedUpTopics, type TableSource } from '../backup/backed-up-topics.js';
import { describeGaps } from '../backup/manifest.js';
import { type RestoredTopic, restoreTopics } from '../backup/restore-topics.js';
import type { TopicSource } from '../backup/topic-source.js';
import { type UploadedTopic, uploadedTopics } from '../backup/uploaded-topics.js';
import { openBackup } from '../backup/verify-backup.js';
import { VarveError } from '../errors/errors.js';
import { printable, shellWord } from '../input/terminal-text.js';
import { openObjectStore } from '../objects/store-url.js';
import { type RestoredTable, restoreTable } from '../table/transfer/restore-table.js';
import { type BrokerFlags, connectionArguments, explained, print, withBroker } from './broker-command.js';
import { plural } from './reports/plural.js';
import { ProgressLine } from './reports/progress-line.js';
import { tlsOf } from './tls-flags.js';

const RULES = `Records keep their offsets. No existing topic is changed. To resume, repeat the command.
Exit code: 0 success, 1 failure, 2 usage error.`;

export const RESTORED_BACKUP_FLAG = [
  '--backup <backup-id>',
  'which backup of the object store (default: the newest complete one, if it replaces all older ones)',
] as const;

interface Flags extends BrokerFlags {
  readonly topic?: readonly string[];
  readonly backup?: string;
  readonly clearRetention?: boolean;
}

export function addTopicRestores(backup: Command): void {
  withBroker(backup.command('restore-topics'))
    .description("restore a backup's topics and tables into a running cluster")
    .argument('<directory>', 'the backup, or the URL of the object store that has it')
    .option(...RESTORED_BACKUP_FLAG)
    .option('--topic <name...>', 'restore only these topics; name=new-name renames one')
    .option('--clear-retention', 'remove retentionMs and retentionBytes from the restored topics')
    .addHelpText(
      'after',
      `\n${RULES}\n\nExample:\n  $ varve backup restore-topics s3://bucket/prod --topic orders=orders-monday`,
    )
    .action(fromBackup);
  withBroker(backup.command('recover-topics'))
    .description('copy the tiered topics that a lost cluster has uploaded into a running cluster')
    .argument('<url>', "the lost cluster's object store, which is only read")
    .option('--topic <id=name...>', 'the topics to recover, with their new names (default: only list them)')
    .addHelpText('after', `\n${RULES}\n\nExample:\n  $ varve backup recover-topics s3://bucket/prod`)
    .action(fromObjects);
}

async function fromBackup(directory: string, flags: Flags): Promise<void> {
  const backup = await openBackup(directory, flags.backup);
  const sources = await backedUpTopics(backup);
  const lack =
    'the backup has no such topic or table. Internal topics and other state machines need "varve backup restore"';
  const chosen = choose(sources, flags.topic ?? [...sources.keys()], lack);
  const taken = await restore(chosen, flags);
  const wanted = new Set(chosen.values());
  const unreadable = backup.manifest.unreadable?.filter(({ topic }) => wanted.has(sources.get(topic)!)) ?? [];
  if (unreadable.length > 0) {
    const problem = `the backup is incomplete: ${describeGaps({ unreadable })}`;
    if (taken.length === 0) throw new VarveError('INVALID_BACKUP', `the rest is restored, but ${problem}`);
    warn(problem);
  }
  if (taken.length === 0) return;
  const formerNames = new Map([...sources].map(([name, source]) => [source, name]));
  const renames = taken.map((name) => `${formerNames.get(chosen.get(name)!)}=${name}-restored`);
  const { id } = backup.manifest;
  const words = [directory, ...(id === undefined ? [] : ['--backup', id]), '--topic', ...renames];
  const command = `varve backup restore-topics ${words.map(shellWord).join(' ')} ${connectionArguments(flags)}`;
  const problem = `${plural(taken.length, 'table')} could not be restored, since the cluster already has ${taken.map((name) => `"${name}"`).join(', ')}`;
  throw new VarveError('TOPIC_EXISTS', `${problem}. To restore under another name, run: ${command}`);
}

async function fromObjects(url: string, flags: Flags): Promise<void> {
  const sources = await uploadedTopics(openObjectStore(url));
  if (flags.topic === undefined) return list(sources, flags);
  const topics = choose(sources, flags.topic, 'the store has no such id. To list the ids, leave out --topic');
  for (const [name, { partitions }] of topics) {
    for (const [partition, source] of partitions.entries()) {
      const ranges = await source.ranges();
      for (const [i, [from]] of ranges.slice(1).entries())
        warn(`${name}-${partition}: the store has lost the offsets from ${ranges[i]![1]} up to ${from}`);
    }
  }
  await restore(topics, flags);
}

/** @param choices each is a source's name, and optionally "=" and the new topic's @returns the sources by the new names */
function choose<T>(sources: ReadonlyMap<string, T>, choices: readonly string[], lack: string): Map<string, T> {
  const chosen = new Map<string, T>();
  for (const choice of choices) {
    const [, from, name = from] = /^([^=]*)(?:=(.*))?$/s.exec(choice)!;
    const source = sources.get(from!);
    if (source === undefined) throw new VarveError('UNKNOWN_TOPIC', `cannot restore ${JSON.stringify(from)}: ${lack}`);
    if (chosen.has(name!))
      throw new VarveError('INVALID_ARGUMENT', `two topics would be named ${JSON.stringify(name)}`);
    chosen.set(name!, source);
  }
  return chosen;
}

async function list(sources: ReadonlyMap<string, UploadedTopic>, { json }: Flags): Promise<void> {
  const topics: { id: string; lastUploadAt: string; partitions: { bytes: number; ranges: number[][] }[] }[] = [];
  for (const [id, source] of sources) {
    const partitions: (typeof topics)[number]['partitions'] = [];
    for (const { bytes, ranges } of source.partitions) partitions.push({ bytes, ranges: await ranges() });
    topics.push({ id, lastUploadAt: new Date(source.modifiedMs).toISOString(), partitions });
  }
  const lines = topics.flatMap(({ id, lastUploadAt, partitions }) => [
    `${id}  last upload at ${lastUploadAt}`,
    ...partitions.map(({ bytes, ranges }, partition) => {
      const offsets = ranges.map(([from, to]) => `from ${from} up to ${to}`).join(', ') || 'none';
      return `  partition ${partition}: ${mib(bytes)} MiB, offsets ${offsets}`;
    }),
  ]);
  const advice = topics.length === 0 ? 'no tiered topics' : 'To recover a topic, add --topic ID=NAME';
  print(json === true ? topics : [...lines, advice].join('\n'));
}

/** @returns the names of the tables that were left out because they exist */
async function restore(sources: ReadonlyMap<string, TopicSource | TableSource>, flags: Flags): Promise<string[]> {
  const line = new ProgressLine(process.stderr, 10_000);
  const client = { brokers: flags.broker, ...tlsOf(flags) };
  const topics = new Map<string, TopicSource>();
  const tables = new Map<string, TableSource>();
  for (const [name, source] of sources) {
    if ('partitions' in source) topics.set(name, source);
    else tables.set(name, source);
  }
  const taken: string[] = [];
  let restored: (RestoredTopic | RestoredTable)[];
  try {
    restored = await restoreTopics({
      ...client,
      topics,
      clearRetention: flags.clearRetention === true,
      onProgress: (bytes, totalBytes) => line.show(`${mib(bytes)} of ${mib(totalBytes)} MiB`),
    });
    for (const [name, source] of tables) {
      try {
        restored.push(await restoreTable(name, source, client, (keys) => line.show(`${name}: ${plural(keys, 'key')}`)));
      } catch (error) {
        // Programs create their tables when they start, so one that exists must not hold up the others.
        if ((error as VarveError).code !== 'TOPIC_EXISTS') throw error;
        taken.push(name);
      }
    }
  } catch (error) {
    throw error instanceof VarveError ? explained(error, flags) : error;
  } finally {
    line.end();
  }
  print(flags.json === true ? restored : restored.flatMap(linesOf).join('\n') || 'no topics');
  return taken;
}

function linesOf({ topic, partitions, keys }: RestoredTopic & Partial<Pick<RestoredTable, 'keys'>>): string[] {
  if (keys !== undefined) return [`restored table ${topic}: ${plural(keys, 'key')}`];
  if (partitions.length === 0) return [`${topic} was restored already`];
  return partitions.map(({ start, end, abortedTransactions: count }, partition) => {
    const aborted = count === 0 ? '' : `; aborted ${plural(count, 'open transaction')}`;
    return `restored ${topic}-${partition}: offsets from ${start} up to ${end}${aborted}`;
  });
}

function warn(text: string): void {
  process.stderr.write(`varve: warning: ${printable(text)}\n`);
}

function mib(bytes: number): string {
  return (bytes / 2 ** 20).toFixed(1);
}
