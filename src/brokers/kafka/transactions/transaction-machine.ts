/**
 * The transaction coordinator (KIP-98, KIP-360, KIP-890) of the transactional ids that map to one partition, as a pure state machine.
 *
 *   Empty, Complete* ──add──▶ Ongoing ──end, timeout, init──▶ Prepare* ──all markers written──▶ Complete* ──idle──▶ forgotten
 *
 * Markers are written in rounds. A round is an effect, and its outcome comes back as a `marked` command. Whatever is unreported
 * at the deadline is written again in the next round, so a lost leader, request or report only costs time.
 *
 * Every round has a higher coordinator epoch than the producer's last one (in Kafka it rises only with an election). A participant
 * remembers the epoch of its last marker and refuses lower ones. Two guarantees follow:
 *
 *   - A delayed marker never ends a later transaction. A participant is released only by a report of the newest round, so all
 *     markers that may still be on their way to it are older than the one it has.
 *   - A write never lands behind its transaction's marker (KIP-890). `answer` confirms an open transaction with the epoch of the
 *     last round, and the participant takes the write only if it has no marker with a higher one.
 */
import {
  type EndTransactionOptions,
  type Entry,
  invariant,
  type StateMachine,
  type TransactionResult,
} from '../../../main.js';
import { type Locate, laterSeal, type Residence, residenceOfMissing, type Seal } from '../coordinator/homes.js';
import { type Addition, idBytes } from '../coordinator/capacity.js';
import { RetiredIds } from './retired-ids.js';
import type {
  AbortHangingCommand,
  AddCommand,
  EndCommand,
  InitCommand,
  MarkedCommand,
  Participant,
  ProducerCommand,
  ProducerIdentity,
  Transaction,
  TransactionCommand,
  TransactionSnapshot,
  TransactionsPart,
  TransactionState,
} from './types.js';
import { logTime, type MachineClock, STOPPED_CLOCK } from '../../../conventions/log-time.js';

export interface ErrorResult {
  readonly error:
    | 'CONCURRENT_TRANSACTIONS'
    | 'INVALID_PRODUCER_ID_MAPPING'
    | 'INVALID_TXN_STATE'
    | 'NOT_COORDINATOR'
    | 'PRODUCER_FENCED';
}

/** A successful command's result: the producer id and epoch to continue with, and the coordinator epoch of the last round of markers. */
export interface Accepted extends ProducerIdentity {
  readonly coordinatorEpoch: number;
}

export type Outcome = Accepted | ErrorResult;

/** A query whether a producer may write to a participant of its transaction. */
export interface WriteCheck extends ProducerIdentity {
  readonly transactionalId: string;
  readonly participant: Participant;
}

/** A query for which of these producers belong to this coordinator and have no marker pending for the participant. */
export interface OwnerCheck {
  readonly participant: Participant;
  readonly producerIds: readonly number[];
}

export type Disowned = Pick<Transaction, 'transactionalId' | 'producerId'>;

export interface MarkerRound {
  readonly transactionalId: string;
  readonly marker: EndTransactionOptions;
  readonly participants: readonly Participant[];
}

/** The side effects that the leader performs outside the replicated log. */
export interface TransactionEffects {
  /** Sends each participant the marker at most once, and submits a `marked` command. */
  writeMarkers(round: MarkerRound): void;
  /** Called when all markers are written, so that commands for this id are accepted again. */
  completed(transactionalId: string): void;
  /** Called when this node stops leading. The next leader completes the remaining transactions, so `completed` is not called for them here. */
  resigned(): void;
}

/** Kafka's default of transactional.id.expiration.ms. */
export const ID_EXPIRY_MS = 7 * 24 * 3_600_000;
/** A round of transaction markers that is not reported within this time is repeated. */
export const ROUND_TIMEOUT_MS = 10_000;
const RETRY_MS = { min: 20, max: 1000 };
/** The highest producer epoch. The largest int16 is reserved for fencing. */
export const MAX_PRODUCER_EPOCH = 0x7ffe;
/**
 * Limits that keep the int32 coordinator epoch from overflowing. Once it reaches the `init` limit, InitProducerId replaces the producer id;
 * at the `begin` limit, no transaction can begin.
 */
export const COORDINATOR_EPOCH_LIMITS = { init: 2 ** 24, begin: 2 ** 31 - 2 ** 26 };

