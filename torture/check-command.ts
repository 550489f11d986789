/**
 * `varve check`: checks a history of what clients, nodes and faults did to a log. Exit code: 0 no anomaly, 1 anomalies, 2 the
 * history could not be read.
 */
import { Command } from 'commander';
import { checkHistoryFile, checkHistoryStream } from './checker/history-file.js';
import { VarveError } from '../src/errors/errors.js';
import { integerArgument } from '../src/input/argument.js';
import { printableLines } from '../src/input/terminal-text.js';
import { renderVerdict } from './check-report.js';
import { ExitError } from '../src/cli/exit.js';

interface CheckFlags {
  readonly json?: boolean;
  readonly show: number;
}

const ANOMALIES_FOUND = 1;
const NOT_READ = 2;
const SHOWN_MAX = 1_000_000;

export function checkCommand(): Command {
  return new Command('check')
    .description('check a recorded history for lost, duplicated or reordered records and other anomalies')
    .argument('<history>', 'a JSON Lines file, or - for standard input')
    .option('--json', 'print the result as JSON')
    .option('--show <number>', 'anomalies to show per kind; all are counted', integerArgument(0, SHOWN_MAX), 10)
    .addHelpText(
      'after',
      `
docs/reference/history.md describes the format and each anomaly. Losses that the acks and flush settings permit under the
recorded faults are counted, but are not anomalies.

Exit code: 0 no anomaly, 1 anomalies, 2 unreadable history, invalid line or invalid flag.

Examples:
  $ varve check history.jsonl
  $ gunzip -c history.jsonl.gz | varve check - --json`,
    )
    .action(check);
}

async function check(history: string, { json = false, show }: CheckFlags): Promise<void> {
  const judged =
    history === '-'
      ? checkHistoryStream(process.stdin, { name: 'standard input', keep: show })
      : checkHistoryFile(history, { keep: show });
  const verdict = await judged.catch((error: unknown) => {
    throw error instanceof VarveError ? new ExitError(error, NOT_READ) : error;
  });
  process.stdout.write(
    printableLines(json ? `${JSON.stringify(verdict, null, 2)}\n` : renderVerdict(history, verdict)),
  );
  if (!verdict.clean) process.exitCode = ANOMALIES_FOUND;
}
