// Folders for `varve torture run`, and its verdict on a shell script in one.
import { mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeEach, onTestFinished } from 'vitest';
import { whyNoMount } from '../../../torture/program/folder-mount.js';
import { whyNoTrace } from '../../../torture/trace/strace.js';
import { varve, workIn } from '../../cli/varve.js';

/** Skips the tests of a file without strace or namespaces. */
export function requireMounts(): void {
  const reason = whyNoTrace() ?? whyNoMount(tmpdir(), tmpdir());
  beforeEach(({ skip }) => skip(reason !== undefined, reason));
}

/** Makes a folder with the file `a`, inside one that the test may use for anything else. */
export function newFolder() {
  const outer = realpathSync(mkdtempSync(join(tmpdir(), 'varve-program-')));
  onTestFinished(() => rmSync(outer, { recursive: true }));
  const folder = join(outer, 'state');
  mkdirSync(folder);
  writeFileSync(join(folder, 'a'), 'old\n');
  return { outer, folder };
}

/** Works in a new folder. @returns a function that tortures a script there */
export function inNewFolder() {
  workIn(newFolder().folder);
  return (script: string, ...flags: string[]) =>
    varve('torture', 'run', '--dir', '.', '--out', '../out', ...flags, '--', 'sh', '-ec', script);
}
