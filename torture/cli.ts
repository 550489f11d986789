/** `varve torture`: runs all levels in sequence. Each is also a subcommand. */
import { resolve } from 'node:path';
import { Command } from 'commander';
import { VarveError } from '../src/errors/errors.js';
import { allLevelsJson, allLevelsText, playAllLevels } from './all-levels.js';
import { attackCommand } from './attack-command.js';
import { doctorCommand } from './doctor.js';
import { newSeed, seedOf, timeOf } from './flags.js';
import { imagesCommand } from './images-command.js';
import { EXIT_HELP, exitCodeOf, NOT_COVERED } from './outcome/exit.js';
import { BROKERS, type BrokerName } from './processes/brokers.js';
import { runCommand } from './run-command.js';
import { simCommand } from './sim-command.js';
import { addTargetFlags, runTargetCommand, type TargetFlags } from './target-command.js';

/** The default time budget. It keeps a run under five minutes, including the build of a fresh clone and a long last fault. */
const BUDGET_MS = 4 * 60_000;

/** The smallest time budget: each level needs time to start a cluster and run its final checks. */
const LEAST_MS = 2 * 60_000;

interface AllFlags {
  readonly seed?: number;
  readonly budget?: number;
  readonly out: string;
  readonly json?: boolean;
}

export function tortureCommand(): Command {
  const command = new Command('torture')
    .description(
      'inject crashes, power cuts, network partitions and disk faults, and check the guarantees (default: all levels)',
    )
    // Options after a level's name belong to that level.
    .enablePositionalOptions()
    .option('--seed <n>', 'decimal or 0x…; fixes the faults (default: random)', seedOf)
    .option(
      '--budget <time>',
      'approximate duration, at least 2m (default: 4m); with --target: start new seeds for this long',
      timeOf,
    )
    .option('--out <folder>', 'where the history, logs and data of a failed run are saved', 'varve-torture')
    .option('--json', 'print the result as JSON')
    .addCommand(runCommand())
    .addCommand(simCommand())
    .addCommand(imagesCommand())
    .addCommand(attackCommand('kill', 'real processes under load: kill -9, SIGSTOP, restarts'))
    .addCommand(
      attackCommand('net', 'real processes under load: partitions, delay, reordering, slow links, resets, floods'),
    )
    .addCommand(attackCommand('power', 'real processes on disks that lose power (as root on Linux)'))
    .addCommand(attackCommand('disk', 'real processes whose disks are corrupted, lost, full or failing'))
    .addCommand(
      attackCommand('tier', 'real processes with a tiered topic: interrupted uploads, outages, corrupted objects'),
    );
  for (const name of Object.keys(BROKERS) as BrokerName[]) command.addCommand(attackCommand(name, BROKERS[name].about));
  addTargetFlags(command);
  return command
    .addCommand(doctorCommand())
    .addHelpText('after', EXIT_HELP)
    .action((flags: AllFlags & TargetFlags) =>
      flags.target === undefined ? all(flags) : runTargetCommand(flags.target, flags),
    );
}

async function all({ seed = newSeed(), budget = BUDGET_MS, out, json = false }: AllFlags): Promise<void> {
  if (budget < LEAST_MS) {
    const advice = 'for a shorter run choose one level, as in "varve torture kill"';
    throw new VarveError('INVALID_ARGUMENT', `--budget: expected at least 2m; ${advice}`);
  }
  const outcome = await playAllLevels({ seed, budgetMs: budget, out: resolve(out) });
  process.stdout.write(json ? `${JSON.stringify(allLevelsJson(outcome))}\n` : `${allLevelsText(outcome)}\n`);
  const code = exitCodeOf(outcome.levels.flatMap(({ failure }) => failure ?? []));
  process.exitCode = code === 0 && outcome.levels.some(({ inconclusive }) => inconclusive) ? NOT_COVERED : code;
}
