/**
 * Follows one stream of a table. It scans until it has reached the last key, and then watches from the revision of that scan. If it falls
 * behind the history, it scans again. Every record must have the next number and the same id, whichever way it comes.
 */
import { abortable } from '../concurrency/abort.js';
import { VarveError } from '../errors/errors.js';
import { bytesOf, keyOf } from '../table-state/key-map.js';
import type { Found } from './answers.js';
import type { StoredRecord, StreamReader } from './stream-reader.js';
import type { WatchPolls } from './watch-polls.js';

/** The records that a follower holds while it catches up. */
export const PAGE_RECORDS = 512;
/** The error codes with which a read fails during an outage. It is then repeated. */
export const PASSING: ReadonlySet<string> = new Set(['TIMEOUT', 'SESSION_EXPIRED']);

export interface FollowerStart {
  readonly after: number | undefined;
  readonly streamId: number;
  readonly signal: AbortSignal | undefined;
}

export class StreamFollower {
  readonly #reader: StreamReader;
  readonly #polls: WatchPolls;
  readonly #signal: AbortSignal | undefined;
  /** The number of the last record that the caller has; undefined if it begins with whichever record is the oldest. */
  #after: number | undefined;
  /** The id of the stream that is followed; 0 until it is known. */
  #streamId: number;
  /** The newest key that was read, with its revision, by which `#read` notices that the table has lost it. */
  #taken: { readonly key: string; readonly revision: number } | undefined;

  constructor(reader: StreamReader, polls: WatchPolls, { after, streamId, signal }: FollowerStart) {
    this.#reader = reader;
    this.#polls = polls;
    this.#signal = signal;
    this.#after = after;
    this.#streamId = streamId;
  }

  async *records(): AsyncGenerator<StoredRecord, void> {
    while (!this.#polls.isClosed) {
      const tail = await this.#read(() => this.#reader.tail());
      if (tail === undefined) continue;
      const after = this.#after ?? 0;
      if (tail.number === 0 && (after > 0 || this.#streamId > 0)) throw this.#deleted();
      this.#checkId(tail.streamId);
      if (tail.number < after) throw this.#outOfRange(`ends with record ${tail.number}, before ${after}`);
      yield* tail.number > after ? this.#scan() : this.#watch(tail.key, tail.asOf);
    }
  }

  /** Yields the stored records page by page, until a page is not full. */
  async *#scan(): AsyncGenerator<StoredRecord, void> {
    for (let hasMore = true; hasMore && !this.#polls.isClosed; ) {
      const page = await this.#read(() => this.#reader.page(this.#after ?? 0, PAGE_RECORDS));
      if (page === undefined) return;
      for (const found of page.found) yield* this.#take(found);
      hasMore = page.isPartial || page.found.length === PAGE_RECORDS;
    }
  }

  /** Yields new records as they are written. Returns when the table's history no longer has the next changes, or the table is closed. */
  async *#watch(tailKey: string, asOf: number): AsyncGenerator<StoredRecord, void> {
    const prefix = bytesOf(this.#reader.base);
    let lastKey = tailKey;
    for (let revision = asOf; !this.#polls.isClosed; ) {
      this.#signal?.throwIfAborted();
      const changes = await this.#polls.changes(prefix, revision, this.#signal).catch((error: VarveError) => {
        if (this.#signal?.aborted || error.code !== 'OFFSET_OUT_OF_RANGE') throw error;
      });
      if (changes === undefined) return;
      for (const found of changes.found) {
        const key = keyOf(found.key!);
        // Trimming writes a newer key (a mark) before it deletes the last record. So the last key is deleted only if the whole stream is.
        if (found.value === null && key === lastKey) throw this.#deleted();
        if (found.value === null || key <= lastKey) continue;
        lastKey = key;
        yield* this.#take(found);
      }
      revision = changes.revision;
    }
  }

  /** @returns the key's record; none for a mark */
  #take(found: Found): StoredRecord[] {
    const record = this.#reader.parse(found);
    const { number, streamId, isMark } = record;
    this.#checkId(streamId);
    const firstKept = isMark ? number + 1 : number;
    if (this.#after !== undefined && firstKept !== this.#after + 1)
      throw this.#outOfRange(`no longer has record ${this.#after + 1}, and goes on with ${firstKept}`);
    this.#after = number;
    this.#taken = { key: keyOf(found.key!), revision: found.revision };
    return isMark ? [] : [record];
  }

  /**
   * Runs a read, and checks that the key that was read last still has its revision. A table that was restored, or has accepted a loss,
   * gives the numbers of lost records to new ones, which that check reveals.
   * @returns undefined if the read must be repeated
   */
  async #read<T>(read: () => Promise<T>): Promise<T | undefined> {
    this.#signal?.throwIfAborted();
    const taken = this.#taken;
    try {
      const both = Promise.all([read(), taken && this.#reader.revisionOf(taken.key)]);
      const [answer, revision] = await abortable(both, this.#signal);
      if (!revision || revision === taken!.revision) return answer;
    } catch (error) {
      if (this.#signal?.aborted || !(this.#polls.isClosed || PASSING.has((error as VarveError).code))) throw error;
      return undefined;
    }
    throw this.#outOfRange(`has another record ${this.#after} than the one that was read`);
  }

  #checkId(streamId: number): void {
    this.#streamId ||= streamId;
    if (streamId !== this.#streamId) throw this.#deleted();
  }

  #deleted(): VarveError {
    const advice = 'follow it without after and streamId to get the records of its successor';
    return new VarveError('STREAM_DELETED', `${this.#reader.name} was deleted: ${advice}`);
  }

  #outOfRange(problem: string): VarveError {
    const advice = 'follow it after another number, or without one';
    return new VarveError('OFFSET_OUT_OF_RANGE', `${this.#reader.name} ${problem}: ${advice}`);
  }
}
