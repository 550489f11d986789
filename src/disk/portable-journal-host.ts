/** The journal writer's files and clock on node:fs. The writer runs on the event loop; its file calls go to the thread pool. */
import fs from 'node:fs';
import { join } from 'node:path';
import { performance } from 'node:perf_hooks';
import { clearTimeout, setImmediate, setTimeout } from 'node:timers';
import { VarveError } from '../errors/errors.js';
import {
  type FileCalls,
  type OpenDirectory,
  type OpenFile,
  type OpenFlags,
  writeAll,
  writeZeros,
} from './file-calls.js';
import type { JournalHandle, JournalHost } from './journal-host.js';
import type { StoreHealth } from './store-health.js';

export class PortableJournalHost implements JournalHost {
  readonly health: StoreHealth;
  readonly #root: string;
  readonly #files: FileCalls;
  readonly #isSparse: boolean;
  readonly #open = new Set<OpenFile>();
  readonly #calls = new Set<Promise<unknown>>();
  readonly #timers = new Set<NodeJS.Timeout>();
  /** The journal's directory is kept open, so that its sync never lacks a descriptor. */
  #directory: OpenDirectory | undefined;
  #isClosed = false;

  /** @param isSparse whether files get their length without reserved space */
  constructor(root: string, files: FileCalls, health: StoreHealth, isSparse: boolean) {
    this.#root = root;
    this.#files = files;
    this.health = health;
    this.#isSparse = isSparse;
  }

  now(): number {
    return performance.now();
  }

  after(ms: number, task: () => void): void {
    if (this.#isClosed) return;
    const timer = setTimeout(() => {
      this.#timers.delete(timer);
      task();
    }, Math.ceil(ms));
    this.#timers.add(timer);
  }

  wake(): Promise<void> {
    return new Promise((resolve) => setImmediate(resolve));
  }

  checkDirectory(path: string): void {
    fs.opendirSync(join(this.#root, path)).closeSync();
  }

  createFile(path: string): Promise<JournalHandle> {
    return this.#call(() => this.#openHandle(path, 'wx'));
  }

  openFile(path: string): Promise<JournalHandle> {
    return this.#call(() => this.#openHandle(path, 'r+'));
  }

  rename(from: string, to: string): Promise<void> {
    return this.#call(async () => {
      // The journal writer skips missing spare files, so report anything but a regular file as missing.
      if (!fs.lstatSync(join(this.#root, from)).isFile()) {
        throw Object.assign(new Error(`${from} is not a file`), { code: 'ENOENT' });
      }
      if (fs.existsSync(join(this.#root, to))) {
        throw new VarveError('INVARIANT_BROKEN', `${to} exists already; a journal file is never replaced`);
      }
      await this.#files.rename(join(this.#root, from), join(this.#root, to));
    });
  }

  unlink(path: string): Promise<void> {
    return this.#call(() => this.#files.unlink(join(this.#root, path)));
  }

  syncDirectory(path: string): Promise<void> {
    return this.#call(async () => {
      this.#directory ??= await this.#files.openDirectory(join(this.#root, path));
      await this.#directory.sync();
    });
  }

  /** Waits for running calls. Later calls are refused, since their descriptor numbers may have been reused. */
  async close(): Promise<void> {
    this.#isClosed = true;
    for (const timer of this.#timers) clearTimeout(timer);
    await Promise.allSettled(this.#calls);
    for (const file of this.#open) await file.close();
    await this.#directory?.close();
  }

  async #openHandle(path: string, flags: OpenFlags): Promise<JournalHandle> {
    const file = await this.#files.open(join(this.#root, path), flags);
    this.#open.add(file);
    let { size } = await file.stat();
    const lengthen = async (from: number, to: number): Promise<void> => {
      await (this.#isSparse ? file.truncate(to) : writeZeros(file, from, to));
      size = to;
    };
    return {
      get size() {
        return size;
      },
      // node:fs cannot tell.
      isShared: false,
      write: (position, bytes) => this.#call(() => writeAll(file, bytes, position)),
      writeZeros: (from, to) => this.#call(() => lengthen(from, to)),
      allocate: (bytes) => this.#call(() => lengthen(size, bytes)),
      truncate: (bytes) =>
        this.#call(async () => {
          await file.truncate(bytes);
          size = bytes;
        }),
      sync: () => this.#call(() => file.syncData()),
      close: () => {
        this.#open.delete(file);
        file.close().catch(() => {});
      },
    };
  }

  async #call<T>(run: () => Promise<T>): Promise<T> {
    if (this.#isClosed) throw new VarveError('CLOSED', `the data directory ${this.#root} was closed`);
    const call = run();
    this.#calls.add(call);
    try {
      return await call;
    } finally {
      this.#calls.delete(call);
    }
  }
}
