/** Starts, monitors, pauses, kills and restarts one server of Varve or another system, always by process id. */
import type { ChildProcess } from 'node:child_process';
import { closeSync, openSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { VarveError } from '../src/errors/errors.js';
import type { Cleanup } from './cleanup.js';
import { processStat, threadsOf } from './process-cost.js';
import { familyOf, marked, signalFamily, signalProcess } from './process-family.js';

const READY_MS = 120_000;
const ASK_AGAIN_MS = 50;
const FREEZE_MS = 10_000;
const DAEMON_HINT = 'If it has daemonized, use its option to stay in the foreground. ';
const LOG_TAIL_LINES = 15;
/** How Go, Rust, Python, C, C++ and Java begin the report of a fatal error, whose long stack follows. */
const PANIC =
  /(^|\| )(panic|fatal error|Fatal Python error): |panicked at |Assertion .* failed|terminate called|Exception in thread/;

/** An environment that gives a process its own disk, clock or network. */
export interface Machine {
  /** Wraps a command to run on this machine. The process id must be the program's own. */
  command(program: string, args: readonly string[]): [program: string, args: string[]];
  /** Called after each process exits, to clean up. */
  onEnd?(pid: number): void;
}

export interface ServerOptions {
  readonly name: string;
  readonly command: string;
  readonly args: readonly string[];
  readonly env?: NodeJS.ProcessEnv;
  /** The folder for the server's output. */
  readonly folder: string;
  /** Environments in which the server runs; each wraps the command of the one before. */
  readonly machines?: readonly (Machine | undefined)[];
  /** Runs the server in `folder` as a process group, for servers started through a script. */
  readonly isGroup?: boolean | undefined;
  /** A process group's working directory. Default: `folder`. */
  readonly cwd?: string;
  /** Identifies the processes that leave the group (process-family.ts). */
  readonly mark?: number | undefined;
}

export class ServerProcess {
  readonly name: string;
  readonly logFile: string;
  readonly #options: ServerOptions;
  readonly #cleanup: Cleanup;
  #child: ChildProcess | undefined;
  /** The signal by which the process is expected to exit; undefined if it should keep running. */
  #ending: NodeJS.Signals | undefined;
  /** Set after an unexpected exit, with the process's last output. */
  failure: VarveError | undefined;
  /** When the last `kill` completed, in milliseconds since 1970. */
  killedAt = 0;
  onUnexpectedEnd: ((error: VarveError) => void) | undefined;

  constructor(options: ServerOptions, cleanup: Cleanup) {
    this.name = options.name;
    this.#options = options;
    this.#cleanup = cleanup;
    this.logFile = join(options.folder, `${options.name.replace(' ', '-')}.log`);
    if (options.mark !== undefined) cleanup.atEnd(() => signalFamily('SIGKILL', options.mark));
  }

  get pid(): number | undefined {
    return this.#child?.pid;
  }

  /** The ids of the server's processes that have not exited. */
  get pids(): number[] {
    if (!this.#options.isGroup) return this.isRunning ? [this.pid as number] : [];
    return familyOf(this.#options.mark, this.pid);
  }

  /** The signal that ended the server's last process, if any. */
  get signal(): NodeJS.Signals | undefined {
    return this.#child?.signalCode ?? undefined;
  }

  get isRunning(): boolean {
    return this.#child?.pid !== undefined && this.#child.exitCode === null && this.#child.signalCode === null;
  }

  start(): this {
    const { command, args, env, folder, cwd = folder, machines = [], isGroup, mark } = this.#options;
    let line: Parameters<Machine['command']> = [command, args];
    for (const machine of machines) line = machine?.command(...line) ?? line;
    if (mark !== undefined) line = marked(mark, ...line);
    const log = openSync(this.logFile, 'a');
    const child = this.#cleanup.spawn(...line, {
      ...(isGroup && { cwd, detached: true }),
      env: { ...process.env, ...env },
      stdio: ['ignore', log, log],
    });
    closeSync(log);
    this.#child = child;
    this.#ending = undefined;
    child.once('error', ({ message }) => this.#fail(message));
    child.once('exit', (code, signal) => {
      for (const machine of machines) machine?.onEnd?.(child.pid as number);
      if (this.#child === child && !this.#isMeant(code, signal)) this.#fail(signal ?? `code ${code}`);
    });
    return this;
  }

  /** Resolves when `text` has been logged `times` times. @throws VarveError in the same cases as `untilReady` */
  logged(text: string, times = 1): Promise<void> {
    return untilReady(`${this.name} to log ${text}`, [this], async () => {
      if (this.timesLogged(text) < times) throw new Error('it is still starting');
    });
  }

  timesLogged(text: string): number {
    return readFileSync(this.logFile, 'utf8').split(text).length - 1;
  }

  /** Kills the server with SIGKILL or another fatal signal, and resolves when its ports and file locks are free. */
  async kill(signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    const wasRunning = this.isRunning;
    if (wasRunning) {
      this.#ending = signal;
      const ended = new Promise((resolve) => this.#child!.once('exit', resolve));
      this.#send(signal);
      await ended;
    }
    const { isGroup, mark } = this.#options;
    // The id of a group that ended long ago may belong to another by now.
    const group = wasRunning ? this.pid : undefined;
    const deadline = performance.now() + READY_MS;
    while (isGroup && signalFamily('SIGKILL', mark, group).length > 0) {
      if (performance.now() > deadline) throw new Error(`a process of ${this.name} cannot be killed`);
      await delay(1);
    }
    if (wasRunning) this.killedAt = Date.now();
  }

  /** Waits for something else to SIGKILL the process. @returns whether it exited within `ms`; if not, the caller must kill it */
  async endsWithin(ms: number): Promise<boolean> {
    if (!this.isRunning) return true;
    this.#ending = 'SIGKILL';
    return new Promise((resolve) => {
      const timer = setTimeout(() => resolve(false), ms);
      this.#child!.once('exit', () => {
        clearTimeout(timer);
        resolve(true);
      });
    });
  }

  /** Stops gracefully, or kills after `ms`. Returns false if it had to kill. */
  async stop(ms: number, signal: NodeJS.Signals = 'SIGTERM'): Promise<boolean> {
    let clean = true;
    const timer = setTimeout(() => {
      clean = false;
      this.#send('SIGKILL');
    }, ms);
    await this.kill(signal);
    clearTimeout(timer);
    return clean;
  }

  /** @returns false if the process has exited or is being stopped */
  pause(): boolean {
    return this.#ending === undefined && this.#send('SIGSTOP');
  }

  resume(): void {
    this.#send('SIGCONT');
  }

  /** Pauses the server, and waits until every thread has stopped, which lets fsyncs finish. @throws VarveError TIMEOUT */
  async freeze(): Promise<void> {
    this.pause();
    const deadline = performance.now() + FREEZE_MS;
    // Wait before the first check, so that the caller can signal other servers before /proc is searched.
    do {
      if (performance.now() > deadline) throw new VarveError('TIMEOUT', `${this.name} did not stop on SIGSTOP`);
      await delay(1);
    } while (this.pids.flatMap(threadsOf).some((thread) => processStat(thread)?.isRunning));
  }

  lastWords(): string {
    return logTail(this.logFile);
  }

  #send(signal: NodeJS.Signals): boolean {
    if (!this.isRunning) return false;
    const { isGroup, mark } = this.#options;
    if (!isGroup) return this.#child!.kill(signal);
    // The search for processes outside the group takes milliseconds, so it waits until the caller has signalled other servers.
    // Stopping those processes gracefully is up to the server.
    const group = this.pid!;
    signalProcess(-group, signal === 'SIGKILL' ? 'SIGSTOP' : signal);
    if (['SIGKILL', 'SIGSTOP', 'SIGCONT'].includes(signal)) queueMicrotask(() => signalFamily(signal, mark, group));
    return true;
  }

  /** Whether the exit was the requested one. A process that is being stopped can still crash. */
  #isMeant(code: number | null, signal: NodeJS.Signals | null): boolean {
    return this.#ending !== undefined && (code === 0 || signal === this.#ending || signal === 'SIGKILL');
  }

  #fail(how: string): void {
    const hint = how === 'code 0' && this.#options.isGroup ? DAEMON_HINT : '';
    const message = `${this.name} ended by itself (${how}). ${hint}Its last words:\n${this.lastWords()}`;
    this.failure = new VarveError('CLOSED', message);
    this.onUnexpectedEnd?.(this.failure);
  }
}

