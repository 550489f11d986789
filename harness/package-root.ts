/** Locates the package, from the TypeScript sources or from dist/. */
import { spawnSync } from 'node:child_process';
import { existsSync, realpathSync } from 'node:fs';
import { dirname, join, sep } from 'node:path';
import { fileURLToPath } from 'node:url';
import { VarveError } from '../src/errors/errors.js';

/** Absolute path of the folder that holds Varve's package.json. */
export function packageRoot(): string {
  let folder = dirname(fileURLToPath(import.meta.url));
  while (!existsSync(join(folder, 'package.json'))) {
    const parent = dirname(folder);
    if (parent === folder)
      throw new VarveError('INVALID_CONFIG', 'no package.json above the benchmark: reinstall varve');
    folder = parent;
  }
  return folder;
}

/**
 * Absolute path of a compiled program of this package, e.g. `compiled('src/cli/main.js')`. The bundled copy that `npm start` runs
 * (scripts/bundle.mjs) gets its own programs.
 */
export function compiled(path: string): string {
  const dist = join(packageRoot(), 'dist');
  const copy = join(dist, 'start', sep);
  const file = join(fileURLToPath(import.meta.url).startsWith(copy) ? copy : dist, path);
  if (!existsSync(file)) {
    throw new VarveError('INVALID_CONFIG', `${file} does not exist: compile the package first, with "npm run build"`);
  }
  return file;
}

/** The commit of a source checkout, with a plus sign when files differ from it. Absent in an installed package. */
export function gitCommitOf(root: string): string | undefined {
  const git = (...args: string[]) => spawnSync('git', ['-C', root, ...args], { encoding: 'utf8', timeout: 5000 });
  const top = git('rev-parse', '--show-toplevel');
  if (top.status !== 0 || realpathSync(top.stdout.trim()) !== realpathSync(root)) return undefined;
  const commit = git('rev-parse', '--short=12', 'HEAD');
  if (commit.status !== 0) return undefined;
  return commit.stdout.trim() + (git('status', '--porcelain').stdout === '' ? '' : '+');
}
