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

  /**
   * A key-value store in a log of JSON lines, which is correct but for the given code. `put` begins with `before`, which may return.
   * `once()` is true at its first call in any process.
   */
  function logStore({ opening = '', before = '', onError = 'process.exit(1);', promises = {} }): string {
    return moduleOf(`import fs from 'node:fs';
    const mark = new URL('mark', import.meta.url);
    const once = () => !fs.existsSync(mark) && !fs.writeFileSync(mark, '');
    export default { settings: { default: ${JSON.stringify(promises)} }, open({ data }) {
      const path = data + '/log', fd = fs.openSync(path, 'a+');
      const text = fs.readFileSync(fd, 'latin1');
      const lines = text.split('\\0')[0].split('\\n').slice(0, -1);
      const size = lines.reduce((sum, line) => sum + line.length + 1, 0), isTorn = size < text.length;
      const map = new Map(lines.map((line) => JSON.parse(line)));
      ${opening}
      fs.ftruncateSync(fd, size); fs.fsyncSync(fd); fs.fsyncSync(fs.openSync(data));
      let puts = 0, running = 0;
      return { get: (key) => map.get(key), async put(key, value) {
        const number = ++puts, isConcurrent = running++ > 0;
        await null;
        running--;
        ${before}
        try { fs.writeFileSync(fd, JSON.stringify([key, value]) + '\\n'); fs.fdatasyncSync(fd); } catch { ${onError} }
        map.set(key, value);
      } };
    } };`);
  }

  return { out, torture, verdictOf, moduleOf, scripts, logStore };
}
