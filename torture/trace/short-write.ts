/**
 * Makes an append store only the bytes that fit, as on a disk that fills up. strace can skip a call but not shorten it, so the kernel
 * does that, by the limit on the size of files (getrlimit(2)):
 *
 * 1. strace holds the chosen write. Meanwhile the limit is set to the end of the file's last page.
 * 2. The write stores what fits, and returns that count. The write of the rest fails with EFBIG.
 * 3. strace holds the next write too. Meanwhile the limit is lifted, so the program can carry on.
 */
import { spawnSync } from 'node:child_process';
import { statSync } from 'node:fs';
import { PAGE_BYTES } from '../images/disk-model.js';
import type { Injection } from './strace.js';
import type { SystemCall } from './system-calls.js';

/** The size at which a file of this size needs another page. An empty page at its end is granted, so that something fits. */
export const limitFor = (size: number): number => size - (size % PAGE_BYTES) + PAGE_BYTES;

export function isShortWrite({ name, args, result }: SystemCall): boolean {
  const lengths = name.includes('writev') ? (args.join().match(/(?<=iov_len=)\d+/g) ?? []) : [args[2]];
  return result > 0 && result < lengths.map(Number).reduce((sum, length) => sum + length, 0);
}

export class ShortWrite {
  readonly #injection: Injection;
  /** How many of the writes each thread has begun. */
  readonly #counts = new Map<number, number>();
  #thread: number | undefined;
  #state: 'waiting' | 'limited' | 'lifted' = 'waiting';

  /** @param injection of one call, on one path */
  constructor(injection: Injection) {
    this.#injection = injection;
  }

  /** @returns whether this is the chosen write */
  began(thread: number, name: string): boolean {
    if (!this.#injection.calls.includes(name)) return false;
    this.#counts.set(thread, (this.#counts.get(thread) ?? 0) + 1);
    if (this.#state !== 'waiting' || this.#counts.get(thread) !== Number(this.#injection.when)) return false;
    this.#thread = thread;
    this.#state = 'limited';
    this.#setLimit(limitFor(statSync(this.#injection.paths![0]!, { throwIfNoEntry: false })?.size ?? 0));
    return true;
  }

  lift(): void {
    if (this.#state !== 'limited') return;
    this.#state = 'lifted';
    this.#setLimit('unlimited');
  }

  /** If this fails or comes too late, the trace shows no short write, and the site does not count as covered. */
  #setLimit(bytes: number | 'unlimited'): void {
    spawnSync('prlimit', ['--pid', `${this.#thread}`, `--fsize=${bytes}:`], { stdio: 'ignore' });
  }
}
