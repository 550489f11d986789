/** The type and the valid values of one Kafka config. Values are text, in the form in which Kafka reports them. */
import { KafkaError } from '../protocol/errors.js';

/** The config type codes of DescribeConfigs (KIP-569). */
export const CONFIG_TYPES = { boolean: 1, string: 2, int: 3, long: 5, double: 6, list: 7 } as const;

export const INT_MAX: number = 2 ** 31 - 1;
export const LONG_MAX: bigint = 2n ** 63n - 1n;

export interface ConfigDefinition {
  readonly type: keyof typeof CONFIG_TYPES;
  readonly default: string;
  /** Describes the valid values, for error messages. */
  readonly expected: string;
  /** The canonical form of trimmed text; undefined if it is invalid. */
  parse(text: string): string | undefined;
}

export type ConfigTable = ReadonlyMap<string, ConfigDefinition>;
export type ConfigValues = ReadonlyMap<string, string>;

export function int(value: number, min: number, max: number = INT_MAX): ConfigDefinition {
  return { ...integer(BigInt(value), BigInt(min), BigInt(max)), type: 'int' };
}

export function long(value: number | bigint, min: number | bigint = -LONG_MAX - 1n): ConfigDefinition {
  return { ...integer(BigInt(value), BigInt(min), LONG_MAX), type: 'long' };
}

function integer(value: bigint, min: bigint, max: bigint): Omit<ConfigDefinition, 'type'> {
  return {
    default: String(value),
    expected: `an integer from ${min} to ${max}`,
    parse(text) {
      if (!/^[+-]?\d{1,40}$/.test(text)) return undefined;
      const number = BigInt(text);
      return number >= min && number <= max ? String(number) : undefined;
    },
  };
}

export function ratio(value: number): ConfigDefinition {
  return {
    type: 'double',
    default: String(value),
    expected: 'a number from 0 to 1',
    parse(text) {
      const number = text.length < 100 && /^[+-]?[\d.]+(e[+-]?\d+)?$/i.test(text) ? Number(text) : Number.NaN;
      if (!(number >= 0 && number <= 1)) return undefined;
      return Number.isInteger(number) ? number.toFixed(1) : String(number);
    },
  };
}

export function boolean(value: boolean): ConfigDefinition {
  return {
    type: 'boolean',
    default: String(value),
    expected: 'true or false',
    parse: (text) => (/^(true|false)$/i.test(text) ? text.toLowerCase() : undefined),
  };
}

/** Defines a config with a fixed set of values, of which the first is the default. */
export function choice(...choices: readonly string[]): ConfigDefinition {
  return {
    type: 'string',
    default: choices[0]!,
    expected: `one of ${choices.join(', ')}`,
    parse: (text) => (choices.includes(text) ? text : undefined),
  };
}

export function list(value: string, item: RegExp, expected: string): ConfigDefinition {
  return {
    type: 'list',
    default: value,
    expected,
    parse(text) {
      const items = [...new Set(itemsOf(text))];
      return items.every((each) => item.test(each)) ? items.join(',') : undefined;
    },
  };
}

export function itemsOf(text: string): string[] {
  return text.trim() === '' ? [] : text.split(',').map((item) => item.trim());
}

/** @returns the canonical value; @throws KafkaError INVALID_CONFIG */
export function parseConfig(name: string, definition: ConfigDefinition, text: string): string {
  const value = definition.parse(text.trim());
  if (value !== undefined) return value;
  throw new KafkaError(
    'INVALID_CONFIG',
    `Invalid value ${excerpt(text)} for configuration ${name}: expected ${definition.expected}`,
  );
}

/** Shortens a client's text for an error message. */
export function excerpt(text: string): string {
  return text.length > 255 ? `${text.slice(0, 255)}...` : text;
}
