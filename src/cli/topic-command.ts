/** `varve topic`: manages the topics of a running cluster. Exit code: 0 success, 1 failure, 2 usage error. */
import { Command } from 'commander';
import type { TopicChanges, TopicDescription } from '../client/admin/topics.js';
import { MAX_PARTITIONS, type TopicOptions } from '../cluster/node-options.js';
import { isInternal } from '../controller/internal-topics.js';
import { effectiveSettings } from '../declarations/topic-settings.js';
import { TWO_REPLICAS } from '../cluster/replica/takeover.js';
import { VarveError } from '../errors/errors.js';
import { argument, integerArgument } from '../input/argument.js';
import { ask, type BrokerFlags, print, withBroker } from './broker-command.js';
import { defaultsChanges, type TopicAlteration, topicChanges, topicSpec } from './topic-spec.js';
import { renderTopic, renderTopicDefaults, renderTopics } from './reports/topic-report.js';

const EXIT_CODES =
  '\nExit code: 0 success, 1 failure (TOPIC_EXISTS, UNKNOWN_TOPIC, NOT_ENOUGH_NODES …), 2 usage error.\n';

export function topicCommand(): Command {
  const command = new Command('topic').description('create, alter, delete, list and describe topics');
  command
    .command('create')
    .description('create a topic')
    .argument(
      '<topic>',
      'name and settings, as for varve node --topic: events:partitions=3,flush=sync',
      argument(topicSpec),
    )
    .option('--partitions <n>', 'number of partitions (default: 1)', integerArgument(1, MAX_PARTITIONS))
    .option(
      '--replicas <n>',
      'replication factor (default: 3, or the number of nodes if smaller)',
      integerArgument(1, 99),
    )
    .addHelpText(
      'after',
      `
The replicas of each partition are spread over racks (varve node --rack), then evenly over nodes.
${EXIT_CODES}
Examples:
  $ varve topic create events --broker 127.0.0.1:9101
  $ varve topic create events:flush=async,retentionMs=1d --partitions 12 --replicas 3 --broker 127.0.0.1:9101`,
    )
    .action(create);
  command
    .command('alter')
    .description('change settings of a topic, or add partitions')
    .argument(
      '<changes>',
      'events:retentionMs=1d,partitions=6; the value "default" resets a setting',
      argument(topicChanges),
    )
    .addHelpText(
      'after',
      `
Settings apply at once, except flush, segmentBytes and indexIntervalBytes: for those each node transfers its leaderships and
reopens the topic's logs. Partitions can be added but not removed, and adding them changes the partition of some keys.
properties.NAME=value sets a property that a broker reads.
${EXIT_CODES}
Example:
  $ varve topic alter events:retentionBytes=1GiB,flush=default --broker 127.0.0.1:9101`,
    )
    .action(alter);
  command
    .command('defaults')
    .description('show or change the settings that new topics get; existing topics keep theirs')
    .argument(
      '[changes]',
      'compression=zstd,retentionMs=7d; the value "default" removes one',
      argument(defaultsChanges),
    )
    .addHelpText('after', `${EXIT_CODES}\nExample:\n  $ varve topic defaults compression=zstd --broker 127.0.0.1:9101`)
    .action(defaults);
  command
    .command('delete')
    .description('permanently delete a topic and its records')
    .argument('<name>')
    .addHelpText('after', `${EXIT_CODES}\nExample:\n  $ varve topic delete events --broker 127.0.0.1:9101`)
    .action(remove);
  command
    .command('list')
    .description('list topics')
    .option('--internal', "include the brokers' internal topics, as --json always does")
    .addHelpText('after', `${EXIT_CODES}\nExample:\n  $ varve topic list --broker 127.0.0.1:9101 --json`)
    .action(list);
  command
    .command('describe')
    .description('show all settings of a topic, defaults included, and the replicas of its partitions')
    .argument('<name>')
    .addHelpText('after', `${EXIT_CODES}\nExample:\n  $ varve topic describe events --broker 127.0.0.1:9101`)
    .action(describe);
  for (const each of command.commands) withBroker(each);
  return command;
}

