/** DescribeTransactions and ListTransactions (KIP-664). The latter filters by duration from version 1, by pattern from 2. */
import { coordinatorError } from '../coordinator/coordinator-topic.js';
import { matchNames } from '../coordinator/pattern.js';
import { listedNames, stepsFor, storedIds } from '../coordinator/short-names.js';
import { DescribeTransactions, ListTransactions } from '../protocol/apis/transactions.js';
import { errorCodeOf, KafkaError } from '../protocol/errors.js';
import type { Item, RequestOf, ResponseOf } from '../protocol/schema.js';
import type { Broker, RequestContext } from '../server/contract.js';
import { checkTransactionalId, transactionTopic } from './coordinator.js';
import type { TransactionMachine } from './transaction-machine.js';
import type { Transaction } from './types.js';
import { msBetween } from '../../../conventions/log-time.js';

/** Kafka's transaction states. The last two never occur here. */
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
    const storedId = storedIds(context, (machine: TransactionMachine) =>
      machine.list().map(({ transactionalId }) => transactionalId),
    );
    return {
      transactionStates: await context.map(transactionalIds, async (transactionalId) => ({
        transactionalId,
        ...(await describe(transactionalId, context, storedId).catch((error) => ({ errorCode: errorCodeOf(error) }))),
      })),
    };
  });
  broker.handle(ListTransactions, [0, 2], list);
}

async function describe(
  name: string,
  context: RequestContext,
  storedId: (machine: TransactionMachine, name: string) => Promise<string>,
): Promise<Item<ResponseOf<typeof DescribeTransactions>['transactionStates']>> {
  checkTransactionalId(context, 'describe', name);
  const machine = await query(context, name, (current) => current);
  const transaction = machine.describe(await storedId(machine, name));
  if (transaction === undefined) throw new KafkaError('TRANSACTIONAL_ID_NOT_FOUND');
  await context.budget.pace(transaction.participants.length);
  const topics = new Map<string, number[]>();
  for (const { topic, partition } of transaction.participants) {
    if (!context.holds('describe', 'topic', topic)) continue;
    if (!topics.has(topic)) topics.set(topic, []);
    topics.get(topic)!.push(partition);
  }
  return {
    transactionState: transaction.state,
    transactionTimeoutMs: transaction.timeoutMs,
    transactionStartTimeMs: transaction.startedAt < 0 ? -1 : machine.clock.converter()(transaction.startedAt),
    producerId: transaction.producerId,
    producerEpoch: transaction.producerEpoch,
    topics: Array.from(topics, ([topic, partitions]) => ({ topic, partitions })),
  };
}

/** Lists only the transactions of the coordinators that this node leads, since clients ask every node. */
async function list(
  { stateFilters, producerIdFilters, durationFilter, transactionalIdPattern }: RequestOf<typeof ListTransactions>,
  context: RequestContext,
): Promise<ResponseOf<typeof ListTransactions>> {
  const { led } = context.broker.service(transactionTopic);
  const machines = await Promise.all(led.map((index) => query(context, index, (machine) => machine))).catch(() => {
    // COORDINATOR_LOAD_IN_PROGRESS is the one code for which clients ask the same node again.
    throw new KafkaError('COORDINATOR_LOAD_IN_PROGRESS');
  });
  const states = new Set(stateFilters);
  const producerIds = new Set(producerIdFilters);
  let found: Pick<Transaction, 'transactionalId' | 'producerId' | 'state'>[] = [];
  for (const machine of machines) {
    const now = machine.clock.now();
    for (const transaction of machine.list()) {
      const { transactionalId, producerId, state, startedAt } = transaction;
      const waiting = context.budget.pace(1);
      if (waiting !== undefined) await waiting;
      if (states.size > 0 && !states.has(state)) continue;
      if (producerIds.size > 0 && !producerIds.has(producerId)) continue;
      if (durationFilter >= 0 && msBetween(startedAt, now) <= durationFilter) continue;
      if (context.holds('describe', 'transactionalId', transactionalId))
        found.push({ transactionalId, producerId, state });
    }
  }
  if (transactionalIdPattern) {
    const matches = await matchNames(
      transactionalIdPattern,
      found.map(({ transactionalId }) => transactionalId),
      context.budget,
    );
    found = found.filter((_, i) => matches[i]);
  }
  const listed = listedNames();
  const transactionStates = [];
  for (const { transactionalId, producerId, state } of found) {
    const waiting = context.budget.pace(stepsFor(transactionalId));
    if (waiting !== undefined) await waiting;
    transactionStates.push({ transactionalId: listed(transactionalId), producerId, transactionState: state });
  }
  return { unknownStateFilters: [...states].filter((state) => !STATES.has(state)), transactionStates };
}

async function query<T>(
  { broker }: RequestContext,
  key: string | number,
  read: (machine: TransactionMachine) => T,
): Promise<T> {
  const topic = broker.service(transactionTopic);
  const running = await (typeof key === 'string' ? topic.coordinatorOf(key) : topic.loaded(key));
  return running.query(read).catch((error: unknown) => {
    throw coordinatorError(error);
  });
}
