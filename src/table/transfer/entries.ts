/** The form in which keys travel from one table to another, and how they are written there. Revisions do not travel. */
import { MAX_TTL_MS, type Range } from '../../table-state/table-calls.js';
import { Table, type TableOperation } from '../table.js';
import type { RangeOptions } from '../table-iterator.js';
import type { LinkOptions } from '../table-link.js';

export interface KeyEntry {
  readonly key: Buffer;
  readonly value: Buffer;
  /** In milliseconds since 1970; 0 if the key does not expire. */
  readonly expiresAt: number;
}

/** Keys in order. All pages of one read have the same revision. */
export interface Page {
  readonly revision: number;
  readonly entries: readonly KeyEntry[];
}

export type ByteTable = Table<Buffer, Buffer>;

export interface BatchTarget {
  batch(operations: TableOperation<Buffer, Buffer>[]): Promise<void>;
}

export const ALL_KEYS: Range = [Buffer.alloc(0), null, false, Number.MAX_SAFE_INTEGER];
/** A batch is the unit that a read checks, and that corruption destroys, so batches are small and several are in flight. */
const BATCH = { keys: 2048, bytes: 128 * 1024 };
const IN_FLIGHT_BYTES = 4 * 2 ** 20;

export function hasExpired({ expiresAt }: Pick<KeyEntry, 'expiresAt'>, now: number): boolean {
  return expiresAt > 0 && expiresAt <= now;
}

/** Opens a table of bytes for the time of `work`. A failure to open is thrown as it is, without level's wrapper. */
export async function withTable<T>(options: LinkOptions, work: (table: ByteTable) => Promise<T>): Promise<T> {
  const table: ByteTable = new Table({ ...options, keyEncoding: 'buffer', valueEncoding: 'buffer' });
  await table.open().catch((error: Error) => Promise.reject(error.cause ?? error));
  try {
    return await work(table);
  } finally {
    await table.close();
  }
}

/** Reads a range of a running table. Yields at least one page. @throws VarveError SESSION_EXPIRED if its revision is lost */
export async function* livePages(table: ByteTable, range: RangeOptions): AsyncGenerator<Page> {
  for await (const { revision, found } of table.pages(range))
    yield { revision, entries: found.map(({ key, value, expiresAt }) => ({ key: key!, value: value!, expiresAt })) };
}

/** Writes entries in order and in batches. Repeating it after a failure does no harm. */
export class EntryWriter {
  /** The keys that the table has acknowledged. */
  written = 0;
  /** The keys that were left out, since their time had passed. */
  expired = 0;
  readonly #table: BatchTarget;
  #waiting: KeyEntry[] = [];
  #waitingBytes = 0;

  constructor(table: BatchTarget) {
    this.#table = table;
  }

  async add(entries: Iterable<KeyEntry>): Promise<void> {
    for (const entry of entries) {
      if (this.#waitingBytes + bytesOf(entry) > IN_FLIGHT_BYTES) await this.flush();
      this.#waiting.push(entry);
      this.#waitingBytes += bytesOf(entry);
    }
  }

  async flush(): Promise<void> {
    const now = Date.now();
    const live = this.#waiting.filter((entry) => !hasExpired(entry, now));
    this.expired += this.#waiting.length - live.length;
    this.#waiting = [];
    this.#waitingBytes = 0;
    const writes = batchesOf(live).map(async (batch) => {
      await this.#table.batch(batch.map((entry) => putOf(entry, now)));
      this.written += batch.length;
    });
    // The count must be final when a failure is reported.
    await Promise.allSettled(writes);
    await Promise.all(writes);
  }
}

function bytesOf({ key, value }: KeyEntry): number {
  return Math.max(BATCH.bytes / BATCH.keys, key.length + value.length);
}

function batchesOf(entries: readonly KeyEntry[]): KeyEntry[][] {
  const batches: KeyEntry[][] = [];
  let room = 0;
  for (const entry of entries) {
    if (bytesOf(entry) > room) {
      batches.push([]);
      room = BATCH.bytes;
    }
    batches.at(-1)!.push(entry);
    room -= bytesOf(entry);
  }
  return batches;
}

function putOf({ key, value, expiresAt }: KeyEntry, now: number): TableOperation<Buffer, Buffer> {
  return { type: 'put', key, value, ttlMs: expiresAt === 0 ? undefined : Math.min(expiresAt - now, MAX_TTL_MS) };
}
