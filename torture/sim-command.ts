/** `varve torture sim`: flags, progress output and exit code. */
import { mkdirSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join, resolve } from 'node:path';
import { Command, Option } from 'commander';
import { nodesPerHostOption } from '../harness/cluster/hosts.js';
import { VarveError } from '../src/errors/errors.js';
import { WORKLOADS } from './brokers/workloads.js';
import { about, EXIT_HELP, exitCodeOf, INTERRUPTED, NOT_COVERED, versionLine } from './outcome/exit.js';
import { headline, PASSED } from './outcome/outcome.js';
import { MAX_SEED, newSeed, number, numbersOf, rangeOf, positiveTimeOf, secondsOf, seedOf, someOf } from './flags.js';
import { folderOf, Players, type Run } from './players.js';
import { replayLine } from './replay-line.js';
import {
  countsLine,
  coverageTable,
  densityLine,
  failureText,
  leftLine,
  missing,
  progressLine,
  SEEDS_FOR_COVERAGE,
  unstruckLines,
} from './report.js';
import { type Played, playSeeds, type SeedsPlan } from './seeds.js';
import { shrink } from './shrink.js';
import { FAULTS, type Fault } from './sim/cluster-faults.js';
import type { SimulationOptions } from './sim/cluster-simulation.js';
import { type FailedRun, resolveSimulation, SIMULATION_DEFAULTS, SIMULATION_LIMITS } from './simulate.js';
import { ProgressLine } from '../src/cli/reports/progress-line.js';

const SHRINK_MS = 100_000;

interface SimFlags {
  readonly workload?: string;
  readonly seed?: number;
  readonly seeds?: readonly [first: number, last: number];
  readonly jobs: number;
  readonly budget?: number;
  readonly failures: number;
  readonly shrink?: boolean;
  readonly out: string;
  readonly keep?: boolean;
  readonly json?: boolean;
  readonly seconds?: number;
  readonly faultEvery?: number;
  readonly appends?: number;
  readonly nodes?: number;
  readonly nodesPerHost?: number;
  readonly partitions?: number;
  readonly clients?: number;
  readonly only?: readonly Fault[];
  readonly onlyFaults?: readonly number[];
}

export function simCommand(): Command {
  const { simulatedMs, faultEveryMs, appendsPerSecond } = SIMULATION_DEFAULTS;
  return new Command('sim')
    .description('deterministic simulation: the real nodes on simulated disks, network and clocks')
    .option('--workload <name>', `clients of a broker as the load: ${Object.keys(WORKLOADS).join(', ')}`)
    .option('--seed <n>', 'seed of one run, decimal or 0x…; fixes every event', seedOf)
    .option('--seeds <a..b>', 'range of seeds (default: random)', rangeOf)
    .addOption(
      new Option('--jobs <n>', 'parallel runs')
        .argParser(number(1, 1024))
        .default(availableParallelism(), 'one for each core'),
    )
    .option(
      '--budget <time>',
      'start new seeds for this long: 90s, 10m, 2h (default: 5m; unlimited with --seeds)',
      positiveTimeOf,
    )
    .option('--failures <n>', 'stop after this many failed seeds', number(1, 1_000_000), 1)
    .option('--shrink', 'minimize the first failed run; takes up to two minutes')
    .option('--out <folder>', 'where the timeline and history of the first failed run are saved', 'varve-torture')
    .option('--keep', 'save them for the run of --seed even if it passes')
    .option('--json', 'print the result as JSON')
    .option('--seconds <s>', `simulated seconds of faults per seed (default: ${simulatedMs / 1000})`, secondsOf)
    .option(
      '--fault-every <s>',
      `simulated seconds between faults, on average; 0: none (default: ${faultEveryMs / 1000})`,
      secondsOf,
    )
    .option('--appends <n>', `batches per second without faults (default: ${appendsPerSecond})`, number(1, 10_000))
    .option('--nodes <n>', 'cluster size (default: by the seed)', number(1, 9))
    .addOption(
      nodesPerHostOption(
        'with --workload: three hosts of this many nodes, which share power, a clock and a disk',
        SIMULATION_LIMITS.nodesPerHost[1],
      ).conflicts('nodes'),
    )
    .option('--partitions <n>', 'partitions of the main topic (default: by the seed)', number(1, 100))
    .option('--clients <n>', 'client processes (default: 2)', number(1, 100))
    .option('--only <list>', `comma-separated kinds of faults to inject: ${FAULTS.join(', ')}`, someOf(FAULTS))
    .option('--only-faults <list>', "inject only these of the seed's numbered faults: 3,7,12, or none", numbersOf)
    .addHelpText(
      'after',
      `${EXIT_HELP}

Examples:
  $ varve torture sim                                          random seeds for five minutes
  $ varve torture sim --seeds 1..10000 --jobs 2 --budget 10m
  $ varve torture sim --seed 0xC0FFEE                          one run, with its trace
  $ varve torture sim --seed 4711 --shrink                     minimize a failure`,
    )
    .action(sim);
}

