// The checks that refuse a release, and the SBOM. The release check itself is `npm run release`.
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { problemsOfAddons, TARGETS } from '../scripts/addon-targets.mjs';
import { writeSbom } from '../scripts/sbom.mjs';
import { temporaryDirectory } from './temporary-directory.js';

const script = (name) => join(import.meta.dirname, '../scripts', name);

function folderWith(files) {
  const folder = temporaryDirectory();
  for (const [file, content] of Object.entries(files)) {
    if (content === undefined) continue;
    mkdirSync(dirname(join(folder, file)), { recursive: true });
    writeFileSync(join(folder, file), content);
  }
  return folder;
}

describe('the addons of a release', () => {
  const [X64, ARM64] = [62, 183];
  const elf = (machine, ...needs) =>
    Buffer.from(`${'\x7fELF'.padEnd(18, '\0')}${String.fromCharCode(machine)}\0${needs.join('\0')}\0`, 'latin1');
  const good = {
    'linux-x64/varve.node': elf(X64, 'libc.so.6', 'GLIBC_2.2.5', 'GLIBC_2.28', 'GLIBC_2.3'),
    'linux-x64/varve.musl.node': elf(X64, 'libc.so'),
    'linux-arm64/varve.node': elf(ARM64, 'libc.so.6', 'GLIBC_2.17'),
    'linux-arm64/varve.musl.node': elf(ARM64, 'libc.so'),
  };

  test('are for x64 and arm64, with glibc 2.28 and musl', () => {
    expect(Object.values(TARGETS)).toEqual(Object.keys(good));
    expect(problemsOfAddons(folderWith(good))).toEqual([]);
  });

  test.each([
    ['linux-arm64/varve.musl.node', 'is missing', undefined],
    ['linux-x64/varve.node', 'is not an ELF file', ''],
    ['linux-arm64/varve.node', 'is not for aarch64', good['linux-x64/varve.node']],
    ['linux-x64/varve.node', 'needs glibc 2.29, not 2.28', elf(X64, 'libc.so.6', 'GLIBC_2.29', 'GLIBC_2.4')],
    ['linux-x64/varve.node', 'is not for glibc', good['linux-x64/varve.musl.node']],
    ['linux-x64/varve.musl.node', 'needs glibc, not musl', good['linux-x64/varve.node']],
    ['linux-x64/varve.node', "needs the system's libstdc++", elf(X64, 'libc.so.6', 'libstdc++.so.6')],
  ])('are refused if %s %s', (file, problem, content) => {
    expect(problemsOfAddons(folderWith({ ...good, [file]: content }))).toEqual([`prebuilds/${file} ${problem}`]);
  });

  test('are not left out when zig is missing', () => {
    const env = { PATH: temporaryDirectory() };
    const ended = spawnSync(process.execPath, [script('prebuild.mjs'), '--all'], { env, encoding: 'utf8' });
    expect(ended).toMatchObject({ status: 1, stderr: expect.stringContaining('needs zig') });
  });
});

describe('the version of a release', () => {
  const BREAKS = 'test/compatibility/intended-breaks.mjs';
  const files = {
    'package.json': '{"version":"1.2.0"}',
    'package-lock.json': '{"version":"1.2.0"}',
    'CHANGELOG.md': '# Changelog\n\n## 1.2.0\n\n--old is gone.\n\n## 1.1.0\n\n--older is gone.\n',
    [BREAKS]: "export const INTENDED_BREAKS = { '--old': [] };",
  };

  function check(changes, commands) {
    const cwd = folderWith({ ...files, ...changes });
    const env = { PATH: process.env['PATH'] };
    const commit = 'commit() { git add -A && git -c user.name=t -c user.email=t@t commit -q --allow-empty -m $1; }';
    execFileSync('sh', ['-ec', `${commit}; git init -q; commit first; ${commands}`], { cwd, env, stdio: 'ignore' });
    return spawnSync(process.execPath, [script('release-version.mjs')], { cwd, env, encoding: 'utf8' });
  }

  test.each(['git tag v1.1.0; commit next', 'git tag v1.2.0'])('is accepted after "%s"', (commands) => {
    expect(check({}, commands)).toMatchObject({ status: 0, stderr: '' });
  });

  test.each([
    ['notes.txt is not committed', {}, 'touch notes.txt'],
    ['package-lock.json has the version 1.1.0', { 'package-lock.json': '{"version":"1.1.0"}' }, ''],
    ['begins with the section "Unreleased"', { 'CHANGELOG.md': '## Unreleased\n\n## 1.2.0\n' }, ''],
    ['intended break "--older"', { [BREAKS]: "export const INTENDED_BREAKS = { '--older': [] };" }, ''],
    ['has the tag v1.3.0, but the version 1.2.0', {}, 'git tag v1.3.0'],
    ['v1.2.0 is another commit', {}, 'git tag v1.2.0; commit next'],
  ])('is refused: %s', (message, changes, commands) => {
    expect(check(changes, commands)).toMatchObject({ status: 1, stderr: expect.stringContaining(message) });
  });
});

test('the SBOM lists each version of each bundled package once', () => {
  const packages = {
    '.': { name: 'varve', version: '1.2.0' },
    'node_modules/a': { name: 'a', version: '2.0.0', license: 'MIT' },
    'node_modules/@b/c': { name: '@b/c', version: '1.0.0' },
    'node_modules/@b/c/node_modules/a': { name: 'a', version: '1.0.0', license: '(MIT OR ISC)' },
    'node_modules/d/node_modules/a': { name: 'a', version: '1.0.0', license: '(MIT OR ISC)' },
  };
  const manifests = Object.entries(packages).map(([at, manifest]) => [`${at}/package.json`, JSON.stringify(manifest)]);
  const root = folderWith(Object.fromEntries(manifests));
  const inputs = Object.keys(packages).flatMap((at) => [join(root, at, 'index.js'), join(root, at, 'lib/more.js')]);
  writeSbom(join(root, 'sbom.json'), root, inputs);
  expect(JSON.parse(readFileSync(join(root, 'sbom.json'), 'utf8'))).toMatchObject({
    metadata: { component: { purl: 'pkg:npm/varve@1.2.0' } },
    components: [
      { name: '@b/c', version: '1.0.0', purl: 'pkg:npm/%40b/c@1.0.0' },
      { purl: 'pkg:npm/a@1.0.0', licenses: [{ expression: '(MIT OR ISC)' }] },
      { purl: 'pkg:npm/a@2.0.0', licenses: [{ expression: 'MIT' }] },
    ],
  });
});
