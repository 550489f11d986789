/** Runs a table's programs, and labels what they found with the build, the date and the version of Node.js. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { compiled, gitCommitOf, packageRoot } from '../../../harness/package-root.js';
import { idleMeter } from '../../../harness/process-cost.js';
import { VERSION } from '../../../src/cluster/version.js';
import { say } from '../../machine/workspace.js';
import { install } from '../../peers/install.js';
import type { Run, SavedResult, TableDefinition } from './definition.js';

/** The machine counts as idle once `share` of its CPU time is unused for one interval. The wait fails after `intervals` busy ones. */
const IDLE = { share: 0.9, intervalMs: 2000, intervals: 30 };
/** The commit is read at startup, since saving a result modifies the checkout, which would label later results as from modified code. */
const COMMIT = gitCommitOf(packageRoot());

/** @param isTrial whether to run at a tiny size, which needs no idle machine and gives meaningless figures */
export async function measureTable(root: string, table: TableDefinition, isTrial: boolean): Promise<SavedResult> {
  const path = [...table.servers.map((server) => join(install(server, say), 'bin')), process.env['PATH']];
  const outputs: string[] = [];
  for (const [i, run] of table.runs.entries()) {
    if (!isTrial) await untilIdle();
    const file = join(root, 'out', 'results', `${table.name}-${i + 1}${isTrial ? '-trial' : ''}`);
    outputs.push(await outputOf(run, isTrial, file, path.join(delimiter)));
  }
  const findings = table.findings(outputs);
  const gap = findings.cells.flat().find((cell) => /NaN|undefined|∞|Infinity/.test(cell));
  if (gap !== undefined) throw new Error(`a figure is missing, in the cell "${gap}"; the output is in out/results`);
  const isUnreleased = /^## Unreleased$/m.test(readFileSync(join(root, 'CHANGELOG.md'), 'utf8'));
  return {
    release: isUnreleased ? `${VERSION} with later changes` : VERSION,
    date: new Date().toISOString().slice(0, 10),
    node: process.versions.node,
    commit: COMMIT,
    ...findings,
  };
}

async function untilIdle(): Promise<void> {
  for (let i = 0; i < IDLE.intervals; i++) {
    const idleShare = idleMeter();
    await delay(IDLE.intervalMs);
    if ((idleShare() ?? 1) >= IDLE.share) return;
  }
  throw new Error('other programs keep the machine busy; end them, and measure this table again');
}

/**
 * Runs a program and returns its result. A program of `npm run measure` exits with 1 both if it fails and if it misses a target. Its result
 * file, which it writes last, tells these apart. `varve bench` writes a report even if it is interrupted, so its result counts only if it
 * exits with 0.
 */
async function outputOf(run: Run, isTrial: boolean, file: string, path: string): Promise<string> {
  const program =
    run.program === 'varve' ? [compiled('src/cli/main.js')] : [...process.execArgv, compiled('bench/measure/main.js')];
  const words = [run.words, ...(isTrial ? [run.trial] : [])].join(' ').split(' ');
  mkdirSync(dirname(file), { recursive: true });
  rmSync(file, { force: true });
  const args = [...program, ...words, ...(run.output ? [run.output, file] : [])];
  const child = spawn(process.execPath, args, {
    env: { ...process.env, PATH: path },
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const printed: Buffer[] = [];
  child.stdout.on('data', (chunk: Buffer) => printed.push(chunk)).pipe(process.stderr, { end: false });
  const [code, signal] = (await once(child, 'close')) as [number | null, string | null];
  if (run.output === undefined && code === 0) writeFileSync(file, Buffer.concat(printed));
  const isComplete = existsSync(file) && (code === 0 || (code === 1 && run.program === 'measure'));
  if (!isComplete) throw new Error(`"${words.join(' ')}" ended with ${code ?? signal}, and left no complete result`);
  return readFileSync(file, 'utf8');
}
