/** Argument parsing and process exit, shared by `varve` and by brokers built on the library. */
import { isDeepStrictEqual } from 'node:util';
import { type Command, CommanderError, type Option } from 'commander';
import { parsePath } from '../input/values.js';
import { exitCodeOf, lineOf, usageLineOf } from './exit.js';
import { errorPriority } from './systemd.js';

/** Reports a failure on standard error and in `process.exitCode`, and never rejects. */
export async function runCommandLine(build: () => Command | Promise<Command>, args: readonly string[]): Promise<void> {
  try {
    const program = await build();
    configure(program);
    await program.parseAsync(args, { from: 'user' });
  } catch (error) {
    // Commander prints its own errors.
    if (!(error instanceof CommanderError)) process.stderr.write(`${errorPriority()}${lineOf(error)}\n`);
    process.exitCode = exitCodeOf(error);
  }
}

/** Flags and arguments with these placeholders are paths. */
const PATH_PLACEHOLDER = /<(file|folder|directory|path|history|scenario|base|new)>/;

/** Applies the rules common to all commands: the form of usage errors, repeated flags, and `~` in paths. */
function configure(command: Command): void {
  command.exitOverride();
  command.configureOutput({
    outputError: (text, write) => write(`${usageLineOf(text)}${argumentHint(command, text)}\n`),
  });
  for (const option of command.options) {
    if (option.parseArg === undefined && PATH_PLACEHOLDER.test(option.flags)) option.argParser(parsePath);
    if (option.required || option.optional) warnOfRepeats(command, option);
  }
  for (const each of command.registeredArguments) {
    if (each.parseArg === undefined && PATH_PLACEHOLDER.test(`<${each.name()}>`)) each.argParser(parsePath);
  }
  command.commands.forEach(configure);
}

/** Kafka's tools take `--topic orders` where these commands take an argument. */
function argumentHint(command: Command, error: string): string {
  const [, flag] = /unknown option '--([\w-]+)/.exec(error) ?? [];
  const isArgument = command.registeredArguments.some((each) => [flag, `${flag}s`].includes(each.name()));
  return isArgument ? `. Give the ${flag} without a flag: ${command.createHelp().commandUsage(command)}` : '';
}

/**
 * Warns of a repeated flag. The last value wins, which scripts use to override their defaults. The warning shows no value, since that may
 * be a secret.
 */
function warnOfRepeats(command: Command, option: Option): void {
  let previous: unknown;
  command.on(`option:${option.name()}`, () => {
    const value: unknown = command.getOptionValue(option.attributeName());
    const kept = Array.isArray(value) && Array.isArray(previous) ? value.slice(0, previous.length) : value;
    if (previous !== undefined && !isDeepStrictEqual(kept, previous)) {
      const advice = Array.isArray(value) ? '; separate several with commas' : '';
      process.stderr.write(
        `warning: ${option.long} is given more than once, and only its last value counts${advice}\n`,
      );
    }
    previous = value;
  });
}

/** Runs a command on the arguments of the process, and then ends the process. */
export async function runAsProcess(run: (args: readonly string[]) => Promise<void>): Promise<never> {
  // AWS's client would print a paragraph about its future releases into a node's JSON log.
  process.env['AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED'] ??= 'true';
  // A closed pipe (`| head`) must not stop a command that has other work to do.
  process.stdout.on('error', (error: NodeJS.ErrnoException) => {
    if (error.code !== 'EPIPE') process.exitCode = 1;
  });
  process.stderr.on('error', () => {});

  // A finished command exits explicitly, below. One that stalls must not exit with 0.
  process.once('beforeExit', () => {
    process.stderr.write('varve: INVARIANT_BROKEN: the event loop is empty, but the command has not finished\n');
    process.exitCode = 1;
  });

  await run(process.argv.slice(2));
  // Flush the output and exit explicitly, so that open handles do not keep a finished command alive.
  await Promise.all([written(process.stdout), written(process.stderr)]);
  process.exit();
}

/** Resolves when a stream is flushed. A pipe holds only 64 KiB, and the rest stays buffered in this process. */
function written(stream: NodeJS.WriteStream): Promise<void> {
  return new Promise((resolve) => {
    if (stream.destroyed) resolve();
    else stream.write('', () => resolve());
  });
}
