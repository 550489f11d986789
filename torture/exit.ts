/** How every level of `varve torture` ends, and what it says of the program that was tortured. */
import { gitCommitOf } from '../bench/environment.js';
import { packageRoot } from '../bench/package-root.js';
import { VERSION } from '../src/cluster/version.js';
import type { FailureKind } from './sim/outcome.js';

export const EXIT_CODES: Readonly<Record<FailureKind, number>> = { correctness: 10, liveness: 11, crash: 12 };
/** Nothing went wrong, and something that should have been shown never came to pass. */
export const NOT_COVERED = 13;
export const INTERRUPTED = 130;

export const EXIT_HELP = `
Exit code:
   0  every promise was kept
   2  a flag is wrong
  10  correctness: an invariant, the checker or the model was contradicted
  11  liveness: everything was healed, and something stands still
  12  crash: the engine threw, or stopped itself
  13  coverage: something that "sim" lists never happened in 500 seeds or more
   1  it could not be run
 130  ended by Ctrl-C: "sim" judges the seeds under way first; any other run under way is not judged`;

export function about(): { version: string; gitCommit?: string } {
  const gitCommit = gitCommitOf(packageRoot());
  return { version: VERSION, ...(gitCommit !== undefined && { gitCommit }) };
}

export function versionLine(): string {
  const { version, gitCommit } = about();
  return gitCommit === undefined ? version : `${version}, commit ${gitCommit}`;
}
