// Runs `varve torture --target` on each planted bug with three seeds, and on the correct log and queue with ten. It fails unless every
// bug is found, every correct run passes without a warning, and each run on one node ends within three minutes.
// The setting "replicated" stands for all those of the three-node broker.
//
//   node test/torture/planted/run.mjs [SETTING…] [--seeds N] [--only FAULTS] [--jobs N] [--out FOLDER]
import { parseArgs } from 'node:util';
import { targetText } from '../../../dist/torture/target/report.js';
import { tortureTarget } from '../../../dist/torture/torture-target.js';
import { REPLICATION_BUGS, BUGS as STORAGE_BUGS } from './bugs.mjs';

const BUGS = { ...STORAGE_BUGS, ...REPLICATION_BUGS };
const REPLICATED = [...Object.keys(REPLICATION_BUGS), 'raft'];
const RUN_MS_MAX = 180_000;
const text = { type: 'string' };
const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { seeds: text, only: text, jobs: text, out: text },
});
const settings =
  positionals.length > 0
    ? positionals.flatMap((name) => (name === 'replicated' ? REPLICATED : name))
    : [...Object.keys(STORAGE_BUGS), 'log', 'queue'];

function countOf(flag, fallback) {
  const count = Number(values[flag] ?? fallback);
  if (!Number.isInteger(count) || count < 1) throw new Error(`--${flag} needs a positive integer`);
  return count;
}

const due = settings.flatMap((setting) =>
  Array.from({ length: countOf('seeds', setting in BUGS || setting === 'raft' ? 3 : 10) }, (_, i) => ({
    setting,
    seed: i + 1,
  })),
);
const totals = { found: 0, MISSED: 0, passed: 0, ACCUSED: 0, INCONCLUSIVE: 0, SLOW: 0 };

function outcomeOf({ setting, failure, inconclusive, warnings }) {
  if (failure ? failure.kind === 'tool' : inconclusive.length > 0) return 'INCONCLUSIVE';
  if (setting in BUGS) return failure ? 'found' : 'MISSED';
  return failure || warnings.length > 0 ? 'ACCUSED' : 'passed';
}

async function work() {
  while (due.length > 0) {
    const options = { ...due.shift(), only: values.only?.split(','), out: values.out };
    const isReplicated = REPLICATED.includes(options.setting);
    const report = await tortureTarget(
      new URL(isReplicated ? 'raft-target.mjs' : 'target.mjs', import.meta.url),
      options,
    ).catch((error) => error.report ?? Promise.reject(error));
    const { setting, seed, tookMs, failure, inconclusive, warnings } = report;
    const outcome = outcomeOf(report);
    const message = failure?.message ?? inconclusive[0]?.reason ?? warnings[0] ?? '';
    const how = [/^(?:fault|finding) +([\w-]+):/m.exec(message)?.[1], message.split('\n')[0]]
      .filter(Boolean)
      .join(': ');
    console.log(`${setting.padEnd(28)} seed ${seed}  ${outcome} in ${Math.round(tookMs / 1000)} s  ${how}`);
    if (outcome !== 'found' && outcome !== 'passed') console.log(targetText(report).replace(/^/gm, '    '));
    totals[outcome]++;
    if (!isReplicated && tookMs > RUN_MS_MAX) totals.SLOW++;
    if (totals.SLOW > 0 || (outcome !== 'found' && outcome !== 'passed')) process.exitCode = 1;
  }
}

await Promise.all(Array.from({ length: countOf('jobs', 1) }, work));
console.log(
  Object.entries(totals)
    .map(([outcome, runs]) => `${runs} ${outcome.toLowerCase()}`)
    .join(', '),
);
