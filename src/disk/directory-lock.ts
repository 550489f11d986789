/**
 * The lock on a data directory, without the addon. The system releases it when the process ends, however that happens.
 *
 *   Windows      the file LOCK is open without sharing.
 *   macOS, BSD   it is open with O_EXLOCK, which is a flock.
 *   Linux        flock, as in the addon. Node.js has no such call, so flock(1) locks a descriptor that it inherits: the lock
 *                belongs to the open file, and stays when that program has ended.
 *
 * On Linux without flock(1), an abstract socket excludes portable stores, and the process id in LOCK excludes native ones. Neither
 * reaches into another container.
 */
import fs from 'node:fs';
import { join } from 'node:path';
import { VarveError } from '../errors/errors.js';
import { builtin } from '../system/package-files.js';
import { diskError } from './disk-errors.js';

const { O_RDONLY, O_RDWR, O_CREAT, O_NOFOLLOW, O_NONBLOCK, S_IWUSR } = fs.constants;
const O_EXLOCK = 0x20;
const UV_FS_O_EXLOCK = 0x1000_0000;
/** The flags with which `open` itself takes the lock. */
const LOCKING_FLAGS: Partial<Record<NodeJS.Platform, number>> = {
  win32: UV_FS_O_EXLOCK,
  darwin: O_EXLOCK | O_NONBLOCK,
  freebsd: O_EXLOCK | O_NONBLOCK,
  netbsd: O_EXLOCK | O_NONBLOCK,
  openbsd: O_EXLOCK | O_NONBLOCK,
};

/**
 * @param isPrivate true if no other container can see the directory, so that no flock(1) process is needed
 * @returns a function that releases the lock
 * @throws VarveError DIRECTORY_LOCKED, DISK_FAILED, DISK_FULL, UNSUPPORTED_PLATFORM
 */
export async function lockDirectory(root: string, isPrivate: boolean): Promise<() => void> {
  const isLinux = process.platform === 'linux';
  const flags = isLinux ? 0 : LOCKING_FLAGS[process.platform];
  if (flags === undefined) {
    throw new VarveError('UNSUPPORTED_PLATFORM', `a data directory cannot be locked on ${process.platform}`);
  }
  if (isLinux) refuseIfHeld(root);
  const path = join(root, 'LOCK');
  let fd: number | undefined;
  try {
    fd = fs.openSync(path, O_RDWR | O_CREAT | O_NOFOLLOW | flags, 0o600);
    const closeSocket = isLinux && (isPrivate || !flock(fd)) ? await bindSocket(fd) : undefined;
    writeProcessId(fd);
    return () => {
      closeSocket?.();
      fs.closeSync(fd!);
    };
  } catch (error) {
    if (fd !== undefined) fs.closeSync(fd);
    throw isTaken(error) ? locked(root, recordedProcess(path)) : diskError(error, path);
  }
}

/** On Linux, throws if another process holds the directory without a flock. @throws VarveError DIRECTORY_LOCKED */
export function refuseIfHeld(root: string): void {
  const holder = lockHolder(root);
  if (holder !== undefined) throw locked(root, holder);
}

/** The pid of the lock's holder, as far as can be detected: 0 if the pid is unknown, undefined if there is none. */
export function lockHolder(root: string): number | undefined {
  const path = join(root, 'LOCK');
  const flags = LOCKING_FLAGS[process.platform];
  try {
    if (flags !== undefined) return void fs.closeSync(fs.openSync(path, O_RDONLY | flags));
    const pid = recordedProcess(path);
    return hasOpenForWriting(pid, fs.statSync(path)) ? pid : undefined;
  } catch (error) {
    return isTaken(error) ? recordedProcess(path) : undefined;
  }
}

/** Whether the process has the lock file open. A live pid is not enough: it may be reused, or its store closed. */
function hasOpenForWriting(pid: number, file: fs.Stats): boolean {
  return fs.readdirSync(`/proc/${pid}/fd`).some((fd) => {
    const link = `/proc/${pid}/fd/${fd}`;
    try {
      if (!fs.readlinkSync(link).endsWith('/LOCK')) return false;
      const { dev, ino } = fs.statSync(link);
      return dev === file.dev && ino === file.ino && (fs.lstatSync(link).mode & S_IWUSR) !== 0;
    } catch {
      return false;
    }
  });
}

/** Locks the file with flock(1). Returns false if that program is missing or cannot lock here, and throws EAGAIN if the lock is taken. */
function flock(fd: number): boolean {
  const { status, stderr } = builtin('child_process').spawnSync('flock', ['-n', '3'], {
    stdio: ['ignore', 'ignore', 'pipe', fd],
  });
  // BusyBox's flock exits with 1 on any failure, but prints nothing only if the lock is taken.
  if (status === 1 && stderr.length === 0) throw Object.assign(new Error('the lock is taken'), { code: 'EAGAIN' });
  return status === 0;
}

/** @returns a function that closes the socket. Rejects with EADDRINUSE when the name is taken. */
async function bindSocket(fd: number): Promise<() => void> {
  const { dev, ino } = fs.fstatSync(fd, { bigint: true });
  const server = builtin('net')
    .createServer((socket) => socket.destroy())
    .unref();
  await new Promise<void>((resolve, reject) => {
    server.on('error', reject).listen({ path: `\0varve-${dev}-${ino}`, exclusive: true }, resolve);
  });
  return () => server.close();
}

/** Records our pid in the lock file. A full disk is ignored, since opening the store may be the way to free space. */
function writeProcessId(fd: number): void {
  try {
    fs.ftruncateSync(fd);
    fs.writeSync(fd, `${process.pid}\n`, 0);
  } catch {}
}

/** The process id in the lock file; 0 if unknown. */
function recordedProcess(path: string): number {
  try {
    return Number.parseInt(fs.readFileSync(path, 'latin1'), 10) || 0;
  } catch {
    return 0;
  }
}

function isTaken(error: unknown): boolean {
  const { code } = error as NodeJS.ErrnoException;
  return code === 'EBUSY' || code === 'EAGAIN' || code === 'EADDRINUSE';
}

function locked(root: string, pid: number): VarveError {
  const holder = pid > 0 ? `process ${pid}` : 'another process';
  return new VarveError(
    'DIRECTORY_LOCKED',
    `the data directory ${root} is open in ${holder}; close it there, or use another directory`,
  );
}
