/** Many small numbered streams in one table, in which each record is a key. docs/reference/table-streams.md is the manual. */
import { isUint8Array } from 'node:util/types';
import type { AbstractDatabaseOptions } from 'abstract-level';
import { checkSignal } from '../concurrency/abort.js';
import { BOOLEAN, check, checkInteger, checkOptionNames, invalid } from '../errors/arguments.js';
import { VarveError } from '../errors/errors.js';
import { shown } from '../errors/shown.js';
import { bytesOf, keyOf } from '../table-state/key-map.js';
import { baseOf, endOf, MARK_VALUE, MAX_STREAM_ID, setPrefixOf } from '../table-state/stream-keys.js';
import {
  type Append,
  type AppendCall,
  fitsOneCall,
  MAX_CALL_BYTES,
  MAX_NAME_BYTES,
  MAX_OPERATIONS,
} from '../table-state/table-calls.js';
import type { Answer } from './answers.js';
import type { CallQueue } from './call-queue.js';
import { type LinkedRecord, OrderReader, type OrderStart } from './order-reader.js';
import type { PinnedReads } from './pinned-reads.js';
import { StreamFollower } from './stream-follower.js';
import { listStreams } from './stream-listing.js';
import { ALL, type Span, type StoredRecord, StreamReader } from './stream-reader.js';
import type { TableCondition, TableOperation } from './table.js';
import { randomId } from './table-link.js';
import { type BatchSender, clearRange } from './table-writes.js';
import type { WatchPolls } from './watch-polls.js';

/** Settings of `Table.streams`. */
export interface TableStreamsOptions<Value = string> {
  /** The encoding of the records' values. Default: the table's. */
  readonly valueEncoding?: AbstractDatabaseOptions<unknown, Value>['valueEncoding'];
  /**
   * Gives all records of the set one order, for `readAll` and `followAll`. The order begins with the first append that has this option, and
   * from then on takes the appends of all handles. Default false.
   */
  readonly ordered?: boolean | undefined;
}

/** The records for one stream, in `TableStreams.append`. */
export interface StreamAppend<Value = string> {
  readonly stream: string;
  /** Without values, only the expectations are checked. */
  readonly values: readonly Value[];
  /** The number that the stream must have given last; 0 if it must not exist. Default: any. */
  readonly expectedLast?: number | undefined;
  /** The id that the stream must have; 0 if it must not exist. Default: any. */
  readonly expectedStreamId?: number | undefined;
}

/** The plain keys that `TableStreams.append` checks and writes, as `Table.batchIf` does. */
export interface StreamAppendOptions<Key = string, Value = string> {
  /** Default: none. */
  readonly conditions?: readonly TableCondition<Key>[] | undefined;
  /** Puts and deletions, with the table's encodings. Default: none. */
  readonly operations?: TableOperation<Key, Value>[] | undefined;
}

/** Where a stream ends. Both fields are 0 if it does not exist. */
export interface StreamEnd {
  /** The number that was given last, even if that record has been deleted. */
  readonly last: number;
  /** A random number that the stream got with its first record. One that is deleted and created again gets another. */
  readonly streamId: number;
}

/** A record of a table's stream. */
export interface StreamRecord<Value = string> {
  /** Numbers are dense, from 1. */
  readonly number: number;
  readonly value: Value;
  /** As in `StreamEnd`. */
  readonly streamId: number;
  /**
   * As in `OrderedRecord`. `read` and `readWithEnd` give it for a record that was appended to an ordered set from feature level 13 on, unless
   * a dump or a salvage has copied the record since.
   */
  readonly position?: number;
  /** The order that `position` refers to. */
  readonly orderId?: number;
}

/** Settings of `TableStreams.read`. */
export interface StreamReadOptions {
  /** Only records with higher numbers are read, in either direction. Default 0. */
  readonly after?: number | undefined;
  /** Only records with lower numbers are read, in either direction. Default: no bound. */
  readonly before?: number | undefined;
  /** The most records to return. Default: all. */
  readonly limit?: number | undefined;
  /** Whether the newest record comes first. Default false. */
  readonly reverse?: boolean | undefined;
}

/** Settings of `TableStreams.follow`. */
export interface StreamFollowOptions {
  /** The number of the last record that the caller has. Default: it begins with the oldest record that is kept. */
  readonly after?: number | undefined;
  /** The id of the stream that `after` refers to. Default, and 0: whichever stream has the name. */
  readonly streamId?: number | undefined;
  /** Ends the iteration, which then throws the signal's reason. */
  readonly signal?: AbortSignal | undefined;
}

/** A record of an ordered set of streams. */
export interface OrderedRecord<Value = string> extends StreamRecord<Value> {
  readonly stream: string;
  /** Its place in the order, from 1. Deleted records leave gaps. */
  readonly position: number;
  /** A random number that the order got with its first record. It gets another if the table is cleared, or salvaged with losses. */
  readonly orderId: number;
}

