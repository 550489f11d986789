/**
 * Reads a process's memory limits from Linux's control groups, of either version. `process.constrainedMemory` looks only at the
 * process's own group, and so misses the limit of a systemd slice.
 */
import { readFileSync } from 'node:fs';
import { posix } from 'node:path';

/** In bytes. Infinity is no limit. */
export interface MemoryLimits {
  /** The limit of the process's own group. */
  readonly ownBytes: number;
  /** The lowest limit of the groups above it, which other processes share. */
  readonly sharedBytes: number;
}

/** Returns a file's text, or undefined if it cannot be read. */
export type SystemFiles = (path: string) => string | undefined;

export function readSystemFile(path: string): string | undefined {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return undefined;
  }
}

const ROOT = '/sys/fs/cgroup';
/** Version 1 shows "no limit" as a number just below 2^63. */
const UNLIMITED_BYTES = 2 ** 60;

/** @returns undefined if the system does not tell */
export function memoryLimitsOf(pid: number | 'self', read: SystemFiles = readSystemFile): MemoryLimits | undefined {
  const groups = read(`/proc/${pid}/cgroup`) ?? '';
  const lowest = (texts: readonly (string | undefined)[]): number =>
    Math.min(...texts.map((text) => Number.parseInt(text ?? '', 10)).filter((bytes) => bytes < UNLIMITED_BYTES));

  const legacy = /^\d+:(?:[^:]*,)?memory(?:,[^:]*)?:(\/.*)$/m.exec(groups)?.[1];
  if (legacy !== undefined) {
    // A container sees its own group at the mount point, under the host's name for it.
    const folder = [`${ROOT}/memory${legacy}`, `${ROOT}/memory`].find((each) => read(`${each}/memory.stat`));
    if (folder === undefined) return undefined;
    const inherited = /^hierarchical_memory_limit (\d+)/m.exec(read(`${folder}/memory.stat`)!)?.[1];
    return { ownBytes: lowest([read(`${folder}/memory.limit_in_bytes`)]), sharedBytes: lowest([inherited]) };
  }

  const own = /^0::(\/.*)$/m.exec(groups)?.[1];
  // A group outside the reader's namespace has a path that begins with "/..".
  if (own === undefined || own.startsWith('/..') || read(posix.join(ROOT, own, 'cgroup.controllers')) === undefined)
    return undefined;
  const limitsOf = (group: string): (string | undefined)[] =>
    ['memory.max', 'memory.high'].map((name) => read(posix.join(ROOT, group, name)));
  const above: string[] = [];
  for (let group = own; group !== '/'; group = posix.dirname(group)) above.push(posix.dirname(group));
  return { ownBytes: lowest(limitsOf(own)), sharedBytes: lowest(above.flatMap(limitsOf)) };
}