/** Estimated memory sizes of the transaction state. */
const TRANSACTION_BYTES = 500;
const PARTICIPANT_BYTES = 300;
const IDS_PER_PART = 500;
/** The epoch with which a retired transactional id starts again. It exceeds every retired epoch, so the old producer stays fenced. */
const EPOCH_AFTER_RETIREMENT = 2;

type LiveTransaction = Transaction<Map<string, Participant>>;

const CONCURRENT: ErrorResult = { error: 'CONCURRENT_TRANSACTIONS' };
const ELSEWHERE: ErrorResult = { error: 'NOT_COORDINATOR' };
const FENCED: ErrorResult = { error: 'PRODUCER_FENCED' };
const INVALID_STATE: ErrorResult = { error: 'INVALID_TXN_STATE' };
const UNKNOWN_PRODUCER: ErrorResult = { error: 'INVALID_PRODUCER_ID_MAPPING' };

export class TransactionMachine implements StateMachine<TransactionCommand, Outcome | null, TransactionSnapshot> {
  /** Splits a snapshot into parts. Undefined until the first command of feature level 6, since earlier releases cannot restore parts. */
  snapshotParts: (() => Iterable<TransactionsPart>) | undefined;
  /** The clock with which `startedAt` and `changedAt` may be compared. */
  clock = STOPPED_CLOCK;
  readonly #effects: TransactionEffects;
  #idExpiryMs = ID_EXPIRY_MS;
  #retired = new RetiredIds();
  /** Transactions in the states Ongoing and Prepare*. */
  readonly #open = new Map<string, LiveTransaction>();
  /** All other transactions, ordered by deadline. */
  readonly #idle = new Map<string, LiveTransaction>();
  /** The cached result of `#earliest`. */
  #next: LiveTransaction | undefined;
  #bytes = 0;
  #seal: Seal | undefined;

  constructor(effects: TransactionEffects) {
    this.#effects = effects;
  }

  /** An estimate of the memory that the state takes. No command depends on it. */
  get bytes(): number {
    return this.#bytes + this.#retired.bytes;
  }

  memoryBytes(): number {
    return this.bytes;
  }

  /** The id expiry set by the `configure` command; undefined before the first command of feature level 6. */
  get configuredExpiryMs(): number | undefined {
    return this.snapshotParts && this.#idExpiryMs;
  }

  /** An upper bound on how much a command would add to the state's memory. */
  additionOf(command: InitCommand | AddCommand): Addition {
    const id = command.transactionalId;
    const isNew = this.#find(id) === undefined && !this.#retired.has(id);
    if (command.type === 'add') return { id, isNew, bytes: command.participants.length * PARTICIPANT_BYTES };
    return { id, isNew, bytes: isNew ? TRANSACTION_BYTES + idBytes(id) : 0 };
  }

  residenceOf(id: string): Residence {
    return this.#find(id) !== undefined || this.#retired.has(id) ? 'here' : residenceOfMissing(id, this.#seal);
  }

  apply(command: TransactionCommand, entry: Entry): Outcome | null {
    if (command.type === 'seal') {
      this.#seal = laterSeal(this.#seal, command);
      this.snapshotParts = this.#parts;
      return null;
    }
    if (command.type === 'retire' || command.type === 'configure') {
      if (command.type === 'retire') this.#retire(command.ids);
      else this.#configure(command.idExpiryMs);
      this.snapshotParts = this.#parts;
      this.#next = undefined;
      return null;
    }
    if (this.residenceOf(command.transactionalId) === 'elsewhere') return ELSEWHERE;
    const transaction = this.#find(command.transactionalId);
    this.#bytes -= bytesOf(transaction);
    const outcome = this.#apply(transaction ?? this.#resume(command, entry), command, entry);
    this.#bytes += bytesOf(this.#find(command.transactionalId));
    return outcome;
  }

