// Installs the buggy and the fixed version of each store of bugs.mjs, and makes a default run on both. Needs npm, pip and Go.
// A bug is told apart if the buggy version has its finding, and the fixed version gets through all stages without it. Other findings
// are listed. The versions and the reports stay in the folder. It fails unless each bug is told apart.
//
//   node test/torture/historic/run.mjs [BUG…] [--out FOLDER] [--seed N]
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import { basename, join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { printableLines } from '../../../dist/src/input/terminal-text.js';
import { STAGES } from '../../../dist/torture/states/stages.js';
import { targetText } from '../../../dist/torture/target/report.js';
import { tortureTarget } from '../../../dist/torture/torture-target.js';
import { timed } from '../stores/timed.mjs';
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

/** By folder, since two bugs may share their versions. */
const reports = new Map();

async function reportOn(bug, version, accept) {
  const title = `${basename(bug.library)}-${version}`;
  const out = resolve(values.out, title);
  if (reports.has(out)) return reports.get(out);
  const file = install(out, bug, version);
  const { result: report, text } = await timed(() =>
    tortureTarget(file, { seed: Number(values.seed), out, accept }).catch(
      (error) => error.report ?? Promise.reject(error),
    ),
  );
  const stories = report.findings.filter((one) => one.isAccepted).map((one) => `${one.message}\nfinding  ${one.name}`);
  fs.writeFileSync(join(out, 'report.txt'), [...stories.map(printableLines), targetText(report)].join('\n\n'));
  console.log(`${title}: ${report.findings.length} findings in ${text}`);
  for (const { fault, reason } of report.inconclusive) console.log(`  inconclusive ${fault}: ${reason}`);
  reports.set(out, report);
  return report;
}

async function outcomeOf(bug) {
  // A run goes on after an accepted finding, and spends no time on its stack.
  const everything = Object.keys(STAGES);
  const fixed = await reportOn(bug, bug.fixed, everything);
  // Another finding may come before the bug's. So may the bug itself without its name, if a real kill happens to hit it.
  const mayFindOthers = fixed.findings.length > 0 || bug.promises !== undefined;
  const buggy = await reportOn(bug, bug.buggy, mayFindOthers ? everything : []);
  const [before, after] = [buggy, fixed].map(({ findings }) => findings.map(({ name }) => name));
  const isTheBug = ({ name, message }) => bug.finding.test(name) && (bug.message?.test(message) ?? true);
  const [bugBefore, bugAfter] = [buggy, fixed].map(({ findings }) => findings.filter(isTheBug).map(({ name }) => name));
  for (const name of new Set([...before, ...after])) {
    const versions = [before.includes(name) && 'buggy', after.includes(name) && 'fixed'].filter(Boolean);
    const mark = [...bugBefore, ...bugAfter].includes(name) ? '  (the bug)' : '';
    console.log(`  ${versions.join(' and ').padEnd(15)}  ${name}${mark}`);
  }
  const isComplete = !fixed.failure && fixed.inconclusive.length === 0;
  if (!isComplete) return 'inconclusive';
  // A report keeps one finding of each name, so another fault could hide the bug. One of its names must be gone altogether.
  if (bugAfter.length > 0 || bugBefore.every((name) => after.includes(name))) return 'missed';
  return after.length === 0 ? 'told apart' : 'told apart, but the fixed version has other findings';
}

const outcomes = {};
for (const name of positionals.length > 0 ? positionals : Object.keys(BUGS)) {
  const outcome = await outcomeOf(BUGS[name]).catch((error) => `not run (${error.message})`);
  console.log(`${name}: ${outcome}\n`);
  outcomes[outcome] = [...(outcomes[outcome] ?? []), name];
  if (!outcome.startsWith('told apart')) process.exitCode = 1;
}
for (const [outcome, some] of Object.entries(outcomes)) console.log(`${some.length} ${outcome}: ${some.join(', ')}`);
