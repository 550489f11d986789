/** Runs `varve` in this process, which saves the half second that a new one needs to load its modules. */
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { Socket } from 'node:net';
import { createInterface } from 'node:readline';
import { Readable } from 'node:stream';
import { onTestFinished, vi } from 'vitest';
import { compiled } from '../../harness/package-root.js';
import { runProgram } from '../../src/cli/program.js';

export const PROGRAM = compiled('src/cli/main.js');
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

/** Lends this process's arguments, standard streams, signals and exit code to a command, until `run` has ended. */
async function lend(args: string[], input: string | Buffer, run: (stdout: Pipe) => Promise<unknown>): Promise<Ended> {
  if (process.stdout instanceof Pipe) throw new Error('another command is still running');
  const streams = { stdin: Readable.from([Buffer.from(input)]), stdout: new Pipe(), stderr: new Pipe() };
  const spies = Object.entries(streams).map(([name, stream]) => vi.spyOn(process, name, 'get').mockReturnValue(stream));
  const listeners = SIGNALS.flatMap((signal) => process.listeners(signal));
  const { argv } = process;
  process.argv = [process.execPath, PROGRAM, ...args];
  await run(streams.stdout);
  const code = Number(process.exitCode ?? 0);
  Object.assign(process, { argv, exitCode: undefined });
  for (const spy of spies) spy.mockRestore();
  for (const signal of SIGNALS) {
    for (const listener of process.listeners(signal)) if (!listeners.includes(listener)) process.off(signal, listener);
  }
  return { code, stdout: streams.stdout.text, stderr: streams.stderr.text };
}

/** Runs a command with this input. Run one at a time. */
export function varveWithInput(input: string | Buffer, ...args: string[]): Promise<Ended> {
  return lend(args, input, () => runProgram(args));
}

export function varve(...args: string[]): Promise<Ended> {
  return varveWithInput('', ...args);
}

/**
 * Starts `varve dev` in this process, and resolves at its first output. Only its nodes are child processes. `interrupt` acts as
 * Ctrl-C, and is also called when the test ends.
 */
export async function startDev(...flags: string[]) {
  const args = ['dev', ...flags];
  let running: Promise<void>;
  let onSignal: NodeJS.SignalsListener;
  const { code, stdout, stderr } = await lend(args, '', async (output) => {
    running = runProgram(args);
    await Promise.race([once(output, 'written'), running]);
    onSignal = process.listeners('SIGINT').at(-1)!;
  });
  if (stdout === '') throw new Error(`varve dev ended with ${code}: ${stderr}`);
  const interrupt = () => lend(args, '', () => Promise.all([onSignal('SIGINT'), running]));
  onTestFinished(async () => void (await interrupt()));
  return { stdout, stderr, interrupt };
}

/** Runs `varve` in a child process, for commands that change process state, such as starting a node. */
export function varveProcess(...args: string[]): Promise<Ended> {
  return new Promise((resolve) => {
    execFile(process.execPath, [PROGRAM, ...args], (error, stdout, stderr) =>
      resolve({ code: error === null ? 0 : (error.code as number), stdout, stderr }),
    );
  });
}

/** Starts a process that is stopped when the test ends, at the latest. Resolves at its first line of output. */
export async function startVarve(...args: string[]): Promise<{ child: ChildProcess; line: string }> {
  const child = spawn(process.execPath, [PROGRAM, ...args], { stdio: ['ignore', 'pipe', 'pipe'] });
  // Stop `varve dev` with SIGINT, so that it can stop its nodes.
  onTestFinished(async () => void (await stop(child, args[0] === 'dev' ? 'SIGINT' : 'SIGKILL')));
  let stderr = '';
  child.stderr.on('data', (chunk) => (stderr += chunk));
  const failed = once(child, 'close').then(() => Promise.reject(new Error(`varve ${args[0]} ended: ${stderr}`)));
  const [line] = await Promise.race([once(createInterface({ input: child.stdout }), 'line'), failed]);
  return { child, line };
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
