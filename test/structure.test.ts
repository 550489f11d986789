// Structural rules of the repository, such as one place that loads the addon, and mutants that still apply. The linter checks
// import direction and determinism (biome.json).
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { FrameType } from '../src/rpc/protocol.js';

const root = fileURLToPath(new URL('..', import.meta.url));

function* sourceFiles(folder: string): Generator<string> {
  for (const file of readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' })) {
    if (file.endsWith('.ts')) yield join(folder, file);
  }
}

test('no two frame types have the same number', () => {
  const types = Object.values(FrameType);
  expect(new Set(types).size).toBe(types.length);
});

test('only one file finds the addon, and only one loads it', () => {
  const naming = (pattern: RegExp) =>
    [...sourceFiles('src')].filter((file) => pattern.test(readFileSync(join(root, file), 'utf8')));
  expect(naming(/varve\.node/)).toEqual(['src/system/package-files.ts']);
  expect(naming(/(?<!function )addonFiles\(/)).toEqual(['src/disk/addon.ts']);
});

test.each([
  ['typescript', '.', 'scripts/prepare.mjs', 'node_modules/typescript/bin/tsc'],
  ['node-addon-api', '.', 'native/src/node/node_call.h', '#include <napi.h>'],
  ['cmake-js', '.', 'scripts/addon-build.mjs', 'node_modules/cmake-js/bin/cmake-js'],
  ['msgpackr', '.', 'src/rpc/frame.ts', "from 'msgpackr/pack'"],
  ['tinybench', '.', 'bench/micro.ts', "import('tinybench')"],
  ['vitest', '.', 'package.json', '"test": "vitest run'],
  ['clinic', 'tools/profile', 'tools/profile/run.mjs', "'.bin', 'clinic'"],
])('%s is declared and used', (name, folder, file, use) => {
  const { dependencies, devDependencies } = JSON.parse(readFileSync(join(root, folder, 'package.json'), 'utf8'));
  expect({ ...dependencies, ...devDependencies }).toHaveProperty(name);
  expect(readFileSync(join(root, file), 'utf8')).toContain(use);
});

test("binding.gyp is at the top level, lists CMake's sources, and is no install script", () => {
  const read = (file) => readFileSync(join(root, file), 'utf8');
  expect(JSON.parse(read('binding.gyp')).targets[0].sources).toContain('native/src/journal/journal.cc');
  expect(read('CMakeLists.txt')).toMatch(/file\(READ "\S+_DIR}\/binding\.gyp"/);
  expect(JSON.parse(read('package.json'))).toMatchObject({
    gypfile: false,
    files: expect.not.arrayContaining(['binding.gyp']),
  });
});

test('the library prints nothing', () => {
  for (const file of sourceFiles('src')) {
    if (file.startsWith('src/cli/')) continue;
    expect(readFileSync(join(root, file), 'utf8'), file).not.toMatch(/\bconsole\.|process\.(stdout|stderr)\.write/);
  }
});

test('native code changes files through posix_file alone, so that a trace misses nothing', () => {
  const folder = join(root, 'native/src');
  const calls =
    /(?<![A-Za-z])::(pwritev?|fallocate|ftruncate|fdatasync|fsync|rename|unlink|open)\(|\bsync_file_range\(/;
  const files = readdirSync(folder, { recursive: true, encoding: 'utf8' }).filter(
    (file) => /\.(cc|h)$/.test(file) && calls.test(readFileSync(join(folder, file), 'utf8')),
  );
  // Exceptions: the lock file matters to nobody after a crash, and the trace makes its calls on behalf of posix_file.
  expect(files.sort()).toEqual([
    'system/directory_lock.cc',
    'system/posix_file.cc',
    'system/trace.cc',
    'system/trace.h',
  ]);
});

/** Checks the tables as scripts/mutants.mjs does, so that a stale mutant is noticed without running them all. */
test.each(readdirSync(join(root, 'test/mutants')))(
  'each mutant in %s applies to the current source, and the test files that should kill it exist',
  async (what) => {
    type Mutant = {
      name: string;
      file: string;
      changes: [string, string][];
      killer: { files?: string[]; seeds?: number[] };
    };
    const table = (await import(join(root, 'test/mutants', what))) as Record<string, Mutant[]>;
    for (const { name, file, changes, killer } of Object.values(table).flat()) {
      const text = readFileSync(join(root, file), 'utf8');
      for (const [find] of changes) expect(text.split(find).length - 1, `${name} in ${file}: ${find}`).toBe(1);
      expect(killer.files ?? killer.seeds, `what finds ${name}`).toBeDefined();
      for (const test of killer.files ?? []) expect(existsSync(join(root, test)), `${name}: ${test}`).toBe(true);
    }
  },
);
