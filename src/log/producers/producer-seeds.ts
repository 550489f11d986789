/**
 * The producer state that a tiered log's old batches leave behind. A new replica copies only the local part, and must still recognize
 * a retry of an uploaded batch, and an epoch that was fenced there. So the batch that moves the local start has a header with those
 * producers, as a snapshot. It lies above that start, so every replica stores it, and every replay that needs it meets it.
 *
 * Seeds are committed history, and no truncation has to undo them.
 */
import { raftHeaderAt } from '../../record/control-batch.js';
import type { Header } from '../../record/types.js';
import type { ProducerEntry } from './producer-history.js';
import { decodeSnapshot, encodeSnapshot } from './producer-snapshot.js';

const KEY = 'varve.producers';
/** The most producers recorded in one batch, which keeps it below half a MiB. */
const MAX_SEEDS = 2500;
/**
 * The producers with no local batch go first, up to this many: a new replica treats the rest as expired, and would store their retries
 * again. It knows the sequence of a producer with a local batch, and refuses a retry that it does not recognize.
 */
const MAX_REMOTE_ONLY = 2000;
/** A placeholder identity for the snapshot, since the batch's CRC already ties it to its log. */
const ANY_LOG = { topicId: '0'.repeat(32), partition: 0, offset: Number.MAX_SAFE_INTEGER };

/** @param committed the state at the high watermark */
export function seedHeaders(committed: readonly ProducerEntry[], localStart: number): Header[] {
  const lastWrite = ({ batches }: ProducerEntry): number => batches.at(-1)?.baseOffset ?? localStart;
  const latestFirst = committed
    .filter(({ batches }) => (batches[0]?.baseOffset ?? -1) < localStart)
    .sort((a, b) => lastWrite(b) - lastWrite(a));
  const remoteOnly = latestFirst.filter(({ batches }) => (batches.at(-1)?.baseOffset ?? -1) < localStart);
  const entries = [...new Set([...remoteOnly.slice(0, MAX_REMOTE_ONLY), ...latestFirst])]
    .slice(0, MAX_SEEDS)
    .sort((a, b) => a.producerId - b.producerId);
  return entries.length === 0 ? [] : [{ key: KEY, value: encodeSnapshot({ ...ANY_LOG, entries, txnFiles: [] }) }];
}

export function seedsAt(bytes: Buffer, position: number): readonly ProducerEntry[] {
  const value = raftHeaderAt(bytes, position, KEY);
  return (value && decodeSnapshot(value, ANY_LOG)?.entries) ?? [];
}