/** Settings of `TableStreams.readAll`. */
export interface OrderReadOptions {
  /** The position of the last record that the caller has. Default 0. */
  readonly after?: number | undefined;
  /** The id of the order that `after` refers to. Default, and 0: whichever order the set has. */
  readonly orderId?: number | undefined;
  /** The most records to return. Default: all. */
  readonly limit?: number | undefined;
}

/** Settings of `TableStreams.followAll`. */
export interface OrderFollowOptions extends Omit<OrderReadOptions, 'limit'> {
  /** Ends the iteration, which then throws the signal's reason. */
  readonly signal?: AbortSignal | undefined;
}

/** Settings of `TableStreams.list`. */
export interface StreamListOptions {
  /** Only names that begin with this are listed. Default: all. */
  readonly prefix?: string | undefined;
  /** Only names that sort after this one are listed. Default: no bound. */
  readonly after?: string | undefined;
}

/** The parts of a table's handle that `TableStreams` uses. */
interface StreamHost<Value, TableKey, TableValue> {
  readonly isOrdered: boolean;
  readonly encoding: { encode(value: Value): unknown; decode(bytes: Buffer): Value };
  /** Runs a call in order with the handle's other calls, once the handle is open, and passes it the handle's current reads and polls. */
  whenOpen<T>(call: (reads: PinnedReads, polls: WatchPolls) => Promise<T>): Promise<T>;
  isOpening(): boolean;
  attempt(
    conditions: readonly TableCondition<TableKey>[],
    operations: TableOperation<TableKey, TableValue>[],
    send: BatchSender,
  ): Promise<Answer>;
}

/** Matches NUL, which ends a name in a key, and the lone surrogates that UTF-8 cannot hold. */
const NOT_IN_NAMES = /[\0\p{Surrogate}]/u;

/**
 * A named set of streams in a table, from `Table.streams`. They are unrelated to Node's streams and to AMQP's. The calls take effect in
 * order with those of the table's handle, and have its guarantees.
 */
export class TableStreams<Value = string, TableKey = string, TableValue = Value> {
  readonly #host: StreamHost<Value, TableKey, TableValue>;
  readonly #name: string;
  readonly #prefix: Buffer;
  /** The last id that was drawn for a new stream. Ids count up from a random one, so that this object never repeats one. */
  #lastId: number | undefined;

  /** @internal */
  constructor(name: string, host: StreamHost<Value, TableKey, TableValue>) {
    encodeName('name of streams', name);
    this.#host = host;
    this.#name = name;
    this.#prefix = setPrefixOf(name);
  }

