/**
 * The disk interface: everything the engine asks of a disk. Decisions (replay, checkpoint, recovery, truncation,
 * retention) are TypeScript above it; bytes are below it: in the native addon for real disks, in a JavaScript twin for
 * the simulator.
 *
 * Fault model. A write may be torn at any byte, and reordered with any other write, until a sync that covers it has
 * returned. A directory entry may be lost until its directory was synced. A failed write or sync is final: it latches
 * (`DISK_FAILED`), and nothing is retried, since the kernel marks pages clean after a failed sync.
 *
 * All paths are relative to the data directory, with '/' between parts. Cold-path calls return promises and wait for the
 * disk off the event loop; the hot path (`SegmentFile.append`, `Journal.append*`) is synchronous and never waits for the disk,
 * except that growing a segment calls fallocate.
 */

/** When the journal syncs what it was given. Order is one stream whatever the mode: a sync covers all that precedes it. */
export type FlushMode = 'sync' | 'async' | 'none';

export interface DirectoryEntry {
  readonly name: string;
  readonly isDirectory: boolean;
  /** `isFile` and `isDirectory` are both false for symbolic links, devices and the like. */
  readonly isFile: boolean;
}

export interface FreeSpace {
  /** Bytes available to this user. */
  readonly freeBytes: number;
  readonly totalBytes: number;
  /** The file system's block size. Files take whole blocks. */
  readonly blockBytes: number;
}

/** Mapped segments, and what holds them. */
export interface SegmentStats {
  /** Segments whose file is mapped, those that only views hold included. */
  readonly mappedSegments: number;
  /** Total size of the mapped files. */
  readonly mappedBytes: number;
  /** Open descriptors of segment files. */
  readonly openFiles: number;
  /** Mappings that were closed and that views still hold, or a buffer that was not collected yet. */
  readonly heldMappings: number;
  /** Bytes of removed files that are still mapped: used on the disk until the views are gone. */
  readonly pinnedDeletedBytes: number;
}

export interface WriteOptions {
  readonly unreferenced?: boolean;
  readonly syncLater?: boolean;
  readonly anew?: boolean;
}

export interface NewFile {
  readonly path: string;
  readonly bytes: Uint8Array;
}

/** One file per data directory that outlives the process but is not on the disk (volatile-file.ts). No call throws. */
export interface VolatileFile {
  /** Reads the file; undefined if it does not exist. */
  read(): Buffer | undefined;
  /** Creates the file at the first call after `remove`. A write that fails leaves the file empty. */
  write(position: number, bytes: Uint8Array): void;
  remove(): void;
}

/** A resource that a store can run out of. Each is reported as DISK_FULL, and passes without a restart. */
export type Shortage = 'space' | 'descriptors' | 'address-space';

