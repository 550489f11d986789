/** `varve torture run`: crash-tests a command that saves files, without a module. */
import { Command } from 'commander';
import { ProgressLine } from '../src/cli/reports/progress-line.js';
import { printable } from '../src/input/terminal-text.js';
import { listOf, number, oneOf, positiveTimeOf, seedOf, someOf } from './flags.js';
import { about } from './outcome/exit.js';
import { PROGRAM_FAULTS, type ProgramFault, type ProgramFlags, planProgram } from './program/program-plan.js';
import { noticeOf, programText } from './program/program-report.js';
import { runProgram } from './program/program-run.js';
import { verdictOf } from './target/verdict.js';

const HELP = `
Faults:
${Object.entries(PROGRAM_FAULTS)
  .map(([name, what]) => `  ${name.padEnd(12)}  ${what}`)
  .join('\n')}

Examples:
  $ varve torture run --dir . -- npm pkg set name=x
  $ varve torture run --dir state --check ./verify -- ./app save

Exit code:
   0  passed
   1  the tool or its machine failed
   2  invalid flag, no namespaces, or the command or the check fails without any fault
  10  a file is torn or lost, the check fails, or a failed write was ignored
  11  the check hangs
  13  inconclusive: nothing changed in the folder, no file was judged, or a fault did not strike`;

export function runCommand(): Command {
  return new Command('run')
    .description('crash-test any command that saves files: kills, a full disk and power cuts')
    .argument('<command...>', 'the command and its arguments, after --')
    .passThroughOptions()
    .requiredOption('--dir <folder>', 'where the command saves its files; it gets a copy, at the same path')
    .option(
      '--check <command>',
      'a shell command that fails if the folder is damaged (default: each file must be old or new)',
    )
    .option('--durable', 'after an exit with 0, the new state must survive a power cut')
    .option('--only <list>', 'comma-separated faults to inject', someOf(Object.keys(PROGRAM_FAULTS) as ProgramFault[]))
    .option('--in-place', 'damage the folder itself, which must be disposable; needs no namespaces')
    .option('--states <n>', 'crash states, and runs with an error, of each kind (default: 60)', number(1, 100_000))
    .option(
      '--file-system <name>',
      'whose crash states must be survived: ext4 or posix',
      oneOf(['ext4', 'posix']),
      'ext4',
    )
    .option('--patience <time>', 'timeout for the command and the check (default: 60s)', positiveTimeOf)
    .option(
      '--accept <list>',
      'comma-separated names of known findings, which do not fail the run',
      (text: string, earlier: string[] = []) => [...earlier, ...listOf(text)],
    )
    .option('--keep-going', 'continue the run after a finding')
    .option('--seed <n>', 'chooses among more crash states than --states', seedOf, 1)
    .option('--out <folder>', 'where a failure is saved (default: the folder for temporary files)')
    .option('--json', 'print the result as JSON')
    .addHelpText('after', HELP)
    .action(run);
}

async function run(command: string[], flags: ProgramFlags & { readonly json?: boolean }): Promise<void> {
  const plan = planProgram(command, flags);
  process.stderr.write(`${noticeOf(plan)}\n`);
  const status = new ProgressLine(process.stderr, 30_000);
  const report = await runProgram(plan, (text) => status.show(printable(text))).finally(() => status.end());
  process.stdout.write(`${flags.json ? JSON.stringify({ ...about(), ...report }) : programText(report, plan)}\n`);
  process.exitCode = verdictOf(report).exitCode;
}
