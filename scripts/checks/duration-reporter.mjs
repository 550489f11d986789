/**
 * A Vitest reporter that appends a line for each test file to the file that TEST_DURATIONS names. The line has three tab-separated fields:
 * the milliseconds spent on imports and tests, the number of tests, and the test file's path.
 */
import { appendFileSync } from 'node:fs';

export default class DurationReporter {
  onTestModuleEnd(module) {
    const { TEST_DURATIONS: file } = process.env;
    if (!file) return;
    const { setupDuration, collectDuration, duration } = module.diagnostic();
    const ms = Math.round(setupDuration + collectDuration + duration);
    appendFileSync(file, `${ms}\t${[...module.children.allTests()].length}\t${module.relativeModuleId}\n`);
  }
}
