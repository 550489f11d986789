/** Looks for the numbers that a run printed in its CSV and its JSON. */
import type { BenchResult } from '../../bench/result/result.js';

const UNITS = { '': 1, k: 1e3, M: 1e6 };

/** The numbers in the rows of the tables, each with the error that its rounding allows. */
function printedNumbers(screen: string) {
  const rows =
    screen.match(/^(?:(?:all|1|0) +(?:sync|async|none)|acks=\S+ \w+ {2}|\d+ (?:record|KiB) {2}|\d+ ms, .*? {2}).*/gm) ??
    [];
  return rows.flatMap((row) => {
    // The settings that name a row, and the name of a limit, are no figures.
    const figures = row
      .replace(/^(?:(?:all|1|0) +\w+(?: +(?:1|16k|256k) +(?:none|lz4|zstd))?|acks=\S+|\d+ ms, .*? {2})/, '')
      .replace(/\d+ (?:record|KiB|[GM]bit\/s)|(?<!\()last \d+ ms|lz4/g, '')
      .replaceAll('\u202f', '');
    return [...figures.matchAll(/(\d+(?:\.(\d+))?)([kM]?)/g)].map(([text, digits, decimals = '', unit]) => ({
      text: `${text} in "${row}"`,
      value: Number(digits) * UNITS[unit],
      error: 0.5001 * 10 ** -decimals.length * UNITS[unit],
    }));
  });
}

/** @returns the numbers of the screen's tables that the CSV or the JSON's list lacks */
export function figuresMissing(
  screen: string,
  csv: string,
  { measurements }: Pick<BenchResult, 'measurements'>,
): string[] {
  const printed = printedNumbers(screen);
  if (printed.length === 0) throw new Error(`no table in: ${screen}`);
  const inCsv = csv.split(/[,\r\n]+/).map(Number);
  const inJson = measurements!
    .flatMap(({ rounds, overall = {} }) => [overall, ...rounds.map(({ metrics }) => metrics)])
    .flatMap(Object.values);
  return printed
    .filter(({ value, error }) => ![inCsv, inJson].every((all) => all.some((one) => Math.abs(one - value) <= error)))
    .map(({ text }) => text);
}
