/**
 * Detects a follower that cannot continue its log, because compaction on the leader has removed something that it never received:
 *
 *   a tombstone            the follower would keep the deleted key for ever
 *   a transaction marker   its records would stay undecided, or count as part of the producer's next transaction
 *
 * Such a log must be copied anew. It may hold the last intact copy of older records, so it is discarded only after the leader has
 * sent its own copy of those offsets with valid checksums. Until then, appends are dropped.
 */
import { VarveError } from '../../errors/errors.js';
import type { Log } from '../../log/log.js';
import { hasRemovedMarkersAt } from '../../record/empty-batch.js';
import { OpenTransactions } from '../../record/open-transactions.js';
import type { ReceivedAppend } from '../wire/raft-codec.js';
import type { Replica } from './replica.js';
import type { ReplicaReports } from './replica-reports.js';

/** The pause after a failed check of the leader's copy. */
const RETRY_MS = 5000;

export class MissedDeletionError extends Error {}

type Follower = Pick<Replica, 'log' | 'term' | 'stopped' | 'host'>;

export class MissedDeletions {
  readonly #replica: Follower;
  readonly #reports: ReplicaReports;
  /**
   * No record of this log is deleted by a tombstone below this offset, since every leader that it was copied from had applied them.
   * A restart forgets this, and so repeats an unfinished copy.
   */
  #appliedTo = 0;
  /** The check of one leader's copy. */
  #check: { readonly term: number; hasPassed: boolean; retryAt: number } | undefined;
  #delayedTerm = -1;

  constructor(replica: Follower, reports: ReplicaReports) {
    this.#reports = reports;
    this.#replica = replica;
  }

  /** Whether the log is kept because this term's leader could not show an intact copy. */
  get isDelayed(): boolean {
    return this.#check !== undefined && this.#delayedTerm === this.#replica.term;
  }

  /**
   * @param from offset of the first record that the log lacks
   * @returns whether the append may be stored
   * @throws MissedDeletionError: the log is to be discarded now
   */
  admits(message: ReceivedAppend, from: number): boolean {
    const missed = this.#missedTombstones(message, from) ?? missedMarkers(this.#replica.log, message, from);
    if (missed !== undefined && !this.#isLeaderIntact(message, missed)) return false;
    this.#check = undefined;
    if (missed === undefined) return true;
    throw new MissedDeletionError(`${missed}: its log is copied anew`);
  }

  #missedTombstones({ tombstonesRemovedTo: removedTo = 0 }: ReceivedAppend, from: number): string | undefined {
    const { start, end } = this.#replica.log;
    this.#appliedTo = start === end ? removedTo : Math.min(this.#appliedTo, removedTo);
    if (removedTo <= Math.max(from, this.#appliedTo)) return undefined;
    return `the leader has removed tombstones below offset ${removedTo}, and this replica ends at offset ${from}`;
  }

  /** Whether the leader's copy has passed the check. Starts the check if it is due. */
  #isLeaderIntact({ term, from: leader }: ReceivedAppend, missed: string): boolean {
    const replica = this.#replica;
    const { host } = replica;
    if (this.#check?.term === term && host.now() < this.#check.retryAt) return this.#check.hasPassed;
    const check = { term, hasPassed: false, retryAt: Number.POSITIVE_INFINITY };
    this.#check = check;
    this.#reports.checkCopy(leader.id).then(
      () => {
        check.hasPassed = true;
      },
      (error: unknown) => {
        if (!(error instanceof VarveError) || error.code === 'INVARIANT_BROKEN') return host.onFatal(error);
        this.#delayedTerm = term;
        check.retryAt = host.now() + RETRY_MS;
        const kept = `${missed}, but its log is kept until the copy of node ${leader.id} can be read: ${error.message}`;
        if (replica.stopped === undefined) this.#reports.warn('reset-delayed', new Error(kept));
      },
    );
    return false;
  }
}

/** Describes the removed markers that the log still needs, if there are any. */
export function missedMarkers(log: Log, { body, batches }: ReceivedAppend, from: number): string | undefined {
  if (!batches.some(({ isEmpty, position }) => isEmpty && hasRemovedMarkersAt(body, position))) return undefined;
  const producers = log.producerState.describe().filter(({ transactionStart }) => transactionStart >= 0);
  const open = new OpenTransactions(producers.map(({ producerId }) => producerId));
  for (const { start, end, position } of batches) {
    if (end <= from || open.add(body, position)) continue;
    return `the leader has removed transaction markers at offsets ${start} to ${end - 1}, which this replica still needs`;
  }
  return undefined;
}
