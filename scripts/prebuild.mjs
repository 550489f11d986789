// Run by `npm pack`: puts the addon for this platform into the package, so that installing it there needs no compiler. The C++
// library is linked in, and its names are kept inside, since the process has another copy. A system whose C library is older
// than the one here cannot load it; scripts/install.mjs finds that out, and builds from source.
import { spawnSync } from 'node:child_process';
import { copyFileSync, mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

const root = fileURLToPath(new URL('..', import.meta.url));
const prebuilds = join(root, 'prebuilds');
const folder = join(prebuilds, `${process.platform}-${process.arch}`);
const output = join(root, 'build-prebuild');

function build() {
  const args = ['build', '--out', output, '--CDVARVE_STATIC_CXX=ON', '--log-level', 'warn'];
  const { status, error } = spawnSync(join(root, 'node_modules', '.bin', 'cmake-js'), args, {
    cwd: root,
    stdio: ['ignore', 'inherit', 'inherit'],
  });
  if (error) console.error(`varve: cannot run cmake-js: ${error.message}`);
  return status === 0;
}

rmSync(prebuilds, { recursive: true, force: true });
if (process.platform !== 'linux') {
  console.error(`varve: the package gets no addon: there is none for ${process.platform}`);
} else if (build()) {
  mkdirSync(folder, { recursive: true });
  copyFileSync(join(output, 'Release', 'varve.node'), join(folder, 'varve.node'));
} else {
  console.error(
    'varve: the addon for the package could not be built; it needs cmake 3.19 or newer and a C++20 compiler',
  );
  process.exitCode = 1;
}
