/**
 * The storage engine's interface to a disk. The logic above it (replay, checkpoints, recovery, truncation, retention) is TypeScript.
 * The I/O below it is done by the native addon or node:fs for real disks, and in memory for the simulator.
 *
 * Fault model. A write may be torn at any byte, and reordered with any other write, until a sync that covers it has
 * returned. A directory entry may be lost until its directory was synced. A failed write or sync fails the store permanently
 * (`DISK_FAILED`), and nothing is retried, since the kernel marks pages clean after a failed sync.
 *
 * All paths are relative to the data directory, with '/' between parts. Cold-path calls return promises and wait for the
 * disk off the event loop; the hot path (`SegmentFile.append`, `Journal.append*`) is synchronous and never waits for the disk,
 * except that growing a segment calls fallocate.
 */

/** When the journal syncs a record. All modes share one ordered stream, so a sync covers everything before it. */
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
  /** Free bytes beyond those, which the file system keeps for root or for itself. Only an allocation shows whether this process gets them. */
  readonly privilegedBytes: number;
  readonly totalBytes: number;
  /** The file system's block size. Files take whole blocks. */
  readonly blockBytes: number;
}

/** Statistics of mapped segments and the resources that they hold. */
export interface SegmentStats {
  /** Segments whose file is mapped, including closed ones that views keep mapped. */
  readonly mappedSegments: number;
  /** Total size of the mapped files. */
  readonly mappedBytes: number;
  /** Open descriptors of segment files. */
  readonly openFiles: number;
  /** Mappings of closed segments that are kept alive by views, or by buffers not yet garbage collected. */
  readonly heldMappings: number;
  /** Bytes of deleted files that are still mapped. They occupy disk space until their views are gone. */
  readonly pinnedDeletedBytes: number;
}

export interface WriteOptions {
  readonly unreferenced?: boolean;
  readonly syncLater?: boolean;
  readonly anew?: boolean;
  readonly isOptional?: boolean;
}

export interface NewFile {
  readonly path: string;
  readonly bytes: Uint8Array;
}

/** A data directory's file in shared memory (volatile-file.ts), which outlives the process. No call throws. */
export interface VolatileFile {
  /** Reads the file; undefined if it does not exist. */
  read(): Buffer | undefined;
  /** Writes bytes, creating the file on the first call after `remove`. A failed write leaves the file empty. */
  write(position: number, bytes: Uint8Array): void;
  remove(): void;
}

/** A resource that a store can run out of. Each shortage is reported as DISK_FULL, and can end without a restart. */
export type Shortage = 'space' | 'descriptors' | 'address-space';

