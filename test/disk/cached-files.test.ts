// File reads give the same results whether or not the kernel serves them from its caches.
import { mkdir, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { cachedBytes, cachedSize } from '../../src/disk/cached-files.js';
import { temporaryDisk } from './temporary-disk.js';

test('reads of any range return the bytes of the file, and later reads do not overwrite them', async () => {
  const { root, disk } = await temporaryDisk();
  const bytes = Buffer.from(Array.from({ length: 70_000 }, (_, i) => (i < 69_000 ? 1 + (i % 251) : 0)));
  await writeFile(join(root, 'file'), bytes);
  const ranges = [0, 1, 4464, 69_000, 70_000, 80_000].flatMap((position) =>
    [0, 1, 65_536, 65_537, Number.POSITIVE_INFINITY].map((length) => ({ position, length })),
  );
  const read = await Promise.all(ranges.map(({ position, length }) => disk.readFile('file', position, length)));
  for (const [i, { position, length }] of ranges.entries()) {
    const expected = bytes.subarray(position, position + length);
    expect(read[i]!.equals(expected), `${length} bytes at ${position}`).toBe(true);
    expect(await disk.hasBytes('file', position, length)).toBe(length > 0 && position < 69_000);
  }
});

test('the cached-read path declines symlinks, missing files and directory contents', async () => {
  const { root } = await temporaryDisk();
  await writeFile(join(root, 'file'), 'bytes');
  await symlink('file', join(root, 'link'));
  await mkdir(join(root, 'directory'));
  for (const name of ['link', 'missing']) expect(cachedSize(join(root, name))).toBeUndefined();
  for (const name of ['link', 'missing', 'directory']) expect(cachedBytes(join(root, name), 0)).toBeUndefined();
});

test('a loop of small reads yields to the event loop', async () => {
  const { root, disk } = await temporaryDisk();
  await writeFile(join(root, 'file'), 'bytes');
  for (const call of [() => disk.readFile('file'), () => disk.fileSize('file')]) {
    let hadTurn = false;
    setImmediate(() => {
      hadTurn = true;
    });
    for (let i = 0; i < 1000 && !hadTurn; i++) await call();
    expect(hadTurn).toBe(true);
  }
});
