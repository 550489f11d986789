/** Appends a line for each test file to the file that TEST_DURATIONS names: the milliseconds of its imports and tests, its tests, its path. */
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