export interface Disk {
  readonly volatileFile: VolatileFile;
  /** Entries of a directory, sorted by name; an empty list when it does not exist. */
  readDirectory(path: string): Promise<DirectoryEntry[]>;
  /** Set by the disk's owner. Called when a disk or segment operation runs out of descriptors or address space. */
  onShortage?: ((shortage: Exclude<Shortage, 'space'>) => void) | undefined;
  /**
   * A hook of the store's space allocator, which repeats a call that finds the disk full after freeing reserved space for it. It wraps
   * each system call that creates, writes or renames a file, except those of segments and the journal.
   * @param callNow a synchronous form of the call, which leaves other programs less time to take the freed space
   */
  lender?: (<T>(call: () => Promise<T>, bytes: number, callNow?: () => T | Promise<T>) => Promise<T>) | undefined;
  /** Makes a directory and its missing parents, and syncs each parent. */
  makeDirectory(path: string): Promise<void>;
  /** Bytes of a file from `position`, at most `length` of them; undefined when the file does not exist. */
  readFile(path: string, position?: number, length?: number): Promise<Buffer | undefined>;
  /** Like `readFile`, but synchronous, for small files that are needed in the middle of an operation, such as an index at its first use. */
  readFileSync(path: string, position?: number, length?: number): Buffer | undefined;
  /** Size in bytes, undefined when the file does not exist. */
  fileSize(path: string): Promise<number | undefined>;
  /**
   * Replaces a file atomically and durably: temporary file, sync, rename, directory sync. With `keepPrevious`, the old
   * file is kept as `<path>.previous`.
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
   * - `isOptional`: the write can wait for free space, and does not go to `lender`.
   */
  writeFile(path: string, position: number, bytes: Uint8Array, options?: WriteOptions): Promise<void>;
  /** Shortens or extends a file that is not mapped, and syncs it. `syncLater` defers the sync, as in `writeFile`. */
  truncateFile(path: string, size: number, options?: { readonly syncLater?: boolean }): Promise<void>;
  /** Fsyncs a file. A missing file is not an error. */
  syncFile(path: string): Promise<void>;
  /** Whether the range holds any non-zero byte. */
  hasBytes(path: string, position: number, length: number): Promise<boolean>;
  /** Renames and syncs the directories involved. */
  rename(from: string, to: string): Promise<void>;
  /** Creates a hard link at `path`, which must not exist. Not synced. */
  link(existing: string, path: string): Promise<void>;
  /**
   * Removes files, then syncs each directory involved once. Missing files and directories are skipped. The space of a large
   * segment comes back over the next seconds, unless the disk is nearly full.
   */
  removeFiles(paths: readonly string[]): Promise<void>;
  /** Removes an empty directory, and syncs its parent. A missing directory is not an error. */
  removeDirectory(path: string): Promise<void>;
  syncDirectory(path: string): Promise<void>;
  freeSpace(): Promise<FreeSpace>;
  /** Whether the file system says that it has free bytes but no free inodes. This explains an ENOSPC. Never throws. */
  lacksInodes(): boolean;
  /**
   * Resizes a placeholder file to `bytes` of allocated space. The addon syncs it.
   * @throws VarveError DISK_FULL: the file keeps the space that it had
   */
  allocateFile(path: string, bytes: number): Promise<void>;
  /** Like `allocateFile`, but synchronous and not synced, for space that an append must have before it is accepted. */
  allocateFileSync(path: string, bytes: number): void;
  /** Removes a placeholder file if it exists, without a sync. */
  dropFile(path: string): void;
  /**
   * Shortens a placeholder file, without a sync. The space is free when the call returns.
   * @throws VarveError DISK_FULL if there is no file descriptor
   */
  shrinkFile(path: string, bytes: number): void;
  /**
   * Runs a garbage collection to unmap deleted files that only unreachable views refer to. The space is freed soon
   * after.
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
   * How appends reach the page cache: through a mapping, by a system call each, or by whichever is cheaper for the
   * append's length. The result is the same; the first two exist for benchmarks. Default 'cheaper'.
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
   * True once a page of the file could not be read or written; later reads may return zeros instead of data. Check it
   * after reading a view, and fail the read with DISK_FAILED if it is set.
   */
  readonly poisoned: boolean;
  /**
   * Copies source[start, end) to the end of the file. Growing in chunks is done here.
   * @returns the position of the first byte
   * @throws VarveError DISK_FULL (nothing changed), DISK_FAILED, CLOSED; INVARIANT_BROKEN beyond reserveBytes
   */
  append(source: Uint8Array, start: number, end: number): number;
  /**
   * A zero-copy view of [position, position + length). It stays valid while held, whatever happens to the segment. The
   * pages are read-only, so a write kills the process. `isMapped` (mapped-buffers.ts) recognizes such views.
   * @param mayCopy allows a copy where that is cheaper; a copy does not keep the file mapped
   */
  view(position: number, length: number, mayCopy?: boolean): Buffer;
  /** Whether the page cache holds this range of the segment. Absent if the backend cannot tell. */
  isCached?(position: number, length: number): boolean;
  /**
   * Loads a stored range into memory on a separate thread, so that views of it do not wait for the disk. An unreadable
   * page does not reject the promise, so check `poisoned` afterwards.
   * @param isExact turns the kernel's read-ahead off, if the backend can
   * @throws VarveError CLOSED
   */
  touch(position: number, length: number, isExact?: boolean): Promise<void>;
  /** Asks the background thread to preallocate and prefault this many bytes after `size`. */
  prepare(bytes: number): void;
  /**
   * Frees what was preallocated, except for the next 64 KiB and a tail that `keepTail` has kept. Unlike after `releaseTail`, appends
   * go on, and allocate it again.
   * @returns whether there was any
   */
  releaseAhead(): boolean;
  /**
   * Declares that this is a follower's copy. Until it has a reader, direct flushes drop all but its end from the page cache. Absent
   * if the backend cannot do that.
   */
  markStandby?(): void;
  /**
   * Frees the preallocated space after `size` on the background thread, if the file system can; later appends throw
   * INVARIANT_BROKEN. The file keeps its length and all stored bytes, so mappings stay safe. Does nothing for a segment
   * that was opened read-only or with `keepTail`.
   */
  releaseTail(): Promise<void>;
  /** Like `releaseTail`, for a write that needs the space now. */
  releaseTailSync(): void;
  /**
   * Makes what was stored before this call durable, off the event loop. Syncs take turns, and leave half of the disk's time to the journal.
   * @param isUrgent the sync runs beside others, without pauses
   */
  sync(isUrgent?: boolean): Promise<void>;
  /** Closes the segment. Its mapping stays alive as long as views of it exist. Idempotent. */
  close(): void;
}

