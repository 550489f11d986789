/** Reads one stream of a table with ordinary scans, which a leader of any release can answer. */
import { VarveError } from '../errors/errors.js';
import { shown } from '../errors/shown.js';
import { bytesOf, keyOf } from '../table-state/key-map.js';
import { boundOf, endOf, NO_TAIL, parseStreamKey, type StreamKey, type Tail } from '../table-state/stream-keys.js';
import type { Range, Read, OrderPoint } from '../table-state/table-calls.js';
import type { Answer, Found } from './answers.js';
import { prepareRead } from './call-queue.js';
import type { PinnedReads } from './pinned-reads.js';

export interface StoredRecord extends StreamKey {
  readonly value: Buffer;
  readonly point: OrderPoint | undefined;
}

/** The records to read: at most `limit` of those between two numbers. */
export interface Span {
  readonly after: number;
  readonly before: number;
  readonly limit: number;
  readonly isReverse: boolean;
}

/** Stands for no bound, or no limit. */
export const ALL = Number.MAX_SAFE_INTEGER;

export class StreamReader {
  /** The prefix of the stream's keys. */
  readonly base: string;
  readonly #reads: PinnedReads;
  readonly #stream: string;

  constructor(reads: PinnedReads, stream: string, base: string) {
    this.base = base;
    this.#reads = reads;
    this.#stream = stream;
  }

  /** The stream's name in messages. */
  get name(): string {
    return `table "${this.#reads.queue.link.name}": stream ${shown(this.#stream)}`;
  }

  async read(span: Span): Promise<StoredRecord[]> {
    return this.#recordsOf(await this.#reads.scan(this.#rangeOf(span)), span);
  }

  /** Reads records and the stream's last key at one revision. */
  async readWithTail(span: Span): Promise<{ records: StoredRecord[]; tail: StreamKey }> {
    const range = this.#rangeOf(span);
    const tailOf = (last: Found | undefined): StreamKey => (last === undefined ? NO_TAIL : this.parse(last));
    // A read of the whole stream has its last key, and needs no pin.
    if (span.after === 0 && span.before === ALL && span.limit === ALL) {
      const found = await this.#reads.scan(range);
      return { records: this.#recordsOf(found, span), tail: tailOf(found.at(span.isReverse ? 0 : -1)) };
    }
    const [found, [last]] = await this.#reads.scanBoth(range, this.#tailRead);
    return { records: this.#recordsOf(found, span), tail: tailOf(last) };
  }

  /** Reads at most a page of the keys after a number. */
  page(after: number, limit: number): Promise<Answer> {
    const { base } = this;
    return this.#send(['scan', [bytesOf(boundOf(base, after + 1)), bytesOf(endOf(base)), false, limit], true]);
  }

  /** @returns also the table's revision at which this was the last key */
  async tail(): Promise<Tail & { readonly asOf: number }> {
    const { revision, found } = await this.#send(this.#tailRead);
    const [last] = found;
    return { ...(last === undefined ? NO_TAIL : { ...this.parse(last), key: keyOf(last.key!) }), asOf: revision };
  }

  /** @returns 0 if the key is absent */
  async revisionOf(key: string): Promise<number> {
    return (await this.#send(['get', [bytesOf(key)], false])).found[0]!.revision;
  }

  /** @throws VarveError INVALID_ARGUMENT */
  parse({ key, value, point }: Found): StoredRecord {
    const parsed = parseStreamKey(key!, this.base.length);
    if (parsed !== undefined)
      return { number: parsed.number, streamId: parsed.streamId, isMark: parsed.isMark, value: value!, point };
    const problem = `${this.name} has the key ${key!.toString('hex')} (hex), which no append has written`;
    throw new VarveError('INVALID_ARGUMENT', `${problem}: delete that key, or the stream`);
  }

  get #tailRead(): Read {
    return ['scan', [bytesOf(this.base), bytesOf(endOf(this.base)), true, 1], false];
  }

  #rangeOf({ after, before, limit, isReverse }: Span): Range {
    const { base } = this;
    // One key more is read, since one may be a mark, which only keeps the stream's last number and is no record.
    return [bytesOf(boundOf(base, after + 1)), bytesOf(boundOf(base, before)), isReverse, Math.min(limit + 1, ALL)];
  }

  #recordsOf(keys: readonly Found[], { limit }: Span): StoredRecord[] {
    const records: StoredRecord[] = [];
    for (const found of keys) {
      const record = this.parse(found);
      if (!record.isMark && records.length < limit) records.push(record);
    }
    return records;
  }

  #send(read: Read): Promise<Answer> {
    return this.#reads.queue.add(prepareRead(read));
  }
}
