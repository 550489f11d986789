/**
 * Runs checks (rows of table.mjs) in their lanes, which are queues that can run side by side. It prints each row's output and result when
 * the row ends. A failed row stops only the rows that require it.
 */
import { readFileSync } from 'node:fs';
import { execute, failureLines } from './execution.mjs';
import { laneOf } from './row.mjs';

/**
 * @typedef {object} Job
 * @property {import('./row.mjs').Row} row
 * @property {string[]} commands
 * @property {string} replay
 * @property {boolean} mayRemember An earlier pass stands for this run.
 * @property {boolean} isRecorded False with a chosen seed, size or arguments, whose result says little about the row.
 */

export function resultLine(name, { verdict, seconds, why }) {
  return `${verdict.padEnd(7)} ${String(seconds).padStart(5)} s  ${name}${why === undefined ? '' : ` (${why})`}`;
}

/** `earlier` are the rows above it that have not ended. */
function mayStart(row, earlier, overlaps) {
  if (row.isAlone || !overlaps) return earlier.length === 0;
  const awaited = [...row.requires, ...(row.after ?? [])];
  if (earlier.some((each) => each.isAlone || awaited.includes(each.name))) return false;
  return earlier.filter((each) => laneOf(each) === laneOf(row)).length < laneOf(row).slots;
}

async function executeAndPrint({ row, commands }, { root, memory, overlaps, limitS = 0, signal }) {
  const { niceness, limitFactor } = laneOf(row);
  const isLive = row.isAlone || !overlaps;
  console.log(isLive ? `\n=== ${row.name}` : `started          ${row.name}`);
  const result = await execute(row, commands, {
    root,
    signal,
    files: memory.filesOf(row),
    limitS: limitS * limitFactor,
    niceness: overlaps ? niceness : 0,
    onOutput: isLive ? (text) => process.stdout.write(text) : undefined,
  });
  if (!isLive) console.log(`\n=== ${row.name}\n${readFileSync(result.log, 'utf8').trimEnd()}`);
  return result;
}

async function resultOf(job, results, run) {
  const { row, commands } = job;
  const { memory, isStrict } = run;
  const unmet = row.requires.find((name) => results.get(name).verdict !== 'ok');
  if (unmet !== undefined) return { verdict: results.get(unmet).verdict, seconds: 0, why: `requires ${unmet}` };
  if (job.mayRemember && memory.hasPassed(row, commands)) return { verdict: 'ok', seconds: 0, why: 'remembered' };

  if (job.isRecorded) memory.forget(row);
  const result = await executeAndPrint(job, run);
  const isOutdated = result.verdict === 'ok' && memory.haveInputsChanged(row);
  if (isOutdated) result.why = 'its inputs changed during the run';
  if (job.isRecorded) memory.record(row, commands, result, result.verdict === 'ok' && !isOutdated);
  return isStrict && (isOutdated || result.verdict === 'skipped') ? { ...result, verdict: 'FAILED' } : result;
}

/** @returns the result of each job by its row's name, in the order of the jobs */
export async function runJobs(jobs, run) {
  const results = new Map();
  const running = new Map();
  const start = async (job) => {
    const result = await resultOf(job, results, run).catch((error) => ({
      verdict: 'FAILED',
      seconds: 0,
      why: String(error),
    }));
    console.log(resultLine(job.row.name, result));
    results.set(job.row.name, result);
    running.delete(job);
  };
  for (;;) {
    const unfinished = jobs.filter(({ row }) => !results.has(row.name));
    for (const [i, job] of unfinished.entries()) {
      const earlier = unfinished.slice(0, i).map(({ row }) => row);
      const isDue = !running.has(job) && !run.signal.aborted && mayStart(job.row, earlier, run.overlaps);
      if (isDue) running.set(job, start(job));
    }
    if (running.size === 0) break;
    await Promise.race(running.values());
  }
  return new Map(jobs.map(({ row }) => [row.name, results.get(row.name) ?? { verdict: 'stopped', seconds: 0 }]));
}

export function printFailure(replay, { log, why }) {
  const lines = failureLines(log).map((line) => `    ${line}\n`);
  console.log(`${replay}    # ${why}\n${lines.join('')}`);
}

/** The last line is "N passed, N failed". A row that was stopped has not passed, so it counts as failed. */
export function printSummary(jobs, results) {
  const having = (...verdicts) => [...results].filter(([, { verdict }]) => verdicts.includes(verdict));
  console.log(`\n${[...results].map(([name, result]) => resultLine(name, result)).join('\n')}`);
  console.log(`total   ${process.uptime().toFixed().padStart(5)} s, ${having('skipped').length} skipped\n`);
  for (const { row, replay } of jobs) {
    const result = results.get(row.name);
    if (result.verdict === 'FAILED' && result.log !== undefined) printFailure(replay, result);
  }
  console.log(`${having('ok').length} passed, ${having('FAILED', 'stopped').length} failed`);
}
