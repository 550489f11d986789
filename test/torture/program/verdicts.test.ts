// The verdicts of `varve torture run`.
import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { expect, test, vi } from 'vitest';
import { findProgram } from '../../../harness/programs.js';
import { varve } from '../../cli/varve.js';
import { blocksOf, commandsOf } from '../../docs/pages.js';
import { inNewFolder, requireMounts } from './folders.js';

requireMounts();

const SAVE = 'date +%N >t$$; sync t$$; mv t$$ a';
const NO_CUTS = ['--only', 'kill,fail-write'];
const CHECK = ['--check', 'test -s a'];

test.for<[string, string[], number, RegExp]>([
  ['echo new >a', [], 10, /a is neither old nor new: it is empty.*\nfix +write to a temporary file.*file:a:torn/s],
  [SAVE, [], 0, /atomicity +passed.*\ndurability +not tested/],
  ['echo new >t; mv t a', [], 10, /fix +fsync the temporary file.*a power cut/s],
  ['echo new >t; mv t a', NO_CUTS, 0, /passed, under kills, failed writes\n/],
  ['t=$(mktemp -p .); echo new >$t; mv $t b', ['--only', 'crash-states'], 10, /b is neither old nor new: it is empty/],
  ['echo new >t; sync t; rm a; mv t a', [], 10, /a is missing\nfix +rename the new file over a/],
  ['exec 3>t; mv t a; echo new >&3', ['--only', 'kill'], 10, /a is neither old nor new: it is empty/],
  ['{ echo 1; /bin/echo 2; echo 3; } >b', ['--only', 'kill'], 10, /b is neither old nor new/],
  ['for n in 1 2; do echo $n >t; mv t a; done', NO_CUTS, 0, /^passed/m],
  ['mkdir t; echo 1 >t/b; sync t/b; mv t d; rm a', [], 0, /judged as old or new:\s+d\/b\s+a\n/],
  ['echo 1 >t; mv t b$(date +%N)', NO_CUTS, 0, /^passed/m],
  ['echo 1 >t || true; mv t b$(date +%N)', NO_CUTS, 10, /lacks the bytes of a failed write/],
  ['{ echo 1 || true; echo 2; } >t; mv t a', NO_CUTS, 10, /lacks the bytes of a failed write.*\nfix +check the result/],
  ['{ echo 1; echo 2; echo 3 || true; } >t; mv t a', NO_CUTS, 10, /lacks the bytes of a failed write/],
  ['{ echo 1 || echo 1; } >t; mv t a', NO_CUTS, 0, /^passed/m],
  ['if echo 1 >t; then mv t a; fi', NO_CUTS, 10, /exited with 0 after a failed write, but did not save a/],
  ['if echo 1 >t; then mv t a; fi', [...NO_CUTS, ...CHECK], 10, /did not save a/],
  ['if echo 1 >t; then mv t a; else echo 1 >a; fi', NO_CUTS, 10, /the disk stays full/],
  [SAVE, ['--durable'], 10, /a is not the new file.*fsync its folder.*atomicity +passed.*\ndurability +failed/s],
  [`${SAVE}; sync .`, ['--durable'], 0, /durability +passed/],
  ['echo 1 >t; sync t || true; mv t a; sync -f .', ['--durable'], 10, /one fsync fails/],
  ['env --default-signal echo 1 >t; mv t a', NO_CUTS, 13, /SIGXFSZ ends it.*got no error/],
  ['echo 1 >>a; echo 1 >b', [], 13, /a \(appended to\)\s+b \(new\).*give a --check/s],
  ['perl -e \'truncate "a", 0\'', [], 0, /^passed/m],
  ['echo 1 1<>a', [], 13, /a \(overwritten in place\)/],
  [`echo 1 >>log; ${SAVE}`, [], 0, /only a --check.*\s+log \(appended to\)/],
  ['echo 1 >>log; echo new >a', [], 10, /file:a:torn/],
  ['echo 1 >a; echo 1 >b', ['--accept', 'file:a'], 10, /file:b:torn/],
  ['echo 1 >../outside', [], 13, /written outside.*\s+\S+\/outside\n.*changed nothing/s],
  ['echo new >a', CHECK, 10, /the check fails \(code 1\)\na is neither/],
  [SAVE, CHECK, 0, /^passed/m],
  [SAVE, ['--check', 'test -e a'], 13, /each file that was written is empty/],
  [`${SAVE}; sync .`, [...CHECK, '--durable'], 13, /atomicity +passed.*\ndurability +inconclusive/],
  [SAVE, ['--check', 'test -s a && { ! read line || ! grep old a; }', '--durable'], 10, /durability +failed/],
  ['echo 1 >../t; mv ../t a', [], 10, /mount +this rests on a crossing of file systems/],
  ['echo 1 >../t; sync ../t; mv ../t a', ['--in-place'], 0, /failed writes 2/],
  ['echo 1 >../t; mv ../t a', ['--in-place'], 10, /fsync the temporary file/],
])('"%s" with %j exits with %i', async ([script, flags, code, text]) => {
  const { stdout, stderr, ...result } = await inNewFolder()(script, ...flags);
  expect(stdout).toMatch(text);
  expect(result.code).toBe(code);
  expect(stderr).toMatch(/^The command will run dozens of times.*network and all other files are real/);
});

