/** `varve group`: consumer groups and their lag. Exit code: 0 done, 1 not done or a lag is unknown, 2 usage error. */
import { Command } from 'commander';
import { type GroupDescription, type GroupOptions, onlyGroup, type ResetGroupOptions } from '../client/admin/groups.js';
import { printable } from '../input/terminal-text.js';
import { ask, type BrokerFlags, partitionIndex, position, POSITIONS, print, withBroker } from './broker-command.js';
import { renderGroup, renderGroups, renderResets } from './reports/group-report.js';

type GroupFlags = BrokerFlags & GroupOptions;

const LAG = `
Lag is the number of records after the committed offset. A partition without a commit counts from its start.

Exit code: 0 success, 1 failure or a lag is unknown, 2 usage error.
`;

export function groupCommand(): Command {
  const command = new Command('group').description('list, describe, reset and delete consumer groups');
  command
    .command('list')
    .description('list all consumer groups with their lag')
    .addHelpText('after', `${LAG}\nExample:\n  $ varve group list`)
    .action(list);
  command
    .command('describe')
    .description('show the committed offset and lag of each partition')
    .argument('<group>')
    .addHelpText('after', `${LAG}\nExample:\n  $ varve group describe audit --json`)
    .action(describe);
  command
    .command('reset')
    .description('set the committed offsets of a group')
    .argument('<group>')
    .requiredOption('--to <where>', POSITIONS, position)
    .option('--topic <name>', 'only this topic (default: all in which the group has committed)')
    .option('--partition <n>', 'only this partition of --topic', partitionIndex)
    .option('--dry-run', 'show the new offsets and change nothing')
    .addHelpText(
      'after',
      `
Stop the group's consumers first: a native one that still runs fails at its next commit, with CONSUMER_FENCED.
A broker's group that has members is not changed.

Examples:
  $ varve group reset audit --to 2026-01-31T12:00Z --dry-run
  $ varve group reset audit --to 1200 --topic events --partition 2`,
    )
    .action(reset);
  command
    .command('delete')
    .description('delete a group and its committed offsets')
    .argument('<group>')
    .addHelpText(
      'after',
      `
Stop the group's consumers first: a native one that still runs creates the group again with its next commit.
A broker's group that has members is not deleted.

Example:
  $ varve group delete audit`,
    )
    .action(remove);
  for (const each of command.commands) {
    withBroker(each.option('--protocol <name>', 'only groups of this protocol, such as varve or kafka'));
  }
  return command;
}

async function list(flags: GroupFlags): Promise<void> {
  const groups = await describeGroups(flags);
  print(flags.json === true ? groups : renderGroups(groups));
}

async function describe(name: string, flags: GroupFlags): Promise<void> {
  const group = onlyGroup(await describeGroups(flags, [name]));
  print(flags.json === true ? group : renderGroup(group));
}

async function describeGroups(flags: GroupFlags, names?: readonly string[]): Promise<GroupDescription[]> {
  const groups = await ask(flags, (admin) => admin.describeGroups(names, { protocol: flags.protocol }));
  if (groups.some(({ lag }) => lag === null)) process.exitCode = 1;
  return groups;
}

async function reset(group: string, flags: BrokerFlags & ResetGroupOptions): Promise<void> {
  const { to, topic, partition, protocol, dryRun = false } = flags;
  const options = {
    to,
    dryRun,
    protocol,
    ...(topic !== undefined && { topic }),
    ...(partition !== undefined && { partition }),
  };
  const partitions = await ask(flags, (admin) => admin.resetGroup(group, options));
  print(flags.json === true ? { group, done: !dryRun, partitions } : renderResets(group, partitions, dryRun));
}

async function remove(group: string, flags: GroupFlags): Promise<void> {
  await ask(flags, (admin) => admin.deleteGroup(group, { protocol: flags.protocol }));
  print(flags.json === true ? { group, done: true } : `deleted group "${printable(group)}"`);
}
