/** Bugs planted in the rules that keep a given-up change from undoing a later one. The table has the form of store-mutants.mjs. */
const simulated = { workload: 'operators', seeds: [1, 20] };
const directed = { files: ['test/cluster/control/stale-changes.test.ts'] };

export const changeMutants = [
  {
    name: 'change-is-applied-again',
    says: 'a machine applies the second copy of an administrative change',
    file: 'src/machine/caller-table.ts',
    changes: [["if (earlier !== undefined) return unpack(Buffer.from(earlier, 'latin1')) as ChangeOutcome;", '']],
    killer: directed,
  },
  {
    name: 'change-follows-a-later-one',
    says: "a machine applies a change after its caller's later one",
    file: 'src/machine/caller-table.ts',
    changes: [["if (earlier === '' || sequence < (known?.firstAwaited ?? 0)) return OUTDATED;", '']],
    killer: directed,
  },
  {
    name: 'change-outlives-its-client',
    says: 'a node carries out a change whose client has closed its connection',
    file: 'src/concurrency/change-origin.ts',
    changes: [['if (origin.isAbandoned) throw', 'if (origin === null) throw']],
    killer: simulated,
  },
  {
    name: 'change-reaches-a-successor',
    says: 'a deletion that has waited deletes a topic that was created meanwhile',
    file: 'src/cluster/partition/cluster.ts',
    changes: [['if (originIn(options) !== NO_CLIENT) refuseReplaced(name);', '']],
    killer: directed,
  },
];
