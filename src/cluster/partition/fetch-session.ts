/**
 * The long poll that `Partition.read`, the native protocol and brokers all use.
 *
 * A session watches its partitions and tracks which have changed, so idle partitions add nothing to the cost of a
 * fetch. Nothing polls: a wait ends on a change or at its deadline.
 */
import { abortable } from '../../concurrency/abort.js';
import type { Environment, Timer } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import { checkInteger, checkOptionNames } from '../../errors/arguments.js';
import type { Watchers } from '../replica/watchers.js';
import { LIMIT_NAMES, readRequest, WAIT_NAMES, waitOptions } from './arguments.js';
import type { ReadRequest } from './replica-reads.js';
import type { Partition, PartitionRead, ReadLimits, WaitOptions } from './types.js';

export interface FetchSource {
  readonly watchers: Watchers;
  /** @see availableBytes */
  available(request: ReadRequest, enough: number): number;
  readNow(request: ReadRequest): PartitionRead | Promise<PartitionRead>;
}

/** A `FetchSession`'s result for one key: batches, or an error such as NOT_LEADER or OFFSET_OUT_OF_RANGE. */
export type FetchResult<Key> =
  | { readonly key: Key; readonly read: PartitionRead; readonly error?: undefined }
  | { readonly key: Key; readonly read?: undefined; readonly error: VarveError };

interface Entry<Key> {
  readonly key: Key;
  readonly source: FetchSource;
  readonly unwatch: () => void;
  request: ReadRequest;
  /** Bytes that can be read; UNKNOWN after a change. */
  available: number;
  /** The partition has changed since it was last read. */
  isFresh: boolean;
}

const UNKNOWN = -1;

/**
 * Reads many partitions that this node leads (or follows, see `fromFollower`), with one long poll: `set` the positions, `wait`, then `read`. It can serve one
 * request, or be kept as an incremental fetch session (KIP-227). Close it when done.
 */
export class FetchSession<Key = unknown> {
  readonly #environment: Environment;
  readonly #entries = new Map<Key, Entry<Key>>();
  /** The entries that `read` must check, in the order in which they are served. */
  readonly #changed = new Set<Entry<Key>>();
  #waiter: { readonly minBytes: number; readonly timer: Timer; readonly resolve: () => void } | undefined;
  #isCheckDue = false;

  /** Use `node.cluster.fetchSession()`. @internal */
  constructor(environment: Environment) {
    this.#environment = environment;
  }

  /** The number of positions in the session. */
  get size(): number {
    return this.#entries.size;
  }

