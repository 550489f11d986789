// The runner of scripts/checks, on small tables in a repository of their own.
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { tests } from '../../scripts/checks/commands.mjs';
import { execute } from '../../scripts/checks/execution.mjs';
import { temporaryDirectory } from '../temporary-directory.js';

const root = join(import.meta.dirname, '../..');
const until = (file) => `until [ -e ${file} ]; do sleep 0.02; done`;

/** Each row notes its start in out/ran. In `run`, SEED, SIZE and SEEDS stand for the choice. */
function project(rows) {
  const cwd = temporaryDirectory();
  const write = (file, text) => writeFileSync(join(cwd, file), text);
  for (const folder of ['src', 'test', 'out']) mkdirSync(join(cwd, folder));
  write('.gitignore', 'out\nnode_modules\nscripts');
  write('src/a.ts', 'a');
  write('test/a.ts', 'process.env.NARROW');
  write('page.md', 'page');
  write(
    'main.mjs',
    `import { check } from '${root}/scripts/checks/command-line.mjs';
     const rows = ${JSON.stringify(rows)}.map(({ run = 'true', ...row }) => ({
       tiers: ['ci', 'release', 'long'], about: 'a row', inputs: ['src', 'test'], requires: [], ...row,
       run: (choice) => [run].flat().map((text) =>
         'echo ' + row.name + ' >>out/ran; ' + text.replace(/SEEDS?|SIZE/g, (word) => choice[word.toLowerCase()])),
     }));
     process.exitCode = await check(process.cwd(), rows, process.argv.slice(2));`,
  );
  execFileSync('git', ['init', '-q'], { cwd });
  const has = (file) => existsSync(join(cwd, file));
  const argsOf = (line) => ['main.mjs', ...(typeof line === 'string' ? line.split(' ').filter(Boolean) : line)];
  const optionsOf = (env) => ({ cwd, env: { PATH: process.env.PATH, ...env } });
  function check(line, env = {}) {
    write('out/ran', '');
    const { status, stdout, stderr } = spawnSync(process.execPath, argsOf(line), optionsOf(env));
    const lines = String(stdout).trim().split('\n');
    const ran = readFileSync(join(cwd, 'out/ran'), 'utf8').split('\n').filter(Boolean);
    return { status, lines, last: lines.at(-1), ran, output: `${stdout}${stderr}` };
  }
  return { cwd, write, has, check, start: (line) => spawn(process.execPath, argsOf(line), optionsOf({})) };
}

describe('a run', () => {
  test('goes on after a failure, and reports all of them', () => {
    const { check } = project([
      { name: 'a', run: ['echo "Error: first"; exit 1', 'echo "Error: second"; exit 1'] },
      { name: 'b', run: 'echo broken >&2; exit 7', lane: 'spare' },
      { name: 'c', requires: ['a'] },
      { name: 'd' },
    ]);
    const { status, last, ran, output } = check('--tier ci');
    expect([status, last, ran.sort()]).toEqual([1, '1 passed, 3 failed', ['a', 'a', 'b', 'd']]);
    expect(output).toContain('npm run check -- a    # exit 1\n    Error: first\n    Error: second\n');
    expect(output).toContain('npm run check -- b    # exit 7\n    broken\n');
    expect(output).toMatch(/^FAILED .* c \(requires a\)$/m);
  });

  test.each([
    ['--tier ci', {}, 0, '0 passed, 0 failed'],
    ['--tier ci', { STRICT: '1' }, 1, '0 passed, 2 failed'],
    ['--tier release', {}, 1, '0 passed, 2 failed'],
  ])('says why a row cannot run: %s with %o', (line, env, status, last) => {
    const { check } = project([
      { name: 'a', run: 'echo "skipped: no moon"; echo more; exit 3' },
      { name: 'b', needs: ['bash', 'no-such-program'] },
    ]);
    const result = check(line, env);
    expect(result).toMatchObject({ status, last, ran: ['a'] });
    expect(result.output).toContain('a (skipped: no moon)');
    expect(result.output).toContain('b (needs no-such-program)');
  });

  test('overlaps its lanes, and gives the spare ones the lowest priority', () => {
    const lanes = ['spare', 'spare', 'waiting', 'main'];
    const allStarted = lanes.map((_, i) => until(`out/${i}`)).join('; ');
    const { check, cwd } = project(
      lanes.map((lane, i) => ({ name: `r${i}`, lane, run: `nice >out/${i}; ${allStarted}` })),
    );
    expect(check('--tier ci').last).toBe('4 passed, 0 failed');
    const own = String(execFileSync('nice'));
    expect(lanes.map((_, i) => readFileSync(join(cwd, `out/${i}`), 'utf8'))).toEqual(['19\n', '19\n', own, own]);
  });

  test('keeps the order within a lane, after a named row, and around a row that runs alone', () => {
    const row = (name, fields, ...before) => ({
      name,
      run: `${before.map((each) => `[ -e out/${each} ] && `).join('')}sleep 0.1 && touch out/${name}`,
      ...fields,
    });
    const { check } = project([
      row('a', { isAlone: true }),
      row('b', { lane: 'waiting' }, 'a'),
      row('c', { lane: 'waiting' }, 'b'),
      row('d', { after: ['c'] }, 'c'),
      row('e', { lane: 'spare', requires: ['d'] }, 'd'),
      row('f', { isAlone: true }, 'e'),
    ]);
    expect(check('--tier ci').last).toBe('6 passed, 0 failed');
  });

  test("prints a row's output and result while others still run", async () => {
    const { start, write } = project([
      { name: 'slow', run: until('out/go') },
      { name: 'quick', run: 'echo the $((6 * 7))nd; false', lane: 'spare' },
    ]);
    const child = start('--tier ci');
    let output = '';
    child.stdout.on('data', (text) => (output += text));
    await expect.poll(() => output).toMatch(/^the 42nd\nFAILED .* quick \(exit 1\)$/m);
    write('out/go', '');
    expect(await once(child, 'exit')).toEqual([1, null]);
  });

  test('ends although a command leaves a process behind', () => {
    const { check, write } = project([{ name: 'a', run: `(until [ ! -s page.md ]; do sleep 0.05; done) &` }]);
    expect(check('a').last).toBe('1 passed, 0 failed');
    write('page.md', '');
  });

  test('fails a command that exceeds its limit', async () => {
    const folder = temporaryDirectory();
    const options = { root: folder, files: join(folder, 'a'), limitS: 0.1, signal: new AbortController().signal };
    expect(await execute({}, ['sleep 600; true'], options)).toMatchObject({ verdict: 'FAILED', why: 'over 0.1 s' });
  });

  test.each([
    ['-t runs', 'ok'],
    ["-t 'runs|renamed'", 'FAILED'],
    ['moved.test', 'FAILED'],
    ['-t root', 'skipped'],
  ])('reports vitest with the filter %s as %s, and keeps the duration of each file', (filter, verdict) => {
    const { check, write, cwd } = project([{ name: 'a:b', run: `${tests} a.test ${filter} --globals --no-cache` }]);
    for (const folder of ['node_modules', 'scripts']) symlinkSync(join(root, folder), join(cwd, folder));
    write('a.test.js', "test('runs', () => {}); test.skip('needs root', () => {});");
    expect(check('a').output).toMatch(new RegExp(`^${verdict} +\\d+ s  a:b`, 'm'));
    expect(readFileSync(join(cwd, 'out/checks/a.b.durations.tsv'), 'utf8')).toMatch(/^\d+\t2\ta\.test\.js\n$/);
  });
});