/** The end of a program's output. The message of a panic is kept, with the line after it, however long its stack is. */
export function lastLines(lines: readonly string[], count: number): string[] {
  const from = Math.max(0, lines.length - count);
  const at = lines.findLastIndex((line) => PANIC.test(line));
  const panic = at < 0 ? [] : lines.slice(at, Math.min(at + 2, from));
  return [...panic, ...(at >= 0 && at + 2 < from ? ['…'] : []), ...lines.slice(from)];
}

export function logTail(file: string): string {
  try {
    return lastLines(readFileSync(file, 'utf8').trimEnd().split('\n'), LOG_TAIL_LINES).join('\n');
  } catch {
    return '(it wrote nothing)';
  }
}

/**
 * Retries until the servers answer. Newly started ones refuse connections or have no leader yet.
 *
 * @throws VarveError CLOSED when a server ends, TIMEOUT when there is no answer within `timeoutMs`
 */
export async function untilReady<T>(
  what: string,
  servers: readonly ServerProcess[],
  ask: () => Promise<T>,
  timeoutMs = READY_MS,
): Promise<T> {
  const deadline = performance.now() + timeoutMs;
  for (let pauseMs = 2; ; pauseMs = Math.min(2 * pauseMs, ASK_AGAIN_MS)) {
    try {
      return await ask();
    } catch (cause) {
      const failure = servers.map((server) => server.failure).find((found) => found !== undefined);
      if (failure !== undefined) throw failure;
      // CLOSED means that the load driver has exited, so retrying is pointless.
      if (cause instanceof VarveError && cause.code === 'CLOSED') throw cause;
      if (performance.now() > deadline) {
        throw new VarveError('TIMEOUT', `timed out waiting for ${what}: ${(cause as Error).message}`, { cause });
      }
    }
    await delay(pauseMs);
  }
}
