/**
 * Carries producer state (*seeds*) past the start of a tiered log's local part. A new replica copies only the local
 * part, but must still recognize a retry of an uploaded batch, or an epoch that was fenced there. So the batches that
 * move the local start have a header with a snapshot of those producers. They lie above the new start, so every
 * replica stores and replays them.
 *
 * A seed is a producer's state at the log end. With the state at the high watermark, a new replica whose log starts
 * between the two would miss batches. A replica takes from a seed only what precedes its own log. That is committed
 * history, so no truncation has to undo it.
 */
import { raftHeaderAt } from '../../record/control-batch.js';
import type { Header } from '../../record/types.js';
import type { ProducerEntry } from './producer-history.js';
import { decodeSnapshot, encodeSnapshot } from './producer-snapshot.js';

const KEY = 'varve.producers';
/** The largest encoded size of one producer's state. */
const SEED_BYTES = 200;
/** The most producers in one batch, which keeps it below half a MiB. */
const SEEDS_PER_BATCH = 2500;
/** A placeholder identity for the snapshot, since the batch's CRC already ties it to its log. */
const ANY_LOG = { topicId: '0'.repeat(32), partition: 0, offset: Number.MAX_SAFE_INTEGER };

/**
 * Encodes the state of producers with batches before `localStart` as record headers, one per control batch.
 * @param latest the producers' state at the log end
 */
export function seedHeaders(latest: readonly ProducerEntry[], localStart: number): Header[] {
  const seeds = latest.filter(({ batches }) => (batches[0]?.baseOffset ?? -1) < localStart);
  const headers: Header[] = [];
  for (let at = 0; at < seeds.length; at += SEEDS_PER_BATCH) {
    const entries = seeds.slice(at, at + SEEDS_PER_BATCH);
    headers.push({ key: KEY, value: encodeSnapshot({ ...ANY_LOG, entries, txnFiles: [] }) });
  }
  return headers;
}

/**
 * The fewest bytes that a move of a tiered log's local start must delete. Producer state that needs several batches can fill segments
 * by itself, so an idle log would otherwise upload and rewrite it forever.
 */
export function minBytesToOffload(producers: number): number {
  return producers > SEEDS_PER_BATCH ? 2 * SEED_BYTES * producers : 0;
}

export function seedsAt(bytes: Buffer, position: number): readonly ProducerEntry[] {
  const value = raftHeaderAt(bytes, position, KEY);
  return (value && decodeSnapshot(value, ANY_LOG)?.entries) ?? [];
}