export interface Disk {
  readonly volatileFile: VolatileFile;
  /** Entries of a directory, sorted by name; an empty list when it does not exist. */
  readDirectory(path: string): Promise<DirectoryEntry[]>;
  /** Called whenever a call on the disk or one of its segments finds no file descriptor or no address space. The disk's owner sets it. */
  onShortage?: ((shortage: Exclude<Shortage, 'space'>) => void) | undefined;
  /** Makes a directory and its missing parents, and syncs each parent. */
  makeDirectory(path: string): Promise<void>;
  /** Bytes of a file from `position`, at most `length` of them; undefined when the file does not exist. */
  readFile(path: string, position?: number, length?: number): Promise<Buffer | undefined>;
  /** Like `readFile`, but synchronous, for small files that are needed in the middle of an operation, such as an index at its first use. */
  readFileSync(path: string, position?: number, length?: number): Buffer | undefined;
  /** Size in bytes, undefined when the file does not exist. */
  fileSize(path: string): Promise<number | undefined>;
  /**
   * Durable replacement: temporary file, sync, rename, directory sync. With `keepPrevious` the old one stays as
   * `<path>.previous`.
   */
  replaceFile(path: string, bytes: Uint8Array, options?: { keepPrevious?: boolean }): Promise<void>;
  /** Like `replaceFile` for each file in order, but each directory is synced only once, at the end. */
  replaceFiles(files: readonly NewFile[]): Promise<void>;
  /**
   * Writes bytes into an existing or new file at `position` and syncs it; never used on mapped files.
   * - `unreferenced`: nothing relies on these bytes yet, so ENOSPC from the write is DISK_FULL, and may leave a partial write.
   *   Otherwise, and from the sync, ENOSPC is a failed write.
   * - `syncLater`: `syncFile` makes the bytes durable. Such calls on one file must not overlap.
   * - `anew`: an earlier process may have failed to write these bytes. The rest of their folio (folio-size.ts)
   *   may be dropped from the page cache, so it must be on disk or be written next.
   */
  writeFile(path: string, position: number, bytes: Uint8Array, options?: WriteOptions): Promise<void>;
  /** Shortens or extends a file that is not mapped, and syncs it. `syncLater` defers the sync, as in `writeFile`. */
  truncateFile(path: string, size: number, options?: { readonly syncLater?: boolean }): Promise<void>;
  /** Makes durable what a file holds; a missing one is no error. */
  syncFile(path: string): Promise<void>;
  /** Whether the range holds any non-zero byte. */
  hasBytes(path: string, position: number, length: number): Promise<boolean>;
  /** Renames and syncs the directories involved. */
  rename(from: string, to: string): Promise<void>;
  /** Gives a file a second name (a hard link), which must be free. Not synced. */
  link(existing: string, path: string): Promise<void>;
  /**
   * Removes files (not directories), then syncs each directory involved once. Missing files are no error. The space of a large
   * segment comes back over the next seconds, unless the disk is nearly full.
   */
  removeFiles(paths: readonly string[]): Promise<void>;
  /** Removes an empty directory, and syncs its parent. A missing one is no error. */
  removeDirectory(path: string): Promise<void>;
  syncDirectory(path: string): Promise<void>;
  freeSpace(): Promise<FreeSpace>;
  /**
   * Resizes a placeholder file to `bytes` of allocated space. Not synced.
   * @throws VarveError DISK_FULL: the file is removed
   */
  allocateFile(path: string, bytes: number): Promise<void>;
  /** Removes a placeholder file if it exists, without a sync. */
  dropFile(path: string): void;
  /**
   * Lets go of deleted files that only garbage still refers to. Costs a garbage collection; the space is free soon after.
   * @param how `incrementally` does not stop the process or discard compiled code, but is only a hint
   */
  reclaim(how?: 'at-once' | 'incrementally'): void;

  /** Creates a segment file (which must not exist) and maps it writable. Not synced: the journal covers its bytes. */
  createSegment(path: string, options: SegmentOptions): SegmentFile;
  /**
   * Opens an existing segment. In a writable one, appends continue at `size`. Bytes beyond that are trimmed before the file is mapped,
   * unless `keepTail` is set because a mapping of the file may still be held: a mapped file is never shortened. A read-only segment is
   * mapped at its full length.
   */
  openSegment(path: string, options: OpenSegmentOptions): SegmentFile;

  /** Statistics of the segments. This also works after `close`. */
  stats(): SegmentStats;

  /** Starts the journal thread. Once per open disk. */
  openJournal(options: JournalOptions): Journal;

  /** Releases the lock and stops the threads. Views that are still held stay valid. */
  close(): Promise<void>;
}

export interface SegmentOptions {
  /** Address space to reserve, in bytes: the largest the file may become. */
  readonly reserveBytes: number;
  /**
   * How appends reach the page cache: stored through a mapping, written by a system call each, or by whichever is cheaper
   * for its length. The bytes are the same; the first two are there to be measured. Default 'cheaper'.
   */
  readonly writer?: SegmentWriter;
}

export type SegmentWriter = 'mapped' | 'pwrite' | 'cheaper';

export interface OpenSegmentOptions extends SegmentOptions {
  readonly writable: boolean;
  /** The file's size; required for a writable segment. */
  readonly size?: number;
  readonly keepTail?: boolean;
}

