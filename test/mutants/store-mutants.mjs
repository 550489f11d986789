/**
 * Bugs planted in the store, one at a time, and the test that must find each (scripts/mutants.mjs runs them). Each is a
 * mistake somebody could make: an order changed, a sync forgotten, a check left out.
 */

/** A test by its files, its name (a pattern) and its environment. */
const images = (operation, count = 60) => ({
  files: ['test/torture/images/images.test.ts'],
  env: { IMAGES: String(count), IMAGES_OPERATION: operation },
});

/**
 * Each change is [text, what it becomes]; the text must occur exactly once in `file`. `killer` is a test, or simulated clusters
 * by their first and last seed.
 * @typedef {{ files: string[], test?: string, env?: object } | { seeds: [number, number] }} Killer
 * @type {readonly { name: string, says: string, file: string, changes: readonly [string, string][], killer: Killer }[]}
 */
export const storeMutants = [
  {
    name: 'journal-file-in-use-given-up',
    says: "shrinking deletes the journal's files as soon as it has left them, before a checkpoint covers them",
    file: 'src/store/space-plan.ts',
    changes: [
      [
        '    journal.trim();\n    return surplus;',
        "return [String(journal.currentFileNumber - 1).padStart(20, '0') + '.wal'].map((name) => 'journal/' + name);",
      ],
    ],
    killer: images('resize', 150),
  },
  {
    name: 'append-beyond-reserve',
    says: 'appends are accepted although the journal could not store them on a full disk',
    file: 'src/store/disk-space.ts',
    changes: [['if (neededBytes <= this.#reserve.bytes || this.#bounds.isReserveGiven) return true;', 'return true;']],
    killer: { files: ['test/store/space-plan.test.ts'], test: 'holds every append' },
  },
  {
    name: 'loan-not-taken-back',
    says: 'what a call leaves over of its slice stays free, for another program to take',
    file: 'src/store/disk-space.ts',
    changes: [['      this.#reserve.regain(this.#loans.reserveBytes);\n', '']],
    killer: { files: ['test/store/simulated/exhaustion.test.ts'], test: 'keeps opening' },
  },
  {
    name: 'shared-journal-file-reused',
    says: 'the journal overwrites a file whose blocks a copy shares, so a full disk fails the store',
    file: 'src/disk/journal-files.ts',
    changes: [['if (!file.isShared) return file;', 'if (file) return file;']],
    killer: { files: ['test/store/simulated/exhaustion.test.ts'], test: 'shares its blocks' },
  },
  {
    name: 'acknowledged-before-sync',
    says: 'the journal reports its groups durable without syncing them',
    file: 'native/src/journal/journal.cc',
    changes: [
      [
        `  const auto began = Clock::now();
  if (const int error = sync_data(file_.file); error != 0)`,
        `  const auto began = Clock::now();
  if (const int error = 0; error != 0)`,
      ],
    ],
    killer: images('append'),
  },
  {
    name: 'file-end-overtakes',
    says: 'a journal file says that the next one is on disk before it is',
    file: 'native/src/journal/journal.cc',
    changes: [
      ['  if (left_) {\n    if (auto failure = end_left_file()) return failure;\n  }\n', ''],
      [
        '  left_ = {std::move(file_), file_position_, end};',
        '  left_ = {std::move(file_), file_position_, end};\n  lsn_ += kJournalBlockBytes;\n  auto early = end_left_file();\n  lsn_ -= kJournalBlockBytes;\n  if (early) return early;',
      ],
    ],
    killer: images('journal', 150),
  },
  {
    name: 'file-end-missing',
    says: 'a journal file does not say at its end that the journal went on in the next one',
    file: 'native/src/journal/journal.cc',
    changes: [['  if (left_) {\n    if (auto failure = end_left_file()) return failure;\n  }\n', '']],
    killer: { files: ['test/store/recovery/missing-journal.test.ts'] },
  },
  {
    name: 'vote-not-synced',
    says: 'term and vote are told to be saved before they are on disk',
    file: 'src/log/partition/partition-log.ts',
    changes: [
      [
        `    this.#journal.submit(RecordType.HardState, encodeHardState(state), (error) => {
      if (error === undefined) done();
    });`,
        `    this.#journal.submit(RecordType.HardState, encodeHardState(state), () => {});
    queueMicrotask(done);`,
      ],
    ],
    killer: { files: ['test/store/simulated/durable-answers.test.ts'] },
  },
  {
    name: 'segments-not-synced',
    says: 'a checkpoint calls bytes durable whose segment was not synced',
    file: 'src/log/segments/segment-writeback.ts',
    changes: [['if (!segment.isClosed) await segment.file.sync(isUrgent);', '']],
    killer: images('checkpoint'),
  },
  {
    name: 'mark-beyond-file',
    says: 'recovery continues from a durable mark that the file no longer reaches',
    file: 'src/store/recovery/log-recovery.ts',
    changes: [['?? 0) >= row.length ?', '?? 0) >= 0 ?']],
    killer: { files: ['test/store/recovery/recovery.test.ts'], test: 'ends below the durable mark' },
  },
  {
    name: 'index-files-unchecked',
    says: 'index files are believed without the CRC in the index mark',
    file: 'src/segment/segment-indexes.ts',
    changes: [['crc32c(file, 0, bytes) === crc', 'crc >= 0']],
    killer: { files: ['test/store/recovery/durable-mark.test.ts'], test: 'do not match the mark' },
  },
  {
    name: 'index-mark-without-times',
    says: 'a thinned index forgets the timestamps that a truncation needs',
    file: 'src/segment/segment-indexes.ts',
    changes: [['if (time >= 0) times.append', 'if (time < -1) times.append']],
    killer: { files: ['test/store/recovery/durable-mark.test.ts'], test: 'stay right', env: { MARK_SEEDS: '4' } },
  },
  {
    name: 'index-entries-not-written',
    says: 'a checkpoint counts index entries that it did not write',
    file: 'src/log/segments/segment-writeback.ts',
    changes: [['await indexes.write(disk, segment.stem, save);', 'void [indexes, save];']],
    killer: { files: ['test/store/recovery/durable-mark.test.ts'], test: 'load neither' },
  },
  {
    name: 'delta-after-failed-checkpoint',
    says: 'a delta is appended to a file that holds a failed checkpoint',
    file: 'src/store/checkpoint-files.ts',
    changes: [['copy.sequence === this.#sequence &&', '']],
    killer: { files: ['test/store/checkpoint-files.test.ts'] },
  },
  {
    name: 'outdated-checkpoint-copy',
    says: 'opening uses a checkpoint file that has lost its last delta',
    file: 'src/store/recovery/store-recovery.ts',
    changes: [['of isOutdated ?', 'of isOutdated && false ?']],
    killer: { files: ['test/store/checkpoint-files.test.ts'] },
  },
  {
    name: 'folio-written-in-parts',
    says: 'recovery writes a part of a folio before it has read the rest',
    file: 'src/store/recovery/unsure-pages.ts',
    changes: [['Math.max(CHUNK_BYTES, folioBytes)', 'Math.min(CHUNK_BYTES, folioBytes)']],
    killer: { files: ['test/store/recovery/unsure-pages.test.ts'] },
  },
  {
    name: 'journal-recycled-early',
    says: 'journal files are given back before the checkpoint that covers them is on disk',
    file: 'src/store/checkpointer.ts',
    changes: [
      [
        `      await journal.flush();
      // All that was captured`,
        `      await journal.flush();
      for (; this.#journalFile < journalFile; this.#journalFile++) journal.recycle(this.#journalFile);
      // All that was captured`,
      ],
    ],
    killer: { files: ['test/store/simulated/durable-answers.test.ts'], test: 'never reached the disk' },
  },
  {
    name: 'tail-not-rewritten',
    says: 'recovery keeps a tail on the word of the page cache, without writing and syncing it',
    file: 'src/store/recovery/log-recovery.ts',
    changes: [['await writeAgain(this.#disk, path, from, to, this.#pageCacheSurvived)', 'to - from']],
    killer: {
      files: ['test/torture/images/calls.test.ts'],
      env: { CALLS_WORKLOAD: 'direct-flush', CALLS_ERROR: 'EIO', CALLS_STRIDE: '3' },
    },
  },
  {
    name: 'torn-tail-left-in-the-file',
    says: 'what recovery cuts off stays in the file behind the log',
    file: 'src/store/recovery/log-recovery.ts',
    changes: [['if (size > length) await this.#disk.truncateFile(path, length, { syncLater: true });', '']],
    killer: { files: ['test/store/recovery/interrupted.test.ts'] },
  },
  {
    name: 'cut-not-synced',
    says: 'recovery syncs only what it has cut itself, not what one before it cut that was killed',
    file: 'src/store/recovery/log-recovery.ts',
    changes: [['    if (size === undefined) return;\n', '    if (size === undefined || size === length) return;\n']],
    killer: { files: ['test/store/recovery/interrupted.test.ts'] },
  },
  {
    name: 'completion-of-an-older-generation',
    says: 'a completion is matched by its offset alone: bytes that were cut off make their successors durable',
    file: 'src/log/partition/log-cursors.ts',
    changes: [
      [
        'if (generation !== this.#generation || end <= this.#durable) return false;',
        'if (end > this.#end || end <= this.#durable) return false;',
      ],
    ],
    killer: { files: ['test/store/simulated/durable-answers.test.ts'] },
  },
  {
    name: 'stale-group-accepted',
    says: 'a group of an older life of a recycled journal file is read as the next one',
    file: 'src/disk/journal-reader.ts',
    changes: [
      ['if (header?.fileNumber !== fileNumber) return undefined;', 'if (header === undefined) return undefined;'],
      ['if (found === undefined || found.header.lsn !== lsn) {', 'if (found === undefined) {'],
    ],
    killer: { files: ['test/disk/journal-reader.test.ts'] },
  },
  {
    name: 'corruption-truncated',
    says: 'a fault below the durable mark is taken for a torn write, and the log ends there',
    file: 'src/store/recovery/log-recovery.ts',
    changes: [
      [
        '    const length = isLast ? (fold.durable?.position ?? 0) : segment.length;',
        '    const length = isLast ? 0 : segment.length;',
      ],
    ],
    killer: { files: ['test/store/recovery/recovery.test.ts'] },
  },
  {
    name: 'epochs-kept-at-truncation',
    says: 'the leader-epoch index keeps the epochs of what was cut off',
    file: 'src/log/partition/log-cursors.ts',
    changes: [['    this.epochs.truncateTo(cut);\n', '']],
    killer: {
      files: [
        'test/log/log-model.test.ts',
        'test/log/partition/append.test.ts',
        'test/store/recovery/recovery.test.ts',
      ],
    },
  },
  {
    name: 'renamed-without-directory-sync',
    says: 'files are replaced by rename, and the directory is not synced',
    file: 'src/disk/native-disk.ts',
    changes: [
      [
        '    await this.#replace(target, bytes, options.keepPrevious ?? false);\n    await this.#syncDirectories([dirname(target)]);',
        '    await this.#replace(target, bytes, options.keepPrevious ?? false);',
      ],
    ],
    killer: images('checkpoint', 600),
  },
  {
    name: 'failed-sync-tried-again',
    says: 'a sync that failed is tried once more, and its success believed',
    file: 'native/src/system/posix_file.cc',
    changes: [
      [
        'file.trace()->sync(file.number(), file.get(), true) : ::fdatasync(file.get());',
        '(file.trace()->sync(file.number(), file.get(), true) == 0 ? 0 : file.trace()->sync(file.number(), file.get(), true)) : ::fdatasync(file.get());',
      ],
    ],
    killer: { files: ['test/store/latch.test.ts'] },
  },
  {
    name: 'sync-after-failure',
    says: 'the journal does not ask before a sync whether the store has failed meanwhile',
    file: 'native/src/journal/journal.cc',
    changes: [
      [
        'std::optional<Failure> Journal::sync() {\n  if (!health_->may_sync()) return health_->failure();',
        'std::optional<Failure> Journal::sync() {',
      ],
    ],
    killer: { files: ['test/store/latch.test.ts'] },
  },
  {
    name: 'direct-flush-not-synced',
    says: 'a direct flush reports its batches durable without syncing their segments',
    file: 'native/src/journal/journal.cc',
    changes: [['if (auto failure = segment.sync_range(from, to)) return failure;', '']],
    killer: images('direct-flush', 100),
  },
  {
    name: 'direct-flush-syncs-too-little',
    says: 'a segment is synced up to its first record in the run, not its last',
    file: 'native/src/journal/journal.cc',
    changes: [['    ranges[entry->second].to =', '    if (is_new) ranges[entry->second].to =']],
    killer: images('mixed-flush', 100),
  },
  {
    name: 'direct-flush-begins-too-late',
    says: 'a segment is synced from the page after the one in which the run begins',
    file: 'native/src/segment/mapped_segment.cc',
    changes: [
      [
        'start = from / page_bytes() * page_bytes();',
        'start = std::min(round_up(from, page_bytes()), to / page_bytes() * page_bytes());',
      ],
    ],
    killer: images('mixed-flush', 100),
  },
  {
    name: 'mark-covers-journalled-bytes',
    says: 'replay drops the journalled batches before a durable mark, as if its flush had written them too',
    file: 'src/journal/replay.ts',
    changes: [
      [
        '    this.directEnds.push(end);',
        '    this.directEnds.push(end);\n    this.pieces = this.pieces.filter((piece) => piece.segmentBase !== segmentBase);',
      ],
    ],
    killer: images('mixed-flush', 100),
  },
  {
    name: 'reset-keeps-producers',
    says: "the checkpoint's producer snapshot survives the reset of its log",
    file: 'src/journal/replay.ts',
    changes: [['    this.producers = undefined;\n', '']],
    killer: { files: ['test/log/producers/producer-files.test.ts'] },
  },
  {
    name: 'direct-flush-marks-all',
    says: 'logs of a run whose segments were not synced get marks too',
    file: 'native/src/journal/journal.cc',
    changes: [['record.is_flushed = run_.is_direct(record);', 'record.is_flushed = true;']],
    killer: images('mixed-flush', 100),
  },
  {
    name: 'direct-flush-skips-the-rest',
    says: 'a run is reported durable without the logs that needed the journal',
    file: 'native/src/journal/journal.cc',
    changes: [['needs_group |= !record.is_flushed || (', 'needs_group |= record.is_flushed && (']],
    killer: { files: ['test/log/partition/write-once.test.ts'] },
  },
  {
    name: 'direct-flush-marks-later',
    says: 'a replica acknowledges before its mark is durable',
    file: 'native/src/journal/journal.cc',
    changes: [['known_logs_[record.log].awaits_marks)', 'false)']],
    killer: { files: ['test/log/partition/write-once.test.ts'] },
  },
  {
    name: 'direct-flush-ignores-failure',
    says: 'a run is acknowledged although the fsync of one of its segments failed',
    file: 'native/src/segment/mapped_segment.cc',
    changes: [['health.fail(final_failure("msync", path_, error));', '']],
    killer: { files: ['test/log/partition/write-once.test.ts'] },
  },
  {
    name: 'direct-flush-without-entry',
    says: 'a run gets marks although one segment was skipped because its directory could not be opened',
    file: 'native/src/journal/journal.cc',
    changes: [['if (!std::ranges::all_of(ranges, &Range::has_entry)) return std::nullopt;', '']],
    killer: { files: ['test/log/partition/write-once.test.ts'] },
  },
  {
    name: 'direct-flush-overtakes',
    says: 'what precedes a direct flush in the stream is not made durable before it',
    file: 'native/src/journal/journal.cc',
    changes: [
      [
        '  if (durable_lsn_ < lsn_) {\n    if (auto failure = sync()) return failure;\n  }\n  const auto records',
        '  const auto records',
      ],
      // These assertions would end the process before the test could notice the missing sync.
      ['  VARVE_ASSERT(records.front().ticket == durable_ticket_ + 1);\n', ''],
      ['  VARVE_ASSERT(durable_lsn_ == lsn_);\n', ''],
    ],
    killer: { files: ['test/log/partition/direct-flush.test.ts'] },
  },
  {
    name: 'dedupe-remembers-what-was-cut-off',
    says: 'producer state keeps batches that a truncation cut off, and answers their retries as duplicates',
    file: 'src/log/partition/partition-log.ts',
    changes: [['    producers.truncate(cut);\n', '']],
    killer: { files: ['test/log/producers/producers.test.ts'] },
  },
  {
    name: 'swap-not-replayed',
    says: 'replay forgets that compaction replaced segments',
    file: 'src/journal/replay.ts',
    changes: [
      [
        '    if (first < 0) return;\n    const base = replaced[0]!.base;',
        '    if (first >= 0) return;\n    const base = replaced[0]!.base;',
      ],
    ],
    killer: { files: ['test/log/compaction/compaction-crash.test.ts'] },
  },
  {
    name: 'seal-without-headers',
    says: 'the seal of a segment does not cover the headers of its batches',
    file: 'src/segment/seal.ts',
    changes: [['    this.#checksum = crc32c(bytes, headerAt, headerAt + BATCH_HEADER_BYTES, this.#checksum);', '']],
    killer: { files: ['test/log/repair/verify.test.ts', 'test/segment/seal.test.ts'] },
  },
  {
    name: 'repair-forgets-tombstones',
    says: 'a repair takes compacted batches of any peer, whichever tombstones it has removed for good',
    file: 'src/log/repair/compacted-parts.ts',
    changes: [
      [
        'return refuseBatches(offered.bytes, lost) ?? this.#refuse(offset, end, offered);',
        'return refuseBatches(offered.bytes, lost);',
      ],
    ],
    killer: {
      files: ['test/store/simulated/compacted-repair.test.ts'],
      test: 'without a tombstone that is needed here',
    },
  },
  {
    name: 'repaired-counts-as-compacted',
    says: 'compaction does not judge records again that a repair has brought back',
    file: 'src/log/partition/log-compaction.ts',
    changes: [['    this.#compactedTo = Math.min(this.#compactedTo, whole.compactedTo);\n', '']],
    killer: {
      files: ['test/store/simulated/compacted-repair.test.ts'],
      test: 'had not compacted yet is compacted here',
    },
  },
  {
    name: 'clean-mark-left',
    says: 'the mark of a clean stop is not removed when the journal begins again',
    file: 'src/store/store-opening.ts',
    changes: [['      if (cleanMark !== undefined) await disk.removeFiles([CLEAN_FILE]);\n', '']],
    killer: { files: ['test/store/recovery/interrupted.test.ts'] },
  },
  {
    name: 'lone-batch-believed',
    says: 'a batch between two that cannot be read is believed to lie where it says, though nothing confirms it',
    file: 'src/log/segments/segment-verification.ts',
    changes: [['    if (before?.to === start.position) return this.#widen(await this.#nextBoundary(from));\n', '']],
    killer: { files: ['test/log/repair/repair.test.ts'], test: 'a batch whose offset rotted' },
  },
  {
    name: 'mount-not-noticed',
    says: 'what an unclean stop left in the page cache is believed although the file system was mounted again (as root)',
    file: 'src/disk/boot-id.ts',
    changes: [['return thread > 0 ?', 'return thread < 0 ?']],
    killer: { files: ['test/disk/boot-id.test.ts'] },
  },
  {
    name: 'checkpoint-syncs-a-part',
    says: "a checkpoint syncs only the first half of a segment's bytes",
    file: 'native/src/segment/mapped_segment.cc',
    changes: [['return sync_range(0, stored_bytes);', 'return sync_range(0, stored_bytes / 2);']],
    killer: images('checkpoint'),
  },
  {
    name: 'empties-a-file-in-use',
    says: 'a deleted segment is emptied while somebody still reads it',
    file: 'src/disk/deleted-files.ts',
    changes: [['if (refusal === 0) break;', 'break;']],
    killer: { files: ['test/disk/deleted-files.test.ts'] },
  },
  {
    name: 'write-back-knows-one-error',
    says: 'a checkpoint takes no notice when a write-back fails with another error than EIO',
    file: 'native/src/segment/mapped_segment.cc',
    changes: [['if (is_no_write_back(error)) return', 'if (error != EIO) return']],
    killer: { files: ['test/store/io-errors.test.ts'] },
  },
  {
    name: 'delta-after-short-checkpoint',
    says: 'a delta is appended to a checkpoint file that has lost its end',
    file: 'src/store/checkpoint-files.ts',
    changes: [['?? 0) >= copy.length', '?? 0) >= 0']],
    killer: { files: ['test/store/checkpoint-files.test.ts'], test: 'has become shorter' },
  },
  {
    name: 'resumes-without-max-timestamp',
    says: "recovery continues indexes whose largest timestamp is not the segment's",
    file: 'src/store/recovery/log-recovery.ts',
    changes: [[' || indexes.maxTimestamp !== row.maxTimestamp', '']],
    killer: { files: ['test/store/recovery/durable-mark.test.ts'], test: 'keeps its largest timestamp' },
  },
];
