/**
 * Makes a write store only the bytes that fit, or none, as on a disk that fills up. strace cannot shorten a call, and cannot aim at a file
 * whose name it does not know. So the kernel does both, by the limit on the size of files (getrlimit(2)):
 *
 * 1. strace holds some writes, among them the chosen one. Meanwhile the limit is set to the write's start, or to the end of its first page.
 * 2. The write stores what fits, and returns that count. A write of which nothing fits fails with EFBIG.
 * 3. strace holds the next write too. Meanwhile the limit is lifted, so the program can carry on.
 */
import { spawnSync } from 'node:child_process';
import { statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { PAGE_BYTES } from '../images/disk-model.js';
import { numberOf, pathOf, type SystemCall } from './system-calls.js';

export interface LimitedWrite {
  readonly call: string;
  /** The write's number: among those of all threads to files below `directory`, or without that, among the traced ones of its thread. */
  readonly nth: number;
  readonly directory?: string;
  /** Where the write begins. Default: at the end of its file. */
  readonly position?: number | undefined;
  readonly isShort: boolean;
  /** Whether the disk stays full. */
  readonly isLasting?: boolean;
  readonly holdMs: number;
}

/** The end of the page that has this position. An empty page at the end of a file is granted, so that something fits. */
export const limitFor = (position: number): number => position - (position % PAGE_BYTES) + PAGE_BYTES;

export function isShortWrite({ name, args, result }: SystemCall): boolean {
  const lengths = name.includes('writev') ? (args.join().match(/(?<=iov_len=)\d+/g) ?? []) : [args[2]];
  return name.includes('write') && result > 0 && result < lengths.map(Number).reduce((sum, length) => sum + length, 0);
}

/**
 * A write beyond the limit also sends SIGXFSZ, which a full disk does not. The program starts with that signal ignored, but common
 * libraries of Node.js listen for it anyway, and then end the process. This code keeps it from them.
 */
export const IGNORE_SIZE_SIGNAL = `const { emit } = process;
process.emit = function (name, ...args) { return name !== 'SIGXFSZ' && emit.call(this, name, ...args); };
`;

/** Writes that code into a folder. @returns the option that makes any Node.js load it */
export function sizeSignalOption(folder: string): string {
  const file = join(folder, 'size-signal.cjs');
  writeFileSync(file, IGNORE_SIZE_SIGNAL);
  return `--require ${JSON.stringify(file)}`;
}

/** Whether the signal has ended a process all the same, which then could not show what it does about an error. */
export const isEndBySizeSignal = ({ name, args }: SystemCall): boolean =>
  name === 'exit' && args.join().includes('SIGXFSZ');

/** The descriptor that a write or a copy stores to. */
export const destinationOf = ({ name, args }: SystemCall): string | undefined =>
  args[name === 'copy_file_range' ? 2 : 0];

export const isBelow = (descriptor: string | undefined, directory: string): boolean =>
  pathOf(descriptor).startsWith(`${directory}/`);

export class SizeLimit {
  readonly #write: LimitedWrite;
  /** How many of the writes have begun, by thread, or under 0 for all threads. */
  readonly #counts = new Map<number, number>();
  #thread: number | undefined;
  #state: 'waiting' | 'limited' | 'lifted' = 'waiting';

  constructor(write: LimitedWrite) {
    this.#write = write;
  }

  /** Counts a write that has begun. @returns whether it is the chosen one */
  count(thread: number, name: string, descriptor: string): boolean {
    const { call, nth, directory } = this.#write;
    if (name !== call || (directory !== undefined && !isBelow(descriptor, directory))) return false;
    const counter = directory === undefined ? thread : 0;
    this.#counts.set(counter, (this.#counts.get(counter) ?? 0) + 1);
    return this.#state === 'waiting' && this.#counts.get(counter) === nth;
  }

  impose(thread: number, descriptor: string): void {
    this.#thread = thread;
    this.#state = 'limited';
    const file = statSync(`/proc/${thread}/fd/${numberOf(descriptor)}`, { throwIfNoEntry: false });
    const { isShort, position = file?.size ?? 0 } = this.#write;
    this.#set(isShort ? limitFor(position) : position);
  }

  lift(): void {
    if (this.#state !== 'limited' || this.#write.isLasting) return;
    this.#state = 'lifted';
    this.#set('unlimited');
  }

  /** If this fails or comes too late, the trace shows no such write, and the site does not count as covered. */
  #set(bytes: number | 'unlimited'): void {
    spawnSync('prlimit', ['--pid', `${this.#thread}`, `--fsize=${bytes}:`], { stdio: 'ignore' });
  }
}
