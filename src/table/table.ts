/** A handle of a table: the `abstract-level` interface, with conditions, expiry and watches. docs/reference/tables.md is the manual. */
import { isUint8Array } from 'node:util/types';
import { GuardedLevel, operationsAtCall } from './guarded-level.js';
import type {
  AbstractBatchOperation,
  AbstractBatchOptions,
  AbstractChainedBatch,
  AbstractDatabaseHooks,
  AbstractPutOptions,
  AbstractSnapshot,
} from 'abstract-level';
import { pathAtCall } from '../system/options-at-call.js';
import { abortable, checkSignal } from '../concurrency/abort.js';
import { BOOLEAN, check, checkInteger, checkOptionNames, invalid, isObject } from '../errors/arguments.js';
import type { ClientRuntime } from '../client/cluster-client.js';
import { VarveError } from '../errors/errors.js';
import type { Answer, Found } from './answers.js';
import { CallQueue } from './call-queue.js';
import { ChainedBatch, type EncodedOperation } from './chained-batch.js';
import { type Condition, MAX_KEY_BYTES, MAX_TTL_MS, type Operation } from '../table-state/table-calls.js';
import { PinnedReads, type SnapshotOption, TableSnapshot } from './pinned-reads.js';
import { owned, type RangeOptions, rangeOf, TableIterator } from './table-iterator.js';
import { checkLocation, type LinkOptions, levelOptionsOf, openLink } from './table-link.js';
import type { TableOptions } from './table-options.js';
import { type PurgeOptions, purge } from './table-purge.js';
import { TableStreams, type TableStreamsOptions } from './table-streams.js';
import { type BatchSender, clearPinned, clearRange, writeBatch } from './table-writes.js';
import { WatchPolls } from './watch-polls.js';

/** The option of a put that makes its key expire. */
export interface Expiring {
  /** The key is deleted this long after the write, unless it is written again. Default: never. */
  readonly ttlMs?: number | undefined;
}

/** A put or a deletion in a batch. */
// biome-ignore lint/suspicious/noExplicitAny: the parent type of an operation's sublevel is invariant
export type TableOperation<Key = string, Value = string> = AbstractBatchOperation<any, Key, Value> & Expiring;

/** A condition of `Table.batchIf`. */
export interface TableCondition<Key = string> {
  readonly key: Key;
  /** The revision at which the key must last have been written; 0 if it must be absent. */
  readonly revision: number;
}

/** A key's value, with what the table knows about it. */
export interface TableEntry<Value = string> {
  readonly value: Value;
  /** The revision at which the key was last written. */
  readonly revision: number;
  /** When the key expires, in milliseconds since 1970; undefined for never. */
  readonly expiresAt: number | undefined;
}

/** Settings of `Table.watch`. */
export interface WatchOptions {
  /** Only keys whose encoded bytes begin with this are watched. Default: all keys. */
  readonly prefix?: string | Uint8Array;
  /** The watch begins after this revision. Default: the table's revision after the earlier calls of this handle. */
  readonly after?: number;
  /** Ends the watch, which then throws the signal's reason. */
  readonly signal?: AbortSignal;
}

/** What one revision did to the watched keys. */
export interface TableUpdate<Key = string, Value = string> {
  readonly revision: number;
  /** The changes in order, in the form that `batch` takes. An expiry is a deletion. */
  readonly changes: ({ type: 'put'; key: Key; value: Value } | { type: 'del'; key: Key })[];
}

/**
 * The key of a private batch option. It carries an `Attempt`, for `batchIf` or an append to streams, through level's hooks and encodings.
 * The answer is stored in the same object.
 */
const ATTEMPT = Symbol('attempt');
interface Attempt {
  readonly conditions: readonly Condition[];
  readonly send: BatchSender | undefined;
  answer?: Answer;
}

const MANIFEST = {
  encodings: { buffer: true },
  has: true,
  createIfMissing: true,
  errorIfExists: true,
  implicitSnapshots: true,
  explicitSnapshots: true,
  events: { warning: true },
};

/** Members of `abstract-level` with wider types: puts also take `ttlMs`. */
export interface Table<Key = string, Value = string> {
  // biome-ignore lint/suspicious/noExplicitAny: with level's `this` here, a table would not be assignable to AbstractLevel
  hooks: AbstractDatabaseHooks<any>;
  /** Sets a key, with `abstract-level`'s options and an expiry. */
  put<K = Key, V = Value>(key: K, value: V, options: AbstractPutOptions<K, V> & Expiring): Promise<void>;
  /** Sets a key. */
  put(key: Key, value: Value): Promise<void>;
}

