/** `varve torture --target` as a function for tests. */
import { fileURLToPath } from 'node:url';
import { BOOLEAN, checkFields, integer, invalid, type Rule, STRING } from '../src/errors/arguments.js';
import { MAX_SEED, newSeed } from './flags.js';
import { TARGET_FAULTS } from './target/faults.js';
import type { TargetOptions, TargetReport } from './target/options.js';
import { planTarget } from './target/plan.js';
import { targetText } from './target/report.js';
import { runTarget } from './target/run.js';
import { verdictOf } from './target/verdict.js';

const RULES: Readonly<Record<keyof TargetOptions, Rule>> = {
  setting: STRING,
  seed: integer(0, MAX_SEED),
  only: {
    expected: `a list of one or more of ${TARGET_FAULTS.join(', ')}`,
    test: (value) => Array.isArray(value) && value.length > 0 && value.every((name) => TARGET_FAULTS.includes(name)),
  },
  strikes: integer(1, 10_000),
  records: integer(1, 100_000),
  outageMs: integer(1, 86_400_000),
  patienceMs: integer(1, 86_400_000),
  states: integer(1, 100_000),
  fileSystem: { expected: "'ext4' or 'posix'", test: (value) => value === 'ext4' || value === 'posix' },
  accept: {
    expected: 'a list of names of findings',
    test: (value) => Array.isArray(value) && value.every((name) => typeof name === 'string'),
  },
  keepGoing: BOOLEAN,
  out: STRING,
  keep: BOOLEAN,
};

/**
 * Starts the broker of a target module, injects faults under load, and checks its promises (docs/guides/torture-a-broker.md). Faults
 * that this machine does not allow, such as those that need root, are left out and listed in `skipped` with the reason. If that
 * leaves a promise untested, the run is inconclusive. Linux only.
 *
 * @param module the path or file URL of a module whose default export is a `Target` or `QueueTarget`, or for a store
 * (docs/guides/torture-a-store.md) a `KeyValueTarget`, `KeyValueCommandTarget` or `WorkloadTarget`
 * @throws Error if the run fails or is inconclusive. Its message has the findings and the replay line, and its `report` is the `TargetReport`
 * @throws VarveError INVALID_CONFIG for a mistake in the module; INVALID_ARGUMENT; UNSUPPORTED_PLATFORM
 */
export async function tortureTarget(module: string | URL, options: TargetOptions = {}): Promise<TargetReport> {
  const file =
    (module instanceof URL || typeof module === 'string') && `${module}`.startsWith('file:')
      ? fileURLToPath(module)
      : module;
  if (typeof file !== 'string') throw invalid('target module', module, 'a path or a file URL');
  checkFields('options', options, RULES);
  const report = await runTarget(await planTarget(file, options), options.seed ?? newSeed(), () => {});
  if (verdictOf(report).exitCode !== 0) throw Object.assign(new Error(targetText(report)), { report });
  return report;
}
