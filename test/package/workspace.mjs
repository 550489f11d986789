/** What the checks of the package share: a user's shell, a repository to install from, and a project with tests. */
import { execFile, spawnSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';

export const root = join(import.meta.dirname, '../..');

/** The `node` arguments for each test runner in project/. No runner has a configuration file. */
export const RUNNERS = {
  jest: ['node_modules/jest/bin/jest.js', 'jest.test.js'],
  vitest: ['node_modules/vitest/vitest.mjs', 'run', 'vitest.test.mjs'],
  'node:test': ['--test', 'node.test.mjs', 'jobs.test.cjs'],
};

export const environment = {
  // Drop the variables that `npm run` and vitest set for this checkout, which a user's shell would not have.
  ...Object.fromEntries(
    Object.entries(process.env).filter(([name]) => !/^(VITEST|npm_(?!config_(registry|cache|userconfig)))/.test(name)),
  ),
  PATH: process.env['PATH']
    .split(':')
    .filter((folder) => !folder.includes('node_modules/.bin'))
    .join(':'),
  npm_config_prefer_offline: 'true',
  npm_config_audit: 'false',
  ...(spawnSync('ccache', ['--version']).status === 0 && {
    CMAKE_CXX_COMPILER_LAUNCHER: 'ccache',
    CCACHE_BASEDIR: '/',
  }),
};

/** Rejects, with all of the output, unless the command succeeds. */
export function run(cwd, command, args, env = {}) {
  return promisify(execFile)(command, args, { cwd, env: { ...environment, ...env } }).catch((error) => {
    throw new Error(`${error.message}\n${error.stdout}`);
  });
}

export async function copyWorkingTree(folder) {
  const { stdout } = await run(root, 'git', ['ls-files', '-z', '--cached', '--others', '--exclude-standard']);
  const files = stdout.split('\0').filter((file) => file !== '' && existsSync(join(root, file)));
  for (const file of files) cpSync(join(root, file), join(folder, file));
}

export async function commitWorkingTree(folder) {
  await copyWorkingTree(folder);
  await run(folder, 'sh', ['-c', 'git init -q && git add -A && git -c user.name=t -c user.email=t@t commit -qm t']);
}

export function copyProject(folder) {
  cpSync(join(import.meta.dirname, 'project'), folder, { recursive: true });
  const [, example] = /### A broker in your tests[\s\S]*?```js\n([\s\S]*?)```/.exec(
    readFileSync(join(root, 'README.md'), 'utf8'),
  );
  writeFileSync(join(folder, 'jobs.test.cjs'), example);
  // As the README says, another runner's `test` takes the place of the example's first line.
  const afterFirstLine = example.slice(example.indexOf('\n') + 1);
  writeFileSync(join(folder, 'readme.js'), `module.exports = (test) => {\n${afterFirstLine}};\n`);
}

/** Fills `folder` with node, npm and a shell. */
export async function pathWithoutCompiler(folder) {
  mkdirSync(folder);
  for (const name of ['node', 'npm', 'sh']) {
    symlinkSync((await run(root, 'sh', ['-c', `command -v ${name}`])).stdout.trim(), join(folder, name));
  }
  return folder;
}
