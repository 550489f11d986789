import type { FlushMode } from '../disk/disk.js';
import type { DiskChoice } from '../disk/disk-backend.js';
import type { Trace } from '../disk/trace.js';

/** Settings of a store (one data directory). All optional where given to `openStore`. */
export interface StoreOptions {
  /**
   * Whether to format the directory if it does not exist or is empty. Default false: opening such a directory fails with
   * DIRECTORY_MISSING.
   */
  readonly create: boolean;
  /** The cluster's id. If given, it is checked against meta.json, or written there when formatting (by default a random id is written). */
  readonly clusterId?: string;
  /** The node's id, which is checked against the data directory. Default 1. */
  readonly nodeId?: number;
  /**
   * The backend: 'native' is the addon, 'portable' is TypeScript on node:fs, and 'auto' is the addon if it loads. All write the
   * same files. Default: the environment variable VARVE_DISK, which also overrides 'auto'; else 'native' on Linux and 'portable'
   * elsewhere. An open store's `options` name the one in use.
   */
  readonly disk?: DiskChoice;
  /**
   * For tests: the store never calls fsync, reserves no space and keeps a small journal. Its data survives a killed process, but
   * not a crash of the machine. It runs on the portable backend. Default false.
   */
  readonly temporary?: boolean;
  /** Bytes of one journal file. Default: from 256 KiB to 64 MiB, following the load. `Store.options` then has the upper limit. */
  readonly journalFileBytes: number;
  /**
   * Appends wait once this many journal bytes are not covered by a checkpoint. Checkpoints speed up at half of it.
   * Default 1 GiB.
   */
  readonly journalMaxBytes: number;
  /** The size limit of one journal write (group commit). Default 4 MiB. */
  readonly journalGroupMaxBytes: number;
  /** The longest time that data stays unflushed under `flush: 'async'`. Default 50 ms. */
  readonly asyncMaxMs: number;
  /** Under `flush: 'async'` appends wait while more bytes than this are not on disk. Default 8 MiB. */
  readonly asyncMaxBytes: number;
  /**
   * When this many bytes wait for a sync, logs with a large share of them are made durable in their segments, without a copy in the
   * journal (docs/internals/store.md, "Direct flush"). 0: never. At the default, 256 KiB, the device's measured speed decides instead.
   */
  readonly directFlushBytes: number;
  /**
   * Like `directFlushBytes`, for batches under `flush: 'async'` that nobody waits for: the journal would be quicker, but their
   * bytes would be written twice. Batches under `flush: 'none'` do not count, since they must not cause an fsync. At the default,
   * 1 MiB, measurement decides.
   */
  readonly relaxedDirectFlushBytes: number;
  /**
   * The longest delay, in milliseconds, before a direct flush is recorded in the journal. The batches survive a power
   * cut at once, but until then, corruption in them would be mistaken for a torn write. Default 50.
   */
  readonly directMarkMaxMs: number;
  /**
   * `append` waits once this many bytes are accepted but not yet durable (under 'sync'). At most `reserveBytes`, unless
   * that is 0. Default 64 MiB, or `reserveBytes` if that is less. Unless sizes are given, it is at most a 32nd of the disk.
   */
  readonly pendingMaxBytes: number;
  /** The most idle segment file descriptors kept open. A mapped segment needs none. Default 1024. */
  readonly maxOpenFiles: number;
  /** Time between checkpoints. Default 5,000 ms. */
  readonly checkpointIntervalMs: number;
  /** Memory for the keys of one compaction; one log is compacted at a time. 32 bytes per key. Default 64 MiB. */
  readonly compactionBufferBytes: number;
  /** Limit on compaction's reads and writes combined. Default 0: no limit. */
  readonly compactionBytesPerSecond: number;
  /** For tests: records the store's file operations and injects faults; see `Trace`. Default: none. */
  readonly trace?: Trace;
  /** The most mapped segments across all logs; the least recently used are unmapped. Default 1,024. */
  readonly maxMappedSegments: number;
  /**
   * Disk space reserved for a checkpoint, one journal file and truncations on a full disk. Appends fail with DISK_FULL
   * before any of it is used. With 0, pending writes on a full disk wait for space. Default: from 1 to 66 MiB, following the
   * load; or a given `journalFileBytes` plus 2 MiB. A default grows further while the pending appends need that.
   */
  readonly reserveBytes: number;
}

/**
 * The cleanup policy: 'delete' applies retention, 'compact' keeps each key's last record, and 'compact,delete' does both.
 * 'compact+delete' is an alias, which `log.options` reports as 'compact,delete'.
 */
export type Cleanup = 'delete' | 'compact' | 'compact,delete' | 'compact+delete';

/** Settings of one partition's log. */
export interface LogOptions {
  /** Determines when acknowledged appends reach the disk: see docs/reference/durability.md. Default 'sync'. */
  readonly flush: FlushMode;
  /** A segment is rolled at this size. Default 256 MiB, at least 1 MiB, at most 1 GiB. */
  readonly segmentBytes: number;
  /** A segment is also rolled this long after its first append. Default 7 days. */
  readonly segmentMs: number;
  /** Shortens `segmentMs` by up to this much, fixed per segment, to stagger rolls. Default 0, at most `segmentMs`. */
  readonly segmentJitterMs: number;
  /** Segments whose records are all older than this are deleted. Default −1: no limit. */
  readonly retentionMs: number;
  /** The oldest segments are deleted as long as the remaining ones hold at least this many bytes. Default −1: no limit. */
  readonly retentionBytes: number;
  /** Distance of sparse index entries in bytes. Default 4096. */
  readonly indexIntervalBytes: number;
  /** Largest record batch. Default 1 MiB, at most 20 MiB. */
  readonly maxBatchBytes: number;
  /** A producer id expires after this idle time. Default 86,400,000 ms (one day), at least one minute. */
  readonly producerIdExpirationMs: number;
  /** The cleanup policy. Default 'delete'. With 'compact', records without a key are refused. */
  readonly cleanup: Cleanup;
  /** Compaction begins when this share of the compactable bytes has not been compacted yet. Default 0.5. */
  readonly minCleanableDirtyRatio: number;
  /** Segments with a record younger than this are not compacted. Default 0. */
  readonly minCompactionLagMs: number;
  /**
   * A record waits at most about this long for compaction (KIP-354): its segment is then rolled, and compacted whatever the dirty
   * ratio. `minCompactionLagMs` takes precedence. Default −1: no limit.
   */
  readonly maxCompactionLagMs: number;
  /** How long tombstones (records with a null value) stay after their first compaction. Default 24 hours. */
  readonly deleteRetentionMs: number;
}
