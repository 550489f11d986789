/**
 * Reads the records of an ordered set of streams by position: a page of links (table-state/order-keys.ts), and then the records that they
 * name. A link is written in the same revision as its records, and only at the order's end. So a record that is missing was deleted, and
 * none can appear behind a reader.
 */
import { abortable } from '../concurrency/abort.js';
import { VarveError } from '../errors/errors.js';
import { shown } from '../errors/shown.js';
import { bytesOf } from '../table-state/key-map.js';
import { type Link, orderBaseOf, parseLink } from '../table-state/order-keys.js';
import { baseOf, boundOf, endOf, streamKeyOf } from '../table-state/stream-keys.js';
import type { Read } from '../table-state/table-calls.js';
import type { Answer, Found } from './answers.js';
import { type CallQueue, prepareRead } from './call-queue.js';
import { PAGE_RECORDS, PASSING } from './stream-follower.js';
import type { WatchPolls } from './watch-polls.js';

/** A record, as its link names it. */
interface Linked {
  readonly position: number;
  readonly orderId: number;
  readonly stream: string;
  readonly number: number;
  readonly streamId: number;
}

export interface LinkedRecord extends Linked {
  readonly value: Buffer;
}

interface Wanted {
  readonly record: Linked;
  readonly key: Buffer;
  readonly linkRevision: number;
}

interface OrderPage {
  readonly records: LinkedRecord[];
  /** Set if the page reaches the order's end: the table's revision at which it did. */
  readonly endAsOf: number | undefined;
}

export interface OrderStart {
  readonly after: number;
  /** 0 for whichever order the set has. */
  readonly orderId: number;
}

export class OrderReader {
  readonly #queue: CallQueue;
  readonly #set: string;
  readonly #prefix: string;
  readonly #base: string;
  #after: number;
  #orderId: number;
  /**
   * The revision of the link with the position `#after`, once this reader has passed it. A table that has accepted a loss gives the lost
   * positions to new records, and this reveals it.
   */
  #linkRevision: number | undefined;

  /** @param prefix of the set, as a key */
  constructor(queue: CallQueue, set: string, prefix: string, { after, orderId }: OrderStart) {
    this.#queue = queue;
    this.#set = set;
    this.#prefix = prefix;
    this.#base = orderBaseOf(prefix);
    this.#after = after;
    this.#orderId = orderId;
  }

  async read(limit: number): Promise<LinkedRecord[]> {
    const all: LinkedRecord[] = [];
    while (all.length < limit) {
      const { records, endAsOf } = await this.#nextPage(Math.min(PAGE_RECORDS, limit - all.length));
      all.push(...records);
      if (endAsOf !== undefined) break;
    }
    return all;
  }

  /** A watch only says when to read again, so it does not matter if it falls behind the table's history. */
  async *follow(polls: WatchPolls, signal: AbortSignal | undefined): AsyncGenerator<LinkedRecord, void> {
    const passing = (isPassing: (code: string) => boolean) => (error: VarveError) => {
      if (signal?.aborted || !(polls.isClosed || isPassing(error.code))) throw error;
      return undefined;
    };
    const inOutage = passing((code) => PASSING.has(code));
    const behindHistory = passing((code) => code === 'OFFSET_OUT_OF_RANGE');
    while (!polls.isClosed) {
      signal?.throwIfAborted();
      const page = await abortable(this.#nextPage(PAGE_RECORDS), signal).catch(inOutage);
      if (page === undefined) continue;
      yield* page.records;
      signal?.throwIfAborted();
      if (page.endAsOf !== undefined)
        await polls.changes(bytesOf(this.#base), page.endAsOf, signal).catch(behindHistory);
    }
  }

  /** Moves on by at most `limit` positions that have links. It does not move if it fails. */
  async #nextPage(limit: number): Promise<OrderPage> {
    const base = this.#base;
    // The scan begins with the key of the last position that was read, which shows that the order still reaches there.
    const keys = limit + 1;
    const scan = await this.#send([
      'scan',
      [bytesOf(boundOf(base, this.#after)), bytesOf(endOf(base)), false, keys],
      true,
    ]);
    if (scan.found.length === 0) {
      await this.#checkEmpty();
      return { records: [], endAsOf: scan.revision };
    }
    const { wanted, hasMore } = this.#wantedOf(scan.found, limit);
    const { found } =
      wanted.length === 0 ? { found: [] } : await this.#send(['get', wanted.map(({ key }) => key), true]);
    const records = found.flatMap(({ value }, i) => (value === null ? [] : [{ ...wanted[i]!.record, value }]));
    const isWhole = !hasMore && found.length === wanted.length;
    const last = scan.found.at(-1)!;
    const reached = isWhole ? undefined : wanted[found.length - 1]!;
    this.#after = reached?.record.position ?? this.#parse(last).position;
    this.#linkRevision = reached?.linkRevision ?? last.revision;
    const isAtEnd = isWhole && !scan.isPartial && scan.found.length < keys;
    return { records, endAsOf: isAtEnd ? scan.revision : undefined };
  }

  /** The first records after the reader's position that these links name. */
  #wantedOf(links: readonly Found[], limit: number): { wanted: Wanted[]; hasMore: boolean } {
    const after = this.#after;
    const wanted: Wanted[] = [];
    for (const found of links) {
      const link = this.#parse(found);
      const { orderId, streamId } = link;
      const first = link.position - link.count + 1;
      if (first <= after && (this.#linkRevision ?? found.revision) !== found.revision)
        throw this.#outOfRange(`has another record at position ${after} than the one that was read`);
      const base = baseOf(this.#prefix, found.value!);
      const stream = found.value!.toString();
      for (let position = Math.max(first, after + 1); position <= link.position; position++) {
        if (wanted.length === limit) return { wanted, hasMore: true };
        const number = link.last - (link.position - position);
        const key = bytesOf(streamKeyOf(base, { number, streamId, isMark: false }));
        wanted.push({ record: { position, orderId, stream, number, streamId }, key, linkRevision: found.revision });
      }
    }
    return { wanted, hasMore: false };
  }

  /** An order has no key from the reader's position on. That is right only for a reader that waits for the order to begin. */
  async #checkEmpty(): Promise<void> {
    if (this.#after === 0 && this.#orderId === 0) return;
    const base = this.#base;
    const [last] = (await this.#send(['scan', [bytesOf(base), bytesOf(endOf(base)), true, 1], false])).found;
    if (last === undefined) throw this.#replaced();
    this.#parse(last);
    throw this.#outOfRange(`does not reach position ${this.#after}`);
  }

  #parse({ key }: Found): Link {
    const link = parseLink(key!, this.#base.length);
    if (link === undefined) {
      const problem = `${this.#name} has the key ${key!.toString('hex')} (hex), which no append has written`;
      throw new VarveError('INVALID_ARGUMENT', `${problem}: delete that key`);
    }
    this.#orderId ||= link.orderId;
    if (link.orderId !== this.#orderId) throw this.#replaced();
    return link;
  }

  get #name(): string {
    return `table "${this.#queue.link.name}": the order of ${shown(this.#set)}`;
  }

  #replaced(): VarveError {
    const advice = 'discard what was built from it, and read it without after and orderId';
    return new VarveError('STREAM_DELETED', `${this.#name} was cleared, or replaced by a salvage: ${advice}`);
  }

  #outOfRange(problem: string): VarveError {
    const advice = 'read it after another position, or without one';
    return new VarveError('OFFSET_OUT_OF_RANGE', `${this.#name} ${problem}: ${advice}`);
  }

  #send(read: Read): Promise<Answer> {
    return this.#queue.add(prepareRead(read));
  }
}
