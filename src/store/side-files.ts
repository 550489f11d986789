/**
 * Small files in the data directory that belong to the layer above the store, such as founding.json. They are replaced
 * atomically and durably, and the store does not interpret their contents.
 */
import type { Disk } from '../disk/disk.js';
import { VarveError } from '../errors/errors.js';
import { META_FILE } from './recovery/data-directory.js';
import type { SerialQueue } from '../concurrency/serial-queue.js';

export class SideFiles {
  readonly #disk: Disk;
  readonly #turns: SerialQueue;
  readonly #fail: (error: unknown) => Error;

  /** @param fail fails the store after a disk failure */
  constructor(disk: Disk, turns: SerialQueue, fail: (error: unknown) => Error) {
    this.#disk = disk;
    this.#turns = turns;
    this.#fail = fail;
  }

  /** Reads a file; undefined if it does not exist. */
  async read(name: string): Promise<Buffer | undefined> {
    return this.#disk.readFile(checkName(name));
  }

  /** Replaces a file, and resolves when that is durable. @throws VarveError DISK_FULL, DISK_FAILED */
  async replace(name: string, bytes: Uint8Array): Promise<void> {
    const file = checkName(name);
    try {
      await this.#turns.run(() => this.#disk.replaceFile(file, bytes));
    } catch (error) {
      throw error instanceof VarveError && error.code === 'DISK_FAILED' ? this.#fail(error) : error;
    }
  }
}

function checkName(name: string): string {
  if (!/^[a-z]+\.json$/.test(name) || name === META_FILE) {
    throw new VarveError(
      'INVALID_ARGUMENT',
      `invalid side file name "${name}": use lower-case letters and .json, and no reserved name`,
    );
  }
  return name;
}
