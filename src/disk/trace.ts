/**
 * A testing tool that records the file operations of one open store, and injects faults into them.
 *
 *   const trace = new Trace();
 *   const store = await openStore(path, { trace });
 *   …                                        // use the store; trace.note('acknowledged 17') marks a place
 *   const events = trace.take();             // every write, store, sync, rename … so far, in order
 *   trace.fail({ error: 'EIO', call: 3 });   // the third call from now on fails
 *
 * An event is recorded when its operation completes, but `sync-begin` before the system call, so a sync covers every write recorded
 * before its `sync-begin`. Reads and the LOCK file are not recorded.
 *
 * A traced store is slower and keeps all that it writes in memory until `take`. It is never on unless asked for in code.
 */
import { getSystemErrorName } from 'node:util';
import { constants } from 'node:os';
import { VarveError } from '../errors/errors.js';
import { addon, type NativeTraceHandle } from './addon.js';

/** The kinds of traced operations, in the order of the native enumeration. */
export const TRACE_KINDS = [
  'create',
  'open',
  'write',
  'store',
  'allocate',
  'truncate',
  'rename',
  'unlink',
  'mkdir',
  'sync-begin',
  'sync-end',
  'write-back',
  'evict',
  'fault',
  'latch',
  'note',
] as const;

/** A kind of file operation. */
export type TraceKind = (typeof TRACE_KINDS)[number];

/** One file operation, recorded when it completed. */
export interface TraceEvent {
  readonly kind: TraceKind;
  /** The file's name at the time, relative to the data directory, which is ''. */
  readonly path: string;
  /** A file id that survives renames; 0 for a directory or an event without a file. */
  readonly file: number;
  /** Whether the synced file is a directory. */
  readonly directory: boolean;
  /**
   * For `sync-begin`: true if the thread first checked that the store had not failed. This distinguishes a sync that raced with
   * another thread's failure from one that ignored it.
   */
  readonly asked: boolean;
  /** Begin and end of a sync have the same number; 0 in other events. */
  readonly sync: number;
  /** For a failed sync or an injected fault: 'EIO', …, or 'short write'. */
  readonly error: string | undefined;
  /** The first byte of a write, mapped write, allocation or write-back. For a truncation, the new size. */
  readonly position: number;
  /** For a sync: the length of the range that it covers; 0 means the whole file. */
  readonly length: number;
  /** The bytes that were written or stored; undefined when all of them are zero. */
  readonly bytes: Buffer | undefined;
  /**
   * Depends on the kind. Rename: the new path. Create: a hard link's existing file, relative to the link's directory.
   * Fault: the kind of call that failed. Latch: why the store failed. Note: its text.
   */
  readonly text: string;
}

/** Kinds of calls that can be made to fail. 'sync-begin' means the sync itself; 'open' means opening for writing. */
const FAILING_KINDS = [
  'create',
  'open',
  'write',
  'allocate',
  'truncate',
  'rename',
  'unlink',
  'mkdir',
  'sync-begin',
  'write-back',
] as const satisfies readonly TraceKind[];

/** Kinds of calls into which a fault can be injected. */
export type FailingKind = (typeof FAILING_KINDS)[number];

const TRACE_ERRORS = ['EIO', 'ENODATA', 'ENOSPC', 'EDQUOT', 'EMFILE', 'EINTR', 'short write'] as const;

/** Selects a file call that should fail, and its error. */
export interface TraceFault {
  /** The error to inject. 'short write' makes a write store half of its bytes and return that count. */
  readonly error: (typeof TRACE_ERRORS)[number];
  /** The nth matching call from now on fails, counting from 1. */
  readonly call: number;
  /** All later calls fail too; default false. With EINTR only every other call fails, since interrupted calls are retried. */
  readonly repeat?: boolean;
  /** Only calls of these kinds count and fail. Default: all; for 'short write': writes. */
  readonly kinds?: readonly FailingKind[];
  /** Restricts the fault to calls on paths that contain this text. */
  readonly path?: string;
}

const SHORT_WRITE = -1;

/** For tests: records a store's file operations in order, and injects faults on demand (docs/internals/testing.md). */
export class Trace {
  /** The native handle, for src/disk. @internal */
  readonly handle: NativeTraceHandle;
  readonly #native = addon();

  constructor() {
    this.handle = this.#native.makeTrace();
  }

  /** Inserts a note into the event sequence. */
  note(text: string): void {
    this.#native.traceNote(this.handle, text);
  }

  /** Returns and clears the recorded events. */
  take(): TraceEvent[] {
    return this.#native
      .traceTake(this.handle)
      .map(({ kind, path, text, directory, asked, file, sync, error, ...event }) => ({
        kind: TRACE_KINDS[kind]!,
        path,
        file,
        directory: directory === 1,
        asked: asked === 1,
        sync,
        error: error === 0 ? undefined : errorName(error),
        position: event.position,
        length: event.length,
        bytes: event.bytes,
        text,
      }));
  }

  /** Injects a fault into future calls, replacing any previous fault. @throws VarveError INVALID_ARGUMENT */
  fail(fault: TraceFault): void {
    const { error, call, repeat = false, path = '' } = fault;
    const kinds = fault.kinds ?? (error === 'short write' ? ['write'] : FAILING_KINDS);
    if (!TRACE_ERRORS.includes(error)) throw refused('error', error, `one of ${TRACE_ERRORS.join(', ')}`);
    if (!Number.isInteger(call) || call < 1) throw refused('call', call, 'a positive integer');
    const unknown = kinds.find((kind) => !FAILING_KINDS.includes(kind));
    if (unknown !== undefined) throw refused('kinds', unknown, `some of ${FAILING_KINDS.join(', ')}`);
    if (error === 'short write' && kinds.some((kind) => kind !== 'write')) {
      throw refused('kinds', kinds.join(), "'write' alone for a short write");
    }
    const bits = kinds.reduce((sum, kind) => sum | (1 << TRACE_KINDS.indexOf(kind)), 0);
    const number = error === 'short write' ? SHORT_WRITE : constants.errno[error];
    this.#native.traceSetFault(this.handle, number, call, repeat ? 1 : 0, bits, path);
  }

  /** Removes the injected fault, so that no call fails any more. */
  heal(): void {
    this.#native.traceSetFault(this.handle, 0, 0, 0, 0, '');
  }

  /** The number of calls so far that were eligible for an injected fault. */
  get calls(): number {
    return this.#native.traceCounts(this.handle)[0];
  }

  /** The number of calls so far that received an injected fault. */
  get injected(): number {
    return this.#native.traceCounts(this.handle)[1];
  }
}

/** @throws VarveError INVALID_ARGUMENT unless the value is a trace or undefined */
export function checkTrace(trace: unknown): void {
  if (trace !== undefined && !(trace instanceof Trace)) throw refused('trace', String(trace), 'a new Trace()');
}

export function errorName(error: number): string {
  return error === SHORT_WRITE ? 'short write' : getSystemErrorName(-error);
}

function refused(name: string, given: unknown, allowed: string): VarveError {
  return new VarveError('INVALID_ARGUMENT', `trace: invalid ${name} ${String(given)}: expected ${allowed}`);
}
