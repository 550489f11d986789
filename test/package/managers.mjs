/** The package managers, each with its default settings. Only their registry and the folders of their caches are chosen here. */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { run } from './workspace.mjs';

export const MANAGERS = {
  npm: {},
  pnpm: { install: 'pnpm@12.31.0', program: `@pnpm/exe.linux-${process.arch}/pnpm` },
  'yarn-1': { install: 'yarn@1.22.22', script: 'yarn/bin/yarn.js' },
  'yarn-4': { install: '@yarnpkg/cli-dist@4.19.0', script: '@yarnpkg/cli-dist/bin/yarn.js', isPlugAndPlay: true },
};

export async function installManager(name, folder) {
  const { install, program, script, isPlugAndPlay } = MANAGERS[name];
  mkdirSync(folder);
  if (install) await run(folder, 'npm', ['install', '--ignore-scripts', '--prefix', folder, install]);
  const registry = (await run(folder, 'npm', ['config', 'get', 'registry'])).stdout.trim();
  const settings = {
    ...(install && { XDG_CACHE_HOME: join(folder, 'cache'), XDG_DATA_HOME: join(folder, 'data') }),
    ...(isPlugAndPlay
      ? { YARN_NPM_REGISTRY_SERVER: registry, YARN_ENABLE_TELEMETRY: '0' }
      : { YARN_REGISTRY: registry }),
  };
  const installed = (file) => join(folder, 'node_modules', file);
  const [command, ...first] = script ? [process.execPath, installed(script)] : [program ? installed(program) : 'npm'];
  const call = (project, args, env) => run(project, command, [...first, ...args], { ...settings, ...env });
  return {
    add: (project, tarball, env) => call(project, ['add', `varve@file:${tarball}`], env),
    node: (project, file, env) =>
      isPlugAndPlay ? call(project, ['node', file], env) : run(project, process.execPath, [file], env),
  };
}
