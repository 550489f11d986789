/** The size of the largest folio, the unit in which Linux caches a file and drops it from the cache. */
import { readFileSync } from 'node:fs';

const AT_PAGESZ = 6n;
const LARGEST_PAGE_BYTES = 64 * 1024;

let pageBytes: number | undefined;

/** The range that one page table maps: 2 MiB with 4 KiB pages, 32 MiB with 16 KiB, 512 MiB with 64 KiB. */
export function maxFolioBytes(): number {
  pageBytes ??= readPageBytes() ?? LARGEST_PAGE_BYTES;
  return pageBytes * (pageBytes / 8);
}

function readPageBytes(): number | undefined {
  try {
    const vector = readFileSync('/proc/self/auxv');
    for (let at = 0; at + 16 <= vector.length; at += 16) {
      if (vector.readBigUInt64LE(at) === AT_PAGESZ) return Number(vector.readBigUInt64LE(at + 8));
    }
  } catch {
    // If the page size cannot be read, assume the largest, which costs only memory.
  }
  return undefined;
}