  /**
   * Appends records to streams and applies the operations, all or nothing. A stream is created by its first record.
   * @returns where each stream ends after its records, and in an ordered set the position of the last of them; false if an expectation or a
   * condition failed, and nothing was written
   * @throws VarveError BATCH_TOO_LARGE; as a batch
   */
  async append(
    appends: readonly StreamAppend<Value>[],
    options: StreamAppendOptions<TableKey, TableValue> = {},
  ): Promise<(StreamEnd & Pick<StreamRecord, 'position' | 'orderId'>)[] | false> {
    if (!Array.isArray(appends)) throw invalid('appends', appends, 'an array of { stream, values }');
    checkOptionNames(options, ['conditions', 'operations']);
    const { conditions = [], operations = [] } = options as StreamAppendOptions<TableKey, TableValue>;
    const encoded = Array.from(appends, (append) => this.#encodeAppend(append));
    const { revision, found } = await this.#host.attempt(conditions, operations, (queue, plain, expected) => {
      this.#lastId = 1 + ((this.#lastId ?? randomId(queue.link)) % MAX_STREAM_ID);
      const call = ['append', plain, expected, this.#prefix, this.#lastId, encoded] as const;
      return send(queue, this.#host.isOrdered ? [...call, true] : call);
    });
    return (
      revision > 0 && found.map(({ revision: last, expiresAt: streamId, point }) => ({ last, streamId, ...point }))
    );
  }

  /**
   * Reads records at one revision of the table. A stream that does not exist has none.
   * @throws VarveError SESSION_EXPIRED as an iterator, if the records exceed one page of 4,096 or 1 MiB
   */
  async read(stream: string, options: StreamReadOptions = {}): Promise<StreamRecord<Value>[]> {
    const span = spanOf(options);
    return (await this.#withReader(stream, (reader) => reader.read(span))).map((record) => this.#decodeRead(record));
  }

  /**
   * Like `read`, and tells where the stream ends at the same revision. A writer that decides on these records gives that end as its
   * expectation.
   * @throws VarveError SESSION_EXPIRED as `read`; with options, also if the leader changes during the call
   */
  async readWithEnd(
    stream: string,
    options: StreamReadOptions = {},
  ): Promise<StreamEnd & { records: StreamRecord<Value>[] }> {
    const span = spanOf(options);
    const { records, tail } = await this.#withReader(stream, (reader) => reader.readWithTail(span));
    return { records: records.map((record) => this.#decodeRead(record)), last: tail.number, streamId: tail.streamId };
  }

  /**
   * Yields the names of the streams, in the order of their UTF-8 bytes. It reads a page at a time, so it may miss a stream that is created
   * meanwhile, or yield one that was just deleted.
   */
  list(options: StreamListOptions = {}): AsyncGenerator<string, void> {
    checkOptionNames(options, ['prefix', 'after']);
    const { prefix = '', after } = options as StreamListOptions;
    const prefixBytes = prefix === '' ? Buffer.alloc(0) : encodeName('prefix', prefix);
    return this.#list(prefixBytes, after === undefined ? undefined : encodeName('after', after));
  }

  /**
   * Reads the records of all streams of an ordered set, in the order of their appends. Deleted records are left out.
   * @throws VarveError STREAM_DELETED if the order has another id; OFFSET_OUT_OF_RANGE if it does not reach `after`
   */
  async readAll(options: OrderReadOptions = {}): Promise<OrderedRecord<Value>[]> {
    checkOptionNames(options, ['after', 'orderId', 'limit']);
    const { limit = ALL } = options as OrderReadOptions;
    checkInteger('limit', limit, 0);
    const start = this.#startOf(options);
    const records = await this.#host.whenOpen(({ queue }) => this.#orderReader(queue, start).read(limit));
    return records.map((record) => this.#decodeOrdered(record));
  }

  /**
   * Yields what `readAll` returns, and then the new records as they come, without a gap or a repeat, until the table is closed. It waits
   * out elections and outages.
   * @throws VarveError as `readAll`; OFFSET_OUT_OF_RANGE also if the table has lost the record that it read last
   */
  followAll(options: OrderFollowOptions = {}): AsyncGenerator<OrderedRecord<Value>, void> {
    checkOptionNames(options, ['after', 'orderId', 'signal']);
    const { signal } = options as OrderFollowOptions;
    checkSignal(signal);
    return this.#followAll(this.#startOf(options), signal);
  }

  /** Tells where a stream ends, without reading a value. */
  end(stream: string): Promise<StreamEnd> {
    return this.#withReader(stream, async (reader) => {
      const { number, streamId } = await reader.tail();
      return { last: number, streamId };
    });
  }

  /**
   * Yields a stream's records, old and new, without a gap or a repeat, until the table is closed. It waits for a stream that does not exist
   * yet, and waits out elections and outages.
   * @throws VarveError STREAM_DELETED; OFFSET_OUT_OF_RANGE if the next record was deleted, or the stream does not have the previous one
   */
  follow(stream: string, options: StreamFollowOptions = {}): AsyncGenerator<StreamRecord<Value>, void> {
    encodeName('stream', stream);
    checkOptionNames(options, ['after', 'streamId', 'signal']);
    const { after, streamId = 0, signal } = options as StreamFollowOptions;
    if (after !== undefined) checkInteger('after', after, 0);
    checkInteger('streamId', streamId, 0, MAX_STREAM_ID);
    checkSignal(signal);
    return this.#follow(stream, after, streamId, signal);
  }

  /** Deletes the records with lower numbers, atomically. The stream keeps its id and its numbering, even if no record is left. */
  deleteBefore(stream: string, number: number): Promise<void> {
    return this.#host.whenOpen(async ({ queue }) => {
      const name = encodeName('stream', stream);
      await queue.add(queue.prepare(['trim', this.#prefix, name, checkInteger('number', number, 0), MARK_VALUE]));
    });
  }

  /** Deletes a stream, atomically. A later append creates one with a new id, and numbers from 1. */
  delete(stream: string): Promise<void> {
    return this.#host.whenOpen(async ({ queue }) => {
      const base = this.#baseOf(stream);
      await clearRange(queue, [bytesOf(base), bytesOf(endOf(base)), false, Number.MAX_SAFE_INTEGER]);
    });
  }

  async *#follow(
    stream: string,
    after: number | undefined,
    streamId: number,
    signal: AbortSignal | undefined,
  ): AsyncGenerator<StreamRecord<Value>, void> {
    const follower = await this.#host.whenOpen(async (reads, polls) => {
      const reader = new StreamReader(reads, stream, this.#baseOf(stream));
      return new StreamFollower(reader, polls, { after, streamId, signal });
    });
    for await (const record of follower.records()) {
      signal?.throwIfAborted();
      yield this.#decode(record);
    }
  }

