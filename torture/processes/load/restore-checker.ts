/**
 * Checks a cluster that was restored from a backup taken under load. Messages are compared by identity.
 *
 * - lost: a message is missing that was confirmed before the backup began, and not consumed before it ended.
 * - phantom: a message that was rolled back is visible.
 * - duplicated: a message that was stored once is there twice, for example in both queues of a transaction that moved
 * it.
 * - torn: only a part of a transaction is visible.
 */
import { RunError } from '../../outcome/outcome.js';

export interface BackupContents {
  readonly confirmed: readonly string[];
  readonly isRefused: (identity: string) => boolean;
  /** Whether the producer may have sent this message twice. */
  readonly mayRepeat?: (identity: string) => boolean;
  readonly transactions?: readonly (readonly string[])[];
}

const SHOWN = 10;

/** @throws RunError correctness */
export function checkRestored(contents: BackupContents, found: readonly string[]): void {
  const { confirmed, isRefused, mayRepeat = () => false, transactions = [] } = contents;
  const seen = new Set<string>();
  const repeated = found.filter((identity) => seen.has(identity) || !seen.add(identity));
  const isMissing = (identity: string): boolean => !seen.has(identity);
  const anomalies = {
    lost: confirmed.filter(isMissing),
    phantom: found.filter(isRefused),
    duplicated: repeated.filter((identity) => !mayRepeat(identity)),
    torn: transactions.flatMap((parts) => (parts.every(isMissing) ? [] : parts.filter(isMissing))),
  };
  const lines = Object.entries(anomalies)
    .filter(([, { length }]) => length > 0)
    .map(([name, all]) => `${name}: ${all.length} in the restored backup, such as ${all.slice(0, SHOWN).join(', ')}`);
  if (lines.length > 0) throw new RunError('correctness', lines.join('\n'));
}
