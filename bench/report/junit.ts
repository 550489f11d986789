/** JUnit XML for CI servers: a test per setting and per fault, which fails where a guarantee was violated. */
import junit, { type Builder } from 'junit-report-builder';
import { faultName } from '../plan/fault.js';
import { cellName } from '../plan/plan.js';
import type { BenchResult } from '../result/result.js';
import { faultsIn, reportOf, under } from './figures.js';

export function resultJunit(whole: BenchResult): string {
  const result = reportOf(whole);
  // The package is CommonJS, and its types describe it as an ES module.
  const builder = (junit as unknown as Builder).newBuilder();
  const suite = builder.testSuite().name('varve bench').time(result.seconds).timestamp(result.startedAt.slice(0, 19));
  if (result.powerCut !== undefined) suite.property('powerCut', result.powerCut);
  const unclaimed = new Set([...result.failures, ...result.problems]);
  const add = (group: string, name: string, seconds: number, prefix: string): void => {
    const test = suite.testCase().className(`varve.bench.${group}`).name(name).time(seconds);
    const failures = [...unclaimed].filter((line) => line.startsWith(prefix));
    for (const line of failures) unclaimed.delete(line);
    if (failures.length > 0) test.failure(failures[0]).stacktrace(failures.join('\n'));
  };
  for (const { settings, rounds } of under(result, 'peak')) {
    add('cells', cellName(settings), rounds.length * result.plan.seconds, `${cellName(settings)}, `);
  }
  for (const { load: fault, settings, overall } of faultsIn(result, 'equal')) {
    const { unavailableMs = 0 } = overall;
    add('survival', faultName(fault, settings), unavailableMs / 1000, `${faultName(fault, settings)}: `);
  }
  add('run', 'the run', result.seconds, '');
  return builder.build();
}
