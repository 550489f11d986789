// Run by `npm pack`: builds the addons that the package ships, so that installing it needs no compiler.
//
// With zig (on the PATH, or named by $ZIG) these are all of TARGETS, or those given as arguments. Without it, there is one addon,
// for this machine's processor and C library. A system with an older C library cannot load that one, and is told to build
// from source with install.mjs. With --all, a missing zig is an error.
import { spawnSync } from 'node:child_process';
import { cpSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { buildWithCmake, prebuildOfHost } from './addon-build.mjs';
import { problemsOfAddons, TARGETS } from './addon-targets.mjs';

const root = fileURLToPath(new URL('..', import.meta.url));
const zig = process.env['ZIG'] ?? 'zig';

function prebuild(name, file, variables) {
  const folder = join(root, 'build-prebuild', name);
  if (!buildWithCmake(folder, { VARVE_PREBUILD: 'ON', ...variables })) {
    console.error(`varve: cannot build prebuilds/${file}; it needs cmake 3.19 or newer and a C++20 compiler`);
    process.exit(1);
  }
  cpSync(join(folder, 'Release', 'varve.node'), join(root, 'prebuilds', file));
}

function crossCompile(target) {
  if (!Object.hasOwn(TARGETS, target)) {
    console.error(`varve: unknown target "${target}"; expected ${Object.keys(TARGETS).join(', ')}`);
    process.exit(2);
  }
  prebuild(target, TARGETS[target], {
    CMAKE_SYSTEM_NAME: 'Linux',
    CMAKE_CXX_COMPILER: `${zig};c++;-target;${target}`,
    // CMake's probes must use the same flags: Zig takes a minute to recompile its C++ library for each new set.
    CMAKE_CXX_FLAGS: '-O2 -fPIC -s',
    CMAKE_TRY_COMPILE_TARGET_TYPE: 'STATIC_LIBRARY',
    // Zig links its own C++ library statically, and its linker cannot write a dependency file.
    VARVE_STATIC_CXX_FLAGS: '',
    CMAKE_LINK_DEPENDS_USE_LINKER: 'OFF',
  });
}

const hasZig = spawnSync(zig, ['version']).status === 0;
if (!hasZig && (process.env['ZIG'] !== undefined || process.argv.includes('--all'))) {
  console.error(`varve: cannot run "${zig}". Building the addons of all platforms needs zig, on the PATH or in $ZIG`);
  process.exit(1);
}

rmSync(join(root, 'prebuilds'), { recursive: true, force: true });
if (hasZig) {
  const asked = process.argv.slice(2).filter((word) => word !== '--all');
  const targets = asked.length > 0 ? asked : Object.keys(TARGETS);
  for (const target of targets) crossCompile(target);
  for (const problem of problemsOfAddons(join(root, 'prebuilds'), targets)) {
    console.error(`varve: ${problem}`);
    process.exitCode = 1;
  }
} else if (process.platform === 'linux') {
  console.error('varve: zig is not on the PATH, so the package gets an addon for this platform only');
  prebuild('host', prebuildOfHost());
} else {
  console.error('varve: zig is not on the PATH, so the package gets no addon');
}
