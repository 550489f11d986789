// Faults reach each call site, and a report leads back to the site.
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { findProgram } from '../../../harness/programs.js';
import { shapeOf } from '../../../torture/states/sites.js';
import { targetText } from '../../../torture/target/report.js';
import { sized } from '../../size.js';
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

test('a site is named outside the wrappers of node:fs, and its released name is still accepted', async () => {
  const folder = join(out, 'node_modules/graceful-fs');
  mkdirSync(folder, { recursive: true });
  writeFileSync(
    join(folder, 'index.mjs'),
    `import fs from 'node:fs';
    function retry(path, depth) { if (depth > 0) retry(path, depth - 1); else fs.appendFileSync(path, 'x'); }
    export function append(path) { retry(path, 7); }`,
  );
  const file = moduleOf(`import fs from 'node:fs';
    import { append } from '${folder}/index.mjs';
    function saveOrder(data) { append(data + '/log'); }
    export default {
      prepare: ({ data }) => fs.writeFileSync(data + '/log', ''),
      workload({ data, promise }) { saveOrder(data); promise(1); },
      check({ data, promised }) { if (fs.statSync(data + '/log').size < promised.length) throw new Error('too short'); },
    };`);
  expect(await verdictOf(file)).toContain('finding  crash-states:loss:write-log:saveOrder:workload');
});

const hasStacks = spawnSync('strace', ['-k', '-e', 'trace=none', 'true']).status === 0;
const WRITTEN_IN_C = `#include <fcntl.h>
  #include <unistd.h>
  void save(int fd) { write(fd, "1", 1); }
  int main(int count, char **words) { chdir(words[1]); save(creat("a", 0600)); if (words[2][0] == 's') sync(); write(1, "a\\n", 2); }
  void compact(int fd) { fsync(fd); }`;
const NEEDS_A = ['sh', '-c', '! read name || test -s $0/a'];

function compiled(name: string, source: string, ...command: string[]): string {
  writeFileSync(join(out, name), source);
  execFileSync(command[0]!, [...command.slice(1), '-o', `${name}.exe`, name], { cwd: out });
  return join(out, `${name}.exe`);
}

test.for(['-no-pie', '-pie'])(
  'a report names the line of a C program that is linked with %s',
  async (flag, { skip }) => {
    skip(!hasStacks || !findProgram('cc') || !findProgram('addr2line'), 'needs strace -k, cc and addr2line');
    const workload = [compiled('db.c', WRITTEN_IN_C, 'cc', '-g', '-w', '-fPIE', flag)];
    expect(await verdictOf(moduleOf({ workload, prepare: ['sh', '-c', ':>$0/b'], check: NEEDS_A }))).toMatch(
      /at save \(\S*db.c:3\)\n +at main \(\S*db.c:4\)/,
    );
  },
);

test('a pass names the functions that sync and were not reached, and the faults that did not apply', async ({
  skip,
}) => {
  skip(!hasStacks || !findProgram('cc') || !findProgram('objdump'), 'needs strace -k, cc and objdump');
  const workload = [compiled('db.c', WRITTEN_IN_C, 'cc', '-w')];
  const { notTried } = await torture(moduleOf({ settings: { synced: {} }, workload, check: NEEDS_A }));
  expect(notTried).toContainEqual(expect.stringMatching(/neither the workload nor a recovery reached:\s+compact$/));
  expect(notTried).toContainEqual(expect.stringMatching(/^a lost operation: the load left nothing unsynced/));
});

test('a report names the line of a Go program', async ({ skip }) => {
  skip(sized(true, false) || !hasStacks || !findProgram('go'), 'needs FULL_SIZE=1, strace -k and Go');
  const source = `package main; import "os"
    func main() { os.WriteFile(os.Args[1] + "/a", []byte("1"), 0600)
      os.Stdout.WriteString("a\\n") }`;
  const workload = [compiled('db.go', source, 'go', 'build')];
  expect(await verdictOf(moduleOf({ workload, prepare: ['sh', '-c', ':>$0/b'], check: NEEDS_A }))).toMatch(
    /lost .*\n +at main.main \(\S*db.go:2\)/,
  );
});

