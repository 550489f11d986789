/**
 * The aborted transactions of one log. Those below the newest snapshot are in `.txnindex` files, one per segment, loaded on
 * demand. Later ones stay in memory until the next snapshot.
 *
 * A file holds only committed history, since snapshots lie at or below the high watermark. So no truncation affects it, and its
 * name needs no generation. The snapshot stores each file's entry count and checksum; a missing or mismatched file is rebuilt
 * from the batches.
 *
 * Invariant: entries are written before the snapshot that refers to them.
 */
import { crc32c } from '../../disk/addon.js';
import type { Disk } from '../../disk/disk.js';
import {
  type AbortedTransaction,
  decodeTxnIndex,
  encodeTxnIndex,
  TXN_INDEX_ENTRY_BYTES,
} from '../../index/txn-index.js';
import { baseOffsetAt, hasProducerAt } from '../../record/record-batch.js';
import type { SegmentList } from '../../segment/segment-list.js';
import { txnIndexFileName } from '../../segment/file-names.js';
import { replayBatches } from './batch-replay.js';
import type { TxnFile } from './producer-snapshot.js';
import type { ProducerMemory } from './producer-memory.js';
import { ProducerState } from './producer-state.js';
import type { TxnIndexCache } from './txn-index-cache.js';

const REBUILD_ATTEMPTS = 3;

export interface TxnFilesWork {
  /** The `.txnindex` files that the producer snapshot will list. */
  readonly files: readonly TxnFile[];
  readonly writes: readonly TxnFileWrite[];
  /** The files will cover the abort markers below this offset. */
  readonly offset: number;
}

interface TxnFileWrite {
  readonly base: number;
  readonly position: number;
  readonly bytes: Buffer;
}

interface AbortedContext {
  readonly disk: Disk;
  readonly directory: string;
  readonly segments: SegmentList;
  readonly memory: ProducerMemory;
}

export class AbortedTransactions {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #segments: SegmentList;
  /** The `.txnindex` files, sorted by segment base. The list is replaced as a whole, so that a reader keeps the one it began with. */
  #files: readonly TxnFile[];
  /** Aborted transactions with markers below this offset are in the `.txnindex` files. */
  #filed: number;
  /** Aborted transactions that are not yet in a `.txnindex` file, in marker order. */
  #recent: AbortedTransaction[] = [];
  readonly #loaded: TxnIndexCache;
  /** The new contents of pruned or rebuilt `.txnindex` files, by segment base. They are written with the next producer snapshot. */
  readonly #repaired = new Map<number, readonly AbortedTransaction[]>();

  /** @param offset the offset of the snapshot that names the files */
  constructor({ disk, directory, segments, memory }: AbortedContext, offset: number, files: readonly TxnFile[]) {
    this.#disk = disk;
    this.#loaded = memory.txnIndexes;
    this.#directory = directory;
    this.#segments = segments;
    this.#filed = offset;
    this.#files = files;
  }

  get isEmpty(): boolean {
    return this.#recent.length === 0 && this.#files.length === 0;
  }

  get hasRepairs(): boolean {
    return this.#repaired.size > 0;
  }

  get paths(): string[] {
    return this.#files.map(({ base }) => this.#path(base));
  }

  add(transaction: AbortedTransaction): void {
    this.#recent.push(transaction);
  }

  truncate(offset: number): void {
    const recent = this.#recent;
    while (recent.length > 0 && recent.at(-1)!.lastOffset >= offset) recent.pop();
  }

