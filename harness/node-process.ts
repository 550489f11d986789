/** One `varve node` process of a benchmark's cluster: started, watched, killed, paused, ended; always by its own id. */
import type { ChildProcess } from 'node:child_process';
import { closeSync, openSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { VarveError } from '../src/errors.js';
import type { Cleanup } from './cleanup.js';

export interface NodeProcessOptions {
  readonly id: number;
  /** The program: a compiled `src/cli/main.js`. */
  readonly program: string;
  readonly args: readonly string[];
  /** Flags of Node.js itself. */
  readonly execArgv?: readonly string[];
  /** What starts it, such as the command of a machine that can lose power. Default: the program itself. */
  readonly command?: (program: string, args: readonly string[]) => [program: string, args: string[]];
  /** Where its output goes. */
  readonly folder: string;
  /** Told of each process that has ended, whatever ended it: what the command left behind can go. */
  readonly onEnd?: (pid: number) => void;
}

const LOG_TAIL_LINES = 15;

export class NodeProcess {
  readonly id: number;
  readonly logFile: string;
  readonly #options: NodeProcessOptions;
  readonly #cleanup: Cleanup;
  #child: ChildProcess | undefined;
  /** The signal that it is meant to end by; undefined: it is to go on. */
  #ending: NodeJS.Signals | undefined;
  /** Its last words; undefined unless it ended though nobody asked it to. */
  failure: VarveError | undefined;
  /** Told when the process ends and nobody asked it to. */
  onUnexpectedEnd: ((error: VarveError) => void) | undefined;

  constructor(options: NodeProcessOptions, cleanup: Cleanup) {
    this.id = options.id;
    this.#options = options;
    this.#cleanup = cleanup;
    this.logFile = join(options.folder, `node-${options.id}.log`);
  }

  get pid(): number | undefined {
    return this.#child?.pid;
  }

  /** The signal that ended its last process, if any. */
  get signal(): NodeJS.Signals | undefined {
    return this.#child?.signalCode ?? undefined;
  }

  get isRunning(): boolean {
    return this.#child !== undefined && this.#child.exitCode === null && this.#child.signalCode === null;
  }

  start(): void {
    const log = openSync(this.logFile, 'a');
    this.#ending = undefined;
    const { program, args, execArgv = [], command = (name, rest) => [name, [...rest]] } = this.#options;
    const child = this.#cleanup.spawn(...command(process.execPath, [...execArgv, program, ...args]), {
      stdio: ['ignore', log, log],
    });
    closeSync(log);
    this.#child = child;
    child.once('exit', (code, signal) => {
      this.#options.onEnd?.(child.pid as number);
      if (this.#child !== child || this.#isMeant(code, signal)) return;
      const how = signal ?? `code ${code}`;
      this.failure = new VarveError(
        'CLOSED',
        `node ${this.id} ended by itself (${how}). Its last words:\n${this.lastWords()}`,
      );
      this.onUnexpectedEnd?.(this.failure);
    });
  }

  /** kill -9, or another signal that ends it; resolves when it has ended. */
  async kill(signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    await this.#end(signal);
  }

  /** Somebody else is about to kill it; whoever asks kills it if that does not happen. @returns whether it did within `ms` */
  async endsWithin(ms: number): Promise<boolean> {
    const child = this.#child;
    if (child === undefined || !this.isRunning) return true;
    this.#ending = 'SIGKILL';
    return new Promise((resolve) => {
      const timer = setTimeout(() => resolve(false), ms);
      child.once('exit', () => {
        clearTimeout(timer);
        resolve(true);
      });
    });
  }

  /** A clean shutdown, made sure of by a kill if it takes longer than `ms`. Returns false if that was needed. */
  async stop(ms: number): Promise<boolean> {
    let clean = true;
    const timer = setTimeout(() => {
      clean = false;
      this.#child?.kill('SIGKILL');
    }, ms);
    await this.#end('SIGTERM');
    clearTimeout(timer);
    return clean;
  }

  /** @returns false for one that has ended, or is about to */
  pause(): boolean {
    return this.isRunning && this.#ending === undefined && this.#child!.kill('SIGSTOP');
  }

  resume(): void {
    this.#child?.kill('SIGCONT');
  }

  lastWords(): string {
    try {
      return readFileSync(this.logFile, 'utf8').trimEnd().split('\n').slice(-LOG_TAIL_LINES).join('\n');
    } catch {
      return '(it wrote nothing)';
    }
  }

  /** One that is about to be ended can still end for a reason of its own: an error, a crash. */
  #isMeant(code: number | null, signal: NodeJS.Signals | null): boolean {
    return this.#ending !== undefined && (code === 0 || signal === this.#ending || signal === 'SIGKILL');
  }

  async #end(signal: NodeJS.Signals): Promise<void> {
    const child = this.#child;
    if (child === undefined || !this.isRunning) return;
    this.#ending = signal;
    const ended = new Promise((resolve) => child.once('exit', resolve));
    child.kill(signal);
    await ended;
  }
}
