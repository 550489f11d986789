/** The strace command that records a program's file operations, and holds or fails its syncs. It needs no root. */
import { spawnSync } from 'node:child_process';
import type { LimitedWrite } from './size-limit.js';

export const SYNC_CALLS: readonly string[] = ['fsync', 'fdatasync', 'msync', 'syncfs', 'sync'];
/** What goes through these interfaces is invisible. They are denied, as in a container, and most programs fall back to plain calls. */
export const DENIED_CALLS: readonly string[] = ['io_uring_setup', 'io_setup'];

const FILE_CALLS = [
  'open openat openat2 creat close dup dup2 dup3 fcntl lseek read readv mmap mremap',
  'write writev pwrite64 pwritev pwritev2 copy_file_range sendfile truncate ftruncate fallocate sync_file_range',
  'mkdir mkdirat rmdir unlink unlinkat rename renameat renameat2 link linkat symlink symlinkat',
  'chmod fchmod fchmodat fchmodat2 utimensat umask ioctl access faccessat',
  'clone clone3 fork vfork chdir fchdir',
].flatMap((names) => names.split(' '));

/** What system-calls.ts parses. */
const FORMAT = ['-f', '--seccomp-bpf', '-q', '-ttt', '-T', '-y', '-xx'];
const WRITE_BYTES_MAX = 32 * 1024 * 1024;

export interface Injection {
  readonly calls: readonly string[];
  /** The time for which a call is held before it runs. Without it, the call fails. */
  readonly holdMs?: number;
  /** Default: EIO. */
  readonly error?: 'ENOSPC';
  /** The calls are only held, so that a limit on the size of files can fail or shorten one of them. */
  readonly limit?: LimitedWrite;
  /** Only the calls on these files are hit, and traced. */
  readonly paths?: readonly string[] | undefined;
  /** Gives Node.js a pool of one thread, which reaches a count soonest. */
  readonly hasOneThread?: boolean;
  /** Which calls are hit, as `first+step` or `first..last`. strace counts for each thread and call. Default: all. */
  readonly when?: string;
}

/** The question mark lets strace accept a call that this architecture lacks. */
const setOf = (calls: readonly string[]): string => calls.map((name) => `?${name}`).join();
export const DENIAL = `inject=${setOf(DENIED_CALLS)}:error=ENOSYS`;

/** The expression that holds or fails calls. */
export function expressionOf({ calls, holdMs, error, when = '1+' }: Injection): string {
  const effect = holdMs === undefined ? `error=${error ?? 'EIO'}` : `delay_enter=${holdMs * 1000}`;
  return `inject=${setOf(calls)}:${effect}:when=${when}`;
}

/** The words that precede the traced program's command line. @param hasData whether to record the bytes of each write */
export function straceCommand(file: string, injection?: Injection, hasData = true): string[] {
  const expressions = [
    `trace=${setOf([...FILE_CALLS, ...SYNC_CALLS, ...DENIED_CALLS])}`,
    // A read matters only because it moves the file position.
    'raw=read,readv',
    DENIAL,
  ];
  if (injection?.limit) {
    // Without this, a trace that has no data lacks the lengths of a vector's parts too.
    if (!hasData) expressions.push('abbrev=none');
    expressions.push(expressionOf({ ...injection, holdMs: injection.limit.holdMs }));
  } else if (injection !== undefined) expressions.push(expressionOf(injection));
  const flags = [...FORMAT, '-s', `${hasData ? WRITE_BYTES_MAX : 0}`, '-o', file];
  // The threads of a pool reach the count one after another. Several failures in a row would hide a single retry.
  const hasOneThread = injection?.hasOneThread ?? (injection?.when !== undefined && injection.holdMs === undefined);
  if (hasOneThread) flags.push('-E', 'UV_THREADPOOL_SIZE=1');
  for (const path of injection?.paths ?? []) flags.push('-P', path);
  // The limit that shortens a write also sends a signal, which a full disk does not.
  const shield = injection?.limit ? ['sh', '-c', 'trap "" XFSZ; exec "$@"', 'sh'] : [];
  return [...shield, 'strace', ...flags, ...expressions.flatMap((expression) => ['-e', expression]), '--'];
}

/**
 * Like `straceCommand`, but records only these calls, each with its native stack.
 * @param variables are added to the program's environment, and make it mark its own stacks, in place of the native ones
 */
export function stacksCommand(file: string, calls: readonly string[], variables: readonly string[] = []): string[] {
  const expressions = ['-e', `trace=${setOf([...calls, ...DENIED_CALLS])}`, '-e', DENIAL];
  const source = variables.length === 0 ? ['-k'] : variables.flatMap((one) => ['-E', one]);
  return ['strace', ...FORMAT, ...source, '-o', file, ...expressions, '--'];
}

/** Why this machine cannot trace a program; undefined if it can. */
export function whyNoTrace(): string | undefined {
  const [program, ...args] = straceCommand('/dev/null');
  const { error, status, stderr } = spawnSync(program!, [...args, 'true'], { encoding: 'utf8' });
  if (error !== undefined) return 'needs strace 5.3 or later on the PATH';
  return status === 0 ? undefined : `strace does not work here: ${stderr.trim().split('\n')[0]}`;
}
