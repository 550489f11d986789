/** Checks that two runs had the same workload, and lists their other differences. */
import { limitsText } from '../../harness/emulation/limits.js';
import { VarveError } from '../../src/errors/errors.js';
import type { BenchPlan } from '../plan/plan.js';
import type { BenchResult, Environment } from '../result/result.js';
import { comparable, comparedName } from './compare-results.js';

const WORK = [
  'producers',
  'processes',
  'window',
  'ratePerSecond',
  'arrivals',
  'payloadFile',
  'compressible',
  'consumer',
] as const;
const MACHINE: Readonly<Partial<Record<keyof Environment, string>>> = {
  cpu: 'CPU',
  cores: 'cores',
  kernel: 'kernel',
  node: 'Node.js',
  fileSystem: 'file system',
  disk: 'disk',
};
/** Durations matter: a shorter run gets less JIT optimization, which slows Varve more than the baseline. */
const TIMES: Readonly<Partial<Record<keyof BenchPlan, string>>> = {
  warmUpSeconds: 'seconds of warm-up',
  seconds: 'seconds of a measurement',
};

const refused = (why: string): VarveError => new VarveError('INVALID_ARGUMENT', why);

/** @throws VarveError INVALID_ARGUMENT if the runs are not comparable */
export function checkSameWork(base: BenchResult, next: BenchResult): void {
  for (const name of WORK) {
    const [was, is] = [base.plan[name], next.plan[name]];
    if (was === is) continue;
    throw refused(
      `the runs have different loads: ${name} was ${was ?? 'not set'} and is ${is ?? 'not set'}. Repeat one of them with the flags of the other: ${base.command}`,
    );
  }
  const [was, is] = [base, next].map(({ plan }) => plan.environments?.find(({ name }) => name === 'custom')?.emulated);
  if (was && is && limitsText(was) !== limitsText(is)) {
    throw refused(`the runs emulate different limits: ${limitsText(was)}, then ${limitsText(is)}`);
  }
  if (base.plan.ratePerSecond !== undefined) {
    throw refused('both runs have a fixed --rate: compare their latencies, or repeat them without it');
  }
  const known = new Set(comparable(base).map(comparedName));
  if (!comparable(next).some((one) => known.has(comparedName(one)))) {
    throw refused(
      `the runs have no setting in common, so nothing can be compared. Repeat one of them with the flags of the other: ${base.command}`,
    );
  }
  for (const [name, { valid, problems, unfinished }] of Object.entries({ first: base, second: next })) {
    if (unfinished)
      throw refused(`the ${name} run was interrupted: finish it with "varve bench --resume", or repeat it`);
    if (!valid) throw refused(`the ${name} run is invalid: ${problems[0]}`);
  }
}

/** Lists differences between two runs, other than the engine, that may explain their results. */
export function otherDifferences(base: BenchResult, next: BenchResult): string[] {
  return Object.entries({ ...MACHINE, ...TIMES }).flatMap(([name, title]) => {
    const [was, is] = [base, next].map(({ environment, plan }) => ({ ...plan, ...environment })[name] ?? 'unknown');
    return was === is ? [] : [`${title}: ${was}, then ${is}`];
  });
}
