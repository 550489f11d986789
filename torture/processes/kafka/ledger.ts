/** Tracks acknowledged records, for the check of a backup. The history checker judges everything else. */
import type { BackupContents } from '../load/restore-checker.js';

export class Ledger {
  readonly #confirmed: string[] = [];
  /** The values of each transaction, by `GROUP#NUMBER`. Its number is the offset that it commits for the group. */
  readonly #transactions = new Map<string, string[]>();
  /** Values of transactions that never attempted to commit. */
  readonly #uncommitted = new Set<string>();

  sending(values: readonly string[], transaction: string): void {
    this.#transactions.set(transaction, [...(this.#transactions.get(transaction) ?? []), ...values]);
    for (const value of values) this.#uncommitted.add(value);
  }

  confirmed(values: readonly string[]): void {
    this.#confirmed.push(...values);
  }

  committing(transaction: string): void {
    for (const value of this.#transactions.get(transaction)!) this.#uncommitted.delete(value);
  }

  committed(transaction: string): void {
    this.confirmed(this.#transactions.get(transaction)!);
  }

  /**
   * Notes the start of a backup. Each transaction is listed with its name as an extra value, which stands for its offset commit.
   * @returns a function to call when the backup is complete
   */
  beginBackup(): () => BackupContents {
    const confirmed = [...this.#confirmed];
    return () => {
      const refused = new Set(this.#uncommitted);
      const transactions = [...this.#transactions].map(([name, values]) => [name, ...values]);
      return { confirmed, transactions, isRefused: (value) => refused.has(value) };
    };
  }

  /** The transactions implied by a group's committed offset: the one that committed it, and the visible earlier ones. */
  offsetsOf(group: string, committed: number, visible: ReadonlySet<string>): string[] {
    const names = Array.from({ length: Math.max(0, committed) }, (_, i) => `${group}#${i + 1}`);
    return names.filter(
      (name, i) => i + 1 === committed || this.#transactions.get(name)?.some((value) => visible.has(value)),
    );
  }
}
