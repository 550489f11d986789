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
  const named = args.find((word) => COMMANDS.has(word));
  for (const [heading, commands] of Object.entries(GROUPS)) {
    program.commandsGroup(heading);
    for (const [name, load] of Object.entries(commands)) {
      // The others only stand in the list, and among the suggestions for a misspelled name.
      const command = name === named ? await load() : new Command(name);
      program.addCommand(command.summary(SUMMARIES[name]!));
      guardSubcommands(command);
    }
  }
  return program.commandsGroup('Help:').helpCommand('help [command]', 'show the flags and examples of a command');
}

/** Each command's entry in the list. It names the subcommands, since operators search the list for "drain" or "restore". */
export const SUMMARIES: Readonly<Record<string, string>> = {
  dev: 'run a cluster on this machine, for development',
  produce: 'write each line of standard input as a record',
  consume: 'write the records of a topic to standard output',
  topic: 'partitioned logs: create, alter, defaults, delete, list, describe',
  group: 'consumer groups: list, describe, reset, delete',
  queue: 'queues: list, describe, peek, purge, redrive, create, alter, delete, publish, shards',
  table: 'key-value tables: get, dump, load, purge, salvage',
  bench:
    'measure the throughput, latency and data loss of each setting. Also: run, tune, compare, ab, peers, knee, micro',
  torture:
    'inject crashes, power cuts and network faults into Varve, or into your own store or broker (--target). Also: run, sim, images, kill, net, power, disk, tier, kafka, amqp, mqtt, rocketmq, activemq, doctor',
  check: 'check a recorded history for lost, duplicated or reordered records and other anomalies',
  cluster: 'the whole cluster: describe, balance, healing, found, accept-clock, replicate, upgrade, recover, init',
  node: 'run one node. Maintenance: add, remove, drain, replace, can-stop',
  doctor: 'check this host and a running cluster, and say what to do',
  status: 'show the status of a running node',
  partition: 'leaders and replicas: list, describe, move, transfer, recover, delete-records, verify-objects',
  activity: 'what clients are doing: connections, consumers, members, exchanges, bindings, transactions, rates, close',
  backup: 'backups: create, verify, restore, restore-topics, recover-topics, list, prune',
  migrate: 'move from Kafka: plan, copy, verify, switch',
  inspect: 'show the contents of a data directory, check it for corruption, and preview its recovery',
  format: 'format an empty data directory for one node',
  user: 'users and passwords: set, remove, list, disconnect',
  acl: 'ACL rules: add, remove, list, disable',
  vhost: 'virtual hosts: add, remove, list, grant, revoke, permissions',
  policy: 'settings of queues by pattern: set, remove, list',
  quota: 'limits on bytes and connections: set, remove, list',
};

/**
 * The commands under their headings in the help. Only the one that is named is loaded, so that `varve status` does not wait for the
 * node, benchmark or simulator code.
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