describe('a pass', () => {
  const rows = [
    { name: 'code' },
    { name: 'pages', inputs: ['*.md'] },
    { name: 'always', inputs: null },
    { name: 'broken', run: 'false' },
  ];

  test('is remembered until an input changes, appears or goes', () => {
    const { check, write, cwd } = project(rows);
    const repeated = (env) => check('--tier release', env).ran.slice(0, -2);
    expect(repeated()).toEqual(['code', 'pages']);
    expect(check('--tier release')).toMatchObject({ ran: ['always', 'broken'], last: '3 passed, 1 failed' });
    write('page.md', 'other');
    expect(repeated()).toEqual(['pages']);
    write('src/a.ts', 'other');
    expect(repeated()).toEqual(['code']);
    write('src/b.ts', '');
    expect(repeated()).toEqual(['code']);
    rmSync(join(cwd, 'src/a.ts'));
    expect(repeated()).toEqual(['code']);
    expect(repeated({ UNRELATED: '1' })).toEqual([]);
    expect(repeated({ NARROW: '1' })).toEqual(['code']);
  });

  test('does not stand for a named row, another command, or a run with --again', () => {
    const { check } = project(rows);
    check('--tier long');
    expect(check('code').ran).toEqual(['code']);
    expect(check('--tier long --again').ran).toHaveLength(4);
    expect(check('--tier long --command code=false').last).toBe('2 passed, 2 failed');
  });

  test('with a smaller size does not stand for the row', () => {
    const { check } = project([{ name: 'a', size: 100, run: 'echo SIZE' }]);
    check('a --size 1');
    expect(check('--tier long').ran).toEqual(['a']);
  });

  test('counts for nothing if the inputs change during the run', () => {
    const { check, write } = project([{ name: 'a', run: 'echo changed >src/a.ts' }]);
    expect(check('--tier release').output).toMatch(/^FAILED .* a \(its inputs changed during the run\)$/m);
    write('src/a.ts', 'a');
    expect(check('--tier ci')).toMatchObject({ status: 0, ran: ['a'] });
  });

  test('holds only while the outputs that it wrote or used are the same', () => {
    const { check, write } = project([
      { name: 'pack', outputs: ['out/made'], run: 'mkdir -p out/made; echo $$ >out/made/file' },
      { name: 'use', requires: ['pack'] },
    ]);
    expect(check('use').ran).toEqual(['pack', 'use']);
    expect(check('--tier release').ran).toEqual([]);
    write('out/made/file', 'other');
    expect(check('--tier release').ran).toEqual(['pack', 'use']);
  });

  test.each(['SIGKILL', 'SIGINT'])('outlives a %s, which ends the running command too', async (signal) => {
    const waits = `trap 'touch out/ended; exit 0' INT; touch out/started; ${until('out/go')}`;
    const { check, start, has, write } = project([{ name: 'a' }, { name: 'b', run: waits }, { name: 'c' }]);
    const child = start('--tier release');
    await expect.poll(() => has('out/started')).toBe(true);
    child.kill(signal);
    expect(await once(child, 'exit')).toEqual(signal === 'SIGINT' ? [130, null] : [null, signal]);
    await expect.poll(() => has('out/ended')).toBe(true);
    write('out/go', '');
    expect(check('--tier release')).toMatchObject({ ran: ['b', 'c'], last: '3 passed, 0 failed' });
  });

  test('is listed, with the other results', () => {
    const { check, write } = project(rows);
    check('code,pages,broken');
    write('page.md', 'other');
    const { lines, ran } = check('');
    expect(ran).toEqual([]);
    expect(lines.filter((line) => !line.startsWith(' '))).toEqual([
      expect.stringMatching(/^code .* ok in .* UTC$/),
      expect.stringMatching(/^pages .* ok in .*\(its inputs have changed\)$/),
      expect.stringMatching(/^always .* never run$/),
      expect.stringMatching(/^broken .* FAILED in .*\(exit 1\)$/),
    ]);
  });
});

