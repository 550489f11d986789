/**
 * Traced node:fs calls, used only by a store opened with a trace. Each call first checks for an injected fault, and is
 * recorded when it completes.
 */
import { constants as fsConstants } from 'node:fs';
import { constants } from 'node:os';
import { dirname, relative } from 'node:path';
import { addon, type NativeTraceHandle } from './addon.js';
import { type BlockingCalls, blockingCalls, type FileCalls, fileCalls, type OpenFile } from './file-calls.js';
import { errorName, type FailingKind, TRACE_KINDS, type TraceKind } from './trace.js';

const SHORT_WRITE = -1;

/** System call names for `diskError`. */
const SYSCALLS: Readonly<Record<FailingKind, string>> = {
  create: 'open',
  open: 'open',
  write: 'write',
  allocate: 'fallocate',
  truncate: 'ftruncate',
  rename: 'rename',
  unlink: 'unlink',
  mkdir: 'mkdir',
  'sync-begin': 'fsync',
  'write-back': 'sync_file_range',
};

interface Details {
  readonly text?: string;
  readonly directory?: boolean;
  readonly sync?: number;
  readonly error?: number;
  readonly position?: number;
  readonly length?: number;
  readonly bytes?: Uint8Array;
}

/** Attaches a trace to a portable store. Briefly opening the directory with the addon tells the trace its root path. */
export function attachTrace(handle: NativeTraceHandle, root: string): Promise<void> {
  return addon().closeStore(addon().openStore(root, 1, handle));
}

export function tracedFileCalls(handle: NativeTraceHandle): FileCalls {
  const recorder = new Recorder(handle);
  return {
    async open(path, flags) {
      if (flags === 'r') return fileCalls.open(path, flags);
      recorder.refuse(flags === 'r+' ? 'open' : 'create', path);
      const existed = flags === 'w' && (await exists(path));
      const file = await fileCalls.open(path, flags);
      if (existed) recorder.record('truncate', path, { position: 0 });
      else if (flags !== 'r+') recorder.record('create', path);
      return new TracedFile(file, path, recorder);
    },
    async mkdir(path) {
      recorder.refuse('mkdir', path);
      await fileCalls.mkdir(path);
      recorder.record('mkdir', path);
    },
    async rename(from, to) {
      recorder.refuse('rename', from);
      await fileCalls.rename(from, to);
      recorder.record('rename', from, { text: to });
    },
    async link(existing, path) {
      recorder.refuse('create', path);
      await fileCalls.link(existing, path);
      recorder.record('create', path, { text: relative(dirname(path), existing) });
    },
    async unlink(path) {
      recorder.refuse('unlink', path);
      await fileCalls.unlink(path);
      recorder.record('unlink', path);
    },
    async rmdir(path) {
      recorder.refuse('unlink', path);
      await fileCalls.rmdir(path);
      recorder.record('unlink', path);
    },
    async openDirectory(path) {
      const directory = await fileCalls.openDirectory(path);
      return { sync: () => recorder.sync(path, true, () => directory.sync()), close: () => directory.close() };
    },
  };
}

export function tracedBlockingCalls(handle: NativeTraceHandle): BlockingCalls {
  const recorder = new Recorder(handle);
  return {
    open(path, flags) {
      const isNew = (flags & fsConstants.O_CREAT) !== 0;
      recorder.refuse(isNew ? 'create' : 'open', path);
      const fd = blockingCalls.open(path, flags);
      if (isNew) recorder.record('create', path);
      return fd;
    },
    write(fd, path, bytes, offset, length, position) {
      const count = blockingCalls.write(fd, path, bytes, offset, recorder.allowWrite(path, length), position);
      recorder.record('write', path, { position, length: count, bytes: bytes.subarray(offset, offset + count) });
      return count;
    },
    truncate(fd, path, size) {
      recorder.refuse('truncate', path);
      blockingCalls.truncate(fd, path, size);
      recorder.record('truncate', path, { position: size });
    },
    sync(fd, path) {
      const end = recorder.beginSync(path, false);
      try {
        blockingCalls.sync(fd, path);
      } catch (failure) {
        end(failure);
        throw failure;
      }
      end();
    },
    syncInBackground: (fd, path) => recorder.sync(path, false, () => blockingCalls.syncInBackground(fd, path)),
    rename(from, to) {
      recorder.refuse('rename', from);
      blockingCalls.rename(from, to);
      recorder.record('rename', from, { text: to });
    },
    unlink(path) {
      recorder.refuse('unlink', path);
      blockingCalls.unlink(path);
      recorder.record('unlink', path);
    },
  };
}

