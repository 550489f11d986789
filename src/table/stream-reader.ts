/** Reads one stream of a table with ordinary scans, which a leader of any release can answer. */
import { VarveError } from '../errors/errors.js';
import { shown } from '../errors/shown.js';
import { bytesOf, keyOf } from '../table-state/key-map.js';
import { boundOf, endOf, NO_TAIL, parseStreamKey, type StreamKey, type Tail } from '../table-state/stream-keys.js';
import type { Range, Read } from '../table-state/table-calls.js';
import type { Answer, Found } from './answers.js';
import { prepareRead } from './call-queue.js';
import type { PinnedReads } from './pinned-reads.js';

export interface StoredRecord extends StreamKey {
  readonly value: Buffer;
}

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

  async read(after: number, before: number, limit: number, isReverse: boolean): Promise<StoredRecord[]> {
    const { base } = this;
    // One key more is read, since one may be a mark, which only keeps the stream's last number and is no record.
    const keys = Math.min(limit + 1, Number.MAX_SAFE_INTEGER);
    const range: Range = [bytesOf(boundOf(base, after + 1)), bytesOf(boundOf(base, before)), isReverse, keys];
    const records: StoredRecord[] = [];
    for (const found of await this.#reads.scan(range)) {
      const record = this.parse(found);
      if (!record.isMark && records.length < limit) records.push(record);
    }
    return records;
  }

  /** Reads at most a page of the keys after a number. */
  page(after: number, limit: number): Promise<Answer> {
    const { base } = this;
    return this.#send(['scan', [bytesOf(boundOf(base, after + 1)), bytesOf(endOf(base)), false, limit], true]);
  }

  /** @returns also the table's revision at which this was the last key */
  async tail(): Promise<Tail & { readonly asOf: number }> {
    const { base } = this;
    const { revision, found } = await this.#send(['scan', [bytesOf(base), bytesOf(endOf(base)), true, 1], false]);
    const [last] = found;
    return { ...(last === undefined ? NO_TAIL : { ...this.parse(last), key: keyOf(last.key!) }), asOf: revision };
  }

  /** @returns 0 if the key is absent */
  async revisionOf(key: string): Promise<number> {
    return (await this.#send(['get', [bytesOf(key)], false])).found[0]!.revision;
  }

  /** @throws VarveError INVALID_ARGUMENT */
  parse({ key, value }: Found): StoredRecord {
    const parsed = parseStreamKey(key!, this.base.length);
    if (parsed !== undefined)
      return { number: parsed.number, streamId: parsed.streamId, isMark: parsed.isMark, value: value! };
    const problem = `${this.name} has the key ${key!.toString('hex')} (hex), which no append has written`;
    throw new VarveError('INVALID_ARGUMENT', `${problem}: delete that key, or the stream`);
  }

  #send(read: Read): Promise<Answer> {
    return this.#reads.queue.add(prepareRead(read));
  }
}
