/**
 * InitProducerId. Version 3 lets a running producer ask for a new epoch (KIP-360); 4 knows PRODUCER_FENCED. Version 6, for
 * two-phase commit (KIP-939), is not served.
 */
import { InitProducerId } from '../protocol/apis/transactions.js';
import { KafkaError } from '../protocol/errors.js';
import type { RequestOf } from '../protocol/schema.js';
import type { Broker, RequestContext } from '../server/contract.js';
import { checkTransactionalId, newProducerId, submit } from './coordinator.js';
import type { ProducerIdentity } from './types.js';

export function serveInitProducerId(broker: Broker): void {
  broker.handle(InitProducerId, [0, 5], initProducerId, {
    failed: (_, errorCode) => ({ errorCode, producerId: -1, producerEpoch: -1 }),
  });
}

async function initProducerId(
  request: RequestOf<typeof InitProducerId>,
  context: RequestContext,
): Promise<ProducerIdentity> {
  const { transactionalId, transactionTimeoutMs: timeoutMs, producerId, producerEpoch } = request;
  if (transactionalId !== null) checkTransactionalId(context, 'write', transactionalId);
  else if (!context.allowed('idempotentWrite', 'cluster')) throw new KafkaError('CLUSTER_AUTHORIZATION_FAILED');
  if ((producerId === -1) !== (producerEpoch === -1)) throw new KafkaError('INVALID_REQUEST');
  if (transactionalId === null) return { producerId: await newProducerId(context.node), producerEpoch: 0 };

  if (timeoutMs <= 0 || timeoutMs > context.broker.options.transactionMaxTimeoutMs) {
    throw new KafkaError('INVALID_TRANSACTION_TIMEOUT');
  }
  const current = producerId === -1 ? null : { producerId, producerEpoch };
  const unusedProducerId = await newProducerId(context.node);
  return submit(context, { type: 'init', transactionalId, timeoutMs, current, unusedProducerId }, 4);
}
