/** The printed report of a run on a target. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { duration, whole } from '../../harness/report/format.js';
import { printableLines } from '../../src/input/terminal-text.js';
import { happeningsOf } from '../processes/report.js';
import type { TargetReport } from './options.js';
import { verdictOf } from './verdict.js';

function byReason(label: string, faults: TargetReport['skipped']): string[] {
  return [...new Set(faults.map(({ reason }) => reason))].map((reason) => {
    const names = new Set(faults.filter((one) => one.reason === reason).map(({ fault }) => fault));
    return `${label} ${[...names].join(', ')}: ${reason}`;
  });
}

/**
 * The report's text for the terminal. If the run has passed, the list of what it did not try is only counted there, and the full report
 * goes to a file in `out`.
 */
export function filedText(report: TargetReport, out: string): string {
  if (verdictOf(report).exitCode !== 0 || !report.notTried?.length) return targetText(report);
  // The file goes beside the run's folder, not into it, since that folder may hold the evidence of an earlier failure with the same seed.
  const file = join(out, `target-${report.setting}-${report.seed}.txt`);
  try {
    mkdirSync(out, { recursive: true });
    writeFileSync(file, `${targetText(report)}\n`);
  } catch (error) {
    const warning = `cannot write ${file}: ${(error as Error).message}`;
    return targetText({ ...report, warnings: [...(report.warnings ?? []), warning] });
  }
  const { length } = report.notTried;
  return targetText({ ...report, notTried: [`${length} omission${length === 1 ? '' : 's'}, listed in ${file}`] });
}

export function targetText(report: TargetReport): string {
  const { setting, seed, replay, tookMs, acknowledged, lost, happened, skipped, folder, failure } = report;
  const { inconclusive = [], notTried = [], warnings = [], findings = [] } = report;
  // `lost` counts only what the reads under load have missed. So "0 lost" is left out if a finding, such as a crash state, reports a loss.
  const isLossReported = [...findings.map(({ message }) => message), ...warnings].some((text) => /\blost\b/.test(text));
  const losses =
    lost === undefined || (lost === 0 && (isLossReported || failure?.kind === 'correctness'))
      ? ''
      : `, ${whole(lost)} lost${lost > 0 && !failure && findings.length === 0 ? ' as the setting permits' : ''}`;
  const accepted = findings.filter(({ isAccepted }) => isAccepted);
  const sites = Object.entries(report.sites ?? {}).map(
    ([effect, { covered, total }]) => `${covered} of ${total} ${effect}`,
  );
  const summary = [
    `setting ${setting}, seed ${seed}: ${whole(acknowledged)} records acknowledged${losses}`,
    `in ${duration(tookMs / 1000)}: ${happeningsOf(happened)}`,
    ...(failure || sites.length === 0 ? [] : [`call sites: ${sites.join(', ')}`]),
    ...byReason(
      'skipped',
      skipped.filter((one) => !inconclusive.some(({ fault, reason }) => fault === one.fault && reason === one.reason)),
    ),
    ...(failure ? [] : notTried.map((what) => `not tried: ${what}`)),
    ...warnings.map((warning) => `warning: ${warning}`),
    ...accepted.map(({ name, message }) => `accepted ${name}: ${message.split('\n')[0]}`),
    ...byReason('inconclusive', inconclusive),
    ...(folder === undefined ? [] : [`saved in ${folder}`]),
  ];
  const { line } = verdictOf(report);
  if (failure === undefined) return printableLines([...summary, line].join('\n'));
  const advice = '         the seed fixes the faults but not the timing: add --repeat 20 to run it until it fails';
  return printableLines([line, `replay   ${replay}`, advice, '', failure.message, '', ...summary].join('\n'));
}
