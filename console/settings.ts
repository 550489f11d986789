/** Formats and parses settings. The displayed form is valid input, and the command line's parsers read it. */
import { parseDuration, parseInteger, parseNumber, parseSize } from '../src/input/quantities.js';

export type Quantity = 'duration' | 'size' | 'rate' | 'count' | 'ratio';

const NO_LIMIT = 'no limit';
const ANY = [Number.MIN_SAFE_INTEGER, Number.MAX_SAFE_INTEGER] as const;
const DURATIONS = { day: 86_400_000, hour: 3_600_000, minute: 60_000, second: 1000 };
const EXAMPLES = { duration: '7 days', size: '500 MiB', rate: '10 MiB/s' };
const SIZES = { TiB: 2 ** 40, GiB: 2 ** 30, MiB: 2 ** 20, KiB: 2 ** 10 };

/** The kind of quantity that a setting holds. By Varve's convention, a setting's name ends with its unit. */
export function quantityOf(name: string): Quantity | undefined {
  return name.endsWith('Ms') ? 'duration' : name.endsWith('Bytes') ? 'size' : undefined;
}

/** Formats a setting's value in the largest unit that loses no precision. */
export function written(value: unknown, quantity?: Quantity): string {
  if (Array.isArray(value)) return value.map((each) => written(each, quantity)).join(', ');
  if (typeof value !== 'number') return typeof value === 'string' ? value : (JSON.stringify(value) ?? '');
  if (quantity === undefined || quantity === 'count' || quantity === 'ratio') return String(value);
  if (value === -1) return NO_LIMIT;
  const isTime = quantity === 'duration';
  const units = Object.entries(isTime ? DURATIONS : SIZES);
  const [unit, size] = units.find(([, each]) => value > 0 && value % each === 0) ?? [isTime ? 'ms' : 'bytes', 1];
  const ending = quantity === 'rate' ? '/s' : unit in DURATIONS && value !== size ? 's' : '';
  return `${value / size} ${unit}${ending}`;
}

/** Parses a quantity; the node checks its range. @throws Error that describes the expected format */
export function parseQuantity(text: string, quantity: Quantity): number {
  if (quantity === 'count') return parseInteger(text, ANY);
  if (quantity === 'ratio') return parseNumber(text, [0, 1]);
  // A user who types 7 into a field that read "36 hours" does not mean 7 ms.
  if (!/[a-z]/i.test(text) && !['0', '-1'].includes(text.trim()))
    throw new Error(`give a unit, as in “${EXAMPLES[quantity]}”`);
  if (quantity === 'rate') return parseSize(text.replace(/\/s\s*$/, ''));
  if ([NO_LIMIT, 'unlimited', 'forever'].includes(text.trim().toLowerCase())) return -1;
  return quantity === 'size' ? parseSize(text, ANY) : parseDuration(text, 'ms', ANY);
}
