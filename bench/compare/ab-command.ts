/** `varve bench ab`: is this build slower than that one? */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { Command } from 'commander';
import { withCellOptions } from '../plan/cell-options.js';
import { VarveError } from '../../src/errors.js';
import { Cleanup } from '../../harness/cleanup.js';
import { BenchCluster } from '../cluster/cluster.js';
import { existingFolder } from '../../harness/data-folder.js';
import { type BenchFlags, planFrom } from '../plan/options.js';
import { compiled } from '../../harness/package-root.js';
import { outputPath, writeOutput } from '../../harness/output-paths.js';
import { parsePath } from '../../src/input/values.js';
import { templatesOf } from '../payload/templates.js';
import { type CellSettings, cellName, cellsOf } from '../plan/plan.js';
import { count, ratio } from '../../harness/report/format.js';
import { toleranceOf } from './command.js';
import { measureSideBySide, type SideBySideResult, warmCluster } from './side-by-side.js';

interface AbFlags extends BenchFlags {
  readonly tolerance: string;
  readonly dir?: string;
  readonly json?: string;
}

const EXIT_SLOWER = 1;

export function abCommand(): Command {
  const command = new Command('ab')
    .description('measure this build and another in alternating rounds, and test the difference')
    .argument('[base]', 'folder of the other build (default: this build again, as a control)')
    .option('--rounds <n>', 'how often each build is measured', '15')
    .option('--seconds <s>', 'length of one measurement', '0.5')
    .option('--warmup <s>', 'warm-up before each measurement', '0.2')
    .option('--seed <n>', 'seed for record ids and the statistics')
    .option('--tolerance <percent>', 'the largest slowdown that is not a regression', '10')
    .option('--json <file>', 'write every round as JSON')
    .addHelpText(
      'after',
      `
  $ git worktree add ../before main && (cd ../before && npm ci && npm run build)
  $ npx varve bench ab ../before
  $ npx varve bench ab ../before --dir /dev/shm    without the disk's noise

Exit code: 0 not slower beyond the tolerance; 1 slower; 2 invalid flag.`,
    )
    .action(ab);
  return withCellOptions(command);
}

async function ab(base: string | undefined, flags: AbFlags): Promise<void> {
  const tolerance = toleranceOf(flags.tolerance);
  const plan = planFrom({ ...flags, preset: 'headline' });
  const [cell, ...others] = cellsOf(plan);
  if (cell === undefined || others.length > 0) {
    throw new VarveError('INVALID_CONFIG', 'ab measures one setting: give one value per flag');
  }
  const json = flags.json === undefined ? undefined : outputPath('--json', flags.json);
  const program = base === undefined ? compiled('src/cli/main.js') : programOf(parsePath(base));
  const cleanup = new Cleanup();
  try {
    const start = (other?: string) => {
      const folder = cleanup.folder(flags.dir === undefined ? undefined : existingFolder(flags.dir));
      return BenchCluster.start({ folder, ...(other !== undefined && { program: other }) }, cleanup);
    };
    const clusters = [await start(program), await start()] as const;
    const templates = await templatesOf(plan, cell.recordBytes);
    const onRound = (round: number, one: number, other: number) =>
      process.stderr.write(`[${round + 1}/${plan.rounds}] base ${count(one)}, this build ${count(other)} records/s\n`);
    for (const cluster of clusters) await warmCluster(cluster, { plan, cell, templates });
    const result = await measureSideBySide({ clusters, plan, cell, templates, onRound });
    for (const cluster of clusters) await cluster.stop();
    process.stdout.write(`${conclusion(result, cell, base)}\n`);
    if (json !== undefined) {
      const head = { schema: 'varve-bench-ab', schemaVersion: 1, base: program, plan };
      writeOutput(json, `${JSON.stringify({ ...head, ...result }, null, 1)}\n`);
    }
    if (result.verdict === 'lower' && result.ratio < 1 - tolerance) process.exitCode = EXIT_SLOWER;
  } finally {
    await cleanup.finish();
  }
}

function programOf(folder: string): string {
  const program = join(folder, 'dist', 'src', 'cli', 'main.js');
  if (existsSync(program)) return program;
  throw new VarveError('INVALID_CONFIG', `${program} does not exist: give the folder of a built checkout`);
}

function conclusion({ ratio: value, interval, verdict }: SideBySideResult, cell: CellSettings, base?: string): string {
  const other = base ?? 'itself';
  const measured = `${ratio(value)} × the records/s of ${other} at ${cellName(cell)} (95 %: ${ratio(interval.low)} to ${ratio(interval.high)})`;
  if (verdict === 'not distinguishable') return `The difference is not statistically significant: ${measured}.`;
  return `This build is ${verdict === 'lower' ? 'slower' : 'faster'}: ${measured}.`;
}