export interface SegmentFile {
  readonly path: string;
  /** The number of bytes stored so far, which is where the next append lands. */
  readonly size: number;
  readonly reserveBytes: number;
  /**
   * True once a page of the file could not be read or written; whatever was read since may be zeros instead of data.
   * Check it after reading a view: then the read fails with DISK_FAILED.
   */
  readonly poisoned: boolean;
  /**
   * Copies source[start, end) to the end of the file. Growing in chunks is done here.
   * @returns the position of the first byte
   * @throws VarveError DISK_FULL (nothing changed), DISK_FAILED, CLOSED; INVARIANT_BROKEN beyond reserveBytes
   */
  append(source: Uint8Array, start: number, end: number): number;
  /**
   * A zero-copy view of [position, position + length). It stays valid for as long as it is held, whatever happens to the
   * segment. Writing to it kills the process: the pages are read-only. `isMapped` (mapped-buffers.ts) knows it.
   * @param mayCopy allows a copy where that is cheaper; a copy does not keep the file mapped
   */
  view(position: number, length: number, mayCopy?: boolean): Buffer;
  /** Whether the page cache holds these stored bytes. Absent where that cannot be asked. */
  isCached?(position: number, length: number): boolean;
  /**
   * Reads the pages of [position, position + length), which are stored, on a thread of its own; when it has resolved, views
   * of them do not wait for the disk. Look at `poisoned` afterwards: a page that cannot be read does not reject.
   * @throws VarveError CLOSED
   */
  touch(position: number, length: number): Promise<void>;
  /** Asks the background thread to allocate and touch this many bytes ahead of `size`. */
  prepare(bytes: number): void;
  /**
   * The segment has ended; an append is INVARIANT_BROKEN from now on. Gives the space that was allocated after `size` back, on
   * the background thread, as far as the file system can. The file stays as long as it is, so mappings of it are safe, and
   * everything that was ever stored stays. Nothing happens to a segment that was opened read-only, or with `keepTail`.
   */
  releaseTail(): Promise<void>;
  /** Makes what was stored before this call durable, on the background thread. */
  sync(): Promise<void>;
  /** Drops the engine's reference; the mapping lives on while views do. Idempotent. */
  close(): void;
}

/** The log that a journal record belongs to. `registerLog` maps it to a number. */
export interface LogIdentity {
  /** The topic's id, of 16 bytes. All zeros with partition 0 stands for the data directory itself. */
  readonly topicId: Uint8Array;
  readonly partition: number;
  /**
   * Whether the log's `sync` batches count as durable only when the journal knows of them: after a direct flush, once its durable mark is
   * on disk. Default false.
   */
  readonly awaitsMarks?: boolean;
}

export interface JournalOptions {
  /** Directory of the .wal files, which exists. */
  readonly path: string;
  /** The data directory's id, of 16 bytes, which seeds every checksum. */
  readonly directoryId: Uint8Array;
  /** Number of the first file to write: greater than any that exists. */
  readonly firstFileNumber: number;
  /**
   * LSN (a byte count over the whole history of the journal) of the first group to write, and the checksum of the group
   * before it (0 if none).
   */
  readonly startLsn: number;
  readonly previousChecksum: number;
  /** The size of one journal file, which is written with zeros once and then recycled. */
  readonly fileBytes: number;
  /** Largest group, unless one record alone is larger. */
  readonly maxGroupBytes: number;
  /** The time bound of flush=async: the oldest unsynced async record is synced after this long, unless `asyncMaxBytes` is reached first. */
  readonly asyncMaxMs: number;
  /**
   * The size bound of flush=async: async records are synced when this many bytes of them are pending, unless `asyncMaxMs` passes first.
   * The journal thread enforces both by its own clock.
   */
  readonly asyncMaxBytes: number;
  /**
   * Direct flush: once stored batches that somebody waits for (`sync`, `flush`) add up to this, logs with a large share of
   * them are synced in their segments instead of being copied into the journal (direct-flush.ts). 0: never.
   * `MEASURED`: when that is cheaper on this device (flush-policy.ts).
   */
  readonly directFlushBytes: number;
  /** The direct flush threshold for `async` batches that nobody waits for. `none` batches do not count, since they never cause an fsync. */
  readonly relaxedDirectFlushBytes: number;
  /** The durable mark of a direct flush is on disk after this time at the latest, even if nothing else is written. */
  readonly directMarkMaxMs: number;
  /** Names of .wal files that are free to be recycled from the start. */
  readonly spareFiles: readonly string[];
  /** If set, an idle journal of replicas starts its fsync at the end of the event loop's turn, not at the first append. */
  readonly nextTurn?: (task: () => void) => void;
  /**
   * Called once per group commit, on the event loop: every ticket ≤ `durableTicket` is on disk. `directBytes`: how many
   * of all bytes so far are in no journal file, because their segments were synced.
   */
  readonly onDurable: (durableTicket: number, directBytes: number) => void;
  /** Called once, when a write or sync failed. Nothing becomes durable afterwards. */
  readonly onFailure: (error: Error) => void;
  /** Called whenever the space for the next file has changed. */
  readonly onSpace?: (space: JournalSpace) => void;
}

