/** DescribeTransactions and ListTransactions (KIP-664). The latter filters by duration from version 1, by pattern from 2. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { coordinatorError } from '../coordinator/coordinator-topic.js';
import { compilePattern } from '../coordinator/pattern.js';
import { DescribeTransactions, ListTransactions } from '../protocol/apis/transactions.js';
import { errorCodeOf, KafkaError } from '../protocol/errors.js';
import type { Item, RequestOf, ResponseOf } from '../protocol/schema.js';
import type { Broker, RequestContext } from '../server/contract.js';
import { checkTransactionalId, transactionTopic } from './coordinator.js';
import type { TransactionMachine } from './transaction-machine.js';

/** A pattern is matched against many ids over several event-loop turns. */
const SLICE_MS = 5;

/** Those that Kafka has. No transaction is ever in the last two here. */
const STATES: ReadonlySet<string> = new Set([
  'Empty',
  'Ongoing',
  'PrepareCommit',
  'PrepareAbort',
  'CompleteCommit',
  'CompleteAbort',
  'PrepareEpochFence',
  'Dead',
]);

export function serveDescribeTransactions(broker: Broker): void {
  broker.handle(DescribeTransactions, [0, 0], async ({ transactionalIds }, context) => {
    const transactionStates = [];
    for (const transactionalId of transactionalIds) {
      const fields = await describe(transactionalId, context).catch((error) => ({ errorCode: errorCodeOf(error) }));
      transactionStates.push({ transactionalId, ...fields });
    }
    return { transactionStates };
  });
  broker.handle(ListTransactions, [0, 2], list);
}

async function describe(
  transactionalId: string,
  context: RequestContext,
): Promise<Item<ResponseOf<typeof DescribeTransactions>['transactionStates']>> {
  checkTransactionalId(context, 'describe', transactionalId);
  const transaction = await query(context, transactionalId, (machine) => machine.describe(transactionalId));
  if (transaction === undefined) throw new KafkaError('TRANSACTIONAL_ID_NOT_FOUND');
  const topics = new Map<string, number[]>();
  for (const { topic, partition } of transaction.participants) {
    if (!context.allowed('describe', 'topic', topic)) continue;
    if (!topics.has(topic)) topics.set(topic, []);
    topics.get(topic)!.push(partition);
  }
  return {
    transactionState: transaction.state,
    transactionTimeoutMs: transaction.timeoutMs,
    transactionStartTimeMs: transaction.startedAt,
    producerId: transaction.producerId,
    producerEpoch: transaction.producerEpoch,
    topics: Array.from(topics, ([topic, partitions]) => ({ topic, partitions })),
  };
}

/** Of the coordinators that this node leads: clients ask every node. */
async function list(
  { stateFilters, producerIdFilters, durationFilter, transactionalIdPattern }: RequestOf<typeof ListTransactions>,
  context: RequestContext,
): Promise<ResponseOf<typeof ListTransactions>> {
  const matches = transactionalIdPattern ? await compilePattern(transactionalIdPattern) : () => true;
  const { led } = context.broker.service(transactionTopic);
  const all = await Promise.all(led.map((index) => query(context, index, (machine) => machine.list()))).catch(() => {
    // The one code for which clients ask the same node again.
    throw new KafkaError('COORDINATOR_LOAD_IN_PROGRESS');
  });
  const states = new Set(stateFilters);
  const producerIds = new Set(producerIdFilters);
  const now = Date.now();
  const transactionStates = [];
  let sliceEnd = performance.now() + SLICE_MS;
  for (const { transactionalId, producerId, state, startedAt } of all.flat()) {
    if (states.size > 0 && !states.has(state)) continue;
    if (producerIds.size > 0 && !producerIds.has(producerId)) continue;
    if (durationFilter >= 0 && now - startedAt <= durationFilter) continue;
    if (!context.allowed('describe', 'transactionalId', transactionalId)) continue;
    if (matches(transactionalId)) transactionStates.push({ transactionalId, producerId, transactionState: state });
    if (performance.now() < sliceEnd) continue;
    await nextTurn();
    sliceEnd = performance.now() + SLICE_MS;
  }
  return { unknownStateFilters: [...states].filter((state) => !STATES.has(state)), transactionStates };
}

async function query<T>(
  { broker }: RequestContext,
  key: string | number,
  read: (machine: TransactionMachine) => T,
): Promise<T> {
  const running = await broker.service(transactionTopic).loaded(key);
  return running.query(read).catch((error: unknown) => {
    throw coordinatorError(error);
  });
}
