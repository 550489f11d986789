/**
 * Checks a transactional write against its open transaction (KIP-890). Without the check, a write that arrives after its
 * marker would open a transaction that no coordinator ends, and read-committed consumers would stop there for ever.
 */
import { type BatchHeader, type Node, type Partition, sleep, type Timer, VarveError } from '../../../main.js';
import { CoordinatorTopic, TRANSACTION_TOPIC } from '../coordinator/coordinator-topic.js';
import { Errors, KafkaError } from '../protocol/errors.js';
import type { Hooks, RequestContext } from '../server/contract.js';
import type { Outcome, TransactionMachine, WriteCheck } from './transaction-machine.js';

/**
 * How long a write waits for its coordinator. The client's connection is blocked meanwhile, so it is told to retry well before its own
 * timeout.
 */
const COORDINATOR_WAIT_MS = 10_000;
/** The pauses between attempts to add a partition while the previous transaction's markers are written. */
const PAUSES_MS = [10, 30, 60];
/** The first versions of Produce that understand TRANSACTION_ABORTABLE, and that add their partitions themselves. */
const PRODUCE = { abortable: 11, adds: 12 };

/**
 * Asks the coordinator, on whichever node, whether a write is allowed.
 * @param adds whether the write adds its partition to the transaction (transaction version 2)
 * @returns a coordinator epoch. The write must be refused if the participant has a marker of this producer with a higher one.
 * @throws KafkaError
 */
export async function verifyWrite(node: Node, check: WriteCheck, adds: boolean): Promise<number> {
  let outcome = await askCoordinator(node, check, adds);
  for (const pauseMs of PAUSES_MS) {
    if (!('error' in outcome) || outcome.error !== 'CONCURRENT_TRANSACTIONS') break;
    await sleep(node.environment, pauseMs);
    outcome = await askCoordinator(node, check, adds);
  }
  if (!('error' in outcome)) return outcome.coordinatorEpoch;
  // This node has yet to learn of added coordinators.
  if (outcome.error === 'NOT_COORDINATOR') throw new KafkaError('COORDINATOR_NOT_AVAILABLE');
  if (outcome.error === 'INVALID_TXN_STATE') throw notAdded();
  throw new KafkaError(outcome.error === 'PRODUCER_FENCED' ? 'INVALID_PRODUCER_EPOCH' : outcome.error);
}

async function askCoordinator(node: Node, { participant, ...producer }: WriteCheck, adds: boolean): Promise<Outcome> {
  const ask = async (): Promise<Outcome> => {
    const { cluster } = node;
    if (cluster.view.topic(TRANSACTION_TOPIC.name) === undefined) await cluster.sync();
    if (cluster.view.topic(TRANSACTION_TOPIC.name) === undefined) return { error: 'INVALID_PRODUCER_ID_MAPPING' };
    const index = await new CoordinatorTopic(node, TRANSACTION_TOPIC).locate(producer.transactionalId);
    const machine = node.machine<TransactionMachine>(TRANSACTION_TOPIC.name, index);
    if (adds) return (await machine.submit({ type: 'add', ...producer, participants: [participant] }))!;
    return (await machine.ask({ ...producer, participant })) as Outcome;
  };
  let timer: Timer | undefined;
  const unavailable = (): KafkaError =>
    new KafkaError('COORDINATOR_NOT_AVAILABLE', 'the transaction coordinator is not available');
  try {
    return await new Promise((resolve, reject) => {
      timer = node.environment.after(COORDINATOR_WAIT_MS, () => reject(unavailable()));
      ask().then(resolve, reject);
    });
  } catch (error) {
    throw error instanceof VarveError ? unavailable() : error;
  } finally {
    node.environment.cancel(timer);
  }
}

/** Verifies a transaction's first batch in a partition. Later ones need no check while it is open there. */
export const verifyBatch: Hooks['verifyBatch'] = (context, transactionalId, partition, header) => {
  const known = partition.producer(header.producerId);
  const isOpen = known?.producerEpoch === header.producerEpoch && known.transactionStart >= 0;
  if (isOpen && !header.isTransactional) {
    throw new KafkaError(
      'INVALID_TXN_STATE',
      'the producer has an open transaction, but the batch is not transactional',
    );
  }
  if (isOpen || !header.isTransactional) return undefined;
  if (known === undefined) checkFirstSequence(context, partition, header);
  // The transactional id is set, since Produce refuses a transactional batch without one.
  return verifyFirstBatch(context, transactionalId!, partition, header);
};

async function verifyFirstBatch(
  { node, version }: RequestContext,
  transactionalId: string,
  partition: Partition,
  { producerId, producerEpoch }: BatchHeader,
): Promise<() => void> {
  const participant = { topic: partition.topic, topicId: partition.topicId, partition: partition.index };
  const check = { transactionalId, producerId, producerEpoch, participant };
  const coordinatorEpoch = await verifyWrite(node, check, version >= PRODUCE.adds).catch((error: unknown) => {
    throw forProduce(error, version);
  });
  return () => {
    const known = partition.producer(producerId);
    // If the partition has a higher producer epoch, the append itself refuses the batch.
    if (known === undefined || known.producerEpoch > producerEpoch) return;
    if (known.coordinatorEpoch > coordinatorEpoch) throw forProduce(notAdded(), version);
  };
}

/**
 * A partition accepts any sequence number from an unknown producer. If the first batch fails verification with a
 * retriable error, this check keeps the next pipelined batch from being accepted in its place.
 */
function checkFirstSequence({ connection, version }: RequestContext, partition: Partition, header: BatchHeader): void {
  const offered = connection.state(firstBatches);
  const first = offered.get(partition);
  const isSameEpoch = first?.producerId === header.producerId && first.producerEpoch === header.producerEpoch;
  // With transaction version 2, every transaction has a new epoch and begins at sequence 0.
  const lowest = version >= PRODUCE.adds ? 0 : isSameEpoch ? first.baseSequence : header.baseSequence;
  if (header.baseSequence > lowest) {
    const message = `a batch starts with sequence ${header.baseSequence}, expected ${lowest}`;
    throw new KafkaError('OUT_OF_ORDER_SEQUENCE_NUMBER', message);
  }
  offered.set(partition, header);
}

function firstBatches(): WeakMap<Partition, BatchHeader> {
  return new WeakMap();
}

function notAdded(): KafkaError {
  return new KafkaError('TRANSACTION_ABORTABLE', 'the partition was not added to an open transaction');
}

/** Translates coordinator errors, which producers do not expect in a Produce response. */
function forProduce(error: unknown, version: number): unknown {
  if (!(error instanceof KafkaError)) return error;
  const { errorCode, message } = error;
  if (errorCode === Errors.COORDINATOR_NOT_AVAILABLE) return new KafkaError('NOT_ENOUGH_REPLICAS', message);
  const isTooNew = errorCode === Errors.TRANSACTION_ABORTABLE && version < PRODUCE.abortable;
  return isTooNew ? new KafkaError('INVALID_TXN_STATE', message) : error;
}
