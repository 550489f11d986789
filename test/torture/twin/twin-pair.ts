/**
 * A native disk and a simulated disk (the twin) that get the same calls, for the differential tests. After each call,
 * the test waits for the native threads until both sides have the same files, so that the next call finds the same
 * state on both.
 */
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { Trace, TraceEvent } from '../../../src/disk/trace.js';
import { VarveError } from '../../../src/errors/errors.js';

/** This deadline only keeps a broken test from hanging. */
const SETTLE_DEADLINE_MS = 20_000;

/** The options of a new journal that runs no timer and flushes nothing directly. */
export const JOURNAL = {
  path: 'journal',
  directoryId: Buffer.alloc(16, 7),
  firstFileNumber: 1,
  startLsn: 0,
  previousChecksum: 0,
  maxGroupBytes: 1024 * 1024,
  asyncMaxMs: 600_000,
  asyncMaxBytes: 1024 * 1024,
  directFlushBytes: 0,
  relaxedDirectFlushBytes: 0,
  directMarkMaxMs: 600_000,
  spareFiles: [],
};

export type Outcome = { readonly value: unknown } | { readonly code: string };

/** The value of a call, or the code of its error. Errors other than VarveError fail the test. */
export async function outcome(run: () => unknown): Promise<Outcome> {
  try {
    return { value: await run() };
  } catch (error) {
    if (error instanceof VarveError) return { code: error.code };
    throw error;
  }
}

/** Content of a real directory in the form of `TwinFileSystem.files`. */
export const filesOf = (root: string) => list(root, Buffer.alloc(0), readFileSync);

/** Sizes by path; −1 for directories. */
export const sizesOf = (root: string) => list(root, -1, (file) => statSync(file).size);

function list<T>(root: string, ofDirectory: T, ofFile: (file: string) => T, prefix = '', found = new Map<string, T>()) {
  const entries = readdirSync(join(root, prefix), { withFileTypes: true });
  for (const entry of entries.sort((a, b) => (a.name < b.name ? -1 : 1))) {
    const path = prefix + entry.name;
    if (entry.isDirectory()) list(root, ofDirectory, ofFile, `${path}/`, found.set(`${path}/`, ofDirectory));
    else found.set(path, ofFile(join(root, path)));
  }
  return found;
}

/** Describes the first difference, or returns undefined if there is none. */
export function difference(
  native: ReadonlyMap<string, Buffer | number>,
  twin: ReadonlyMap<string, Buffer | number>,
  ignores: (path: string) => boolean = () => false,
): string | undefined {
  for (const path of new Set([...native.keys(), ...twin.keys()])) {
    if (ignores(path)) continue;
    const a = native.get(path);
    const b = twin.get(path);
    if (a === undefined || b === undefined)
      return `${path}: only the ${a === undefined ? 'twin' : 'native disk'} has it`;
    if (typeof a === 'number' || typeof b === 'number') {
      if (a !== b) return `${path}: ${a} bytes on the native disk, ${b} on the twin`;
    } else if (!a.equals(b)) {
      const at = a.findIndex((byte, i) => byte !== b[i]);
      const where = at < 0 ? Math.min(a.length, b.length) : at;
      return `${path}: lengths ${a.length} (native) and ${b.length} (twin), first difference at ${where}`;
    }
  }
  return undefined;
}

/** Waits until `differs` returns undefined: the native threads have done what the twin did at once. */
export async function settle(differs: () => string | undefined): Promise<void> {
  const deadline = performance.now() + SETTLE_DEADLINE_MS;
  for (;;) {
    // The twin's events are microtasks: after one turn of the event loop it is at rest.
    await new Promise((resolve) => setImmediate(resolve));
    const found = look(differs);
    if (found === undefined) return;
    if (performance.now() > deadline) throw new Error(`the native disk never came to where the twin is: ${found}`);
  }
}

/**
 * Tracks whether the native journal is creating a file. It does so in pieces, and abandons the file on a failure or a close. The
 * twin creates it at once, and the file's size does not show the progress.
 */
export class JournalWatch {
  readonly #trace: Trace;
  #making: TraceEvent | undefined;

  constructor(trace: Trace) {
    this.#trace = trace;
  }

  /** Describes the file that is being created, or returns undefined if there is none. */
  making(): string | undefined {
    for (const event of this.#trace.take()) {
      if (isBegun(event)) this.#making = event;
      else if (this.#making !== undefined && isDone(event, this.#making)) this.#making = undefined;
    }
    return this.#making && `${this.#making.text || this.#making.path} is still being made`;
  }
}

function isBegun({ kind, path, text }: TraceEvent): boolean {
  if (kind === 'rename') return text.endsWith('.wal');
  return (kind === 'create' || kind === 'open') && path.endsWith('.wal');
}

/**
 * Whether this event completes the file's creation: its directory is synced, or it is removed. A file that keeps its
 * name may be synced alone.
 */
function isDone({ kind, path }: TraceEvent, begun: TraceEvent): boolean {
  const name = begun.text || begun.path;
  if (kind === 'unlink' || begun.kind === 'open') return path === name || path === dirname(name);
  return kind === 'sync-end' && path === dirname(name);
}

/** A file that is renamed between listing and reading counts as a difference, so that the caller retries. */
function look(differs: () => string | undefined): string | undefined {
  try {
    return differs();
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return 'a file that was just there';
    throw error;
  }
}

/** A random sequence of calls on both sides. */
interface Sequence<Coverage> {
  run(): Promise<void>;
  dispose(): Promise<void>;
  /** The calls made so far, one per line. */
  readonly calls: readonly string[];
  readonly coverage: Coverage;
}

/** @returns the sequence's coverage counts @throws Error with the calls that led to the difference */
export async function runSequence<Coverage>(seed: number, sequence: Sequence<Coverage>): Promise<Coverage> {
  try {
    await sequence.run();
    return sequence.coverage;
  } catch (error) {
    throw new Error(`seed ${seed}: ${(error as Error).message}\n  ${sequence.calls.join('\n  ')}`, { cause: error });
  } finally {
    await sequence.dispose();
  }
}