test.for<[string, string[], RegExp]>([
  ['echo oops; exit 3', [], /without any fault, the command fails \(code 3\).*oops/s],
  ['echo 1 >b', ['--check', 'false'], /without any crash, the check fails/],
  ['echo 1 >b', ['--check', 'test -s b'], /as it is before the command/],
  ['true', ['--dir', 'a'], /"a" is not a folder/],
  ['true', ['--out', 'b/c'], /is inside --dir/],
  ['true', ['--only', 'fail-fsync'], /add --durable/],
  ['true', ['--durable', ...NO_CUTS], /--durable needs power cuts/],
])('"%s" with %j is refused', async ([script, flags, text]) => {
  expect(await inNewFolder()(script, ...flags)).toMatchObject({ code: 2, stderr: expect.stringMatching(text) });
});

test('a Node.js program that ignores a short write is shown its line, though it would exit at SIGXFSZ', async () => {
  const torture = inNewFolder();
  const save =
    "const fs = require('fs'); process.on('SIGXFSZ', () => process.exit(1));\nfs.writeSync(fs.openSync('t' + process.pid, 'w'), 'x'.repeat(5000));";
  writeFileSync('../save.cjs', `${save}\nsetTimeout(() => fs.renameSync('t' + process.pid, 'a'), 20);`);
  const { stdout } = await torture(`${process.execPath} ../save.cjs`, '--only', 'fail-write');
  expect(stdout).toMatch(/it has 4.096 bytes, and lacks.*error +in the write of 5000 bytes.*\n +at .*save.cjs:2/s);
});

test('SQLite is not judged without a check, and passes with one', async ({ skip }) => {
  skip(findProgram('sqlite3') === undefined, 'needs sqlite3');
  const torture = inNewFolder();
  expect(await torture('sqlite3 db "create table t (n)"')).toMatchObject({ code: 13 });
  execFileSync('sqlite3', ['db', 'create table t (n)']);
  const check = ['--check', 'sqlite3 db "select * from t"', '--states', '10'];
  expect(await torture('sqlite3 db "insert into t values (1)"', ...check)).toMatchObject({ code: 0 });
});

test("git's commit passes kills and a full disk", async ({ skip }) => {
  skip(findProgram('git') === undefined, 'needs git');
  const torture = inNewFolder();
  vi.stubEnv('HOME', `${process.cwd()}/..`);
  const commit = 'git -c user.name=a -c user.email=a@example.com commit -qam a';
  execFileSync('sh', ['-ec', `git init -q --template=; git add a; ${commit}; echo new >a`]);
  const { code, stdout } = await torture(commit, ...NO_CUTS);
  expect(stdout).toMatch(/judged as old or new:.*\.git\/index\n.*atomicity +passed/s);
  expect(code).toBe(0);
});

test("the guide's first command fails as it says", async () => {
  inNewFolder();
  vi.stubEnv('HOME', `${process.cwd()}/..`);
  vi.stubEnv('npm_config_update_notifier', 'false');
  writeFileSync('package.json', '{}\n');
  const GUIDE = 'docs/guides/torture-a-program.md';
  const [block] = blocksOf(GUIDE, 'sh');
  const command = / -- (.*)/.exec(block!)![1]!.split(' ');
  const { stdout } = await varve(...commandsOf(block!)[0]!, '--out', '../out', '--', ...command);
  const lines = blocksOf(GUIDE, 'text')[0]!.split('\n');
  for (const line of lines.filter((one) => /^(FAILED|fix|fault|cut|finding)/.test(one))) expect(stdout).toContain(line);
});
