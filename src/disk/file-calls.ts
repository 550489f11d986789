/** The node:fs calls with which a store changes its data directory. traced-files.ts has a traced variant. */
import fs, { constants } from 'node:fs';
import { link, mkdir, rename, rmdir, statfs, unlink } from 'node:fs/promises';
import { promisify } from 'node:util';
import { cachedSize } from './cached-files.js';
import type { FreeSpace } from './disk.js';
import { diskError } from './disk-errors.js';

/** Like node:fs's FileHandle. Close it once, when no call on it is under way. */
export interface OpenFile {
  stat(): Promise<{ readonly size: number }>;
  read(bytes: Buffer, offset: number, length: number, position: number): Promise<{ readonly bytesRead: number }>;
  write(
    bytes: Uint8Array,
    offset: number,
    length: number,
    position: number,
  ): Promise<{ readonly bytesWritten: number }>;
  truncate(size: number): Promise<void>;
  sync(): Promise<void>;
  /** Syncs the file's data with fdatasync. */
  syncData(): Promise<void>;
  close(): Promise<void>;
}

/** Reads up to `length` bytes from `position` (default: to the end). Returns fewer bytes if the file has shrunk. */
export async function readRange(
  file: Pick<OpenFile, 'stat' | 'read'>,
  position: number,
  length?: number,
): Promise<Buffer> {
  const available = Math.max(0, (await file.stat()).size - position);
  const bytes = Buffer.allocUnsafe(Math.min(length ?? available, available));
  let filled = 0;
  while (filled < bytes.length) {
    const { bytesRead } = await file.read(bytes, filled, bytes.length - filled, position + filled);
    if (bytesRead === 0) break;
    filled += bytesRead;
  }
  return bytes.subarray(0, filled);
}

const ZEROS = Buffer.alloc(1024 * 1024);

/** @param bytes a buffer of at most 1 MiB */
export function isZeros(bytes: Buffer): boolean {
  return bytes.compare(ZEROS, 0, bytes.length) === 0;
}

/** Whether a range of the file holds any non-zero byte. */
export async function hasBytes(file: Pick<OpenFile, 'read'>, position: number, length: number): Promise<boolean> {
  const piece = Buffer.allocUnsafe(Math.min(length, ZEROS.length));
  const end = position + length;
  for (let at = position; at < end; ) {
    const { bytesRead } = await file.read(piece, 0, Math.min(piece.length, end - at), at);
    if (bytesRead === 0) break;
    if (!isZeros(piece.subarray(0, bytesRead))) return true;
    at += bytesRead;
  }
  return false;
}

export async function writeAll(file: OpenFile, bytes: Uint8Array, position: number): Promise<void> {
  for (let written = 0; written < bytes.length; ) {
    const { bytesWritten } = await file.write(bytes, written, bytes.length - written, position + written);
    written += bytesWritten;
  }
}

export async function writeZeros(file: OpenFile, from: number, to: number): Promise<void> {
  for (let at = from; at < to; at += ZEROS.length) await writeAll(file, ZEROS.subarray(0, to - at), at);
}

/** Resizes a file to `bytes` of written zeros. After a failure it has no more than before. */
export function resizeWithZerosSync(path: string, bytes: number): void {
  const fd = fs.openSync(path, OPEN_FLAGS['r+'] | O_CREAT, FILE_MODE);
  const { size } = fs.fstatSync(fd);
  let keptBytes = Math.min(size, bytes);
  try {
    for (let at = size; at < bytes; ) at += fs.writeSync(fd, ZEROS, 0, Math.min(ZEROS.length, bytes - at), at);
    keptBytes = bytes;
  } finally {
    try {
      fs.ftruncateSync(fd, keptBytes);
    } finally {
      fs.closeSync(fd);
    }
  }
}

/** Writes into an existing file, without a sync. */
export function writeAllSync(path: string, bytes: Uint8Array, position: number): void {
  const fd = fs.openSync(path, OPEN_FLAGS['r+']);
  try {
    for (let at = 0; at < bytes.length; ) at += fs.writeSync(fd, bytes, at, bytes.length - at, position + at);
  } finally {
    fs.closeSync(fd);
  }
}

/** Makes the entries of a directory durable. */
export async function syncDirectory(path: string, files: FileCalls = fileCalls): Promise<void> {
  const directory = await files.openDirectory(path);
  try {
    await directory.sync();
  } finally {
    await directory.close();
  }
}

export async function freeSpace(path: string): Promise<FreeSpace> {
  try {
    const { bavail, bfree, blocks, bsize } = await statfs(path);
    const privilegedBytes = Math.max(0, bfree - bavail) * bsize;
    return { freeBytes: bavail * bsize, privilegedBytes, totalBytes: blocks * bsize, blockBytes: bsize };
  } catch (error) {
    throw diskError(error, path);
  }
}

/** XFS makes inodes from free blocks, so with less free space than this, it reports none of them free either. */
const INODE_CHUNK_BYTES = 256 * 1024;

/** @see Disk.lacksInodes */
export function lacksInodes(path: string): boolean {
  try {
    const { files, ffree, bfree, bsize } = fs.statfsSync(path);
    // A file system without a table of inodes reports a total of 0.
    return files > 0 && ffree === 0 && bfree * bsize >= INODE_CHUNK_BYTES;
  } catch {
    return false;
  }
}

