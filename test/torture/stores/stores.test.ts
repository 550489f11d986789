// `varve torture --target` on stores: a workload and a check, or a key-value store. run.mjs tries real ones.
import { spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { processStat } from '../../../harness/process-cost.js';
import { findProgram } from '../../../harness/programs.js';
import type { TargetOptions } from '../../../torture/main.js';
import { StoreSubject } from '../../../torture/states/store-subject.js';
import { whyNoReboot } from '../../../torture/trace/reboot.js';
import { varve } from '../../cli/varve.js';
import { blocksOf } from '../../docs/pages.js';
import { storeModules } from './modules.js';

const PLANTED = join(import.meta.dirname, 'planted.mjs');
const { out, verdictOf, moduleOf, scripts } = storeModules();

test.concurrent.for<[string, TargetOptions, RegExp]>([
  ['correct', { only: ['crash-states', 'fail-fsync', 'fail-write'], states: 3 }, /^passed/],
  ['late-header', { states: 5 }, /^passed/],
  ['prefix', { states: 2 }, /^passed/],
  ['splits-batches', { states: 200 }, /no prefix of the writes leaves this content/],
  ['deletion-not-synced', {}, /was acknowledged and is lost.*no fsync of the file/s],
  ['ignores-enospc', { only: ['fail-write'], states: 5 }, /finding +fail-write:loss/],
  ['keeps-torn-tail', { states: 3 }, /a write after the first recovery was acknowledged and is lost/],
  ['buffers', { states: 5 }, /is lost.*crash-states: a kill/s],
  ['never-flushes', { states: 5 }, /is lost.*a power cut more than 0.001 s after/s],
])('the verdict on the key-value store "%s"', async ([setting, options, verdict]) => {
  expect(await verdictOf(PLANTED, { setting, ...options })).toMatch(verdict);
});

test.for([
  ['correct', 5, /^passed/],
  ['no-barrier', 60, /the count is ahead of the pages.*mapped bytes/s],
  ['syncs-other-file', 60, /a page is lost/],
] as const)('the verdict on the mapped store "%s"', async ([setting, states, verdict], { skip }) => {
  // A version manager's wrapper takes longer to start than Python does.
  const python = spawnSync('python3', ['-c', 'import sys; print(sys.executable)'], { encoding: 'utf8' }).stdout?.trim();
  skip(!python, 'needs python3');
  const roles = ['prepare', 'workload', 'check'].map((role) => [
    role,
    [python, '-S', join(import.meta.dirname, 'mapped.py'), role],
  ]);
  expect(await verdictOf(moduleOf({ settings: { [setting]: {} }, ...Object.fromEntries(roles) }), { states })).toMatch(
    verdict,
  );
});

test('images keep modes, times and links, and plain cp gets a verdict', async () => {
  const workload =
    'cp /bin/true new; chmod 750 new; touch -d @1000 new; sync new; mv new a; ln a b; ln -s d e; mkdir e/f; sync . d; echo a';
  const check = 'read name || exit 0; ./a; test a -ef b; test -L e; test -d d/f; test $(stat -c %a,%Y a) = 750,1000';
  expect(await verdictOf(scripts(workload, check), { states: 5 })).toBe('passed');
  expect(await verdictOf(scripts(workload.replace('sync new', 'sync -d new'), check))).toMatch(
    /lost +the (chmod|touch) of new/,
  );
});

test('a file that is written outside and moved in needs its fsync', async () => {
  const saving = (sync: string) => scripts(`echo 1 >../new; ${sync}; mv ../new a; sync .; echo a`);
  expect(await verdictOf(saving('true'))).toMatch(/lost +the write of 2 bytes at 0 to \/\S+\/new/);
  expect(await verdictOf(saving('sync ../new'))).toBe('passed');
});

test('a missing directory fsync fails, except on the states of ext4', async () => {
  const file = scripts('echo 1 >a; sync a; echo a');
  expect(await verdictOf(file)).toContain('finding  crash-states:loss:creation-a');
  expect(await verdictOf(file, { fileSystem: 'ext4' })).toBe('passed');
});

test.for([
  ['.', /a kill, and a power cut after the recovery.*bytes at 0 to table/s],
  ['table .', /^passed/],
] as const)('a recovery that syncs "%s" before it deletes its log', async ([synced, verdict]) => {
  const check = `read line || exit 0; if test -s table; then sync ${synced}; rm -f log; sync .; else test -s log; fi`;
  const file = scripts('touch table; echo 1 >log; sync log .; echo done; echo 1 >>table; sync table', check);
  expect(await verdictOf(file)).toMatch(verdict);
});

test('an accepted finding hides no other, and each has an image that fails again', async () => {
  const file = scripts('touch x y; sync .; echo 1 >>x; echo x; echo 1 >>y; echo y');
  const [x, y] = ['crash-states:loss:write-x:after-fsync-directory', 'crash-states:loss:write-y:after-write-x'];
  const namesIn = (text: string) => text.match(/(?<=^finding +)\S+/gm)?.sort();
  const both = await verdictOf(file, { keepGoing: true });
  expect(namesIn(both)).toEqual([x, y]);
  expect(namesIn(await verdictOf(file, { accept: [x] }))).toEqual([y]);
  expect(await verdictOf(file, { accept: [x, y] })).toBe('passed');
  for (const image of both.match(/(?<=--image ).*/g)!) {
    expect(await varve('torture', '--target', file, '--image', image)).toMatchObject({ code: 10 });
  }
});

test.for([
  ['echo 1 >a; echo a', 'true', /the check passes even without.*INCONCLUSIVE/s],
  ['echo 1 >a', 'true', /each file that was written is empty.*INCONCLUSIVE/s],
  ['echo 1 >a; printf "a\\na\\n"', undefined, /all promises at once.*INCONCLUSIVE/s],
  ['ln -s ../a b; echo 1 >b; echo b', undefined, /through b, a symbolic link that leaves.*INCONCLUSIVE/s],
  ['echo oops >&2; exit 3', undefined, /without any fault, the workload fails \(code 3\).*oops/s],
  ['echo a', undefined, /without any crash, the check fails/],
  ['echo a', 'mkdir e', /when it runs a second time/],
] as const)('the workload "%s" with the check "%s" neither passes nor is accused', async ([workload, check, text]) => {
  expect(await verdictOf(scripts(workload, check))).toMatch(text);
});

test.for([
  ['echo 1 >d/a', { flush: 'none' }, /FAILED.*after the truncation of d\/a/s],
  ['echo 1 >new; sync new; mv new d/a', { flush: 'none' }, /^passed/],
  ['echo 1 >new; sync new; mv new d/a', {}, /passes even without anything.*INCONCLUSIVE/s],
] as const)(
  'the silent "%s" with %j is explored by a check that accepts the old state',
  async ([save, promises, verdict]) => {
    const sh = (script: string) => ['sh', '-ec', `cd $0; ${script}`];
    const roles = { prepare: sh('mkdir d; echo 0 >d/a'), workload: sh(save), check: sh('test -s d/a') };
    expect(await verdictOf(moduleOf({ settings: { default: promises }, ...roles }), { states: 10 })).toMatch(verdict);
  },
);

test('a store that needs io_uring is told so', async ({ skip }) => {
  const setUp = 'import ctypes, sys; sys.exit(ctypes.CDLL(None).syscall(425, 1, ctypes.create_string_buffer(120)) < 0)';
  skip(spawnSync('python3', ['-c', setUp]).status !== 0, 'needs python3 and io_uring');
  expect(await verdictOf(scripts(`python3 -c '${setUp}'; echo 1 >a; echo a`))).toMatch(
    /without io_uring.*INCONCLUSIVE/s,
  );
});

test("the guide's own workload fails as it says", async () => {
  const file = join(out, 'counter.mjs');
  writeFileSync(file, blocksOf('docs/guides/torture-a-store.md', 'js')[1]!);
  expect(await verdictOf(file)).toMatch(/FAILED.*the counter went back/s);
});

test('a bound that is longer than the patience is not passed untested', async () => {
  const sh = (script: string) => ['sh', '-c', script];
  const file = moduleOf({
    settings: { hourly: { flush: 'async', flushMs: 3_600_000 } },
    workload: sh('echo >$0/a; echo a'),
    check: sh('! read a || test -s $0/a'),
  });
  expect(await verdictOf(file)).toMatch(/add --patience 3600s.*INCONCLUSIVE/s);
  expect(await verdictOf(file, { patienceMs: 3_600_000 })).toMatch(/FAILED.*more than 3600 s/s);
});

test('a store that trusts the page cache within one boot gets a new boot id after a power cut', async ({ skip }) => {
  skip(whyNoReboot(out) !== undefined, 'needs user namespaces or root');
  const id = '"$(cat /proc/sys/kernel/random/boot_id)"';
  const file = scripts(
    `echo ${id} >boot; sync boot .; echo 1 >cache; echo done`,
    `read line || exit 0; read old <boot; test $old != ${id} || test -s cache`,
  );
  expect(await verdictOf(file)).toBe('passed');
});

test('a recovery that fails only while it is traced is not passed', async () => {
  const check = 'grep -q "TracerPid:.0" /proc/self/status; while read name; do test -s $name; done';
  expect(await verdictOf(scripts('echo 1 >a; sync a .; echo a', check))).toMatch(/in a traced recovery.*INCONCLUSIVE/s);
});

test('a weak setting whose writes could not be failed is not passed', async () => {
  const file = moduleOf({
    settings: { weak: { flush: 'none' } },
    // Only the runs that aim at one call have this variable.
    workload: ['sh', '-c', 'test -n "$UV_THREADPOOL_SIZE" || { echo >$0/a; echo a; }'],
    check: ['sh', '-c', '! read name || test -s $0/$name'],
  });
  expect(await verdictOf(file, { only: ['fail-write'] })).toMatch(/no write was hit.*INCONCLUSIVE/s);
});

test('a mapped lock file does not exempt a store from its killMs', async ({ skip }) => {
  skip(findProgram('python3') === undefined, 'needs python3');
  const late = `import mmap, os, sys, time
os.chdir(sys.argv[1]); lock = open('lock', 'w+b'); lock.truncate(1); mmap.mmap(lock.fileno(), 1)
print('a'); time.sleep(1.1); open('a', 'w')`;
  const file = moduleOf({
    settings: { weak: { flush: 'none', killMs: 1 } },
    workload: ['python3', '-c', late],
    check: ['sh', '-c', '! read name || test -e $0/$name'],
  });
  expect(await verdictOf(file)).toMatch(/FAILED.*crash-states: a kill/s);
});

test.for([
  ['save || save', /^passed/],
  ['save || true', /finding +fail-write:loss/],
] as const)(
  'a store that acknowledges from memory gets space again after a full disk: %s',
  async ([saving, verdict]) => {
    const save = 'save() { for i in 1 2 3 4 5 6 7 8; do echo $i || return; done >new; mv new a; }';
    const file = moduleOf({
      settings: { weak: { flush: 'none', killMs: 1000 } },
      workload: ['sh', '-c', `cd $0; ${save}; echo a; ${saving}`],
      check: ['sh', '-c', '! read name || test -s $0/$name'],
    });
    expect(await verdictOf(file, { only: ['fail-write'] })).toMatch(verdict);
  },
);

test('the reduction of a failing state ends at the first restart that hangs', async () => {
  const { check } = StoreSubject.prototype;
  let hangs = 0;
  const spy = vi.spyOn(StoreSubject.prototype, 'check').mockImplementation(async function (scene) {
    const kept = ['a', 'b', 'c', 'e'].filter((name) => scene.images[0]?.get(name)?.content.size);
    return kept.length % 4 === 0 ? check.call(this, scene) : { kind: 'liveness', message: `hang ${++hangs}` };
  });
  onTestFinished(() => spy.mockRestore());
  const file = scripts('touch a b c e; sync .; for name in a b c e; do echo 1 >>$name; done; echo a');
  expect(await verdictOf(file)).toMatch(/FAILED \(correctness\).*a smaller loss may suffice/s);
  expect(hangs).toBe(1);
});

test('no check that was started in advance is left running', async () => {
  const file = moduleOf(`import fs from 'node:fs';
    if (process.argv[1].endsWith('store-host.js')) fs.appendFileSync(new URL('pids', import.meta.url), process.pid + '\\n');
    export default {
      prepare: ({ data }) => fs.writeFileSync(data + '/log', ''),
      workload({ data, promise }) { for (const i of [1, 2, 3]) { fs.appendFileSync(data + '/log', 'a', { flush: true }); promise(i); } },
      check: ({ data, promised }) => fs.statSync(data + '/log').size >= promised.length,
    };`);
  expect(await verdictOf(file, { states: 3 })).toBe('passed');
  const pids = readFileSync(join(dirname(file), 'pids'), 'utf8')
    .trim()
    .split('\n')
    .map(Number);
  expect(pids.length).toBeGreaterThan(3);
  await expect.poll(() => pids.filter((pid) => processStat(pid)?.hasExited === false)).toEqual([]);
});
