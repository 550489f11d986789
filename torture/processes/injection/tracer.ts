/** Injects system call faults with strace, so the shipped program is tested unmodified. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';
import type { ServerProcess } from '../../../harness/server-process.js';

export const SYNCS = ['fdatasync', 'fsync', 'msync'] as const;

/** Delays each of the node's syncs by `extraMs`, for the next `ms`. @returns false if the process ended early or could not be traced */
export async function slowSyncs(node: ServerProcess, extraMs: number, ms: number): Promise<boolean> {
  const tracer = trace(node.pid as number, SYNCS, `delay_enter=${extraMs * 1000}`);
  const ended = once(tracer, 'exit').catch(() => {});
  const isSlowed = await Promise.race([delay(ms).then(() => true), ended.then(() => false)]);
  // On SIGTERM, strace detaches and the node continues.
  tracer.kill('SIGTERM');
  await ended;
  return isSlowed;
}

/** @param injection as in `strace -e inject=<calls>:<injection>` */
export function trace(pid: number, calls: readonly string[], injection: string): ChildProcess {
  const set = calls.join();
  const args = ['-f', '-p', `${pid}`, '-e', `trace=${set}`, '-e', `inject=${set}:${injection}`, '-o', '/dev/null'];
  return spawn('strace', args, { stdio: ['ignore', 'ignore', 'pipe'] });
}

/** Why strace cannot be used; undefined if this process may trace others of its user. */
export async function whyNoTracer(): Promise<string | undefined> {
  const victim = spawn('sleep', ['60'], { stdio: 'ignore' });
  try {
    await once(victim, 'spawn');
    const tracer = trace(victim.pid as number, ['fsync'], 'signal=SIGKILL');
    let said = '';
    const answered = new Promise<string | undefined>((resolve) => {
      tracer.once('error', () => resolve('strace is not installed'));
      tracer.once('exit', () => resolve(`strace failed: ${said.trim()}`));
      tracer.stderr?.setEncoding('utf8').on('data', (text: string) => {
        said += text;
        if (said.includes('attached')) resolve(undefined);
      });
    });
    const reason = await answered;
    tracer.kill('SIGKILL');
    return reason;
  } catch (error) {
    return (error as Error).message;
  } finally {
    victim.kill('SIGKILL');
  }
}
