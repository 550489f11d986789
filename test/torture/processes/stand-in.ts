/** Scripts that run in place of nodes. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { onTestFinished } from 'vitest';
import { Cleanup } from '../../../harness/cleanup.js';
import { temporaryDirectory } from '../../temporary-directory.js';

/** A cleanup that finishes when the test has ended. */
export function cleanupOfTest(): Cleanup {
  const cleanup = new Cleanup();
  onTestFinished(() => cleanup.finish());
  return cleanup;
}

export function programOf(script: string): string {
  const program = join(temporaryDirectory(), 'program.mjs');
  writeFileSync(program, script);
  return program;
}
