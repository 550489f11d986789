// Makes a clone runnable: installs its dependencies if needed, and compiles. Needs only Node and npm.
//
// npm runs this file as the `prepare` script, for `npm ci` and for installs from a git URL or a folder. It is also run with --addon before
// `npm start` and the first `npx varve`. In all these cases it builds the addon too. The package has no `install` script for that, since
// one would make package managers warn about the tarball, or refuse it.
// --pack leaves dist/ bundled, as the package has it (bundle.mjs), and --unpack undoes that.
import { spawnSync } from 'node:child_process';
import { cpSync, existsSync, realpathSync, rmSync, statSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { prebuildOfHost } from './addon-build.mjs';

const { env } = process;
const root = realpathSync(fileURLToPath(new URL('..', import.meta.url)));
const [mode] = process.argv.slice(2);
const TSC = 'node_modules/typescript/bin/tsc';
const ADDON = 'build/Release/varve.node';
const BUNDLED = 'dist/src/chunks';
process.chdir(root);

/** Output goes to standard error: `npm pack --json` owns standard output. */
function run(step, command, args, options = {}) {
  const { status, error } = spawnSync(command, args, { stdio: ['ignore', 2, 2], ...options });
  if (status === 0) return;
  console.error(`varve: ${step} failed in ${root}${error ? `: ${error.message}` : '; see the lines above'}`);
  process.exit(status ?? 1);
}

function installDependencies() {
  // The flags undo what the environment may carry over from an outer `npm install --global --omit=dev`.
  const args = [
    'ci',
    '--ignore-scripts',
    '--include=dev',
    '--include=optional',
    '--global=false',
    '--location=project',
  ];
  if (env['npm_execpath']?.endsWith('npm-cli.js')) run('npm ci', process.execPath, [env['npm_execpath'], ...args]);
  else run('npm ci', 'npm', args, { shell: process.platform === 'win32' });
}

function hasDependencies() {
  const installed = statSync('node_modules/.package-lock.json', { throwIfNoEntry: false });
  return existsSync(TSC) && installed?.mtimeMs >= statSync('package-lock.json').mtimeMs;
}

/**
 * Detects an install that packs the clone without running `prepack`: from a git URL (npm sets `_PACOTE_NO_PREPARE_`),
 * or with --install-links. Other package managers cannot be detected, so assume so: a bundled dist/ works everywhere.
 */
function isAboutToBePacked() {
  const isNpm = env['npm_config_user_agent']?.startsWith('npm/') ?? true;
  return env['_PACOTE_NO_PREPARE_'] !== undefined || env['npm_config_install_links'] === 'true' || !isNpm;
}

function main() {
  // An installed package has no sources.
  if (!existsSync('tsconfig.json')) return;
  // npx runs this script, with hidden output, on every `npx varve` in a clone. varve.mjs builds when needed instead.
  if (mode === undefined && env['npm_command'] === 'exec') return;
  // Keep a bundled dist/: npm runs this script again just before it packs, also for a git URL.
  if (mode === undefined && existsSync(BUNDLED)) return;
  // `npm install` or `npm ci` in this folder has just installed what the user asked for.
  const isOwnInstall = mode === undefined && realpathSync(env['npm_config_local_prefix'] ?? '/') === root;
  if (!isOwnInstall && !hasDependencies()) installDependencies();
  if (!existsSync(TSC)) return console.error('varve: not compiled, because dev dependencies are not installed');
  if (mode === undefined || mode === '--addon') run('building the addon', process.execPath, ['scripts/install.mjs']);
  // tsc never deletes the output of a source file that is gone.
  if (mode === '--pack' || existsSync(BUNDLED)) rmSync('dist', { recursive: true, force: true });
  run('tsc', process.execPath, [TSC, '-p', 'tsconfig.json', '--noCheck']);
  const isForPackage = mode === '--pack' || (mode === undefined && isAboutToBePacked());
  if (!isForPackage) run('bundling the console', process.execPath, ['scripts/console.mjs']);
  run('bundling', process.execPath, ['scripts/bundle.mjs', ...(isForPackage ? ['--pack'] : [])]);
  // Ship the addon as a prebuild, since the package leaves out build/ and compiles nothing when it is installed.
  if (isForPackage && mode === undefined && existsSync(ADDON)) {
    cpSync(ADDON, `prebuilds/${prebuildOfHost()}`);
  }
}

main();
