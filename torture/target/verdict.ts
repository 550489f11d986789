/** The one place that decides whether a run on a target has passed. outcome/concessions.ts lists what can stand in the way. */
import { gravestExitCode } from '../../harness/exit-codes.js';
import { headline, PASSED } from '../outcome/outcome.js';
import type { TargetReport } from './options.js';

export function verdictOf(report: Pick<TargetReport, 'failure' | 'findings' | 'inconclusive' | 'concessions'>): {
  readonly exitCode: number;
  readonly line: string;
} {
  const { failure, findings = [], inconclusive = [], concessions = [] } = report;
  const exitCode = gravestExitCode([failure?.kind, inconclusive.length > 0 ? 'inconclusive' : undefined]);
  if (failure !== undefined) return { exitCode, line: headline(failure.kind) };
  if (exitCode !== 0)
    return { exitCode, line: 'INCONCLUSIVE: no promise was seen broken, but not every one was tested' };
  const passed = findings.length > 0 ? 'passed, apart from the accepted findings' : PASSED;
  const named = new Set(concessions.map(({ what, why }) => `${what} (${why})`));
  return { exitCode, line: named.size === 0 ? passed : `${passed}. The run gave way: ${[...named].join('; ')}` };
}