function done(flags: BrokerFlags, topic: string, sentence: string): void {
  print(flags.json === true ? { topic, done: true } : sentence);
}

async function create(
  { name, ...options }: TopicOptions,
  flags: BrokerFlags & { readonly partitions?: number; readonly replicas?: number },
): Promise<void> {
  const { replicas, partitions = options.partitions ?? 1 } = flags;
  if (partitions !== (options.partitions ?? partitions)) {
    const message = `--partitions ${partitions} contradicts partitions=${options.partitions}: give only one of them`;
    throw new VarveError('INVALID_CONFIG', message);
  }
  await ask(flags, (admin) =>
    admin.createTopic(name, { ...options, partitions, ...(replicas !== undefined && { replicas }) }),
  );
  if (replicas === 2) process.stderr.write(`warning: ${TWO_REPLICAS}\n`);
  done(flags, name, `created topic "${name}"`);
}

async function alter({ name, partitions, settings }: TopicAlteration, flags: BrokerFlags): Promise<void> {
  await ask(flags, async (admin) => {
    // Check first, so that a refused partition count leaves the settings unchanged.
    const [topic] = partitions === undefined ? [] : await admin.describeTopics([name]);
    const isFewer = topic !== undefined && partitions! < topic.partitions.length;
    const hasChanged = Object.keys(settings).length > 0 && !isFewer;
    if (hasChanged) await admin.alterTopic(name, settings);
    if (topic === undefined) return;
    try {
      await admin.addPartitions(name, partitions!);
    } catch (error) {
      // Adding partitions is irreversible, so it comes last. If it is refused, the settings are rolled back.
      if (hasChanged && isRefusal(error)) await admin.alterTopic(name, settingsBefore(topic, settings));
      throw error;
    }
  });
  done(flags, name, `altered topic "${name}"`);
}

/** Whether the change was definitely refused. After any other failure, the partitions may have been added. */
function isRefusal(error: unknown): boolean {
  return error instanceof VarveError && error.code !== 'TIMEOUT';
}

function settingsBefore(topic: TopicDescription, changes: TopicChanges): TopicChanges {
  const before = new Map(Object.entries(topic.settings));
  const previous = (names: object, values: ReadonlyMap<string, unknown>): object =>
    Object.fromEntries(Object.keys(names).map((name) => [name, values.get(name) ?? null]));
  const properties = changes.properties && previous(changes.properties, new Map(Object.entries(topic.properties)));
  return { ...previous(changes, before), ...(properties && { properties }) } as TopicChanges;
}

async function defaults(changes: TopicChanges | undefined, flags: BrokerFlags): Promise<void> {
  const { topicDefaults = {} } = await ask(flags, async (admin) => {
    if (changes !== undefined) await admin.alterTopicDefaults(changes);
    return admin.describeCluster();
  });
  print(flags.json === true ? topicDefaults : renderTopicDefaults(topicDefaults));
}

async function remove(name: string, flags: BrokerFlags): Promise<void> {
  await ask(flags, (admin) => admin.deleteTopic(name));
  done(flags, name, `deleted topic "${name}"`);
}

async function list(flags: BrokerFlags & { readonly internal?: boolean }): Promise<void> {
  const topics = await ask(flags, (admin) => admin.listTopics());
  const shown = topics.filter(({ name, settings }) => flags.internal === true || !isInternal(name, settings.machine));
  print(flags.json === true ? topics : renderTopics(shown));
}

async function describe(name: string, flags: BrokerFlags): Promise<void> {
  const [topic] = await ask(flags, (admin) => admin.describeTopics([name]));
  const effective = effectiveSettings(topic!.settings);
  print(flags.json === true ? { ...topic, effectiveSettings: effective } : renderTopic(topic!, effective));
}
