/** The transaction coordinators that this node leads, as the request handlers use them. */
import { type Node, VarveError } from '../../../main.js';
import { checkCapacity } from '../coordinator/capacity.js';
import { CoordinatorTopic, coordinatorError, TRANSACTION_TOPIC } from '../coordinator/coordinator-topic.js';
import { KafkaError } from '../protocol/errors.js';
import type { Broker, RequestContext } from '../server/contract.js';
import { MarkerWriter } from './marker-writer.js';
import { makeRoom } from './retirement.js';
import type { Accepted, Outcome, TransactionMachine } from './transaction-machine.js';
import type { AddCommand, EndCommand, InitCommand } from './types.js';

/** How long a request waits for transaction markers. Clients back off for much longer than markers usually take. */
const MARKER_WAIT_MS = 1000;
const PRODUCER_ID_WAIT_MS = 10_000;

export function transactionTopic({ node }: Broker): CoordinatorTopic<TransactionMachine> {
  return new CoordinatorTopic(node, TRANSACTION_TOPIC);
}

/** @throws KafkaError unless the client may use this transactional id */
export function checkTransactionalId(context: RequestContext, operation: 'write' | 'describe', id: string): void {
  if (!context.allowed(operation, 'transactionalId', id)) throw new KafkaError('TRANSACTIONAL_ID_AUTHORIZATION_FAILED');
  if (id === '') throw new KafkaError('INVALID_REQUEST', 'the transactional id is empty');
}

/** @throws KafkaError */
export async function newProducerId(node: Node): Promise<number> {
  try {
    return await node.cluster.newProducerId({ timeoutMs: PRODUCER_ID_WAIT_MS });
  } catch (error) {
    throw error instanceof VarveError ? new KafkaError('COORDINATOR_LOAD_IN_PROGRESS', error.message) : error;
  }
}

/**
 * Submits a client's command, and retries it once any outstanding transaction markers are written. A commit or abort is
 * final when it is replicated, but the response waits for the markers too, so that the producer's next write finds the
 * coordinator ready.
 * @param fencedSince the first version of the request that knows PRODUCER_FENCED
 * @throws KafkaError
 */
export async function submit(
  context: RequestContext,
  command: InitCommand | AddCommand | EndCommand,
  fencedSince: number,
): Promise<Accepted> {
  const { transactionalId } = command;
  const running = await context.broker.service(transactionTopic).coordinatorOf(transactionalId);
  const { machine } = running;
  if (command.type === 'init') await makeRoom(context.broker, running);
  if (command.type !== 'end')
    checkCapacity(context.broker, machine.bytes, 'POLICY_VIOLATION', () => machine.additionOf(command));
  const attempt = (): Promise<Outcome> =>
    (running.submit(command) as Promise<Outcome>).catch((error: unknown) => {
      throw coordinatorError(error);
    });
  const isMarking = (): boolean => running.isLeading && machine.awaitsMarkers(transactionalId);
  const whenMarked = async (): Promise<void> => {
    if (isMarking()) await MarkerWriter.of(context.node).whenCompleted(running, transactionalId, MARKER_WAIT_MS);
  };

  let outcome = await attempt();
  if (!('error' in outcome)) {
    if (command.type === 'end') await whenMarked();
  } else if (outcome.error === 'CONCURRENT_TRANSACTIONS') {
    await whenMarked();
    if (!isMarking()) outcome = await attempt();
  }
  if (!('error' in outcome)) return outcome;
  const isTooNew = outcome.error === 'PRODUCER_FENCED' && context.version < fencedSince;
  throw new KafkaError(isTooNew ? 'INVALID_PRODUCER_EPOCH' : outcome.error);
}
