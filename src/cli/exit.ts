/**
 * Exit codes: 0 success, 1 failure, 2 usage or configuration error. An error is one line on standard error, `varve: CODE:
 * message`.
 */
import { CommanderError } from 'commander';
import { VarveError } from '../errors/errors.js';
import { printable, printableLines } from '../input/terminal-text.js';

/** An error with an explicit exit code, for cases in which the error code does not determine it. */
export class ExitError extends Error {
  readonly exitCode: number;

  constructor(cause: Error, exitCode: number) {
    super(cause.message, { cause });
    this.exitCode = exitCode;
  }
}

const ASKED_WRONG = ['INVALID_CONFIG', 'INVALID_TOPIC', 'INVALID_ARGUMENT'];

export function exitCodeOf(error: unknown): number {
  if (error instanceof ExitError) return error.exitCode;
  // Commander also throws for --help and --version.
  if (error instanceof CommanderError) return error.exitCode === 0 ? 0 : 2;
  return error instanceof VarveError && ASKED_WRONG.includes(error.code) ? 2 : 1;
}

export function lineOf(error: unknown): string {
  if (error instanceof ExitError) return lineOf(error.cause);
  if (error instanceof VarveError) return `varve: ${error.code}: ${oneLine(error.message)}`;
  // Any other error is a bug, so print its stack.
  return `varve: ${printableLines(error instanceof Error ? (error.stack ?? error.message) : String(error))}`;
}

/** Formats a Commander error. Drops its copy of the invalid value, which the parsers of src/input already quote. */
export function usageLineOf(text: string): string {
  const message = text
    .replace(/^error: /, '')
    .replace(/^(option '[^']*') argument '.*' is invalid\. (?=(\w+: )?invalid )/s, '$1: ')
    .replace(/^command-argument value '.*' is invalid for (argument '[^']*')\. (?=(\w+: )?invalid )/s, '$1: ');
  return `varve: INVALID_CONFIG: ${oneLine(message)}`;
}

/** Escapes control characters, since messages quote untrusted text from paths, files and peers. */
function oneLine(text: string): string {
  return printable(
    text
      .split('\n')
      .map((line) => line.trim())
      .filter(Boolean)
      .join(' '),
  );
}
