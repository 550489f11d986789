/** `varve torture sim`: what its flags mean, what is shown meanwhile, how it ends. */
import { mkdirSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join, resolve } from 'node:path';
import { Command } from 'commander';
import { VarveError } from '../src/errors.js';
import { about, EXIT_CODES, EXIT_HELP, INTERRUPTED, NOT_COVERED, versionLine } from './exit.js';
import { decimal, MAX_SEED, newSeed, number, numbersOf, rangeOf, positiveTimeOf, seedOf, someOf } from './flags.js';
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
import { type FailedRun, resolveSimulation, SIMULATION_DEFAULTS } from './simulate.js';
import { StatusLine } from './status-line.js';

const SHRINK_MS = 100_000;

interface SimFlags {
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
  readonly partitions?: number;
  readonly clients?: number;
  readonly only?: readonly Fault[];
  readonly onlyFaults?: readonly number[];
}

export function simCommand(): Command {
  const { simulatedMs, faultEveryMs, appendsPerSecond } = SIMULATION_DEFAULTS;
  return new Command('sim')
    .description(
      'simulated clusters: the real nodes on simulated disks, network and clocks, each run decided by its seed',
    )
    .option('--seed <n>', 'one run, decimal or 0x…: the same events every time', seedOf)
    .option('--seeds <a..b>', 'one after the other (default: new ones each time)', rangeOf)
    .option('--jobs <n>', 'runs at a time; one per core', number(1, 1024), availableParallelism())
    .option(
      '--budget <time>',
      'no seed begins later than that: 90s, 10m, 2h (default: 5m, or none with --seeds)',
      positiveTimeOf,
    )
    .option('--failures <n>', 'go on until so many seeds have failed', number(1, 1_000_000), 1)
    .option('--shrink', 'look for the smallest run that fails like the first one that did; at most two minutes')
    .option('--out <folder>', 'where the first run that failed leaves its timeline and history', 'varve-torture')
    .option('--keep', 'the same of the run of --seed, also if it kept every promise')
    .option('--json', 'the result as one JSON object')
    .option('--seconds <s>', `simulated seconds of faults per seed (default: ${simulatedMs / 1000})`, decimal)
    .option(
      '--fault-every <s>',
      `simulated seconds between faults, on average; 0: none (default: ${faultEveryMs / 1000})`,
      decimal,
    )
    .option(
      '--appends <n>',
      `batches a second while nothing is wrong (default: ${appendsPerSecond})`,
      number(1, 10_000),
    )
    .option('--nodes <n>', 'else the seed decides', number(1, 9))
    .option('--partitions <n>', 'else the seed decides', number(1, 100))
    .option('--clients <n>', 'client processes (default: 2)', number(1, 100))
    .option('--only <list>', `only these kinds of faults, separated by commas: ${FAULTS.join(', ')}`, someOf(FAULTS))
    .option('--only-faults <list>', 'only these of the faults that the seed has in store: 3,7,12, or none', numbersOf)
    .addHelpText(
      'after',
      `${EXIT_HELP}

Examples:
  $ varve torture sim                                          new seeds for five minutes
  $ varve torture sim --seeds 1..10000 --jobs 2 --budget 10m
  $ varve torture sim --seed 0xC0FFEE                          one run, with its trace
  $ varve torture sim --seed 4711 --shrink                     the least that still fails`,
    )
    .action(sim);
}

