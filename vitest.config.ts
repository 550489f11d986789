import { readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { dirname, join, relative, resolve, sep } from 'node:path';
import { defineConfig } from 'vitest/config';
import DurationReporter from './scripts/checks/duration-reporter.mjs';
import { SOURCE_FOLDERS } from './test/global-setup.js';
import { SkipReporter } from './test/skip-reporter.js';
import { SUITES } from './test/suites.js';
import { memoryFlags } from './torture/memory-flags.js';

const root = import.meta.dirname;
/** Vite writes paths with forward slashes on every platform. */
const slashed = (path) => path.replaceAll(sep, '/');
const DIST = slashed(join(root, 'dist'));

/**
 * Tests import the source, and get its compiled form in dist/, which Node.js loads itself. Vitest's own module runner would
 * transform every file and turn each use of an import into a property lookup.
 */
const compiledSource = {
  name: 'compiled-source',
  enforce: 'pre',
  resolveId(id, importer) {
    if (!id.startsWith('.') || !id.endsWith('.js') || importer === undefined) return undefined;
    const path = slashed(relative(root, resolve(dirname(importer), id)));
    return SOURCE_FOLDERS.includes(path.split('/')[0]) ? `${DIST}/${path}` : undefined;
  },
};

/** Files that mock modules get a process of their own and the module runner. All others share the workers. */
const isMocking = (file) => readFileSync(join(root, file), 'utf8').includes('vi.mock(');

/** Most code runs too briefly in a test to repay its optimization, so V8 waits longer. Later versions lack the flag. */
const COMPILER_FLAGS = process.versions.node.startsWith('20.') ? ['--interrupt-budget=1000000'] : [];

// No test asserts a duration: the timeouts only make a broken build end.
const common = {
  testTimeout: 300_000,
  hookTimeout: 300_000,
  expect: { poll: { timeout: 60_000 } },
  unstubEnvs: true,
  setupFiles: ['test/setup.ts'],
};

/** Two projects for a set of files: one that shares workers, and one for the files that mock modules. */
function projects([name, files]) {
  const mocking = files.filter(isMocking);
  return [
    {
      plugins: [compiledSource],
      test: {
        ...common,
        name,
        include: files.filter((file) => !mocking.includes(file)),
        isolate: false,
        execArgv: [...memoryFlags(), ...COMPILER_FLAGS],
        server: { deps: { external: [new RegExp(`^${DIST.replace(/[^\w/]/g, '\\$&')}/`)] } },
      },
    },
    { test: { ...common, name: `${name}-isolated`, include: mocking } },
  ];
}

export default defineConfig({
  test: {
    // Tests often wait for a disk, a timer or an election, so one worker for each core would leave the cores idle.
    maxWorkers: availableParallelism() + 2,
    reporters: ['minimal', new SkipReporter(), new DurationReporter()],
    globalSetup: 'test/global-setup.ts',
    projects: Object.entries(SUITES).flatMap(projects),
  },
});
