/**
 * The changes that a traced program made to its data directory, each with the time at which a sync made it durable. No change is ever
 * settled, so that an image can be built for any moment. An `Inode` stands for a file's identity here, and holds its first state.
 *
 *   fsync of a file          covers its bytes, its size and its attributes, but not its name
 *   fdatasync, msync         cover its bytes and its size
 *   a synchronous write      covers its own pages and the file's truncations, once it returns
 *   a sync of a directory    covers its entries
 *   sync, syncfs             cover everything
 *
 * Where systems differ, the model takes the program's side: a rename between two directories is atomic, and a sync of either makes it
 * durable. test/torture/kernel holds these rules against real power cuts.
 */
import { basename, dirname, join } from 'node:path';
import { type DataChange, PAGE_BYTES, sizeAfter } from '../images/disk-model.js';
import type { Image, Inode } from './data-directory.js';
import { blocksOf, FileContent } from './file-content.js';
import type { SystemCall } from './system-calls.js';

export type Range = readonly [start: number, end: number];
export type Attributes = Partial<Pick<Inode, 'mode' | 'mtimeMs'>>;
type Entry = readonly [path: string, inode?: Inode | undefined];
type Listing = Map<string, Inode | undefined>;

/** A change or a sync. */
export interface Operation {
  /** The operation as a report names it. The first word is its kind. */
  readonly text: string;
  /** The file that it concerns; for a rename or link, the new name. */
  readonly path: string;
  /** When a change took effect, or a sync returned. */
  readonly atMs: number;
  /** Absent for a store through a mapping. */
  readonly call?: SystemCall;
}

/** It has either `data`, `attributes` or `entries`. */
export interface Change extends Operation {
  readonly disk: TracedDisk;
  /** When a sync that covers the change returned; Infinity if none did. */
  durableMs: number;
  /** When a sync that covers the change failed; Infinity if none did. */
  failedMs: number;
  /** The file, or the one or two directories, that changed. */
  readonly inodes: readonly Inode[];
  readonly data?: DataChange;
  readonly attributes?: Attributes;
  readonly entries?: readonly { readonly directory: Inode; readonly name: string; readonly inode: Inode | undefined }[];
  readonly sizeBefore?: number;
  /** Whether the program had later pages of the file written back first, by sync_file_range. */
  isOvertaken?: boolean;
  readonly isAppend?: boolean;
  /** Whether a write is the first to one of its pages, and so needs space. */
  readonly allocates?: boolean;
  /** The file or directory that got a name. */
  readonly named?: Inode | undefined;
  /** The file or directory that a deletion or rename removed. */
  readonly removed?: Inode | undefined;
}

export interface Sync extends Operation {
  readonly call: SystemCall;
  /** Undefined for a sync of everything, or of something outside the data directory. */
  readonly inode: Inode | undefined;
  /** When the process that made the call ended; Infinity if it did not. */
  readonly process: { readonly endMs: number };
}

export interface RefusedWrite {
  readonly call: SystemCall;
  readonly inode: Inode;
  readonly position: number;
  /** All that the call was to store. It is empty for an allocation. */
  readonly bytes: Buffer;
}

/** The time for which a file was open for writing, through one description and its duplicates. */
export interface Writer {
  readonly inode: Inode;
  readonly isAppending: boolean;
  readonly openedMs: number;
  /** Infinity if the trace ends first. */
  closedMs: number;
}

export function overlaps({ data }: Change, [start, end]: Range): boolean {
  return data?.do === 'write' && data.position < end && data.position + data.length > start;
}

/** An inode as the running program sees it. */
interface Current {
  readonly changes: Change[];
  pending: Change[];
  size: number;
  readonly writtenPages: Set<number>;
  readonly listing: Listing;
}

