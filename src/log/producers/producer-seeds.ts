/**
 * Carries producer state (*seeds*) past the start of a tiered log's local part. A new replica copies only the local
 * part, but must still recognize a retry of an uploaded batch, or an epoch that was fenced there. So the batch that
 * moves the local start has a header with a snapshot of those producers. That batch lies above the new start, so every
 * replica stores and replays it.
 *
 * Seeds are committed history, so no truncation has to undo them.
 */
import { raftHeaderAt } from '../../record/control-batch.js';
import type { Header } from '../../record/types.js';
import type { ProducerEntry } from './producer-history.js';
import { decodeSnapshot, encodeSnapshot } from './producer-snapshot.js';

const KEY = 'varve.producers';
/** The most producers recorded in one batch, which keeps it below half a MiB. */
const MAX_SEEDS = 2500;
/**
 * Producers without a local batch get priority, up to this many, since a new replica would otherwise store their
 * retries twice. For a producer with a local batch, the replica knows the sequence number, and refuses a retry that it
 * does not recognize.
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
