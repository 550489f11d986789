/**
 * `varve bench ab` compares two builds in interleaved rounds, each with its own nodes and its own Producer. Both see the same machine
 * noise, so it detects differences of a few percent, which separate runs cannot.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { Command } from 'commander';
import { compiled } from '../../harness/package-root.js';
import { count, ratio } from '../../harness/report/format.js';
import { comparePairs, type PairComparison } from '../../harness/statistics.js';
import { VarveError } from '../../src/errors/errors.js';
import { parsePath } from '../../src/input/values.js';
import { BenchCluster } from '../cluster/cluster.js';
import { inWorkspace, jsonText, writeResult } from '../machine/workspace.js';
import { type BenchPlan, type CellSettings, cellName } from '../plan/plan.js';
import { FIRST_LOAD_SECONDS, progressOf, runRounds, type Step } from '../round/rounds.js';
import { type CellFlags, singleCell, withCellOptions } from '../round/single-cell.js';
import { toleranceOf } from './command.js';
import { cannotTell, EXIT_CANNOT_TELL, EXIT_SLOWER } from './gate.js';

interface AbFlags extends CellFlags {
  readonly tolerance: string;
}

export function abCommand(): Command {
  const command = new Command('ab')
    .description('measure this build and another in alternating rounds, and test the difference')
    .argument('[base]', 'folder of the other build (default: this build again, as a control)')
    .option('--rounds <n>', 'how often each build is measured', '15')
    .option('--seconds <s>', 'length of one measurement', '0.5')
    .option('--warmup <s>', 'warm-up before each measurement', '0.2')
    .option('--seed <n>', 'seed for record ids')
    .option('--tolerance <percent>', 'the largest slowdown that is not a regression', '10')
    .option('--json <file>', 'write every round as JSON')
    .addHelpText(
      'after',
      `
  $ git worktree add ../before main && (cd ../before && npm ci && npm run build)
  $ npx varve bench ab ../before
  $ npx varve bench ab ../before --dir /dev/shm    without the disk's noise

Exit code: 0 not slower beyond the tolerance; 1 slower; 2 invalid flag;
3 cannot tell, since the rounds are too few or too noisy.`,
    )
    .action(ab);
  return withCellOptions(command);
}

async function ab(base: string | undefined, flags: AbFlags): Promise<void> {
  const tolerance = toleranceOf(flags.tolerance);
  const { plan, cell, json, measure } = await singleCell('ab', flags);
  const own = compiled('src/cli/main.js');
  const programs = { base: base === undefined ? own : programOf(parsePath(base)), next: own };
  const rates = { base: [] as number[], next: [] as number[] };
  await inWorkspace(flags, async ({ folder, cleanup }) => {
    const start = (side: keyof typeof programs) =>
      BenchCluster.start({ folder: join(folder, side), cleanup, program: programs[side] });
    const clusters = { base: await start('base'), next: await start('next') };
    const measureSide = (side: keyof typeof programs, changes?: Partial<BenchPlan>) =>
      measure(clusters[side], changes, join(programs[side], '..', '..', 'main.js'));
    // Warm up both clusters: a warm one would beat a cold one.
    for (const side of ['base', 'next'] as const) await measureSide(side, { seconds: FIRST_LOAD_SECONDS });
    const step = (side: keyof typeof programs, name: string): Step => ({
      name,
      async measure() {
        const { recordsPerSecond } = await measureSide(side);
        rates[side].push(recordsPerSecond);
        return `${count(recordsPerSecond)} records/s`;
      },
    });
    const steps = [step('base', 'base'), step('next', 'this build')];
    await runRounds({ folder, cleanup }, { steps, rounds: plan.rounds, progress: progressOf(steps.length, plan) });
    for (const cluster of Object.values(clusters)) await cluster.stop();
  });
  const result = comparePairs(rates.next.map((rate, round) => rate / rates.base[round]!));
  const isSlower = result.verdict === 'lower' && result.ratio < 1 - tolerance;
  const isUndecided = !isSlower && cannotTell(result, tolerance);
  process.stdout.write(`${conclusion(result, isUndecided, cell, base)}\n`);
  await writeResult('JSON', json, () =>
    jsonText({ schema: 'varve-bench-ab', schemaVersion: 1, plan, ...rates, ...result, undecided: isUndecided }),
  );
  if (isSlower) process.exitCode = EXIT_SLOWER;
  else if (isUndecided) process.exitCode = EXIT_CANNOT_TELL;
}

/** The `varve` program of a built checkout. @throws VarveError INVALID_CONFIG */
export function programOf(folder: string): string {
  const program = join(folder, 'dist', 'src', 'cli', 'main.js');
  if (existsSync(program)) return program;
  throw new VarveError('INVALID_CONFIG', `${program} does not exist: give the folder of a built checkout`);
}

function conclusion(
  { ratio: value, interval, verdict }: PairComparison,
  isUndecided: boolean,
  cell: CellSettings,
  base?: string,
): string {
  const other = base ?? 'itself';
  const between = Number.isFinite(interval.high) ? `${ratio(interval.low)} to ${ratio(interval.high)}` : 'unknown';
  const measured = `${ratio(value)} × the records/s of ${other} at ${cellName(cell)} (95 %: ${between})`;
  if (isUndecided) return `Cannot tell: ${measured}. Raise --rounds, or use an idle machine.`;
  if (verdict === 'not distinguishable') return `The difference is not statistically significant: ${measured}.`;
  return `This build is ${verdict === 'lower' ? 'slower' : 'faster'}: ${measured}.`;
}
