/** Parses the arguments of `varve` and runs the subcommand. Each subcommand is a file of its own. */
import { Command } from 'commander';
import { VERSION } from '../cluster/version.js';
import { runCommandLine } from './command-line.js';
import { guardSubcommands } from './subcommands.js';

/** Reports a failure on standard error and in `process.exitCode`, and never rejects. */
export function runProgram(args: readonly string[]): Promise<void> {
  return runCommandLine(() => programFor(args), args);
}

async function programFor(args: readonly string[]): Promise<Command> {
  const program = new Command('varve')
    .description('a Raft-replicated storage engine: a library behind brokers, a benchmark, and torture tests')
    .version(VERSION)
    // An option belongs to the command that it follows.
    .enablePositionalOptions()
    .configureHelp({ subcommandTerm: (command) => command.name() })
    .addHelpText(
      'after',
      `
Examples:
  $ varve dev --all
  $ varve bench --preset start
  $ varve torture run --dir state -- ./app save
  $ varve cluster init host1 host2 host3 --kafka
  $ varve node can-stop 2 --broker 127.0.0.1:9101

Sizes take units in powers of 1024 (16k, 16KB, 1.5MiB), and durations take ms,
s, m, h, d or w. The manual is in the package: start with docs/README.md.`,
    );
  const [name = ''] = args;
  for (const [heading, commands] of Object.entries(GROUPS)) {
    const wanted = Object.entries(commands).filter(([each]) => each === name || !COMMANDS.has(name));
    program.commandsGroup(heading);
    for (const command of await Promise.all(wanted.map(([, load]) => load()))) {
      program.addCommand(command.summary(summaryOf(command)));
      guardSubcommands(command);
    }
  }
  return program.commandsGroup('Help:').helpCommand('help [command]', 'show the flags and examples of a command');
}

/** A command's entry in the list. It names the subcommands, since operators search the list for "drain" or "restore". */
function summaryOf(command: Command): string {
  const subject = SUBJECTS[command.name()] ?? command.description();
  const subcommands = command
    .createHelp()
    .visibleCommands(command)
    .filter((each) => each.name() !== 'help');
  return subcommands.length === 0 ? subject : `${subject}: ${subcommands.map((each) => each.name()).join(', ')}`;
}

/** Replaces the descriptions that would repeat the names of the subcommands. */
const SUBJECTS: Readonly<Record<string, string>> = {
  topic: 'partitioned logs',
  group: 'consumer groups',
  queue: 'queues',
  bench: 'measure the throughput, latency and data loss of each setting. Also',
  torture:
    'inject crashes, power cuts and network faults into Varve, or into your own store or broker (--target). Also',
  cluster: 'the whole cluster',
  node: 'run one node. Maintenance',
  partition: 'leaders and replicas',
  activity: 'what clients are doing',
  backup: 'backups',
  migrate: 'move from Kafka',
  user: 'users and passwords',
  acl: 'ACL rules',
  vhost: 'virtual hosts',
  policy: 'settings of queues by pattern',
  quota: 'limits on bytes and connections',
};

/**
 * The commands under their headings in the help. They are loaded lazily, so that `varve status` does not wait for the node,
 * benchmark or simulator code. Listing the commands, or an unknown name, loads them all.
 */
const GROUPS: Readonly<Record<string, Record<string, () => Promise<Command>>>> = {
  'Develop with the library or a broker:': {
    dev: async () => (await import('./dev-command.js')).devCommand(),
    produce: async () => (await import('./produce-command.js')).produceCommand(),
    consume: async () => (await import('./consume-command.js')).consumeCommand(),
    topic: async () => (await import('./topic-command.js')).topicCommand(),
    group: async () => (await import('./group-command.js')).groupCommand(),
    queue: async () => (await import('./queue/queue-command.js')).queueCommand(),
    table: async () => (await import('./table-command.js')).tableCommand(),
  },
  'Benchmark:': {
    bench: async () => (await import('../../bench/cli.js')).benchCommand(),
  },
  'Test crash recovery:': {
    torture: async () => (await import('../../torture/cli.js')).tortureCommand(),
    check: async () => (await import('../../torture/check-command.js')).checkCommand(),
  },
  'Operate a cluster:': {
    cluster: async () => {
      const { initCommand } = await import('./setup/init-command.js');
      return (await import('./cluster-command.js')).clusterCommand().addCommand(initCommand());
    },
    node: async () => (await import('./node-command.js')).nodeCommand(),
    doctor: async () => (await import('./setup/doctor-command.js')).doctorCommand(),
    status: async () => (await import('./status-command.js')).statusCommand(),
    partition: async () => (await import('./partition-command.js')).partitionCommand(),
    activity: async () => (await import('./activity-command.js')).activityCommand(),
    backup: async () => (await import('./backup-command.js')).backupCommand(),
    migrate: async () => (await import('./migrate-command.js')).migrateCommand(),
    inspect: async () => (await import('./inspect-command.js')).inspectCommand(),
    format: async () => (await import('./format-command.js')).formatCommand(),
  },
  'Control access:': {
    user: async () => (await import('./user-command.js')).userCommand(),
    acl: async () => (await import('./acl-command.js')).aclCommand(),
    vhost: async () => (await import('./vhost-command.js')).vhostCommand(),
    policy: async () => (await import('./policy-command.js')).policyCommand(),
    quota: async () => (await import('./quota-command.js')).quotaCommand(),
  },
};

export const COMMANDS: ReadonlyMap<string, () => Promise<Command>> = new Map(
  Object.values(GROUPS).flatMap((commands) => Object.entries(commands)),
);