async function exists(path: string): Promise<boolean> {
  try {
    await (await fileCalls.open(path, 'r')).close();
    return true;
  } catch {
    return false;
  }
}

class Recorder {
  readonly #handle: NativeTraceHandle;
  readonly #native = addon();

  constructor(handle: NativeTraceHandle) {
    this.#handle = handle;
  }

  /** Asks the trace for a fault to inject: 0, an errno, or SHORT_WRITE. An interrupted call is repeated, as libuv does. */
  ask(kind: FailingKind, path: string): number {
    for (;;) {
      const error = this.#native.traceAsk(this.#handle, TRACE_KINDS.indexOf(kind), path);
      if (error !== constants.errno.EINTR) return error;
    }
  }

  refuse(kind: FailingKind, path: string): void {
    const error = this.ask(kind, path);
    if (error > 0) throw systemError(error, SYSCALLS[kind], path);
  }

  record(kind: TraceKind, path: string, details: Details = {}): number {
    const { text = '', directory = false, sync = 0, error = 0, position = 0, length = 0, bytes } = details;
    const number = TRACE_KINDS.indexOf(kind);
    return this.#native.traceRecord(
      this.#handle,
      number,
      path,
      text,
      directory ? 1 : 0,
      sync,
      error,
      position,
      length,
      bytes,
    );
  }

  /** @returns how many bytes to write, which is fewer than `length` for an injected short write */
  allowWrite(path: string, length: number): number {
    const error = this.ask('write', path);
    if (error > 0) throw systemError(error, SYSCALLS.write, path);
    return error === SHORT_WRITE ? Math.max(1, length >>> 1) : length;
  }

  /** @returns a function that records the end of the sync */
  beginSync(path: string, directory: boolean): (failure?: unknown) => void {
    const sync = this.record('sync-begin', path, { directory });
    const end = (failure?: unknown): void => {
      const error = failure ? -((failure as NodeJS.ErrnoException).errno ?? -constants.errno.EIO) : 0;
      this.record('sync-end', path, { directory, sync, error });
    };
    const error = this.ask('sync-begin', path);
    if (error <= 0) return end;
    const failure = systemError(error, SYSCALLS['sync-begin'], path);
    end(failure);
    throw failure;
  }

  async sync(path: string, directory: boolean, call: () => Promise<void>): Promise<void> {
    const end = this.beginSync(path, directory);
    try {
      await call();
    } catch (failure) {
      end(failure);
      throw failure;
    }
    end();
  }
}

class TracedFile implements OpenFile {
  readonly #file: OpenFile;
  readonly #path: string;
  readonly #recorder: Recorder;

  constructor(file: OpenFile, path: string, recorder: Recorder) {
    this.#file = file;
    this.#path = path;
    this.#recorder = recorder;
  }

  stat(): Promise<{ readonly size: number }> {
    return this.#file.stat();
  }

  read(bytes: Buffer, offset: number, length: number, position: number): Promise<{ readonly bytesRead: number }> {
    return this.#file.read(bytes, offset, length, position);
  }

  async write(
    bytes: Uint8Array,
    offset: number,
    length: number,
    position: number,
  ): Promise<{ readonly bytesWritten: number }> {
    const allowed = this.#recorder.allowWrite(this.#path, length);
    const { bytesWritten } = await this.#file.write(bytes, offset, allowed, position);
    const written = bytes.subarray(offset, offset + bytesWritten);
    this.#recorder.record('write', this.#path, { position, length: bytesWritten, bytes: written });
    return { bytesWritten };
  }

  async truncate(size: number): Promise<void> {
    this.#recorder.refuse('truncate', this.#path);
    await this.#file.truncate(size);
    this.#recorder.record('truncate', this.#path, { position: size });
  }

  sync(): Promise<void> {
    return this.#recorder.sync(this.#path, false, () => this.#file.sync());
  }

  syncData(): Promise<void> {
    return this.#recorder.sync(this.#path, false, () => this.#file.syncData());
  }

  close(): Promise<void> {
    return this.#file.close();
  }
}

function systemError(error: number, syscall: string, path: string): NodeJS.ErrnoException {
  const code = errorName(error);
  return Object.assign(new Error(`${code}: injected failure, ${syscall} '${path}'`), {
    code,
    syscall,
    path,
    errno: -error,
  });
}
