/**
 * The object store interface: what tiered topics and backups ask of S3. It is injected, so that the simulator can make it fail.
 *
 * Fault model. Any call may fail or hang. A `put` or `delete` that failed or was aborted may still take effect, even later. An object
 * appears whole or not at all, and reads and listings see a `put` that has returned. Stored bytes may be corrupted: readers check them.
 * A store may also be the wrong one, lose objects, or acknowledge a `put` that it drops, so no local copy is deleted on a reply alone.
 */
import type { RetryPolicy } from '../concurrency/retry.js';
import { invariant, VarveError } from '../errors/errors.js';

/** How long requests are repeated while a store is unavailable. */
export const OUTAGE_RETRY: RetryPolicy = { timeoutMs: 60_000, maxPauseMs: 5000 };

/** The bytes of an object to be stored. */
export interface ObjectBody {
  readonly size: number;
  /** Returns exactly `length` bytes. Ranges may be read in any order, several at once, and more than once. */
  read(position: number, length: number): Promise<Uint8Array>;
}

/** An object in a listing. */
export interface StoredObject {
  readonly key: string;
  readonly size: number;
  /** When the object was written, by the store's clock. On S3 it has whole seconds, and is the time at which a multipart upload began. */
  readonly modifiedMs: number;
  /** Whether the object cannot be read until it is restored from an archive, such as S3's class GLACIER. Default false. */
  readonly isArchived?: boolean;
}

/** The options of every call to an object store. */
export interface ObjectCallOptions {
  /** Ends the call, which rejects with the signal's reason. */
  signal?: AbortSignal;
  /** A store that calls this whenever bytes leave or arrive keeps a slow transfer from timing out. */
  onProgress?: () => void;
  /** A store that repeats a request calls this with the failure, so that a caller whose time runs out can name the cause. */
  onRepeat?: (error: VarveError) => void;
}

/**
 * A bucket, or a prefix in one. Keys are names joined by "/"; a name is not empty and does not begin with ".". No key may be a folder
 * of another. Calls reject with the retriable OBJECT_STORE_UNAVAILABLE, which names the cause, or with their signal's reason.
 */
export interface ObjectStore {
  /** The store's URL, without secrets. */
  readonly location: string;
  /** Creates or replaces an object, atomically and durably. An error of `body.read` is passed on. */
  put(key: string, body: ObjectBody, options?: ObjectCallOptions): Promise<void>;
  /**
   * Reads an object or a range of it. A range is cut off at the end of the object, and may be empty.
   * @throws VarveError OBJECT_NOT_FOUND
   */
  get(key: string, options?: ObjectCallOptions & { position?: number; length?: number }): Promise<Buffer>;
  /** The objects whose keys begin with `prefix`, in no particular order. */
  list(prefix: string, options?: ObjectCallOptions): AsyncIterable<StoredObject>;
  /** Deletes objects. A missing key is not an error. After a failure, any of the keys may have been deleted. */
  delete(keys: readonly string[], options?: ObjectCallOptions): Promise<void>;
}

export function bodyOf(bytes: Uint8Array): ObjectBody {
  return { size: bytes.length, read: async (position, length) => bytes.subarray(position, position + length) };
}

export const EMPTY_BODY: ObjectBody = bodyOf(new Uint8Array(0));

export async function readBody(body: ObjectBody, position: number, length: number): Promise<Uint8Array> {
  const bytes = length === 0 ? new Uint8Array(0) : await body.read(position, length);
  invariant(bytes.length === length, `an object's body gave ${bytes.length} bytes instead of ${length}`);
  return bytes;
}

/** Rejects a key that would point outside a file store's folder, or at one of its temporary files. */
export function checkKey(key: string): void {
  const isValid = key.split('/').every((name) => /^[^.\\][^\\]*$/.test(name));
  invariant(isValid, `invalid object key ${JSON.stringify(key)}`);
}

export function notFound(location: string, key: string): VarveError {
  return new VarveError('OBJECT_NOT_FOUND', `the object store ${location} has no object ${key}`);
}

export class ObjectStoreError extends VarveError {
  /** The HTTP status of the store's answer, or 'missing' if an object that should exist does not. */
  readonly reason: number | 'missing' | undefined;

  constructor(location: string, action: string, why: string, reason: ObjectStoreError['reason']) {
    const message = `cannot ${action} in the object store ${location}: ${why}`;
    super('OBJECT_STORE_UNAVAILABLE', typeof reason === 'number' ? `${message} (HTTP ${reason})` : message);
    this.reason = reason;
  }
}

/** @param action such as "read a/b" */
export function unavailable(
  location: string,
  action: string,
  why: string,
  reason?: ObjectStoreError['reason'],
): VarveError {
  return new ObjectStoreError(location, action, why, reason);
}
