/** Tracks each transaction's outcome, from its client's results and from what consumers read. */
import { FAILED, type HistoryState, OK } from './history-state.js';
import type { EndTransaction } from './operation.js';

export type TransactionEnd = 'committed' | 'aborted' | 'open';

interface Known {
  commitOk: boolean;
  /** Start time of the first commit that may have taken effect; Infinity: none. */
  commitBegin: number;
  commitLine: number;
  abortOk: boolean;
  commitFailed: boolean;
  line: number;
  isSeen: boolean;
}

export class Transactions {
  readonly #state: HistoryState;
  readonly #known: Known[] = [];

  constructor(state: HistoryState) {
    this.#state = state;
  }

  end({ transaction, decision, outcome = 'ok', time, begin = time }: EndTransaction, line: number): void {
    const known = this.#of(this.#state.transactions.number(transaction));
    known.line = line;
    if (decision === 'commit' && outcome !== 'failed') {
      known.commitOk ||= outcome === 'ok';
      if (begin < known.commitBegin) {
        known.commitBegin = begin;
        known.commitLine = line;
      }
    } else if (decision === 'commit') {
      known.commitFailed = true;
    } else if (outcome === 'ok') {
      known.abortOk = true;
    }
  }

  /** Marks transactions as committed if a read_committed poll returned one of their records. */
  markSeen(): void {
    const { records, sends } = this.#state;
    for (let record = 0; record < records.length; record += 1) {
      if (records.committedTime.at(record) === Number.POSITIVE_INFINITY) continue;
      const tries = new Set<number>();
      for (const { send } of records.sendsOf(record)) {
        if (sends.outcome.at(send) !== FAILED) tries.add(sends.transaction.at(send));
      }
      // A record sent in several transactions proves nothing about any of them.
      const [transaction = -1] = tries;
      if (tries.size === 1 && transaction >= 0) this.#of(transaction).isSeen = true;
    }
  }

  /** The outcome of a send's transaction. A send outside a transaction counts as committed. */
  endOf(send: number): TransactionEnd {
    const transaction = this.#state.sends.transaction.at(send);
    if (transaction < 0) return 'committed';
    const { commitOk, abortOk, commitFailed, isSeen, commitBegin } = this.#of(transaction);
    if (commitOk) return 'committed';
    // A successful abort proves that no earlier commit of unknown outcome took effect.
    if (abortOk) return 'aborted';
    if (commitBegin < Number.POSITIVE_INFINITY) return isSeen ? 'committed' : 'open';
    return commitFailed ? 'aborted' : 'open';
  }

  /** The earliest start of a commit (Infinity: none), and the line that ended the transaction (0: none). */
  commitOf(send: number): { readonly begin: number; readonly line: number } {
    const { commitBegin, commitLine, line } = this.#of(this.#state.sends.transaction.at(send));
    return { begin: commitBegin, line: commitLine === 0 ? line : commitLine };
  }

  /** Whether a send was acknowledged, and its transaction, if it has one, committed. */
  isPromised(send: number): boolean {
    return this.#state.sends.outcome.at(send) === OK && this.endOf(send) === 'committed';
  }

  #of(transaction: number): Known {
    let known = this.#known[transaction];
    if (known === undefined) {
      known = {
        commitOk: false,
        commitBegin: Number.POSITIVE_INFINITY,
        commitLine: 0,
        abortOk: false,
        commitFailed: false,
        line: 0,
        isSeen: false,
      };
      this.#known[transaction] = known;
    }
    return known;
  }
}
