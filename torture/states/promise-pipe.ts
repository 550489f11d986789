/** The named pipe that takes a workload's promises. A file would not do, since the limit that makes a write fail holds for all files. */
import { execFileSync } from 'node:child_process';
import { closeSync, constants, openSync, readSync } from 'node:fs';

const PIPE_BYTES = 64 * 1024;

export class PromisePipe {
  readonly path: string;
  readonly #fd: number;
  readonly #scratch = Buffer.allocUnsafe(PIPE_BYTES);
  #chunks: Buffer[] = [];

  constructor(path: string) {
    this.path = path;
    execFileSync('mkfifo', [path]);
    this.#fd = openSync(path, constants.O_RDWR | constants.O_NONBLOCK);
  }

  /** The whole lines that `read` has taken since the last `clear`. */
  get lines(): string[] {
    return Buffer.concat(this.#chunks).toString().split('\n').slice(0, -1);
  }

  /** Takes what is in the pipe. @returns whether there was anything */
  read(): boolean {
    try {
      this.#chunks.push(Buffer.from(this.#scratch.subarray(0, readSync(this.#fd, this.#scratch))));
      return true;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') throw error;
      return false;
    }
  }

  clear(): void {
    this.#chunks = [];
  }

  close(): void {
    closeSync(this.#fd);
  }
}
