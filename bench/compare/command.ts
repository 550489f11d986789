/** `varve bench compare`: compares two results, with a regression gate for scripts. */
import { Command } from 'commander';
import { VarveError } from '../../src/errors/errors.js';
import { printableLines, quoted } from '../../src/input/terminal-text.js';
import { ratio } from '../../harness/report/format.js';
import { plainTable } from '../../harness/report/table.js';
import { type Comparison, comparedName, compareResults, type Verdict } from './compare-results.js';
import { EXIT_CANNOT_TELL, EXIT_SLOWER } from './gate.js';
import { readResult } from '../result/read-result.js';
import { checkSameWork, otherDifferences } from './same-work.js';
import { named, parseNumber } from '../../src/input/values.js';

export function compareCommand(): Command {
  return new Command('compare')
    .description('compare two results, and fail if the second is slower')
    .argument('<base>', 'result.json or report.html of the reference run')
    .argument('<new>', 'the same of the new run')
    .option('--tolerance <percent>', 'the largest slowdown that is not a regression', '10')
    .option('--json', 'print the comparison as JSON')
    .addHelpText(
      'after',
      `
Throughput is compared relative to each run's own baseline, so the runs may be hours apart.

  $ varve bench --json base.json && git switch my-change && varve bench --json new.json
  $ varve bench compare base.json new.json

Exit code: 0 nothing is slower beyond the tolerance; 1 something is; 2 the files
cannot be compared; 3 cannot tell, since the rounds are too few or too noisy.`,
    )
    .action((base: string, next: string, flags: { readonly tolerance: string; readonly json?: boolean }) => {
      const before = readResult(base);
      const after = readResult(next);
      checkSameWork(before, after);
      const comparison = compareResults(before, after, toleranceOf(flags.tolerance));
      const differences = otherDifferences(before, after);
      const text = flags.json
        ? JSON.stringify({ ...comparison, differences }, null, 1)
        : comparisonText(comparison, differences);
      process.stdout.write(`${text}\n`);
      if (comparison.regressions.length > 0) process.exitCode = EXIT_SLOWER;
      else if (comparison.undecided.length > 0) process.exitCode = EXIT_CANNOT_TELL;
    });
}

/** Parses a tolerance: `10` and `10%` both give 0.1. */
export function toleranceOf(text: string): number {
  const percent = named('--tolerance', () => parseNumber(text.replace(/%\s*$/, '')));
  if (percent < 100) return percent / 100;
  throw new VarveError(
    'INVALID_CONFIG',
    `--tolerance: invalid percentage ${quoted(text)}: expected a number below 100`,
  );
}

export function comparisonText(
  { cells, all, unmatched, regressions, undecided }: Comparison,
  differences: readonly string[],
): string {
  const rows = cells.map((cell) => {
    const { ratio: value, interval, chance, verdict, isLinkFull } = cell;
    const name = comparedName(cell);
    const between = Number.isFinite(interval.high) ? `${ratio(interval.low)}–${ratio(interval.high)}` : 'unknown';
    const pValue = between === 'unknown' ? between : chance < 0.001 ? '< 0.001' : chance.toFixed(3);
    return [
      isLinkFull ? `${name} *` : name,
      undecided.includes(name) ? 'cannot tell' : verdictText(verdict),
      ratio(value),
      between,
      pValue,
    ];
  });
  rows.push(['all together', verdictText(all.verdict), ratio(all.ratio), '', '']);
  const told = cells.filter(({ verdict }) => verdict !== 'not distinguishable').length;
  const lines = [
    plainTable([['setting', 'verdict', 'new ÷ base', '95 % interval', 'p-value'], ...rows], 2),
    '',
    `${told} of ${cells.length} settings differ by more than noise.`,
  ];
  if (cells.some(({ isLinkFull }) => isLinkFull))
    lines.push('* Both runs filled the emulated link, which hides a slowdown within their headroom.');
  if (unmatched.length > 0) lines.push(`Only one of the runs has: ${unmatched.join(', ')}.`);
  if (differences.length > 0) lines.push(`The environments differ. ${differences.join('; ')}.`);
  if (regressions.length > 0) lines.push(`REGRESSION: ${regressions.join(', ').replace('all cells', 'all settings')}.`);
  else if (undecided.length === 0) lines.push('No regression.');
  else
    lines.push(
      `Cannot tell: ${undecided.length} of ${cells.length} settings have too few rounds for their noise. Repeat both runs on an idle machine with --preset headline, or use "varve bench ab".`,
    );
  return printableLines(lines.join('\n'));
}

function verdictText(verdict: Verdict): string {
  return verdict === 'not distinguishable' ? 'not statistically significant' : verdict;
}
