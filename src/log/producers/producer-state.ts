/**
 * What a partition knows of its idempotent and transactional producers (KIP-98, KIP-360): per producer id the epoch, the last
 * five batches, the epoch of the last transaction coordinator, and the first offset of the open transaction.
 *
 * It is derived from the batches of the log and nothing else, so every replica agrees. Pure: no IO, no clock, no randomness;
 * `now` comes from outside and only decides which idle producers are forgotten. It is undefined while the clock is in doubt.
 *
 * Each producer's history keeps every change above the high watermark. So a truncation, which never goes below the high
 * watermark, is undone in memory and at once; and the state *at* the high watermark, which is what a snapshot holds, is available
 * at any time. A batch without a producer id costs nothing.
 *
 * Invariant: transactions are in offset order.
 */

import { invariant, VarveError } from '../../errors/errors.js';
import type { AbortedTransaction } from '../../index/txn-index.js';
import { sequenceAfter } from '../../record/batch-producer.js';
import {
  baseOffsetAt,
  baseSequenceAt,
  batchSizeAt,
  hasProducerAt,
  isControlAt,
  isTransactionalAt,
  lastOffsetDeltaAt,
  maxTimestampAt,
  producerEpochAt,
  producerIdAt,
} from '../../record/record-batch.js';
import { decodeMarker, type TransactionMarker } from '../../record/transaction-marker.js';
import type { AppendedRange, ProducerDescription } from '../log.js';
import { NO_SEQUENCE, NOT_YET, type ProducerBatch, type ProducerEntry, ProducerHistory } from './producer-history.js';
import type { ProducerAccount, ProducerMemory } from './producer-memory.js';

interface Transaction {
  readonly producerId: number;
  readonly firstOffset: number;
  /** The offset of the marker that ended the transaction; ∞ while it is open. */
  endOffset: number;
}

/**
 * The most producers per log, which bounds the time that a snapshot or an eviction takes. The bound for the whole store is in
 * producer-memory.ts.
 */
export const MAX_PRODUCERS = 50_000;

/** Stands in a snapshot for a `seenAt` that could not be read from a trusted clock. */
const UNDATED = Number.MAX_SAFE_INTEGER;

export class ProducerState {
  readonly #histories = new Map<number, ProducerHistory>();
  /** Caches the last lookup: a partition often has one producer for a long time. */
  #recent: ProducerHistory | undefined;
  #highWatermark = 0;
  /** Transactions that are open or have an uncommitted marker, by first offset. */
  #transactions: Transaction[] = [];
  /** The number of entries in `#transactions` that have ended. */
  #ended = 0;
  #now: number | undefined;
  #evictAt = MAX_PRODUCERS;
  #bytes = 0;
  #account: ProducerAccount | undefined;
  /** A lower bound on all producers' `seenAt`, which lets `expire` skip its scan. Reset to −∞ by every change. */
  #oldestSeenAt = Number.NEGATIVE_INFINITY;

