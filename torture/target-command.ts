/** `varve torture --target`: parses its flags, and repeats runs until one fails. */
import { type Command, Option } from 'commander';
import { ProgressLine } from '../src/cli/reports/progress-line.js';
import { VarveError } from '../src/errors/errors.js';
import { printable, printableLines } from '../src/input/terminal-text.js';
import { listOf, MAX_SEED, newSeed, number, oneOf, positiveTimeOf, someOf } from './flags.js';
import { about, exitCodeOf } from './outcome/exit.js';
import { headline } from './outcome/outcome.js';
import { replayImage } from './states/replay.js';
import { aboutFault, TARGET_FAULTS } from './target/faults.js';
import type { TargetOptions } from './target/options.js';
import { planTarget } from './target/plan.js';
import { filedText } from './target/report.js';
import { runTarget } from './target/run.js';
import { verdictOf } from './target/verdict.js';

export interface TargetFlags extends Omit<TargetOptions, 'outageMs' | 'patienceMs'> {
  readonly target?: string;
  readonly image?: string;
  readonly outage?: number;
  readonly patience?: number;
  readonly repeat?: number;
  readonly budget?: number;
  readonly json?: boolean;
}

export function addTargetFlags(command: Command): void {
  const options = [
    new Option('--setting <name>', 'one of its settings (default: the first)'),
    new Option('--only <list>', 'comma-separated faults to inject').argParser(someOf(TARGET_FAULTS)),
    new Option('--strikes <n>', 'faults per run (default: one of each)').argParser(number(1, 10_000)),
    new Option('--records <n>', 'records per second (default: 500)').argParser(number(1, 100_000)),
    new Option('--outage <time>', 'duration of each fault (default: up to 4s)').argParser(positiveTimeOf),
    new Option('--patience <time>', 'timeout for each start and recovery (default: 60s)').argParser(positiveTimeOf),
    new Option('--states <n>', 'crash states of the load; recoveries and errors add more (default: 60)').argParser(
      number(1, 100_000),
    ),
    new Option(
      '--file-system <name>',
      'whose crash states must be survived: ext4 or posix (default: ext4, and no loss on posix)',
    ).argParser(oneOf(['ext4', 'posix'])),
    new Option('--accept <list>', 'comma-separated names of known findings, which do not fail the run').argParser(
      (text, earlier: string[] = []) => [...earlier, ...listOf(text)],
    ),
    new Option('--keep-going', 'continue the run after a finding'),
    new Option('--repeat <n>', 'runs per seed').argParser(number(1, 10_000)),
    new Option('--keep', 'save runs that pass, too'),
    new Option('--image <folder>', 'only restart the target on a crash image that a run has saved'),
  ];
  command.option(
    '--target <file>',
    'torture the broker or store of this module instead: one run, or new seeds for --budget',
  );
  for (const option of options) {
    option.description = `with --target: ${option.description}`;
    command.addOption(option);
  }
  const faults = TARGET_FAULTS.map((name) => `  ${name.padEnd(15)}  ${aboutFault(name)}`);
  command.addHelpText('after', `\nFaults of --target:\n${faults.join('\n')}`).hook('preAction', () => {
    const flags = command.opts();
    const stray = flags['target'] === undefined && options.find((option) => option.attributeName() in flags);
    if (stray) command.error(`${stray.long} needs --target`);
  });
}

async function runImageCommand(file: string, image: string, flags: TargetFlags): Promise<void> {
  const plan = await planTarget(file, { ...flags, only: [], patienceMs: flags.patience });
  const failure = await replayImage(plan, image);
  const text = failure
    ? `${headline(failure.kind)}\n${failure.message}`
    : 'passed: the target recovers from this image';
  const json = JSON.stringify({ ...about(), setting: plan.setting, image, failure });
  process.stdout.write(`${flags.json ? json : printableLines(text)}\n`);
  if (failure !== undefined) process.exitCode = exitCodeOf([failure]);
}

export async function runTargetCommand(file: string, flags: TargetFlags): Promise<void> {
  if (flags.image !== undefined) return runImageCommand(file, flags.image, flags);
  const { seed = newSeed(), repeat = 1, budget = 0, json } = flags;
  const plan = await planTarget(file, { ...flags, outageMs: flags.outage, patienceMs: flags.patience });
  const [missing] = plan.skipped;
  if (flags.only !== undefined && missing !== undefined) {
    throw new VarveError('UNSUPPORTED_PLATFORM', `"${missing.fault}" is not available: ${missing.reason}`);
  }
  const status = new ProgressLine(process.stderr, 30_000);
  const show = (text: string): void => status.show(printable(text));
  // The rest of a run may take many minutes.
  const announce = (text: string): void => {
    status.end();
    process.stderr.write(`${printableLines(text)}\n`);
  };
  const endMs = performance.now() + budget;
  for (let run = 0; run < repeat || performance.now() < endMs; run++) {
    const next = (seed + Math.floor(run / repeat)) % (MAX_SEED + 1);
    const report = await runTarget(plan, next, show, announce).finally(() => status.end());
    process.stdout.write(`${json ? JSON.stringify({ ...about(), ...report }) : filedText(report, plan.out)}\n`);
    if (verdictOf(report).exitCode === 0) continue;
    process.exitCode = verdictOf(report).exitCode;
    // After an inconclusive run, another may still find a broken promise.
    if (report.failure !== undefined) return;
  }
}
