// Gives this checkout or package its native addon: a shipped prebuild if there is one that loads, else a build with cmake, else with
// the node-gyp that npm brings. Downloads nothing. prepare.mjs runs it in a clone. With --force it builds even if an addon is already there.
// Varve also works without the addon, so a failed build fails only a clone's own install, and only if there is a compiler.
import { spawnSync } from 'node:child_process';
import { cpSync, existsSync, readdirSync, realpathSync, rmSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { buildForHost, isOnPath, prebuildOfHost, run } from './addon-build.mjs';

const root = fileURLToPath(new URL('..', import.meta.url));
const force = process.argv.includes('--force');
const built = join(root, 'build', 'Release', 'varve.node');
const platform = `${process.platform}-${process.arch}`;
const supported = ['linux-x64', 'linux-arm64'];

/** Whether the addon loads in a child process. A broken build must fail the install, not the user's first program. */
function loads(file) {
  const check = `const a = require(${JSON.stringify(file)}); process.exit(typeof a.crc32c === 'function' ? 0 : 1)`;
  return spawnSync(process.execPath, ['-e', check], { stdio: force ? 'inherit' : 'ignore' }).status === 0;
}

/** A folder with include/node, so that node-gyp need not download headers; undefined if there is none. */
function headersFolder() {
  const candidates = [process.env['npm_config_nodedir'], dirname(dirname(realpathSync(process.execPath))), '/usr'];
  return candidates.find((folder) => folder && existsSync(join(folder, 'include', 'node', 'node_api.h')));
}

function nodeGyp() {
  const cli = process.env['npm_execpath'] ?? join(dirname(process.execPath), '../lib/node_modules/npm/bin/npm-cli.js');
  if (!existsSync(cli)) return undefined;
  const script = join(dirname(realpathSync(cli)), '../node_modules/node-gyp/bin/node-gyp.js');
  return existsSync(script) ? script : undefined;
}

function buildWithNodeGyp() {
  const headers = headersFolder();
  const script = nodeGyp();
  if (!headers || !script) {
    console.error(
      'varve: no cmake on PATH, and node-gyp cannot be used either (npm or the headers of Node are missing).',
    );
    return false;
  }
  return run(process.execPath, [script, 'rebuild', `--nodedir=${headers}`]);
}

/** Both builds read binding.gyp in the root. A package has it in dist/, since package managers would take it for an install script. */
function build() {
  const gyp = join(root, 'binding.gyp');
  const isPackage = !existsSync(join(root, 'tsconfig.json'));
  if (isPackage) cpSync(join(root, 'dist/binding.gyp'), gyp);
  try {
    return isOnPath('cmake') ? buildForHost() : buildWithNodeGyp();
  } finally {
    if (isPackage) rmSync(gyp);
  }
}

/** Whether Varve is being installed as another project's dependency. prepare.mjs explains `_PACOTE_NO_PREPARE_`. */
function isDependency() {
  const project = process.env['npm_config_local_prefix'];
  if (process.env['_PACOTE_NO_PREPARE_'] !== undefined) return true;
  return project === undefined
    ? !existsSync(join(root, 'tsconfig.json'))
    : realpathSync(project) !== realpathSync(root);
}

/** Whether the addon is up to date. After a `git pull`, an old one still loads but no longer matches the source. */
function isCurrent(file) {
  if (!existsSync(file)) return false;
  if (!existsSync(join(root, 'tsconfig.json'))) return true;
  const [sources, builtMs] = [join(root, 'native/src'), statSync(file).mtimeMs];
  return readdirSync(sources, { recursive: true }).every((name) => statSync(join(sources, name)).mtimeMs <= builtMs);
}

function main() {
  // Other platforms use the portable store.
  if (!supported.includes(platform)) return 0;
  const candidates = [built, join(root, 'prebuilds', prebuildOfHost())];
  if (!force && candidates.some((file) => isCurrent(file) && loads(file))) return 0;
  if (!['node_modules/node-addon-api', 'dist/include'].some((folder) => existsSync(join(root, folder, 'napi.h')))) {
    console.error('varve: the native addon was not built, because dev dependencies are not installed');
    return force ? 1 : 0;
  }
  if (!build() || !loads(built)) {
    console.error(
      'varve: the native addon could not be built. It needs a C++20 compiler (gcc 11 or clang 14, or newer), make, and ' +
        'cmake 3.19 or newer (or Python 3, for node-gyp). Debian: apt-get install g++ make cmake. Then run: ' +
        `node ${fileURLToPath(import.meta.url)} --force\nUntil then clients, fixtures and "varve dev" work; stores and nodes need VARVE_DISK=portable.`,
    );
    return force || (!isDependency() && isOnPath('c++')) ? 1 : 0;
  }
  return 0;
}

process.exitCode = main();
