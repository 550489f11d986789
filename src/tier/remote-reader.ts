/**
 * Finds objects, blocks, timestamps and epochs in one version of a partition's remote log. Errors are those of `ObjectCache.get`.
 * A reader serves one read or one lookup, and remembers the ranges that it holds in the cache for it.
 */
import { turn } from '../system/environment.js';
import { invariant } from '../errors/errors.js';
import { batchesOf } from '../journal/configuration-history.js';
import { forEachRecordAsync } from '../record/decode.js';
import { batchSizeAt, isControlAt, lastOffsetAt, maxTimestampAt } from '../record/record-batch.js';
import { BLOCK_DEPTH, type Cached, Holder, type ObjectCache, type ObjectRange, whenCached } from './object-cache.js';
import { decodePage, keyOf, type PartitionId, type RemoteLog, type RemoteObject } from './remote-log.js';
import {
  BLOCK_BYTES,
  type BlockData,
  type BlockEntry,
  decodeBlock,
  decodeIndex,
  type SegmentIndex,
} from './segment-object.js';

/** The read-ahead window. At 50 ms for each request, it sustains several hundred MB/s. */
const READ_AHEAD_BYTES = 8 * BLOCK_BYTES;
const READ_AHEAD_OBJECTS = 32;
/** How long a finished block stays if its last read exceeded the reader's limit. A fetch may drop such a read, and repeat it. */
const REPEAT_MS = 250;

/** A block in memory, with the index of its object. */
export interface RemoteBlock extends BlockEntry, BlockData, Omit<SegmentIndex, 'blocks'> {
  readonly object: RemoteObject;
  readonly loaded: LoadedBlock;
}

interface LoadedBlock extends BlockData {
  /** How many bytes to read ahead after this block; 0 once that read-ahead has started. */
  aheadBytes: number;
}

export interface RemoteOffset {
  /** The dense offset, which does not count hidden control batches. */
  readonly offset: number;
  readonly timestamp: number;
  readonly epoch: number;
}

export class RemoteReader {
  readonly remote: RemoteLog;
  readonly #cache: ObjectCache;
  readonly #id: PartitionId;
  readonly #held = new Map<string, ObjectRange<unknown>>();
  #holder: Holder = Holder.Consumer;

  constructor(cache: ObjectCache, id: PartitionId, remote: RemoteLog) {
    this.#cache = cache;
    this.#id = id;
    this.remote = remote;
  }

  /**
   * Finds the first segment that ends above the remote log's start and passes `test`.
   * @param test must hold for an index page if it holds for any object that the page lists
   */
  find(test: (object: RemoteObject) => boolean): Promise<RemoteObject | undefined> {
    return this.#lookUp(() => whenCached(() => this.#find(test)));
  }

