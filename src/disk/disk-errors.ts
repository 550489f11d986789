/** Converts system errors to VarveErrors. */
import { getSystemErrorName } from 'node:util';
import { type ErrorCode, VarveError } from '../errors/errors.js';
import type { Shortage } from './disk.js';

interface SystemError extends Error {
  readonly code?: string;
  readonly syscall?: string;
}

/** System calls that change nothing when they fail with ENOSPC. ENOSPC from a write or sync is a disk failure. */
const HARMLESS_WHEN_FULL: ReadonlySet<string> = new Set(['open', 'mkdir', 'rename', 'fallocate']);

const OUT_OF_FILES: ReadonlySet<unknown> = new Set(['EMFILE', 'ENFILE']);

const FORBIDDEN: ReadonlySet<string> = new Set(['EACCES', 'EPERM']);

/** Wraps a system error as DISK_FULL or DISK_FAILED, with path and system call. Varve's own errors pass through. */
export function diskError(error: unknown, path: string): VarveError {
  if (error instanceof VarveError) return error;
  const { code = 'unknown error', syscall = 'operation', message } = error as SystemError;
  if (code === 'ERR_ACCESS_DENIED') return deniedByNode(error as SystemError, path);
  // A lack of descriptors counts as DISK_FULL: nothing changed, and it is temporary.
  const full = ((code === 'ENOSPC' || code === 'EDQUOT') && HARMLESS_WHEN_FULL.has(syscall)) || OUT_OF_FILES.has(code);
  const errorCode: ErrorCode = full ? 'DISK_FULL' : 'DISK_FAILED';
  return new VarveError(
    errorCode,
    `${syscall} of ${path} failed: ${reason(code, syscall, message)}${advice(code, full)}`,
    {
      cause: error,
    },
  );
}

/** Under `--permission`, flags grant the access to paths. Current versions of Node.js have none that grants fsync. */
function deniedByNode(cause: SystemError & { readonly permission?: string }, path: string): VarveError {
  const denied = `${path}: Node.js' permission model has refused a call (${cause.message})`;
  if (cause.permission?.startsWith('FileSystem'))
    return new VarveError('DISK_FAILED', `${denied}: give --allow-fs-read and --allow-fs-write for it`, { cause });
  const remedy = 'Varve needs that call to store data durably: run this process without --permission';
  return new VarveError('UNSUPPORTED_PLATFORM', `${denied}. ${remedy}`, { cause });
}

/** @param errno a positive error number; 0 if the addon gives none */
export function nativeError(code: ErrorCode, message: string, errno = 0): VarveError {
  if (errno === 0) return new VarveError(code, message);
  const name = getSystemErrorName(-errno);
  return new VarveError(code, message, { cause: Object.assign(new Error(name), { code: name }) });
}

/** Strips the system call and path from Node.js's message, since ours already has them. */
function reason(code: string, syscall: string, message: string): string {
  if (!message.startsWith(`${code}: `)) return `${code}: ${message}`;
  const end = message.indexOf(`, ${syscall}`);
  return end < 0 ? message : message.slice(0, end);
}

/** What to do about an error, to be appended to its message. */
export function advice(code: string, full: boolean): string {
  if (OUT_OF_FILES.has(code)) return '; nothing was changed, close some files or raise the limit (ulimit -n)';
  if (full) return '; nothing was changed, free some space';
  if (code === 'ELOOP')
    return '; symbolic links in the data directory are not followed: replace the link with its target';
  return FORBIDDEN.has(code) ? '; the user running this process needs read and write permission there' : '';
}

export function isMissing(error: unknown): boolean {
  return (error as SystemError).code === 'ENOENT';
}

/** Whether a call has found a directory in the place of a file. */
export function isDirectoryInstead(error: unknown): boolean {
  return ((error as Error).cause as SystemError | undefined)?.code === 'EISDIR';
}

/** Whether the call changed nothing, and can be retried once there is space or a file descriptor. */
export function isDiskFull(error: unknown): boolean {
  return error instanceof VarveError && error.code === 'DISK_FULL';
}

/** The resource that a DISK_FULL lacks; undefined for any other error. */
export function shortageOf(error: unknown): Shortage | undefined {
  if (!isDiskFull(error)) return undefined;
  if (isOutOfFiles(error)) return 'descriptors';
  return ((error as Error).cause as SystemError | undefined)?.code === 'ENOMEM' ? 'address-space' : 'space';
}

/** Whether a call has found no disk space. Accepts a system error or a VarveError. */
export function isOutOfSpace(error: unknown): boolean {
  const { code } = error as SystemError;
  return code === 'ENOSPC' || code === 'EDQUOT' || shortageOf(error) === 'space';
}

export const SHORTAGE_TEXT: Readonly<Record<Shortage, string>> = {
  space: 'the disk is full',
  descriptors: 'the process is out of file descriptors',
  'address-space': 'the process is out of address space',
};

export const NO_INODES_TEXT = 'the disk has free bytes but no free inodes';

/**
 * A sentence that says which resource a store lacks; empty if it accepts appends. Older nodes report `full` without a
 * `shortage`.
 */
export function shortageText(store: {
  readonly full: boolean;
  readonly shortage?: Shortage | undefined;
  readonly lacksInodes?: boolean;
}): string {
  if (store.lacksInodes) return NO_INODES_TEXT;
  return store.full ? SHORTAGE_TEXT[store.shortage ?? 'space'] : '';
}

/** Whether no file descriptor was available. Accepts a system error, or a VarveError that wraps one. */
export function isOutOfFiles(error: unknown): boolean {
  const { code, cause } = error as SystemError;
  return OUT_OF_FILES.has(code) || OUT_OF_FILES.has((cause as SystemError | undefined)?.code);
}
