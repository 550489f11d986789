/** Runs `varve` in this process, which saves the half second that a new one needs to load its modules. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { Socket } from 'node:net';
import { createInterface } from 'node:readline';
import { Readable } from 'node:stream';
import { onTestFinished, vi } from 'vitest';
import { compiled } from '../../harness/package-root.js';
import { runProgram } from '../../src/cli/program.js';

export const PROGRAM = compiled('src/cli/main.js');
/** Child processes delay V8's optimizer as the test's own process does. */
export const COMPILER_FLAGS = process.execArgv.filter((flag) => flag.startsWith('--interrupt-budget'));
const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

export interface Ended {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** A fake pipe. Node.js represents pipes as sockets, which is how commands tell them from files. */
class Pipe extends Socket {
  text = '';

  override write(chunk: string | Buffer, done?: (error: null) => void): boolean {
    this.text += chunk;
    this.emit('written');
    done?.(null);
    return true;
  }
}

/** Runs a command with this input. It borrows this process's arguments, streams, signals and exit code, so run one at a time. */
export async function varveWithInput(input: string | Buffer, ...args: string[]): Promise<Ended> {
  if (process.stdout instanceof Pipe) throw new Error('another command is still running');
  const streams = { stdin: Readable.from([Buffer.from(input)]), stdout: new Pipe(), stderr: new Pipe() };
  const spies = Object.entries(streams).map(([name, stream]) => vi.spyOn(process, name, 'get').mockReturnValue(stream));
  const listeners = SIGNALS.flatMap((signal) => process.listeners(signal));
  const { argv } = process;
  process.argv = [process.execPath, PROGRAM, ...args];
  await runProgram(args);
  const code = Number(process.exitCode ?? 0);
  Object.assign(process, { argv, exitCode: undefined });
  for (const spy of spies) spy.mockRestore();
  for (const signal of SIGNALS) {
    for (const listener of process.listeners(signal)) if (!listeners.includes(listener)) process.off(signal, listener);
  }
  return { code, stdout: streams.stdout.text, stderr: streams.stderr.text };
}

export function varve(...args: string[]): Promise<Ended> {
  return varveWithInput('', ...args);
}

/** Starts a process that is stopped when the test ends, at the latest. Resolves at its first line; `output` keeps growing. */
export async function startVarve(...args: string[]) {
  const child = spawn(process.execPath, [...COMPILER_FLAGS, PROGRAM, ...args], { stdio: 'pipe' });
  // Stop `varve dev` with SIGINT, so that it can stop its nodes.
  onTestFinished(async () => void (await stop(child, args[0] === 'dev' ? 'SIGINT' : 'SIGKILL')));
  const output = { stdout: '', stderr: '' };
  for (const name of ['stdout', 'stderr']) child[name].on('data', (chunk) => (output[name] += chunk));
  const failed = once(child, 'close').then(() => Promise.reject(new Error(`varve ${args[0]} ended: ${output.stderr}`)));
  const [line] = await Promise.race([once(createInterface({ input: child.stdout }), 'line'), failed]);
  return { child, line, output };
}

/** @returns the exit code; null if the signal killed it */
export async function stop(child: ChildProcess, signal: NodeJS.Signals): Promise<number | null> {
  if (child.kill(signal)) await once(child, 'exit');
  return child.exitCode;
}

/** Makes the directory the working directory until the test has ended. */
export function workIn(directory: string): void {
  const before = process.cwd();
  process.chdir(directory);
  onTestFinished(() => process.chdir(before));
}
