// The example of docs/reference/machines.md compiles against the published types and runs, on three nodes.
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { freePorts } from '../cluster/harness.js';
import { compileExample } from '../example-project.js';

test('the example job queue finishes every job once, though a worker sleeps and the leader stops', async () => {
  const project = await compileExample('job-queue');
  const ports = (await freePorts(3)).map(String);
  const args = ['job-queue.js', join(project, 'data'), ...ports];
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: project });
  const lines = stdout.trim().split('\n');
  expect(lines).toContain('the leader has stopped');
  const finished = lines.filter((line) => line.includes(' finished ')).sort();
  expect(finished).toEqual(['cook', 'cut', 'serve', 'wash'].map((job) => `busy finished ${job}`));
});
