/** Bugs that leave too few copies, which the referee of the simulations must find. The table has the form of store-mutants.mjs. */
const RELEASE = 'src/cluster/control/replica-release.ts';
const enumerated = (cases) => ({ files: ['test/cluster/second-faults/second-faults.test.ts'], env: { CASE: cases } });

export const copyMutants = [
  {
    name: 'recovery-confirms-survivor-alone',
    says: 'a survivor acknowledges records on one copy, which no operator has chosen',
    file: 'src/cluster/moves/recovery-steps.ts',
    changes: [['if (facts.mayContinueAlone)', 'if (true)']],
    killer: enumerated('healing of a pair with an absent node: step 1, .* restarts'),
  },
  {
    name: 'release-without-reading',
    says: 'a replica is deleted although the copy that replaces it is corrupted',
    file: RELEASE,
    changes: [['[placement.offset, log.start, placement.offset]', '[placement.offset]']],
    killer: enumerated('move of a pair: corrupted .* copied half'),
  },
  {
    name: 'release-of-given-up-records',
    says: 'a replica with records that a recovery gave up is deleted without consent',
    file: RELEASE,
    changes: [
      ['if (holdsGivenUpRecords(replica, fence) && ', 'if (false && '],
      ['if (!proof.isSameHistory && ', 'if (false && '],
    ],
    killer: enumerated('recovery from one of three: returns .* end-reassignment'),
  },
  {
    name: 'recovery-onto-same-disk',
    says: "a recovery copies to a node on the survivor's disk",
    file: 'src/cluster/moves/successors.ts',
    changes: [['checkReplicaSet(former, ', 'checkReplicaSet([], ']],
    killer: { files: ['test/cluster/moves/shared-disks.test.ts'], test: 'waits for another disk' },
  },
  {
    name: 'release-to-fewer-disks',
    says: 'a replica is deleted although its successors share a disk',
    file: RELEASE,
    changes: [['if (this.#hasFewerDisks(replica, members))', 'if (false)']],
    killer: { files: ['test/cluster/moves/shared-disks.test.ts'], test: 'a former replica is kept' },
  },
  {
    name: 'move-checked-only-when-planned',
    says: 'a move completes although its receiver has lost the link to another replica',
    file: 'src/cluster/moves/move-steps.ts',
    changes: [['changesNodes && !isByOperator(move)', 'false']],
    killer: { files: ['test/cluster/moves/mover.test.ts'], test: 'stops before the switch' },
  },
];