/**
 * An ordered, durable key-value table, in a local folder or replicated in a cluster. The calls of one handle take effect in order and
 * exactly once, and reads are linearizable. A local table emits `warning` with a `VarveError` when its background work fails.
 */
// biome-ignore lint/suspicious/noUnsafeDeclarationMerging: the interface only widens the types of inherited members
export class Table<Key = string, Value = string> extends GuardedLevel<Buffer | Uint8Array | string, Key, Value> {
  readonly #options: LinkOptions;
  readonly #runtime: ClientRuntime | undefined;
  #calls!: CallQueue;
  #reads!: PinnedReads;
  #polls!: WatchPolls;

  /**
   * Opens the table in the background, and creates it if it is missing. Await `open()` to see why that fails.
   * @throws VarveError INVALID_ARGUMENT
   */
  constructor(options: TableOptions<Key, Value>, runtime?: ClientRuntime) {
    checkLocation(options);
    super(MANIFEST, levelOptionsOf(options));
    this.#options = { ...options, ...(options.directory && { directory: pathAtCall(options.directory) }) };
    this.#runtime = runtime;
  }

  /** The table's current revision, which rises with each write, or that of a snapshot. */
  revision(options?: { readonly snapshot?: AbstractSnapshot | undefined }): Promise<number> {
    return this.#whenOpen(async () => (await this.#reads.get([], false, options)).revision);
  }