  /**
   * Adds a position to read from, or replaces the one with this key. Positions do not advance by themselves.
   * @param key any value that identifies the position in results
   * @param partition a handle without the `forward` option
   * @throws VarveError INVALID_ARGUMENT
   */
  set(key: Key, partition: Partition, offset: number, limits: ReadLimits = {}): void {
    checkOptionNames(limits, LIMIT_NAMES);
    const request = readRequest(offset, limits);
    if (!(typeof partition === 'object' && partition !== null && 'readNow' in partition)) {
      throw new VarveError(
        'INVALID_ARGUMENT',
        'a fetch session needs a partition from node.partition(), without forward',
      );
    }
    const source = partition as unknown as FetchSource;
    let entry = this.#entries.get(key);
    if (entry?.source === source) {
      entry.request = request;
    } else {
      this.delete(key);
      entry = {
        key,
        source,
        request,
        available: UNKNOWN,
        isFresh: true,
        unwatch: source.watchers.add(() => this.#note(entry!)),
      };
      this.#entries.set(key, entry);
    }
    this.#note(entry);
  }

  /** Removes a partition from the session. */
  delete(key: Key): void {
    const entry = this.#entries.get(key);
    if (entry === undefined) return;
    entry.unwatch();
    this.#entries.delete(key);
    this.#changed.delete(entry);
  }

  /**
   * Resolves when `minBytes` can be read in total, a partition has more than its `maxBytes` or an error, or `maxWaitMs` has
   * passed. A newly elected leader is waited for. Another `wait`, or `close`, ends this one early.
   * @throws VarveError INVALID_ARGUMENT
   */
  async wait(options: WaitOptions = {}): Promise<void> {
    checkOptionNames(options, WAIT_NAMES);
    const { minBytes, maxWaitMs } = waitOptions(options);
    this.#endWait();
    for (const entry of this.#changed) entry.available = UNKNOWN;
    if (maxWaitMs === 0 || minBytes === 0 || this.#hasBytes(minBytes)) return;
    const ended = new Promise<void>((resolve) => {
      this.#waiter = { minBytes, resolve, timer: this.#environment.after(maxWaitMs, () => this.#endWait()) };
    });
    const waiter = this.#waiter;
    await abortable(ended, options.signal, () => {
      if (this.#waiter === waiter) this.#endWait();
    });
  }

  /**
   * Reads, without waiting for new records. There is a result for each key that has batches or an error, or whose position or watermarks
   * may have changed since its last result. Keys that do not fit into `maxBytes` are left out, and come first next time.
   * @param maxBytes the limit for all results together; the first batch is returned even if it is larger
   * @param onRead called with the size of each read at once, before other sessions that were woken together read too
   */
  async read(maxBytes = Number.MAX_SAFE_INTEGER, onRead?: (bytes: number) => void): Promise<FetchResult<Key>[]> {
    let left = checkInteger('maxBytes', maxBytes, 0);
    const results: FetchResult<Key>[] = [];
    for (const entry of [...this.#changed]) {
      const isFirst = left === maxBytes;
      if (left <= 0 && !isFirst) break;
      const { key, source, request } = entry;
      if (!this.#changed.has(entry)) continue;
      let result: FetchResult<Key>;
      entry.isFresh = false;
      try {
        const reading = source.readNow(request.maxBytes <= left ? request : { ...request, maxBytes: left });
        const read = reading instanceof Promise ? await reading : reading;
        onRead?.(read.bytes);
        if (read.bytes > left && !isFirst) break;
        result = { key, read };
      } catch (error) {
        if (!(error instanceof VarveError) || error.code === 'INVARIANT_BROKEN') throw error;
        result = { key, error };
      }
      // The key was deleted or repositioned during the read.
      if (this.#entries.get(key) !== entry || entry.request !== request) continue;
      results.push(result);
      left -= result.read?.bytes ?? 0;
      this.#changed.delete(entry);
      if (result.read?.bytes !== 0 || entry.isFresh) this.#changed.add(entry);
    }
    return results;
  }

  /** Removes all keys and ends a wait. */
  close(): void {
    for (const { unwatch } of this.#entries.values()) unwatch();
    this.#entries.clear();
    this.#changed.clear();
    this.#endWait();
  }

  /** Calls `close`, for `using`. */
  [Symbol.dispose](): void {
    this.close();
  }

  #note(entry: Entry<Key>): void {
    entry.available = UNKNOWN;
    entry.isFresh = true;
    this.#changed.add(entry);
    if (this.#waiter === undefined || this.#isCheckDue) return;
    // Defer the check to a microtask: this may run inside Raft, and one frame of acknowledgements can advance many partitions.
    this.#isCheckDue = true;
    queueMicrotask(() => {
      this.#isCheckDue = false;
      if (this.#waiter !== undefined && this.#hasBytes(this.#waiter.minBytes)) this.#endWait();
    });
  }

  #hasBytes(minBytes: number): boolean {
    let bytes = 0;
    for (const entry of this.#changed) {
      if (entry.available === UNKNOWN) entry.available = entry.source.available(entry.request, minBytes);
      bytes += entry.available;
      if (bytes >= minBytes) return true;
    }
    return false;
  }

  #endWait(): void {
    if (this.#waiter === undefined) return;
    this.#environment.cancel(this.#waiter.timer);
    this.#waiter.resolve();
    this.#waiter = undefined;
  }
}
