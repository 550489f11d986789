import { expect, test } from 'vitest';
import { Prng } from '../../../harness/prng.js';
import { changed, type DataChange } from '../../../torture/images/disk-model.js';
import { digestOf, type Inode } from '../../../torture/trace/data-directory.js';
import { FileContent } from '../../../torture/trace/file-content.js';

test('a sparse content agrees with a plain buffer, and no change reaches an earlier version', () => {
  const random = new Prng(1);
  const size = () => 65_536 * random.below(3) + random.pick([0, 1, 5000, 65_535]);
  const change = (): DataChange => {
    if (random.chance(0.4)) return { do: random.pick(['extend', 'truncate'] as const), size: size() };
    const length = 1 + size();
    return {
      do: 'write',
      position: size(),
      length,
      bytes: random.chance(0.8) ? Buffer.alloc(length, `${random.next()}`) : undefined,
    };
  };
  const versions = [{ content: FileContent.EMPTY, plain: Buffer.alloc(0) }];
  for (let i = 0; i < 100; i++) {
    const { content, plain } = random.pick(versions);
    const changes = [change(), change(), change()];
    versions.push({ content: content.after(changes), plain: changed(plain, changes) });
  }
  for (const { content, plain } of versions) {
    const [start, end] = [size(), size()];
    expect([content.bytes().equals(plain), content.bytes(start, end).equals(plain.subarray(start, end))]).toEqual([
      true,
      true,
    ]);
    expect(content.lastIndexOf('0.')).toBe(plain.lastIndexOf('0.'));
  }
});

test('the digest of an image changes with all that a program can see of it', () => {
  const bytes = Buffer.from('a');
  const contentOf = (position: number, size: number) =>
    FileContent.EMPTY.after([
      { do: 'write', position, length: 1, bytes },
      { do: 'extend', size },
    ]);
  const file = (changed: Partial<Inode> = {}): Inode => ({
    kind: 'file',
    mode: 0o600,
    mtimeMs: 1,
    content: contentOf(0, 200_000),
    ...changed,
  });
  const a = file();
  const digestWith = (inode: Inode, name = 'b') => digestOf(new Map(Object.entries({ a, [name]: inode })));
  const contents = [contentOf(1, 200_000), contentOf(65_536, 200_000), contentOf(0, 200_001)];
  const inodes = [
    file(),
    a,
    file({ kind: 'symlink' }),
    file({ mode: 0 }),
    file({ mtimeMs: 2 }),
    ...contents.map((content) => file({ content })),
  ];
  const digests = [...inodes.map((inode) => digestWith(inode)), digestWith(file(), 'c')];
  expect(new Set(digests).size).toBe(digests.length);
  expect(digestWith(file())).toBe(digests[0]);
});
