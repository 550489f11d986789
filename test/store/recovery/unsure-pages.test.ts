import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { maxFolioBytes } from '../../../src/disk/folio-size.js';
import { writeAgain } from '../../../src/store/recovery/unsure-pages.js';

const MIB = 1024 * 1024;

test.each([2 * MIB, 32 * MIB])(
  'rewriting bytes that exist only in the page cache puts all of them on disk, with folios of %i bytes',
  async (folio) => {
    const cached = Buffer.alloc(9 * MIB, 1);
    const stored = Buffer.alloc(cached.length).fill(1, 0, 100);
    const disk = {
      readFile: async (_: string, at = 0, length = 0) => Buffer.from(cached.subarray(at, at + length)),
      writeFile: async (_: string, at: number, bytes: Uint8Array) => {
        stored.set(bytes, at);
        // Each folio that the write touches is dropped, and later read from the disk.
        const start = at - (at % folio);
        stored.copy(cached, start, start, Math.ceil((at + bytes.length) / folio) * folio);
      },
    };
    expect(await writeAgain(disk, 'file', 100, cached.length, true, folio)).toBe(cached.length - 100);
    expect(stored.indexOf(0)).toBe(-1);
  },
);

test('the largest folio size is derived from the page size of the machine', () => {
  const pageKib = Number(execFileSync('getconf', ['PAGESIZE'])) / 1024;
  expect(maxFolioBytes() / MIB).toBe({ 4: 2, 16: 32, 64: 512 }[pageKib]);
});
