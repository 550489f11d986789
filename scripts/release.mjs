/**
 * `npm run release`: runs the tier "release" of checks/table.mjs, and leaves the release in out/release. It publishes nothing. It works in
 * a fresh clone. A later run repeats only the rows that have not passed with the current inputs.
 *
 *   npm run release                       all rows
 *   npm run release -- --again            also those that have passed
 *   npm run release -- tarball install    some of them, to look into a failure; that makes no release
 */
import { cpSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { check } from './checks/command-line.mjs';
import { CANDIDATE, ROOT, ROWS, TARBALL } from './checks/table.mjs';

const RELEASE = 'out/release';
const words = process.argv.slice(2);
const flags = words.filter((word) => word.startsWith('-'));
const names = words.filter((word) => !word.startsWith('-'));
const isWhole = words.every((word) => word === '--again');

if (isWhole) rmSync(join(ROOT, RELEASE), { recursive: true, force: true });
process.exitCode = await check(ROOT, ROWS, ['--tier', 'release', ...flags, ...(names.length > 0 ? [`${names}`] : [])]);
if (isWhole && process.exitCode === 0) {
  cpSync(join(ROOT, CANDIDATE), join(ROOT, RELEASE), { recursive: true });
  console.log(`\nThe release is ${RELEASE}/${TARBALL}. Nothing has been published.`);
} else if (isWhole) {
  console.error('\nvarve: no release. "npm run release" goes on with the rows that have not passed.');
}
