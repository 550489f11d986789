// Addon build steps shared by install.mjs, prebuild.mjs and prepare.mjs.
import { spawnSync } from 'node:child_process';
import { existsSync, rmSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

const root = fileURLToPath(new URL('..', import.meta.url));

/** The name of this platform's addon in prebuilds/, where src/system/package-files.ts looks for it. */
export function prebuildOfHost() {
  const isGlibc = process.report.getReport().header.glibcVersionRuntime !== undefined;
  return `${process.platform}-${process.arch}/${isGlibc ? 'varve.node' : 'varve.musl.node'}`;
}

export function isOnPath(command) {
  return spawnSync(command, ['--version'], { stdio: 'ignore' }).status === 0;
}

/** Runs a command with its output on stderr, since `npm pack --json` needs stdout for its JSON. */
export function run(command, args) {
  const { status, error } = spawnSync(command, args, { cwd: root, stdio: ['ignore', 2, 2] });
  if (error) console.error(`varve: cannot run ${command}: ${error.message}`);
  return status === 0;
}

/** Whether CMake must configure `folder`. Deletes the cache of a failed attempt, which would repeat the failure. */
function needsConfiguring(folder) {
  if (['build.ninja', 'Makefile'].some((name) => existsSync(join(folder, name)))) return false;
  rmSync(join(folder, 'CMakeCache.txt'), { force: true });
  return true;
}

/**
 * Makes build/Release/varve.node; false if that fails. An installed package lacks cmake-js, a development dependency, and calls CMake
 * itself. `binary.napi_versions` in package.json keeps cmake-js from downloading the headers of Node.js.
 */
export function buildForHost() {
  const [folder, cmakeJs] = [join(root, 'build'), join(root, 'node_modules/cmake-js/bin/cmake-js')];
  if (!existsSync(cmakeJs)) return buildWithCmake(folder);
  const call = (...args) => run(process.execPath, [cmakeJs, ...args, '--log-level', 'warn']);
  if (needsConfiguring(folder) && !call('configure')) return false;
  return call('build', '--parallel', String(availableParallelism()));
}

/** Builds `folder`/Release/varve.node; false on failure. The CMake `variables` apply only to an unconfigured folder. */
export function buildWithCmake(folder, variables = {}) {
  if (needsConfiguring(folder)) {
    const all = { CMAKE_BUILD_TYPE: 'Release', CMAKE_LIBRARY_OUTPUT_DIRECTORY: join(folder, 'Release'), ...variables };
    const definitions = Object.entries(all).map(([name, value]) => `-D${name}=${value}`);
    const generator = isOnPath('ninja') ? ['-GNinja'] : [];
    if (!run('cmake', ['-S', root, '-B', folder, '--log-level=WARNING', ...generator, ...definitions])) return false;
  }
  return run('cmake', ['--build', folder, '--parallel', String(availableParallelism())]);
}
