/** Skips the running test, with the reason, on a machine that lacks what it needs. */
import type { TestContext } from 'vitest';
import { optionalAddon } from '../src/disk/addon.js';

let running: Pick<TestContext, 'skip'>;

/** Called before each test. */
export function noteTest(context: typeof running): void {
  running = context;
}

export const hasAddon = optionalAddon() !== null;

/** Call it first in a test, or pass it to `beforeEach`. */
export function requireAddon(): void {
  running.skip(!hasAddon, 'needs the native addon');
}

/** Options for a test or suite that is skipped if there is a reason. The run's summary prints that reason (skip-reporter.ts). */
export function skippedFor(reason: string | undefined): { skip?: true; meta?: object } {
  // A suite's `skip: false` would override the conditions of its tests.
  return reason === undefined ? {} : { skip: true, meta: { skipReason: reason } };
}

/** What each environment variable adds to a run. These tests take minutes, or need more than a clone. */
const REQUESTS = {
  FULL_SIZE: 'the largest sizes; part of "npm run release"',
  JAVA: 'needs a JDK and Maven; part of .ci/run',
  PACKAGE: 'installs the package; partly in .ci/run',
  ROTTEN: 'corrupts the files of real nodes; partly in .ci/run',
  UPGRADE: 'builds the last release from the git history; part of "npm run release"',
};

/** Options for a test or suite that runs only if this environment variable is set. */
export function onRequest(variable: keyof typeof REQUESTS): ReturnType<typeof skippedFor> {
  return skippedFor(process.env[variable] ? undefined : `needs ${variable}=1 (${REQUESTS[variable]})`);
}
