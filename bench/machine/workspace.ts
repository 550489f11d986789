/** Shared by all benchmark commands: a folder for servers, the command line, and result files. */
import { existsSync } from 'node:fs';
import { Cleanup } from '../../harness/cleanup.js';
import { existingFolder } from '../../harness/data-folder.js';
import { writeOutput } from '../../harness/output-paths.js';
import { printable, shellWord } from '../../src/input/terminal-text.js';

export interface Workspace {
  /** A folder that is created for the run and removed at its end. */
  readonly folder: string;
  readonly cleanup: Cleanup;
}

/** Runs `work` in a new folder. Always stops its processes, and removes the folder unless `keep` is set. */
export async function inWorkspace<T>(
  { dir, keep }: { readonly dir?: string | undefined; readonly keep?: boolean | undefined },
  work: (workspace: Workspace) => Promise<T>,
): Promise<T> {
  const parent = dir === undefined ? undefined : dataFolder(dir);
  const cleanup = new Cleanup();
  const folder = cleanup.folder(parent);
  cleanup.keepFolders = keep === true;
  try {
    return await work({ folder, cleanup });
  } finally {
    if (keep) say(`data and logs of the servers are kept in ${printable(folder)}`);
    await cleanup.finish();
  }
}

/** Returns the absolute path of `--dir`. Warns if the folder had to be created, which usually means that its volume is not mounted. */
export function dataFolder(dir: string): string {
  const existed = existsSync(dir);
  const path = existingFolder(dir);
  if (!existed) say(`warning: --dir: created ${printable(path)}. If you meant a volume, check that it is mounted`);
  return path;
}

export function say(line: string): void {
  process.stderr.write(`${line}\n`);
}

export function commandLine(): string {
  return ['varve', 'bench', ...process.argv.slice(process.argv.indexOf('bench') + 1).map(shellWord)].join(' ');
}

export function jsonText(result: unknown): string {
  return `${JSON.stringify(result, null, 1)}\n`;
}

/** Writes a result file, if one was requested, and prints its path. */
export async function writeResult(
  what: string,
  path: string | undefined,
  text: () => string | Promise<string>,
): Promise<void> {
  if (path === undefined) return;
  writeOutput(path, await text());
  process.stdout.write(`${what}: ${printable(path)}\n`);
}
