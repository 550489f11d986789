/** Where `--dir` points. */
import { mkdirSync, statfsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { outputPath } from './output-paths.js';

/** The absolute path of `--dir`, which is made if it is not there. */
export function existingFolder(folder: string): string {
  const path = outputPath('--dir', folder, 'folder');
  mkdirSync(path, { recursive: true });
  return path;
}

const MEMORY = '/dev/shm';

/** Where no disk hides what a computation costs: in memory if there is room for `bytes`, else the folder for temporary files. */
export function memoryFolder(bytes: number): string {
  try {
    const { bavail, bsize } = statfsSync(MEMORY);
    return bavail * bsize >= bytes ? MEMORY : tmpdir();
  } catch {
    return tmpdir();
  }
}
