/** The arguments of `npm run check`, and its list of rows. */
import { Memory } from './memory.mjs';
import { searchSeeds } from './new-seeds.mjs';
import { commandsOf, replayOf, rowsNamed, TIERS, UsageError, withRequired } from './row.mjs';
import { printSummary, runJobs } from './runner.mjs';

const USAGE = `Usage: npm run check -- [OPTIONS] [NAME,NAME… [--seed N] [--size N] [[--] ARGUMENTS…]]

Runs the named rows or groups, and passes ARGUMENTS to the last command. Without a name or a tier, it lists the rows.

  --seed N              start at this seed; without --size, play a small sample
  --size N              this many seeds, or what the row's description counts
  --tier TIER           run all rows of ${Object.keys(TIERS).join(', ')} that have not passed with these inputs; names then mean that tier's rows
  --again               run those that have passed too
  --new-seeds MINUTES   play unseen seeds of all generators, or of the named ones
  --command NAME=TEXT   replace the command of a row
  --list                list the rows with their last results

With STRICT=1, a row that cannot run here fails. Logs and the durations of test files are in out/checks.
Exit code: 0 no row failed; 1 one did; 2 an argument is wrong; 130 interrupted`;

function numberOf(flag, text, pattern, expected) {
  if (!pattern.test(text ?? '')) throw new UsageError(`invalid ${flag} "${text ?? ''}"; expected ${expected}`);
  return Number(text);
}

function tierOf(text) {
  if (Object.hasOwn(TIERS, text)) return text;
  throw new UsageError(`unknown tier "${text ?? ''}"; expected ${Object.keys(TIERS).join(', ')}`);
}

/** After the names, an unknown word starts the arguments of the row's own command, which may well have a `--help`. */
function parse(argv) {
  const words = argv.flatMap((word) => /^(--seed|--size)=(.*)/.exec(word)?.slice(1) ?? word);
  const options = { extra: [] };
  while (words.length > 0) {
    const word = words.shift();
    if (word === '--seed') options.seed = numberOf(word, words.shift(), /^(\d{1,15}|0x[\da-f]+)$/i, 'a whole number');
    else if (word === '--size') options.size = numberOf(word, words.shift(), /^[1-9]\d*$/, 'a whole number from 1');
    else if (options.names !== undefined) options.extra = [...(word === '--' ? [] : [word]), ...words.splice(0)];
    else if (word === '--tier') options.tier = tierOf(words.shift());
    else if (word === '--new-seeds') options.minutes = numberOf(word, words.shift(), /^\d{1,4}(\.\d+)?$/, 'minutes');
    else if (word === '--command') options.replaced = (words.shift() ?? '').split(/=(.*)/s);
    else if (word === '--again') options.isAgain = true;
    else if (word === '--list') options.isList = true;
    else if (word === '--help' || word === '-h') options.isHelp = true;
    else if (word.startsWith('-')) throw new UsageError(`unknown option "${word}"; see "npm run check -- --help"`);
    else options.names = word.split(',');
  }
  return options;
}

function withReplacedCommand(rows, [name, run]) {
  if (!run || !rows.some((row) => row.name === name))
    throw new UsageError('--command takes the name of a row, "=" and a command');
  return rows.map((row) => (row.name === name ? { ...row, run } : row));
}

function choose(rows, { names, tier, seed, size, extra, minutes }) {
  const ofTier = rows.filter((row) => tier === undefined || row.tiers.includes(tier));
  const chosen = names?.flatMap((name) => rowsNamed(rows, name, tier)) ?? ofTier;
  for (const [field, value] of Object.entries({ seed, size })) {
    if (value === undefined) continue;
    if (names === undefined || minutes !== undefined) throw new UsageError(`--${field} is for a run of named rows`);
    if (chosen.every((row) => row[field] === undefined))
      throw new UsageError(`${names} takes no ${field}; to pass --${field} to its command, put "--" before it`);
  }
  if (extra.length > 0 && (names.length > 1 || minutes !== undefined))
    throw new UsageError(`unexpected "${extra[0]}": arguments need a run of a single name`);
  if (minutes === undefined) return chosen;
  const generators = chosen.filter((row) => row.sample !== undefined);
  if (generators.length === 0) throw new UsageError(`${names ?? tier} has no generator`);
  return generators;
}

