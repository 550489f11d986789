/** Adapts the parsers of this folder to commander, which names the flag in the error. */
import { InvalidArgumentError } from 'commander';
import { VarveError } from '../errors/errors.js';
import { parseInteger } from './values.js';

/** A parser for `.option()` or `.argument()`. `previous` is the earlier value of a repeated flag. */
export function argument<T>(parse: (text: string, previous?: unknown) => T): (text: string, previous?: unknown) => T {
  return (text, previous) => {
    try {
      return parse(text, previous);
    } catch (error) {
      if (error instanceof VarveError && error.code === 'INVALID_CONFIG') throw new InvalidArgumentError(error.message);
      throw error;
    }
  };
}

export function integerArgument(min: number, max: number = Number.MAX_SAFE_INTEGER): (text: string) => number {
  return argument((text) => parseInteger(text, [min, max]));
}
