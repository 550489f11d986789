// Small stores for tests, and the verdict of `varve torture --target` on them.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeEach } from 'vitest';
import { type TargetOptions, tortureTarget } from '../../../torture/main.js';
import { whyNoTrace } from '../../../torture/trace/strace.js';

/** Gives a test file a folder for its modules, and skips its tests without strace. */
export function storeModules() {
  const out = mkdtempSync(join(tmpdir(), 'varve-stores-'));
  const reason = whyNoTrace();
  beforeEach(({ skip }) => skip(reason !== undefined, reason));
  afterAll(() => rmSync(out, { recursive: true }));

  const torture = (file: string, options: TargetOptions = {}) =>
    tortureTarget(file, { seed: 1, only: ['crash-states'], out: mkdtempSync(join(out, 'run-')), ...options });

  /** @returns "passed", or the report */
  const verdictOf = (file: string, options: TargetOptions = {}): Promise<string> =>
    torture(file, options).then(
      () => 'passed',
      ({ message }) => message,
    );

  /** @param target the default export, or the module's source */
  function moduleOf(target: object | string): string {
    const file = join(mkdtempSync(join(out, 'module-')), 'store.mjs');
    writeFileSync(file, typeof target === 'string' ? target : `export default ${JSON.stringify(target)};`);
    return file;
  }

  /** A store of shell scripts. By default it promises files, which must have content. `sync FILE` calls fsync. */
  function scripts(workload: string, check = 'while read name; do test -s $name; done', promises = {}): string {
    const sh = (script: string) => ['sh', '-ec', `cd $0; ${script}`];
    return moduleOf({
      settings: { default: promises },
      prepare: sh('mkdir d'),
      workload: sh(workload),
      check: sh(check),
    });
  }

  return { out, torture, verdictOf, moduleOf, scripts };
}
