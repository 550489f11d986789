/** A target module, running in a process of its own (module-host.ts). Every call has a time limit. */
import type { ChildProcess } from 'node:child_process';
import { closeSync, openSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { VarveError } from '../../src/errors/errors.js';
import { readFileBytes } from '../../src/input/text-file.js';
import { Cleanup } from '../cleanup.js';
import { Failure, inTime } from '../failure.js';
import { compiled } from '../package-root.js';
import { logTail } from '../server-process.js';
import type { TargetDescription } from './checks.js';
import type { Calls, Reply } from './module-host.js';

type Result<Name extends keyof Calls> = Awaited<ReturnType<Calls[Name]>>;

export class TargetModule {
  /** Fails with INVALID_CONFIG when the module breaks its contract, throws outside a call, or exits. */
  readonly failure = new Failure();
  readonly #file: string;
  readonly #child: ChildProcess;
  readonly #pending = new Map<number, (reply: Extract<Reply, { id: number }>) => void>();
  #calls = 0;

  /** The module's output goes to target.log in `folder`. The cleanup ends its process. */
  constructor(file: string, folder: string, cleanup: Cleanup) {
    this.#file = file;
    const logFile = join(folder, 'target.log');
    const log = openSync(logFile, 'a');
    this.#child = cleanup.spawn(process.execPath, [compiled('harness/target/module-host.js'), resolve(file)], {
      stdio: ['ignore', log, log, 'ipc'],
      detached: true,
    });
    closeSync(log);
    this.#child.on('message', (reply: Reply) => {
      if ('fatal' in reply) this.failure.fail(this.mistake(reply.fatal));
      else this.#pending.get(reply.id)?.(reply);
    });
    this.#child.on('error', (error) => this.failure.fail(error));
    this.#child.on('exit', (code, signal) => {
      this.failure.fail(this.mistake(`its process ended (${signal ?? `code ${code}`})\n${logTail(logFile)}`));
    });
  }

  /** @throws VarveError TIMEOUT; CLOSED if the module's function threw; the error of `failure` */
  async call<Name extends keyof Calls>(
    timeoutMs: number,
    name: Name,
    ...args: Parameters<Calls[Name]>
  ): Promise<Result<Name>> {
    const id = this.#calls++;
    const replied = new Promise<Extract<Reply, { id: number }>>((resolve) => this.#pending.set(id, resolve));
    this.#child.send({ id, name, args }, () => {});
    try {
      const { result, error } = await inTime(this.failure.or(replied), timeoutMs, `${name}()`);
      if (error !== undefined) throw new VarveError('CLOSED', error);
      return result as Result<Name>;
    } finally {
      // Settle the timed-out call, so that `failure` releases its reference to it.
      this.#pending.get(id)!({ id });
      this.#pending.delete(id);
    }
  }

  mistake(message: string): VarveError {
    return new VarveError('INVALID_CONFIG', `target ${this.#file}: ${message}`);
  }

  /**
   * Awaits work that precedes the first fault, and reports its failure as a mistake in the target module.
   * @throws VarveError INVALID_CONFIG
   */
  async setUp<T>(work: Promise<T>): Promise<T> {
    try {
      return await work;
    } catch (error) {
      throw error instanceof VarveError && error.code !== 'INVALID_CONFIG' ? this.mistake(error.message) : error;
    }
  }
}

/** @throws VarveError INVALID_CONFIG if the file is not a valid target module; UNSUPPORTED_PLATFORM */
export async function describeTarget(file: string, patienceMs: number): Promise<TargetDescription> {
  if (process.platform !== 'linux') throw new VarveError('UNSUPPORTED_PLATFORM', 'targets run on Linux only');
  // Read the file first: that reports a missing file or a directory more clearly than `import` does.
  readFileBytes(file);
  const cleanup = new Cleanup();
  try {
    const module = new TargetModule(file, cleanup.folder(), cleanup);
    return await module.setUp(module.call(patienceMs, 'import'));
  } finally {
    await cleanup.finish();
  }
}