/** How a file is opened. 'r': to read; 'r+': to read and write; 'w': created or emptied; 'wx': created, and refused if it exists. */
export type OpenFlags = 'r' | 'r+' | 'w' | 'wx';

export type OpenDirectory = Pick<OpenFile, 'sync' | 'close'>;

export interface FileCalls {
  /** New files get mode 0600. A symbolic link is refused with ELOOP. */
  open(path: string, flags: OpenFlags): Promise<OpenFile>;
  mkdir(path: string): Promise<void>;
  rename(from: string, to: string): Promise<void>;
  link(existing: string, path: string): Promise<void>;
  unlink(path: string): Promise<void>;
  rmdir(path: string): Promise<void>;
  openDirectory(path: string): Promise<OpenDirectory>;
}

/** Synchronous file calls for the portable backend's segments. The `path` beside an `fd` is the file's current name, used for tracing. */
export interface BlockingCalls {
  open(path: string, flags: number): number;
  write(fd: number, path: string, bytes: Uint8Array, offset: number, length: number, position: number): number;
  truncate(fd: number, path: string, size: number): void;
  sync(fd: number, path: string): void;
  syncInBackground(fd: number, path: string): Promise<void>;
  rename(from: string, to: string): void;
  unlink(path: string): void;
}

export const FILE_MODE = 0o600;

const { O_RDONLY, O_RDWR, O_WRONLY, O_CREAT, O_TRUNC, O_EXCL, O_NOFOLLOW } = constants;

/** The open(2) flags for each mode, as in Node.js, except that links are not followed. */
export const OPEN_FLAGS: Readonly<Record<OpenFlags, number>> = {
  r: O_RDONLY | O_NOFOLLOW,
  'r+': O_RDWR | O_NOFOLLOW,
  w: O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW,
  wx: O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW,
};

const open = promisify(fs.open);
const read = promisify(fs.read);
const write = promisify(fs.write);
const ftruncate = promisify(fs.ftruncate);
const fsync = promisify(fs.fsync);
const fdatasync = promisify(fs.fdatasync);

/**
 * Only calls that wait for the disk go to the thread pool, since the hand-over costs several times what `fstat` and `close` do. A node
 * with thousands of partitions opens tens of thousands of files when it starts.
 */
class Descriptor implements OpenFile {
  #fd: number;

  constructor(fd: number) {
    this.#fd = fd;
  }

  async stat(): Promise<{ readonly size: number }> {
    return fs.fstatSync(this.#fd);
  }

  read(bytes: Buffer, offset: number, length: number, position: number): Promise<{ readonly bytesRead: number }> {
    return read(this.#fd, bytes, offset, length, position);
  }

  write(bytes: Uint8Array, offset: number, length: number, at: number): Promise<{ readonly bytesWritten: number }> {
    return write(this.#fd, bytes, offset, length, at);
  }

  truncate(size: number): Promise<void> {
    return ftruncate(this.#fd, size);
  }

  sync(): Promise<void> {
    return fsync(this.#fd);
  }

  syncData(): Promise<void> {
    return fdatasync(this.#fd);
  }

  async close(): Promise<void> {
    const fd = this.#fd;
    // Forget the descriptor, since its number may be reused after the close.
    this.#fd = -1;
    if (fd >= 0) fs.closeSync(fd);
  }
}

/** Windows syncs only through a writable handle. Some of its file systems, such as network shares, sync no directory at all. */
class WindowsDirectory extends Descriptor {
  override async sync(): Promise<void> {
    await super.sync().catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'EISDIR' && error.code !== 'EINVAL' && error.code !== 'ENOTSUP') throw error;
    });
  }
}

async function openDescriptor(path: string, flags: number): Promise<Descriptor> {
  const isAtHand = (flags & O_CREAT) === 0 && cachedSize(path) !== undefined;
  return new Descriptor(isAtHand ? fs.openSync(path, flags) : await open(path, flags, FILE_MODE));
}

export const fileCalls: FileCalls = {
  open: (path, flags) => openDescriptor(path, OPEN_FLAGS[flags]),
  mkdir: (path) => mkdir(path),
  rename,
  link,
  unlink,
  rmdir: (path) => rmdir(path),
  openDirectory: async (path) =>
    process.platform === 'win32' ? new WindowsDirectory(await open(path, O_RDWR)) : openDescriptor(path, O_RDONLY),
};

export const blockingCalls: BlockingCalls = {
  open: (path, flags) => fs.openSync(path, flags, FILE_MODE),
  write: (fd, _path, bytes, offset, length, position) => fs.writeSync(fd, bytes, offset, length, position),
  truncate: (fd, _path, size) => fs.ftruncateSync(fd, size),
  sync: (fd) => fs.fdatasyncSync(fd),
  syncInBackground: (fd) => fdatasync(fd),
  rename: (from, to) => fs.renameSync(from, to),
  unlink: (path) => fs.unlinkSync(path),
};

const nothing = async (): Promise<void> => {};

/** Wraps file calls so that they skip fsyncs, for a temporary store. */
export function withoutSyncs(files: FileCalls): FileCalls {
  return {
    ...files,
    open: async (path, flags) => Object.assign(await files.open(path, flags), { sync: nothing, syncData: nothing }),
    openDirectory: async () => ({ sync: nothing, close: nothing }),
  };
}