  async *#list(prefix: Buffer, after: Buffer | undefined): AsyncGenerator<string, void> {
    yield* await this.#host.whenOpen(async ({ queue }) => listStreams(queue, keyOf(this.#prefix), prefix, after));
  }

  async *#followAll(start: OrderStart, signal: AbortSignal | undefined): AsyncGenerator<OrderedRecord<Value>, void> {
    const records = await this.#host.whenOpen(async ({ queue }, polls) =>
      this.#orderReader(queue, start).follow(polls, signal),
    );
    for await (const record of records) {
      signal?.throwIfAborted();
      yield this.#decodeOrdered(record);
    }
  }

  #startOf({ after = 0, orderId = 0 }: OrderReadOptions): OrderStart {
    if (!this.#host.isOrdered) {
      const advice = `give { ordered: true } to streams(), for its writers too`;
      throw new VarveError('INVALID_ARGUMENT', `the streams ${shown(this.#name)} have no order: ${advice}`);
    }
    return { after: checkInteger('after', after, 0), orderId: checkInteger('orderId', orderId, 0, MAX_STREAM_ID) };
  }

  #orderReader(queue: CallQueue, start: OrderStart): OrderReader {
    return new OrderReader(queue, this.#name, keyOf(this.#prefix), start);
  }

  #decodeOrdered(record: LinkedRecord): OrderedRecord<Value> {
    return { ...record, value: this.#host.encoding.decode(Buffer.from(record.value)) };
  }

  #withReader<T>(stream: string, read: (reader: StreamReader) => Promise<T>): Promise<T> {
    return this.#host.whenOpen(async (reads) => read(new StreamReader(reads, stream, this.#baseOf(stream))));
  }

  #baseOf(stream: string): string {
    return baseOf(keyOf(this.#prefix), encodeName('stream', stream));
  }

  #encodeAppend(append: StreamAppend<Value>): Append {
    checkOptionNames(append, ['stream', 'values', 'expectedLast', 'expectedStreamId']);
    const { stream, values, expectedLast, expectedStreamId } = append;
    if (!Array.isArray(values)) throw invalid('values', values, 'an array');
    const records = [encodeName('stream', stream), Array.from(values, (value) => this.#encodeValue(value))] as const;
    const last = expectedLast === undefined ? undefined : checkInteger('expectedLast', expectedLast, 0);
    if (expectedStreamId !== undefined)
      return [...records, last, checkInteger('expectedStreamId', expectedStreamId, 0, MAX_STREAM_ID)];
    return last === undefined ? records : [...records, last];
  }

  #encodeValue(value: Value): Buffer {
    if (value === null || value === undefined) throw invalid('value', value, 'anything but null and undefined');
    const bytes = this.#host.encoding.encode(value);
    if (!isUint8Array(bytes)) throw invalid('encoded value', bytes, 'bytes: check the value encoding');
    return this.#host.isOpening() ? Buffer.from(bytes) : (bytes as Buffer);
  }

  /** The bytes are copied, since followers share them, and one kept value should not keep its whole reply. */
  #decode({ number, value, streamId }: StoredRecord): StreamRecord<Value> {
    return { number, value: this.#host.encoding.decode(Buffer.from(value)), streamId };
  }

  /** A follower gets no positions, since the changes that a watch reports have none. */
  #decodeRead(record: StoredRecord): StreamRecord<Value> {
    return Object.assign(this.#decode(record), record.point);
  }
}

function spanOf(options: StreamReadOptions): Span {
  checkOptionNames(options, ['after', 'before', 'limit', 'reverse']);
  const { after = 0, before = ALL, limit = ALL, reverse = false } = options as StreamReadOptions;
  return {
    after: checkInteger('after', after, 0),
    before: checkInteger('before', before, 0),
    limit: checkInteger('limit', limit, 0),
    isReverse: check('reverse', reverse, BOOLEAN),
  };
}

function encodeName(what: string, name: string): Buffer {
  const bytes = typeof name === 'string' && !NOT_IN_NAMES.test(name) ? Buffer.from(name) : undefined;
  if (bytes !== undefined && bytes.length > 0 && bytes.length <= MAX_NAME_BYTES) return bytes;
  throw invalid(what, name, `text of 1 to ${MAX_NAME_BYTES} bytes without NUL`);
}

/** @throws VarveError BATCH_TOO_LARGE */
function send(queue: CallQueue, call: AppendCall): Promise<Answer> {
  const prepared = fitsOneCall(call) ? queue.prepare(call) : undefined;
  if (prepared !== undefined && prepared.size <= MAX_CALL_BYTES) return queue.add(prepared);
  const limits = `${MAX_CALL_BYTES} bytes, or ${MAX_OPERATIONS} records, operations and conditions`;
  throw new VarveError('BATCH_TOO_LARGE', `table "${queue.link.name}": an append exceeds ${limits}: split it`);
}
