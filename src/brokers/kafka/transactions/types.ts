/**
 * What the transaction coordinator stores: its commands and its state. Logs of every release must stay readable, so fields are
 * only ever added, and a change of meaning needs a new `StateMachine.version`.
 */
import { KAFKA_TRANSACTION_FEATURES } from '../../../conventions/machine-features.js';
import type { TransactionResult } from '../../../main.js';
import type { Seal } from '../coordinator/homes.js';
import type { LogTime } from '../../../conventions/log-time.js';

/** A transaction's state, under the names that Kafka's DescribeTransactions reports. */
export type TransactionState =
  | 'Empty'
  | 'Ongoing'
  | 'PrepareCommit'
  | 'PrepareAbort'
  | 'CompleteCommit'
  | 'CompleteAbort';

/** One instance of a producer. */
export interface ProducerIdentity {
  readonly producerId: number;
  readonly producerEpoch: number;
}

/** A partition that gets a transaction marker, in a user's topic or in the group coordinator's. */
export interface Participant {
  readonly topic: string;
  readonly topicId: string;
  readonly partition: number;
}

/** A transactional id and its latest transaction. */
export interface Transaction<Participants = readonly Participant[]> {
  readonly transactionalId: string;
  producerId: number;
  producerEpoch: number;
  /**
   * The producer id and epoch before the last epoch bump, which the producer may have missed (KIP-360). Null after a
   * new producer instance has initialized.
   */
  previous: ProducerIdentity | null;
  /** The epoch of the latest round of markers; 0 before the first. See transaction-machine.ts. */
  coordinatorEpoch: number;
  timeoutMs: number;
  state: TransactionState;
  /** Participants that have no marker yet. */
  readonly participants: Participants;
  /** When the transaction began; −1 in the state Empty. */
  startedAt: LogTime;
  /** When the transaction entered its current state. */
  changedAt: LogTime;
  /** Depending on the state: when the transaction times out, the next round of markers begins, or the id expires. */
  deadline: number;
}

export interface InitCommand {
  readonly type: 'init';
  readonly transactionalId: string;
  readonly timeoutMs: number;
  /** The current id and epoch if a running producer asks for a new epoch; null for a new instance. */
  readonly current: ProducerIdentity | null;
  /** A fresh producer id, used if the transactional id is new or its epochs are exhausted. */
  readonly unusedProducerId: number;
}

export interface AddCommand extends ProducerIdentity {
  readonly type: 'add';
  readonly transactionalId: string;
  readonly participants: readonly Participant[];
}

export interface EndCommand extends ProducerIdentity {
  readonly type: 'end';
  readonly transactionalId: string;
  readonly result: TransactionResult;
  /** Transaction version 2 (KIP-890): the producer continues with a new epoch, which fences its own delayed requests. */
  readonly bumpsEpoch: boolean;
  /** A fresh producer id, needed with `bumpsEpoch` when the producer epoch is exhausted; otherwise −1. */
  readonly unusedProducerId: number;
}

/** Reports the outcome of a round of transaction markers. */
export interface MarkedCommand {
  readonly type: 'marked';
  readonly transactionalId: string;
  readonly producerId: number;
  readonly coordinatorEpoch: number;
  /** Participants whose marker is committed, or which need none any more. */
  readonly participants: readonly Participant[];
}

/** Aborts a producer's hanging transaction: one that is open at the participant, and that no marker will end. */
export interface AbortHangingCommand {
  readonly type: 'abort-hanging';
  readonly transactionalId: string;
  readonly producerId: number;
  readonly participant: Participant;
}

/** Retires those of the listed transactional ids that were used once. */
export interface RetireCommand {
  readonly type: 'retire';
  readonly ids: readonly string[];
}

/** Sets how long idle transactional ids are kept, including existing ones. */
export interface ConfigureCommand {
  readonly type: 'configure';
  readonly idExpiryMs: number;
}

export type ProducerCommand = InitCommand | AddCommand | EndCommand | MarkedCommand | AbortHangingCommand;
export type TransactionCommand = ProducerCommand | RetireCommand | ConfigureCommand | Seal;

// A new command states its feature in conventions/machine-features.ts: see CONTRIBUTING.md.
KAFKA_TRANSACTION_FEATURES satisfies Record<TransactionCommand['type'], string>;

/** Retired ids with consecutive numbers, which were last used on one day. See retired-ids.ts. */
export interface RetiredRun {
  readonly first: number;
  last: number;
  minProducerId: number;
  maxProducerId: number;
  /** The lowest producer epoch in the run: 1 if every id committed with transaction version 2, else 0. */
  minEpoch: number;
  readonly timeoutMs: number;
  readonly dayEnd: number;
}

export type RetiredSeries = readonly [series: string, runs: RetiredRun[]];

export interface TransactionSnapshot {
  readonly transactions: readonly Transaction[];
}

/** A part of the transaction coordinator's snapshot, which is split from feature level 6 on. */
export type TransactionsPart =
  | TransactionSnapshot
  | { readonly seal: Seal }
  | { readonly retired: RetiredSeries }
  | { readonly idExpiryMs: number; readonly oldestRetired: number | null };
