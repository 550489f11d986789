#!/usr/bin/env node
/** The `varve` command. Each subcommand is a file of its own; this one puts them together and decides how to end. */
import { Command, CommanderError } from 'commander';
import { VERSION } from '../cluster/version.js';
import { exitCodeOf, lineOf, oneLine } from './exit.js';
import { guardSubcommands } from './subcommands.js';

async function main(args: readonly string[]): Promise<void> {
  const program = new Command('varve')
    .description('a Raft-replicated commit log')
    .version(VERSION)
    // An option belongs to the command that it follows.
    .enablePositionalOptions()
    .addHelpText(
      'after',
      `
Examples:
  $ varve dev                                   a cluster on this machine, to write a program against
  $ varve bench                                 a three-node cluster on this machine, measured
  $ varve node --config node.yaml               one node
  $ varve status --broker 127.0.0.1:9101        what it says about itself
  $ varve topic create events --broker 127.0.0.1:9101  make a topic
  $ varve partition list --broker 127.0.0.1:9101  who leads what, and what is wrong
  $ varve inspect ./d1                          what a data directory holds, and whether it is sound
  $ varve check history.jsonl                   whether a run kept its promises
  $ varve torture                               crashes, power cuts, partitions, in under five minutes`,
    );
  const [name = ''] = args;
  const wanted = COMMANDS.has(name) ? [COMMANDS.get(name)!] : [...COMMANDS.values()];
  const commands = await Promise.all(wanted.map((load) => load()));
  for (const command of commands) {
    program.addCommand(command);
    guardSubcommands(command);
  }
  for (const command of [program, ...commands, ...commands.flatMap((each) => each.commands)]) {
    command.exitOverride();
    command.configureOutput({
      outputError: (text, write) => write(`varve: INVALID_CONFIG: ${oneLine(text.replace(/^error: /, ''))}\n`),
    });
  }
  await program.parseAsync(args, { from: 'user' });
}

/**
 * Only the code of the command that is run is loaded: a node brings much along, the benchmark and the simulator more, and whoever
 * asks for a status in a script should not wait for them. The list of commands, and a name that is none, take all.
 */
const COMMANDS: ReadonlyMap<string, () => Promise<Command>> = new Map([
  ['dev', async () => (await import('./dev-command.js')).devCommand()],
  ['produce', async () => (await import('./produce-command.js')).produceCommand()],
  ['consume', async () => (await import('./consume-command.js')).consumeCommand()],
  ['node', async () => (await import('./node-command.js')).nodeCommand()],
  ['format', async () => (await import('./format-command.js')).formatCommand()],
  ['status', async () => (await import('./status-command.js')).statusCommand()],
  ['topic', async () => (await import('./topic-command.js')).topicCommand()],
  ['partition', async () => (await import('./partition-command.js')).partitionCommand()],
  ['cluster', async () => (await import('./cluster-command.js')).clusterCommand()],
  ['inspect', async () => (await import('./inspect-command.js')).inspectCommand()],
  ['check', async () => (await import('./check-command.js')).checkCommand()],
  ['bench', async () => (await import('../../bench/cli.js')).benchCommand()],
  ['torture', async () => (await import('../../torture/cli.js')).tortureCommand()],
]);

/** A pipe takes 64 KiB at once; what its reader has not taken yet is still in this process. */
function written(stream: NodeJS.WriteStream): Promise<void> {
  return new Promise((resolve) => {
    if (stream.destroyed) resolve();
    else stream.write('', () => resolve());
  });
}

// Whoever read it may have gone (`head`, say), which ends no command that has other things to do.
process.stdout.on('error', (error: NodeJS.ErrnoException) => {
  if (error.code !== 'EPIPE') process.exitCode = 1;
});
process.stderr.on('error', () => {});

// A command that is done ends the process itself, below. Exit code 0 must not be what one that never got there says.
process.once('beforeExit', () => {
  process.stderr.write('varve: INVARIANT_BROKEN: the command is not done, and waits for something that cannot come\n');
  process.exitCode = 1;
});

main(process.argv.slice(2))
  .catch((error: unknown) => {
    // Commander has already said what is wrong.
    if (!(error instanceof CommanderError)) process.stderr.write(`${lineOf(error)}\n`);
    process.exitCode = exitCodeOf(error);
  })
  .then(() => Promise.all([written(process.stdout), written(process.stderr)]))
  // Open handles must not keep a finished command alive, but what is written must get out.
  .then(() => process.exit());