  /** Aborted transactions with records in [from, to), by first offset. `to` must not exceed the last stable offset. */
  async between(from: number, to: number): Promise<AbortedTransaction[]> {
    const found: AbortedTransaction[] = [];
    // Collect the in-memory entries first: a snapshot may move them into a file while the files are being read.
    const recent: AbortedTransaction[] = [];
    collect(this.#recent, from, to, recent);
    const files = this.#files;
    let first = files.length - 1;
    while (first > 0 && files[first]!.base > from) first--;
    // A read that starts after the range covered by the `.txnindex` files needs none of them.
    let done = from >= this.#filed;
    for (let i = Math.max(first, 0); i < files.length && !done; i++) {
      done = collect(await this.#entriesOf(files[i]!), from, to, found);
    }
    return [...found, ...recent].sort((a, b) => a.firstOffset - b.firstOffset);
  }

  /** Returns the writes needed for a snapshot at `offset`. */
  capture(offset: number): TxnFilesWork {
    const files = new Map(this.#files.map((file) => [file.base, file]));
    const fresh = new Map<number, AbortedTransaction[]>();
    for (const base of this.#repaired.keys()) fresh.set(base, []);
    for (const entry of this.#recent) {
      if (entry.lastOffset >= offset) break;
      const holder = this.#segments.all[this.#segments.indexOf(entry.lastOffset)]!;
      // After compaction has merged segments, keep appending to the latest file, so that files stay in marker order.
      const base = Math.max(holder.base, this.#files.at(-1)?.base ?? 0);
      const group = fresh.get(base);
      if (group === undefined) fresh.set(base, [entry]);
      else group.push(entry);
    }
    const writes: TxnFileWrite[] = [];
    for (const [base, entries] of fresh) {
      const repaired = this.#repaired.get(base);
      const { count, crc } = repaired === undefined ? (files.get(base) ?? NOTHING) : NOTHING;
      const bytes = encodeTxnIndex([...(repaired ?? []), ...entries]);
      const added = bytes.length / TXN_INDEX_ENTRY_BYTES;
      files.set(base, { base, count: count + added, crc: crc32c(bytes, 0, bytes.length, crc) });
      writes.push({ base, position: count * TXN_INDEX_ENTRY_BYTES, bytes });
    }
    return { files: [...files.values()].sort((a, b) => a.base - b.base), writes, offset };
  }

  /** Writes the `.txnindex` files durably. They take effect once a producer snapshot lists them. */
  async write({ writes }: TxnFilesWork): Promise<void> {
    for (const { base, position, bytes } of writes) {
      await this.#disk.writeFile(this.#path(base), position, bytes, { unreferenced: true });
    }
    if (writes.length > 0) await this.#disk.syncDirectory(this.#directory);
  }

  /** Called when the snapshot that lists the files is durable. */
  written({ files, writes, offset }: TxnFilesWork): void {
    for (const { base } of writes) this.#repaired.delete(base);
    const current = new Set(files);
    for (const file of this.#files) if (!current.has(file)) this.#loaded.delete(file);
    this.#files = files;
    this.#filed = offset;
    this.#recent = this.#recent.filter(({ lastOffset }) => lastOffset >= offset);
  }

  /** Forgets the `.txnindex` files of the deleted segments below `base`. @returns their paths */
  removeBelow(base: number): string[] {
    const removed = this.#files.filter((file) => file.base < base);
    if (removed.length === 0) return [];
    this.#files = this.#files.filter((file) => file.base >= base);
    for (const file of removed) {
      this.#loaded.delete(file);
      this.#repaired.delete(file.base);
    }
    return removed.map((file) => this.#path(file.base));
  }

  /**
   * Forgets the aborted transactions whose markers were in [from, to) and are not in `kept`. Reads are correct without
   * this.
   * @returns the paths of the files that have no entries left
   */
  async prune(from: number, to: number, kept: ReadonlySet<number>): Promise<string[]> {
    const stays = ({ lastOffset }: AbortedTransaction): boolean =>
      lastOffset < from || lastOffset >= to || kept.has(lastOffset);
    this.#recent = this.#recent.filter(stays);
    const paths: string[] = [];
    for (const file of this.#files.filter(({ base }, i, all) => base < to && (all[i + 1]?.base ?? to) > from)) {
      const entries = await this.#entriesOf(file);
      const left = entries.filter(stays);
      if (left.length === entries.length && left.length > 0) continue;
      this.#loaded.delete(file);
      this.#repaired.delete(file.base);
      // Replace the object, so that a load in progress does not cache stale entries.
      this.#files = this.#files.flatMap((each) => (each !== file ? each : left.length > 0 ? { ...file } : []));
      if (left.length > 0) this.#repaired.set(file.base, left);
      else paths.push(this.#path(file.base));
    }
    return paths;
  }

  async #entriesOf(file: TxnFile): Promise<readonly AbortedTransaction[]> {
    const { base } = file;
    const known = this.#repaired.get(base) ?? this.#loaded.get(file);
    if (known !== undefined) return known;
    const stored = await this.#load(file);
    const entries = stored ?? (await this.#rebuild(base));
    // A snapshot or retention has replaced the file meanwhile, so do not cache the entries.
    if (!this.#files.includes(file)) return entries;
    if (stored === undefined) this.#repaired.set(base, entries);
    else this.#loaded.set(file, entries);
    return entries;
  }

  async #load({ base, count, crc }: TxnFile): Promise<AbortedTransaction[] | undefined> {
    const length = count * TXN_INDEX_ENTRY_BYTES;
    const bytes = await this.#disk.readFile(this.#path(base), 0, length);
    if (bytes?.length !== length || crc32c(bytes, 0, length) !== crc) return undefined;
    return decodeTxnIndex(bytes);
  }

  /** Rebuilds a file's entries from the markers between `base` and the next file or segment. */
  async #rebuild(base: number): Promise<AbortedTransaction[]> {
    for (let attempt = 1; ; attempt++) {
      const { entries, isWhole } = await this.#replay(base);
      // Retry an incomplete replay, since compaction may have replaced a segment file before it was read.
      if (isWhole || attempt === REBUILD_ATTEMPTS) return entries;
    }
  }

  async #replay(base: number): Promise<{ readonly entries: AbortedTransaction[]; readonly isWhole: boolean }> {
    const segments = [...this.#segments.all];
    const bases = [...segments, ...this.#files].map((each) => each.base).filter((each) => each > base);
    const end = bases.reduce((lowest, each) => Math.min(lowest, each), this.#filed);
    const producers = new ProducerState(0);
    const entries: AbortedTransaction[] = [];
    const isWhole = await replayBatches(this.#disk, segments, segments[0]!.base, end, (bytes, position) => {
      if (!hasProducerAt(bytes, position)) return;
      const aborted = producers.apply(bytes, position);
      if (aborted !== undefined && aborted.lastOffset >= base) entries.push(aborted);
      producers.commit(baseOffsetAt(bytes, position) + 1);
    });
    return { entries, isWhole };
  }

  #path(base: number): string {
    return `${this.#directory}/${txnIndexFileName(base)}`;
  }
}

const NOTHING = { count: 0, crc: 0 };

/** Adds the entries with records in [from, to). @returns true if no later entry can match */
function collect(
  entries: readonly AbortedTransaction[],
  from: number,
  to: number,
  found: AbortedTransaction[],
): boolean {
  // Entries are in the order of their markers.
  let low = 0;
  for (let high = entries.length; low < high; ) {
    const middle = (low + high) >>> 1;
    if (entries[middle]!.lastOffset < from) low = middle + 1;
    else high = middle;
  }
  for (let i = low; i < entries.length; i++) {
    const entry = entries[i]!;
    if (entry.firstOffset < to) found.push(entry);
    if (entry.lastStableOffset >= to) return true;
  }
  return false;
}
