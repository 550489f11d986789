/** Checks where results will go before anything is measured, so that a wrong path does not cost a run. */
import { accessSync, constants, existsSync, mkdirSync, mkdtempSync, rmdirSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve, sep } from 'node:path';
import { getSystemErrorMap } from 'node:util';
import { VarveError } from '../src/errors/errors.js';
import { quoted } from '../src/input/terminal-text.js';
import { named, parsePath } from '../src/input/values.js';

/**
 * Validates an output path without creating or changing a file. @returns the absolute path, with `~` expanded
 * @throws VarveError INVALID_CONFIG
 */
export function outputPath(flag: string, text: string, kind: 'file' | 'folder' = 'file'): string {
  const path = resolve(named(flag, () => parsePath(text)));
  const refuse = (why: string, cause?: unknown): VarveError =>
    new VarveError('INVALID_CONFIG', `${flag}: cannot write ${quoted(text)}: ${why}`, { cause });
  try {
    const found = statSync(path, { throwIfNoEntry: false });
    if (kind === 'file' && (found?.isDirectory() || text.endsWith(sep)))
      throw refuse('it is a folder; give a file name');
    if (kind === 'folder' && found?.isDirectory() === false) throw refuse('it is a file; give a folder');
    if (kind === 'file' && found !== undefined) {
      accessSync(path, constants.W_OK);
      return path;
    }
    let parent = path;
    while (!existsSync(parent)) parent = dirname(parent);
    // Try a real write: as root, permission checks pass even on /proc.
    rmdirSync(mkdtempSync(join(parent, '.varve-')));
    return path;
  } catch (cause) {
    if (cause instanceof VarveError) throw cause;
    const { errno = 0, message } = cause as NodeJS.ErrnoException;
    throw refuse(getSystemErrorMap().get(errno)?.[1] ?? message, cause);
  }
}

type PathsByFlag = Readonly<Record<string, string | undefined>>;

/** Rejects an output file whose path another flag also uses, as a file or as a folder. */
export function checkDistinct(files: PathsByFlag, folders: PathsByFlag = {}): void {
  const listed = (paths: PathsByFlag): { flag: string; path: string }[] =>
    Object.entries(paths).flatMap(([flag, path]) => (path === undefined ? [] : [{ flag, path: resolve(path) }]));
  for (const file of listed(files)) {
    const other = listed({ ...files, ...folders }).find(
      ({ flag, path }) => flag !== file.flag && `${path}${sep}`.startsWith(`${file.path}${sep}`),
    );
    // Several outputs may go to /dev/null or /dev/stdout.
    if (other === undefined || statSync(file.path, { throwIfNoEntry: false })?.isFile() === false) continue;
    throw new VarveError(
      'INVALID_CONFIG',
      `${file.flag} and ${other.flag} both use ${quoted(file.path)}: give different paths`,
    );
  }
}

export function writeOutput(path: string, text: string): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text);
}
