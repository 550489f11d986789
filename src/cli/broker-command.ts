/** Shared code of the commands that talk to a running cluster. */
import { type Command, Option } from 'commander';
import { Admin } from '../client/admin/admin.js';
import type { ResetGroupOptions } from '../client/admin/groups.js';
import { VarveError } from '../errors/errors.js';
import { formatAddress, parseBrokers } from '../input/address.js';
import { argument, integerArgument } from '../input/argument.js';
import { lineOf } from './exit.js';
import { printableLines, shellWord } from '../input/terminal-text.js';
import { invalidValue, parseInteger, parseList, parseSize } from '../input/values.js';
import { type TlsFlags, tlsArguments, tlsOf, withTls } from './tls-flags.js';

export interface BrokerFlags extends TlsFlags {
  readonly broker: readonly string[];
  readonly json?: boolean;
}

/** The first node of `varve dev`. */
const DEFAULT_BROKER = '127.0.0.1:9101';

/** An empty VARVE_BROKERS is an error: a script that meant another cluster must not reach the default one. */
export function brokerOption(description: string): Option {
  return new Option('--broker <host:port,…>', description)
    .env('VARVE_BROKERS')
    .default([DEFAULT_BROKER], DEFAULT_BROKER)
    .argParser(argument((text) => parseBrokers(text).map(formatAddress)));
}

export function withBroker(command: Command): Command {
  command.addOption(brokerOption('bootstrap servers')).option('--json', 'print JSON instead of text');
  return withTls(command);
}

export const nodeId = integerArgument(1, 9_999_999_999);
export const partitionIndex = integerArgument(0, 999_999_999);

export const POSITIONS = 'earliest, latest, an offset, or a time such as 2026-01-31T12:00Z';

export const position = argument((text): ResetGroupOptions['to'] => {
  const word = text.trim().toLowerCase();
  if (word === 'earliest' || word === 'latest') return word;
  if (/^\d[^-/:]*$/.test(word)) return parseInteger(text);
  const time = Date.parse(text);
  if (/^\d{4}-/.test(text) && !Number.isNaN(time)) return { time };
  const hint = /^-\d+$/.test(word) ? `. For the last records, use varve consume --last ${word.slice(1)}` : '';
  throw invalidValue('position', text, POSITIONS + hint);
});

/** Flags of the commands that copy partitions to other nodes. */
export interface MoveFlags extends BrokerFlags {
  readonly throttle?: number;
}

export function withThrottle(command: Command): Command {
  return command.option(
    '--throttle <size>',
    'limit the copy rate, in bytes per second, such as 20MiB',
    argument((text) => parseSize(text)),
  );
}

export function nodeIds(text: string): number[] {
  return argument(parseList)(text).map((item) => nodeId(item));
}

export async function withAdmin<T>(flags: BrokerFlags, action: (admin: Admin) => Promise<T>): Promise<T> {
  const admin = new Admin({ brokers: flags.broker, ...tlsOf(flags) });
  try {
    return await action(admin);
  } finally {
    await admin.close();
  }
}

/** Like `withAdmin`, but tells the user what to check if it fails. */
export async function ask<T>(flags: BrokerFlags, question: (admin: Admin) => Promise<T>): Promise<T> {
  void tellIfNobodyAnswers(flags);
  try {
    return await withAdmin(flags, question);
  } catch (error) {
    throw error instanceof VarveError ? explained(error, flags) : error;
  }
}

/** Warns at once if no broker answers, since the client's 30 s of retries would look like a hang. */
export async function tellIfNobodyAnswers(flags: BrokerFlags): Promise<void> {
  try {
    await withAdmin(flags, (admin) => admin.metadata());
  } catch (error) {
    if (!(error instanceof VarveError) || error.code !== 'CONNECTION_LOST') return;
    process.stderr.write(`${lineOf(explained(error))} Retrying …\n`);
  }
}

/** Adds troubleshooting advice to an error, with commands that can be pasted. */
export function explained(error: VarveError, flags?: BrokerFlags): VarveError {
  const advised = flags === undefined ? error.message : withBrokerFlag(error.message, flags);
  const stop = advised.endsWith('?') ? '' : '.';
  const question = nobodyAnswered(error) ? `${stop} Is the node running, and is this its --listen address?` : '';
  return new VarveError(error.code, `${advised}${question}`, { cause: error });
}

/** Whether an error means that no node answered. That includes a timeout after failed connection attempts. */
function nobodyAnswered({ code, cause }: VarveError): boolean {
  return code === 'CONNECTION_LOST' || (code === 'TIMEOUT' && cause instanceof VarveError && nobodyAnswered(cause));
}

/** Adds --broker and the TLS flags to the commands that a message suggests. */
export function withBrokerFlag(text: string, flags: BrokerFlags): string {
  const how = connectionArguments(flags);
  return text.replaceAll(
    /"(varve (?:partition|node|topic|cluster(?= replicate| balance)) [^"]+)"/g,
    (_, command: string) => `"${command} ${how}"`,
  );
}

/** The flags with which another command reaches the same cluster. */
export function connectionArguments(flags: BrokerFlags): string {
  return `--broker ${shellWord(flags.broker.join(','))}${tlsArguments(flags)}`;
}

/** Text or JSON on standard output, with control characters escaped. */
export function print(value: unknown): void {
  process.stdout.write(`${printableLines(typeof value === 'string' ? value : JSON.stringify(value))}\n`);
}
