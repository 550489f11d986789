/**
 * `npm run test:long -- mutants`: the proof that the tests would notice. Each mutant is a bug planted in a copy of the sources (released
 * code has no switch for it); the tests that are named with it must pass without it and fail with it. Every export of a file in
 * test/mutants is a table of them. A `killer` is `{ files, test?, env? }` for vitest, or `{ seeds, workload?, flags? }` for `torture sim`.
 *
 *   npm run test:long -- mutants                          every mutant, killed by its named test
 *   npm run test:long -- mutants --only NAME,NAME
 *   npm run test:long -- mutants --commit 5            a few quick ones, chosen by the last commit, as in CI
 *   npm run test:long -- mutants --safety              those that a release must kill
 *   npm run test:long -- mutants --unit                also: does it pass the ordinary tests? (some minutes each)
 *   npm run test:long -- mutants --only NAME --into D  tests nothing: leaves a copy with that bug in D, built, to see a failure for oneself
 *
 * Exit code 0: every mutant was killed; 1: one survived, or a test fails without any; 2: a flag or the table is wrong.
 */
import { execFile, execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { availableParallelism, tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { Command } from 'commander';
import { transformSync } from 'esbuild';
import { chooseForCommit, isSafety, loadMutants } from './mutant-choice.mjs';

const root = fileURLToPath(new URL('..', import.meta.url));
/** The regular tests of each mutated component, without simulations and crash images, as git pathspecs. */
const UNIT_TESTS = {
  store: [
    ...['disk', 'index', 'journal', 'log', 'record', 'segment', 'store'].map((folder) => `test/${folder}/`),
    ':!test/store/simulated/',
  ],
  raft: ['test/raft/', ':!test/raft/simulation.test.ts'],
  cluster: ['test/cluster/', 'test/client/'],
};
const RUN_MS = 15 * 60_000;
/** Exit codes of `varve torture sim` when a cluster has failed. */
const FAILED_CLUSTER = [10, 11, 12];

function fail(message, code) {
  console.error(`mutants: ${message}`);
  process.exit(code);
}

function run(folder, command, args, env = {}) {
  const options = {
    cwd: folder,
    timeout: RUN_MS,
    maxBuffer: 256 * 1024 * 1024,
    env: { ...process.env, ...env, NO_COLOR: '1' },
  };
  return new Promise((resolve, reject) => {
    execFile(command, args, options, (error, stdout, stderr) => {
      // The command failed to start, or exceeded the output buffer.
      if (typeof error?.code === 'string') reject(error);
      else resolve({ status: error === null ? 0 : (error.code ?? 'timeout'), output: `${stdout}${stderr}` });
    });
  });
}

const git = (...args) => execFileSync('git', args, { cwd: root, encoding: 'utf8' });
const isNative = ({ file }) => file.startsWith('native/');

/** Copies the built checkout. The copy shares node_modules, and the addon unless it is to build its own. */
function copyCheckout(folder, hasOwnAddon) {
  for (const file of git('ls-files', '-z', '--cached', '--others', '--exclude-standard').split('\0')) {
    if (file === '' || !existsSync(join(root, file))) continue;
    mkdirSync(join(folder, dirname(file)), { recursive: true });
    cpSync(join(root, file), join(folder, file));
  }
  cpSync(join(root, 'dist'), join(folder, 'dist'), { recursive: true, filter: (path) => !/\.(map|ts)$/.test(path) });
  for (const shared of hasOwnAddon ? ['node_modules'] : ['node_modules', 'build']) {
    symlinkSync(join(root, shared), join(folder, shared));
  }
  return folder;
}

function temporaryCopy(hasOwnAddon) {
  const folder = mkdtempSync(join(tmpdir(), 'varve-mutant-'));
  process.setMaxListeners(0).on('exit', () => rmSync(folder, { recursive: true, force: true }));
  return copyCheckout(folder, hasOwnAddon);
}

// Exiting removes the copies.
process.on('SIGINT', () => process.exit(130));
const copies = [];

/** Works on `jobs` items at a time. Each job keeps one copy of the checkout for all its items. */
async function each(items, jobs, work) {
  const left = items.values();
  const job = async (_, index) => {
    for (const item of left) {
      copies[index] ??= temporaryCopy(false);
      await work(item, copies[index]);
    }
  };
  await Promise.all(Array.from({ length: jobs }, job));
}

/** Replaces a source file of a copy, and compiles it alone if it is TypeScript. A mutant need not type-check. */
function writeSource(folder, file, text) {
  writeFileSync(join(folder, file), text);
  if (!file.endsWith('.ts')) return;
  const tsconfigRaw = readFileSync(join(root, 'tsconfig.json'), 'utf8');
  const { code } = transformSync(text, { loader: 'ts', target: 'es2023', sourcefile: file, tsconfigRaw });
  writeFileSync(join(folder, 'dist', file.replace(/ts$/, 'js')), code);
}

/** Applies the mutant to a copy. @returns the result of the addon's build, if it failed */
async function plant(mutant, folder) {
  writeSource(folder, mutant.file, texts.get(mutant));
  if (!isNative(mutant)) return undefined;
  const built = await run(folder, 'node', ['scripts/install.mjs', '--force']);
  return built.status === 0 ? undefined : built;
}

/** @returns the text of the file with the mutation applied */
function planted({ name, file, changes }) {
  let text = readFileSync(join(root, file), 'utf8');
  for (const [find, replace] of changes) {
    if (text.split(find).length !== 2) fail(`${name}: this must occur exactly once in ${file}:\n${find}`, 2);
    text = text.replace(find, () => replace);
  }
  return text;
}

const CLUSTERS = ['dist/src/cli/main.js', 'torture', 'sim', '--jobs', '1', '--json'];
/** The fault and append rates at which the default load finds the most bugs. */
const DENSE = ['--fault-every', '2', '--appends', '20'];

function clusters(folder, { seeds: [first, last], workload, flags = [] }) {
  const replayed = process.env.SIM_SEED;
  const seeds = replayed === undefined ? `${first}..${last}` : `${replayed}..${replayed}`;
  const load = workload === undefined ? DENSE : ['--workload', workload];
  return run(folder, 'node', [...CLUSTERS, ...load, ...flags, '--seeds', seeds]);
}

function runKiller(folder, killer) {
  return killer.seeds === undefined ? vitest(folder, killer) : clusters(folder, killer);
}

const nameOf = ({ seeds, workload, files, test }) =>
  seeds === undefined
    ? `${files.join(' ')}${test === undefined ? '' : ` -t '${test}'`}`
    : `simulated ${workload ?? 'clusters'}, seeds ${seeds.join(' to ')}`;

function vitest(folder, { files, test, env }) {
  const args = ['node_modules/vitest/vitest.mjs', 'run', '--bail=1', ...files];
  return run(folder, 'node', test === undefined ? args : [...args, '-t', test], env);
}

/** A mutant counts as killed only if a test ran and failed. A compile error or a hang proves nothing. */
function verdictOf({ status, output }) {
  if (status === 0) return 'SURVIVED';
  if (status === 'timeout') return 'TIMED OUT';
  if (FAILED_CLUSTER.includes(status)) return 'killed';
  return /\bTests\s+.*\d+ failed/.test(output) ? 'killed' : 'BROKEN';
}

/** Level names by test path prefix. */
const LEVELS = [
  ['test/torture/images/images', 'crash images'],
  ['test/torture/images/calls', 'failed calls'],
  ['test/raft/simulation', 'Raft simulation'],
  ['test/raft/scenarios', 'Raft scenarios'],
  ['test/store/simulated/', 'disk twin'],
  ['test/', 'tests'],
];

const failedRunOf = (output) => JSON.parse(output.split('\n').find((line) => line.startsWith('{'))).failures[0];

/** Describes what killed a mutant: level, seed and failure, and for a simulation the replay command. */
function killedBy({ status, output }, { name, killer }) {
  const replayed = (why, variable, seed) =>
    `seed ${seed}: ${why.split('\n', 1)[0].slice(0, 200)}\n          ${variable}=${seed} npm run test:long -- mutants --only ${name}`;
  if (FAILED_CLUSTER.includes(status)) {
    const { seed, message } = failedRunOf(output);
    return `cluster simulation, ${replayed(message, 'SIM_SEED', seed)}`;
  }
  const test = /FAIL\s+(?:\|\w+\|\s+)?(.*)/.exec(output);
  if (test === null || killer.files === undefined) return nameOf(killer);
  const [, level] = LEVELS.find(([path]) => killer.files[0].startsWith(path));
  const [, variable, simulated, why] = /seed \d+ failed; replay: (\w+_SEED)=(\d+).*\n(.*)/.exec(output) ?? [];
  if (simulated !== undefined) return `${level}, ${replayed(why, variable, simulated)}`;
  // Skip the source excerpts printed with a failure.
  const seed = /^[^|\n]*?(?:\bseed:? |_SEED=)(-?\d+)/m.exec(output)?.[1];
  return `${level}${seed === undefined ? '' : `, seed ${seed}`}: ${test[1].trim()}`;
}

/** Names each file, since vitest's projects ignore its flag `--exclude`. */
function unitTestsOf({ file }) {
  const component = /^src\/(raft|cluster)\//.exec(file)?.[1] ?? 'store';
  const files = git('ls-files', '--', ...UNIT_TESTS[component]).split('\n');
  return files.filter((each) => each.endsWith('.test.ts'));
}

function count(text) {
  if (!/^[1-9]\d*$/.test(text)) fail(`invalid count "${text}": expected a whole number from 1`, 2);
  return Number(text);
}

const command = new Command('npm run test:long -- mutants')
  .description('plant one bug after the other in a copy of the sources; the test that is named with it must find it')
  .option('--only <names>', 'some of them, comma separated')
  .option('--safety', 'those of the store, Raft, replication, recovery and deletion')
  .option('--commit <count>', 'this many quick ones, chosen by the files and the id of the last commit', count)
  .option('--jobs <count>', 'how many run at a time', count, availableParallelism())
  .option('--unit', 'also: does it pass the ordinary tests? Some minutes each', false)
  .option('--into <folder>', 'test nothing: leave a built copy with the one bug of --only in this new folder')
  .addHelpText(
    'after',
    '\nExit code: 0 every bug was found; 1 one was not, or a test fails without any; 2 a flag is wrong',
  )
  .exitOverride(({ exitCode }) => process.exit(exitCode === 0 ? 0 : 2));
const values = command.parse().opts();
const allMutants = await loadMutants();
const names = values.only?.split(',');
const unknown = names?.find((name) => !allMutants.some((mutant) => mutant.name === name));
if (unknown !== undefined)
  fail(`there is no "${unknown}"; there are ${allMutants.map(({ name }) => name).join(', ')}`, 2);
let chosen = allMutants.filter(({ name }) => names?.includes(name) ?? true);
if (values.safety) chosen = chosen.filter(isSafety);
if (values.commit !== undefined) {
  const [commit, ...changed] = git('show', '--first-parent', '--name-only', '--format=%H').split('\n');
  chosen = chooseForCommit(chosen, commit, changed, values.commit);
}
if (chosen.length === 0) fail('no mutant matches all of these flags', 2);

const texts = new Map(chosen.map((mutant) => [mutant, planted(mutant)]));

if (values.into !== undefined) {
  if (chosen.length !== 1) fail('--into takes one bug: name it with --only', 2);
  if (existsSync(values.into)) fail(`--into: ${values.into} is there already; remove it, or name another folder`, 2);
  const unbuilt = await plant(chosen[0], copyCheckout(values.into, isNative(chosen[0])));
  if (unbuilt !== undefined) fail(`the addon was not built:\n${unbuilt.output.slice(-4000)}`, 1);

  console.log(`${values.into} has this bug: ${chosen[0].says}`);
  process.exit(0);
}

console.log('without a mutant:');
let failed;
/** The killing tests, with those that differ only in their test names joined into one run. */
const joined = new Map();
for (const { killer } of chosen) {
  if (killer.seeds !== undefined) continue;
  const key = JSON.stringify({ ...killer, test: killer.test && 'some' });
  const tests = new Set([joined.get(key)?.test, killer.test].filter(Boolean));
  joined.set(key, { ...killer, test: [...tests].join('|') || undefined });
}
const killers = [...joined.values()];
await each(killers, values.jobs, async (killer, folder) => {
  if (failed !== undefined) return;
  const { status, output } = await runKiller(folder, killer);
  console.log(`  ${status === 0 ? 'passes' : 'FAILS '}  ${nameOf(killer)}`);
  if (status !== 0) failed = output;
});
if (failed !== undefined) fail(`it must pass before it can prove anything:\n${failed.slice(-4000)}`, 1);

const controls = new Map();

/** Whether the seed that failed with a mutant passes without it. The other seeds of the range prove nothing, so they do not run. */
async function seedPasses(folder, killer, { seed }) {
  const control = { ...killer, seeds: [seed, seed] };
  const key = JSON.stringify(control);
  if (!controls.has(key)) controls.set(key, clusters(folder, control));
  return (await controls.get(key)).status === 0;
}

const survivors = [];
let passUnit = 0;

async function judge(mutant, folder) {
  const startMs = performance.now();
  const original = readFileSync(join(folder, mutant.file), 'utf8');
  const result = (await plant(mutant, folder)) ?? (await runKiller(folder, mutant.killer));
  let verdict = verdictOf(result);
  let unit = '';
  if (values.unit) {
    const passes = (await vitest(folder, { files: unitTestsOf(mutant) })).status === 0;
    if (passes) passUnit++;
    unit = passes ? ', passes the ordinary tests' : ', found by the ordinary tests as well';
  }
  writeSource(folder, mutant.file, original);
  if (
    FAILED_CLUSTER.includes(result.status) &&
    !(await seedPasses(folder, mutant.killer, failedRunOf(result.output)))
  ) {
    verdict = 'FAILS WITHOUT';
  }
  if (verdict !== 'killed') survivors.push(mutant.name);
  const seconds = Math.round((performance.now() - startMs) / 1000);
  console.log(`${verdict.padEnd(9)} ${mutant.name}: ${mutant.says}${unit} (${seconds} s)`);
  console.log(`          ${verdict.startsWith('killed') ? 'by' : 'not by'} ${killedBy(result, mutant)}`);
  if (verdict === 'BROKEN') console.log(result.output.slice(-2000));
}

await each(
  chosen.filter((mutant) => !isNative(mutant)),
  values.jobs,
  judge,
);
if (chosen.some(isNative)) {
  // One copy serves them all, so that only the first compiles the whole addon.
  const folder = temporaryCopy(true);
  for (const mutant of chosen.filter(isNative)) await judge(mutant, folder);
}
console.log(
  `\n${chosen.length - survivors.length} of ${chosen.length} killed${values.unit ? `; ${passUnit} pass the ordinary tests` : ''}`,
);
if (survivors.length > 0) fail(`to repeat the others: npm run test:long -- mutants --only ${survivors}`, 1);
