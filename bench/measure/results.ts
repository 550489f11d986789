/**
 * `npm run measure -- results`: regenerates the tables of the results page from the saved results, and with `--measure` measures them
 * first. Each table is saved as soon as it is measured. If one fails, the others are still measured, and the command exits with 1.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Argument, Option } from 'commander';
import { packageRoot } from '../../harness/package-root.js';
import { duration } from '../../harness/report/format.js';
import { plainTable } from '../../harness/report/table.js';
import { script } from '../../harness/script.js';
import { say } from '../machine/workspace.js';
import { measureTable } from './results/measurement.js';
import { generatedPages, PAGE, partOf, readSaved, save } from './results/pages.js';
import { TABLES } from './results/tables.js';

const root = packageRoot();

function listing(): string {
  const lines = TABLES.map((table) => {
    const saved = readSaved(root, table);
    return [table.name, saved ? `${saved.release}, ${saved.date}, Node.js ${saved.node}` : 'none', `${table.minutes}`];
  });
  return plainTable([['table', 'saved result', 'minutes'], ...lines], 2);
}

function writePages(): void {
  for (const [file, text] of generatedPages(root, TABLES)) writeFileSync(join(root, file), text);
}

const command = script('measure results', `regenerate the tables of ${PAGE}`)
  .addArgument(new Argument('[table...]', 'what to measure (default: all)').choices(TABLES.map(({ name }) => name)))
  .option(
    '--measure',
    'measure the tables first; needs an idle machine, and for all of them root, Java, Go and micromamba',
  )
  .addOption(new Option('--trial', 'run the tables at a tiny size, and print them without saving').conflicts('measure'))
  .parse();
const { measure = false, trial = false } = command.opts<{ measure?: true; trial?: true }>();
if (command.args.length > 0 && !measure && !trial) command.error('error: a named table needs --measure or --trial');

const chosen = TABLES.filter(({ name }) => command.args.length === 0 || command.args.includes(name));
const failures: string[] = [];
for (const table of measure || trial ? chosen : []) {
  say(`\n${table.name}: ${trial ? 'a trial' : `about ${table.minutes} minutes`}`);
  const startedAt = performance.now();
  try {
    const result = await measureTable(root, table, trial);
    console.log(
      `\n${partOf(table, result)}\n\n${table.name} took ${duration((performance.now() - startedAt) / 1000)}.`,
    );
    if (trial) continue;
    save(root, table, result);
    writePages();
  } catch (error) {
    failures.push(`${table.name} FAILED: ${(error as Error).message}`);
    say(failures.at(-1)!);
  }
}
if (!trial) {
  writePages();
  console.log(`\n${listing()}`);
}
if (measure) console.log('\nCheck that the sentences around the new tables still hold, here and in the README.');
for (const failure of failures) say(failure);
if (failures.length > 0) process.exitCode = 1;
