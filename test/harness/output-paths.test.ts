import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { expect, test, vi } from 'vitest';
import { checkDistinct, outputPath } from '../../harness/output-paths.js';
import { temporaryDirectory } from '../temporary-directory.js';

test('checking a usable output path accepts it, and creates or changes nothing', () => {
  const folder = temporaryDirectory();
  writeFileSync(join(folder, 'old.json'), 'old');
  for (const name of ['old.json', 'new.json', 'a/b/c.json']) {
    expect(outputPath('--json', join(folder, name))).toBe(join(folder, name));
  }
  expect(outputPath('--hgrm', folder, 'folder')).toBe(folder);
  expect(readdirSync(folder)).toEqual(['old.json']);
  expect(readFileSync(join(folder, 'old.json'), 'utf8')).toBe('old');
  vi.stubEnv('HOME', folder);
  expect(outputPath('--json', '~/x.json')).toBe(join(homedir(), 'x.json'));
  vi.unstubAllEnvs();
});

test('a path that cannot be written is refused with the flag and the cause', () => {
  const folder = temporaryDirectory();
  const file = join(folder, 'file');
  writeFileSync(file, '');
  expect(() => outputPath('--json', folder)).toThrow(/^--json: cannot write ".*": it is a folder/);
  expect(() => outputPath('--json', `${folder}/new/`)).toThrow(/it is a folder/);
  expect(() => outputPath('--json', join(file, 'x.json'))).toThrow(/not a directory/);
  expect(() => outputPath('--json', join(folder, 'x'.repeat(300)))).toThrow(/name too long/);
  expect(() => outputPath('--hgrm', file, 'folder')).toThrow(/it is a file/);
});

test('two output flags may not name the same file', () => {
  expect(() => checkDistinct({ '--json': 'a', '--payload': './a' })).toThrow(/--json and --payload both use/);
  expect(() => checkDistinct({ '--json': 'a' }, { '--hgrm': 'a/b' })).toThrow(/--json and --hgrm/);
  expect(() => checkDistinct({ '--json': 'a/x', '--csv': 'a/xy' }, { '--hgrm': 'a' })).not.toThrow();
  expect(() => checkDistinct({ '--json': '/dev/null', '--csv': '/dev/null' })).not.toThrow();
});
