/** Chooses the folder for a run's data. */
import { mkdirSync, statfsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { outputPath } from './output-paths.js';

/** Returns the absolute path of the `--dir` folder, and creates the folder if it is missing. */
export function existingFolder(folder: string): string {
  const path = outputPath('--dir', folder, 'folder');
  mkdirSync(path, { recursive: true });
  return path;
}

const MEMORY = '/dev/shm';

/** A memory-backed folder if it has room for `bytes`, so that disk latency does not hide CPU cost; else the temporary folder. */
export function memoryFolder(bytes: number): string {
  try {
    const { bavail, bsize } = statfsSync(MEMORY);
    return bavail * bsize >= bytes ? MEMORY : tmpdir();
  } catch {
    return tmpdir();
  }
}
