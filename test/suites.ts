/** Divides the test files among three suites. `npm test` runs the first, and CI all of them. */
import { readdirSync, readFileSync } from 'node:fs';
import { join, sep } from 'node:path';

const files = readdirSync(import.meta.dirname, { recursive: true, encoding: 'utf8' })
  .map((file) => `test/${file.replaceAll(sep, '/')}`)
  .filter((file) => file.endsWith('.test.ts'));

/** Tests of the benchmark, the harness and the torture tool, and those that drive other programs. */
const TOOLS = /^test\/(bench|harness|interop|torture)\/|^test\/imports\./;

/** These tests of the tools are quick, and show that a benchmark round and a torture run work. */
export const BASIC_TOOLS = [
  'test/bench/report.test.ts',
  'test/bench/round.test.ts',
  'test/bench/statistics.test.ts',
  'test/torture/checker/histories.test.ts',
  'test/torture/simulate.test.ts',
  'test/torture/twin/twin-differential.test.ts',
];

const tools = files.filter((file) => TOOLS.test(file) && !BASIC_TOOLS.includes(file));
const slow = readFileSync(join(import.meta.dirname, 'slow-files.txt'), 'utf8').match(/^test\/\S+/gm)!;

export const SUITES = {
  product: files.filter((file) => !tools.includes(file) && !slow.includes(file)),
  slow,
  tools,
};
