/** Bugs planted in the guards of a founding and of a takeover. The table has the form of store-mutants.mjs. */
const takeover = { files: ['test/cluster/replica/takeover.test.ts'] };
const GUARD = 'src/cluster/control/history-guard.ts';

export const outageMutants = [
  {
    name: 'founding-unchecked',
    says: 'nodes of two foundings replicate to each other',
    file: 'src/cluster/node/founding-guard.ts',
    changes: [['|| isRegistered(peer)) return;', '|| isRegistered(peer) || peer.id > 0) return;']],
    killer: { files: ['test/cluster/node/founding-guard.test.ts'] },
  },
  {
    name: 'takeover-by-abstainer',
    says: 'one of two replicas continues without consent, although it has lost data',
    file: 'src/cluster/replica/takeover.ts',
    changes: [['isAbstaining && history.end === log.end', 'isAbstaining && history.end < 0']],
    killer: takeover,
  },
  {
    name: 'takeover-by-both',
    says: 'each of two replicas continues alone',
    file: 'src/cluster/replica/takeover.ts',
    changes: [['fence.epoch > 0 && lastEpoch', 'fence.epoch < 0 && lastEpoch']],
    killer: takeover,
  },
  {
    name: 'takeover-survivor-unfenced',
    says: 'a survivor that was given up elects itself',
    file: 'src/cluster/replica/raft-options.ts',
    changes: [['log.lastEpoch < EPOCH_GAP || ', 'EPOCH_GAP > 0 || ']],
    killer: takeover,
  },
  {
    name: 'takeover-fence-ignored',
    says: 'replicas elect a log from before the fence',
    file: GUARD,
    changes: [['if (fence > 0 && ', 'if (fence < 0 && ']],
    killer: takeover,
  },
  {
    name: 'takeover-fence-not-awaited',
    says: 'returning replicas elect before they have heard the controller',
    file: GUARD,
    changes: [['if (controller.wasCurrent || ', 'if (replica.term >= 0 || ']],
    killer: takeover,
  },
  {
    name: 'recovery-commits-alone',
    says: 'a provisional configuration commits',
    file: 'src/raft/replication.ts',
    changes: [['if (configurations.current.isProvisional) return highWatermark;', '']],
    killer: { ...takeover, test: 'acknowledges nothing until' },
  },
  {
    name: 'recovery-elects-itself',
    says: 'a former survivor wins an early election alone',
    file: 'src/raft/roles.ts',
    changes: [['    if (configurations.current.isProvisional) return;\n', '']],
    killer: { ...takeover, test: 'does not elect itself' },
  },
  {
    name: 'recovery-truncates-given-up',
    says: 'a leader truncates the records that a recovery gave up',
    file: 'src/cluster/control/history-guard.ts',
    changes: [['if (this.protects(replica)) return false;', '']],
    killer: { ...takeover, test: 'mistaken' },
  },
];
