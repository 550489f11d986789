/** The parsers of values.ts for numbers, sizes and durations. The console uses them too, so they import nothing of Node.js. */
import { VarveError } from '../errors/errors.js';
import { quoted } from './terminal-text.js';

/** Inclusive bounds. */
export type Bounds = readonly [min: number, max: number];

const NON_NEGATIVE: Bounds = [0, Number.MAX_SAFE_INTEGER];

/** The error of every parser: `invalid size "16x": expected …`. */
export function invalidValue(kind: string, text: string, expected: string): VarveError {
  return new VarveError('INVALID_CONFIG', `invalid ${kind} ${quoted(text)}: expected ${expected}`);
}

function describeBounds([min, max]: Bounds, format: (value: number) => string = String): string {
  return max >= Number.MAX_SAFE_INTEGER ? `at least ${format(min)}` : `${format(min)} to ${format(max)}`;
}

function isWithin(value: number, [min, max]: Bounds): boolean {
  return value >= min && value <= max;
}

/** Strips underscores, as in `1_000_000`. Points and commas are ambiguous, so they are not thousands separators. */
function withoutGrouping(text: string): string {
  return text.trim().replaceAll(/(?<=\d)_(?=\d)/g, '');
}

/** Matches `42`, `1e6` or `0x2a`, but not `1.000`, which means 1 in some locales and 1000 in others. */
const INTEGER = /^([+-]?\d+(e\d+)?|0x[\da-f]+)$/i;

/** `20k` or `1.5M`, in powers of 1000 as reports print counts; otherwise NaN. A lone `m` is left out: it may mean minutes. */
function scaledCount(text: string): number {
  const [, amount, prefix] = /^(-?\d+(?:\.\d+)?)\s*([kKM])$/.exec(text) ?? [];
  return Number(`${amount}e${prefix === 'M' ? 6 : 3}`);
}

/** `42`, `1_000`, `1e6`, `0x2a`, `20k` or `1.5M`. */
export function parseInteger(text: string, bounds: Bounds = NON_NEGATIVE): number {
  const digits = withoutGrouping(text);
  const value = INTEGER.test(digits) ? Number(digits) : scaledCount(digits);
  if (Number.isSafeInteger(value) && isWithin(value, bounds)) return value;
  throw invalidValue('value', text, `an integer, ${describeBounds(bounds)}`);
}

/** A number with an optional decimal point. */
export function parseNumber(text: string, bounds: Bounds = NON_NEGATIVE): number {
  const digits = withoutGrouping(text);
  const value = digits === '' || Number.isNaN(Number(digits)) ? scaledCount(digits) : Number(digits);
  if (isWithin(value, bounds)) return value;
  throw invalidValue('value', text, `a number, ${describeBounds(bounds)}`);
}

const SIZE_PREFIXES = ['', 'k', 'm', 'g', 't'];

/**
 * Bytes: `100`, `16k`, `16KB`, `16KiB`, `1.5m`, `2Gi`, in any case. Every unit is a power of 1024, `KB` and `MB` too, as
 * in nginx and PostgreSQL. A fraction needs a unit and is rounded to whole bytes.
 */
export function parseSize(text: string, bounds: Bounds = NON_NEGATIVE): number {
  const size = withoutGrouping(text).toLowerCase();
  const [, amount = INTEGER.exec(size)?.[0], prefix = ''] =
    /^(-?\d+(?:\.\d+)?|\.\d+)\s*(?:([kmgt])i?)?(?:b|bytes?)?$/.exec(size) ?? [];
  if (amount === undefined || (prefix === '' && amount.includes('.'))) {
    throw invalidValue('size', text, 'bytes or a number with a unit, such as 4096, 16KiB or 1.5MiB');
  }
  const bytes = Math.round(Number(amount) * 1024 ** SIZE_PREFIXES.indexOf(prefix));
  if (Number.isSafeInteger(bytes) && isWithin(bytes, bounds)) return bytes;
  throw invalidValue('size', text, describeBounds(bounds, formatSize));
}

function formatSize(bytes: number): string {
  const power = SIZE_PREFIXES.findLastIndex((_, each) => bytes % 1024 ** each === 0);
  return bytes <= 0 || power <= 0 ? String(bytes) : `${bytes / 1024 ** power}${SIZE_PREFIXES[power]!.toUpperCase()}iB`;
}

/** Duration units. A lone `M` is not accepted, since it could mean minutes, months or millions. */
const DURATION_UNITS: readonly (readonly [RegExp, number])[] = [
  [/^(ms|msecs?|millis|milliseconds?)$/i, 1],
  [/^(s|secs?|seconds?)$/i, 1000],
  [/^m$/, 60_000],
  [/^(mins?|minutes?)$/i, 60_000],
  [/^(h|hrs?|hours?)$/i, 3_600_000],
  [/^(d|days?)$/i, 86_400_000],
  [/^(w|weeks?)$/i, 604_800_000],
];

/**
 * Parses a duration: `500ms`, `90s`, `1.5m`, `1h30m`, `7d`, `2 weeks`.
 * @param unit the unit of a bare number, of `bounds` and of the result. With 'ms', the result must be an integer.
 */
export function parseDuration(text: string, unit: 'ms' | 's', bounds: Bounds = NON_NEGATIVE): number {
  const duration = withoutGrouping(text);
  const isBare = unit === 'ms' ? INTEGER.test(duration) : duration !== '' && !Number.isNaN(Number(duration));
  // Round to 15 digits to remove floating-point error: 1.1 × 1000 is 1100.0000000000002.
  const value = isBare ? Number(duration) : Number((sumOfParts(duration) / (unit === 's' ? 1000 : 1)).toPrecision(15));
  if (Number.isNaN(value)) {
    const bare = unit === 's' ? 'seconds' : 'milliseconds';
    throw invalidValue('duration', text, `${bare} or a number with a unit, such as 500ms, 90s, 1.5m, 2h or 7d`);
  }
  if (unit === 'ms' && !Number.isInteger(value)) throw invalidValue('duration', text, 'whole milliseconds');
  if (isWithin(value, bounds)) return value;
  throw invalidValue(
    'duration',
    text,
    describeBounds(bounds, (bound) => (bound > 0 ? `${bound}${unit}` : String(bound))),
  );
}

/** Milliseconds, or NaN unless the whole text is made of amounts with units. */
function sumOfParts(duration: string): number {
  let ms = 0;
  let parsed = 0;
  for (const [part, amount, name] of duration.matchAll(/(\d+(?:\.\d+)?|\.\d+)\s*([a-z]+)\s*/giy)) {
    ms += Number(amount) * (DURATION_UNITS.find(([pattern]) => pattern.test(name!))?.[1] ?? Number.NaN);
    parsed += part.length;
  }
  return parsed > 0 && parsed === duration.length ? ms : Number.NaN;
}
