/** EndTxn. Version 2 knows PRODUCER_FENCED. Version 5 gives the producer a new epoch for every transaction (KIP-890). */
import { EndTxn } from '../protocol/apis/transactions.js';
import type { Broker } from '../server/contract.js';
import { checkTransactionalId, newProducerId, submit } from './coordinator.js';
import { MAX_PRODUCER_EPOCH } from './transaction-machine.js';

export function serveEndTxn(broker: Broker): void {
  broker.handle(EndTxn, [0, 5], async ({ committed, ...producer }, context) => {
    checkTransactionalId(context, 'write', producer.transactionalId);
    const bumpsEpoch = context.version >= 5;
    const isExhausted = bumpsEpoch && producer.producerEpoch >= MAX_PRODUCER_EPOCH;
    const unusedProducerId = isExhausted ? await newProducerId(context.node) : -1;
    const result = committed ? 'commit' : 'abort';
    return submit(context, { type: 'end', ...producer, result, bumpsEpoch, unusedProducerId }, 2);
  });
}