  /** @param entries committed state, which no truncation can undo */
  constructor(now: number | undefined, entries: readonly ProducerEntry[] = []) {
    this.#now = now;
    for (const entry of entries) {
      const history = ProducerHistory.of(entry);
      this.#histories.set(entry.producerId, history);
      this.#bytes += history.bytes;
      if (entry.txnFirstOffset < 0) continue;
      this.#transactions.push({
        producerId: entry.producerId,
        firstOffset: entry.txnFirstOffset,
        endOffset: Number.POSITIVE_INFINITY,
      });
    }
    this.#transactions.sort((a, b) => a.firstOffset - b.firstOffset);
  }

  /** Counts the state against the store's limit, until `release`. */
  chargeTo(memory: ProducerMemory, topicId: string): void {
    this.#account = memory.open(topicId, this);
    this.#account.enforce();
  }

  release(): void {
    this.#account?.close();
    this.#account = undefined;
  }

  /** Estimated heap size. */
  get bytes(): number {
    return this.#bytes;
  }

  #resize(byBytes: number): void {
    this.#bytes += byBytes;
    this.#account?.add(byBytes);
  }

  clear(): void {
    this.#histories.clear();
    this.#resize(-this.#bytes);
    this.#recent = undefined;
    this.#highWatermark = 0;
    this.#transactions = [];
    this.#ended = 0;
  }

  get size(): number {
    return this.#histories.size;
  }

  /** True if no producer is known, now or at the high watermark. */
  get isEmpty(): boolean {
    return this.#histories.size === 0;
  }

  get(producerId: number): ProducerEntry | undefined {
    return this.#find(producerId)?.entry();
  }

  has(producerId: number): boolean {
    return this.#histories.has(producerId);
  }

  #find(producerId: number): ProducerHistory | undefined {
    if (this.#recent?.producerId !== producerId) this.#recent = this.#histories.get(producerId);
    return this.#recent;
  }

  #forget({ producerId, bytes }: ProducerHistory): void {
    this.#resize(-bytes);
    this.#histories.delete(producerId);
    this.#recent = undefined;
  }

  describe(producerId?: number): ProducerDescription[] {
    if (producerId === undefined) return Array.from(this.#histories.values(), (history) => history.description);
    const history = this.#find(producerId);
    return history === undefined ? [] : [history.description];
  }

  /**
   * Checks the sequence numbers of one append's validated batches before they are stored. They must be all new, or all duplicates of
   * adjacent batches, since the result is one range of offsets.
   * @returns the range of the originals; undefined if the batches are new
   * @throws VarveError OUT_OF_ORDER_SEQUENCE, PRODUCER_FENCED, INVALID_BATCH, OVERLOADED
   */
  check(bytes: Buffer, start: number, end: number, name: string): AppendedRange | undefined {
    let fresh = 0;
    let first: ProducerBatch | undefined;
    let last: ProducerBatch | undefined;
    let contiguous = true;
    /** The producers' states as they will be once the batches checked so far are stored. */
    let ahead: Map<number, ProducerHistory> | undefined;
    for (let pos = start; pos < end; pos += batchSizeAt(bytes, pos)) {
      if (!hasProducerAt(bytes, pos)) {
        fresh++;
        continue;
      }
      const producerId = producerIdAt(bytes, pos);
      const history = ahead?.get(producerId) ?? this.#find(producerId);
      if (history === undefined && isTransactionalAt(bytes, pos) && this.#account?.isOverdrawn()) throw overdrawn(name);
      const found = judge(history, bytes, pos, name);
      if (found === undefined) {
        fresh++;
        // Base offsets are not stamped yet, and the check does not need them.
        if (pos + batchSizeAt(bytes, pos) < end) {
          ahead ??= new Map();
          const next = history === undefined ? new ProducerHistory(producerId) : ProducerHistory.of(history.entry()!);
          addBatch(next, bytes, pos, 0, 0);
          ahead.set(producerId, next);
        }
      } else {
        contiguous &&=
          last === undefined || found.baseOffset - found.hiddenBelow === last.lastOffset - last.hiddenBelow + 1;
        first ??= found;
        last = found;
      }
    }
    if (first === undefined || last === undefined) return undefined;
    if (fresh > 0 || !contiguous) {
      const what = fresh > 0 ? 'some are new' : 'others lie between them';
      throw new VarveError(
        'INVALID_BATCH',
        `${name}: some of these batches are already in the log (from offset ${first.baseOffset} on), and ${what}: send them one by one`,
      );
    }
    const { baseOffset, hiddenBelow } = first;
    return { baseOffset, lastOffset: last.lastOffset, duplicate: true, ...(hiddenBelow > 0 && { hiddenBelow }) };
  }

  /** @throws VarveError PRODUCER_FENCED, COORDINATOR_FENCED */
  checkMarker(producerId: number, producerEpoch: number, coordinatorEpoch: number, name: string): void {
    const entry = this.#find(producerId);
    if (entry === undefined) return;
    if (producerEpoch < entry.epoch) throw fenced(name, producerId, producerEpoch, entry.epoch);
    if (coordinatorEpoch < entry.coordinatorEpoch) {
      throw new VarveError(
        'COORDINATOR_FENCED',
        `${name}: the marker for producer ${producerId} has coordinator epoch ${coordinatorEpoch}, but the current one is ${entry.coordinatorEpoch}: this coordinator is fenced`,
      );
    }
  }

  /**
   * Applies a producer's batch that was stored at the log end. It refuses nothing, since the leader has checked the batch.
   * @returns the transaction that it aborts, if any
   */
  apply(bytes: Buffer, pos: number, hiddenBelow = 0): AbortedTransaction | undefined {
    const isControl = isControlAt(bytes, pos);
    const marker = isControl ? decodeMarker(bytes, pos) : undefined;
    if (isControl && marker === undefined) return undefined;
    const producerId = producerIdAt(bytes, pos);
    const known = this.#find(producerId);
    const bytesBefore = known === undefined ? 0 : known.bytes;
    const history = known ?? this.#add(producerId);
    history.trim(this.#highWatermark);
    this.#oldestSeenAt = Number.NEGATIVE_INFINITY;
    let aborted: AbortedTransaction | undefined;
    if (marker === undefined) {
      const baseOffset = baseOffsetAt(bytes, pos);
      addBatch(history, bytes, pos, baseOffset, hiddenBelow);
      if (history.txnFirstOffset === baseOffset) {
        this.#transactions.push({ producerId, firstOffset: baseOffset, endOffset: Number.POSITIVE_INFINITY });
      }
    } else {
      aborted = this.#end(history, marker, bytes, pos);
    }
    if (history.bytes !== bytesBefore) {
      this.#resize(history.bytes - bytesBefore);
      this.#account?.enforce();
    }
    return aborted;
  }

  /** Adds the state of producers whose batches lie before the start of this log: see producer-seeds.ts. */
  seed(entries: readonly ProducerEntry[]): void {
    for (const entry of entries) {
      const known = this.#find(entry.producerId);
      // Skip an unknown producer with an open transaction. Open transactions are always in the local segments, so those must be corrupted.
      if (known === undefined && entry.txnFirstOffset >= 0) continue;
      const bytesBefore = known?.bytes ?? 0;
      const history = known ?? ProducerHistory.of(entry);
      if (known === undefined) this.#histories.set(entry.producerId, history);
      else known.prepend(entry);
      this.#resize(history.bytes - bytesBefore);
      this.#oldestSeenAt = Number.NEGATIVE_INFINITY;
    }
    if (entries.length > 0) this.#account?.enforce();
  }

  /** Undoes the changes at and above `offset`, which must not be below the high watermark. */
  truncate(offset: number): void {
    this.#oldestSeenAt = Number.NEGATIVE_INFINITY;
    for (const history of this.#histories.values()) {
      history.truncate(offset);
      if (history.isEmpty) this.#forget(history);
    }
    const transactions = this.#transactions;
    while (transactions.length > 0 && transactions.at(-1)!.firstOffset >= offset) {
      if (transactions.pop()!.endOffset !== Number.POSITIVE_INFINITY) this.#ended--;
    }
    if (this.#ended === 0) return;
    for (const transaction of transactions) {
      if (transaction.endOffset < offset || transaction.endOffset === Number.POSITIVE_INFINITY) continue;
      transaction.endOffset = Number.POSITIVE_INFINITY;
      this.#ended--;
    }
  }

  /** Marks the changes below the high watermark as committed, so that they can no longer be undone. */
  commit(highWatermark: number): void {
    this.#highWatermark = Math.max(this.#highWatermark, highWatermark);
    if (this.#ended === 0) return;
    this.#transactions = this.#transactions.filter(({ endOffset }) => endOffset >= highWatermark);
    this.#ended = 0;
    for (const { endOffset } of this.#transactions) if (endOffset !== Number.POSITIVE_INFINITY) this.#ended++;
  }

  /** The first offset of the oldest transaction without a committed marker; ∞ if there is none. */
  get firstUnstableOffset(): number {
    return this.#transactions.length === 0 ? Number.POSITIVE_INFINITY : this.#transactions[0]!.firstOffset;
  }

  /** The state at the high watermark, by producer id. */
  committedEntries(): ProducerEntry[] {
    return this.entriesBelow(this.#highWatermark);
  }

  /** The state after the batches below an offset, which is at or above the high watermark; by producer id. */
  entriesBelow(offset: number): ProducerEntry[] {
    const entries = [...this.#histories.values()].flatMap((history) => history.entry(offset) ?? []);
    const seen = entries.map((entry) =>
      entry.seenAt === NOT_YET ? { ...entry, seenAt: this.#now ?? UNDATED } : entry,
    );
    return seen.sort((a, b) => a.producerId - b.producerId);
  }

  /** Forgets producers idle for `idleMs`, unless they have an open transaction or uncommitted changes. */
  expire(now: number | undefined, idleMs: number): void {
    this.#now = now;
    if (now === undefined || now - this.#oldestSeenAt < idleMs) return;
    let oldestSeenAt = NOT_YET;
    for (const history of this.#histories.values()) {
      if (history.seenAt >= UNDATED) history.seenAt = now;
      else if (this.#isSettled(history) && now - history.seenAt >= idleMs) this.#forget(history);
      oldestSeenAt = Math.min(oldestSeenAt, history.seenAt);
    }
    this.#oldestSeenAt = oldestSeenAt;
  }

  /**
   * Evicts a tenth of the producers that could expire, least recent writers first. It picks from the larger of two
   * groups, those that wrote once and those that wrote repeatedly, so a flood of one kind does not evict the other.
   */
  evict(): void {
    const once: ProducerHistory[] = [];
    const again: ProducerHistory[] = [];
    for (const history of this.#histories.values()) {
      if (this.#isSettled(history)) (history.hasWrittenAgain ? again : once).push(history);
    }
    const larger = (again.length > once.length ? again : once).sort((a, b) => a.lastWrite - b.lastWrite);
    for (const history of larger.slice(0, Math.ceil((once.length + again.length) / 10))) this.#forget(history);
  }

  #isSettled({ txnFirstOffset, offset }: ProducerHistory): boolean {
    return txnFirstOffset < 0 && offset < this.#highWatermark;
  }

  #add(producerId: number): ProducerHistory {
    if (this.#histories.size >= this.#evictAt) {
      this.evict();
      this.#evictAt = Math.max(MAX_PRODUCERS, this.#histories.size + MAX_PRODUCERS / 20);
    }
    const history = new ProducerHistory(producerId);
    this.#histories.set(producerId, history);
    return history;
  }

  #end(
    history: ProducerHistory,
    { result, coordinatorEpoch }: TransactionMarker,
    bytes: Buffer,
    pos: number,
  ): AbortedTransaction | undefined {
    const offset = baseOffsetAt(bytes, pos);
    const { producerId, txnFirstOffset: firstOffset } = history;
    history.addMarker(offset, producerEpochAt(bytes, pos), coordinatorEpoch, maxTimestampAt(bytes, pos));
    if (firstOffset < 0) return undefined;
    const transaction = this.#transactions.find((each) => each.firstOffset === firstOffset);
    invariant(transaction !== undefined, `producer ${producerId}: its transaction at ${firstOffset} is not listed`);
    transaction.endOffset = offset;
    this.#ended++;
    if (result === 'commit') return undefined;
    const open = this.#transactions.find(({ endOffset }) => endOffset === Number.POSITIVE_INFINITY);
    return { producerId, firstOffset, lastOffset: offset, lastStableOffset: open?.firstOffset ?? offset + 1 };
  }
}

/** @returns the stored batch that this one duplicates; undefined if it is the producer's next batch */
function judge(
  entry: ProducerHistory | undefined,
  bytes: Buffer,
  pos: number,
  name: string,
): ProducerBatch | undefined {
  // KIP-360: an unknown producer may start at any sequence, since retention or expiry may have removed its state.
  if (entry === undefined) return undefined;
  const epoch = producerEpochAt(bytes, pos);
  const sequence = baseSequenceAt(bytes, pos);
  if (epoch < entry.epoch) throw fenced(name, entry.producerId, epoch, entry.epoch);
  const last = epoch === entry.epoch ? entry.lastSequence : NO_SEQUENCE;
  const expected = sequenceAfter(last, 1);
  if (epoch === entry.epoch) {
    const duplicate = entry.findBatch(sequence, sequenceAfter(sequence, lastOffsetDeltaAt(bytes, pos)));
    if (duplicate !== undefined) return duplicate;
  }
  if (sequence !== expected) {
    const after = last === NO_SEQUENCE ? 'a new epoch starts at 0' : `the last sequence is ${last}`;
    throw new VarveError(
      'OUT_OF_ORDER_SEQUENCE',
      `${name}: producer ${entry.producerId}, epoch ${epoch}: a batch starts with sequence ${sequence}, expected ${expected} (${after})`,
    );
  }
  if (entry.txnFirstOffset >= 0 && !isTransactionalAt(bytes, pos)) {
    throw new VarveError(
      'INVALID_BATCH',
      `${name}: producer ${entry.producerId} has an open transaction (from offset ${entry.txnFirstOffset} on), but sent a non-transactional batch`,
    );
  }
  return undefined;
}

function addBatch(history: ProducerHistory, bytes: Buffer, pos: number, baseOffset: number, hiddenBelow: number): void {
  const firstSequence = baseSequenceAt(bytes, pos);
  const delta = lastOffsetDeltaAt(bytes, pos);
  const batch: ProducerBatch = {
    firstSequence,
    lastSequence: sequenceAfter(firstSequence, delta),
    baseOffset,
    lastOffset: baseOffset + delta,
    timestamp: maxTimestampAt(bytes, pos),
    hiddenBelow,
  };
  history.addBatch(producerEpochAt(bytes, pos), batch, isTransactionalAt(bytes, pos));
}

function overdrawn(name: string): VarveError {
  return new VarveError(
    'OVERLOADED',
    `${name}: open transactions fill the memory for producer state: end some, or raise --memory-limit-bytes`,
  );
}

function fenced(name: string, producerId: number, epoch: number, current: number): VarveError {
  return new VarveError(
    'PRODUCER_FENCED',
    `${name}: producer ${producerId} has epoch ${epoch}, but the current one is ${current}: it is fenced by a newer instance`,
  );
}
