/**
 * The package as its users get it: packed, installed into an empty project where there is neither cmake nor a compiler, and the
 * README's first example run there; and a clone as its users get it. Installs from npm, so it runs only when asked for:
 * `npm run test:package`.
 */
import { execFile } from 'node:child_process';
import { cp, mkdir, readFile, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { temporaryDirectory } from './temporary-directory.js';

const run = promisify(execFile);
const root = fileURLToPath(new URL('..', import.meta.url));
const IS_WANTED = process.env['PACKAGE'] === '1';

test.runIf(IS_WANTED)('installs without cmake or a compiler, and the first example of the README runs', async () => {
  const folder = temporaryDirectory();
  const { stdout: packed } = await run('npm', ['pack', '--json', '--pack-destination', folder], { cwd: root });
  const [{ filename }] = JSON.parse(packed.slice(packed.indexOf('[\n'))) as [{ readonly filename: string }];

  // All that is on the PATH: what npm itself needs.
  const programs = join(folder, 'bin');
  const { stdout: npm } = await run('sh', ['-c', 'command -v npm']);
  const { stdout: shell } = await run('sh', ['-c', 'command -v sh']);
  await mkdir(programs);
  await symlink(process.execPath, join(programs, 'node'));
  await symlink(shell.trim(), join(programs, 'sh'));
  const env = { ...process.env, PATH: programs };

  const project = join(folder, 'project');
  await mkdir(project);
  await writeFile(join(project, 'package.json'), '{"type":"module"}');
  await run(npm.trim(), ['install', join(folder, filename)], { cwd: project, env });

  const readme = await readFile(join(root, 'README.md'), 'utf8');
  const example = /```ts\n([\s\S]*?)```/.exec(readme)![1]!;
  await writeFile(join(project, 'example.js'), example);
  const { stdout } = await run(process.execPath, ['example.js'], { cwd: project, env });
  const promised = [...example.matchAll(/\/\/ prints: (.*)$/gm)].map((match) => match[1]);
  expect(stdout.trim().split('\n')).toEqual(promised);
  const { stdout: help } = await run(join(project, 'node_modules/.bin/varve'), ['--help'], { cwd: project, env });
  expect(help).toContain('varve');
});

test.runIf(IS_WANTED)(
  'npx varve sets a fresh clone up, once, and leaves standard output to the command',
  async () => {
    const clone = temporaryDirectory();
    const { stdout: files } = await run('git', ['ls-files', '-z'], { cwd: root });
    for (const file of files.split('\0').filter(Boolean)) await cp(join(root, file), join(clone, file));
    const simulate = () => run('npx', ['varve', 'torture', 'sim', '--seed', '1', '--json'], { cwd: clone });

    const first = await simulate();
    expect(first.stderr).toContain('not built yet');
    expect(JSON.parse(first.stdout)).toMatchObject({ failures: [] });
    expect((await simulate()).stderr).not.toContain('not built yet');
  },
  10 * 60_000,
);
