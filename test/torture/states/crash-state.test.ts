// Traces small programs with the real strace, and checks the crash states that their traces allow.
import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeEach, expect, onTestFinished, test } from 'vitest';
import { seeded } from '../../../torture/images/random.js';
import { shrink } from '../../../torture/states/cause.js';
import { chooseStates, droppedPages } from '../../../torture/states/choice.js';
import { type CrashState, imageAfter, lossesOf, pendingAt } from '../../../torture/states/crash-state.js';
import { exposedOnExt4, isPossibleOnExt4 } from '../../../torture/states/ext4.js';
import { Ledger, NO_DEBT, NO_GRACE } from '../../../torture/states/ledger.js';
import { readImage } from '../../../torture/trace/data-directory.js';
import { Interpreter } from '../../../torture/trace/interpreter.js';
import { type Injection, straceCommand, whyNoTrace } from '../../../torture/trace/strace.js';
import { parseCalls } from '../../../torture/trace/system-calls.js';
import { TracedDisk } from '../../../torture/trace/traced-disk.js';

const reason = whyNoTrace();
beforeEach(({ skip }) => skip(reason !== undefined, reason));

/** Runs a shell script in a directory that has the file "old". `sync FILE` calls fsync. */
async function trace(script: string, injection?: Injection) {
  const folder = realpathSync(mkdtempSync(join(tmpdir(), 'varve-trace-')));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const [root, file] = [join(folder, 'dätä, "1"'), join(folder, 'trace')];
  mkdirSync(root);
  writeFileSync(join(root, 'old'), 'old');
  const disk = new TracedDisk(1, readImage(root));
  const [program, ...args] = straceCommand(file, injection);
  expect(spawnSync(program!, [...args, 'sh', '-ec', script], { cwd: root }).status).toBe(0);
  const interpreter = new Interpreter(disk, root, root);
  await interpreter.run(await parseCalls(readFileSync(file)));
  interpreter.compare(readImage(root));
  const cutMs = Date.now() + 1;
  const { whyIncomplete } = disk;
  const recording = {
    disks: [disk],
    ledger: new Ledger(NO_GRACE, NO_DEBT),
    readyMs: 0,
    endMs: cutMs,
    error: undefined,
    whyIncomplete,
  };
  const filesOf = (state: CrashState) =>
    Object.fromEntries(
      [...imageAfter(state, disk)].map(([path, { kind, content }]) => [
        kind === 'directory' ? `${path}/` : path,
        `${content.bytes()}`,
      ]),
    );
  const posix = { cutMs, losses: lossesOf(pendingAt(recording, cutMs)) };
  const ext4 = { cutMs, losses: lossesOf(exposedOnExt4(recording, cutMs)) };
  return { recording, cutMs, filesOf, posix, ext4 };
}

test('follows inherited descriptors, file positions, working directories and links', async () => {
  const { recording, cutMs, filesOf } = await trace(`
    exec 3>a; printf 1 >&3; (printf 2 >&3); mkdir d; cd d; mv ../a b; printf 3 >&3; ln b c; printf 4 >>c
    exec 4<>../old; dd bs=1 count=1 <&4; printf X >&4; cat b >e; truncate -s 2 e; rm b`);
  expect(recording.whyIncomplete).toBeUndefined();
  expect(filesOf({ cutMs, losses: [] })).toEqual({ old: 'oXd', 'd/': '', 'd/c': '1234', 'd/e': '12' });
});

test.for([
  ['printf 1 >>old; sync old; printf 2 >>old', { old: 'old1' }, { old: 'old1' }],
  ['printf 1 >a; sync a', { old: 'old' }, { old: 'old', a: '1' }],
  ['printf 1 >a; sync .', { old: 'old', a: '' }, { old: 'old', a: '' }],
  ['printf 1 >a; mv a old; sync .', { old: '' }, { old: '1' }],
  ['sync old; rm old', { old: 'old' }, { old: 'old' }],
  ['mkdir d; mv old d; sync d', { 'd/': '', 'd/old': 'old' }, { 'd/': '', 'd/old': 'old' }],
  ['printf 1 | dd of=old conv=notrunc oflag=dsync', { old: '1ld' }, { old: '1ld' }],
  ['printf 1 >>old; printf 2 | dd of=old conv=notrunc oflag=dsync', { old: '2ld1' }, { old: '2ld1' }],
  ['mkdir d; printf 1 1<>old; sync -d old', { old: '1ld' }, { old: '1ld' }],
  ['mkdir d; printf 1 >>old; sync -d old', { old: 'old1' }, { old: 'old1', 'd/': '' }],
] as const)('after "%s", the worst state is %j under POSIX and %j on ext4', async ([script, underPosix, onExt4]) => {
  const { filesOf, posix, ext4 } = await trace(script);
  expect([filesOf(posix), filesOf(ext4)]).toEqual([underPosix, onExt4]);
  expect(isPossibleOnExt4(ext4)).toBe(true);
  expect(isPossibleOnExt4(posix)).toBe(JSON.stringify(underPosix) === JSON.stringify(onExt4));
});