  #apply(transaction: LiveTransaction | undefined, command: ProducerCommand, entry: Entry): Outcome {
    if (command.type === 'init') return this.#init(transaction, command, entry);
    if (transaction === undefined) return command.type === 'end' ? this.#endRetired(command) : UNKNOWN_PRODUCER;
    switch (command.type) {
      case 'add':
        return mismatch(transaction, command) ?? this.#add(transaction, command, entry);
      case 'end':
        if (command.bumpsEpoch) return this.#endEpoch(transaction, command, entry);
        return mismatch(transaction, command) ?? this.#end(transaction, command, entry);
      case 'marked':
        return this.#marked(transaction, command, entry);
      case 'abort-hanging':
        return this.#abortHanging(transaction, command, entry);
    }
  }

  answer(check: WriteCheck | OwnerCheck | Locate): Outcome | Disowned[] | Residence {
    if ('locate' in check) return this.residenceOf(check.locate);
    if ('producerIds' in check) return this.#disowned(check);
    if (this.residenceOf(check.transactionalId) === 'elsewhere') return ELSEWHERE;
    const transaction = this.#find(check.transactionalId);
    if (transaction === undefined) return UNKNOWN_PRODUCER;
    const isAdded = transaction.state === 'Ongoing' && transaction.participants.has(keyOf(check.participant));
    return mismatch(transaction, check) ?? (isAdded ? accepted(transaction) : INVALID_STATE);
  }

  awaitsMarkers(transactionalId: string): boolean {
    return isPrepared(this.#open.get(transactionalId)?.state ?? 'Empty');
  }

  /** Lists the open transactions, and then the idle ones from the oldest. The results are not copies. */
  list(): Readonly<Transaction<unknown>>[] {
    return [...this.#open.values(), ...this.#idle.values()];
  }

  listOpen(): Transaction[] {
    return Array.from(this.#open.values(), toPlain);
  }

  describe(transactionalId: string): Transaction | undefined {
    const transaction = this.#find(transactionalId);
    return transaction && toPlain(transaction);
  }

  onMachineClock(clock: MachineClock): void {
    this.clock = clock;
  }

  wakeAt(): number | undefined {
    const at = Math.min(this.#earliest?.deadline ?? Number.POSITIVE_INFINITY, this.#retired.oldest + this.#idExpiryMs);
    return Number.isFinite(at) ? at : undefined;
  }

  wake(entry: Entry): void {
    this.#retired.expire(entry.time - this.#idExpiryMs);
    for (const transaction of this.#idle.values()) {
      if (transaction.deadline > entry.time) break;
      this.#idle.delete(transaction.transactionalId);
      this.#bytes -= bytesOf(transaction);
    }
    for (const transaction of [...this.#open.values()]) {
      if (transaction.deadline > entry.time) continue;
      if (transaction.state === 'Ongoing') this.#bump(transaction, transaction, 'abort', entry);
      else this.#startRound(transaction, entry);
    }
    this.#next = undefined;
  }

  /** A new leader starts the next round of markers at once, since its predecessor's may never be reported. */
  lead(entry: Entry): void {
    for (const transaction of this.#open.values()) {
      if (isPrepared(transaction.state)) this.#writeMarkers(transaction, [], entry);
    }
  }

  follow(): void {
    this.#effects.resigned();
  }

  snapshot(): TransactionSnapshot {
    return { transactions: [...this.#open.values(), ...this.#idle.values()].map(toPlain) };
  }

  restore({ transactions }: TransactionSnapshot): void {
    this.#open.clear();
    this.#idle.clear();
    this.#bytes = 0;
    this.#next = undefined;
    this.#retired = new RetiredIds();
    this.#idExpiryMs = ID_EXPIRY_MS;
    this.#seal = undefined;
    this.snapshotParts = undefined;
    this.#load(transactions);
  }

  async restoreParts(parts: AsyncIterable<TransactionsPart>): Promise<void> {
    this.restore({ transactions: [] });
    this.snapshotParts = this.#parts;
    for await (const part of parts) {
      if ('transactions' in part) this.#load(part.transactions);
      else if ('seal' in part) this.#seal = part.seal;
      else if ('retired' in part) this.#retired.restore(part.retired);
      else {
        this.#idExpiryMs = part.idExpiryMs;
        this.#retired.oldest = part.oldestRetired ?? Number.POSITIVE_INFINITY;
      }
    }
    this.#next = undefined;
  }

  *#parts(): Iterable<TransactionsPart> {
    const all = [...this.#open.values(), ...this.#idle.values()];
    for (let at = 0; at < all.length; at += IDS_PER_PART)
      yield { transactions: all.slice(at, at + IDS_PER_PART).map(toPlain) };
    for (const retired of this.#retired.stored) yield { retired };
    if (this.#seal !== undefined) yield { seal: this.#seal };
    const { oldest } = this.#retired;
    yield { idExpiryMs: this.#idExpiryMs, oldestRetired: Number.isFinite(oldest) ? oldest : null };
  }

  #load(transactions: readonly Transaction[]): void {
    for (const transaction of transactions) {
      const participants = new Map(transaction.participants.map((each) => [keyOf(each), each]));
      this.#mapOf(transaction.state).set(transaction.transactionalId, { ...transaction, participants });
      this.#bytes += bytesOf({ ...transaction, participants });
    }
  }

  #configure(idExpiryMs: number): void {
    this.#idExpiryMs = idExpiryMs;
    for (const transaction of this.#idle.values()) transaction.deadline = transaction.changedAt + idExpiryMs;
  }

  #retire(ids: readonly string[]): void {
    for (const id of ids) {
      const transaction = this.#idle.get(id);
      if (transaction === undefined || !isUsedOnce(transaction)) continue;
      this.#idle.delete(id);
      this.#bytes -= bytesOf(transaction);
      this.#retired.add(transaction);
    }
  }

  /**
   * Restores a retired transactional id if its producer begins another transaction. With transaction version 2, an abort may be the only
   * request that arrives for it.
   */
  #resume(command: ProducerCommand, entry: Entry): LiveTransaction | undefined {
    const begins =
      command.type === 'add' || (command.type === 'end' && command.bumpsEpoch && command.result === 'abort');
    if (!begins || !this.#retired.mayResume(command.transactionalId, command)) return undefined;
    const { transactionalId, producerId, producerEpoch } = command;
    const transaction: LiveTransaction = {
      transactionalId,
      producerId,
      producerEpoch,
      previous: null,
      coordinatorEpoch: 1,
      timeoutMs: this.#retired.delete(transactionalId)!.timeoutMs,
      state: 'Empty',
      participants: new Map(),
      startedAt: logTime(-1),
      changedAt: logTime(entry.time),
      deadline: 0,
    };
    this.#enter(transaction, 'Empty', this.#idExpiryMs, entry);
    return transaction;
  }

  /** A repeated commit succeeds as it did before the id was retired. */
  #endRetired({ transactionalId, producerId, producerEpoch, result, bumpsEpoch }: EndCommand): Outcome {
    if (producerEpoch !== 0 || !this.#retired.hasProducer(transactionalId, producerId)) return UNKNOWN_PRODUCER;
    return result === 'commit' ? { producerId, producerEpoch: Number(bumpsEpoch), coordinatorEpoch: 1 } : INVALID_STATE;
  }

  #init(known: LiveTransaction | undefined, command: InitCommand, entry: Entry): Outcome {
    const { transactionalId, current, timeoutMs, unusedProducerId } = command;
    const isRetry = known !== undefined && isSame(current, known.previous);
    if (known !== undefined) {
      if (current !== null && !isRetry && !isSame(current, known)) return FENCED;
      if (known.state === 'Ongoing' && !isRetry) this.#bump(known, current, 'abort', entry);
      if (isPrepared(known.state)) return CONCURRENT;
      if (isRetry && known.producerEpoch <= MAX_PRODUCER_EPOCH) return accepted(known);
    }
    const wasRetired = known === undefined && this.#retired.delete(transactionalId) !== undefined;
    const keepsId =
      known !== undefined &&
      known.producerEpoch < MAX_PRODUCER_EPOCH &&
      known.coordinatorEpoch < COORDINATOR_EPOCH_LIMITS.init;
    const transaction: LiveTransaction = {
      transactionalId,
      producerId: keepsId ? known.producerId : unusedProducerId,
      producerEpoch: keepsId ? known.producerEpoch + 1 : wasRetired ? EPOCH_AFTER_RETIREMENT : 0,
      previous: current,
      coordinatorEpoch: keepsId ? known.coordinatorEpoch : 0,
      timeoutMs,
      state: 'Empty',
      participants: new Map(),
      startedAt: logTime(-1),
      changedAt: logTime(entry.time),
      deadline: 0,
    };
    invariant(!this.#open.has(transactionalId), 'a new instance replaces an open transaction');
    if (this.#next === known) this.#next = undefined;
    this.#enter(transaction, 'Empty', this.#idExpiryMs, entry);
    return accepted(transaction);
  }

  #add(transaction: LiveTransaction, { participants }: AddCommand, entry: Entry): Outcome {
    if (isPrepared(transaction.state)) return CONCURRENT;
    if (transaction.state !== 'Ongoing') {
      if (transaction.producerEpoch > MAX_PRODUCER_EPOCH) return FENCED;
      if (transaction.coordinatorEpoch >= COORDINATOR_EPOCH_LIMITS.begin) return UNKNOWN_PRODUCER;
      transaction.startedAt = logTime(entry.time);
      this.#enter(transaction, 'Ongoing', transaction.timeoutMs, entry);
    }
    for (const participant of participants) transaction.participants.set(keyOf(participant), participant);
    return accepted(transaction);
  }

  #end(transaction: LiveTransaction, { result }: EndCommand, entry: Entry): Outcome {
    if (transaction.state === 'Ongoing') this.#prepare(transaction, result, entry);
    return resultOf(transaction.state) === result ? accepted(transaction) : INVALID_STATE;
  }

  #endEpoch(transaction: LiveTransaction, command: EndCommand, entry: Entry): Outcome {
    const { result } = command;
    const isRepeated = isSame(command, transaction.previous) && resultOf(transaction.state) !== undefined;
    if (!isRepeated) {
      const refusal = mismatch(transaction, command);
      if (refusal !== undefined) return refusal;
      if (isPrepared(transaction.state)) return CONCURRENT;
      if (transaction.producerEpoch > MAX_PRODUCER_EPOCH) return FENCED;
      // A producer may abort without knowing whether any of its writes has begun the transaction.
      if (transaction.state !== 'Ongoing' && result === 'commit') return INVALID_STATE;
      if (transaction.state !== 'Ongoing') transaction.startedAt = logTime(entry.time);
      this.#bump(transaction, command, result, entry);
    }
    if (resultOf(transaction.state) !== result) return INVALID_STATE;
    if (transaction.producerEpoch > MAX_PRODUCER_EPOCH) {
      // The producer id cannot be replaced until the markers, which need the old one, are written.
      if (isPrepared(transaction.state)) return CONCURRENT;
      transaction.producerId = command.unusedProducerId;
      transaction.producerEpoch = 0;
      transaction.coordinatorEpoch = 0;
    }
    return accepted(transaction);
  }

  #marked(transaction: LiveTransaction, command: MarkedCommand, entry: Entry): Outcome {
    const { state, transactionalId } = transaction;
    const { producerId, coordinatorEpoch, participants } = command;
    if (!isPrepared(state) || producerId !== transaction.producerId) return INVALID_STATE;
    if (coordinatorEpoch !== transaction.coordinatorEpoch) return INVALID_STATE;
    for (const participant of participants) transaction.participants.delete(keyOf(participant));
    if (transaction.participants.size > 0) {
      const pauseMs = Math.floor((entry.time - transaction.changedAt) / 4);
      this.#setDeadline(transaction, entry.time + Math.min(RETRY_MS.max, Math.max(RETRY_MS.min, pauseMs)));
    } else {
      this.#enter(transaction, state === 'PrepareCommit' ? 'CompleteCommit' : 'CompleteAbort', this.#idExpiryMs, entry);
      entry.effect(() => this.#effects.completed(transactionalId));
    }
    return accepted(transaction);
  }

  #disowned({ participant, producerIds }: OwnerCheck): Disowned[] {
    const asked = new Set(producerIds);
    return [...this.#open.values(), ...this.#idle.values()]
      .filter(({ producerId, participants }) => asked.has(producerId) && !participants.has(keyOf(participant)))
      .map(({ transactionalId, producerId }) => ({ transactionalId, producerId }));
  }

  /** Handles a hanging transaction like a timeout: the producer's current transaction, if it has one, is aborted as well. */
  #abortHanging(transaction: LiveTransaction, { producerId, participant }: AbortHangingCommand, entry: Entry): Outcome {
    if (producerId !== transaction.producerId) return UNKNOWN_PRODUCER;
    if (isPrepared(transaction.state)) return CONCURRENT;
    transaction.participants.set(keyOf(participant), participant);
    if (transaction.producerEpoch > MAX_PRODUCER_EPOCH) this.#prepare(transaction, 'abort', entry);
    else this.#bump(transaction, transaction, 'abort', entry);
    return accepted(transaction);
  }

  /** Ends the transaction with a higher epoch, which the markers carry to the participants. */
  #bump(
    transaction: LiveTransaction,
    previous: ProducerIdentity | null,
    result: TransactionResult,
    entry: Entry,
  ): void {
    transaction.previous = previous && { producerId: previous.producerId, producerEpoch: previous.producerEpoch };
    invariant(transaction.producerEpoch <= MAX_PRODUCER_EPOCH, 'a producer epoch would overflow');
    transaction.producerEpoch++;
    this.#prepare(transaction, result, entry);
  }

  #prepare(transaction: LiveTransaction, result: TransactionResult, entry: Entry): void {
    invariant(!isPrepared(transaction.state), 'a transaction is decided twice');
    this.#enter(transaction, result === 'commit' ? 'PrepareCommit' : 'PrepareAbort', ROUND_TIMEOUT_MS, entry);
    this.#startRound(transaction, entry);
  }

  #startRound(transaction: LiveTransaction, entry: Entry): void {
    transaction.coordinatorEpoch++;
    this.#setDeadline(transaction, entry.time + ROUND_TIMEOUT_MS);
    this.#writeMarkers(transaction, [...transaction.participants.values()], entry);
  }

  #writeMarkers(transaction: LiveTransaction, participants: readonly Participant[], entry: Entry): void {
    const { transactionalId, state } = transaction;
    invariant(isPrepared(state), () => `markers would be written in the state ${state}`);
    const marker = { ...accepted(transaction), result: resultOf(state)! };
    entry.effect(() => this.#effects.writeMarkers({ transactionalId, marker, participants }));
  }

  #enter(transaction: LiveTransaction, state: TransactionState, forMs: number, entry: Entry): void {
    if (!isPrepared(state))
      invariant(
        transaction.participants.size === 0,
        () => `a transaction enters ${state} before its markers are written`,
      );
    this.#mapOf(transaction.state).delete(transaction.transactionalId);
    this.#mapOf(state).set(transaction.transactionalId, transaction);
    transaction.state = state;
    transaction.changedAt = logTime(entry.time);
    this.#setDeadline(transaction, entry.time + forMs);
  }

  #setDeadline(transaction: LiveTransaction, deadline: number): void {
    transaction.deadline = deadline;
    if (this.#next === transaction) this.#next = undefined;
    else if (this.#next !== undefined && deadline < this.#next.deadline) this.#next = transaction;
  }

  get #earliest(): LiveTransaction | undefined {
    if (this.#next !== undefined) return this.#next;
    let next: LiveTransaction | undefined = this.#idle.values().next().value;
    for (const each of this.#open.values()) if (next === undefined || each.deadline < next.deadline) next = each;
    this.#next = next;
    return next;
  }

  #find(transactionalId: string): LiveTransaction | undefined {
    return this.#open.get(transactionalId) ?? this.#idle.get(transactionalId);
  }

  #mapOf(state: TransactionState): Map<string, LiveTransaction> {
    return state === 'Ongoing' || isPrepared(state) ? this.#open : this.#idle;
  }
}

