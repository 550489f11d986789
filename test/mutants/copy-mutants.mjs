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
];