test('ext4 can tear an append at a page, but only POSIX permits a hole in it', async () => {
  const { recording, filesOf } = await trace('printf %5000s | dd bs=5000 iflag=fullblock >>old');
  const states = await chooseStates(recording, 0, seeded(1));
  const [torn, hole] = ['torn', 'hole'].map((wanted) => states.find(({ kind }) => kind === wanted)!);
  expect([filesOf(torn!), isPossibleOnExt4(torn!)]).toEqual([{ old: 'old'.padEnd(4096) }, true]);
  expect([filesOf(hole!), isPossibleOnExt4(hole!)]).toEqual([{ old: 'old'.padEnd(4096, '\0').padEnd(5003) }, false]);
});

/** The contents of all chosen states that ext4 can leave. */
async function statesOnExt4(script: string) {
  const { recording, filesOf } = await trace(script);
  return (await chooseStates(recording, 0, seeded(1))).filter(isPossibleOnExt4).map(filesOf);
}

test.for([
  ['the size of an append without its bytes', 'printf 12 >>old', { old: 'old\0\0' }],
  ['zeros in a file that has replaced another', 'printf 12 >a; mv a old', { old: '\0\0' }],
  ['a torn overwrite without its log', 'printf 1 >log; printf %5000s 1<>old', { log: '', old: ' '.repeat(4096) }],
  ['the zeros of a truncation without its size', 'truncate -s 1 old', { old: 'o\0\0' }],
  [
    'the start of a log beside a newer file',
    'printf 1 >log; printf 2 >>log; printf X 1<>old',
    { log: '1', old: 'Xld' },
  ],
  [
    'half of a synchronous write',
    'printf %5000s | dd of=old bs=5000 iflag=fullblock conv=notrunc oflag=dsync',
    { old: ' '.repeat(4096) },
  ],
] as const)('ext4 can leave %s', async ([, script, files]) => {
  expect(await statesOnExt4(script)).toContainEqual(files);
});

test('ext4 keeps no append that follows a lost name', async () => {
  expect(await statesOnExt4('mkdir d; printf 1 >>old')).not.toContainEqual({ old: 'old1' });
});

test('a synchronous write leaves the other pages of its file unsynced', async () => {
  const { filesOf, ext4 } = await trace(
    'printf X 1<>old; printf Y | dd of=old bs=4096 seek=1 conv=notrunc oflag=dsync',
  );
  expect(filesOf(ext4)).toEqual({ old: `${'old'.padEnd(4096, '\0')}Y` });
});

test('a sparse file may be larger than an image', async () => {
  const { recording, cutMs } = await trace('truncate -s 300M old; printf X >>old');
  const { content } = imageAfter({ cutMs, losses: [] }, recording.disks[0]!).get('old')!;
  expect([recording.whyIncomplete, `${content.bytes(300 * 2 ** 20 - 1)}`]).toEqual([undefined, '\0X']);
});

test('a failed sync drops its pages for good, except those that are written again', async () => {
  const script = 'printf %5000s >>old; sync -d old || true; printf X >>old; sync old';
  const { recording, cutMs, filesOf } = await trace(script, { calls: ['fdatasync'] });
  expect(filesOf({ cutMs, losses: droppedPages(recording, cutMs) })).toEqual({
    old: `${'old'.padEnd(4096, '\0').padEnd(5003)}X`,
  });
});

test.for([
  [
    'mkdir ../moved; mv ../moved a',
    'a comes from outside the data directory, and the trace does not show its creation',
  ],
  ['ln old ../alias; printf 1 >>../alias', 'the traced calls do not explain the content of old'],
] as const)('the trace of "%s" is incomplete', async ([script, why]) => {
  expect((await trace(script)).recording.whyIncomplete).toBe(why);
});

test('a failing state is reduced to the one write that matters', async () => {
  const { filesOf, posix } = await trace('for i in 1 2 3 4 5; do printf $i >>old; printf $i >$i; done');
  const { losses } = await shrink(posix, async (state) => !filesOf(state)['old']!.includes('4'), 24);
  expect(losses.map(({ from }) => from.text)).toEqual(['write of 1 bytes at 6 to old']);
});

test('the reduction of a state with 100 lost files takes a fixed number of restarts', async () => {
  const { posix } = await trace('for i in $(seq 100); do printf $i >$i; done; sync .');
  let checks = 0;
  const { isSmallest } = await shrink(posix, async () => ++checks < 0, 24);
  expect({ checks, isSmallest }).toEqual({ checks: 24, isSmallest: false });
});

test('joins the halves of an interrupted line, and accepts a trace that ends within a call', async () => {
  const lines = [
    '1 1.000 fsync(3<\\x61> <unfinished ...>',
    '2 2.000 close(4) = 0 <0.5>',
    '1 3.000 <... fsync resumed>) = -1 EIO (Input/output error) <2.0>',
    '2 4.000 fsync(5',
  ];
  expect(await parseCalls(Buffer.from(lines.join('\n')))).toMatchObject([
    { name: 'fsync', args: ['3<\\x61>'], beginMs: 1000, endMs: 3000, result: -1 },
    { name: 'close', endMs: 2500, result: 0 },
    { name: 'fsync', endMs: Infinity, result: Number.NaN },
  ]);
});
