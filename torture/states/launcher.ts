/** Starts a store's processes one after the other, and keeps what the latest has printed. */
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, mkdirSync, openSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type { Cleanup } from '../../harness/cleanup.js';
import { marked, newMark, signalFamily } from '../../harness/process-family.js';
import { logTail } from '../../harness/server-process.js';
import { rebootCommand } from '../trace/reboot.js';

export const POLL_MS = 5;

export interface Launch {
  /** The variables and the words that come before a reboot's command, and the command line. */
  readonly prefix: readonly string[];
  readonly words: readonly string[];
  readonly hasRebooted: boolean;
  /** Undefined gives the process a pipe, so that it can start before its input is known. */
  readonly input: string | undefined;
  /** Where the promises come from: the descriptors of store-host.ts, the standard output of a command, or nowhere. */
  readonly promises: 'host' | 'stdout' | 'none';
}

export interface Launched {
  readonly child: ChildProcess;
  readonly exit: Promise<[code: number | null, signal: NodeJS.Signals | null]>;
}

export class Launcher {
  readonly #folder: string;
  readonly #cwd: string;
  readonly #promisePipe: string;
  readonly #cleanup: Cleanup;
  readonly #mark = newMark();

  constructor(folder: string, cwd: string, promisePipe: string, cleanup: Cleanup) {
    this.#folder = folder;
    this.#cwd = cwd;
    this.#promisePipe = promisePipe;
    this.#cleanup = cleanup;
    mkdirSync(folder);
    cleanup.atEnd(() => signalFamily('SIGKILL', this.#mark));
  }

  start({ prefix, words, hasRebooted, input, promises }: Launch): Launched {
    writeFileSync(this.#path('input'), input ?? '');
    const inputFile = openSync(this.#path('input'), 'r');
    const log = openSync(this.#path('log'), 'w');
    const said = openSync(this.#promisePipe, 'w');
    const complaint = openSync(this.#path('complaint'), 'w');
    const steps = openSync(this.#path('steps'), 'w');
    const all = [...prefix, ...(hasRebooted ? rebootCommand(this.#folder) : []), ...words];
    const line: [string, string[]] = this.#mark === undefined ? ['env', all] : marked(this.#mark, 'env', all);
    const outputs =
      promises === 'host' ? [log, log, said, complaint, steps] : [promises === 'stdout' ? said : log, log];
    const child = this.#cleanup.spawn(...line, {
      cwd: this.#cwd,
      detached: true,
      stdio: [input === undefined ? 'pipe' : inputFile, ...outputs],
    });
    for (const fd of [inputFile, log, said, complaint, steps]) closeSync(fd);
    // A process that has ended without reading its input is judged by its exit.
    child.stdin?.on('error', () => {});
    return { child, exit: once(child, 'exit') as Launched['exit'] };
  }

  /** Kills whatever the latest process has left running. */
  async endFamily(): Promise<void> {
    while (signalFamily('SIGKILL', this.#mark).length > 0) await delay(POLL_MS);
  }

  get logTail(): string {
    return logTail(this.#path('log'));
  }

  linesOf(file: 'complaint' | 'steps'): string[] {
    return readFileSync(this.#path(file), 'utf8').trim().split('\n');
  }

  #path(file: string): string {
    return join(this.#folder, file);
  }
}