export class TracedDisk {
  readonly node: number;
  /** The whole trace. */
  calls: readonly SystemCall[] = [];
  /** The path of the data directory in those calls. */
  root = '';
  readonly changes: Change[] = [];
  /** Every sync and synchronous write, including those outside the data directory. */
  readonly syncs: Sync[] = [];
  /** Why no image can be built from the trace. */
  whyIncomplete: string | undefined;
  /** The files that the program can change through a mapping, with their paths. */
  readonly mapped = new Map<Inode, string>();
  /** The times at which the durable content of a mapped file is unknown (mapped-files.ts). */
  readonly unseen: (readonly [fromMs: number, toMs: number])[] = [];
  /** The calls that needed space in a data file. */
  readonly writes: { readonly call: SystemCall; readonly path: string }[] = [];
  /** The writes that failed, or stored only a part. */
  readonly refused: RefusedWrite[] = [];
  readonly writers: Writer[] = [];
  /** The paths outside the data directory that were opened for writing, or given to a file. */
  readonly writtenOutside = new Set<string>();
  /** The renames and links into the data directory that failed, since their source is on another mount. */
  readonly crossings: { readonly from: string; readonly to: string }[] = [];
  /** What a node of a failover had to do from each time on; no name for its ordinary work. */
  readonly phases: { readonly name: string | undefined; readonly fromMs: number }[] = [];
  /** The paths that were created as mkstemp does it, and then renamed or linked. */
  readonly temporaries = new Set<string>();
  readsBootId = false;
  /** Whether the program asked for io_uring or Linux AIO. */
  wasDenied = false;
  hasThreads = false;
  static readonly #ROOT: Inode = { kind: 'directory', mode: 0o700, mtimeMs: 0, content: FileContent.EMPTY };
  readonly #base: Image;
  readonly #baseListings = new Map<Inode, Listing>();
  readonly #current = new Map<Inode, Current>();

  /** @param base the data directory before the trace, which counts as durable */
  constructor(node: number, base: Image) {
    this.node = node;
    this.#base = base;
    for (const [path, inode] of base) {
      const directory = base.get(dirname(path)) ?? TracedDisk.#ROOT;
      this.#baseListings.set(directory, (this.#baseListings.get(directory) ?? new Map()).set(basename(path), inode));
    }
  }

  /** The changes and the syncs in their order. */
  get operations(): (Change | Sync)[] {
    return [...this.changes, ...this.syncs].sort((a, b) => a.atMs - b.atMs);
  }

