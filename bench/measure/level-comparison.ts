/** What the measurements against classic-level share. */
import { execFileSync } from 'node:child_process';
import { readdirSync, statSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import type { Cleanup } from '../../harness/cleanup.js';
import { spread } from '../../harness/statistics.js';

export const CLASSIC_LEVEL = 'classic-level@3.0.0';

export function verdict(isMet: boolean, target: string): string {
  if (!isMet) process.exitCode = 1;
  return `target ${target}: ${isMet ? 'met' : 'MISSED'}`;
}

export function shown(values: readonly number[], digits: number): string {
  const { median, min, max } = spread(values)!;
  return `${median.toFixed(digits)} (${min.toFixed(digits)} to ${max.toFixed(digits)})`;
}

/** @returns the path of its module */
export function installClassicLevel(cleanup: Cleanup): string {
  const folder = cleanup.folder();
  execFileSync('npm', ['install', '--prefix', folder, '--no-audit', '--no-fund', '--silent', CLASSIC_LEVEL]);
  return createRequire(join(folder, 'package.json')).resolve('classic-level');
}

/** The allocated bytes of a data directory, with its journal, reserve and headroom. */
export function diskBytes(folder: string): number {
  const blocksOf = (file: string): number => statSync(join(folder, file), { throwIfNoEntry: false })?.blocks ?? 0;
  return 512 * (readdirSync(folder, { recursive: true }) as string[]).reduce((sum, file) => sum + blocksOf(file), 0);
}
