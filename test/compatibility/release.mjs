/** The releases that later versions must stay compatible with. Each can be built from git history. */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { gunzipSync } from 'node:zlib';

export const RELEASE = '0377c0e6';
/** The releases whose names, embedded stores and clusters are among the fixtures. */
export const RELEASES = [
  '606fd5a',
  'adf4a5a2',
  'bd50aefe',
  'cf3264a6',
  'ff6b3ee6',
  'bd36b829',
  'fcf866be',
  'af88ea51',
  RELEASE,
];
export const ROOT = fileURLToPath(new URL('../..', import.meta.url));
export const FIXTURES = join(ROOT, 'test/compatibility/fixtures');

/** Node.js inflates several times faster than `tar -z`. @returns what the release read back from the data */
export function unpackFixture(release, name, folder) {
  const input = gunzipSync(readFileSync(join(FIXTURES, release, `${name}.tar.gz`)), { chunkSize: 1 << 20 });
  execFileSync('tar', ['--no-same-owner', '-xf', '-', '-C', folder], { input });
  return JSON.parse(readFileSync(join(folder, 'expected.json'), 'utf8'));
}

/** Returns a checkout of a release, which is built once and cached. `VARVE_RELEASE` may name a built one of the last release. */
export function buildRelease(commit = RELEASE) {
  if (commit === RELEASE && process.env.VARVE_RELEASE) return resolve(process.env.VARVE_RELEASE);
  // Not in node_modules, where tsc cannot name the types of the release's own dependencies.
  const folder = join(ROOT, 'out', `varve-${commit}`);
  const built = join(folder, '.built');
  if (existsSync(built)) return folder;
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder, { recursive: true });
  const run = (command, ...args) =>
    execFileSync(command, args, { cwd: folder, stdio: ['ignore', 'ignore', 'inherit'] });
  try {
    run('git', '-C', ROOT, 'archive', '--output', join(folder, 'source.tar'), commit);
  } catch (cause) {
    throw new Error(`commit ${commit} not found: fetch the history`, { cause });
  }
  run('tar', '-xf', 'source.tar');
  // The release packs its tarball from the files that git lists. Inside this clone's ignored folder, that would be none.
  run('git', 'init', '--quiet');
  run('npm', 'ci', '--include=dev');
  run('npm', 'run', 'build');
  writeFileSync(built, '');
  return folder;
}

/** Loads `varve` or a subpath of it from a built checkout. Uses `require`, which the test runner does not transform. */
export function loadPackage(root, specifier = 'varve') {
  return createRequire(join(root, 'package.json'))(specifier);
}
