/** A shard's part of a transaction: see sessions/transactions.ts. */
import { invariant } from '../../main.js';
import { maySettle, settle } from './consuming.js';
import type { Hold } from './holders.js';
import { publish } from './publishing.js';
import type { Publication } from './queue-state.js';
import type { Settlement } from './shard-commands.js';
import type { Session, ShardState, Transaction } from './shard-state.js';

export function prepare(
  shard: ShardState,
  session: Session,
  id: string,
  shards: readonly number[],
  staged: number,
  settlements: readonly Settlement[],
): boolean {
  const publications = session.staged;
  session.staged = [];
  const holds = settlements.flatMap(([, numbers]) => numbers.map((number) => shard.holds.get(number)));
  const isHeld = holds.every((hold) => hold !== undefined && maySettle(session, hold));
  if (!isHeld || publications.length !== staged || isAnyFull(shard, publications)) return false;
  for (const hold of holds) hold!.isPinned = true;
  const transaction = { id, shards, session: session.id, publications, settlements, isCommitted: false };
  if (shards.length === 1) decide(shard, transaction, true);
  else shard.transactions.set(id, transaction);
  return true;
}

function isAnyFull(shard: ShardState, publications: readonly Publication[]): boolean {
  const added = new Map<number, readonly [count: number, bytes: number]>();
  for (const { queues, bodySize } of publications) {
    for (const id of queues) {
      const [count, bytes] = added.get(id) ?? [0, 0];
      added.set(id, [count + 1, bytes + bodySize]);
    }
  }
  return [...added].some(([id, [count, bytes]]) => shard.queues.get(id)?.refuses(count, bytes));
}

/** Commits or aborts a transaction. The first decision stands. */
export function decide(shard: ShardState, transaction: Transaction | undefined, commit: boolean): boolean {
  if (transaction === undefined || transaction.isCommitted) return transaction !== undefined;
  const isPinned = (hold: Hold): boolean => {
    invariant(hold.isPinned, 'the deliveries of a prepared transaction are pinned');
    return true;
  };
  settle(shard, transaction.settlements, isPinned, commit ? undefined : 'release');
  if (commit) for (const publication of transaction.publications) publish(shard, publication, true);
  else shard.transactions.delete(transaction.id);
  transaction.publications = [];
  transaction.isCommitted = commit;
  return commit;
}
