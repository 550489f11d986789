/**
 * Every usual way to install Varve, each from a fresh clone of the working tree into an empty project. It installs from the npm
 * registry, so it runs only with PACKAGE=1. With ccache on the PATH the addon is compiled once instead of four times.
 */
import { execFile, spawnSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { beforeAll, describe, expect, test } from 'vitest';
import { sharedDirectory } from './temporary-directory.js';

const root = fileURLToPath(new URL('..', import.meta.url));

const environment = {
  // A user's shell has none of what `npm run` tells its scripts about this checkout.
  ...Object.fromEntries(
    Object.entries(process.env).filter(([name]) => !/^npm_(?!config_(registry|cache|userconfig))/.test(name)),
  ),
  PATH: process.env['PATH']!.split(':')
    .filter((folder) => !folder.includes('node_modules/.bin'))
    .join(':'),
  npm_config_prefer_offline: 'true',
  ...(spawnSync('ccache', ['--version']).status === 0 && {
    CMAKE_CXX_COMPILER_LAUNCHER: 'ccache',
    CCACHE_BASEDIR: '/',
  }),
};

function run(cwd: string, command: string, args: string[], env: object = {}) {
  return promisify(execFile)(command, args, { cwd, env: { ...environment, ...env } });
}

async function expectReadmeExample(project: string): Promise<void> {
  const example = /```ts\n([\s\S]*?)```/.exec(readFileSync(join(root, 'README.md'), 'utf8'))![1]!;
  writeFileSync(join(project, 'example.js'), example);
  const { stdout } = await run(project, process.execPath, ['example.js']);
  expect(stdout.trim().split('\n')).toEqual([...example.matchAll(/\/\/ prints: (.*)$/gm)].map((match) => match[1]));
}

async function expectBenchReport(project: string): Promise<void> {
  const events = Array.from({ length: 500 }, (_, id) =>
    JSON.stringify({ id, city: 'Zürich', total: (id * 7919) % 1000 }),
  );
  writeFileSync(join(project, 'orders.jsonl'), events.join('\n'));
  const cell = '--acks all --flush sync --batch 16KiB --compression zstd --size 1k';
  const short = '--rounds 1 --seconds 200ms --warmup 0 --survival none --no-curves';
  const files = '--payload orders.jsonl --json result.json --html report.html';
  await run(project, 'npx', `varve bench --preset quick ${cell} ${short} ${files}`.split(' '));
  const { plan, cells } = JSON.parse(readFileSync(join(project, 'result.json'), 'utf8'));
  expect(plan.payloadFile).toMatch(/orders\.jsonl$/);
  expect(cells).toHaveLength(1);
  expect(readFileSync(join(project, 'report.html'), 'utf8')).toContain('orders.jsonl');
}

describe.runIf(process.env['PACKAGE'] === '1')('installing', { timeout: 10 * 60_000 }, () => {
  const folder = sharedDirectory();
  const origin = join(folder, 'origin');

  beforeAll(async () => {
    const { stdout } = await run(root, 'git', ['ls-files', '-z', '--cached', '--others', '--exclude-standard']);
    const files = stdout.split('\0').filter((file) => file !== '' && existsSync(join(root, file)));
    for (const file of files) cpSync(join(root, file), join(origin, file));
    await run(origin, 'sh', ['-c', 'git init -q && git add -A && git -c user.name=t -c user.email=t@t commit -qm t']);
  });

  async function freshClone(name: string): Promise<string> {
    await run(folder, 'git', ['clone', '-q', origin, name]);
    return join(folder, name);
  }

  function emptyProject(name: string): string {
    mkdirSync(join(folder, name));
    writeFileSync(join(folder, name, 'package.json'), '{"type":"module"}');
    return join(folder, name);
  }

  test('from a git URL', async () => {
    const project = emptyProject('git-project');
    await run(project, 'npm', ['install', `git+file://${origin}`]);
    // The addon came compiled from npm's temporary clone, so the install script had nothing to do.
    expect(existsSync(join(project, 'node_modules/varve/build'))).toBe(false);
    await expectReadmeExample(project);
    await expectBenchReport(project);
  });

  test.concurrent('from the tarball, where there is no compiler', async () => {
    const clone = await freshClone('packed');
    const { stdout } = await run(clone, 'npm', ['pack', '--silent']);
    const tarball = join(clone, stdout.trim().split('\n').at(-1)!);
    const programs = join(folder, 'bin');
    mkdirSync(programs);
    for (const name of ['node', 'npm', 'sh']) {
      symlinkSync((await run(folder, 'sh', ['-c', `command -v ${name}`])).stdout.trim(), join(programs, name));
    }
    const project = emptyProject('tarball-project');
    await run(project, 'npm', ['install', tarball], { PATH: programs });
    await expectReadmeExample(project);
    await expectBenchReport(project);

    // Without a prebuild that loads, the install still succeeds, for the clients' sake.
    rmSync(join(project, 'node_modules/varve/prebuilds'), { recursive: true });
    await run(project, 'npm', ['rebuild', 'varve'], { PATH: programs });
    await expect(expectReadmeExample(project)).rejects.toThrow('native addon, which is not built');
  });

  test.concurrent('from the folder of a fresh clone, for production', async () => {
    const project = emptyProject('folder-project');
    await run(project, 'npm', ['install', '--omit=dev', await freshClone('linked')]);
    await expectReadmeExample(project);
  });

  test.concurrent('npx varve sets a fresh clone up, once, and leaves standard output to the command', async () => {
    const clone = await freshClone('npx');
    const format = (data: string) => run(clone, 'npx', `varve format --data ${data} --id 1 --cluster-id c`.split(' '));
    const first = await format('a');
    expect(first.stderr).toContain('not built yet');
    expect(JSON.parse(first.stdout)).toMatchObject({ event: 'formatted' });
    expect((await format('b')).stderr).not.toContain('not built yet');
  });
});