function lastResultOf(row, memory) {
  const last = memory.lastResult(row);
  if (last === undefined) return 'never run';
  const isOutdated = last.verdict === 'ok' && row.inputs !== null && !memory.hasPassed(row, commandsOf(row));
  const why = isOutdated ? 'its inputs have changed' : last.why;
  return `${last.verdict} in ${last.seconds} s, ${last.at.slice(0, 16).replace('T', ' ')} UTC${why ? ` (${why})` : ''}`;
}

function printList(rows, memory) {
  for (const row of rows) {
    const notes = [
      row.seed !== undefined && '--seed',
      row.size !== undefined && `--size ${row.size}`,
      row.needs !== undefined && `needs ${row.needs.join(', ')}`,
    ].filter(Boolean);
    console.log(`${row.name.padEnd(26)} ${row.tiers.join(',').padEnd(15)} ${lastResultOf(row, memory)}`);
    console.log(`    ${row.about}${notes.length > 0 ? ` [${notes.join('; ')}]` : ''}`);
  }
}

/** A row that was named runs whatever is remembered. */
function jobsOf(rows, chosen, { names, seed, size, extra, isAgain }) {
  const named = names === undefined ? [] : chosen;
  return withRequired(rows, chosen).map((row) => {
    const isNamed = named.includes(row);
    const wish = isNamed ? { seed, size, extra: row === named.at(-1) ? extra : [] } : {};
    const commands = commandsOf(row, wish);
    const isRecorded = `${commands}` === `${commandsOf(row)}`;
    return { row, commands, replay: replayOf(row, wish), mayRemember: !isNamed && !isAgain, isRecorded };
  });
}

async function passes(rows, chosen, options, context) {
  const tier = TIERS[options.tier] ?? {};
  const isSearch = options.minutes !== undefined;
  const jobs = isSearch
    ? jobsOf(rows, chosen, { extra: [] }).filter(({ row }) => !chosen.includes(row))
    : jobsOf(rows, chosen, options);
  const results = await runJobs(jobs, {
    ...context,
    limitS: tier.limitS,
    overlaps: tier.overlaps && options.names === undefined,
    isStrict: tier.isStrict || process.env.STRICT === '1',
  });
  const hasPassed = [...results.values()].every(({ verdict }) => verdict === 'ok' || verdict === 'skipped');
  if (isSearch && hasPassed) return searchSeeds(chosen, options.minutes, context);
  printSummary(jobs, results);
  return hasPassed;
}

async function perform(root, table, options) {
  const rows = options.replaced === undefined ? table : withReplacedCommand(table, options.replaced);
  const chosen = choose(rows, options);
  const memory = new Memory(root, withRequired(rows, chosen));
  if (options.isHelp) console.log(`${USAGE}\n`);
  if (options.isHelp || options.isList || (options.names ?? options.tier ?? options.minutes) === undefined) {
    printList(chosen, memory);
    return 0;
  }
  const interruption = new AbortController();
  for (const name of ['SIGINT', 'SIGTERM']) process.on(name, () => interruption.abort());
  const hasPassed = await passes(rows, chosen, options, { root, memory, signal: interruption.signal });
  if (interruption.signal.aborted) return 130;
  return hasPassed ? 0 : 1;
}

/** @returns the exit code */
export async function check(root, rows, argv) {
  try {
    return await perform(root, rows, parse(argv));
  } catch (error) {
    if (!(error instanceof UsageError)) throw error;
    console.error(`varve: ${error.message}`);
    return 2;
  }
}