  /** A copy of the disk as a kill at this moment leaves it. What was not durable stays so, until the next process syncs it. */
  killedAt(cutMs: number): TracedDisk {
    const disk = new TracedDisk(this.node, this.#base);
    for (const change of this.changes.filter(({ atMs }) => atMs <= cutMs)) {
      const copy = disk.#add(change);
      if (change.durableMs <= cutMs) copy.durableMs = change.durableMs;
    }
    for (const path of this.temporaries) disk.temporaries.add(path);
    disk.syncs.push(...this.syncs.filter(({ atMs }) => atMs <= cutMs));
    return disk;
  }

  /** What the program sees at a path, which is relative to the data directory. Symbolic links are not followed. */
  find(path: string): Inode | undefined {
    if (path === '.') return TracedDisk.#ROOT;
    const parent = this.find(dirname(path));
    return parent && this.#currentOf(parent).listing.get(basename(path));
  }

  changesOf(inode: Inode): readonly Change[] {
    return this.#currentOf(inode).changes;
  }

  sizeOf(file: Inode): number {
    return this.#currentOf(file).size;
  }

  contentOf(file: Inode, beforeMs = Infinity): FileContent {
    return file.content.after(this.changesOf(file).flatMap(({ data, atMs }) => (data && atMs < beforeMs ? data : [])));
  }

  /**
   * Builds the data directory from some of the changes.
   * @param partsOf gives what is left of a change's data, or undefined if the change is lost
   */
  image(partsOf: (change: Change) => DataChange[] | undefined = ({ data }) => (data ? [data] : [])): Image {
    const image = new Map<string, Inode>();
    const built = new Map<Inode, Inode>();
    const visit = (path: string, inode: Inode): void => {
      const kept = this.changesOf(inode).filter(partsOf);
      if (!built.has(inode)) {
        const result = { ...inode, content: inode.content.after(kept.flatMap((change) => partsOf(change)!)) };
        for (const { attributes, atMs } of kept) Object.assign(result, attributes ?? { mtimeMs: atMs });
        built.set(inode, result);
      }
      if (path !== '') image.set(path, built.get(inode)!);
      const listing = new Map(this.#baseListings.get(inode));
      for (const entry of kept.flatMap(({ entries }) => entries ?? [])) {
        if (entry.directory === inode) listing.set(entry.name, entry.inode);
      }
      for (const [name, child] of listing) if (child) visit(join(path, name), child);
    };
    visit('', TracedDisk.#ROOT);
    return image;
  }

  changeData(operation: Operation, file: Inode, data: DataChange): void {
    const { size, writtenPages } = this.#currentOf(file);
    if (data.do === 'write' ? data.length === 0 : sizeAfter(size, data) === size) return;
    const isHole = (at: number): boolean =>
      !writtenPages.has(at) && (at >= size || !file.content.bytes(at, at + PAGE_BYTES).some(Boolean));
    const allocates = pagesOf(data).some(isHole);
    this.#add({
      ...operation,
      inodes: [file],
      data,
      sizeBefore: size,
      isAppend: sizeAfter(size, data) > size,
      allocates,
    });
  }

  /** Widens a write to whole pages if unsynced writes have changed or extended those, since the kernel writes no less than a page. */
  withDirtyNeighbors(file: Inode, data: DataChange): DataChange {
    const pages = pagesOf(data);
    const range = [pages[0]!, pages.at(-1)! + PAGE_BYTES] as const;
    if (
      !this.#currentOf(file).pending.some((one) => one.durableMs === Infinity && (one.isAppend || overlaps(one, range)))
    )
      return data;
    const bytes = this.contentOf(file)
      .after([data])
      .bytes(...range);
    return { do: 'write', position: range[0], length: bytes.length, bytes };
  }

  changeAttributes(operation: Operation, inode: Inode, attributes: Attributes): void {
    this.#add({ ...operation, inodes: [inode], attributes });
  }

  /** Atomically gives each path its inode, or removes the path if it has none. */
  changeNames(operation: Operation, ...paths: Entry[]): void {
    if (paths.some(([path]) => this.find(dirname(path))?.kind !== 'directory')) {
      this.whyIncomplete ??= `the trace lacks the directory for the ${operation.text}`;
      return;
    }
    const entries = paths.map(([path, inode]) => ({
      directory: this.find(dirname(path))!,
      name: basename(path),
      inode,
    }));
    const inodes = [...new Set(entries.map(({ directory }) => directory))];
    const [path, named] = paths.at(-1)!;
    const isExchange = paths.length > 1 && paths.every(([, inode]) => inode);
    this.#add({ ...operation, inodes, entries, named, removed: isExchange ? undefined : this.find(path) });
  }

  /** Notes a writeback that begins within a file. It makes nothing durable. */
  writeBackFrom(file: Inode, position: number): void {
    const skipped = [0, position - (position % PAGE_BYTES)] as const;
    for (const change of this.#currentOf(file).pending) change.isOvertaken ||= overlaps(change, skipped);
  }

  /** Records the result of a sync of one inode, or of all. */
  sync(call: SystemCall, inode: Inode | undefined, covers: (change: Change) => boolean): void {
    for (const one of inode ? [inode] : this.#current.keys()) {
      const current = this.#currentOf(one);
      // A change stays pending while its sync runs, since another sync may overtake that one.
      current.pending = current.pending.filter(({ durableMs }) => durableMs > call.beginMs);
      for (const change of current.pending) {
        if (!covers(change) || change.durableMs <= call.endMs) continue;
        // A failed sync of a directory counts as done: many file systems refuse the call, so programs ignore its result.
        if (call.result >= 0 || one.kind === 'directory') {
          change.durableMs = call.endMs;
          for (const other of change.inodes)
            if (other !== one) this.sync(call, other, ({ atMs }) => atMs <= change.atMs);
        } else if (/EIO|ENOSPC/.test(call.resultText) && !this.mapped.has(one)) {
          // A mapped page is exempt, since a store of the same bytes makes it dirty again, unseen.
          change.failedMs = Math.min(change.failedMs, call.endMs);
        }
      }
    }
  }

  #currentOf(inode: Inode): Current {
    if (!this.#current.has(inode)) {
      const listing = new Map(this.#baseListings.get(inode));
      this.#current.set(inode, {
        changes: [],
        pending: [],
        size: inode.content.size,
        writtenPages: new Set(),
        listing,
      });
    }
    return this.#current.get(inode)!;
  }

  #add(fields: Omit<Change, 'disk' | 'durableMs' | 'failedMs'>): Change {
    const change = { ...fields, disk: this, durableMs: Infinity, failedMs: Infinity };
    const { inodes, entries = [], data } = change;
    this.changes.push(change);
    for (const { directory, name, inode } of entries) this.#currentOf(directory).listing.set(name, inode);
    for (const current of inodes.map((inode) => this.#currentOf(inode))) {
      current.changes.push(change);
      current.pending.push(change);
      if (data === undefined) continue;
      current.size = sizeAfter(current.size, data);
      for (const at of pagesOf(data)) current.writtenPages.add(at);
      if (data.do !== 'truncate') continue;
      for (const at of current.writtenPages) if (at >= data.size) current.writtenPages.delete(at);
    }
    return change;
  }
}

/** The pages in which a change stores bytes. */
export function pagesOf(data: DataChange | undefined): number[] {
  return data?.do === 'write' && data.bytes
    ? [...blocksOf(data.position, data.position + data.length, PAGE_BYTES)]
    : [];
}
