/**
 * Puts JavaScript stacks into a trace of system calls. A native stack would show only a thread of libuv's pool. So before each file
 * operation, the process asks whether a path exists that spells out the operation and its stack, and strace records the question.
 */
import { existsSync } from 'node:fs';
import { dirname, relative } from 'node:path';
import { fileURLToPath } from 'node:url';

export interface CallMark {
  /** A part of the name of the system call that follows. */
  readonly kind: string;
  /** Its descriptor or first path. */
  readonly operand: number | string;
  readonly stack: readonly string[];
}

/** Nothing can exist below a device. */
export const MARK_PREFIX = '/dev/null/varve-call:';
/** A line of a V8 stack that names a file: its function, if any, the file and the line. */
const FRAME = /^ +at (?:async )?(?:(.+?) \()?((?:file:)?\/.+):(\d+):\d+\)?$/gm;
export const FRAMES_MAX = 6;
/** Enough to get past the frames of Node.js itself. */
const CAPTURED_FRAMES = 24;
/** The functions of Node.js's binding, in which all forms of the fs API end, by the kind of their system call. */
const BINDINGS = {
  open: ['open', 'openFileHandle'],
  write: ['writeBuffer', 'writeBuffers', 'writeString', 'writeFileUtf8'],
  sync: ['fsync', 'fdatasync'],
  truncate: ['ftruncate'],
  rename: ['rename'],
  link: ['link', 'symlink', 'unlink'],
  dir: ['mkdir', 'rmdir'],
  chmod: ['chmod', 'fchmod'],
};

/** The libraries that only pass a call on to `node:fs`. */
const WRAPPER = /(^|[(/])node_modules\/(graceful-fs|fs-extra|jsonfile|universalify|mz|thenify|pify)\//;
/**
 * How many stack frames identify a call site: the function that writes, and its caller. More would mostly split one site by the request
 * that led there.
 */
export const SITE_FRAMES = 2;

export const isWrapper = (frame: string): boolean => WRAPPER.test(frame);

/**
 * The frames of a stack that belong to the store, innermost first, each as `function (file:line)` or `file:line`.
 * @param host the tool's file that runs the store
 */
export function framesOf(stack = '', host = process.argv[1]!): string[] {
  // In the package, this file is part of a chunk in another folder than the host.
  const ownFolders = [host, fileURLToPath(import.meta.url)].map(dirname);
  const frames: string[] = [];
  for (const [, name, place, line] of stack.matchAll(FRAME)) {
    const file = place!.startsWith('file:') ? fileURLToPath(place!) : place!;
    if (ownFolders.includes(dirname(file))) continue;
    const path = relative('', file);
    const where = `${path.startsWith('../../') ? file : path}:${line}`;
    frames.push(name ? `${name} (${where})` : where);
  }
  // Frames of libraries that wrap node:fs are dropped, since they could use up `FRAMES_MAX`. The innermost frames always stay: earlier
  // releases named findings after them, and users may have listed those names as accepted findings.
  return frames.filter((frame, i) => i < SITE_FRAMES || !isWrapper(frame)).slice(0, FRAMES_MAX);
}

function mark(kind: string, operand: number | string, host: string): void {
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = CAPTURED_FRAMES;
  const stack = framesOf(`${new Error().stack}`, host);
  Error.stackTraceLimit = stackTraceLimit;
  existsSync(MARK_PREFIX + JSON.stringify({ kind, operand, stack } satisfies CallMark));
}

/** Marks this thread's file operations from now on. The binding is no public API: a call that bypasses it only lacks its stack. */
export function markCalls(host = process.argv[1]!): void {
  type Binding = Record<string, ((...args: unknown[]) => unknown) | undefined>;
  const binding = (process as { binding?: (name: string) => Binding }).binding?.('fs') ?? {};
  for (const [kind, names] of Object.entries(BINDINGS)) {
    for (const name of names) {
      const original = binding[name];
      if (original === undefined) continue;
      binding[name] = (...args) => {
        const [operand, data] = args;
        // Given a path, writeFileUtf8 begins with an open. Given no data, it makes no call.
        if (typeof operand !== 'number') mark(kind === 'write' ? 'open' : kind, `${operand}`, host);
        else if (data !== '') mark(kind, operand, host);
        return original.apply(binding, args);
      };
    }
  }
}

/** @returns undefined for any other path, and for a mark that strace has cut off at PATH_MAX */
export function parseCallMark(path: string): CallMark | undefined {
  return path.startsWith(MARK_PREFIX) && path.endsWith(']}') ? JSON.parse(path.slice(MARK_PREFIX.length)) : undefined;
}
