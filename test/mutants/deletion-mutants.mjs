/** The safeguards of docs/reference/deletion.md, taken out one at a time. The table has the form of store-mutants.mjs. */
const cluster = { workload: 'deletion', seeds: [1, 12] };
const singleNode = { ...cluster, flags: ['--nodes', '1'] };
const missed = { files: ['test/cluster/replica/missed-deletions.test.ts'] };
const STORE_CLOCK = 'src/log/segments/store-clock.ts';
const MISSED = 'src/cluster/replica/missed-deletions.ts';

export const deletionMutants = [
  {
    name: 'opening-dates-segments',
    says: 'a segment whose append time a crash has lost gets it from a clock that was not compared yet',
    file: 'src/log/segments/segment-dates.ts',
    changes: [['if (known !== undefined) return;', 'segment.dating = undefined; return;']],
    killer: cluster,
  },
  {
    name: 'appends-trust-any-clock',
    says: 'an append is dated by a clock that is in doubt',
    file: 'src/log/segments/segment-dates.ts',
    changes: [['if (reading.doubt !== undefined) this.#undate(segment, reading.doubt);', '']],
    killer: singleNode,
  },
  {
    name: 'time-runs-backwards',
    says: 'a single node trusts a clock that is behind what it has stored',
    file: STORE_CLOCK,
    changes: [["if (now < this.#trusted - CLOCK_TOLERANCE_MS) return 'behind';", '']],
    killer: singleNode,
  },
  {
    name: 'leap-ages-records',
    says: 'retention on a single node follows a clock that is months ahead at once',
    file: STORE_CLOCK,
    changes: [['{ now, monotonic, doubt, agesAt }', '{ now, monotonic, doubt, agesAt: now }']],
    killer: singleNode,
  },
  {
    name: 'step-ages-records',
    says: 'retention follows a majority of clocks that has stepped forward at once',
    file: STORE_CLOCK,
    changes: [['agesAt = Math.min(agesAt, this.#step.before.now);', '']],
    killer: { files: ['test/cluster/clock/stored-time.test.ts'], test: 'seconds of wrong time' },
  },
  {
    name: 'followers-keep-their-own-time',
    says: 'a returning leader adds the idle time that its successor has lost, which ends durations early',
    file: 'src/machine/leader-clock.ts',
    changes: [['if (!isLeading) this.#anchor = { time: 0, seenAt: 0 };', '']],
    killer: { workload: 'clocks', seeds: [1, 12] },
  },
  {
    name: 'new-leader-stamps-at-once',
    says: "a new leader stamps an entry by its own count before it has applied its predecessor's entries",
    file: 'src/machine/running-machine.ts',
    changes: [['return isSettled() ? undefined : this.#until(isSettled, undefined);', 'return undefined;']],
    killer: { files: ['test/machine/leader-clock.test.ts'], test: 'a command arrives before' },
  },
  {
    name: 'uncompared-clock-trusted',
    says: 'a node that has heard no peer takes its own clock for the time of the majority',
    file: 'src/cluster/clock/cluster-clock.ts',
    changes: [["'disputed';\n    return 'uncompared';", "'disputed';\n    return 'majority';"]],
    killer: cluster,
  },
  {
    name: 'producers-expire-by-any-clock',
    says: 'idle producers expire by a clock that is in doubt',
    file: 'src/log/partition/partition-log.ts',
    changes: [['this.#host.clock.trustedNow()', 'this.#host.environment.now()']],
    killer: cluster,
  },
  {
    name: 'tombstones-expire-by-any-clock',
    says: 'delete horizons are set and judged by a clock that is in doubt',
    file: 'src/log/compaction/compaction-pass.ts',
    changes: [['doubt === undefined ? now : undefined', 'now']],
    killer: singleNode,
  },
  {
    name: 'machine-stamps-uncompared-time',
    says: "a state machine with one replica fires its timers before the node has heard a peer's clock",
    file: 'src/machine/running-machine.ts',
    changes: [['if (comparing !== undefined) return comparing;', '']],
    killer: cluster,
  },
  {
    name: 'missed-tombstones-ignored',
    says: 'a replica that was away for longer than deleteRetentionMs keeps deleted keys',
    file: MISSED,
    changes: [['this.#missedTombstones(message, from) ?? ', '']],
    killer: cluster,
  },
  {
    name: 'reset-without-an-intact-copy',
    says: "a replica that missed tombstones discards its log although the leader's is corrupted",
    file: 'src/cluster/repair/log-care.ts',
    changes: [['await checkCopy(log, peer);', '']],
    killer: missed,
  },
  {
    name: 'copy-forgets-removed-tombstones',
    says: 'after a crash, a replica does not know that the log it has copied lacked tombstones',
    file: 'src/journal/replay.ts',
    changes: [['decodeTombstonesRemoved(record.payload)', '0']],
    killer: missed,
  },
  {
    name: 'one-configuration-deletes',
    says: "one node's retention for a static topic deletes on all replicas",
    file: 'src/cluster/control/cleanup-agreement.ts',
    changes: [['supporters > opposed.length', 'supporters > 0']],
    killer: cluster,
  },
  {
    name: 'tie-deletes',
    says: 'one of two nodes applies its retention against the other',
    file: 'src/cluster/control/cleanup-agreement.ts',
    changes: [['supporters > opposed.length', 'supporters >= opposed.length']],
    killer: { files: ['test/cluster/control/cleanup-agreement.test.ts'], test: 'a tie' },
  },
  {
    name: 'copy-check-outlives-its-leader',
    says: "a log is discarded on the evidence of another leader's copy",
    file: MISSED,
    changes: [['this.#check?.term === term &&', 'this.#check !== undefined &&']],
    killer: { files: ['test/cluster/replica/missed-deletions.test.ts'], test: 'for a new leader' },
  },
];
