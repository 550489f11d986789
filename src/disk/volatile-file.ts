/**
 * A data directory's file in shared memory. It outlives the process and does not depend on the directory's file system, so it
 * holds either everything that was written to it or nothing: unlike a file on disk, it never comes back in an older state.
 *
 * No call throws. Where shared memory is missing or full, the file does not exist.
 */
import {
  closeSync,
  constants,
  fstatSync,
  ftruncateSync,
  openSync,
  readFileSync,
  type Stats,
  unlinkSync,
  writeSync,
} from 'node:fs';
import type { VolatileFile } from './disk.js';

const OWNER_ONLY = 0o600;
/** On Windows, /dev/shm would be an ordinary directory of the current drive. */
const HAS_SHARED_MEMORY = process.platform === 'linux';

export class SharedMemoryFile implements VolatileFile {
  readonly #path: string;
  readonly #directoryOwner: number;
  #descriptor: number | undefined;

  /** The file is named after the directory's inode, so a copy of the directory does not share it. */
  constructor({ dev, ino, uid }: Stats) {
    this.#path = `/dev/shm/varve-${dev}-${ino}`;
    this.#directoryOwner = uid;
  }

  read(): Buffer | undefined {
    if (!HAS_SHARED_MEMORY) return undefined;
    try {
      const descriptor = openSync(this.#path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
      try {
        // Check the owner, since any user can create files in /dev/shm.
        const { uid } = fstatSync(descriptor);
        return uid === this.#directoryOwner || uid === process.geteuid?.() ? readFileSync(descriptor) : undefined;
      } finally {
        closeSync(descriptor);
      }
    } catch {
      return undefined;
    }
  }

  write(position: number, bytes: Uint8Array): void {
    if (!HAS_SHARED_MEMORY) return;
    const isWritten = attempt(() => {
      this.#descriptor ??= openSync(this.#path, 'wx', OWNER_ONLY);
      writeSync(this.#descriptor, bytes, 0, bytes.length, position);
    });
    // After a failed write the file is emptied, so that its older contents are not taken for current ones.
    if (!isWritten && this.#descriptor !== undefined) attempt(() => ftruncateSync(this.#descriptor!));
  }

  remove(): void {
    this.close();
    attempt(() => unlinkSync(this.#path));
  }

  close(): void {
    if (this.#descriptor !== undefined) closeSync(this.#descriptor);
    this.#descriptor = undefined;
  }
}

function attempt(call: () => void): boolean {
  try {
    call();
    return true;
  } catch {
    return false;
  }
}
