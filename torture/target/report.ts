/** The printed report of a run on a target. */
import { duration, whole } from '../../harness/report/format.js';
import { printableLines } from '../../src/input/terminal-text.js';
import { headline, PASSED } from '../outcome/outcome.js';
import { happeningsOf } from '../processes/report.js';
import type { TargetReport } from './options.js';

export function targetText(report: TargetReport): string {
  const { setting, seed, replay, tookMs, acknowledged, lost, happened, skipped, folder, failure } = report;
  const losses =
    lost === undefined ? '' : `, ${whole(lost)} lost${lost > 0 && !failure ? ' as the setting permits' : ''}`;
  const skippedFor = (reason: string): string[] =>
    skipped.filter((one) => one.reason === reason).map(({ fault }) => fault);
  const summary = [
    `setting ${setting}, seed ${seed}: ${whole(acknowledged)} records acknowledged${losses}`,
    `in ${duration(tookMs / 1000)}: ${happeningsOf(happened)}`,
    ...new Set(skipped.map(({ reason }) => `skipped ${skippedFor(reason).join(', ')}: ${reason}`)),
    ...(folder === undefined ? [] : [`saved in ${folder}: timeline.html, history.jsonl, logs and data`]),
  ];
  if (failure === undefined) return printableLines([...summary, PASSED].join('\n'));
  const advice = '         the seed fixes the faults but not the timing: add --repeat 20 to run it until it fails';
  return printableLines(
    [headline(failure.kind), `replay   ${replay}`, advice, '', failure.message, '', ...summary].join('\n'),
  );
}
