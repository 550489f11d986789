/** One write of the simulated disk. As on a real disk, a write that fails may have stored the start of its bytes. */
import { PAGE_BYTES, type TwinFile } from './twin-file.js';
import type { TwinProcess } from './twin-process.js';

/** @param source the bytes, or a number of zeros */
export function twinWrite(
  process: TwinProcess,
  path: string,
  file: TwinFile,
  position: number,
  source: Uint8Array | number,
): Promise<void> {
  const { fileSystem } = process;
  const length = typeof source === 'number' ? source : source.length;
  const store = (count: number): void => {
    if (typeof source === 'number') {
      file.writeZeros(position, position + count);
      return;
    }
    // A write beyond the end of a file zeroes the gap first. On XFS, a power cut can keep those zeros and leave the file ending at a page
    // boundary.
    for (const pageEnd of [pageOf(file.size) + PAGE_BYTES, pageOf(position)])
      if (count > 0 && pageEnd <= position) file.allocate(pageEnd);
    // An append that crosses a page grows its file in steps, so a power cut can leave a size in its middle.
    const first = Math.min(count, pageOf(Math.max(position, file.size)) + PAGE_BYTES - position);
    file.write(position, source, 0, first);
    file.write(position + first, source, first, count);
  };
  let hasBegun = false;
  const written = process.call('write', path, length, () => {
    hasBegun = true;
    try {
      fileSystem.takeWrite(file, position, position + length);
    } catch (error) {
      if (file.sharedBytes(position, position + length) === 0)
        store(Math.max(0, pageOf(file.size + fileSystem.allocatableBytes) - position));
      throw error;
    }
    store(length);
  });
  // This handler stores a part of a write that failed with an injected error. It is attached first, so it runs before the caller's.
  written.catch(() => {
    if (!hasBegun && !process.isDead) store(Math.floor(length * fileSystem.failedWriteShare));
  });
  return written;
}

const pageOf = (position: number): number => position - (position % PAGE_BYTES);
