/** Bugs planted in the defenses against a disk that went back in time. The table has the form of store-mutants.mjs. */
const simulation = { seeds: [1, 40], workload: 'rollback' };
const GUARD = 'src/cluster/node/rollback-guard.ts';

export const rollbackMutants = [
  {
    name: 'rollback-unnoticed',
    says: 'a node ignores what its peers have seen of its disk',
    file: GUARD,
    changes: [['if (lost === undefined) return;', 'if (lost === undefined || seen.length > 0) return;']],
    killer: simulation,
  },
  {
    name: 'rollback-peers-not-stored',
    says: "a node keeps its peers' versions only in memory",
    file: 'src/cluster/node/disk-lineage.ts',
    changes: [['peers: this.#peers,', 'peers: [],']],
    killer: simulation,
  },
  {
    name: 'rollback-trusts-any-leader',
    says: 'an older copy catches up with a leader that it has helped to depose',
    file: 'src/cluster/replica/term-recovery.ts',
    changes: [['await replica.readIndex();', 'return term;']],
    killer: { files: ['test/cluster/node/rollback-guard.test.ts'], test: 'a majority without it' },
  },
  {
    name: 'rollback-spares-new-topics',
    says: 'the replicas that an older copy lacks are created empty, and vote',
    file: GUARD,
    changes: [["rollback === 'pending' || mayBeMovedHere", 'mayBeMovedHere']],
    killer: { files: ['test/cluster/node/rollback.test.ts'], test: 'created after' },
  },
  {
    name: 'rollback-spares-moved-replicas',
    says: 'a replica that was moved to the node after its copy was made is created empty, and votes',
    file: GUARD,
    changes: [["rollback === 'recorded' && replica.term === 0", "rollback === 'recorded' && replica.term < 0"]],
    killer: { files: ['test/cluster/node/rollback.test.ts'], test: 'was moved' },
  },
  {
    name: 'journal-length-unchecked',
    says: 'a shortened journal file is taken for the end of the journal',
    file: 'src/disk/journal-reader.ts',
    changes: [['if (size >= end + JOURNAL_BLOCK_BYTES) return;', 'if (size >= 0) return;']],
    killer: simulation,
  },
  {
    name: 'rollback-announced-early',
    says: 'peers drop their evidence before the rollback is stored',
    file: GUARD,
    changes: [['if (this.#savedRun !== this.#lineage.run) return;', 'if (this.#savedRun === 0) return;']],
    killer: { files: ['test/cluster/node/rollback-guard.test.ts'], test: 'is announced' },
  },
  {
    name: 'rollback-ends-before-all-open',
    says: 'replicas that open late vote as if they were whole',
    file: GUARD,
    changes: [['() => this.#areAllOpen()', '() => true']],
    killer: { files: ['test/cluster/node/rollback-guard.test.ts'], test: 'every replica' },
  },
  {
    name: 'rollback-not-flushed',
    says: 'a crash makes the replicas forget that they abstain',
    file: GUARD,
    changes: [['await plane().controller.replica.log.flush();', '']],
    killer: { files: ['test/cluster/node/rollback-guard.test.ts'], test: 'is durable' },
  },
  {
    name: 'regained-term-has-no-vote',
    says: 'an older copy votes a second time in one term',
    file: 'src/cluster/replica/replica-recovery.ts',
    changes: [['{ term, vote: leader }', '{ term, vote: 0 }']],
    killer: { files: ['test/cluster/node/rollback-guard.test.ts'], test: 'regains' },
  },
];