/**
 * Whether there is space for the journal's next file. `lacking`: preallocation failed, and is retried several times a second.
 * `waiting`: the journal is stalled; what is pending becomes durable when there is space. `no-descriptor`: either of these,
 * because the file cannot be opened.
 */
export type JournalSpace = 'enough' | 'lacking' | 'waiting' | 'no-descriptor';

/**
 * One ordered stream of records for a whole data directory. Each call that submits a record takes the next ticket:
 * 1, 2, 3 … `onDurable(t)` means that all records up to ticket t, of whatever log, are durable.
 * native/src/journal/journal_format.h draws the bytes.
 */
export interface Journal {
  /**
   * Resolves when the header of the first file is on disk: from then on that file can only be missing if something took it
   * away. Rejects when the journal fails or ends before.
   */
  readonly started: Promise<void>;
  registerLog(identity: LogIdentity): number;
  /**
   * Queues bytes that are already stored in `segment` at [position, position + length): the journal thread reads them
   * from the mapping. `lastOffset` is the offset of the last record in them.
   */
  appendStored(
    log: number,
    segment: SegmentFile,
    segmentBaseOffset: number,
    position: number,
    length: number,
    lastOffset: number,
    epoch: number,
    generation: number,
    hwFloor: number,
    mode: FlushMode,
  ): number;
  /** Queues a small record (hard state, truncation, …): `payload` is copied. */
  append(
    log: number,
    type: number,
    generation: number,
    epoch: number,
    payload: Uint8Array,
    mode: FlushMode,
    hwFloor?: number,
  ): number;
  /** Syncs everything submitted so far, whatever its mode; resolves when it is durable. */
  flush(): Promise<void>;
  /** Ticket of the last submitted record; 0 before the first. */
  readonly lastTicket: number;
  /** Hands a file, whose records are all covered by a durable checkpoint, back for recycling. Never the current one. */
  recycle(fileNumber: number): void;
  /**
   * Number of the last file that a sync has covered, or of the first one: files below it only change by recycling, and once
   * `started` has resolved, its own header is on disk.
   */
  readonly currentFileNumber: number;
  stats(): JournalStats;
  /**
   * Called before closing: a full disk now fails the journal with DISK_FULL instead of stalling it. Records that fit are still
   * synced.
   */
  stopWaiting(): void;
  /** Writes and syncs what is pending, then stops the thread. */
  close(): Promise<void>;
}

/** Counters since the journal was opened. Times are milliseconds. */
export interface JournalStats {
  /** Syncs by the journal's thread: one fdatasync per group that asked for it, and those of segments (msync). */
  readonly syncs: number;
  /** The segment syncs among `syncs`: at least one per direct flush. */
  readonly directSyncs: number;
  readonly directFlushes: number;
  /** Bytes that direct flushes made durable; they are in no journal file. */
  readonly directBytes: number;
  readonly records: number;
  /** Bytes of batches and payloads accepted. */
  readonly payloadBytes: number;
  /** Bytes written to journal files, headers and padding included. */
  readonly writtenBytes: number;
  readonly pendingBytes: number;
  /** Counts of fdatasync latencies: bucket i counts those < 2^i × 16 µs; the last one counts the rest. */
  readonly syncLatencyBuckets: readonly number[];
  readonly syncMsTotal: number;
  readonly fileRolls: number;
}
