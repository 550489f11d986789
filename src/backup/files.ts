/** File operations of backups and restores, outside any store. */
import { open, rename } from 'node:fs/promises';
import { join } from 'node:path';
import { syncDirectory as syncEntries } from '../disk/file-calls.js';
import { type ErrorCode, VarveError } from '../errors/errors.js';

/** Runs file operations, and turns a system error into a VarveError that names the path. */
export async function onFiles<T>(path: string, action: () => Promise<T>, code: ErrorCode = 'DISK_FAILED'): Promise<T> {
  try {
    return await action();
  } catch (cause) {
    const { syscall, code: errno, message } = cause as NodeJS.ErrnoException;
    if (syscall === undefined) throw cause;
    const text = message.includes(path) ? message : `${path}: ${message}`;
    throw new VarveError(errno === 'ENOSPC' || errno === 'EDQUOT' ? 'DISK_FULL' : code, text, { cause });
  }
}

export function syncDirectory(directory: string): Promise<void> {
  return onFiles(directory, () => syncEntries(directory));
}

/** Replaces a file atomically and durably, ordered after the creation of the directory's other files. */
export function replaceFile(directory: string, name: string, text: string): Promise<void> {
  const path = join(directory, name);
  return onFiles(path, async () => {
    const file = await open(`${path}.tmp`, 'w');
    try {
      await file.writeFile(text);
      await file.sync();
    } finally {
      await file.close();
    }
    await syncDirectory(directory);
    await rename(`${path}.tmp`, path);
    await syncDirectory(directory);
  });
}
