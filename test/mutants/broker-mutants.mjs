/** Bugs planted in the brokers, one at a time (scripts/mutants.mjs runs them). The table has the form of store-mutants.mjs. */
const transactionMachine = 'src/brokers/kafka/transactions/transaction-machine.ts';
const transactions = { files: ['test/brokers/kafka/transactions/transaction-machine.test.ts'] };
const pipeline = { workload: 'kafka', seeds: [1, 10] };

export const brokerMutants = [
  {
    name: 'stored-group-passed-over',
    says: 'after coordinators were added, a stored group is looked for in a new one, and so loses its offsets',
    file: 'src/brokers/kafka/coordinator/coordinator-topic.ts',
    changes: [["return residence === 'here';", 'return false;']],
    killer: { files: ['test/brokers/kafka/coordinator/growth.test.ts'], test: 'keep their coordinators' },
  },
  {
    name: 'marker-rounds-share-an-epoch',
    says: 'a repeated transaction marker does not fence the first attempt, which can then end the next transaction',
    file: transactionMachine,
    changes: [
      ['transaction.coordinatorEpoch++;', 'if (transaction.changedAt === entry.time) transaction.coordinatorEpoch++;'],
    ],
    killer: transactions,
  },
  {
    name: 'init-forgets-markers',
    says: 'a new producer instance starts before the markers of the old one are written',
    file: transactionMachine,
    changes: [['if (isPrepared(known.state)) return CONCURRENT;', 'this.#open.delete(transactionalId);']],
    killer: transactions,
  },
  {
    name: 'write-behind-its-marker',
    says: 'a transactional batch is appended although its marker arrived after the check',
    file: 'src/brokers/kafka/transactions/verification.ts',
    changes: [['known.coordinatorEpoch > coordinatorEpoch', 'known.coordinatorEpoch > coordinatorEpoch + 1']],
    killer: { files: ['test/brokers/kafka/transactions/requests.test.ts'] },
  },
  {
    name: 'old-generation-commits',
    says: 'a member of a classic Kafka group commits offsets after it was removed, or for an earlier generation',
    file: 'src/brokers/kafka/groups/machine/classic-group.ts',
    changes: [['return this.checkClaim(commit) || (isWaiting', 'return (isWaiting']],
    killer: pipeline,
  },
  {
    name: 'revocation-not-awaited',
    says: 'a KIP-848 member gets a partition before its previous owner has given it up',
    file: 'src/brokers/kafka/groups/machine/consumer-group.ts',
    changes: [['if (mayOwnAny(owned, member.revoking)) {', 'if (false) {']],
    killer: pipeline,
  },
  {
    name: 'aborted-offsets-committed',
    says: 'the offsets of an aborted Kafka transaction are committed',
    file: 'src/brokers/kafka/groups/machine/group-offsets.ts',
    changes: [['if (!isCommit) return;', '']],
    killer: pipeline,
  },
  {
    name: 'raft-batches-fetched',
    says: "a Kafka consumer of a topic with sparse offsets gets Raft's control batches",
    file: 'src/brokers/kafka/data/fetched-partitions.ts',
    changes: [['= withoutRaftBatches(partitionOf(', '= (partitionOf(']],
    killer: pipeline,
  },
];
