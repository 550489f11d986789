/** Idempotent producers and transactions. transaction-machine.ts explains the design. */
import { TRANSACTION_TOPIC } from '../coordinator/coordinator-topic.js';
import type { Family } from '../server/contract.js';
import { serveAddToTxn } from './add-to-txn.js';
import { serveDescribeProducers } from './describe-producers.js';
import { serveDescribeTransactions } from './describe-transactions.js';
import { serveEndTxn } from './end-txn.js';
import { hangingTransactions } from './hanging-transactions.js';
import { serveInitProducerId } from './init-producer-id.js';
import { MarkerWriter } from './marker-writer.js';
import { TransactionMachine } from './transaction-machine.js';
import { verifyBatch } from './verification.js';

export const transactions: Family = {
  machines: { [TRANSACTION_TOPIC.machine]: ({ node }) => new TransactionMachine(MarkerWriter.of(node)) },
  start(broker) {
    serveInitProducerId(broker);
    serveAddToTxn(broker);
    serveEndTxn(broker);
    serveDescribeTransactions(broker);
    serveDescribeProducers(broker);
    broker.service(hangingTransactions);
    broker.hooks.verifyBatch = verifyBatch;
    broker.feature('transaction.version', 2);
  },
};
