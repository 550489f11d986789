/** Counts what a server process does during an interval: with a preloaded probe, from /proc, or with strace. */
import { readFileSync } from 'node:fs';
import { pathToFileURL } from 'node:url';
import type { Cleanup } from '../../../harness/cleanup.js';
import { compiled } from '../../../harness/package-root.js';
import { procFile, threadsOf } from '../../../harness/process-cost.js';
import { findProgram } from '../../../harness/programs.js';
import type { Machine, ServerProcess } from '../../../harness/server-process.js';
import { detach, isAttached } from '../../peers/sync-check.js';
import { type Counts, difference, PROBE_MARK, PROBE_SIGNAL } from './counts.js';

/** Starts counting. The function that it returns stops, and gives the counts since the start. */
export type Meter = (server: ServerProcess) => Promise<() => Promise<Counts>>;

export type Probe = 'heap-probe' | 'call-probe';

export function preloading(probe: Probe): Machine {
  const url = pathToFileURL(compiled(`bench/measure/lone-record/${probe}.js`)).href;
  return { command: (program, args) => [program, ['--import', url, ...args]] };
}

/** Reads the probe that `preloading` has put into the server. */
export const probeMeter: Meter = async (server) => {
  const read = async (): Promise<Counts> => {
    const reports = server.timesLogged(PROBE_MARK);
    process.kill(server.pid!, PROBE_SIGNAL);
    await server.logged(PROBE_MARK, reports + 1);
    return JSON.parse(readFileSync(server.logFile, 'utf8').split(PROBE_MARK).at(-1)!.split('\n')[0]!);
  };
  const before = await read();
  return async () => difference(await read(), before);
};

/** Counts voluntary context switches: each is a thread that went to sleep, and had to be woken. */
export const wakeUpMeter: Meter = async ({ pid }) => {
  const switchesOf = (thread: number): number =>
    Number(/^voluntary_ctxt_switches:\s*(\d+)/m.exec(procFile(pid, `task/${thread}/status`))?.[1] ?? 0);
  const read = (): Counts => ({
    'thread wake-ups: event loop': switchesOf(pid!),
    'thread wake-ups: other threads': threadsOf(pid!).reduce((sum, id) => sum + (id === pid ? 0 : switchesOf(id)), 0),
  });
  const before = read();
  return async () => difference(read(), before);
};

/** Counts the system calls of all threads. It counts nothing if strace is missing or may not attach. */
export function systemCallMeter(cleanup: Cleanup): Meter {
  return async ({ pid, logFile }) => {
    const [strace, file] = [findProgram('strace'), `${logFile}.strace`];
    if (strace === undefined) return async () => ({});
    const args = ['-c', '-f', '-o', file, '-p', `${pid}`];
    const tracer = cleanup.spawn(strace, args, { stdio: ['ignore', 'ignore', 'pipe'] });
    const isTracing = await isAttached(tracer, 1);
    return async () => {
      await detach([tracer]);
      return isTracing ? systemCallsOf(readFileSync(file, 'utf8')) : {};
    };
  };
}

/**
 * Parses the summary of `strace -c`, whose column of errors may be empty:
 *
 *   % time     seconds  usecs/call     calls    errors syscall
 *    61.20    0.012000          12      1000        17 futex
 */
export function systemCallsOf(summary: string): Counts {
  const rows = [...summary.matchAll(/^ *[\d.]+ +[\d.]+ +\d+ +(\d+) +(?:\d+ +)?([a-z_]\w*)$/gm)];
  return Object.fromEntries(
    rows.filter(([, , name]) => name !== 'total').map(([, calls, name]) => [`system calls: ${name}`, Number(calls)]),
  );
}
