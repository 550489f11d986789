/**
 * `npm run test:long -- spec`: the model checker spin visits every state of the models in spec/ within bounds (docs/internals/spec.md). It needs
 * spin and gcc (Debian packages of these names) and installs nothing.
 *
 *   npm run test:long -- spec                     every claim and every control, some minutes; one on each core, as far as memory goes
 *   npm run test:long -- spec --big            the larger bounds too: about an hour and 16 GB of memory
 *   npm run test:long -- spec --only NAME,NAME
 *
 * Exit code 0: each claim held and each control was refuted; 1: not so, or not exhausted; 2: wrong flag; 3: spin or gcc is
 * missing.
 */
import { execFile, spawnSync } from 'node:child_process';
import { copyFileSync, existsSync, mkdtempSync, rmSync } from 'node:fs';
import { availableParallelism, freemem, tmpdir } from 'node:os';
import { join } from 'node:path';
import { Command } from 'commander';
import { runs } from '../spec/runs.mjs';

const MEMORY_MIB = { short: 6000, big: 24_000 };
const DEPTH_MAX = 100_000;

function fail(message, code) {
  console.error(`spec: ${message}`);
  process.exit(code);
}

function run(folder, command, args) {
  return new Promise((resolve, reject) => {
    execFile(command, args, { cwd: folder, maxBuffer: 1 << 28 }, (error, stdout, stderr) => {
      // A string code means that the command failed to start.
      if (typeof error?.code === 'string') reject(error);
      else resolve({ status: error === null ? 0 : error.code, output: `${stdout}${stderr}` });
    });
  });
}

async function must(folder, command, args) {
  const { status, output } = await run(folder, command, args);
  if (status !== 0) fail(`${command} ${args.join(' ')} failed:\n${output.slice(0, 2000)}`, 1);
}

/** Returns the model's output for each step that leads to the violation. */
async function counterexample(folder) {
  const { output } = await run(folder, './pan', ['-r', 'model.pml.trail']);
  const lines = output.slice(0, output.indexOf('spin: trail ends')).split('\n');
  return lines.filter((line) => line.trim() !== '' && !/^\s*\d+:\s|^MSC:|^pan:/.test(line));
}

/** Runs spin on a model. Models that must fail are searched breadth first, to get a shortest counterexample. */
async function check({ flags, terms, entries, refuted, big, model = 'replication.pml' }) {
  const folder = mkdtempSync(join(tmpdir(), 'varve-spec-'));
  try {
    copyFileSync(new URL(`../spec/${model}`, import.meta.url), join(folder, 'model.pml'));
    const macros = [...flags, `TERMS=${terms}`, `ENTRIES=${entries}`, refuted ? 'BFS' : 'COUNT'].map(
      (flag) => `-D${flag}`,
    );
    await must(folder, 'spin', [...macros, '-a', 'model.pml']);
    const memory = `-DMEMLIM=${big ? MEMORY_MIB.big : MEMORY_MIB.short}`;
    const search = refuted ? ['-DBFS', '-O1'] : ['-O2'];
    await must(folder, 'gcc', ['-w', '-DSAFETY', '-DNOREDUCE', memory, ...search, '-o', 'pan', 'pan.c']);
    const began = performance.now();
    const { output } = await run(folder, './pan', ['-E', '-w22', `-m${DEPTH_MAX}`]);
    const number = (pattern) => Number(pattern.exec(output)?.[1] ?? Number.NaN);
    return {
      output,
      seconds: (performance.now() - began) / 1000,
      states: number(/([\d.e+]+) states, stored/),
      transitions: number(/([\d.e+]+) transitions/),
      violated: /assertion violated (.*) \(at depth/.exec(output)?.[1],
      exhausted: /errors: 0/.test(output) && !/not completed|out of memory|max search depth too small/i.test(output),
      counts: new Map([...output.matchAll(/^count (\S+) (\d+)$/gm)].map(([, kind, count]) => [kind, Number(count)])),
      trace: existsSync(join(folder, 'model.pml.trail')) ? await counterexample(folder) : [],
    };
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

/** A property holds only if the search was exhaustive and reached every kind of step listed in `reaches`. */
function verdictOf({ refuted, reaches }, result) {
  if (refuted) return result.violated === undefined ? 'NOT REFUTED' : `refuted in ${result.trace.length} steps`;
  if (result.violated !== undefined) return 'VIOLATED';
  if (!result.exhausted) return 'NOT EXHAUSTED';
  const missing = reaches.filter((kind) => !result.counts.get(kind));
  return missing.length > 0 ? `NEVER REACHED: ${missing.join(' ')}` : 'holds';
}

const values = new Command('npm run test:long -- spec')
  .description('exhaust the specification with spin')
  .option('--big', 'the runs that take more memory and minutes, too', false)
  .option('--only <names>', 'some of them, comma separated')
  .exitOverride(({ exitCode }) => process.exit(exitCode === 0 ? 0 : 2))
  .parse()
  .opts();
const names = values.only?.split(',');
const unknown = names?.find((name) => !runs.some((each) => each.name === name));
if (unknown !== undefined) fail(`there is no "${unknown}"; there are ${runs.map(({ name }) => name).join(', ')}`, 2);
for (const [tool, flag] of [
  ['spin', '-V'],
  ['gcc', '--version'],
]) {
  if (spawnSync(tool, [flag]).error) {
    fail(`skipped: ${tool} is not installed (Debian: apt-get install ${tool})`, 3);
  }
}

const chosen = runs.filter(({ name, big }) => names?.includes(name) ?? (values.big || !big));
const columns = [26, 8, 12, 12, 8];
const row = (...cells) =>
  console.log(
    cells
      .map((cell, i) => `${cell}`.padEnd(columns[i] ?? 0))
      .join(' ')
      .trimEnd(),
  );
let failures = 0;
const traces = [];
row('run', 'bounds', 'states', 'transitions', 'seconds', 'verdict');
const memoryMib = values.big ? MEMORY_MIB.big : MEMORY_MIB.short;
const lanes = Math.max(1, Math.min(availableParallelism(), Math.floor(freemem() / 2 ** 20 / memoryMib)));
/** Run i starts when run i − `lanes` has ended. */
const results = [];
for (const [i, each] of chosen.entries()) {
  results.push((results[i - lanes] ?? Promise.resolve()).then(() => check(each)));
}
for (const [i, each] of chosen.entries()) {
  const result = await results[i];
  const verdict = verdictOf(each, result);
  const asExpected = each.refuted ? verdict.startsWith('refuted') : verdict === 'holds';
  if (!asExpected) failures++;
  const { states, transitions, seconds } = result;
  row(each.name, `${each.terms} × ${each.entries}`, states, transitions, seconds.toFixed(1), verdict);
  if (result.trace.length > 0) traces.push([each, result]);
  else if (!asExpected) console.log(result.output.slice(-1500));
}
console.log('\nbounds: leader epochs × log entries, on 3 voters or, for direct flush, in 2 logs');
for (const [{ name, says }, { trace, violated }] of traces) {
  console.log(`\n${name}: ${says}\n${trace.map((line) => `  ${line}`).join('\n')}\n  violates: ${violated}`);
}
console.log(`\n${chosen.length - failures} of ${chosen.length} as expected`);
process.exitCode = failures === 0 ? 0 : 1;
