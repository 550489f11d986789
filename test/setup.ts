/** Runs before each test file. Files share their process, so what one of them changes is undone after it. */
import fc from 'fast-check';
import { afterAll, beforeEach, vi } from 'vitest';
import { removeTemporaryDirectories } from './temporary-directory.js';

// Property tests take the same cases in every run. `npm run test:long -- properties` tries others.
fc.configureGlobal({ seed: Number(process.env['PROPERTY_SEED'] ?? 1) });

// With this variable Node.js parses its CA bundle on start, which triples the start-up time of hundreds of child processes.
// Only the opt-in tests that install packages need it.
if (!['PACKAGE', 'PEERS', 'UPGRADE'].some((name) => process.env[name])) delete process.env['NODE_EXTRA_CA_CERTS'];

// Registered before the test's own hooks, so it runs after them.
beforeEach(({ onTestFinished }) => onTestFinished(removeTemporaryDirectories));

afterAll(() => {
  vi.restoreAllMocks();
  vi.useRealTimers();
});