async function sim(flags: SimFlags): Promise<void> {
  if (flags.seed !== undefined && flags.seeds !== undefined) {
    throw new VarveError('INVALID_CONFIG', '--seed and --seeds are mutually exclusive');
  }
  const out = resolve(flags.out);
  const keepIn = flags.keep ? keptFolder(out, flags.seed) : undefined;
  const isNew = flags.seed === undefined && flags.seeds === undefined;
  const [first, last] = flags.seeds ?? (isNew ? [newSeed(), MAX_SEED] : [flags.seed!, flags.seed!]);
  const options = resolveSimulation(first, optionsFrom(flags));
  const budgetMs = flags.budget ?? (isNew ? 5 * 60_000 : Number.POSITIVE_INFINITY);
  const { failures, json = false } = flags;
  const jobs = Math.min(flags.jobs, flags.shrink ? flags.jobs : last - first + 1);
  const status = new ProgressLine(process.stderr, 30_000);
  const interruption = new AbortController();
  const { signal } = interruption;
  const onInterrupt = (): void => {
    status.end();
    process.stderr.write('stopping after the running seeds; press Ctrl-C again to stop now\n');
    interruption.abort();
  };
  process.once('SIGINT', onInterrupt);
  const players = new Players(jobs);
  try {
    const onPlayed = (played: Played): void => status.show(progressLine(played));
    const play = (run: Run) => players.play({ ...run, ...(keepIn && { keepIn }) });
    const found = await playSeeds({ play }, { first, last, options, budgetMs, jobs, failures, signal, onPlayed });
    process.off('SIGINT', onInterrupt);
    status.end();
    const [failure, ...others] = found.failures;
    const played =
      failure === undefined ? found : { ...found, failures: [await players.recorded(failure, out), ...others] };
    const smallest =
      failure && flags.shrink && !signal.aborted ? await smallestOf(players, failure, jobs, status, out) : undefined;
    if (keepIn !== undefined && failure === undefined && !json) process.stdout.write(`${leftLine(keepIn)}\n`);
    if (json) process.stdout.write(`${JSON.stringify({ ...about(), first, last, options, ...played, smallest })}\n`);
    else process.stdout.write(`${summaryOf(played, { first, last, options }, smallest)}\n`);
    if (failure !== undefined) process.exitCode = exitCodeOf(found.failures);
    else if (signal.aborted) process.exitCode = INTERRUPTED;
    else if (missing(played, options).length > 0) process.exitCode = NOT_COVERED;
  } finally {
    status.end();
    players.close();
  }
}

/** Creates the output folder here in the parent process: a failure in the child would look like an engine crash. */
function keptFolder(out: string, seed: number | undefined): string {
  if (seed === undefined) throw new VarveError('INVALID_CONFIG', '--keep requires --seed');
  const folder = join(out, folderOf(seed));
  try {
    mkdirSync(folder, { recursive: true });
  } catch (cause) {
    throw new VarveError('INVALID_CONFIG', `--out: ${(cause as Error).message}; choose a writable folder`, {
      cause,
    });
  }
  return folder;
}

async function smallestOf(players: Players, failed: FailedRun, jobs: number, status: ProgressLine, out: string) {
  const onSmaller = (run: FailedRun): void => status.show(`smaller: ${replayLine(run)}`);
  const smallest = await shrink(players, failed, { jobs, budgetMs: SHRINK_MS, onSmaller });
  status.end();
  return players.recorded(smallest, out, `${folderOf(failed.seed)}-smallest`);
}

function summaryOf(
  played: Played,
  { first, last, options }: Pick<SeedsPlan, 'first' | 'last' | 'options'>,
  smallest: FailedRun | undefined,
): string {
  const { seeds, twice, trace, failures } = played;
  const version = versionLine();
  const [failure, ...others] = failures;
  const lines = failure === undefined ? [] : [`${failureText(failure, version)}\n`];
  for (const run of others) lines.push(`also ${headline(run.kind)}: ${firstLine(run.message)}\n  ${replayLine(run)}\n`);
  if (smallest !== undefined)
    lines.push(`The smallest run found with the same kind of failure:\n\n${failureText(smallest, version)}\n`);
  if (seeds - failures.length >= SEEDS_FOR_COVERAGE) lines.push(`${coverageTable(played, options)}\n`);
  lines.push(progressLine(played));
  if (seeds > 1 && failures.length === 0) lines.push(densityLine(played));
  if (first === last || failures.length > 0) lines.push(countsLine(first === last ? played : { ...played, twice: 0 }));
  if (first === last && failures.length === 0) lines.push(`trace ${trace}`);
  if (failures.length === 0) lines.push(...unstruckLines(played, options));
  if (twice > 0) lines.push(`${twice} of them ran twice, with identical traces`);
  if (failures.length === 0 && first + seeds <= last)
    lines.push(`stopped before the last seed: ran ${first}..${first + seeds - 1}`);
  if (failures.length === 0 && seeds > 0) lines.push(PASSED);
  return lines.join('\n');
}

function firstLine(text: string): string {
  return text.split('\n', 1)[0]!;
}

function optionsFrom(flags: SimFlags): Partial<SimulationOptions> {
  const { seconds, faultEvery, appends, nodes, nodesPerHost, partitions, clients, only, onlyFaults, workload } = flags;
  return {
    ...(workload !== undefined && { workload }),
    ...(seconds !== undefined && { simulatedMs: Math.round(1000 * seconds) }),
    ...(faultEvery !== undefined && { faultEveryMs: Math.round(1000 * faultEvery) }),
    ...(appends !== undefined && { appendsPerSecond: appends }),
    ...(nodes !== undefined && { nodes }),
    ...(nodesPerHost !== undefined && { nodesPerHost }),
    ...(partitions !== undefined && { partitions }),
    ...(clients !== undefined && { clients }),
    ...(only !== undefined && { faults: only }),
    ...(onlyFaults !== undefined && { onlyFaults }),
  };
}