  #find(test: (object: RemoteObject) => boolean, objects = this.remote.objects): Cached<RemoteObject | undefined> {
    for (const object of objects) {
      if (object.end <= this.remote.start || !test(object)) continue;
      if (object.level === 0) return object;
      const page = this.#get(this.#indexRange(object, decodePage));
      const found = page instanceof Promise ? page : this.#find(test, page);
      if (found !== undefined) return found;
    }
    return undefined;
  }

  /** The block that holds an offset of the remote log. It stays in the cache until `noteRead` has reached its end. */
  blockAt(offset: number, kind: 'raw' | 'dense'): Cached<RemoteBlock> {
    const found = this.#indexAt(offset, kind);
    if (found instanceof Promise) return found;
    const { object, index, entry } = found;
    const loaded = this.#get(this.#blockRange(object, entry, BLOCK_BYTES));
    if (loaded instanceof Promise) return loaded;
    return { ...entry, ...loaded, hidden: index.hidden, epochs: index.epochs, object, loaded };
  }

  /** The dense end of the block that holds a dense offset, if it has no records for consumers from there on; otherwise the offset. */
  skipGap(offset: number): Cached<number> {
    const found = this.#indexAt(offset, 'dense');
    if (found instanceof Promise) return found;
    const { object, index, entry, raw } = found;
    if (raw < entry.recordsEnd) return offset;
    this.#cache.release(this.#blockRange(object, entry, 0), this.#holder);
    return index.hidden.toDense(entry.end);
  }

  /** The raw offset and the epoch of the record with a dense offset. */
  async locate(offset: number): Promise<{ readonly raw: number; readonly epoch: number }> {
    const { index, raw } = await this.#lookUp(() => whenCached(() => this.#indexAt(offset, 'dense')));
    return { raw, epoch: index.epochs.epochAt(raw) };
  }

  /**
   * Notes that a reader has reached the raw offset `next` in this block. Read-ahead follows the demand: the next block is loaded from
   * the middle of this one on, and the whole window at the first read of a block that was itself read ahead.
   * @param limit the raw offset from which the log is local
   * @param mayRepeat whether the caller may drop this read, and ask for it again
   */
  noteRead(block: RemoteBlock, next: number, limit: number, mayRepeat = false): void {
    const { aheadBytes } = block.loaded;
    if (next >= Math.min(block.end, limit)) this.#release(mayRepeat ? REPEAT_MS : 0);
    if (aheadBytes === 0 || (aheadBytes === BLOCK_BYTES && 2 * next < block.base + block.end)) return;
    if (this.#cache.isBusy) return;
    block.loaded.aheadBytes = 0;
    const ahead = new RemoteReader(this.#cache, this.#id, this.remote);
    // Ignore a read-ahead failure: it shows again when the reader gets there.
    ahead.#lookUp(() => ahead.#readAhead(block, aheadBytes, limit)).catch(() => {});
  }

  /** The first record in the raw offsets [from, to) that is at or after a timestamp. */
  async offsetForTimestamp(timestamp: number, from: number, to: number): Promise<RemoteOffset | undefined> {
    const isCandidate = ({ end, maxTimestamp }: RemoteObject | BlockEntry): boolean =>
      end > from && maxTimestamp >= timestamp;
    for (;;) {
      const object = await this.find(isCandidate);
      if (object === undefined || object.base >= to) return undefined;
      const entry = (await this.#lookUp(() => whenCached(() => this.#index(object)))).blocks.find(isCandidate);
      if (entry !== undefined) {
        const found = await this.#lookUp(async () => {
          const block = await whenCached(() => this.blockAt(Math.max(from, entry.base), 'raw'));
          return this.#cache.searches.run(() => searchBlock(block, timestamp, from, to));
        });
        if (found !== undefined) return found;
        await turn(this.#cache.store.environment);
      }
      from = (entry ?? object).end;
    }
  }

  /** The last leader epoch at or below `epoch`, and its dense end offset. Undefined if no uploaded object has a later epoch. */
  async endOfEpoch(epoch: number): Promise<{ readonly epoch: number; readonly end: number } | undefined> {
    const { start, denseStart } = this.remote;
    const object = await this.find(({ lastEpoch }) => lastEpoch > epoch);
    if (object === undefined) return undefined;
    const { epochs, hidden } = await this.#lookUp(() => whenCached(() => this.#index(object)));
    const found = epochs.endForEpoch(epoch, start, object.end);
    return found.epoch < 0 || found.end < start
      ? { epoch: -1, end: denseStart }
      : { epoch: found.epoch, end: hidden.toDense(found.end) };
  }

  /** Runs work that needs its ranges only until it ends. */
  async #lookUp<T>(work: () => Promise<T>): Promise<T> {
    this.#holder = Holder.Lookup;
    try {
      return await work();
    } finally {
      this.#release(0);
    }
  }

  #get<T>(range: ObjectRange<T>): Cached<T> {
    this.#held.set(`${range.key} ${range.position}`, range);
    return this.#cache.get(range, this.#holder);
  }

  #release(keepMs: number): void {
    for (const range of this.#held.values()) this.#cache.release(range, this.#holder, keepMs);
    this.#held.clear();
  }

  async #readAhead({ object: first, position, bytes, end: from }: RemoteBlock, aheadBytes: number, limit: number) {
    const lastPlace = first.place + Math.min(position + bytes, first.bytes) + aheadBytes;
    const loadBlocks = async (object: RemoteObject): Promise<void> => {
      for (const entry of (await whenCached(() => this.#index(object))).blocks) {
        if (entry.base < from) continue;
        if (entry.base >= limit || (entry.base > from && object.place + entry.position >= lastPlace)) return;
        if (!this.#cache.prefetch(this.#blockRange(object, entry, READ_AHEAD_BYTES))) return;
      }
    };
    const loads: Promise<void>[] = [];
    for (let next = from, count = 0; next < limit && count < READ_AHEAD_OBJECTS; count++) {
      const object = await whenCached(() => this.#find(({ end }) => end > next));
      if (object === undefined || object.place >= lastPlace) break;
      if (!this.#cache.prefetch(this.#indexRange(object, decodeIndex))) break;
      // Do not await the load, so that the indexes of small objects load concurrently.
      loads.push(loadBlocks(object).catch(() => {}));
      next = object.end;
    }
    await Promise.all(loads);
  }

  #indexAt(
    offset: number,
    kind: 'raw' | 'dense',
  ): Cached<{ object: RemoteObject; index: SegmentIndex; entry: BlockEntry; raw: number }> {
    const object = this.#find(({ end, denseEnd }) => (kind === 'raw' ? end : denseEnd) > offset);
    if (object instanceof Promise) return object;
    invariant(object !== undefined, 'the remote log reaches the local start');
    const index = this.#index(object);
    if (index instanceof Promise) return index;
    const raw = kind === 'raw' ? offset : index.hidden.toRaw(offset);
    return { object, index, entry: index.blocks.find(({ end }) => end > raw)!, raw };
  }

  #index(object: RemoteObject): Cached<SegmentIndex> {
    return this.#get(this.#indexRange(object, decodeIndex));
  }

  #indexRange<T>(object: RemoteObject, decode: (bytes: Buffer) => T): ObjectRange<T> {
    const { indexAt: position, indexBytes: length, indexCrc: crc } = object;
    return { key: keyOf(this.#id, object), position, length, crc, depth: object.level + 1, decode };
  }

  #blockRange(object: RemoteObject, entry: BlockEntry, aheadBytes: number): ObjectRange<LoadedBlock> {
    const { position, bytes: length, crc } = entry;
    const decode = (bytes: Buffer): LoadedBlock => ({ ...decodeBlock(bytes, entry), aheadBytes });
    return { key: keyOf(this.#id, object), position, length, crc, depth: BLOCK_DEPTH, decode };
  }
}

/** Whole batches from the one that holds a raw offset: at most `maxBytes`, but at least one. */
export function sliceOf({ batches }: BlockData, offset: number, maxBytes: number): { view: Buffer; next: number } {
  let start = 0;
  while (lastOffsetAt(batches, start) < offset) start += batchSizeAt(batches, start);
  let [last, end] = [start, start + batchSizeAt(batches, start)];
  while (end < batches.length && end + batchSizeAt(batches, end) - start <= maxBytes)
    [last, end] = [end, end + batchSizeAt(batches, end)];
  const view = batches.subarray(start, end);
  // A small view would keep the whole block in memory for as long as a slow client holds it.
  return { view: 8 * view.length < batches.length ? Buffer.from(view) : view, next: lastOffsetAt(batches, last) + 1 };
}

async function searchBlock(
  { batches, hidden, epochs }: RemoteBlock,
  timestamp: number,
  from: number,
  to: number,
): Promise<RemoteOffset | undefined> {
  let found: RemoteOffset | undefined;
  const visit = (offset: number, time: number): boolean => {
    if (time >= timestamp && offset >= from && offset < to)
      found = { offset: hidden.toDense(offset), timestamp: time, epoch: epochs.epochAt(offset) };
    return found === undefined;
  };
  for (const at of batchesOf(batches, 0, batches.length)) {
    if (isControlAt(batches, at) || maxTimestampAt(batches, at) < timestamp || lastOffsetAt(batches, at) < from)
      continue;
    await forEachRecordAsync(batches, at, batches.length, visit);
    if (found !== undefined) break;
  }
  return found;
}