/** The log that a journal record belongs to. `registerLog` maps it to a number. */
export interface LogIdentity {
  /** The topic's id, of 16 bytes. All zeros with partition 0 stands for the data directory itself. */
  readonly topicId: Uint8Array;
  readonly partition: number;
  /**
   * If true, the log's directly flushed `sync` batches count as durable only once their durable mark is synced in the
   * journal. Default false.
   */
  readonly awaitsMarks?: boolean;
}

export interface JournalOptions {
  /** The directory of the .wal files, which must exist. */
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
  /**
   * If this is less than `fileBytes`, files start at this size and follow `Journal.resize`. One may then be shorter than was asked for,
   * if the journal is waiting for it or the disk has no room for more.
   */
  readonly minFileBytes?: number;
  /** The size limit of a group (one journal write). A single larger record may exceed it. */
  readonly maxGroupBytes: number;
  /** The time bound of flush=async: the oldest unsynced async record is synced after this long, unless `asyncMaxBytes` is reached first. */
  readonly asyncMaxMs: number;
  /**
   * The size bound of flush=async: async records are synced when this many bytes of them are pending, unless `asyncMaxMs` passes first.
   * The journal thread enforces both by its own clock.
   */
  readonly asyncMaxBytes: number;
  /**
   * The direct flush threshold. Once this many bytes of batches have a waiting caller (`sync`, `flush`), logs with a
   * large share of them are synced in their segments instead of being copied into the journal (direct-flush.ts). 0:
   * never. `MEASURED`: whenever that is cheaper on this device (flush-policy.ts).
   */
  readonly directFlushBytes: number;
  /** The direct flush threshold for `async` batches that nobody waits for. `none` batches do not count, since they never cause an fsync. */
  readonly relaxedDirectFlushBytes: number;
  /** The longest delay before a direct flush's durable mark is synced, even if nothing else is written. */
  readonly directMarkMaxMs: number;
  /** Names of existing .wal files that may be recycled immediately. */
  readonly spareFiles: readonly string[];
  /** Set for replicas: an idle journal then starts its fsync after the event-loop turn, not at the first append. */
  readonly nextTurn?: (task: () => void) => void;
  /**
   * Called once per group commit, on the event loop: every ticket ≤ `durableTicket` is on disk. `directBytes` is the
   * running total of bytes that were synced in their segments instead of being journalled.
   */
  readonly onDurable: (durableTicket: number, directBytes: number) => void;
  /** Called once, when a write or sync failed. Nothing becomes durable afterwards. */
  readonly onFailure: (error: Error) => void;
  /** Called whenever the availability of disk space for the next journal file changes. */
  readonly onSpace?: (space: JournalSpace) => void;
}

/**
 * Whether there is space for the journal's next file. `lacking`: preallocation failed, and is retried several times a second.
 * `waiting`: the journal is stalled; what is pending becomes durable when there is space. `no-descriptor`: the file cannot be
 * opened, so the journal lengthens its current one meanwhile. `lengthened`: there is no space or no inode for the file, and the journal
 * has lengthened its current one.
 */
export type JournalSpace = 'enough' | 'lacking' | 'waiting' | 'no-descriptor' | 'lengthened';

/**
 * One ordered stream of records for a whole data directory. Each call that submits a record takes the next ticket:
 * 1, 2, 3 … `onDurable(t)` means that all records up to ticket t, of whatever log, are durable.
 * native/src/journal/journal_format.h shows the byte layout.
 */
export interface Journal {
  /**
   * Resolves when the first file's header is on disk; from then on, a missing file means that it was lost. Rejects if
   * the journal fails or stops first.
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
  /** Releases a journal file, never the current one, for reuse. A durable checkpoint must cover its records. */
  recycle(fileNumber: number): void;
  /** Sets the size of the files that are prepared from now on, from `minFileBytes` to `fileBytes`. */
  resize(fileBytes: number): void;
  /**
   * Takes one step towards a journal without oversized files: it shortens the next file, or else moves on to it. Appends never wait
   * for that.
   * @param leavesFile moves on to the next file, once that is ready, even if the current one is not oversized
   */
  trim(leavesFile?: boolean): void;
  /**
   * Removes the recycled journal files beyond `keptSpares` from the journal's list. The one that becomes the next file is always kept.
   * @returns their names; the caller must delete them
   */
  takeSpares(keptSpares: number): string[];
  /** Makes a journal that lacks space try again now, before another program takes what was freed for it. */
  retry(): void;
  /**
   * The number of the last file that was synced, or of the first file before any sync. Earlier files change only by
   * recycling. Once `started` has resolved, this file's header is on disk.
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
  /** The journal thread's syncs: one fdatasync per group that needed it, plus segment syncs (msync). */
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
  /** The time of the journal writes that those syncs covered. */
  readonly writeMsTotal?: number;
  readonly fileRolls: number;
  /** The LSN up to which the journal is on disk. */
  readonly durableLsn?: number;
}
