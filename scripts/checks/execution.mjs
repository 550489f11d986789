/** Runs the commands of one check (a row of table.mjs), each in a process group of its own, and keeps their output in a file. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { stripVTControlCharacters } from 'node:util';
import { PROBES } from './row.mjs';

const CANNOT_RUN = 3;
/** The exit codes of `timeout` after its SIGTERM and after its SIGKILL. */
const OVER_LIMIT = [124, 137];
const STRAGGLERS_WAIT_MS = 10_000;
const LAST_OUTPUT_WAIT_MS = 2000;
const FAILURE_LINES_MAX = 15;

function processesOf(group) {
  const { stdout } = spawnSync('ps', ['-eo', 'pgid=,stat=,pcpu=,wchan=,args='], { encoding: 'utf8' });
  return (stdout ?? '').split('\n').filter((line) => new RegExp(`^ *${group} +[^Z ]`).test(line));
}

/** Names and kills what has outlived the signal to its group, such as a blocked event loop. */
async function endStragglers(group, write) {
  const untilMs = performance.now() + STRAGGLERS_WAIT_MS;
  while (processesOf(group).length > 0 && performance.now() < untilMs) await sleep(100);
  const left = processesOf(group);
  for (const line of left) write(`ERROR: still running: ${line}\n`);
  if (left.length > 0) spawnSync('bash', ['-c', `kill -KILL -- -${group}`]);
}

/**
 * `timeout` leads the process group, and passes signals on to it. Node's `detached` would start a session instead, and Linux shares the
 * CPU equally among sessions, whatever their niceness. `setpriv` interrupts the command if this process is killed.
 */
async function exitCodeOf(command, { root, env, limitS = 0, niceness = 0, signal }, write) {
  const wrappers = `--pdeathsig INT nice -n ${niceness} timeout --kill-after=30 ${limitS}`.split(' ');
  const options = { cwd: root, env, stdio: ['ignore', 'pipe', 'pipe'] };
  const child = spawn('setpriv', [...wrappers, 'bash', '-c', `exec 2>&1; ${command}`], options);
  const streams = [child.stdout, child.stderr];
  for (const stream of streams) stream.on('data', write);
  const closed = new Promise((resolve) => child.on('close', resolve));
  const interrupt = () => child.kill('SIGINT');
  signal.addEventListener('abort', interrupt);
  const [code, killedBy] = await once(child, 'exit');
  signal.removeEventListener('abort', interrupt);

  const exitCode = killedBy === 'SIGKILL' ? 137 : (code ?? killedBy);
  if (signal.aborted || OVER_LIMIT.includes(exitCode)) await endStragglers(child.pid, write);
  // A process that the command has left behind keeps the pipe open.
  await Promise.race([closed, sleep(LAST_OUTPUT_WAIT_MS, undefined, { ref: false })]);
  for (const stream of streams) stream.destroy();
  return exitCode;
}

const isMet = (need) => spawnSync('bash', ['-c', PROBES[need] ?? `command -v ${need}`]).status === 0;

/**
 * Writes the output to `${files}.log`, and has vitest write the duration of each test file to `${files}.durations.tsv`.
 * @returns {Promise<{ verdict: 'ok' | 'skipped' | 'FAILED' | 'stopped', why?: string, seconds: number, log: string }>}
 */
export async function execute(row, commands, { files, onOutput, ...options }) {
  const startMs = performance.now();
  const log = `${files}.log`;
  const env = { ...process.env, TEST_DURATIONS: `${files}.durations.tsv` };
  mkdirSync(dirname(log), { recursive: true });
  writeFileSync(log, '');
  rmSync(env.TEST_DURATIONS, { force: true });
  const write = (text) => {
    appendFileSync(log, text);
    onOutput?.(text);
  };
  const result = (verdict, why) => ({ verdict, why, log, seconds: Math.round((performance.now() - startMs) / 1000) });

  const missing = row.needs?.filter((need) => !isMet(need)) ?? [];
  if (missing.length > 0) return result('skipped', `needs ${missing.join(', ')}`);
  const codes = [];
  for (const command of commands) {
    if (options.signal.aborted) break;
    write(`$ ${command}\n`);
    codes.push(await exitCodeOf(command, { ...options, env }, write));
  }
  if (options.signal.aborted) return result('stopped');
  const failure = codes.find((code) => code !== 0 && code !== CANNOT_RUN);
  if (failure === 124 && options.limitS > 0) return result('FAILED', `over ${options.limitS} s`);
  if (failure !== undefined) return result('FAILED', `exit ${failure}`);
  if (!codes.includes(CANNOT_RUN)) return result('ok');
  const lines = outputLines(log);
  return result('skipped', lines.find((line) => /\bskipped\b/.test(line)) ?? lines.at(-1));
}

function outputLines(log) {
  const lines = stripVTControlCharacters(readFileSync(log, 'utf8')).split('\n');
  return lines.map((line) => line.trim().slice(0, 200)).filter((line) => line !== '' && !line.startsWith('$ '));
}

/** What a log says of its failure: the names of tests with their errors and seeds, else lines that look like errors, else its end. */
export function failureLines(log) {
  const lines = outputLines(log);
  const hasFailedTests = lines.some((line) => line.startsWith('FAIL '));
  const pattern = hasFailedTests
    ? /^FAIL |^[A-Za-z]*Error: |SEED=|\bseed:/
    : /×|✗|[Ee]rror( TS\d+)?:|ERROR|FAILED|SUMMARY: /;
  const matching = lines.filter((line) => pattern.test(line));
  return [...new Set(matching.length > 0 ? matching : lines.slice(-5))].slice(0, FAILURE_LINES_MAX);
}
