/** Bugs planted in shared consumption (scripts/mutants.mjs runs them). The table has the form of store-mutants.mjs. */
const killer = { workload: 'share', seeds: [1, 10] };

export const shareMutants = [
  {
    name: 'share-confirms-a-refusal',
    says: 'an acknowledgement is confirmed although the machine has refused it, so the record comes back',
    file: 'src/share/shared-partition.ts',
    changes: [["if (outcome !== 'done') return false;", "if (outcome !== 'done') return true;"]],
    killer,
  },
  {
    name: 'share-fence-drops-records',
    says: 'the records that were held under the previous leader of a partition are forgotten',
    file: 'src/share/share-state.ts',
    changes: [['run : uncounted(run)', 'run : undefined']],
    killer,
  },
];