async function sim(flags: SimFlags): Promise<void> {
  if (flags.seed !== undefined && flags.seeds !== undefined) {
    throw new VarveError('INVALID_CONFIG', '--seed and --seeds exclude each other: give one of them');
  }
  const out = resolve(flags.out);
  const keepIn = flags.keep ? keptFolder(out, flags.seed) : undefined;
  const isNew = flags.seed === undefined && flags.seeds === undefined;
  const [first, last] = flags.seeds ?? (isNew ? [newSeed(), MAX_SEED] : [flags.seed!, flags.seed!]);
  const options = resolveSimulation(first, optionsFrom(flags));
  const budgetMs = flags.budget ?? (isNew ? 5 * 60_000 : Number.POSITIVE_INFINITY);
  const { failures, json = false } = flags;
  const jobs = Math.min(flags.jobs, flags.shrink ? flags.jobs : last - first + 1);
  const status = new StatusLine(process.stderr);
  const interruption = new AbortController();
  const { signal } = interruption;
  const onInterrupt = (): void => {
    status.close();
    process.stderr.write('ends after the seeds under way; Ctrl-C again ends it at once\n');
    interruption.abort();
  };
  process.once('SIGINT', onInterrupt);
  const players = new Players(jobs);
  try {
    const onPlayed = (played: Played): void => status.show(progressLine(played));
    const play = (run: Run) => players.play({ ...run, ...(keepIn && { keepIn }) });
    const found = await playSeeds({ play }, { first, last, options, budgetMs, jobs, failures, signal, onPlayed });
    process.off('SIGINT', onInterrupt);
    status.close();
    const [failure, ...others] = found.failures;
    const played =
      failure === undefined ? found : { ...found, failures: [await players.recorded(failure, out), ...others] };
    const smallest =
      failure && flags.shrink && !signal.aborted ? await smallestOf(players, failure, jobs, status, out) : undefined;
    if (keepIn !== undefined && failure === undefined && !json) process.stdout.write(`${leftLine(keepIn)}\n`);
    if (json) process.stdout.write(`${JSON.stringify({ ...about(), first, last, options, ...played, smallest })}\n`);
    else process.stdout.write(`${summaryOf(played, { first, last, options }, smallest)}\n`);
    if (failure !== undefined) process.exitCode = EXIT_CODES[failure.kind];
    else if (signal.aborted) process.exitCode = INTERRUPTED;
    else if (missing(played, options).length > 0) process.exitCode = NOT_COVERED;
  } finally {
    status.close();
    players.close();
  }
}

/** Made here: a player that cannot make it would look like a crash of the engine. */
function keptFolder(out: string, seed: number | undefined): string {
  if (seed === undefined) throw new VarveError('INVALID_CONFIG', '--keep is for one run: give its --seed');
  const folder = join(out, folderOf(seed));
  try {
    mkdirSync(folder, { recursive: true });
  } catch (cause) {
    throw new VarveError('INVALID_CONFIG', `--out: ${(cause as Error).message}; name a folder that can be written`, {
      cause,
    });
  }
  return folder;
}

async function smallestOf(players: Players, failed: FailedRun, jobs: number, status: StatusLine, out: string) {
  const onSmaller = (run: FailedRun): void => status.show(`smaller: ${replayLine(run)}`);
  const smallest = await shrink(players, failed, { jobs, budgetMs: SHRINK_MS, onSmaller });
  status.close();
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
  for (const run of others) lines.push(`also FAILED (${run.kind}): ${firstLine(run.message)}\n  ${replayLine(run)}\n`);
  if (smallest !== undefined)
    lines.push(`The smallest run found that fails like it:\n\n${failureText(smallest, version)}\n`);
  if (seeds - failures.length >= SEEDS_FOR_COVERAGE) lines.push(`${coverageTable(played, options)}\n`);
  lines.push(progressLine(played));
  if (seeds - failures.length > 1) lines.push(densityLine(played));
  if (first === last && failures.length === 0) lines.push(countsLine(played), `trace ${trace}`);
  if (failures.length === 0) lines.push(...unstruckLines(played, options));
  if (twice > 0) lines.push(`${twice} of them played twice, with equal traces`);
  if (failures.length === 0 && first + seeds <= last)
    lines.push(`ended before the last seed: ${first}..${first + seeds - 1} were played`);
  if (failures.length === 0 && seeds > 0) lines.push('every promise was kept');
  return lines.join('\n');
}

function firstLine(text: string): string {
  return text.split('\n', 1)[0]!;
}

function optionsFrom(flags: SimFlags): Partial<SimulationOptions> {
  const { seconds, faultEvery, appends, nodes, partitions, clients, only, onlyFaults } = flags;
  return {
    ...(seconds !== undefined && { simulatedMs: Math.round(1000 * seconds) }),
    ...(faultEvery !== undefined && { faultEveryMs: Math.round(1000 * faultEvery) }),
    ...(appends !== undefined && { appendsPerSecond: appends }),
    ...(nodes !== undefined && { nodes }),
    ...(partitions !== undefined && { partitions }),
    ...(clients !== undefined && { clients }),
    ...(only !== undefined && { faults: only }),
    ...(onlyFaults !== undefined && { onlyFaults }),
  };
}
