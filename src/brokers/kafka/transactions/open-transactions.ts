/** The open transactions that this node coordinates, for operators. */
import type { Node, TransactionActivity } from '../../../main.js';
import { CoordinatorTopic, TRANSACTION_TOPIC } from '../coordinator/coordinator-topic.js';
import { shortName } from '../coordinator/short-names.js';
import type { TransactionMachine } from './transaction-machine.js';

export function* openTransactions(node: Node): Iterable<TransactionActivity> {
  const coordinators = new CoordinatorTopic<TransactionMachine>(node, TRANSACTION_TOPIC);
  for (const index of coordinators.led) {
    const machine = coordinators.handle(index).local?.machine;
    if (machine === undefined) continue;
    const dateOf = machine.clock.converter();
    for (const { transactionalId, state, startedAt, timeoutMs, participants } of machine.listOpen()) {
      const partitions = participants.map(({ topic, partition }) => ({ topic, partition }));
      yield {
        id: shortName(transactionalId),
        protocol: 'kafka',
        state,
        startedAt: dateOf(startedAt),
        timeoutMs,
        partitions,
      };
    }
  }
}
