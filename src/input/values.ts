/**
 * The parsers for typed values, shared by every flag and file. Each takes the text as typed, ignores surrounding
 * whitespace, and throws VarveError INVALID_CONFIG with the value and the expected form. The caller adds the place: see
 * `named` and argument.ts.
 */
import { homedir } from 'node:os';
import { VarveError } from '../errors/errors.js';
import { invalidValue } from './quantities.js';

export * from './quantities.js';

/** Runs `parse`, and puts the name of the flag or key before the message of its error. */
export function named<T>(name: string, parse: () => T): T {
  try {
    return parse();
  } catch (error) {
    if (!(error instanceof VarveError)) throw error;
    throw new VarveError(error.code, `${name}: ${error.message}`, { cause: error });
  }
}

/** Parses an acks setting: `0`, `1`, or `all` in any case; `-1` is Kafka's other name for `all`. */
export function parseAcks(text: string): 0 | 1 | 'all' {
  const acks = text.trim().toLowerCase();
  if (acks === 'all' || acks === '-1') return 'all';
  if (acks === '0' || acks === '1') return Number(acks) as 0 | 1;
  throw invalidValue('acks', text, '0, 1 or all (-1)');
}

/** Parses a boolean: `true`, `yes`, `on` and their opposites, in any case. */
export function parseBoolean(text: string): boolean {
  const word = text.trim().toLowerCase();
  if (['true', 'yes', 'on'].includes(word)) return true;
  if (['false', 'no', 'off'].includes(word)) return false;
  throw invalidValue('value', text, 'true or false');
}

/** Parses one of `choices`, ignoring case. */
export function parseChoice<T extends string>(text: string, choices: readonly T[]): T {
  const choice = choices.find((each) => each.toLowerCase() === text.trim().toLowerCase());
  if (choice !== undefined) return choice;
  throw invalidValue('value', text, `one of ${choices.join(', ')}`);
}

/** Items separated by commas, trimmed. A trailing comma is ignored; any other empty item is an error. */
export function parseList(text: string): string[] {
  const items = text.split(',').map((item) => item.trim());
  if (items.length > 1 && items.at(-1) === '') items.pop();
  if (items.includes('')) throw invalidValue('list', text, 'items separated by commas, none of them empty');
  return items;
}

/** Expands a leading `~` or `~/` to the home directory. Shells do not expand it in quotes or in `--flag=~/x`, and YAML never does. */
export function parsePath(text: string): string {
  return text.replace(/^~(?=\/|$)/, () => homedir());
}
