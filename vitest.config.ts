import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join, relative, resolve } from 'node:path';
import { configDefaults, defineConfig } from 'vitest/config';
import { SOURCE_FOLDERS } from './test/global-setup.js';
import { memoryFlags } from './torture/memory-flags.js';

const root = import.meta.dirname;

/**
 * Tests import the source, and get its compiled form in dist/, which Node.js loads itself. Vitest's own module runner would
 * transform every file and turn each use of an import into a property lookup.
 */
const compiledSource = {
  name: 'compiled-source',
  enforce: 'pre',
  resolveId(id, importer) {
    if (!id.startsWith('.') || !id.endsWith('.js') || importer === undefined) return undefined;
    const path = relative(root, resolve(dirname(importer), id));
    return SOURCE_FOLDERS.includes(path.split('/')[0]) ? join(root, 'dist', path) : undefined;
  },
};

/** Files that mock modules get a process of their own and the module runner. All others share the workers. */
const mocking = readdirSync(join(root, 'test'), { recursive: true })
  .map((file) => `test/${file}`)
  .filter((file) => file.endsWith('.test.ts') && readFileSync(join(root, file), 'utf8').includes('vi.mock('));

// No test asserts a duration: the timeouts only make a broken build end.
const common = {
  testTimeout: 120_000,
  hookTimeout: 120_000,
  expect: { poll: { timeout: 60_000 } },
  setupFiles: ['test/setup.ts'],
};

export default defineConfig({
  test: {
    // The default leaves one core idle.
    maxWorkers: '100%',
    globalSetup: 'test/global-setup.ts',
    projects: [
      {
        plugins: [compiledSource],
        test: {
          ...common,
          name: 'shared',
          include: ['test/**/*.test.ts'],
          exclude: [...configDefaults.exclude, ...mocking],
          isolate: false,
          execArgv: [...memoryFlags()],
          server: { deps: { external: [new RegExp(`^${join(root, 'dist')}/`)] } },
        },
      },
      { test: { ...common, name: 'isolated', include: mocking } },
    ],
  },
});
