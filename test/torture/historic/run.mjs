// Installs the buggy and the fixed version of each store of bugs.mjs, and makes a default run on both. Needs npm, pip and Go.
// Some fixed versions fail for other reasons. Those findings are accepted for the buggy version, which must then have one more.
// The versions and the reports stay in the folder.
//
//   node test/torture/historic/run.mjs [BUG…] [--out FOLDER] [--seed N]
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import { basename, join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { targetText } from '../../../dist/torture/target/report.js';
import { tortureTarget } from '../../../dist/torture/torture-target.js';
import { BUGS } from './bugs.mjs';

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { out: { type: 'string', default: 'out/historic' }, seed: { type: 'string', default: '1' } },
});

/** Each installs a version with `run`, and returns the source of the module's `open`. */
const INSTALLERS = {
  go(run, library, version) {
    run('go', 'get', `${library}@${version}`);
    run('go', 'build', '-mod=mod', '-o', 'store', 'serve.go', `${basename(library)}.go`);
    return "['./store']";
  },
  python(run, library, version) {
    run('python3', '-m', 'pip', 'install', '--target', 'packages', `${library}==${version}`);
    return JSON.stringify([
      run('python3', '-c', 'import sys; print(sys.executable)').trim(),
      '-S',
      'stores.py',
      library,
    ]);
  },
  javascript(run, library, version) {
    run('npm', 'install', '--no-audit', '--ignore-scripts', '--prefix', '.', `${library}@${version}`);
    return `({ data }) => import('./stores.mjs').then(({ STORES }) => STORES['${library}'](data))`;
  },
};

function install(cwd, { language, library, setting = 'default', promises = {} }, version) {
  const file = join(cwd, 'target.mjs');
  fs.cpSync(import.meta.dirname, cwd, { recursive: true });
  if (fs.existsSync(file)) return file;
  fs.writeFileSync(join(cwd, 'go.mod'), 'module store\ngo 1.21\n');
  const run = (program, ...args) => execFileSync(program, args, { cwd, encoding: 'utf8', stdio: 'pipe' });
  const open = INSTALLERS[language](run, library, version);
  fs.writeFileSync(file, `export default { settings: ${JSON.stringify({ [setting]: promises })}, open: ${open} };\n`);
  return file;
}

async function verdictOn(name, version, options) {
  const out = resolve(values.out, `${name}-${version}`);
  const file = install(out, BUGS[name], version);
  const report = await tortureTarget(file, { seed: Number(values.seed), only: BUGS[name].only, out, ...options }).catch(
    (error) => error.report ?? Promise.reject(error),
  );
  fs.writeFileSync(join(out, 'report.txt'), targetText(report));
  const verdict = report.failure ? 'fails' : report.inconclusive.length > 0 ? 'is inconclusive' : 'passes';
  console.log(
    `${name} ${version} ${verdict} in ${Math.round(report.tookMs / 1000)} s ${report.findings.map((one) => one.name)}`,
  );
  return { verdict, causes: report.findings.map((one) => one.name.split(':').slice(0, 3).join(':')) };
}

const names = positionals.length > 0 ? positionals : Object.keys(BUGS);
const outcomes = { 'told apart': [], 'told apart by a finding, but the fixed version has others': [], missed: [] };
const [clear, byFinding, misses] = Object.values(outcomes);
for (const name of names) {
  try {
    const fixed = await verdictOn(name, BUGS[name].fixed, { keepGoing: true });
    const buggy = await verdictOn(name, BUGS[name].buggy, { accept: fixed.causes });
    if (buggy.verdict !== 'fails' || fixed.verdict === 'is inconclusive') misses.push(name);
    else (fixed.verdict === 'passes' ? clear : byFinding).push(name);
  } catch (error) {
    console.log(`${name} cannot run: ${error.message}`);
    misses.push(name);
    process.exitCode = 1;
  }
}
for (const [outcome, some] of Object.entries(outcomes)) console.log(`${some.length} ${outcome}: ${some.join(', ')}`);
