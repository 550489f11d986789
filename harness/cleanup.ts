/** Tracks a run's processes and folders, and removes them when it finishes, fails or is interrupted. */
import { type ChildProcess, type SpawnOptions, spawn } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;
/** The exit code after a signal is 128 + the signal's number, as in shells. */
const EXIT_CODES = { SIGINT: 130, SIGTERM: 143, SIGHUP: 129 } as const;
const REMOVE_MS = 10_000;
const REMOVE_AGAIN_MS = 20;
const STILL_IN_USE: ReadonlySet<unknown> = new Set([
  'ENOTEMPTY',
  ...(process.platform === 'win32' ? ['EBUSY', 'EPERM'] : []),
]);

export class Cleanup {
  readonly #processes = new Set<ChildProcess>();
  readonly #groups = new Set<ChildProcess>();
  readonly #folders = new Set<string>();
  readonly #undo: (() => void)[] = [];
  readonly #uninterrupted = new Set<Promise<unknown>>();
  #isInterrupted = false;
  readonly #onExit = () => this.now();
  readonly #onSignal = async (signal: (typeof SIGNALS)[number]) => {
    this.#isInterrupted = true;
    if (this.#uninterrupted.size > 0) await Promise.allSettled(this.#uninterrupted);
    if (this.onInterrupt !== undefined) await this.onInterrupt();
    this.now();
    process.stderr.write(
      `\nvarve: ended by ${signal}: the run under way was broken off${this.hasPartialResult ? '' : ', and has no result'}\n`,
    );
    process.exit(EXIT_CODES[signal]);
  };
  /** A hook that is awaited before a signal ends the process. It must not reject, and is called for every signal. */
  onInterrupt: (() => Promise<void>) | undefined;
  /** Whether `onInterrupt` has reported what was measured. */
  hasPartialResult = false;
  keepFolders = false;

  constructor() {
    process.on('exit', this.#onExit);
    for (const signal of SIGNALS) process.on(signal, this.#onSignal);
  }

  /** A new folder, under `parent` (default: the system's folder for temporary files). */
  folder(parent: string = tmpdir()): string {
    const folder = mkdtempSync(join(parent, 'varve-bench-'));
    this.#folders.add(folder);
    return folder;
  }

  /** Spawns a process that the cleanup kills. With `detached` it leads a process group, and the whole group is killed. */
  spawn(command: string, args: readonly string[], options: SpawnOptions): ChildProcess {
    const child = spawn(command, args, options);
    // A process that failed to spawn never emits 'exit'.
    if (child.pid === undefined) return child;
    this.#processes.add(child);
    if (options.detached) this.#groups.add(child);
    child.once('exit', () => {
      if (this.#groups.delete(child)) endGroup(child);
      this.#processes.delete(child);
    });
    return child;
  }

  /**
   * Registers an action, such as an unmount, to run after processes are killed and before folders are removed. It must not throw.
   */
  atEnd(undo: () => void): void {
    this.#undo.push(undo);
  }

  /** Defers signal cleanup until `work`, such as a mount, has finished. After a signal, the result never settles. */
  async uninterrupted<T>(work: Promise<T>): Promise<T> {
    this.#uninterrupted.add(work);
    await work.catch(() => {});
    this.#uninterrupted.delete(work);
    return this.#isInterrupted ? new Promise(() => {}) : work;
  }

  /** Kills the processes, removes the folders and uninstalls the signal handlers. */
  async finish(): Promise<void> {
    const ended = [...this.#processes].map((child) => new Promise((resolve) => child.once('exit', resolve)));
    this.#killAll();
    await Promise.all(ended);
    this.#removeFolders();
    process.off('exit', this.#onExit);
    for (const signal of SIGNALS) process.off(signal, this.#onSignal);
  }

  /** Cleans up synchronously, for a process that is about to exit. */
  now(): void {
    this.#killAll();
    this.#removeFolders();
  }

  #killAll(): void {
    for (const child of this.#groups) endGroup(child);
    for (const child of this.#processes) child.kill('SIGKILL');
  }

  #removeFolders(): void {
    for (const undo of this.#undo.splice(0)) undo();
    if (this.keepFolders) return;
    for (const folder of this.#folders) removeFolder(folder);
    this.#folders.clear();
  }
}

/** Removes a folder with retries, because killed processes may briefly keep creating files. */
function removeFolder(folder: string): void {
  const deadline = performance.now() + REMOVE_MS;
  for (;;) {
    try {
      rmSync(folder, { recursive: true, force: true });
      return;
    } catch (error) {
      if (!STILL_IN_USE.has((error as NodeJS.ErrnoException).code) || performance.now() > deadline) throw error;
    }
    // Sleep synchronously: an exiting process does not return to the event loop.
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, REMOVE_AGAIN_MS);
  }
}

/** Kills a process group, which may outlive its leader or be gone already. */
function endGroup(leader: ChildProcess): void {
  try {
    process.kill(-(leader.pid as number), 'SIGKILL');
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
  }
}