describe('the command line', () => {
  const rows = [
    { name: 'm:few', tiers: ['release'] },
    { name: 'm', tiers: ['long'], run: "printf '<%s>'" },
    { name: 'g:a', seed: 1, size: 500, sample: 2, run: 'echo "<SEEDS>"' },
    { name: 'g:b' },
  ];

  test.each([
    ['m', ['m']],
    ['--tier release m', ['m:few']],
    ['g,m', ['m', 'g:a', 'g:b']],
  ])('%s selects %j', (line, ran) => {
    expect(project(rows).check(line)).toMatchObject({ status: 0, ran });
  });

  test.each([
    [['g'], '<1..500>'],
    [['g', '--seed', '7'], '<7..8>'],
    [['g', '--seed=7', '--size', '10'], '<7..16>'],
    [['m', '--only', "it's $HOME", '--help'], "<--only><it's $HOME><--help>"],
    [['m', '--', '--seed', '3'], '<--seed><3>'],
  ])('%j gives the command %s', (words, printed) => {
    expect(project(rows).check(words).output).toContain(`\n${printed}`);
  });

  test.each([
    ['nothing', 'unknown check "nothing"'],
    ['--tier weekly', 'unknown tier "weekly"'],
    ['--quick', 'unknown option "--quick"'],
    ['g --seed x', 'invalid --seed "x"'],
    ['g --size 0', 'invalid --size "0"'],
    ['m --seed 1', 'm takes no seed'],
    ['g,m --only x', 'arguments need a run of a single name'],
    ['--new-seeds', 'invalid --new-seeds ""'],
    ['--new-seeds 1 m', 'm has no generator'],
    ['--tier ci --command x=true', '--command takes the name of a row'],
  ])('refuses %s', (line, message) => {
    expect(project(rows).check(line)).toMatchObject({ status: 2, ran: [], output: expect.stringContaining(message) });
  });
});

test('the search plays new seeds of each generator, and prints a line that replays each failure', async () => {
  const generator = { seed: 1, size: 500, sample: 2, requires: ['build'] };
  const { check, start, cwd } = project([
    { name: 'build', inputs: null },
    { name: 'good', run: 'echo SEED >>out/seeds', ...generator },
    { name: 'bad', run: 'echo "Error: at SEEDS"; false', ...generator },
    { name: 'unfit', needs: ['no-such-program'], ...generator },
    { name: 'plain' },
  ]);
  const child = start('--new-seeds 10');
  let output = '';
  child.stdout.on('data', (text) => (output += text));
  await expect.poll(() => output.match(/^ok .* good /gm)?.length ?? 0).toBeGreaterThan(1);
  await expect.poll(() => output).toMatch(/^npm run check -- bad/m);
  await expect.poll(() => output).toMatch(/^skipped .* unfit/m);
  child.kill('SIGINT');
  await once(child, 'close');

  expect(output).toMatch(/^unfit +skipped \(needs no-such-program\)$/m);
  expect(output).not.toContain('plain');
  const seeds = readFileSync(join(cwd, 'out/seeds'), 'utf8').trim().split('\n').map(Number);
  expect(new Set(seeds).size).toBe(seeds.length);
  expect(Math.min(...seeds)).toBeGreaterThan(generator.size);
  const [, replay, error] = /^npm run check -- (bad --seed \d+ --size 2) .*\n +(Error: .*)/m.exec(output);
  expect(check(replay).lines).toContain(error);
});

test('the search ends with its minutes, and names the sample that it has stopped', () => {
  const { check } = project([{ name: 'a', seed: 1, size: 1, sample: 1, run: 'sleep 600' }]);
  const { status, output } = check('--new-seeds 0.01');
  expect(status).toBe(0);
  expect(output).toMatch(/^stopped .* a --seed \d+ --size 1$/m);
  expect(output).toMatch(/^a +no sample has ended$/m);
});
