/** Bugs planted in tiered storage, above all in the rule for deleting local segments. The table has the form of store-mutants.mjs. */
const uploads = (test) => ({ files: ['test/tier/uploads.test.ts'], test });
const reads = (test) => ({ files: ['test/tier/reads.test.ts'], test });
const simulation = { seeds: [1, 20], workload: 'tier' };
const LEADER = 'src/cluster/tier/tier-leader.ts';

export const tierMutants = [
  {
    name: 'tier-deletes-unuploaded',
    says: 'local retention deletes segments that are committed, but not uploaded',
    file: LEADER,
    changes: [['highWatermark: endOf(this.#remote) }', 'highWatermark: log.highWatermark }']],
    killer: uploads('keeps on disk'),
  },
  {
    name: 'tier-ignores-local-retention',
    says: 'every uploaded segment leaves the disks at once',
    file: LEADER,
    changes: [['retentionBytes: localRetentionBytes }', 'retentionBytes: 0 * localRetentionBytes }']],
    killer: uploads('keeps on disk'),
  },
  {
    name: 'tier-records-failed-put',
    says: 'an upload is recorded, and its local copy deleted, although the store has refused it',
    file: LEADER,
    changes: [
      ['await store.put(keyOf(log, object), bytes);', 'await store.put(keyOf(log, object), bytes).catch(() => {});'],
    ],
    killer: uploads('while the store is down'),
  },
  {
    name: 'tier-record-not-replayed',
    says: 'a crash keeps the deletion of local segments, and loses the record of their upload',
    file: 'src/journal/replay.ts',
    changes: [['this.remote = record.payload.toString() || undefined;', '']],
    killer: simulation,
  },
  {
    name: 'tier-local-retention-first',
    says: 'retention judges the whole log by its local part',
    file: 'src/cluster/replica/replica-deletion.ts',
    changes: [['if ((this.remote?.start ?? start) < start) return start;', '']],
    killer: uploads('in log order'),
  },
  {
    name: 'tier-uploads-open-transactions',
    says: 'records leave the disks while their transaction is open',
    file: LEADER,
    changes: [['if (segment.end > lastStableOffset) break;', 'if (segment.end > lastStableOffset + 1000) break;']],
    killer: reads('only once it is decided'),
  },
  {
    name: 'tier-collects-later-terms',
    says: "a deposed leader takes its successor's objects for orphans",
    file: 'src/tier/collection.ts',
    changes: [['name.term > term ||', 'term < 0 ||']],
    killer: { files: ['test/tier/collection.test.ts'] },
  },
  {
    name: 'tier-collects-without-a-replica',
    says: "objects are deleted while a replica's log still names them",
    file: LEADER,
    changes: [["haveAllReached(logEnd, 'durable')", "haveAllReached(logEnd, 'durable') || logEnd > 0"]],
    killer: { files: ['test/tier/unclean-recovery.test.ts'], test: 'a survivor' },
  },
  {
    name: 'tier-forgets-producers',
    says: 'a new replica knows only the producers of the local part',
    file: 'src/cluster/replica/replica-deletion.ts',
    changes: [['log.producerState.seedHeaders(offset)', 'log.producerState.seedHeaders(offset).slice(0, 0)']],
    killer: uploads('copy only the local part'),
  },
  {
    name: 'tier-crc-unchecked',
    says: 'blocks are served without a check of their CRC',
    file: 'src/tier/object-cache.ts',
    changes: [['crc32c(bytes, 0, length) === crc', 'crc32c(bytes, 0, length) + crc >= 0']],
    killer: reads('corrupted or missing'),
  },
];
