/**
 * An overcommitted device, like a thin volume: a file system image on a tmpfs that stops growing. Writes reach the page cache,
 * but their sync fails. The kernel then marks the pages clean: the next sync succeeds and reads return the data, which never
 * reaches the disk ("fsyncgate").
 */
import { execFile, spawnSync } from 'node:child_process';
import { mkdir, open } from 'node:fs/promises';
import { promisify } from 'node:util';

const run = promisify(execFile);
const BLOCK_BYTES = 4096;
const ATTEMPTS = 100;
/** Headroom added on each retry of `shrink`, to leave room for concurrent writes. */
const LEFT_BYTES = 16 * BLOCK_BYTES;

/** A small journal, which `prepare` preallocates: a journal without space would make the file system read-only. */
export const THIN_MKFS = ['mkfs.ext4', '-q', '-F', '-m', '0', '-b', `${BLOCK_BYTES}`, '-J', 'size=4'] as const;

export class ThinDevice {
  readonly path: string;
  readonly #bytes: number;

  private constructor(path: string, bytes: number) {
    this.path = path;
    this.#bytes = bytes;
  }

  static async create(path: string, bytes: number): Promise<ThinDevice> {
    await mkdir(path, { recursive: true });
    await run('mount', ['-t', 'tmpfs', '-o', `size=${bytes}`, 'varve-thin', path]);
    return new ThinDevice(path, bytes);
  }

  /** Preallocates the blocks of the ext4 journal in the image. */
  async prepare(image: string): Promise<void> {
    const { stdout } = await run('debugfs', ['-R', 'blocks <8>', image]);
    const [, ...blocks] = stdout.trim().split(/\s+/).map(Number);
    const file = await open(image, 'r+');
    for (const block of blocks) await file.write(Buffer.alloc(BLOCK_BYTES), 0, BLOCK_BYTES, block * BLOCK_BYTES);
    await file.close();
  }

  /** Shrinks the device to its used size, so that writes to new blocks fail. A busy device keeps a little headroom. */
  async shrink(): Promise<void> {
    for (let attempt = 1; ; attempt++) {
      const { stdout } = await run('df', ['--block-size=1', '--output=used', this.path]);
      try {
        return await this.#resize(Number(stdout.trim().split('\n').at(-1)) + (attempt - 1) * LEFT_BYTES);
      } catch (error) {
        // The resize fails if a write after `df` used more space, so retry with more headroom.
        if (attempt === ATTEMPTS) throw error;
      }
    }
  }

  async grow(): Promise<void> {
    await this.#resize(this.#bytes);
  }

  /** Does nothing, since this device keeps its data across a power cut. */
  async restart(): Promise<void> {}

  unmount(): void {
    spawnSync('umount', ['--lazy', this.path], { stdio: 'ignore' });
  }

  async #resize(bytes: number): Promise<void> {
    await run('mount', ['-o', `remount,size=${bytes}`, this.path]);
  }
}
