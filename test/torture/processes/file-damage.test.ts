/** Which of a node's files the damage fault may touch, and that it changes one. */
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { damageFile, damageSealedFile, keepOldFile } from '../../../torture/processes/injection/file-damage.js';
import { Prng } from '../../../harness/prng.js';
import { temporaryDirectory } from '../../temporary-directory.js';

const FILES = ['t-0/000.log', 't-0/000.index', 't-0/010.log', 'checkpoint', 'journal/1.wal', 'directory-id'];
const RUNS = 30;

function node(): { readonly folder: string; readonly changed: () => string[] } {
  const folder = temporaryDirectory();
  mkdirSync(join(folder, 't-0'));
  mkdirSync(join(folder, 'journal'));
  const contents = new Map(
    FILES.map((file, i) => [file, Buffer.from(Array.from({ length: 10_000 }, (_, at) => 1 + ((i + (at >> 8)) % 255)))]),
  );
  for (const [file, content] of contents) writeFileSync(join(folder, file), content);
  const changed = (): string[] => {
    expect(readdirSync(folder, { recursive: true })).toHaveLength(FILES.length + 2);
    return FILES.filter((file) => !readFileSync(join(folder, file)).equals(contents.get(file)!));
  };
  return { folder, changed };
}

test('the fault changes one file of a partition', () => {
  const kinds = new Set<string>();
  for (let seed = 1; seed <= RUNS; seed++) {
    const { folder, changed } = node();
    kinds.add(damageFile(folder, new Prng(seed))!);
    const [file, ...others] = changed();
    expect([file?.startsWith('t-0/'), others]).toEqual([true, []]);
  }
  expect(kinds).toEqual(new Set(['flipped bits', 'pages in a wrong place', 'files without their end']));
});

test('the fault spares the files that a running node appends to', () => {
  const { folder, changed } = node();
  for (let seed = 1; seed <= RUNS; seed++) damageSealedFile(folder, new Prng(seed));
  expect(changed()).toEqual(['t-0/000.log']);
});

test('an old version of a file is restored whole, unless the file was deleted', () => {
  const { folder, changed } = node();
  const putBack = keepOldFile(folder, new Prng(1));
  for (const file of FILES) writeFileSync(join(folder, file), 'new');
  expect(putBack()).toBe('old files');
  expect(changed()).toHaveLength(FILES.length - 1);
  rmSync(join(folder, 't-0'), { recursive: true });
  expect(putBack()).toBeUndefined();
});
