/** Carries out the effects of one node's transaction machines: writes markers wherever their partitions are led. */
import { type EndTransactionOptions, type Node, VarveError } from '../../../main.js';
import { CoordinatorTopic, TRANSACTION_TOPIC } from '../coordinator/coordinator-topic.js';
import { storedTopic } from '../../../topic-access/stored-topic.js';
import {
  type MarkerRound,
  ROUND_TIMEOUT_MS,
  type TransactionEffects,
  type TransactionMachine,
} from './transaction-machine.js';
import type { Participant } from './types.js';

/** Marker writes time out after half a round, which leaves time to report the round's outcome. */
const timeoutMs = ROUND_TIMEOUT_MS / 2;
/** The limit on participants in one report of written markers, so that it fits one command. The next round covers the rest. */
const REPORTED_MAX = 2000;

interface Waiter {
  readonly coordinator: { readonly isLeading: boolean };
  readonly wake: () => void;
}

const writers = new WeakMap<Node, MarkerWriter>();

export class MarkerWriter implements TransactionEffects {
  readonly #node: Node;
  readonly #waiting = new Map<string, Set<Waiter>>();

  private constructor(node: Node) {
    this.#node = node;
  }

  static of(node: Node): MarkerWriter {
    const writer = writers.get(node) ?? new MarkerWriter(node);
    writers.set(node, writer);
    return writer;
  }

  writeMarkers(round: MarkerRound): void {
    // Errors are ignored: without a report, the state machine repeats the round of markers.
    this.#run(round).catch(ignoreVarveError);
  }

  completed(transactionalId: string): void {
    for (const { wake } of this.#waiting.get(transactionalId) ?? []) wake();
  }

  resigned(): void {
    for (const waiting of this.#waiting.values()) {
      for (const { coordinator, wake } of waiting) if (!coordinator.isLeading) wake();
    }
  }

  /** Resolves when the coordinator completes a transaction of this id or resigns, or the time is up. */
  whenCompleted(coordinator: Waiter['coordinator'], transactionalId: string, maxWaitMs: number): Promise<void> {
    return new Promise((resolve) => {
      const waiting = this.#waiting.get(transactionalId) ?? new Set();
      const wake = (): void => {
        this.#node.environment.cancel(timer);
        waiting.delete(waiter);
        if (waiting.size === 0) this.#waiting.delete(transactionalId);
        resolve();
      };
      const timer = this.#node.environment.after(maxWaitMs, wake);
      const waiter = { coordinator, wake };
      this.#waiting.set(transactionalId, waiting.add(waiter));
    });
  }

  async #run({ transactionalId, marker, participants }: MarkerRound): Promise<void> {
    const isDone = await Promise.all(participants.map((each) => this.#write(each, marker).catch(ignoreVarveError)));
    const index = await new CoordinatorTopic(this.#node, TRANSACTION_TOPIC).locate(transactionalId);
    await this.#node.machine<TransactionMachine>(TRANSACTION_TOPIC.name, index).submit({
      type: 'marked',
      transactionalId,
      producerId: marker.producerId,
      coordinatorEpoch: marker.coordinatorEpoch,
      participants: participants.filter((_, i) => isDone[i]).slice(0, REPORTED_MAX),
    });
  }

  /** @returns whether the participant needs no further marker */
  async #write({ topic, topicId, partition }: Participant, marker: EndTransactionOptions): Promise<boolean> {
    const node = this.#node;
    const view = storedTopic(node.cluster.view, { topic, topicId });
    if (view === undefined) {
      // The topic was deleted, or this node does not know it yet.
      await node.cluster.sync({ timeoutMs });
      return storedTopic(node.cluster.view, { topic, topicId }) === undefined;
    }
    if (view.settings.machine !== undefined) {
      await node.machine(topic, partition).submit({ type: 'end-transaction', ...marker });
      return true;
    }
    try {
      await node.partition(topic, partition, { forward: true }).endTransaction({ ...marker, timeoutMs });
    } catch (error) {
      // PRODUCER_FENCED means that no transaction is open there, since a partition accepts a higher producer epoch only with a marker or
      // outside a transaction.
      if (!(error instanceof VarveError) || error.code !== 'PRODUCER_FENCED') throw error;
    }
    return true;
  }
}

function ignoreVarveError(error: unknown): void {
  if (!(error instanceof VarveError)) throw error;
}
