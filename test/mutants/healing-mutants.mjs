/** Bugs planted in the safety rules of self-healing. The table has the form of store-mutants.mjs. */
const PLAN = 'src/controller/balance/healing-plan.ts';
const HEALER = 'src/cluster/moves/healer.ts';
const RULES = 'src/cluster/moves/move-rules.ts';
const moved = (test) => ({ files: ['test/cluster/moves/mover.test.ts'], test });
const simulated = (test) => ({ files: ['test/cluster/moves/healer.test.ts'], test });
const planned = (test) => ({ files: ['test/controller/healing-plan.test.ts'], test });

export const healingMutants = [
  {
    name: 'healing-without-waiting',
    says: 'a node counts as gone as soon as it is absent',
    file: HEALER,
    changes: [['silentMs >= afterMs', 'silentMs >= 0']],
    killer: simulated('rolling restart'),
  },
  {
    name: 'healing-with-many-missing',
    says: 'replicas move although many nodes are missing',
    file: PLAN,
    changes: [['Math.max(1, nodes.length / 3)', 'nodes.length']],
    killer: simulated('two of five'),
  },
  {
    name: 'healing-ignores-twins',
    says: 'replicas move although two processes claim one node id',
    file: PLAN,
    changes: [['twins.length > 0', 'twins.length < 0']],
    killer: simulated('second process'),
  },
  {
    name: 'healing-without-majority',
    says: 'a partition moves while only its leader is in sync',
    file: PLAN,
    changes: [['.length > voters.length / 2', '.length > 0']],
    killer: planned('without a majority'),
  },
  {
    name: 'healing-hears-only-controller',
    says: 'one cut link makes a node count as gone',
    file: HEALER,
    changes: [
      [
        '[...reports.values()].flatMap((report) => report.silences)',
        'reports.get(this.#parts.self.id)?.silences ?? []',
      ],
    ],
    killer: simulated('only the controller'),
  },
  {
    name: 'healing-to-unfit-node',
    says: 'copies go to a node that may not receive replicas',
    file: HEALER,
    changes: [['isSettled && mayReceive(id)', 'isSettled']],
    killer: simulated('cannot serve'),
  },
  {
    name: 'healing-to-crashing-node',
    says: 'copies go to a node that has only just started',
    file: HEALER,
    changes: [['Math.min(SETTLE_MS, afterMs || SETTLE_MS)', '0']],
    killer: simulated('keeps crashing'),
  },
  {
    name: 'healing-moves-assigned',
    says: "a new node's share takes replicas that were assigned by hand",
    file: HEALER,
    changes: [['chosen.has(partition) ?', 'false ?']],
    killer: simulated('assigned by hand'),
  },
  {
    name: 'healing-never-yields',
    says: "a repair fights an operator's move",
    file: RULES,
    changes: [['(!isRepair(move) || restoresReplication(facts))', 'false']],
    killer: moved('repair yields'),
  },
  {
    name: 'repair-always-yields',
    says: 'a repair waits behind a move that keeps the lost replica',
    file: RULES,
    changes: [['(!isRepair(move) || restoresReplication(facts))', 'true']],
    killer: moved('repair goes ahead'),
  },
  {
    name: 'move-without-majority',
    says: 'a move goes on although its new voters cannot commit',
    file: RULES,
    changes: [['2 * absent.length >= wanted.length', 'false']],
    killer: moved('no majority'),
  },
  {
    name: 'default-growth-fills-disk',
    says: 'growth that nobody has asked for leaves less than a fifth of a disk free',
    file: 'src/cluster/moves/copy-room.ts',
    changes: [['leavesAmple ? AMPLE_FREE : 0', '0']],
    killer: { files: ['test/cluster/moves/default-growth.test.ts'], test: 'a fifth' },
  },
];
