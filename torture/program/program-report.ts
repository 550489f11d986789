/** The result of `varve torture run`, and its text. */
import { duration } from '../../harness/report/format.js';
import { printableLines } from '../../src/input/terminal-text.js';
import { happeningsOf } from '../processes/report.js';
import { listed } from '../states/omissions.js';
import type { TargetReport } from '../target/options.js';
import { verdictOf } from '../target/verdict.js';
import type { ProgramPlan } from './program-plan.js';

export type Outcome = 'passed' | 'failed' | 'inconclusive' | 'not tested';

export interface ProgramReport
  extends Pick<TargetReport, 'tookMs' | 'happened' | 'failure' | 'folder'>,
    Required<Pick<TargetReport, 'inconclusive' | 'notTried' | 'warnings' | 'concessions' | 'findings'>> {
  readonly atomicity: Outcome;
  readonly durability: Outcome;
  /** Without a check, the files that had to be old or new, and those that were left out, with the reason. */
  readonly judged: readonly string[];
  readonly unjudged: Readonly<Record<string, string>>;
  /** The files outside the folder that the undisturbed command wrote. */
  readonly outside: readonly string[];
}

const FAULT_NAMES = { kill: 'kills', 'fail-write': 'failed writes', 'crash-states': 'power cuts' } as const;

/** What the user is told before the command first runs. */
export function noticeOf({ folder, isInPlace }: ProgramPlan): string {
  const where = isInPlace ? `in ${folder} itself, which is damaged and reset each time` : `on a copy of ${folder}`;
  return printableLines(`The command will run dozens of times, ${where}. The network and all other files are real.`);
}

export function programText(report: ProgramReport, plan: ProgramPlan): string {
  const { atomicity, durability, judged, outside, failure, findings, folder } = report;
  const tried = Object.entries(FAULT_NAMES).flatMap(([fault, name]) =>
    plan.faults.some((one) => one === fault) ? name : [],
  );
  const unjudged = Object.entries(report.unjudged).map(([path, why]) => `${path} (${why})`);
  const advice = plan.isDurable ? '' : ': the new state need not survive a power cut. To demand that, add --durable';
  const summary = [
    ...(outside.length > 0 ? [`written outside the folder, for real:${listed(outside)}`] : []),
    ...(judged.length > 0 ? [`judged as old or new:${listed(judged)}`] : []),
    ...(unjudged.length > 0
      ? [`not judged, since only a --check can tell whether they are sound:${listed(unjudged)}`]
      : []),
    `in ${duration(report.tookMs / 1000)}: ${happeningsOf(report.happened)}`,
    ...(failure ? [] : report.notTried.map((what) => `not tried: ${what}`)),
    ...report.warnings.map((warning) => `warning: ${warning}`),
    ...findings.flatMap(({ name, message, isAccepted }) =>
      isAccepted ? `accepted ${name}: ${message.split('\n')[0]}` : [],
    ),
    ...report.inconclusive.map(({ reason }) => `inconclusive: ${reason}`),
    ...(folder === undefined ? [] : [`saved in ${folder}`]),
    `atomicity   ${atomicity}${atomicity === 'passed' ? `, under ${tried.join(', ')}` : ''}`,
    `durability  ${durability}${advice}`,
  ];
  const { line } = verdictOf(report);
  return printableLines((failure ? [line, failure.message, '', ...summary] : [...summary, line]).join('\n'));
}
