/**
 * Aborts transactions that are open at a participant although their coordinator has finished with them. The protocol
 * never causes this, but restoring a backup of an earlier release can, since its partitions were copied at different
 * times, and so can losing a marker under a relaxed flush policy.
 *
 * A coordinator releases a participant only after its marker is committed. So a transaction hangs for good if it is
 * open both before and after the coordinator reports that it owes no marker. Producer ids that no coordinator knows are
 * left alone: they belong to another user of the partition.
 */
import { type Node, type Timer, VarveError } from '../../../main.js';
import { CoordinatorTopic, TRANSACTION_TOPIC } from '../coordinator/coordinator-topic.js';
import { KafkaError } from '../protocol/errors.js';
import type { Broker } from '../server/contract.js';
import { keyOf, type TransactionMachine } from './transaction-machine.js';
import type { Participant } from './types.js';

const SWEEP_MS = 10_000;

/** A transaction participant (a partition or group coordinator) that this node leads. */
export interface LedParticipant {
  readonly participant: Participant;
  /** The open transactions: for each producer id, a number that differs between two transactions of that producer. */
  openTransactions(): ReadonlyMap<number, number>;
  /** Resolves once a majority has confirmed the leadership. */
  confirm(): Promise<unknown>;
}

export class HangingTransactions {
  readonly #broker: Broker;
  readonly #coordinators: CoordinatorTopic<TransactionMachine>;
  readonly #sources: (() => Iterable<LedParticipant>)[];
  /** The transactions that were open at the last sweep, by participant. Only those are checked in the next one. */
  #seen = new Map<string, ReadonlyMap<number, number>>();
  #timer: Timer | undefined;

  constructor(broker: Broker) {
    this.#broker = broker;
    this.#coordinators = new CoordinatorTopic(broker.node, TRANSACTION_TOPIC);
    this.#sources = [() => unstablePartitions(broker.node)];
    broker.onClose(() => broker.node.environment.cancel(this.#timer));
    this.#sweepLater();
  }

  watch(source: () => Iterable<LedParticipant>): void {
    this.#sources.push(source);
  }

  async sweep(): Promise<void> {
    if (!this.#coordinators.exists) return;
    const before = this.#seen;
    this.#seen = new Map();
    for (const led of this.#sources.flatMap((source) => [...source()])) {
      const key = keyOf(led.participant);
      const sweepOne = async (): Promise<void> => {
        const open = led.openTransactions();
        this.#seen.set(key, open);
        const old = new Map([...open].filter(([producerId, number]) => before.get(key)?.get(producerId) === number));
        if (old.size > 0) await this.#abortDisowned(led, old);
      };
      await sweepOne().catch(leaveToNextSweep);
    }
  }

  async #abortDisowned(led: LedParticipant, old: ReadonlyMap<number, number>): Promise<void> {
    const { participant } = led;
    for (const index of this.#coordinators.indexes) {
      const coordinator = this.#coordinators.handle(index);
      const disowned = await coordinator.ask({ participant, producerIds: [...old.keys()] });
      if (!Array.isArray(disowned) || disowned.length === 0) continue;
      await led.confirm();
      for (const { transactionalId, producerId } of disowned) {
        if (led.openTransactions().get(producerId) !== old.get(producerId)) continue;
        const outcome = await coordinator.submit({ type: 'abort-hanging', transactionalId, producerId, participant });
        if ('error' in outcome!) continue;
        const partition = `${participant.topic}-${participant.partition}`;
        this.#broker.event('warn', 'hanging-transaction-aborted', { transactionalId, partition });
      }
    }
  }

  #sweepLater(): void {
    if (this.#broker.closing.aborted) return;
    this.#timer = this.#broker.node.environment.after(SWEEP_MS, async () => {
      await this.sweep().catch(leaveToNextSweep);
      this.#sweepLater();
    });
    this.#timer.unref();
  }
}

export function hangingTransactions(broker: Broker): HangingTransactions {
  return new HangingTransactions(broker);
}

function* unstablePartitions(node: Node): Iterable<LedParticipant> {
  for (const { name: topic, topicId, partitions } of node.cluster.view.topics) {
    for (const [index, { leader }] of partitions.entries()) {
      if (leader !== node.options.nodeId) continue;
      const partition = node.partition(topic, index);
      if (partition.lastStableOffset === partition.highWatermark) continue;
      yield {
        participant: { topic, topicId, partition: index },
        openTransactions: () => {
          const open = partition.producers().filter(({ transactionStart }) => transactionStart >= 0);
          return new Map(open.map(({ producerId, transactionStart }) => [producerId, transactionStart]));
        },
        confirm: () => partition.offsetFor('end'),
      };
    }
  }
}

/** Ignores an error from a leadership change or a closing node, leaving the work to the next sweep. */
function leaveToNextSweep(error: unknown): void {
  if (!(error instanceof VarveError || error instanceof KafkaError)) throw error;
}
