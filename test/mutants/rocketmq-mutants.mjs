/** Bugs planted in the RocketMQ listener. The table has the form of store-mutants.mjs. */
const simulated = { workload: 'rocketmq', seeds: [1, 10] };

export const rocketmqMutants = [
  {
    name: 'rocketmq-append-not-idempotent',
    says: 'a RocketMQ send whose leader was lost is stored again when the broker repeats it',
    file: 'src/topic-access/appender.ts',
    changes: [['{ producerId: producer.id, producerEpoch: 0, baseSequence }', '']],
    killer: { ...simulated, seeds: [1, 20], flags: ['--only', 'kill,reset', '--fault-every', '1'] },
  },
  {
    name: 'rocketmq-sends-share-an-offset',
    says: 'RocketMQ sends that are appended together are all acknowledged with the offset of the first',
    file: 'src/brokers/rocketmq/storage/message-queue.ts',
    changes: [['onAppended(offset + index)', 'onAppended(offset)']],
    killer: simulated,
  },
  {
    name: 'rocketmq-rollback-commits',
    says: 'a rollback (12) is taken for a commit (8), whose bit it has',
    file: 'src/brokers/rocketmq/server/producing.ts',
    changes: [["decision === SysFlag.Commit ? 'commit'", "decision & SysFlag.Commit ? 'commit'"]],
    killer: simulated,
  },
];