test('a report names the line of a Python thread, and a temporary file without its random letters', async ({
  skip,
}) => {
  const python = spawnSync('python3', ['-c', 'import sys; print(sys.executable)'], { encoding: 'utf8' }).stdout?.trim();
  skip(!hasStacks || !python, 'needs strace -k and python3');
  const source = `import os, sys, tempfile, threading
def save(data):
    fd, name = tempfile.mkstemp(dir=data, prefix='count')
    os.write(fd, b'1')
    os.replace(name, data + '/a')
    os.fsync(os.open(data, os.O_RDONLY))
    print('a')
threading.Thread(target=save, args=sys.argv[1:2]).start()`;
  writeFileSync(join(out, 'db.py'), source);
  const workload = [python, '-S', join(out, 'db.py')];
  expect(await verdictOf(moduleOf({ workload, prepare: ['sh', '-c', ':>$0/b'], check: NEEDS_A }))).toMatch(
    /\n +at save \(\S*db.py:4\)\n.*finding +crash-states:loss:(torn-)?write-tmp:after-\w+(-tmp)?$/ms,
  );
});

test.for([
  ['tmpq_x81zkw', 'tmp'],
  ['d/.tmpAb3xYz/data', 'd/.tmp/data'],
  ['tmp.kQwErTyUiO', 'tmp'],
  ['0bcdefab-abcd-4bcd-abcd-0bcdefabcdef.json', 'N-N-N-N-N.json'],
  ['000012.log.tmp', 'N.log.tmp'],
] as const)('a finding calls the file %s %s', ([path, name]) => {
  expect(shapeOf(path)).toBe(name);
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
  expect(await verdictOf(file, { only: ['fail-write'], states: 9 })).toMatch(/FAILED.*one write fails, then/s);
});

/** Saves two versions under temporary names of random letters. `save` is to store `text` in `file`. */
const savingTwice = (save: string) =>
  moduleOf(`import fs from 'node:fs';
  const text = 'x'.repeat(10_000);
  export default {
    prepare() {},
    async workload({ data, promise }) {
      for (const version of [1, 2]) {
        const path = data + '/' + Math.random().toString(36);
        const file = await fs.promises.open(path, 'w');
        ${save}
        fs.renameSync(path, data + '/a');
        promise(version);
      }
    },
    check: ({ data, promised }) => promised.length === 0 || fs.readFileSync(data + '/a', 'utf8') === text,
  };`);

test('a short write to a file of any name is found, though the next save hides it', async () => {
  const file = savingTwice('await file.write(text);');
  expect(await verdictOf(file, { only: ['fail-write'] })).toMatch(/only a part, then a kill at the next promise/);
});

test('a failed write is checked at the first promise after it', async () => {
  const file = scripts('for n in 1 2; do echo $n >a || true; echo a; done');
  expect(await verdictOf(file, { only: ['fail-write'] })).toMatch(/one write fails, then a kill at the next promise/);
});

test('with an empty prepare, a failure before the first promise counts', async () => {
  const sh = (script: string) => ['sh', '-ec', `cd $0; ${script}`];
  const check = sh('if read a || test -e a; then test -s a; fi');
  const file = moduleOf({ prepare: ['true'], workload: sh('echo 1 >a; sync a .; echo a'), check });
  expect(await verdictOf(file)).toMatch(/FAILED.*creation of a/s);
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

test('a pass names the sites that got no error', async () => {
  const { notTried } = await torture(checkpointing('echo 12345 >>snapshot; sync snapshot'), {
    only: ['fail-write'],
    states: 1,
  });
  expect(notTried).toContainEqual(expect.stringMatching(/^an error at these call sites.*\s+write-log after \S+$/));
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
