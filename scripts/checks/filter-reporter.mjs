/**
 * Vitest passes when a filter matches nothing, so a renamed test would drop out of CI unnoticed. This reporter fails the run unless
 * each file filter and each alternative of `-t` matches a test. It exits with 3 (skipped) if all tests of a filter were skipped.
 */
import { parseCLI } from 'vitest/node';

export default class FilterReporter {
  onTestRunEnd(modules, errors, result) {
    if (result !== 'passed' || errors.length > 0) return;
    const { filter, options } = parseCLI(['vitest', ...process.argv.slice(2)]);
    const tests = modules
      .flatMap((module) => [...module.children.allTests()])
      .filter((test) => hasName(test, options.testNamePattern ?? ''));
    const names = options.testNamePattern?.split('|') ?? [];
    for (const [pattern, matches] of [
      ...filter.map((file) => [file, tests.filter((test) => test.module.moduleId.includes(file))]),
      ...names.map((name) => [name, tests.filter((test) => hasName(test, name))]),
    ]) {
      if (matches.length === 0) {
        console.error(`ERROR: no test matches "${pattern}"`);
        process.exitCode = 1;
      } else if (matches.every((test) => test.result().state === 'skipped')) {
        console.error(`skipped: all tests that match "${pattern}" skip themselves here`);
        process.exitCode ||= 3;
      }
    }
  }
}

const hasName = (test, pattern) => new RegExp(pattern).test(test.fullName.replaceAll(' > ', ' '));
