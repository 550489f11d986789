/** Says what the skipped tests of a run need, with one line for each reason. */
import type { Reporter, TestCase, TestModule, TestSuite } from 'vitest/node';

function reasonOf(test: TestCase): string {
  const result = test.result();
  if (result.state === 'skipped' && result.note !== undefined) return result.note;
  for (let at: TestCase | TestSuite | TestModule = test; at.type !== 'module'; at = at.parent) {
    const { skipReason } = at.meta() as { skipReason?: string };
    if (skipReason !== undefined) return skipReason;
  }
  return `see the condition in ${test.module.relativeModuleId}`;
}

export class SkipReporter implements Reporter {
  onTestRunEnd(modules: readonly TestModule[]): void {
    // A filter by name skips every other test, for no reason worth printing.
    if (modules.some(({ project }) => project.globalConfig.testNamePattern !== undefined)) return;
    const counts = new Map<string, number>();
    for (const module of modules) {
      for (const test of module.children.allTests('skipped'))
        counts.set(reasonOf(test), (counts.get(reasonOf(test)) ?? 0) + 1);
    }
    for (const [reason, count] of counts) console.log(`${String(count).padStart(5)} skipped: ${reason}`);
  }
}
