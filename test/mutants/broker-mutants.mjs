/** Bugs planted in the brokers, one at a time (scripts/mutants.mjs runs them). The table has the form of store-mutants.mjs. */
const transactionMachine = 'src/brokers/kafka/transactions/transaction-machine.ts';
const simulatedTransactions = {
  files: ['test/brokers/kafka/transactions/simulation.test.ts'],
  env: { TRANSACTION_SEEDS: '5' },
};
const groups = { files: ['test/brokers/kafka/groups/simulation.test.ts'], env: { GROUP_SEEDS: '6' } };

export const brokerMutants = [
  {
    name: 'marker-rounds-share-an-epoch',
    says: 'a repeated transaction marker does not fence the first attempt, which can then end the next transaction',
    file: transactionMachine,
    changes: [
      ['transaction.coordinatorEpoch++;', 'if (transaction.changedAt === entry.time) transaction.coordinatorEpoch++;'],
    ],
    killer: simulatedTransactions,
  },
  {
    name: 'init-forgets-markers',
    says: 'a new producer instance starts before the markers of the old one are written',
    file: transactionMachine,
    changes: [['if (isPrepared(known.state)) return CONCURRENT;', 'this.#open.delete(transactionalId);']],
    killer: simulatedTransactions,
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
    killer: groups,
  },
  {
    name: 'revocation-not-awaited',
    says: 'a KIP-848 member gets a partition before its previous owner has given it up',
    file: 'src/brokers/kafka/groups/machine/consumer-group.ts',
    changes: [['if (mayOwnAny(owned, member.revoking)) {', 'if (false) {']],
    killer: groups,
  },
];