/** Whether the transactional id has had one producer instance, which has either committed its only transaction or begun none. */
export function isUsedOnce({ state, producerEpoch, coordinatorEpoch, previous }: Transaction<unknown>): boolean {
  if (state === 'Empty') return producerEpoch === 0 && previous === null;
  // With transaction version 2, the commit has raised the epoch.
  const isFirstEpoch = previous === null ? producerEpoch === 0 : producerEpoch === 1 && previous.producerEpoch === 0;
  return state === 'CompleteCommit' && coordinatorEpoch === 1 && isFirstEpoch;
}

function bytesOf(transaction: LiveTransaction | undefined): number {
  if (transaction === undefined) return 0;
  return TRANSACTION_BYTES + idBytes(transaction.transactionalId) + transaction.participants.size * PARTICIPANT_BYTES;
}

function isPrepared(state: TransactionState): boolean {
  return state === 'PrepareCommit' || state === 'PrepareAbort';
}

/** The result that a transaction's state implies; undefined until it is decided. */
function resultOf(state: TransactionState): TransactionResult | undefined {
  if (state.endsWith('Commit')) return 'commit';
  return state.endsWith('Abort') ? 'abort' : undefined;
}

export function keyOf({ topicId, partition }: Participant): string {
  return `${topicId}-${partition}`;
}

function accepted({ producerId, producerEpoch, coordinatorEpoch }: Accepted): Accepted {
  return { producerId, producerEpoch, coordinatorEpoch };
}

function mismatch(current: ProducerIdentity, given: ProducerIdentity): ErrorResult | undefined {
  if (given.producerId !== current.producerId) return UNKNOWN_PRODUCER;
  return given.producerEpoch === current.producerEpoch ? undefined : FENCED;
}

function isSame(a: ProducerIdentity | null, b: ProducerIdentity | null): boolean {
  return a !== null && b !== null && a.producerId === b.producerId && a.producerEpoch === b.producerEpoch;
}

function toPlain(transaction: LiveTransaction): Transaction {
  return { ...transaction, participants: [...transaction.participants.values()] };
}
