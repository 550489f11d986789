/**
 * A device that was promised more room than there is, as a thin volume or an overbooked cloud disk: the image of a file system on a
 * tmpfs that stops to grow. Writes are taken into the page cache, and the sync fails that should bring them to the disk. The kernel then
 * takes the pages for clean: the next sync succeeds, everybody still reads what was written, and the disk never gets it ("fsyncgate").
 */
import { execFile, spawnSync } from 'node:child_process';
import { mkdir, open } from 'node:fs/promises';
import { promisify } from 'node:util';

const run = promisify(execFile);
const BLOCK_BYTES = 4096;
const ATTEMPTS = 100;
/** More at each attempt: soon it is more than somebody writes meanwhile. */
const LEFT_BYTES = 16 * BLOCK_BYTES;

/** Of the ext4 on it: a journal without room would make the whole file system read-only. */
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

  /** Gives the journal of the ext4 in the image its room. */
  async prepare(image: string): Promise<void> {
    const { stdout } = await run('debugfs', ['-R', 'blocks <8>', image]);
    const [, ...blocks] = stdout.trim().split(/\s+/).map(Number);
    const file = await open(image, 'r+');
    for (const block of blocks) await file.write(Buffer.alloc(BLOCK_BYTES), 0, BLOCK_BYTES, block * BLOCK_BYTES);
    await file.close();
  }

  /** From now on there is no room for what was never written before; on a busy device a little, which is soon used up. */
  async shrink(): Promise<void> {
    for (let attempt = 1; ; attempt++) {
      const { stdout } = await run('df', ['--block-size=1', '--output=used', this.path]);
      try {
        return await this.#resize(Number(stdout.trim().split('\n').at(-1)) + (attempt - 1) * LEFT_BYTES);
      } catch (error) {
        // Something was written between the question and the answer, and the device cannot be smaller than that.
        if (attempt === ATTEMPTS) throw error;
      }
    }
  }

  async grow(): Promise<void> {
    await this.#resize(this.#bytes);
  }

  /** What was written to it stays. */
  async restart(): Promise<void> {}

  unmount(): void {
    spawnSync('umount', ['--lazy', this.path], { stdio: 'ignore' });
  }

  async #resize(bytes: number): Promise<void> {
    await run('mount', ['-o', `remount,size=${bytes}`, this.path]);
  }
}
