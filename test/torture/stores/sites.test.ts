// Faults reach each call site, and a report leads back to the site.
import { execFileSync, spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { findProgram } from '../../../harness/programs.js';
import { targetText } from '../../../torture/target/report.js';
import { storeModules } from './modules.js';

const { out, torture, verdictOf, moduleOf, scripts } = storeModules();

const TWO_BUGS = `import fs from 'node:fs';
async function order(log) { await log.write('o'); }
function refund(log) { fs.writeSync(log.fd, '<'); }
export default {
  prepare: ({ data }) => fs.writeFileSync(data + '/log', ''),
  async workload({ data, promise }) {
    const log = await fs.promises.open(data + '/log', 'a');
    await order(log); promise('o');
    await log.sync();
    refund(log); promise('<');
  },
  check({ data, promised }) {
    if (!fs.readFileSync(data + '/log', 'utf8').startsWith(promised.join(''))) throw new Error('too short');
  },
};`;

test('a report names the line that wrote, its sync and the line of the check, and tells two bugs in one file apart', async () => {
  const file = moduleOf(TWO_BUGS);
  const first = await verdictOf(file);
  expect(first).toMatch(/too short\n.*at .*store.mjs:13/);
  expect(first).toMatch(/at refund \(store.mjs:3\)\n.*store.mjs:10\)\nsync +missing: no fsync of log follows/);
  expect(first).toMatch(/to log \(lost\)\n +promise of "<"\n +-- cut --/);
  expect(first).toContain('finding  crash-states:loss:write-log:refund:workload');

  const debugged = spawnSync('sh', ['-c', /^debug +(.*)/m.exec(first)![1]!], { encoding: 'utf8' });
  expect(debugged).toMatchObject({ status: 1, stderr: expect.stringContaining('too short') });
  const page = readFileSync(/^timeline (.*)/m.exec(first)![1]!, 'utf8');
  expect(page).toContain('<title>write of 1 bytes at 1 to log\nat refund (store.mjs:3)');
  expect(page).not.toContain('"<"');

  const second = await verdictOf(file, { accept: ['crash-states:loss:write-log:refund:workload'] });
  expect(second).toMatch(/at order \(store.mjs:2\).*sync +running: the fsync of log\n +at \S+ \(store.mjs:9\)/s);
  expect(await verdictOf(file, { accept: ['crash-states:loss:write-log'] })).toBe('passed');
});

test('a report names the line of a C program', async ({ skip }) => {
  const hasStacks = spawnSync('strace', ['-k', '-e', 'trace=none', 'true']).status === 0;
  skip(!hasStacks || !findProgram('cc') || !findProgram('addr2line'), 'needs strace -k, cc and addr2line');
  const source = `#include <fcntl.h>
    #include <unistd.h>
    void save(int fd) { write(fd, "1", 1); }
    int main() { save(creat("a", 0600)); write(1, "a\\n", 2); }`;
  writeFileSync(join(out, 'db.c'), source);
  execFileSync('cc', ['-g', '-w', '-no-pie', '-o', 'db', 'db.c'], { cwd: out });
  expect(await verdictOf(scripts(`${out}/db`))).toMatch(/at save \(\S*db.c:3\)\n +at main \(\S*db.c:4\)/);
});

/** It stops at an error of its log, and moves the log into a snapshot after the fifth record. */
const checkpointing = (save: string) =>
  scripts(
    `: >log; : >snapshot; sync .; for n in 1 2 3 4 5; do echo $n >>log; sync log; echo $n; done
    ${save}; : >log; sync log; echo 5`,
    'while read n; do grep -qa $n log snapshot; done',
  );

test('an error reaches a checkpoint, though the store stops at any earlier one', async () => {
  const file = checkpointing('echo 12345 >>snapshot || true; sync snapshot');
  expect(await verdictOf(file, { only: ['fail-write'] })).toMatch(/error +in the write of 6 bytes at 0 to snapshot/);
});

test('an error reaches a file whose name differs in each run', async () => {
  const file = scripts('for n in 1 2 3 4 5; do echo 1 >$$.tmp || true; mv $$.tmp $n; echo $n; done');
  expect(await verdictOf(file, { only: ['fail-write'], states: 9 })).toMatch(/FAILED.*one write fails with ENOSPC/s);
});

test('an error reaches its site after an empty write to the same file', async () => {
  const file = moduleOf(`import fs from 'node:fs';
  export default {
    prepare: ({ data }) => fs.writeFileSync(data + '/log', ''),
    workload({ data, promise }) {
      const log = fs.openSync(data + '/log', 'a');
      fs.writeSync(log, Buffer.alloc(0));
      try { fs.writeSync(log, 'a'); } catch {}
      promise('a');
    },
    check: ({ data, promised }) => fs.statSync(data + '/log').size >= promised.length,
  };`);
  expect(await verdictOf(file, { only: ['fail-write'] })).toMatch(/error +in the write of 1 bytes at 0 to log/);
});

test('a pass counts the sites that it covered', async () => {
  const report = await torture(checkpointing('echo 12345 >>snapshot; sync snapshot'), { only: ['fail-write'] });
  expect(report.sites).toEqual({ failed: { covered: 2, total: 2 } });
  expect(targetText(report)).toContain('call sites: 2 of 2 failed');
});

test.for([
  ['true', /one write stores only a part/],
  ['truncate -s /6000 log', /^passed/],
] as const)('a log that answers a short write with "%s"', async ([repair, verdict]) => {
  const file = scripts(
    `for n in 1 2 3 4 5 6; do if printf '%5999s\\n' $n >>log; then echo $n; else ${repair}; fi; done`,
    `while read n; do grep -qFx "$(printf %5999s $n)" log; done`,
  );
  expect(await verdictOf(file, { only: ['fail-write'] })).toMatch(verdict);
});

test('a store that only promises to survive kills is killed during its start', async () => {
  const check = 'read name || exit 0; read content <$name; echo $content >$name';
  expect(await verdictOf(scripts('echo 1 >a; echo a', check, { flush: 'none' }))).toMatch(
    /a kill, and another during.*after the truncation of a/s,
  );
});

test('states that leave the same image and the same promises share one check', async () => {
  const file = scripts(
    'for n in 1 2 3 4; do echo 1 >$n; sync $n .; echo $n; done',
    `printf . >>${out}/checks; while read n; do test -s $n; done`,
  );
  const { happened } = await torture(file);
  expect(readFileSync(join(out, 'checks')).length).toBeLessThan(happened['crash states']!);
});