  /** Like `get`, with the key's revision and expiry. */
  async getEntry(
    key: Key,
    options?: { readonly snapshot?: AbstractSnapshot | undefined },
  ): Promise<TableEntry<Value> | undefined> {
    const encoded = Buffer.from(checkKey(this.#encodeKey(key)));
    const { value, revision, expiresAt } = await this.#whenOpen(() => this.#readOne(encoded, true, options));
    return value === null
      ? undefined
      : { value: this.#decodeValue(value), revision, expiresAt: expiresAt || undefined };
  }

  /** Applies all of the operations or none. */
  override batch(operations: TableOperation<Key, Value>[]): Promise<void>;
  /** The same, with options for all of the operations. */
  override batch<K = Key, V = Value>(
    operations: TableOperation<K, V>[],
    options: AbstractBatchOptions<K, V> & Expiring,
  ): Promise<void>;
  /** Begins a chained batch. */
  override batch(): AbstractChainedBatch<this, Key, Value>;
  override batch(...args: unknown[]): unknown {
    // Level spreads the options into each operation. For an ordinary object, V8 then builds new hidden classes every time, which costs more
    // than the rest of the write. An object without a prototype takes another path.
    if (isObject(args[1])) args[1] = { __proto__: null, ...args[1] };
    return Reflect.apply(super.batch, this, args);
  }

  /**
   * Applies a batch if all conditions hold, atomically.
   * @returns the batch's revision; false if a condition failed, and nothing was written
   */
  async batchIf(
    conditions: readonly TableCondition<Key>[],
    operations: TableOperation<Key, Value>[],
  ): Promise<number | false> {
    return (await this.#attempt(conditions, operations)).revision || false;
  }

  /**
   * Gives the set of numbered streams that has this name. It needs no creating or closing.
   * @throws VarveError INVALID_ARGUMENT
   */
  streams<V = Value>(name: string, options: TableStreamsOptions<V> = {}): TableStreams<V, Key, Value> {
    checkOptionNames(options, ['valueEncoding', 'ordered']);
    const { valueEncoding, ordered = false } = options as TableStreamsOptions<V>;
    return new TableStreams<V, Key, Value>(name, {
      isOrdered: check('ordered', ordered, BOOLEAN),
      encoding: this.valueEncoding<V, V>(valueEncoding as never),
      whenOpen: (call) => this.#whenOpen(() => call(this.#reads, this.#polls)),
      attempt: (conditions, operations, send) => this.#attempt(conditions, operations, send),
      isOpening: () => this.status === 'opening',
    });
  }

  /**
   * Yields every later change of the watched keys, once and in order, until the table is closed. It waits out elections and outages.
   * @throws VarveError OFFSET_OUT_OF_RANGE if the next changes are no longer kept
   */
  watch(options: WatchOptions = {}): AsyncGenerator<TableUpdate<Key, Value>, void> {
    checkOptionNames(options, ['prefix', 'after', 'signal']);
    const { prefix = '', after, signal } = options as WatchOptions;
    if (typeof prefix !== 'string' && !ArrayBuffer.isView(prefix)) throw invalid('prefix', prefix, 'a string or bytes');
    if (after !== undefined) checkInteger('after', after, 0);
    checkSignal(signal);
    const start = after === undefined ? this.revision() : this.#whenOpen(async () => after);
    // The iteration reports a failure, and may begin later.
    start.catch(() => {});
    return this.#updates(checkKey(Buffer.from(prefix)), start, signal);
  }

  /**
   * Resolves once no file of any replica has a key or value that was deleted or overwritten before this call. It writes the whole table
   * again, while reads and writes go on. Iterators, snapshots and watches that are still behind it after a few seconds fail.
   * @throws VarveError DISK_FULL without room for the copy; NOT_ENOUGH_NODES, naming a node that is down; TIMEOUT. After an error,
   *   the table is intact and may still have the deleted bytes
   */
  purge(options: PurgeOptions = {}): Promise<void> {
    return this.#whenOpen(() => purge(this.#calls, options));
  }

  /** Reads a range of encoded keys at one revision, with their expiries, in at least one page. @internal */
  async *pages(range: RangeOptions): AsyncGenerator<Answer> {
    const iterator = await this.#whenOpen(async () => new TableIterator(this, this.#reads, range));
    try {
      yield* iterator.pages();
    } finally {
      await iterator.close();
    }
  }

  /** @internal */
  async _open(options: LinkOptions): Promise<void> {
    // A listener that throws must not disturb the work that reports.
    const warn = (error: VarveError): void => queueMicrotask(() => this.emit('warning', error));
    const link = await openLink({ ...this.#options, ...options }, warn, this.#runtime);
    this.#calls = new CallQueue(link);
    this.#reads = new PinnedReads(this.#calls);
    this.#polls = new WatchPolls(link);
  }

  /** @internal */
  async _close(): Promise<void> {
    this.#polls.close();
    try {
      await this.#calls.close();
      await this.#reads.close();
    } finally {
      await this.#calls.link.close();
    }
  }

  /** @internal */
  async _get(key: Buffer, options?: SnapshotOption): Promise<Buffer | undefined> {
    const { value } = await this.#readOne(key, true, options);
    return owned(this.#calls.link, value);
  }

  /** @internal */
  async _getMany(keys: Buffer[], options?: SnapshotOption): Promise<(Buffer | undefined)[]> {
    return (await this.#read(keys, true, options)).map(({ value }) => owned(this.#calls.link, value));
  }

  /** @internal */
  async _has(key: Buffer, options?: SnapshotOption): Promise<boolean> {
    return exists(await this.#readOne(key, false, options));
  }

  /** @internal */
  async _hasMany(keys: Buffer[], options?: SnapshotOption): Promise<boolean[]> {
    return (await this.#read(keys, false, options)).map(exists);
  }

  /** @internal */
  _put(key: Buffer, value: Buffer, { ttlMs }: Expiring): Promise<void> {
    return this._batch([{ type: 'put', key, value, ttlMs }], {});
  }

  /** @internal */
  _del(key: Buffer): Promise<void> {
    return this._batch([{ type: 'del', key }], {});
  }

  /** @internal */
  async _batch(operations: readonly EncodedOperation[], options: { readonly [ATTEMPT]?: Attempt }): Promise<void> {
    const attempt = options[ATTEMPT];
    const encoded = operations.map(operationOf);
    const conditions = attempt?.conditions ?? [];
    const answer = await (attempt?.send ?? writeBatch)(this.#calls, encoded, conditions);
    if (attempt !== undefined) attempt.answer = answer;
    // Throwing keeps level from emitting a `write` event.
    if (answer.revision === 0) throw attempt;
  }

  /** @internal */
  _chainedBatch(): object {
    return new ChainedBatch(this);
  }

  /** @internal */
  async _clear(options: RangeOptions): Promise<void> {
    const range = rangeOf(options);
    const pin = this.#reads.pinOf(options);
    await (pin === undefined ? clearRange(this.#calls, range) : clearPinned(this.#calls, range, pin));
  }

  /** @internal */
  _iterator(options: RangeOptions): object {
    return new TableIterator(this, this.#reads, options);
  }

  /** @internal */
  _snapshot(options: object): object {
    return new TableSnapshot(this.#reads, options);
  }

  /** Runs a call in its place among those that level defers while the table opens. */
  #whenOpen<T>(call: () => Promise<T>): Promise<T> {
    if (this.status === 'opening') return this.deferAsync(() => this.#whenOpen(call));
    if (this.status === 'open') return call();
    return Promise.reject(Object.assign(new Error('Database is not open'), { code: 'LEVEL_DATABASE_NOT_OPEN' }));
  }

  /** @param send takes the place of a plain write */
  async #attempt(
    conditions: readonly TableCondition<Key>[],
    operations: TableOperation<Key, Value>[],
    send?: BatchSender,
  ): Promise<Answer> {
    if (!Array.isArray(conditions)) throw invalid('conditions', conditions, 'an array of { key, revision }');
    const attempt: Attempt = { conditions: conditions.map((condition) => this.#encodeCondition(condition)), send };
    const options = { [ATTEMPT]: attempt };
    const kept = operationsAtCall(this, operations);
    try {
      // Level skips an empty batch, whose conditions still need an answer.
      await this.#whenOpen(() => (kept?.length === 0 ? this._batch([], options) : this.batch(kept, options as object)));
    } catch (error) {
      if (error !== attempt) throw error;
    }
    return attempt.answer!;
  }

  async #read(keys: readonly Buffer[], withValues: boolean, options: SnapshotOption | undefined): Promise<Found[]> {
    const copies = keys.map((key) => Buffer.from(checkKey(key)));
    return (await this.#reads.get(copies, withValues, options)).found;
  }

  async #readOne(key: Buffer, withValue: boolean, options: SnapshotOption | undefined): Promise<Found> {
    const { found } = await this.#reads.get([Buffer.from(checkKey(key))], withValue, options);
    return found[0]!;
  }

  async *#updates(
    prefix: Buffer,
    start: Promise<number>,
    signal: AbortSignal | undefined,
  ): AsyncGenerator<TableUpdate<Key, Value>, void> {
    let after = await abortable(start, signal);
    const polls = this.#polls;
    while (!polls.isClosed) {
      signal?.throwIfAborted();
      const { revision, found } = await polls.changes(prefix, after, signal);
      let changes: TableUpdate<Key, Value>['changes'] = [];
      for (const [i, { key: bytes, value, revision: at }] of found.entries()) {
        // The key's bytes are copied, since all watches that get this change share them.
        const key = this.keyEncoding().decode(Buffer.from(bytes!));
        changes.push(value === null ? { type: 'del', key } : { type: 'put', key, value: this.#decodeValue(value) });
        if (found[i + 1]?.revision === at) continue;
        yield { revision: at, changes };
        signal?.throwIfAborted();
        changes = [];
      }
      after = revision;
    }
  }

  #encodeCondition(condition: TableCondition<Key>): Condition {
    checkOptionNames(condition, ['key', 'revision']);
    return [Buffer.from(checkKey(this.#encodeKey(condition.key))), checkInteger('revision', condition.revision, 0)];
  }

  #encodeKey(key: Key): Buffer {
    if (key === null || key === undefined) throw invalid('key', key, 'anything but null and undefined');
    return this.keyEncoding().encode(key) as Buffer;
  }

  #decodeValue(value: Buffer): Value {
    return this.valueEncoding().decode(Buffer.from(value));
  }
}

function exists({ revision }: Found): boolean {
  return revision > 0;
}

function checkKey(key: Buffer): Buffer {
  if (!isUint8Array(key)) throw invalid('encoded key', key, 'bytes: check the key encoding');
  if (key.length <= MAX_KEY_BYTES) return key;
  throw new VarveError('INVALID_ARGUMENT', `a key of ${key.length} bytes exceeds the limit of ${MAX_KEY_BYTES}`);
}

function operationOf({ type, key, value, ttlMs }: EncodedOperation): Operation {
  checkKey(key);
  if (type === 'del') return [key];
  if (!isUint8Array(value)) throw invalid('encoded value', value, 'bytes: check the value encoding');
  return ttlMs === undefined ? [key, value] : [key, value, checkInteger('ttlMs', ttlMs, 1, MAX_TTL_MS)];
}
